//! Options that several subcommands share.

use std::time::Duration;

/// How the brokers are reached.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct Connect {
    /// Bootstrap servers, separated by commas; the default port is 9092
    #[arg(
        short,
        long,
        global = true,
        env = "KLAMM_BOOTSTRAP",
        hide_env_values = true,
        value_name = "HOST:PORT",
        value_delimiter = ',',
        value_parser = with_default_port,
        aliases = ["brokers", "bootstrap-server"],
        default_value = "127.0.0.1:9092"
    )]
    pub(crate) bootstrap: Vec<String>,

    /// How long to wait for a response, and how long to retry [default: 10s; produce retries for 2m]
    #[arg(long, global = true, value_name = "TIME", value_parser = duration)]
    pub(crate) timeout: Option<Duration>,
}

/// Adds port 9092 to an address that has no port.
fn with_default_port(address: &str) -> Result<String, std::convert::Infallible> {
    let address = address.trim();
    let lacks_port = address.ends_with(']') || !(address.is_empty() || address.contains(':'));
    Ok(if lacks_port { format!("{address}:9092") } else { address.to_owned() })
}

/// Whether to wait for what goes on by itself, and how long.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct Wait {
    /// Wait for the operation to finish
    #[arg(long = "wait")]
    pub(crate) is_wanted: bool,
    /// Maximum time to wait
    #[arg(long, value_name = "TIME", default_value = "1h", value_parser = duration)]
    pub(crate) within: Duration,
}

/// Reads `5s`, `200ms`, `1m`.
pub(crate) fn duration(text: &str) -> Result<Duration, String> {
    crds::Span(text.to_owned()).duration().map_err(|error| error.to_string())
}
