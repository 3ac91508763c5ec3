//! Restricts the commands that the plugin shares with `klamm` to the selected Cluster.

use clap::parser::ValueSource;
use clap::{ArgMatches, Args, Command};
use serde_json::Value;

use super::forward::{self, OtherAddresses};
use super::runner::{name_of, text};
use crate::failure::Failure;
use crate::options::ConnectionArgs;
use crate::security::{self, SecurityArgs};
use crate::session::{self, Session};

const BOOTSTRAP: &str = "bootstrap";

/// Adapts a command of `klamm` to the plugin: no variable is read, and `-n` and `--cluster` select the Cluster.
pub(super) fn adapt(command: Command) -> Command {
    command.mut_subcommands(adapt).mut_args(|arg| match arg.get_id().as_str() {
        BOOTSTRAP => arg.env(None),
        // Keeps the default profile from leading to a different cluster.
        "profile" => arg.env(None).hide(true).default_value(""),
        "count" => arg.short_alias(None),
        "cluster_resource" => arg.alias(None),
        _ if arg.get_help_heading() == Some(security::HEADING) => arg.env(None).hide(true),
        _ => arg,
    })
}

/// Refuses a `--bootstrap` that leads to a different cluster.
pub(super) fn check_bootstrap(
    matches: &ArgMatches,
    cluster: &Value,
) -> Result<OtherAddresses, Failure> {
    if let Some((_, subcommand)) = matches.subcommand() {
        return check_bootstrap(subcommand, cluster);
    }
    let Ok(Some(servers)) = matches.try_get_many::<String>(BOOTSTRAP) else {
        return Ok(OtherAddresses::Refused);
    };
    let server_count = servers.len();
    let others: Vec<String> =
        servers.filter(|server| !forward::is_forwarded(cluster, server)).cloned().collect();
    if others.is_empty() || matches.value_source(BOOTSTRAP) != Some(ValueSource::CommandLine) {
        return Ok(OtherAddresses::Refused);
    }
    // Each is checked, because a client may use any of them.
    let expected = text(&cluster["status"]["clusterId"]);
    let mut unverified = Vec::new();
    for server in &others {
        match cluster_id_at(server) {
            Ok(actual) if actual == expected => {}
            Ok(actual) => {
                let name = name_of(cluster);
                return Err(Failure::usage(format!(
                    "--bootstrap leads to cluster id {actual:?}, but Cluster {name} has id {expected:?}"
                ))
                .hint("omit --bootstrap, or use `klamm` to work on that cluster"));
            }
            Err(failure) if unverified.len() + 1 == server_count => return Err(failure),
            Err(_) => unverified.push(server.clone()),
        }
    }
    Ok(OtherAddresses::AllowedExcept(unverified))
}

fn cluster_id_at(server: &str) -> Result<String, Failure> {
    let session = Session::new(ConnectionArgs::plaintext(vec![server.to_owned()]));
    let metadata = session::run(async { Ok(session.admin()?.topics(Some(&[])).await?) })?;
    Ok(metadata.cluster_id.unwrap_or_default())
}

/// Refuses TLS, SASL and profile flags, which could lead to a different cluster.
pub(super) fn reject_security_flags(matches: &ArgMatches) -> Result<(), Failure> {
    let flags = SecurityArgs::augment_args(Command::new(""));
    // A parent's matches also list the global arguments of its subcommand, but querying those is an
    // error.
    let mut given = matches
        .ids()
        .filter(|id| matches.try_contains_id(id.as_str()).is_ok())
        .filter(|id| matches.value_source(id.as_str()) == Some(ValueSource::CommandLine));
    if let Some(flag) =
        given.find_map(|id| flags.get_arguments().find(|it| it.get_id() == id)?.get_long())
    {
        return Err(Failure::usage(format!(
            "--{flag} does not apply: the plugin connects through a port forward"
        ))
        .hint("use `klamm` to connect to a listener"));
    }
    matches.subcommand().map_or(Ok(()), |(_, subcommand)| reject_security_flags(subcommand))
}
