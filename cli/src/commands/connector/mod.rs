//! `klamm connector`: what a Connector's spec cannot express. It talks to the workers' REST port.

use std::path::{Path, PathBuf};

use crds::Connector;
use crds::connect::connector::DesiredConnectorState;
use operator::connect::api::{Offsets, Report, State};
use operator::connect::rest::{Rest, RestError, RestartScope};
use serde_json::Value;

use crate::failure::Failure;
use crate::output::{self, Format, FormatParser, Table, pluralize};
use crate::{session, user_file};

mod local;

pub(crate) use local::{LocalArgs, run_local};

/// Show and set a connector's offsets, and restart its tasks.
#[derive(Debug, clap::Subcommand)]
pub(crate) enum ConnectorCommand {
    /// Show a connector's committed offsets
    Offsets {
        /// Name of the Connector
        name: String,
        /// Output format
        #[arg(short, long, value_name = "FORMAT", default_value = "text", value_parser = FormatParser)]
        output: Format,
    },
    /// Change the offsets of a stopped connector
    #[command(
        after_help = "The file has the format of `connector offsets -o json`, and may be up to 16 MiB. Partitions \
                            that it does not list keep their offsets, and an offset of null is removed."
    )]
    SetOffsets {
        /// Name of the Connector
        name: String,
        /// JSON file with the new offsets, or - for standard input
        #[arg(short, long, value_name = "FILE")]
        file: PathBuf,
        /// Show the changes without making them
        #[arg(long)]
        dry_run: bool,
    },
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

impl ConnectorCommand {
    pub(crate) fn name(&self) -> &str {
        let (Self::Offsets { name, .. }
        | Self::SetOffsets { name, .. }
        | Self::Restart { name, .. }) = self;
        name
    }
}

impl From<RestError> for Failure {
    fn from(error: RestError) -> Self {
        let failure = Self::new(&error);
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
            password,
        };
        let name = connector.connector_name();
        let report = rest.report(name).await?.ok_or(RestError::NotFound)?;
        match command {
            ConnectorCommand::Offsets { output, .. } => {
                print_offsets(rest.offsets(name).await?, *output)
            }
            ConnectorCommand::SetOffsets { file, dry_run, .. } => {
                let offsets = read_offsets(file)?;
                if !dry_run {
                    check_stopped(connector, &report)?;
                }
                set_offsets(&rest, name, offsets, *dry_run).await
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

fn partition_text(partition: &Value) -> String {
    match partition["kafka_topic"].as_str() {
        Some(topic) => format!("{topic}-{}", partition["kafka_partition"]),
        None => partition.to_string(),
    }
}

fn offset_text(offset: &Value) -> String {
    if offset.is_null() {
        "none".to_owned()
    } else {
        offset.get("kafka_offset").unwrap_or(offset).to_string()
    }
}

fn print_offsets(mut offsets: Offsets, format: Format) -> Result<(), Failure> {
    offsets.offsets.sort_by_cached_key(|entry| {
        let partition = &entry.partition;
        (
            partition["kafka_topic"].to_string(),
            partition["kafka_partition"].as_i64(),
            partition.to_string(),
        )
    });
    if format == Format::Json {
        return output::json(&offsets);
    }
    let mut table = Table::new(&["PARTITION", "OFFSET"]);
    for entry in &offsets.offsets {
        table.row([partition_text(&entry.partition), offset_text(&entry.offset)]);
    }
    if table.is_empty() {
        output::line("the connector has committed no offsets")
    } else {
        table.print()
    }
}

fn read_offsets(file: &Path) -> Result<Offsets, Failure> {
    let invalid = |cause: &dyn std::fmt::Display| {
        Failure::new(format!("{}: {cause}", file.display()))
            .hint("start from the output of `klamm connector offsets NAME -o json`")
    };
    let offsets: Offsets = serde_json::from_str(&user_file::text(file).map_err(Failure::new)?)
        .map_err(|error| invalid(&error))?;
    let mut partitions = std::collections::BTreeSet::new();
    for (index, entry) in offsets.offsets.iter().enumerate() {
        if [&entry.partition, &entry.offset]
            .iter()
            .any(|value| !value.is_object() && !value.is_null())
        {
            return Err(invalid(&format!(
                "offsets[{index}]: the partition and the offset must be objects"
            )));
        }
        if !partitions.insert(entry.partition.to_string()) {
            return Err(invalid(&format!("offsets[{index}]: the partition is listed twice")));
        }
    }
    if partitions.is_empty() { Err(invalid(&"it lists no offsets")) } else { Ok(offsets) }
}

fn check_stopped(connector: &Connector, report: &Report) -> Result<(), Failure> {
    if connector.spec.state != DesiredConnectorState::Stopped {
        return Err(Failure::new("only a stopped connector's offsets can be set")
            .hint("set `state: Stopped` in the Connector's spec"));
    }
    if report.connector.state != State::Stopped || !report.has_no_live_task() {
        return Err(Failure::new("the connector has not stopped yet")
            .hint("wait until its status is Stopped"));
    }
    Ok(())
}

async fn set_offsets(
    rest: &Rest,
    name: &str,
    mut offsets: Offsets,
    is_dry_run: bool,
) -> Result<(), Failure> {
    let current = rest.offsets(name).await?.offsets;
    let current = std::collections::BTreeMap::from_iter(
        current.iter().map(|entry| (entry.partition.to_string(), &entry.offset)),
    );
    let before =
        |partition: &Value| current.get(&partition.to_string()).copied().unwrap_or(&Value::Null);
    offsets.offsets.retain(|entry| entry.offset != *before(&entry.partition));
    if offsets.offsets.is_empty() {
        return output::line("the connector already has these offsets");
    }
    let mut table = Table::new(&["PARTITION", "OLD OFFSET", "NEW OFFSET"]);
    for entry in &offsets.offsets {
        table.row([
            partition_text(&entry.partition),
            offset_text(before(&entry.partition)),
            offset_text(&entry.offset),
        ]);
    }
    table.print()?;
    if is_dry_run {
        return output::line("dry run: nothing was changed");
    }
    // The workers say so if the connector may also keep offsets in the other system.
    output::note(rest.set_offsets(name, &offsets).await?);
    output::line(format_args!("changed {}", pluralize(offsets.offsets.len(), "offset")))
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
