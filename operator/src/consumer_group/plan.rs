//! Decides whether a group's reset may run, and plans its deletion. Performs no I/O.

use client::admin::GroupReset;
use config::reset_tokens::TokenState;
use crds::consumer_group::WhenActive;
use crds::consumer_group::{
    GroupDeletionPolicy, GroupReason, GroupState, GroupType, Reset, ResetPhase,
};
use crds::{ConsumerGroup, ResourcePolicy as _};

use super::{
    Observed, ObservedReset, OffsetChanges, Plan, Rejection, ResetPlan, Step, matching_reset,
    queue, resolve, tokens,
};
use crate::cluster::ClusterState;
use crate::now::Now;
use crate::tenancy::DenialReason;

/// The default deadline for `whenActive: Wait`.
const DEFAULT_DEADLINE_MS: i64 = 3_600_000;

/// Returns the reset in the spec, unless it has reached a final phase.
pub(super) fn unfinished_reset(group: &ConsumerGroup) -> Option<&Reset> {
    let reset = group.spec.reset.as_ref()?;
    let last = group.status.as_ref().and_then(|status| status.last_reset.as_ref());
    match matching_reset(last, &reset.token).map(|it| it.phase) {
        None | Some(ResetPhase::Pending | ResetPhase::Applying) => Some(reset),
        Some(
            ResetPhase::Planned
            | ResetPhase::Complete
            | ResetPhase::Rejected
            | ResetPhase::Overwritten,
        ) => None,
    }
}

/// Returns the steps that bring the group in line with the spec.
pub fn plan(group: &ConsumerGroup, observed: &Observed, now: Now) -> Plan {
    let is_deleting = group.metadata.deletion_timestamp.is_some();
    if group.spec.paused {
        // Deleting a paused resource leaves the group unchanged.
        let steps = if is_deleting { vec![Step::RemoveFinalizer] } else { Vec::new() };
        return Plan { steps, ..Plan::default() };
    }
    if is_deleting {
        return plan_deletion(group, observed);
    }
    match &observed.cluster {
        ClusterState::NotFound => {
            let key = crds::resource::cluster_key(&group.spec.cluster_ref, &group.metadata);
            return reject(GroupReason::ClusterNotFound, crate::cluster::not_found(&key));
        }
        ClusterState::Denied(denial) => {
            let reason = match denial.reason {
                DenialReason::NamespaceNotAllowed => GroupReason::NamespaceNotAllowed,
                DenialReason::GrantExceeded => GroupReason::GrantExceeded,
                DenialReason::Conflict => GroupReason::Conflict,
            };
            return reject(reason, denial.message.clone());
        }
        ClusterState::NotReady(message) => {
            return reject(GroupReason::ClusterNotReady, message.clone());
        }
        ClusterState::Ready { .. } => {}
    }
    let queue_steps = match queue::plan(group, observed) {
        Ok(steps) => steps,
        Err(rejection) => return reject(rejection.reason, rejection.message),
    };
    let mut plan = match (unfinished_reset(group), &observed.reset) {
        (Some(reset), Some(state)) => plan_reset(group, reset, observed, state, now),
        _ if observed.is_overwritten => with_reset(ResetPlan::Overwritten),
        _ => Plan::default(),
    };
    tokens::record(&mut plan, group, observed, now.wall_ms);
    plan.steps.splice(..0, queue_steps);
    plan
}

fn plan_reset(
    group: &ConsumerGroup,
    reset: &Reset,
    observed: &Observed,
    state: &ObservedReset,
    now: Now,
) -> Plan {
    if let Some(result) = &state.result {
        return with_reset(ResetPlan::Complete(result.previous.clone()));
    }
    if let Some(ended) = earlier_end(reset, observed, state, now) {
        return with_reset(ended);
    }
    if reset.must_exist && group.spec.queue.is_none() && !exists(observed) {
        return reject_reset(format!(
            "group {} does not exist; hint: to create it, set mustExist: false and list its topics",
            group.group_id()
        ));
    }
    let changes = match resolve(reset, observed, state) {
        Ok(changes) => changes,
        Err(message) => return reject_reset(message),
    };
    if reset.dry_run {
        return with_reset(ResetPlan::Planned(changes));
    }
    let members = observed.group.as_ref().map_or(0, |it| it.members);
    match reset.when_active {
        WhenActive::Fence => plan_apply(group, reset, true, changes),
        WhenActive::Wait | WhenActive::Fail if members == 0 => {
            plan_apply(group, reset, false, changes)
        }
        WhenActive::Fail => reject_reset(format!(
            "the group has {members} member{}; hint: stop them, or use whenActive: Wait or Fence",
            if members == 1 { "" } else { "s" }
        )),
        WhenActive::Wait => match deadline_error(reset, state, now) {
            Some(message) => reject_reset(message),
            None => with_reset(ResetPlan::Pending(changes)),
        },
    }
}

/// Returns the result of a reset whose token the brokers know, if it must not run any more.
fn earlier_end(
    reset: &Reset,
    observed: &Observed,
    state: &ObservedReset,
    now: Now,
) -> Option<ResetPlan> {
    match tokens::state(observed, &reset.token)? {
        _ if reset.dry_run => None,
        TokenState::Complete => Some(ResetPlan::UsedEarlier),
        TokenState::Rejected => Some(ResetPlan::Rejected(
            "this token was rejected earlier, and never runs; hint: set a new token".to_owned(),
        )),
        TokenState::Pending { .. } => deadline_error(reset, state, now).map(ResetPlan::Rejected),
    }
}

/// If `plan` rejects a reset that names a missing topic, returns a plan that leaves the reset undecided.
pub(crate) fn plan_wait_for_topic(
    group: &ConsumerGroup,
    observed: &Observed,
    plan: &Plan,
) -> Option<Plan> {
    let Some(ResetPlan::Rejected(_)) = plan.reset else { return None };
    let mut topics = group.spec.reset.as_ref()?.topics.iter();
    let missing =
        topics.find(|topic| observed.positions.keys().all(|it| it.topic != topic.name))?;
    Some(reject(
        GroupReason::ResetPending,
        format!("waiting for topic {} to be created", missing.name),
    ))
}

fn deadline_error(reset: &Reset, state: &ObservedReset, now: Now) -> Option<String> {
    let deadline_ms = match &reset.deadline {
        Some(span) => match span.millis() {
            Ok(ms) => ms,
            Err(error) => return Some(format!("spec.reset.deadline: {error}")),
        },
        None => DEFAULT_DEADLINE_MS,
    };
    let message = match reset.when_active {
        WhenActive::Wait => {
            "the members did not leave before the deadline; hint: stop them and set a new token, or \
             use whenActive: Fence"
        }
        WhenActive::Fail | WhenActive::Fence => {
            "the reset could not run before its deadline; hint: set a new token"
        }
    };
    (now.wall_ms.saturating_sub(state.started_ms) >= deadline_ms).then(|| message.to_owned())
}

fn plan_apply(group: &ConsumerGroup, reset: &Reset, fence: bool, changes: OffsetChanges) -> Plan {
    let step = Step::Reset(GroupReset {
        group: group.group_id(),
        token: reset.token.clone(),
        fence,
        offsets: changes.iter().map(|(partition, (_, to))| (partition.clone(), *to)).collect(),
    });
    let reset = Some(ResetPlan::Apply(changes));
    Plan { steps: vec![step], rejections: Vec::new(), reset }
}

fn plan_deletion(group: &ConsumerGroup, observed: &Observed) -> Plan {
    let is_deleted = group.spec.deletion_policy == GroupDeletionPolicy::DeleteGroup;
    let unset = match &observed.queue {
        Some(queue) if is_deleted => queue.configure(None),
        Some(_) | None => None,
    };
    let release = |queue_steps: Option<Step>| Plan {
        steps: queue_steps.into_iter().chain(unset).chain([Step::RemoveFinalizer]).collect(),
        ..Plan::default()
    };
    match group.spec.deletion_policy {
        GroupDeletionPolicy::Retain => return release(None),
        GroupDeletionPolicy::DeleteGroup => {}
    }
    match &observed.cluster {
        ClusterState::NotFound | ClusterState::Denied(_) => release(None),
        ClusterState::NotReady(_) if !group.has_managed() => release(None),
        ClusterState::NotReady(message) => reject(GroupReason::ClusterNotReady, message.clone()),
        ClusterState::Ready { .. } => match &observed.group {
            None => release(None),
            // A resource that declares a queue never managed a group of another type.
            Some(description)
                if group.spec.queue.is_some() && description.kind != GroupType::Share =>
            {
                release(None)
            }
            Some(description) if description.members > 0 => reject(
                GroupReason::NotEmpty,
                format!("the group has {} members; hint: stop them", description.members),
            ),
            Some(_) => release(Some(Step::DeleteGroup)),
        },
    }
}

/// Whether the group exists. A group that only has committed offsets counts.
fn exists(observed: &Observed) -> bool {
    let is_live = |state: GroupState| match state {
        GroupState::Dead | GroupState::NotFound => false,
        GroupState::Empty
        | GroupState::PreparingRebalance
        | GroupState::CompletingRebalance
        | GroupState::Assigning
        | GroupState::Reconciling
        | GroupState::NotReady
        | GroupState::Stable => true,
    };
    observed.group.as_ref().is_some_and(|it| is_live(it.state))
        || observed.positions.values().any(|position| position.committed.is_some())
}

fn with_reset(reset: ResetPlan) -> Plan {
    Plan { reset: Some(reset), ..Plan::default() }
}

fn reject_reset(message: String) -> Plan {
    with_reset(ResetPlan::Rejected(message))
}

fn reject(reason: GroupReason, message: String) -> Plan {
    Plan { rejections: vec![Rejection { reason, message }], ..Plan::default() }
}
