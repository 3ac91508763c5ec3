//! Reads the state that planning a ConsumerGroup needs.

use std::collections::{BTreeMap, BTreeSet};

use client::admin::{GroupDescription, GroupKind, OffsetSpec};
use client::{Admin, Isolation, TopicPartition};
use config::reset_tokens::TokenState;
use crds::ConsumerGroup;
use crds::consumer_group::{GroupState, GroupType, Reset, ResetPhase};

use super::plan::unfinished_reset;
use super::{Observed, ObservedGroup, ObservedReset, Position, matching_reset, queue, tokens};
use crate::cluster::ClusterState;
use crate::kafka::{AdminError, saturating_i32, topics};
use crate::now::{Now, parse_rfc3339};

/// How long after a reset the operator checks whether a member has overwritten it.
const OVERWRITE_CHECK_MS: i64 = 600_000;

/// Reads the group, its offsets and the inputs for an unfinished reset. `admin` is the client for
/// its Cluster, if that is reachable.
///
/// # Errors
/// If a request fails. A partial observation is not enough to plan with.
pub async fn observe(
    group: &ConsumerGroup,
    cluster: ClusterState,
    admin: Option<Admin>,
    now: Now,
) -> Result<Observed, AdminError> {
    let mut observed = Observed {
        cluster,
        group: None,
        positions: BTreeMap::new(),
        reset: None,
        tokens: None,
        is_overwritten: false,
        queue: None,
    };
    let Some(admin) = admin else { return Ok(observed) };
    let id = group.group_id();
    observed.group = admin.describe_group(&id).await?.map(summarize);
    observed.queue = queue::observe(group, &admin).await?;
    observed.tokens = tokens::observe(group, &admin).await?;
    let mut share_offsets = BTreeMap::new();
    let committed = if observed.group.as_ref().is_some_and(|it| it.kind == GroupType::Share) {
        share_offsets = admin.share_jobs(&id).await?;
        share_offsets.iter().map(|(partition, it)| (partition.clone(), it.start)).collect()
    } else {
        committed_offsets(&admin, &id).await?
    };
    let pending = unfinished_reset(group);
    let names: BTreeSet<String> = committed
        .keys()
        .map(|partition| partition.topic.clone())
        .chain(observed.queue.iter().flat_map(|it| it.topics.iter().cloned()))
        .chain(pending.iter().flat_map(|reset| reset.topics.iter().map(|topic| topic.name.clone())))
        .collect();
    observed.positions = positions(&admin, names, &committed).await?;
    for (partition, position) in &mut observed.positions {
        position.queue_lag = share_offsets.get(partition).and_then(|it| it.lag);
        position.jobs = share_offsets.get(partition).and_then(|it| it.jobs);
    }
    queue::observe_stable_ends(&mut observed, &admin).await?;
    if let Some(reset) = pending {
        observed.reset = Some(observe_reset(group, reset, &observed, &admin, now).await?);
    } else if let Some(token) = recent_reset(group, now) {
        let result = admin.find_group_reset(&id, token).await?;
        observed.is_overwritten = result.is_some_and(|result| !result.overwritten.is_empty());
    }
    Ok(observed)
}

fn summarize(group: GroupDescription) -> ObservedGroup {
    ObservedGroup {
        kind: match group.kind {
            GroupKind::Classic => GroupType::Classic,
            GroupKind::Consumer => GroupType::Consumer,
            GroupKind::Share => GroupType::Share,
            GroupKind::Streams => GroupType::Streams,
        },
        state: group_state(&group.state),
        members: saturating_i32(group.members.len()),
        protocol_type: group.protocol_type,
        coordinator: group.coordinator,
    }
}

/// Parses a group state. An unknown state comes from a newer protocol, and is treated as one with
/// members.
fn group_state(name: &str) -> GroupState {
    match name {
        "Empty" => GroupState::Empty,
        "PreparingRebalance" => GroupState::PreparingRebalance,
        "CompletingRebalance" => GroupState::CompletingRebalance,
        "Assigning" => GroupState::Assigning,
        "Reconciling" => GroupState::Reconciling,
        "NotReady" => GroupState::NotReady,
        "Dead" => GroupState::Dead,
        _ => GroupState::Stable,
    }
}

/// Returns the group's committed offsets; none if the group does not exist.
pub(crate) async fn committed_offsets(
    admin: &Admin,
    group: &str,
) -> Result<BTreeMap<TopicPartition, i64>, AdminError> {
    let committed = admin.fetch_offsets(group).await?;
    Ok(committed.into_iter().map(|(partition, it)| (partition, it.offset)).collect())
}

/// Returns the token of a recently completed reset, which a client that missed it may still
/// overwrite.
fn recent_reset(group: &ConsumerGroup, now: Now) -> Option<&str> {
    let reset = group.spec.reset.as_ref()?;
    let last = group.status.as_ref().and_then(|status| status.last_reset.as_ref());
    let last = matching_reset(last, &reset.token)?;
    let finished_ms = last.finished_at.as_deref().and_then(parse_rfc3339)?;
    let is_recent = now.wall_ms.saturating_sub(finished_ms) <= OVERWRITE_CHECK_MS;
    (last.phase == ResetPhase::Complete && is_recent).then_some(&*reset.token)
}

pub(crate) async fn positions(
    admin: &Admin,
    names: BTreeSet<String>,
    committed: &BTreeMap<TopicPartition, i64>,
) -> Result<BTreeMap<TopicPartition, Position>, AdminError> {
    if names.is_empty() {
        return Ok(BTreeMap::new());
    }
    let topics = topics::describe(admin, names).await?;
    let partitions: BTreeSet<TopicPartition> = topics
        .iter()
        .flat_map(|(name, description)| {
            (0..description.partitions).map(move |partition| TopicPartition::new(name, partition))
        })
        .collect();
    let starts =
        admin.offsets_or_end(OffsetSpec::Earliest, &partitions, Isolation::Uncommitted).await?;
    let ends =
        admin.offsets_or_end(OffsetSpec::Latest, &partitions, Isolation::Uncommitted).await?;
    let unread = committed
        .iter()
        .filter_map(|(partition, from)| Some((partition.clone(), *from..*ends.get(partition)?)));
    let only_markers = admin.partitions_with_only_markers(unread.collect()).await;
    Ok(starts
        .into_iter()
        .filter_map(|(partition, start)| {
            let end = *ends.get(&partition)?;
            let committed = committed.get(&partition).copied();
            let has_only_markers = only_markers.contains(&partition);
            Some((
                partition,
                Position { start, end, committed, has_only_markers, queue_lag: None, jobs: None },
            ))
        })
        .collect())
}

/// Returns the timestamp of the group's oldest unread record, in milliseconds since the Unix epoch,
/// if available.
pub async fn oldest_unread_timestamp(
    positions: &BTreeMap<TopicPartition, Position>,
    admin: &Admin,
) -> Option<i64> {
    let unread = |(partition, position): (&TopicPartition, &Position)| {
        let first = position.committed?.max(position.start);
        (position.lag()? > 0).then(|| (partition.clone(), first))
    };
    let unread: BTreeMap<TopicPartition, i64> = positions.iter().filter_map(unread).collect();
    if unread.is_empty() {
        return None;
    }
    let timestamps = admin.list_timestamps(&unread).await;
    timestamps
        .inspect_err(|error| tracing::debug!(%error, "cannot determine a group's time lag"))
        .ok()?
        .into_values()
        .min()
}

async fn observe_reset(
    group: &ConsumerGroup,
    reset: &Reset,
    observed: &Observed,
    admin: &Admin,
    now: Now,
) -> Result<ObservedReset, AdminError> {
    let last = group.status.as_ref().and_then(|status| status.last_reset.as_ref());
    let started_ms = match tokens::state(observed, &reset.token) {
        Some(TokenState::Pending { since_ms }) => since_ms,
        Some(TokenState::Complete | TokenState::Rejected) | None => {
            let reported = matching_reset(last, &reset.token);
            reported.and_then(|it| parse_rfc3339(&it.started_at)).unwrap_or(now.wall_ms)
        }
    };
    let id = group.group_id();
    let mut state = ObservedReset { started_ms, ..ObservedReset::default() };
    state.result = admin.find_group_reset(&id, &reset.token).await?;
    if state.result.is_some() {
        return Ok(state);
    }
    if let Some(token) = &reset.to.snapshot {
        state.to_undo = admin.find_group_reset(&id, token).await?;
    }
    // An invalid target has been rejected by the CRD schema, or will be by `resolve`.
    let time = match (&reset.to.timestamp, &reset.to.ago) {
        (Some(timestamp), _) => parse_rfc3339(timestamp),
        (None, Some(ago)) => ago.millis().ok().map(|ms| started_ms.saturating_sub(ms)),
        (None, None) => None,
    };
    if let Some(time) = time {
        let partitions = observed.positions.keys().cloned().collect();
        state.offsets_at_time = admin
            .offsets_or_end(OffsetSpec::Time(time), &partitions, Isolation::Uncommitted)
            .await?;
    }
    Ok(state)
}
