//! The web console and the HTTP API, against real brokers.

mod api;
mod browser;
mod rights;

use anyhow::Result;
use e2e::console::Console;
use e2e::security::SecuredBroker;
use e2e::server::klamm_binary;

const FORM: &str = "Content-Type: application/x-www-form-urlencoded";
const TEXT_RECORDS: &str = "Content-Type: application/vnd.kafka.text.v2+json";

fn secured_broker() -> Result<SecuredBroker> {
    let settings = [
        "klamm.schema.registry.enable=true",
        "klamm.schema.registry.security.listener=SASL",
        "klamm.schema.registry.listener=",
        "transaction.state.log.num.partitions=1",
    ];
    SecuredBroker::start(&klamm_binary()?, &settings)
}

/// A console on the listener that needs a login.
fn console_with_login(broker: &SecuredBroker, options: &str) -> Result<Console> {
    Console::start(
        broker.command(format!("console -b {} --tls-ca ca.crt {options}", broker.sasl).trim()),
    )
}
