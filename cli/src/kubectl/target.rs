//! Keeps the commands that the plugin shares with `klamm` on the selected Cluster.

use clap::parser::ValueSource;
use clap::{ArgMatches, Command};
use serde_json::Value;

use super::forward;
use super::program::{name_of, text};
use crate::failure::Failure;
use crate::options::Connect;
use crate::session;

const BOOTSTRAP: &str = "bootstrap";

/// Adapts a command of `klamm` to the plugin: `KLAMM_BOOTSTRAP` is not read, and `-n` is the namespace.
pub(super) fn adapt(command: Command) -> Command {
    command.mut_subcommands(adapt).mut_args(|arg| match arg.get_id().as_str() {
        BOOTSTRAP => arg.env(None),
        "count" => arg.short_alias(None),
        _ => arg,
    })
}

/// Refuses a `--bootstrap` that leads to a different cluster.
pub(super) fn check_bootstrap(matches: &ArgMatches, cluster: &Value) -> Result<(), Failure> {
    if let Some((_, subcommand)) = matches.subcommand() {
        return check_bootstrap(subcommand, cluster);
    }
    let Ok(Some(servers)) = matches.try_get_many::<String>(BOOTSTRAP) else { return Ok(()) };
    let others: Vec<String> =
        servers.filter(|server| !forward::is_forwarded(cluster, server)).cloned().collect();
    if others.is_empty() || matches.value_source(BOOTSTRAP) != Some(ValueSource::CommandLine) {
        return Ok(());
    }
    let connect = Connect { bootstrap: others, timeout: None };
    let found = session::run(async { Ok(session::admin(&connect).topics(Some(&[])).await?) })?;
    let (found, expected) =
        (found.cluster_id.unwrap_or_default(), text(&cluster["status"]["clusterId"]));
    if found == expected {
        return Ok(());
    }
    let name = name_of(cluster);
    Err(Failure::usage(format!(
        "--bootstrap leads to cluster id {found:?}, but Cluster {name} has id {expected:?}"
    ))
    .hint("omit --bootstrap, or use `klamm` to work on that cluster"))
}
