//! `klamm group describe`: shows a group's members, committed offsets and lag.

use std::collections::{BTreeMap, BTreeSet};

use client::admin::protection::ObjectKind;
use client::admin::{GroupDescription, GroupKind, OffsetSpec, ShareOffset};
use client::{Admin, Isolation, TopicPartition};
use diagnostics::facts::{Facts, group};
use diagnostics::findings::explain_group;
use serde::Serialize;

use super::jobs::{self, JobRow, Offsets};
use crate::failure::Failure;
use crate::output::{self, Format, Table};
use crate::owner::Owner;
use crate::session::Session;

pub(super) const LAG_HELP: &str = "A lag such as 0..1000 is a range, because a partition has no commit yet. In JSON, lag \
    leaves such partitions out, so test that lagMax is 0 to see whether a group has caught up.";
pub(super) const LAG_WARNING: &str =
    "lag leaves out the partitions that have no commit; lagMax includes them";

#[derive(Debug, clap::Args)]
#[command(after_help = LAG_HELP)]
pub(super) struct DescribeArgs {
    /// Group id
    group: String,
    #[command(flatten)]
    output: Format,
}

/// A group's lag in one partition.
#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct LagRow {
    pub(crate) topic: String,
    pub(crate) partition: i32,
    pub(crate) committed: i64,
    pub(crate) end: Option<i64>,
    /// Negative if the group has consumed records that were later lost. `None` if the partition is offline.
    pub(crate) lag: Option<i64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) member: Option<String>,
}

impl LagRow {
    fn new(partition: TopicPartition, committed: i64, end: Option<i64>) -> Self {
        // A partition that no longer exists has no lag.
        let lag = Some(end.map_or(0, |end| end - committed));
        let TopicPartition { topic, partition } = partition;
        Self { topic, partition, committed, end, lag, member: None }
    }
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct GroupDetails {
    name: String,
    #[serde(rename = "type")]
    kind: &'static str,
    state: String,
    protocol_type: String,
    protocol: String,
    coordinator: i32,
    owner: Option<Owner>,
    members: Vec<MemberRow>,
    offsets: Vec<LagRow>,
    /// The partitions that it reads, but has no offset in.
    uncommitted: Vec<UncommittedRow>,
    /// The sum of the lags in `offsets`. `None` if a partition is offline.
    lag: Option<i64>,
    /// The same, with all records of the partitions in `uncommitted`.
    lag_max: Option<i64>,
    /// The settings that it overrides.
    config: BTreeMap<String, String>,
    /// Set for a share group.
    #[serde(skip_serializing_if = "Option::is_none")]
    pending_dead_letters: Option<u64>,
    /// Set for a share group.
    #[serde(skip_serializing_if = "Option::is_none")]
    jobs: Option<Vec<JobRow>>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct UncommittedRow {
    topic: String,
    partition: i32,
    start: Option<i64>,
    end: Option<i64>,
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

/// Skips the partitions in `offline`, and adds those that get no leader in time.
pub(super) async fn lag_rows(
    admin: &Admin,
    committed: Offsets,
    offline: &mut BTreeSet<TopicPartition>,
) -> Result<Vec<LagRow>, Failure> {
    let partitions: BTreeSet<TopicPartition> =
        committed.keys().filter(|it| !offline.contains(it)).cloned().collect();
    let ends = match admin
        .list_offsets(OffsetSpec::Latest, &partitions, Isolation::Uncommitted)
        .await
    {
        Err(error) if error.is_retriable() => {
            offline.extend(admin.offline_partitions(&partitions).await?);
            if offline.is_disjoint(&partitions) {
                return Err(error.into());
            }
            admin
                .list_offsets(OffsetSpec::Latest, &(&partitions - offline), Isolation::Uncommitted)
                .await?
        }
        ends => ends?,
    };
    let pending_ranges = committed.iter().filter_map(|(partition, offset)| {
        Some((partition.clone(), offset.start..ends.get(partition)?.offset))
    });
    let only_markers = admin.partitions_with_only_markers(pending_ranges.collect()).await;
    let row = |(partition, committed): (TopicPartition, ShareOffset)| {
        let end = ends.get(&partition).map(|listed| listed.offset);
        let is_caught_up = only_markers.contains(&partition);
        let is_known = !offline.contains(&partition);
        let row = LagRow::new(partition, committed.start, end);
        let lag = if is_caught_up { Some(0) } else { committed.lag.or(row.lag) };
        LagRow { lag: if is_known { lag } else { None }, ..row }
    };
    Ok(committed.into_iter().map(row).collect())
}

pub(super) async fn run(args: &DescribeArgs, session: &Session) -> Result<(), Failure> {
    let admin = session.admin()?;
    let Some(description) = admin.describe_group(&args.group).await? else {
        explain(&admin, group::load_brokers(&admin).await?, args).await;
        return Err(Failure::new(format!("group {} does not exist", args.group))
            .hint("list the groups with `klamm group list`"));
    };
    let committed = admin.group_offsets(&args.group, description.kind).await?;
    let facts = Box::pin(group::load(&admin, &args.group, &description, &committed)).await?;
    let mut offsets = lag_rows(&admin, committed.clone(), &mut BTreeSet::new()).await?;
    // The members of a share group own no partition.
    let owners =
        if description.kind == GroupKind::Share { BTreeMap::new() } else { owners(&description) };
    for row in &mut offsets {
        let partition = TopicPartition::new(&row.topic, row.partition);
        row.member = owners.get(&partition).cloned();
    }
    let mut details = describe(&args.group, description, offsets);
    details.uncommitted.extend(facts.uncommitted(&facts.groups[&args.group]).into_iter().map(
        |it| UncommittedRow {
            topic: it.partition.topic,
            partition: it.partition.partition,
            start: it.log.as_ref().map(|log| log.start),
            end: it.log.map(|log| log.end),
        },
    ));
    let uncommitted = details.uncommitted.iter().map(|row| Some(row.end? - row.start?));
    details.lag = details.offsets.iter().map(|row| Some(row.lag?.max(0))).sum();
    details.lag_max = uncommitted.chain([details.lag]).sum();
    if details.kind == GroupKind::Share.name() {
        details.jobs = Some(jobs::rows(&admin, &committed).await?);
        details.pending_dead_letters = Some(admin.pending_dead_letters(&args.group).await?);
    }
    details.owner = Owner::of(&admin, ObjectKind::Group, &args.group).await?;
    // Settings need an ACL of their own, and Kafka 3 has none.
    match admin.group_overrides(&args.group).await {
        Err(client::Error::Refused { .. }) => {}
        config => details.config = config?,
    }
    args.output.print(&details, print)?;
    require_known(details.offsets.iter().map(|row| row.lag))?;
    let is_caught_up =
        !details.offsets.is_empty() && details.offsets.iter().all(|row| row.lag == Some(0));
    if !is_caught_up || details.uncommitted.iter().any(|row| row.start != row.end) {
        explain(&admin, facts, args).await;
    }
    Ok(())
}

/// Prints what keeps the group's consumers from their records.
async fn explain(admin: &Admin, mut facts: Facts, args: &DescribeArgs) {
    if args.output == Format::Text {
        Box::pin(group::add_obstacles(admin, &mut facts)).await;
        for finding in explain_group(&facts, &args.group) {
            output::note(format_args!("\n{}\nhint: {}", finding.problem, finding.remedy));
        }
        if !facts.groups.values().flat_map(|it| &it.members).any(|it| !it.partitions.is_empty()) {
            facts.unknown.iter().for_each(|it| output::note(format_args!("could not check {it}")));
        }
    } else if facts
        .groups
        .values()
        .any(|it| facts.uncommitted(it).iter().any(|it| it.lag_max() > 0))
    {
        output::warning(LAG_WARNING);
    }
}

/// Fails a command that has printed an unknown lag, so that scripts do not take its output for complete.
pub(super) fn require_known(mut lags: impl Iterator<Item = Option<i64>>) -> Result<(), Failure> {
    if lags.all(|lag| lag.is_some()) {
        return Ok(());
    }
    Err(Failure::new("the lag in partitions without a leader is unknown")
        .hint("run `klamm doctor`"))
}

pub(super) fn lag_text(lag: Option<i64>, uncommitted: i64) -> String {
    lag.map_or("unknown".to_owned(), |lag| {
        diagnostics::text::lag(lag, uncommitted, |it| it.to_string())
    })
}

fn owners(description: &GroupDescription) -> BTreeMap<TopicPartition, String> {
    let pairs = description.members.iter().flat_map(|member| {
        member.partitions.iter().map(|partition| (partition.clone(), member.id.clone()))
    });
    pairs.collect()
}

fn describe(name: &str, description: GroupDescription, offsets: Vec<LagRow>) -> GroupDetails {
    let member = |member: client::admin::MemberDescription| MemberRow {
        id: member.id,
        instance_id: member.instance_id,
        client_id: member.client_id,
        host: member.host,
        partitions: member.partitions.iter().map(ToString::to_string).collect(),
    };
    GroupDetails {
        name: name.to_owned(),
        lag: None,
        lag_max: None,
        kind: description.kind.name(),
        config: BTreeMap::new(),
        pending_dead_letters: None,
        jobs: None,
        owner: None,
        state: description.state,
        protocol_type: description.protocol_type,
        protocol: description.protocol,
        coordinator: description.coordinator,
        members: description.members.into_iter().map(member).collect(),
        offsets,
        uncommitted: Vec::new(),
    }
}

fn print(details: &GroupDetails) -> Result<(), Failure> {
    output::line(format_args!(
        "group {}: {}, {} members, coordinator {}, type {}",
        output::printable(&details.name),
        details.state,
        details.members.len(),
        details.coordinator,
        details.kind
    ))?;
    details.owner.iter().try_for_each(Owner::print)?;
    for (key, value) in &details.config {
        output::line(format_args!("  {key}={}", output::printable(value)))?;
    }
    if let Some(count @ 1..) = details.pending_dead_letters {
        output::line(format_args!("  {count} dead letter(s) are not written yet"))?;
    }
    if let Some(rows) = &details.jobs {
        jobs::print(rows)?;
    }
    if !details.members.is_empty() {
        output::line("")?;
        let mut table = Table::new(&["MEMBER", "CLIENT", "HOST", "PARTITIONS"]);
        for member in &details.members {
            let id = member.instance_id.clone().unwrap_or_else(|| member.id.clone());
            let partitions = member.partitions.join(" ");
            table.row([id, member.client_id.clone(), member.host.clone(), partitions]);
        }
        table.print()?;
    }
    let mut rows = BTreeMap::new();
    for row in &details.offsets {
        let no_end = if row.lag.is_some() { "no such partition" } else { "offline" };
        let end = row.end.map_or(no_end.to_owned(), |end| end.to_string());
        rows.insert(
            (&row.topic, row.partition),
            [row.committed.to_string(), end, lag_text(row.lag, 0)],
        );
    }
    for row in &details.uncommitted {
        let end = row.end.map_or("offline".to_owned(), |end| end.to_string());
        let lag = lag_text(
            row.end.map(|_| 0),
            row.start.zip(row.end).map_or(0, |(start, end)| end - start),
        );
        rows.insert((&row.topic, row.partition), ["none".to_owned(), end, lag]);
    }
    if !rows.is_empty() {
        output::line("")?;
        let position = if details.kind == GroupKind::Share.name() { "START" } else { "COMMITTED" };
        let mut table = Table::new(&["TOPIC", "PARTITION", position, "END", "LAG"]);
        for ((topic, partition), cells) in rows {
            table.row([topic.clone(), partition.to_string()].into_iter().chain(cells));
        }
        table.print()?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lag_is_negative_past_the_log_end() {
        let lag = |end| LagRow::new(TopicPartition::new("orders", 0), 12, end).lag;
        assert_eq!([Some(20), Some(10), None].map(lag), [8, -2, 0].map(Some));
    }
}
