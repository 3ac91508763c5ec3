//! `klamm group reset`: changes a group's committed offsets, exactly once per token.

use std::collections::{BTreeMap, BTreeSet};

use client::admin::{CommittedOffset, GroupKind, GroupReset, ResetOutcome};
use client::{Admin, TopicPartition};
use serde::Serialize;

use crate::failure::Failure;
use crate::output::{self, Format, Table};
use crate::session::Session;
use records::position::{self, Start, clamp_to_log};

#[derive(Debug, clap::Args)]
#[command(
    after_help = "A group with active members can be reset only with --fence. Its members then \
                  rejoin, and their stale commits are rejected."
)]
pub(super) struct ResetArgs {
    /// Group id
    group: String,
    #[command(flatten)]
    target: Target,
    /// Reset only this topic; may be repeated [default: all topics that the group reads]
    #[arg(long, value_name = "TOPIC")]
    topic: Vec<String>,
    /// Reset only these partitions of the topics, separated by commas
    #[arg(short, long, value_name = "PARTITIONS", value_delimiter = ',', requires = "topic")]
    partition: Vec<i32>,
    /// Remove the group's active members first
    #[arg(long)]
    fence: bool,
    /// Create a consumer group if the group does not exist; requires --topic or --to-group. For a
    /// queue, use create-queue
    #[arg(long)]
    create: bool,
    /// Idempotency token: a reset with the same token is applied only once
    #[arg(long, value_name = "TEXT")]
    token: Option<String>,
    /// Show the changes without applying them
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    output: Format,
}

#[derive(Debug, clap::Args)]
#[group(required = true, multiple = false)]
struct Target {
    /// Target: beginning, end, an offset, -N (the last N records of each partition), or a time such as 2026-11-21T09:00:00Z, -1h or @MILLISECONDS
    #[arg(short, long, value_name = "WHERE", value_parser = crate::options::position, allow_hyphen_values = true)]
    to: Option<Start>,
    /// Move the committed offsets forward by this many records, or back if it is negative
    #[arg(long, value_name = "RECORDS", allow_negative_numbers = true)]
    shift_by: Option<i64>,
    /// Copy the committed offsets of this group
    #[arg(long, value_name = "GROUP")]
    to_group: Option<String>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct ResetRow {
    topic: String,
    partition: i32,
    from: Option<i64>,
    to: i64,
}

/// Fails if a missing group has the settings of a queue, whose workers could not join a classic group.
async fn refuse_queue(admin: &Admin, group: &str) -> Result<(), Failure> {
    let settings = match admin.group_overrides(group).await {
        // Settings need an ACL of their own, and Kafka 3 has none.
        Err(client::Error::Refused { .. }) => return Ok(()),
        settings => settings?,
    };
    if settings.keys().any(|it| it.contains("share.") || it.starts_with("errors.deadletterqueue."))
    {
        return Err(Failure::new(
            "the group has the settings of a queue, but --create makes a consumer group",
        )
        .hint("use `klamm group create-queue`"));
    }
    Ok(())
}

pub(super) async fn run(args: &ResetArgs, session: &Session) -> Result<(), Failure> {
    if args.create && args.topic.is_empty() && args.target.to_group.is_none() {
        return Err(Failure::usage("--create requires --topic or --to-group"));
    }
    let admin = session.admin()?;
    let kind = admin.describe_group(&args.group).await?.map(|it| it.kind);
    if kind.is_none() {
        diagnostics::names::check_name("group", &args.group)?;
    }
    if !args.create && kind.is_none() {
        return Err(Failure::new(format!("group {} does not exist", args.group))
            .hint("list the groups with `klamm group list`, or use --create"));
    }
    if kind.is_none() {
        refuse_queue(&admin, &args.group).await?;
    }
    let kind = kind.unwrap_or(GroupKind::Classic);
    let mut new_offsets =
        clamp_to_log(&admin, Box::pin(targets(&admin, args, kind)).await?).await?;
    if let Some(Start::Offset(offset)) = args.target.to
        && let Some((partition, nearest)) =
            new_offsets.iter().find(|(_, it)| **it != offset && offset > 0)
    {
        output::warning(format_args!(
            "{partition} has no offset {offset}, so the group gets the nearest, {nearest}"
        ));
    }
    let previous = if args.dry_run {
        current_offsets(&admin, &args.group, kind, &new_offsets).await?
    } else {
        let token = args.token.clone().unwrap_or_else(|| new_token(&admin));
        let (group, fence) = (args.group.clone(), args.fence);
        let reset = GroupReset { group, token, fence, offsets: new_offsets.clone() };
        let result = if args.fence || args.token.is_some() {
            admin.reset_group_offsets(&reset).await?
        } else {
            reset_on_any_listener(&admin, &reset, kind).await?
        };
        if result.already_done {
            output::note("a reset with this token was applied before; no offsets were changed");
            if let Some(shift) = args.target.shift_by {
                // The original shift started from the offsets that were committed at that time.
                let from = result
                    .previous
                    .iter()
                    .filter_map(|(it, offset)| Some((it.clone(), (*offset)?)));
                new_offsets = position::shift(&admin, from.collect(), shift).await?;
            }
        }
        result.previous
    };
    let row = |(partition, from): (TopicPartition, Option<i64>)| ResetRow {
        to: new_offsets.get(&partition).copied().unwrap_or(-1),
        topic: partition.topic,
        partition: partition.partition,
        from,
    };
    show(args, &previous.into_iter().map(row).collect::<Vec<_>>())
}

/// Returns the group's offsets in the partitions of `targets`.
async fn current_offsets(
    admin: &Admin,
    group: &str,
    kind: GroupKind,
    targets: &BTreeMap<TopicPartition, i64>,
) -> Result<BTreeMap<TopicPartition, Option<i64>>, Failure> {
    let committed = admin.group_offsets(group, kind).await?;
    let offset = |partition: &TopicPartition| committed.get(partition).map(|it| it.start);
    Ok(targets.keys().map(|partition| (partition.clone(), offset(partition))).collect())
}

/// Uses Kafka's requests where the listener does not serve Klamm's. They cannot fence members, and leave no history.
async fn reset_on_any_listener(
    admin: &Admin,
    reset: &GroupReset,
    kind: GroupKind,
) -> Result<ResetOutcome, Failure> {
    if let Some(outcome) = admin.try_reset_group_offsets(reset).await? {
        return Ok(outcome);
    }
    let GroupReset { group, offsets, .. } = reset;
    if admin.describe_group(group).await?.is_some_and(|it| !it.members.is_empty()) {
        return Err(Failure::new(format!("group {group} has active members"))
            .hint("stop them, or use --fence on the internal listener"));
    }
    let previous = current_offsets(admin, group, kind, offsets).await?;
    if kind == GroupKind::Share {
        admin.alter_share_offsets(group, offsets).await?;
    } else {
        let commits = offsets.iter().map(|(partition, offset)| {
            let commit =
                CommittedOffset { offset: *offset, leader_epoch: -1, metadata: String::new() };
            (partition.clone(), commit)
        });
        admin.commit_offsets(group, &commits.collect()).await?;
    }
    Ok(ResetOutcome { already_done: false, generation: -1, previous, overwritten: BTreeSet::new() })
}

async fn targets(
    admin: &Admin,
    args: &ResetArgs,
    kind: GroupKind,
) -> Result<BTreeMap<TopicPartition, i64>, Failure> {
    let (source, kind) = match &args.target.to_group {
        Some(other) => (other, super::existing_kind(admin, other).await?),
        None => (&args.group, kind),
    };
    let selected = partitions(admin, args, source, kind).await?;
    if let Some(to) = args.target.to {
        return Ok(position::resolve_target(admin, to, &selected).await?);
    }
    let (committed, shift) = (admin.group_offsets(source, kind).await?, args.target.shift_by);
    let target = |partition: TopicPartition| match committed.get(&partition) {
        Some(it) => Ok((partition, it.start)),
        None => {
            let TopicPartition { topic, partition } = partition;
            Err(Failure::new(format!("group {source} has no offset for {topic}-{partition}"))
                .hint("select other partitions with --topic and --partition, or set this one with --to; to skip a first record at offset 0, use --to 1"))
        }
    };
    let offsets = selected.into_iter().map(target).collect::<Result<_, _>>()?;
    match shift {
        Some(records) => Ok(position::shift(admin, offsets, records).await?),
        None => Ok(offsets),
    }
}

/// The selected partitions, or all that `group` reads. One without an offset has nothing to shift or copy.
async fn partitions(
    admin: &Admin,
    args: &ResetArgs,
    group: &str,
    kind: GroupKind,
) -> Result<BTreeSet<TopicPartition>, Failure> {
    if args.topic.is_empty() {
        let committed = admin.group_offsets(group, kind).await?;
        let mut selected: BTreeSet<_> = committed.keys().cloned().collect();
        if args.target.to.is_some()
            && let Some(description) = admin.describe_group(group).await?
        {
            let facts =
                diagnostics::facts::group::load(admin, group, &description, &committed).await?;
            selected
                .extend(facts.uncommitted(&facts.groups[group]).into_iter().map(|it| it.partition));
        }
        if selected.is_empty() {
            return Err(Failure::new(format!("group {group} has no committed offsets"))
                .hint("specify the topics with --topic"));
        }
        return Ok(selected);
    }
    let mut selected = BTreeSet::new();
    for topic in &args.topic {
        selected.extend(position::partitions(admin, topic, &args.partition).await?);
    }
    Ok(selected)
}

fn new_token(admin: &Admin) -> String {
    let world = admin.cluster().world();
    format!("cli-{}-{:016x}", world.clock.wall_ms(), world.rng.next_u64("reset-token"))
}

fn show(args: &ResetArgs, rows: &[ResetRow]) -> Result<(), Failure> {
    if args.output == Format::Json {
        return output::json(&rows);
    }
    let mut table = Table::new(&["TOPIC", "PARTITION", "FROM", "TO"]);
    for row in rows {
        let from = row.from.map_or("none".to_owned(), |from| from.to_string());
        table.row([row.topic.clone(), row.partition.to_string(), from, row.to.to_string()]);
    }
    table.print()
}
