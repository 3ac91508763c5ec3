//! `klamm topic list`: lists topics with their size.

use std::collections::BTreeMap;

use client::Admin;
use serde::Serialize;

use super::select::Patterns;
use crate::failure::Failure;
use crate::output::{self, Format, Table};
use crate::session::Session;

#[derive(Debug, clap::Args)]
pub(super) struct ListArgs {
    /// Only topics whose whole name matches this regular expression; may be repeated
    #[arg(short, long, value_name = "PATTERN")]
    regex: Vec<String>,
    /// Include internal topics such as __consumer_offsets
    #[arg(short, long)]
    internal: bool,
    /// List the deleted topics that can still be undeleted
    #[arg(long, conflicts_with = "internal")]
    deleted: bool,
    #[command(flatten)]
    output: Format,
}

/// A row of `klamm topic list`.
#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct TopicRow {
    pub(crate) name: String,
    pub(crate) partitions: usize,
    pub(crate) replicas: usize,
    pub(crate) under_replicated: usize,
    /// `None` without the permission to describe the cluster.
    pub(crate) bytes: Option<i64>,
    pub(crate) internal: bool,
    pub(crate) id: String,
}

/// Returns a row for each topic, including internal ones if `internal` is set.
pub(crate) async fn gather(admin: &Admin, internal: bool) -> Result<Vec<TopicRow>, Failure> {
    let metadata = admin.topics(None).await?;
    let mut bytes: BTreeMap<String, i64> = BTreeMap::new();
    // A denied request would be logged as an audit warning.
    let mut has_sizes = admin.may_describe_cluster().await?;
    let brokers = if has_sizes { Vec::from_iter(metadata.brokers.keys()) } else { Vec::new() };
    for broker in brokers {
        let dirs = match admin.describe_log_dirs(*broker).await {
            Err(error) if error.code() == Some(wire::ErrorCode::ClusterAuthorizationFailed) => {
                has_sizes = false;
                break;
            }
            dirs => dirs?,
        };
        for dir in dirs {
            for (partition, size) in dir.partitions {
                *bytes.entry(partition.topic).or_default() += size;
            }
        }
    }
    let rows = metadata.topics.iter().filter(|(_, topic)| internal || !topic.is_internal);
    let row = |(name, topic): (&String, &client::TopicMetadata)| TopicRow {
        name: name.clone(),
        partitions: topic.partitions.len(),
        replicas: topic.partitions.values().map(|p| p.replicas.len()).min().unwrap_or(0),
        under_replicated: topic
            .partitions
            .values()
            .filter(|p| p.isr.len() < p.replicas.len())
            .count(),
        bytes: has_sizes.then(|| bytes.get(name).copied().unwrap_or(0)),
        internal: topic.is_internal,
        id: topic.id.to_string(),
    };
    Ok(rows.map(row).collect())
}

/// Formats the topics as a table.
pub(crate) fn table(rows: &[TopicRow]) -> Table {
    let mut table = Table::new(&["NAME", "PARTITIONS", "REPLICAS", "SIZE"]);
    for row in rows {
        table.row([
            row.name.clone(),
            row.partitions.to_string(),
            row.replicas.to_string(),
            row.bytes.map_or("?".to_owned(), output::bytes),
        ]);
    }
    table
}

pub(super) async fn run(args: &ListArgs, session: &Session) -> Result<(), Failure> {
    let patterns = Patterns::parse(&args.regex)?;
    if args.deleted {
        let is_selected = |name: &str| args.regex.is_empty() || patterns.matches(name);
        return super::deleted::list(&session.admin()?, is_selected, args.output).await;
    }
    let mut rows = gather(&session.admin()?, args.internal).await?;
    rows.retain(|it| args.regex.is_empty() || patterns.matches(&it.name));
    args.output.print(&rows, |rows| table(rows).print())
}
