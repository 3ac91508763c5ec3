//! `klamm connector`: what a Connector's spec cannot express. It talks to the workers' REST port.

use std::path::PathBuf;

use crds::Connector;
use operator::connect::api::{Report, State};
use operator::connect::rest::{Rest, RestError, RestartScope};

use crate::failure::Failure;
use crate::output::{self, Format, pluralize};
use crate::session;

mod local;
mod offsets;

pub(crate) use local::{LocalArgs, run_local};

#[derive(Debug, clap::Subcommand)]
pub(crate) enum ConnectorCommand {
    /// Show a connector's committed offsets
    Offsets {
        /// Name of the Connector
        name: String,
        #[command(flatten)]
        output: Format,
    },
    /// Change the offsets of a stopped connector
    #[command(
        after_help = "The file has the format of `connector offsets -o json`, and may be up to 16 MiB. Partitions \
                            that it does not list keep their offsets, and an offset of null is removed."
    )]
    SetOffsets(SetOffsetsArgs),
    /// Restart a connector and its tasks, which repeats what they have not committed
    Restart {
        /// Name of the Connector
        name: String,
        /// Restart only this task
        #[arg(long, value_name = "ID")]
        task: Option<u32>,
        /// Restart only what has failed
        #[arg(long, conflicts_with = "task")]
        failed: bool,
    },
}

#[derive(Debug, clap::Args)]
pub(crate) struct SetOffsetsArgs {
    /// Name of the Connector
    name: String,
    /// JSON file with the new offsets, or - for standard input
    #[arg(short, long, value_name = "FILE")]
    file: PathBuf,
    /// Show the changes without making them
    #[arg(long)]
    dry_run: bool,
    /// Accept partitions that have no offset yet, and offsets that may be past a topic's end
    #[arg(long)]
    force: bool,
}

impl ConnectorCommand {
    pub(crate) fn name(&self) -> &str {
        let (Self::Offsets { name, .. }
        | Self::SetOffsets(SetOffsetsArgs { name, .. })
        | Self::Restart { name, .. }) = self;
        name
    }
}

impl From<RestError> for Failure {
    fn from(error: RestError) -> Self {
        let failure = Self::new(error.to_string());
        match error {
            RestError::Rebalancing => failure.hint("try again in a few seconds"),
            RestError::NotFound => failure.hint("see the Connector's status"),
            RestError::Unreachable(_) | RestError::Unauthorized => {
                failure.hint("see the Connect's status")
            }
            RestError::Invalid(_) | RestError::Failed(_) => {
                failure.hint("the worker's log may have the cause")
            }
        }
    }
}

/// Runs the command against the worker at a local port.
pub(crate) fn run(
    command: &ConnectorCommand,
    connector: &Connector,
    port: u16,
    password: Option<String>,
) -> Result<(), Failure> {
    session::run(async {
        let rest = Rest {
            world: session::world(),
            workers: vec![("127.0.0.1".to_owned(), port)],
            passwords: Vec::from_iter(password),
        };
        let name = connector.connector_name();
        let report = rest.report(name).await?.ok_or(RestError::NotFound)?;
        match command {
            ConnectorCommand::Offsets { output, .. } => {
                offsets::print(rest.offsets(name).await?, *output)
            }
            ConnectorCommand::SetOffsets(args) => {
                offsets::set(&rest, connector, &report, args).await
            }
            ConnectorCommand::Restart { task: Some(id), .. } => {
                restart(&rest, name, &report, RestartScope::Task(*id)).await
            }
            ConnectorCommand::Restart { failed: true, .. } => {
                restart(&rest, name, &report, RestartScope::Failed).await
            }
            ConnectorCommand::Restart { .. } => {
                restart(&rest, name, &report, RestartScope::All).await
            }
        }
    })
}

async fn restart(
    rest: &Rest,
    name: &str,
    report: &Report,
    scope: RestartScope,
) -> Result<(), Failure> {
    if report.connector.state == State::Stopped {
        return Err(Failure::new("the connector is stopped")
            .hint("set `state: Running` in the Connector's spec"));
    }
    let has_failure = report
        .tasks
        .iter()
        .chain([&report.connector])
        .any(|instance| instance.state == State::Failed);
    let subject = match scope {
        RestartScope::Task(id) if report.tasks.iter().all(|task| task.id.unsigned_abs() != id) => {
            let tasks = pluralize(report.tasks.len(), "task");
            return Err(Failure::new(format!("there is no task {id}"))
                .hint(format!("the connector has {tasks}, counted from 0")));
        }
        RestartScope::Task(id) => format!("task {id}"),
        RestartScope::All => "the connector and its tasks".to_owned(),
        _ if has_failure => "what has failed".to_owned(),
        _ => return output::line("nothing has failed"),
    };
    rest.restart(name, scope).await?;
    output::line(format_args!("restarting {subject}"))
}
