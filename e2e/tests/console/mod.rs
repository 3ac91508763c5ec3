//! The web console and the HTTP API, against real brokers.

mod api;
mod browser;
mod reader;
mod rights;
mod services;
mod untidy;

use anyhow::Result;
use e2e::cluster::Cluster;
use e2e::console::Console;
use e2e::security::SecuredBroker;
use e2e::server::klamm_binary;

const FORM: &str = "Content-Type: application/x-www-form-urlencoded";
const TEXT_RECORDS: &str = "Content-Type: application/vnd.kafka.text.v2+json";

fn secured_broker() -> Result<SecuredBroker> {
    secured_broker_with(&[])
}

fn secured_broker_with(more: &[&str]) -> Result<SecuredBroker> {
    let settings = [
        "klamm.schema.registry.enable=true",
        "klamm.schema.registry.security.listener=SASL",
        "klamm.schema.registry.listener=",
        "transaction.state.log.num.partitions=1",
    ];
    SecuredBroker::start(&klamm_binary()?, &[&settings, more].concat())
}

/// A console on the listener that needs a login.
fn console_with_login(broker: &SecuredBroker, options: &str) -> Result<Console> {
    Console::start(
        broker.command(format!("console -b {} --tls-ca ca.crt {options}", broker.sasl).trim()),
    )
}

/// One broker with a registry, and a console with these options.
fn open_console(options: &str) -> Result<(Cluster, Console)> {
    let settings = [
        "offsets.topic.num.partitions=1",
        "transaction.state.log.num.partitions=1",
        "log.cleaner.backoff.ms=100",
        "klamm.schema.registry.enable=true",
        "klamm.schema.registry.listener=",
    ];
    let cluster = Cluster::start(1, &settings)?;
    let console = Console::start(cluster.command(&format!("console {options}"))?)?;
    Ok((cluster, console))
}

/// The body of a response with the status 200.
fn get(console: &Console, target: &str) -> Result<String> {
    let (status, body) = console.send(&format!("GET {target}"), &[], "")?;
    anyhow::ensure!(status == 200, "{target}: {status} {body}");
    Ok(body)
}

fn get_json(console: &Console, target: &str) -> Result<serde_json::Value> {
    Ok(serde_json::from_str(&get(console, target)?)?)
}
