//! `klamm group describe`.

use std::collections::{BTreeMap, BTreeSet};

use client::admin::{GroupDescription, GroupKind, OffsetAt, ShareOffset};
use client::{Admin, Isolation, TopicPartition};
use serde::Serialize;

use crate::failure::Failure;
use crate::options::Connect;
use crate::output::{self, Format, FormatParser, Table};
use crate::session;

/// Show a group's members, committed offsets and lag.
#[derive(Debug, clap::Args)]
pub(super) struct DescribeArgs {
    /// Group id
    group: String,
    /// Output format
    #[arg(short, long, value_name = "FORMAT", default_value = "text", value_parser = FormatParser)]
    output: Format,
    #[command(flatten)]
    connect: Connect,
}

/// How far a group is behind in one partition.
#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct LagRow {
    pub(crate) topic: String,
    pub(crate) partition: i32,
    pub(crate) committed: i64,
    pub(crate) end: Option<i64>,
    /// Below zero if the group has read records that are lost since.
    pub(crate) lag: i64,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) member: Option<String>,
}

impl LagRow {
    fn new(partition: TopicPartition, committed: i64, end: Option<i64>) -> Self {
        // Of a partition that is gone there is nothing to read.
        let lag = end.map_or(0, |end| end - committed);
        let TopicPartition { topic, partition } = partition;
        Self { topic, partition, committed, end, lag, member: None }
    }
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Described {
    name: String,
    #[serde(rename = "type")]
    kind: &'static str,
    state: String,
    protocol_type: String,
    protocol: String,
    coordinator: i32,
    members: Vec<MemberRow>,
    offsets: Vec<LagRow>,
    /// The settings that it overrides.
    config: BTreeMap<String, String>,
    /// Set for a share group.
    #[serde(skip_serializing_if = "Option::is_none")]
    pending_dead_letters: Option<u64>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct MemberRow {
    id: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    instance_id: Option<String>,
    client_id: String,
    host: String,
    partitions: Vec<String>,
}

/// The lag of `group` in each partition that it has committed an offset for.
pub(crate) async fn lag_of(
    admin: &Admin,
    group: &str,
    kind: GroupKind,
) -> Result<Vec<LagRow>, Failure> {
    let committed = admin.group_offsets(group, kind).await?;
    let of: BTreeSet<TopicPartition> = committed.keys().cloned().collect();
    let ends = admin.list_offsets(OffsetAt::Latest, &of, Isolation::Uncommitted).await?;
    let unread = committed
        .iter()
        .filter_map(|(at, from)| Some((at.clone(), from.start..ends.get(at)?.offset)));
    let only_markers = admin.only_markers(unread.collect()).await;
    let row = |(partition, committed): (TopicPartition, ShareOffset)| {
        let end = ends.get(&partition).map(|found| found.offset);
        let is_caught_up = only_markers.contains(&partition);
        let row = LagRow::new(partition, committed.start, end);
        LagRow { lag: if is_caught_up { 0 } else { committed.lag.unwrap_or(row.lag) }, ..row }
    };
    Ok(committed.into_iter().map(row).collect())
}

pub(super) fn run(args: &DescribeArgs) -> Result<(), Failure> {
    session::run(async {
        let admin = session::admin(&args.connect)?;
        let found = admin.describe_group(&args.group).await?.ok_or_else(|| {
            Failure::new(format!("group {} does not exist", args.group))
                .hint("list the groups with `klamm group list`")
        })?;
        let mut offsets = lag_of(&admin, &args.group, found.kind).await?;
        // The members of a share group own no partition.
        let owners = if found.kind == GroupKind::Share { BTreeMap::new() } else { owners(&found) };
        for row in &mut offsets {
            let partition = TopicPartition::new(&row.topic, row.partition);
            row.member = owners.get(&partition).cloned();
        }
        let mut described = describe(&args.group, found, offsets);
        if described.kind == GroupKind::Share.name() {
            described.pending_dead_letters = Some(admin.pending_dead_letters(&args.group).await?);
        }
        // Settings need an ACL of their own, and Kafka 3 has none.
        match admin.group_overrides(&args.group).await {
            Err(client::Error::Refused { .. }) => {}
            config => described.config = config?,
        }
        match args.output {
            Format::Json => output::json(&described),
            Format::Text => print(&described),
        }
    })
}

fn owners(found: &GroupDescription) -> BTreeMap<TopicPartition, String> {
    let pairs = found.members.iter().flat_map(|member| {
        member.partitions.iter().map(|partition| (partition.clone(), member.id.clone()))
    });
    pairs.collect()
}

fn describe(name: &str, found: GroupDescription, offsets: Vec<LagRow>) -> Described {
    let member = |member: client::admin::MemberDescription| MemberRow {
        id: member.id,
        instance_id: member.instance_id,
        client_id: member.client_id,
        host: member.host,
        partitions: member.partitions.iter().map(ToString::to_string).collect(),
    };
    Described {
        name: name.to_owned(),
        kind: found.kind.name(),
        config: BTreeMap::new(),
        pending_dead_letters: None,
        state: found.state,
        protocol_type: found.protocol_type,
        protocol: found.protocol,
        coordinator: found.coordinator,
        members: found.members.into_iter().map(member).collect(),
        offsets,
    }
}

fn print(described: &Described) -> Result<(), Failure> {
    output::line(format_args!(
        "group {}: {}, {} members, coordinator {}, type {}",
        output::printable(&described.name),
        described.state,
        described.members.len(),
        described.coordinator,
        described.kind
    ))?;
    for (key, value) in &described.config {
        output::line(format_args!("  {key}={}", output::printable(value)))?;
    }
    if let Some(count @ 1..) = described.pending_dead_letters {
        output::line(format_args!("  {count} dead letter(s) are not written yet"))?;
    }
    if !described.members.is_empty() {
        output::line("")?;
        let mut table = Table::new(&["MEMBER", "CLIENT", "HOST", "PARTITIONS"]);
        for member in &described.members {
            let id = member.instance_id.clone().unwrap_or_else(|| member.id.clone());
            let partitions = member.partitions.join(" ");
            table.row([id, member.client_id.clone(), member.host.clone(), partitions]);
        }
        table.print()?;
    }
    if !described.offsets.is_empty() {
        output::line("")?;
        let position =
            if described.kind == GroupKind::Share.name() { "START" } else { "COMMITTED" };
        let mut table = Table::new(&["TOPIC", "PARTITION", position, "END", "LAG"]);
        for row in &described.offsets {
            table.row([
                row.topic.clone(),
                row.partition.to_string(),
                row.committed.to_string(),
                row.end.map_or("no such partition".to_owned(), |end| end.to_string()),
                row.lag.to_string(),
            ]);
        }
        table.print()?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn who_has_read_what_is_lost_is_told_to_be_ahead() {
        let lag = |end| LagRow::new(TopicPartition::new("orders", 0), 12, end).lag;
        assert_eq!([Some(20), Some(10), None].map(lag), [8, -2, 0]);
    }
}
