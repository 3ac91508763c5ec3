//! Computes the status of a ConsumerGroup, and whether it needs to be written. Performs no I/O.

use std::time::Duration;

use client::TopicPartition;
use crds::conditions::{
    self, ACTIVE, Condition, ConditionStatus, LAG_HEALTHY, READY, RECONCILING, RESET_COMPLETE,
    RESET_PENDING, STALLED,
};
use crds::consumer_group::{
    GroupReason, GroupState, LastReset, Reset, ResetMove, ResetPhase, WhenActive,
};
use crds::{ConsumerGroup, ConsumerGroupStatus};

use super::{
    Failure, Observed, OffsetChanges, Outcome, Plan, ResetPlan, matching_reset, queue,
    summarize_lag,
};
use crate::cluster::ClusterState;
use crate::now::{Now, rfc3339};

/// The maximum number of partitions listed in the status of a reset.
const MAX_PLAN_ENTRIES: usize = 64;
/// The default time without a commit after which a group with lag counts as stalled.
const DEFAULT_STALL_MS: i64 = 600_000;

/// Returns the status after a reconcile. `observed` is the state after the steps were applied, and
/// `progressed_ms` is when a committed offset last changed (see [`super::Progress`]).
pub fn status(
    group: &ConsumerGroup,
    observed: &Observed,
    plan: &Plan,
    outcome: &Outcome,
    progressed_ms: i64,
    now: Now,
) -> ConsumerGroupStatus {
    let old = group.status.clone().unwrap_or_default();
    let mut status = old.clone();
    status.observed_generation = group.metadata.generation;
    if let ClusterState::Ready { .. } = observed.cluster {
        set_stats(&mut status, &old, observed, progressed_ms);
        if observed
            .queue
            .as_ref()
            .is_some_and(|it| it.configure(group.spec.queue.as_ref()).is_none())
        {
            status.queue.clone_from(&group.spec.queue);
        }
    }
    if let ClusterState::Denied(_) = observed.cluster {
        // Statistics from before the denial would look current.
        (status.lag, status.topics, status.members) = (None, Vec::new(), 0);
        status.jobs = None;
        conditions::clear(&mut status.conditions, ACTIVE);
        conditions::clear(&mut status.conditions, LAG_HEALTHY);
    }
    if let Some(reset) = &plan.reset {
        status.last_reset = last_reset(group, &old, observed, reset, outcome, now);
    }
    let (reason, message) =
        ready_reason(group, observed, plan, outcome, status.last_reset.as_ref());
    set_conditions(&mut status, group, observed, (reason, message), progressed_ms, now);
    status
}

fn set_stats(
    status: &mut ConsumerGroupStatus,
    old: &ConsumerGroupStatus,
    observed: &Observed,
    progressed_ms: i64,
) {
    let description = observed.group.as_ref();
    status.state = Some(description.map_or(GroupState::NotFound, |it| it.state));
    status.type_ = description.map(|it| it.kind);
    status.protocol = description.map(|it| it.protocol_type.clone()).filter(|it| !it.is_empty());
    status.members = description.map_or(0, |it| it.members);
    status.coordinator = description.map(|it| it.coordinator);
    let (mut lag, topics) = summarize_lag(&observed.positions, old.lag.as_ref().map(|it| it.total));
    // This is queried only when the status is written ([`super::oldest_unread_timestamp`]).
    let before = old.lag.as_ref().and_then(|it| it.behind_since.clone());
    lag.behind_since = if lag.total > 0 { before } else { None };
    lag.progressed_at = (progressed_ms > 0).then(|| rfc3339(progressed_ms));
    status.lag = (!observed.positions.is_empty()).then_some(lag);
    status.topics = topics;
    status.jobs = queue::jobs(observed);
}

fn last_reset(
    group: &ConsumerGroup,
    old: &ConsumerGroupStatus,
    observed: &Observed,
    plan: &ResetPlan,
    outcome: &Outcome,
    now: Now,
) -> Option<LastReset> {
    let reset = group.spec.reset.as_ref()?;
    let (phase, message) = phase(reset, observed, plan, outcome);
    if matches!(plan, ResetPlan::Overwritten) {
        // Keep the record of the offsets that the reset changed.
        return old.last_reset.clone().map(|last| LastReset { phase, message, ..last });
    }
    let changes: Vec<ResetMove> = match (phase, plan) {
        (ResetPhase::Rejected, _) | (_, ResetPlan::Rejected(_) | ResetPlan::Overwritten) => {
            Vec::new()
        }
        (
            _,
            ResetPlan::Pending(changes) | ResetPlan::Planned(changes) | ResetPlan::Apply(changes),
        ) => changes
            .iter()
            .map(|(partition, (from, to))| reset_move(partition, *from, Some(*to)))
            .collect(),
        (_, ResetPlan::UsedEarlier) => Vec::new(),
        (_, ResetPlan::Complete(previous)) => {
            previous.iter().map(|(partition, from)| reset_move(partition, *from, None)).collect()
        }
    };
    let started_at = matching_reset(old.last_reset.as_ref(), &reset.token)
        .map_or_else(|| now.rfc3339(), |it| it.started_at.clone());
    let is_finished = !matches!(phase, ResetPhase::Pending | ResetPhase::Applying);
    Some(LastReset {
        token: reset.token.clone(),
        phase,
        started_at,
        finished_at: is_finished.then(|| now.rfc3339()),
        message: message.chars().take(1024).collect(),
        partitions: i32::try_from(changes.len()).unwrap_or(i32::MAX),
        plan: changes.into_iter().take(MAX_PLAN_ENTRIES).collect(),
    })
}

fn reset_move(partition: &TopicPartition, from: Option<i64>, to: Option<i64>) -> ResetMove {
    ResetMove { topic: partition.topic.clone(), partition: partition.partition, from, to }
}

/// Returns the phase of the reset and its message.
fn phase(
    reset: &Reset,
    observed: &Observed,
    plan: &ResetPlan,
    outcome: &Outcome,
) -> (ResetPhase, String) {
    let changes = match plan {
        ResetPlan::Pending(_) => return (ResetPhase::Pending, waiting_message(observed)),
        ResetPlan::Planned(_) => {
            return (ResetPhase::Planned, "dry run: no offsets were changed".to_owned());
        }
        ResetPlan::Complete(_) => return (ResetPhase::Complete, String::new()),
        ResetPlan::UsedEarlier => {
            let message = "this token ran earlier, so no offsets were moved now; hint: set a new token to move them";
            return (ResetPhase::Complete, message.to_owned());
        }
        ResetPlan::Overwritten => {
            let phase = ResetPhase::Overwritten;
            return (phase, overwritten_hint(phase));
        }
        ResetPlan::Rejected(reason) => return (ResetPhase::Rejected, reason.clone()),
        ResetPlan::Apply(changes) => changes,
    };
    if let Some(result) = &outcome.reset {
        let phase = verify(changes, result.already_done, observed);
        return (phase, overwritten_hint(phase));
    }
    match (&outcome.failure, reset.when_active) {
        (Some(Failure::GroupNotEmpty), WhenActive::Wait) => {
            (ResetPhase::Pending, waiting_message(observed))
        }
        (Some(Failure::GroupNotEmpty), WhenActive::Fail | WhenActive::Fence) => {
            (ResetPhase::Rejected, "the group has members".to_owned())
        }
        (Some(Failure::Rejected(reason)), _) => (ResetPhase::Rejected, reason.clone()),
        (Some(Failure::Retry(rejection)), _) => (ResetPhase::Applying, rejection.message.clone()),
        (None, _) => (ResetPhase::Applying, String::new()),
    }
}

/// Verifies a reset executed in this reconcile. A partition that is back at its previous offset was
/// overwritten by a member that missed the reset.
fn verify(changes: &OffsetChanges, is_duplicate: bool, observed: &Observed) -> ResetPhase {
    let is_reverted = |(partition, (from, to)): (&_, &(Option<i64>, i64))| {
        let committed = observed.positions.get(partition).and_then(|position| position.committed);
        from.is_some() && *from != Some(*to) && committed == *from
    };
    // After an earlier reset, a member may have reached the previous offset again by consuming.
    if !is_duplicate && changes.iter().any(is_reverted) {
        ResetPhase::Overwritten
    } else {
        ResetPhase::Complete
    }
}

fn overwritten_hint(phase: ResetPhase) -> String {
    match phase {
        ResetPhase::Overwritten => {
            "a member overwrote the reset with its old offsets; hint: stop the members, then \
             reset with a new token"
                .to_owned()
        }
        ResetPhase::Pending
        | ResetPhase::Planned
        | ResetPhase::Applying
        | ResetPhase::Complete
        | ResetPhase::Rejected => String::new(),
    }
}

fn waiting_message(observed: &Observed) -> String {
    let members = observed.group.as_ref().map_or(0, |it| it.members);
    format!("waiting for the group's {members} members to leave; hint: stop them")
}

fn ready_reason(
    group: &ConsumerGroup,
    observed: &Observed,
    plan: &Plan,
    outcome: &Outcome,
    last: Option<&LastReset>,
) -> (GroupReason, String) {
    if group.spec.paused {
        return (GroupReason::Paused, "spec.paused is true".to_owned());
    }
    if let Some(rejection) = plan.rejections.first() {
        return (rejection.reason, rejection.message.clone());
    }
    match &outcome.failure {
        Some(Failure::Retry(rejection)) => return (rejection.reason, rejection.message.clone()),
        Some(Failure::GroupNotEmpty | Failure::Rejected(_)) | None => {}
    }
    if group.metadata.deletion_timestamp.is_some() {
        return (GroupReason::Deleting, String::new());
    }
    let token = group.spec.reset.as_ref().map(|it| it.token.as_str()).unwrap_or_default();
    if let Some(last) = matching_reset(last, token) {
        let message = || last.message.clone();
        match last.phase {
            ResetPhase::Pending => return (GroupReason::ResetPending, message()),
            ResetPhase::Applying => return (GroupReason::ResetApplying, message()),
            ResetPhase::Rejected => return (GroupReason::ResetRejected, message()),
            ResetPhase::Overwritten => return (GroupReason::ResetOverwritten, message()),
            ResetPhase::Planned | ResetPhase::Complete => {}
        }
    }
    if let Some(problem) = observed.queue.as_ref().and_then(|it| it.dead_letter_problem.clone()) {
        return (GroupReason::DeadLetterTopicNotReady, problem);
    }
    if let Some(problem) = queue::topic_problem(group, observed) {
        return (GroupReason::QueueTopicNotReady, problem);
    }
    match &observed.group {
        Some(_) => (GroupReason::Observed, queue::ready_message(group, observed).to_owned()),
        None => (
            GroupReason::GroupNotFound,
            format!("group {} will be created when its first member joins", group.group_id()),
        ),
    }
}

fn set_conditions(
    status: &mut ConsumerGroupStatus,
    group: &ConsumerGroup,
    observed: &Observed,
    (reason, message): (GroupReason, String),
    progressed_ms: i64,
    now: Now,
) {
    use GroupReason as R;
    let writer =
        ConditionWriter { generation: group.metadata.generation, timestamp: now.rfc3339() };
    // A group that does not exist yet is as declared: only a queue is created.
    let ready = matches!(reason, R::Observed | R::GroupNotFound | R::Paused);
    let stalled = matches!(
        reason,
        R::ClusterNotFound
            | R::NamespaceNotAllowed
            | R::GrantExceeded
            | R::Conflict
            | R::ResetRejected
            | R::ResetOverwritten
            | R::InvalidSpec
            | R::GroupTypeConflict
            | R::DeadLetterTopicNotReady
    );
    let list = &mut status.conditions;
    writer.set(list, READY, ready.into(), reason, &message);
    for (type_, is_true) in [(RECONCILING, !ready && !stalled), (STALLED, stalled)] {
        if is_true {
            writer.set(list, type_, ConditionStatus::True, reason, &message);
        } else {
            conditions::clear(list, type_);
        }
    }
    let token = group.spec.reset.as_ref().map(|it| it.token.as_str()).unwrap_or_default();
    let phase = matching_reset(status.last_reset.as_ref(), token).map(|last| last.phase);
    reset_conditions(&writer, list, phase, &message);
    if let ClusterState::Ready { .. } = observed.cluster {
        let detail_reason = if status.members > 0 { R::HasMembers } else { R::NoMembers };
        writer.set(list, ACTIVE, (status.members > 0).into(), detail_reason, "");
        let (health, detail_reason, text) = lag_health(group, observed, progressed_ms, now);
        writer.set(&mut status.conditions, LAG_HEALTHY, health, detail_reason, &text);
    }
}

/// Sets `ResetPending` while a reset is unfinished, and `ResetComplete` once it has succeeded or
/// failed.
fn reset_conditions(
    writer: &ConditionWriter,
    list: &mut Vec<Condition>,
    phase: Option<ResetPhase>,
    message: &str,
) {
    use ConditionStatus::{False, True};
    use GroupReason as R;
    let is_unfinished = matches!(phase, Some(ResetPhase::Pending | ResetPhase::Applying));
    if is_unfinished {
        writer.set(list, RESET_PENDING, True, R::ResetPending, message);
    } else {
        conditions::clear(list, RESET_PENDING);
    }
    match phase {
        Some(ResetPhase::Complete) => {
            writer.set(list, RESET_COMPLETE, True, R::ResetComplete, message);
        }
        Some(ResetPhase::Planned) => {
            writer.set(list, RESET_COMPLETE, False, R::ResetPlanned, "dry run");
        }
        Some(ResetPhase::Rejected) => {
            writer.set(list, RESET_COMPLETE, False, R::ResetRejected, message);
        }
        Some(ResetPhase::Overwritten) => {
            writer.set(list, RESET_COMPLETE, False, R::ResetOverwritten, message);
        }
        Some(ResetPhase::Pending | ResetPhase::Applying) | None => {
            conditions::clear(list, RESET_COMPLETE);
        }
    }
}

/// Sets the conditions of one reconcile, all with the same generation and timestamp.
struct ConditionWriter {
    generation: Option<i64>,
    timestamp: String,
}

impl ConditionWriter {
    fn set(
        &self,
        list: &mut Vec<Condition>,
        type_: &str,
        status: ConditionStatus,
        reason: GroupReason,
        message: &str,
    ) {
        let condition = Condition {
            type_: type_.to_owned(),
            status,
            reason: reason.as_str().to_owned(),
            message: message.chars().take(1024).collect(),
            observed_generation: self.generation,
            last_transition_time: self.timestamp.clone(),
        };
        conditions::set(list, condition);
    }
}

fn lag_health(
    group: &ConsumerGroup,
    observed: &Observed,
    progressed_ms: i64,
    now: Now,
) -> (ConditionStatus, GroupReason, String) {
    let limits = group.spec.lag.clone().unwrap_or_default();
    let is_queue = group.spec.queue.is_some() && observed.group.is_some();
    if is_queue && observed.positions.values().all(|it| it.committed.is_none()) {
        let message = "the lag is unknown until a worker starts, or spec.queue.topics takes effect";
        return (ConditionStatus::Unknown, GroupReason::NoOffsets, message.to_owned());
    } else if observed.positions.is_empty() {
        return (ConditionStatus::Unknown, GroupReason::GroupNotFound, String::new());
    }
    let due = observed.positions.values().filter_map(|it| it.due()).fold(0, i64::saturating_add);
    let stall_ms = limits.stall_after.and_then(|it| it.millis().ok()).unwrap_or(DEFAULT_STALL_MS);
    if due > 0 && progressed_ms > 0 && now.wall_ms.saturating_sub(progressed_ms) >= stall_ms {
        let message = format!("no offset was committed since {}", rfc3339(progressed_ms));
        return (ConditionStatus::False, GroupReason::NoProgress, message);
    }
    // The actual lag is in `status.lag`. Putting it in a message would cause a write in every
    // reconcile.
    match (limits.warn, limits.critical) {
        (_, Some(critical)) if due >= critical => {
            let message = format!("lag is at least {critical} records");
            (ConditionStatus::False, GroupReason::Critical, message)
        }
        (Some(warn), _) if due >= warn => {
            let message = format!("lag is at least {warn} records");
            (ConditionStatus::True, GroupReason::Warning, message)
        }
        (Some(_) | None, _) => (ConditionStatus::True, GroupReason::WithinLimits, String::new()),
    }
}

/// Whether `new` should replace `old`. Changes to the lag statistics are written at most once per
/// `interval`, and all others immediately.
pub fn needs_update(
    old: &ConsumerGroupStatus,
    new: &ConsumerGroupStatus,
    since_update: Option<Duration>,
    interval: Duration,
) -> bool {
    let without_stats = |status: &ConsumerGroupStatus| ConsumerGroupStatus {
        lag: None,
        jobs: None,
        topics: Vec::new(),
        ..status.clone()
    };
    // The timestamps change with the clock alone, so they do not trigger a write.
    let stats = |status: &ConsumerGroupStatus| {
        let lag =
            status.lag.clone().map(|lag| (lag.total, lag.max, lag.max_partition, lag.uncommitted));
        (lag, status.jobs, status.topics.clone())
    };
    without_stats(old) != without_stats(new)
        || (stats(old) != stats(new) && since_update.is_none_or(|it| it >= interval))
}
