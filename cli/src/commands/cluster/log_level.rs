//! `klamm cluster log-level`: shows and changes the log levels of running brokers.

use client::admin::ConfigResource;
use serde_json::json;

use crate::failure::Failure;
use crate::options::config_changes;
use crate::output::{self, Format, Table};
use crate::session::Session;

#[derive(Debug, clap::Args)]
#[command(after_help = "A change lasts until the broker restarts.")]
pub(super) struct LogLevelArgs {
    /// Levels to set, such as broker.replication=debug. A level alone sets the logger root
    #[arg(value_name = "[LOGGER=]LEVEL", conflicts_with = "output")]
    levels: Vec<String>,
    /// Only this broker [default: all running brokers]
    #[arg(long, value_name = "ID")]
    broker: Option<i32>,
    /// Restore the level that this logger had at startup; may be repeated
    #[arg(short, long, value_name = "LOGGER", conflicts_with = "output")]
    unset: Vec<String>,
    #[command(flatten)]
    output: Format,
}

pub(super) async fn run(args: &LogLevelArgs, session: &Session) -> Result<(), Failure> {
    let admin = session.admin()?;
    let brokers = match args.broker {
        Some(id) => vec![id],
        None => admin.topics(Some(&[])).await?.brokers.into_keys().collect(),
    };
    if !args.levels.is_empty() || !args.unset.is_empty() {
        let levels =
            args.levels.iter().map(|entry| entry.split_once('=').unwrap_or(("root", entry)));
        let levels = levels.map(|(logger, level)| (logger.to_owned(), level.to_uppercase()));
        let changes = config_changes(levels, &args.unset)?;
        for id in brokers {
            admin.alter_configs(&ConfigResource::BrokerLogger(id), &changes, false).await?;
            output::line(format_args!("changed the log levels of broker {id}"))?;
        }
        return Ok(());
    }
    let (mut table, mut rows) = (Table::new(&["BROKER", "LOGGER", "LEVEL"]), Vec::new());
    for id in brokers {
        for (logger, entry) in
            admin.describe_configs(&ConfigResource::BrokerLogger(id), false).await?
        {
            let level = entry.value.unwrap_or_default();
            table.row([&id.to_string(), &logger, &level]);
            rows.push(json!({ "broker": id, "logger": logger, "level": level }));
        }
    }
    args.output.print(&rows, |_| table.print())
}
