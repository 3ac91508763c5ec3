//! Computes the status of a Cluster. Performs no I/O.

use crds::cluster::{BrokerState, BrokerStatus, ClusterReason};
use crds::conditions::{
    self, BROKER_DEGRADED, CONSOLE_READY, Condition, FINALIZE_PENDING, NODE_SHARED, RACK_UNKNOWN,
    READY, RECONCILING, RESTART_PENDING, ROLLOUT_BLOCKED, STALLED, STORAGE_DIFFERS,
    STORAGE_PENDING, UPGRADE_AVAILABLE, VOLUME_AT_RISK,
};
use crds::{Cluster, ClusterStatus};

use super::{Observed, Outcome, Plan, copied_volumes, scale, upgrade};
use crate::kafka::RejectionKind;
use crate::now::Now;
use crate::platform::{
    BrokerFailure, ConsoleState, PodState, RunningBrokers, RunningNode, VolumeState,
};

/// Returns the status after a reconcile. `observed` is the state after the steps were applied.
pub fn status(
    cluster: &Cluster,
    observed: &Observed,
    plan: &Plan,
    outcome: &Outcome,
    now: Now,
) -> ClusterStatus {
    let mut status = cluster.status.clone().unwrap_or_default();
    status.observed_generation = cluster.metadata.generation;
    status.replicas = observed.running.as_ref().map_or(0, |it| it.count);
    let node_ids = |predicate: fn(&RunningNode) -> bool| -> Vec<i32> {
        observed.running.iter().flat_map(|it| it.node_ids(predicate)).collect()
    };
    let unready = node_ids(|node| !node.is_ready());
    let mut ready_ids =
        observed.description.as_ref().map(|it| it.brokers.clone()).unwrap_or_default();
    ready_ids.retain(|id| !unready.contains(id));
    status.ready_replicas = i32::try_from(ready_ids.len()).unwrap_or(i32::MAX);
    // While volumes of an earlier Cluster block this one, the earlier brokers may still respond. Do
    // not adopt their cluster ID.
    if let Ok(description) = &observed.description
        && status.replicas > 0
    {
        status.cluster_id = Some(description.cluster_id.clone());
    }
    status.brokers = broker_states(cluster, observed, &ready_ids);
    status.listeners = observed.running.as_ref().map(|it| it.listeners.clone()).unwrap_or_default();
    status.selector = observed.running.as_ref().and_then(|it| it.selector.clone());
    let (reason, message) = ready_reason(cluster, observed, plan, outcome, ready_ids.len());
    let has_pods = observed.running.as_ref().is_some_and(|it| !it.nodes.is_empty());
    let (reason, message) =
        if has_pods { copied_volumes::translate(reason, &message) } else { (reason, message) };
    let console = observed.running.as_ref().and_then(|it| it.console.as_ref()).map(console_reason);
    let unready_console =
        console.clone().filter(|(reason, _)| *reason != ClusterReason::ConsoleAvailable);
    set_conditions(&mut status, cluster, reason, &message, unready_console, now);
    match console {
        Some((reason, message)) => {
            let is_ready = reason == ClusterReason::ConsoleAvailable;
            let condition =
                new_condition(cluster, CONSOLE_READY, is_ready, (reason, &message), now);
            conditions::set(&mut status.conditions, condition);
        }
        None => conditions::clear(&mut status.conditions, CONSOLE_READY),
    }
    let shared = observed.running.as_ref().and_then(|it| shared_node(&it.nodes));
    set_or_clear(
        &mut status,
        cluster,
        NODE_SHARED,
        shared.map(|it| (ClusterReason::NotSpread, it)),
        now,
    );
    set_or_clear(&mut status, cluster, BROKER_DEGRADED, degraded_brokers(observed), now);
    let at_risk = observed.running.as_ref().and_then(|it| deleted_claims(&it.nodes));
    set_or_clear(&mut status, cluster, VOLUME_AT_RISK, at_risk, now);
    let outdated = node_ids(|node| node.is_outdated);
    let pending = (!outdated.is_empty()).then(|| {
        let ids = outdated.iter().map(i32::to_string).collect::<Vec<_>>().join(", ");
        let paused = cluster.spec.paused.then_some("spec.paused is true");
        let next = plan.progress.as_deref().or(paused);
        let next = next.map(|next| format!("; {next}")).unwrap_or_default();
        (ClusterReason::NotYetRestarted, format!("nodes {ids} need a restart{next}"))
    });
    set_or_clear(&mut status, cluster, RESTART_PENDING, pending, now);
    let blocked = outcome.blocked.clone().map(|message| (ClusterReason::CannotBeMissed, message));
    set_or_clear(&mut status, cluster, ROLLOUT_BLOCKED, blocked, now);
    let newer = observed.running.as_ref().and_then(|it| it.newer_image.as_ref()).map(|image| {
        let message = format!(
            "the operator's default image is {image}; hint: to upgrade, set spec.image: {image}"
        );
        (ClusterReason::NewerImage, message)
    });
    set_or_clear(&mut status, cluster, UPGRADE_AVAILABLE, newer, now);
    status.upgrade = upgrade::pending(cluster, observed, now);
    let soaking = status.upgrade.as_ref();
    let soaking = soaking.map(|it| (ClusterReason::Soaking, upgrade::pending_message(cluster, it)));
    set_or_clear(&mut status, cluster, FINALIZE_PENDING, soaking, now);
    let expansion = observed.running.as_ref().and_then(|it| it.pending_expansion.clone());
    let expansion = expansion.map(|message| (ClusterReason::NotYetGrown, message));
    set_or_clear(&mut status, cluster, STORAGE_PENDING, expansion, now);
    let difference = observed.running.as_ref().and_then(|it| it.storage_difference.clone());
    set_or_clear(&mut status, cluster, STORAGE_DIFFERS, difference, now);
    let rack = observed.running.as_ref().and_then(|it| it.rack_unknown.clone());
    set_or_clear(
        &mut status,
        cluster,
        RACK_UNKNOWN,
        rack.map(|it| (ClusterReason::TopologyLabelMissing, it)),
        now,
    );
    super::bucket_status::update(&mut status, cluster, observed, now);
    status
}

fn degraded_brokers(observed: &Observed) -> Option<(ClusterReason, String)> {
    let brokers = observed.kafka.as_ref().ok()?.quorum.brokers.iter();
    let described = brokers.filter_map(|broker| {
        Some(format!("node {} is degraded: {}", broker.id, broker.degraded?.description()))
    });
    let message = described.collect::<Vec<_>>().join("; ");
    (!message.is_empty()).then_some((ClusterReason::Demoted, message))
}

fn console_reason(state: &ConsoleState) -> (ClusterReason, String) {
    match state {
        ConsoleState::Available => {
            (ClusterReason::ConsoleAvailable, "the console is ready".to_owned())
        }
        ConsoleState::Starting => {
            (ClusterReason::ConsoleStarting, "the console is starting".to_owned())
        }
        ConsoleState::Down(cause) => (ClusterReason::ConsoleDown, cause.clone()),
    }
}

/// Describes a Kubernetes node that runs several brokers, or several dedicated controllers, and at least half of them.
fn shared_node(nodes: &[RunningNode]) -> Option<String> {
    [(true, "brokers"), (false, "controllers")].into_iter().find_map(|(is_broker, role)| {
        let members = nodes.iter().filter(|it| it.is_broker == is_broker);
        let total = members.clone().count();
        let hosts = members.filter_map(|it| it.kube_node.as_deref());
        let counted = hosts.clone().map(|host| (hosts.clone().filter(|it| *it == host).count(), host));
        let (count, host) = counted.max().filter(|(count, _)| *count > 1 && 2 * count >= total)?;
        Some(format!(
            "{count} of {total} {role} run on node {host} and would fail together; hint: in production, add \
             nodes and require podAntiAffinity in spec.template.affinity"
        ))
    })
}

fn deleted_claims(nodes: &[RunningNode]) -> Option<(ClusterReason, String)> {
    let at_risk = nodes.iter().filter(|it| {
        it.volume == VolumeState::ClaimDeleted && !it.is_leaving && !it.is_terminating()
    });
    let claims: Vec<String> = at_risk.map(|node| format!("data-{}", node.pod)).collect();
    let message = format!(
        "these claims were deleted, and go when their pods do: {}; hint: first set \
         persistentVolumeReclaimPolicy: Retain on their PersistentVolumes",
        claims.join(", ")
    );
    (!claims.is_empty()).then_some((ClusterReason::ClaimDeleted, message))
}

/// Sets a condition to `True` if `cause` is given, and removes it otherwise.
pub(crate) fn set_or_clear(
    status: &mut ClusterStatus,
    cluster: &Cluster,
    type_: &str,
    cause: Option<(ClusterReason, String)>,
    now: Now,
) {
    match cause {
        Some((reason, message)) => {
            let condition = new_condition(cluster, type_, true, (reason, &message), now);
            conditions::set(&mut status.conditions, condition);
        }
        None => conditions::clear(&mut status.conditions, type_),
    }
}

pub(super) fn new_condition(
    cluster: &Cluster,
    type_: &str,
    is_true: bool,
    (reason, message): (ClusterReason, &str),
    now: Now,
) -> Condition {
    Condition {
        type_: type_.to_owned(),
        status: is_true.into(),
        reason: reason.as_str().to_owned(),
        message: message.chars().take(1024).collect(),
        observed_generation: cluster.metadata.generation,
        last_transition_time: now.rfc3339(),
    }
}

/// Returns the state of each broker. With pods, there is one entry per pod. Otherwise, ready
/// brokers keep their IDs and the others get unused ones.
fn broker_states(cluster: &Cluster, observed: &Observed, ready_ids: &[i32]) -> Vec<BrokerStatus> {
    let Some(running) = &observed.running else { return Vec::new() };
    let failed = running.failure.as_ref().is_some_and(BrokerFailure::is_down);
    let unready_state = if failed { BrokerState::Down } else { BrokerState::Starting };
    let state = |id: &i32| if ready_ids.contains(id) { BrokerState::Ready } else { unready_state };
    let mut states: Vec<BrokerStatus> = if running.nodes.is_empty() {
        let count = usize::try_from(running.count).unwrap_or(0);
        let unused_ids = (1..).filter(|id| !ready_ids.contains(id));
        let ids = ready_ids.iter().copied().chain(unused_ids).take(count.max(ready_ids.len()));
        ids.map(|id| BrokerStatus { id, state: state(&id), pod: None }).collect()
    } else {
        let broker_status = |node: &RunningNode| BrokerStatus {
            id: node.id,
            state: if scale::is_leaving(cluster, node, &observed.kafka) {
                BrokerState::Leaving
            } else if node.is_fenced_and_stopped() {
                BrokerState::Fenced
            } else if !node.is_broker && node.is_ready() {
                // Clients are not told about dedicated controllers.
                BrokerState::Ready
            } else if node.is_ready()
                && observed.description.is_ok()
                && !ready_ids.contains(&node.id)
            {
                // The controller fences a broker long before Kubernetes notices that its node is dead.
                BrokerState::Down
            } else {
                state(&node.id)
            },
            pod: (node.pod_state != PodState::Unclaimed).then(|| node.pod.clone()),
        };
        running.nodes.iter().map(broker_status).collect()
    };
    states.sort_by_key(|it| it.id);
    states.truncate(256);
    states
}

fn ready_reason(
    cluster: &Cluster,
    observed: &Observed,
    plan: &Plan,
    outcome: &Outcome,
    ready_count: usize,
) -> (ClusterReason, String) {
    if cluster.metadata.deletion_timestamp.is_some() {
        return (ClusterReason::Deleting, String::new());
    }
    if cluster.spec.paused {
        return (ClusterReason::Paused, "spec.paused is true".to_owned());
    }
    if cluster.spec.hibernated {
        if let Some(BrokerFailure::VolumeUnavailable(detail)) =
            observed.running.as_ref().and_then(|it| it.failure.as_ref())
            && observed.running.iter().flat_map(|it| &it.nodes).any(RunningNode::is_losing_volume)
        {
            return (ClusterReason::VolumeUnavailable, detail.clone());
        }
        let running =
            observed.running.iter().flat_map(|it| it.node_ids(|node| node.uid().is_some()));
        let remaining = running.count();
        let message =
            if remaining > 0 { format!("{remaining} brokers are stopping") } else { String::new() };
        return (ClusterReason::Hibernated, message);
    }
    if let Some(node_loss) = plan.rejections.iter().find(|it| it.reason == ClusterReason::NodeLost)
    {
        let detail = outcome.failure.as_ref().map(|it| format!("; {}", it.message));
        return (node_loss.reason, node_loss.message.clone() + &detail.unwrap_or_default());
    }
    let mut rejections = plan.rejections.iter();
    let refusal =
        rejections.find(|it| it.reason == ClusterReason::ChangeRefused || it.holds_upgrade());
    if let Some(failure) = outcome.failure.as_ref().or(refusal) {
        return (failure.reason, failure.message.clone());
    }
    match observed.running.as_ref().and_then(|it| it.failure.as_ref()) {
        Some(failure) => failure_reason(cluster, observed, failure),
        None => availability_reason(cluster, observed, plan, outcome, ready_count),
    }
}

/// Returns the reason and message for a failure that the platform reports.
fn failure_reason(
    cluster: &Cluster,
    observed: &Observed,
    failure: &BrokerFailure,
) -> (ClusterReason, String) {
    let (reason, detail) = match failure {
        BrokerFailure::InvalidConfig(detail) => (ClusterReason::InvalidConfig, detail),
        BrokerFailure::InvalidSpec(detail) => (ClusterReason::InvalidSpec, detail),
        BrokerFailure::Forbidden(detail) => (ClusterReason::Forbidden, detail),
        BrokerFailure::QuorumLost(detail) => (ClusterReason::QuorumLost, detail),
        BrokerFailure::Draining(detail) => (ClusterReason::Draining, detail),
        BrokerFailure::PodRejected(detail) => (ClusterReason::PodRejected, detail),
        BrokerFailure::VolumeUnavailable(detail) => (ClusterReason::VolumeUnavailable, detail),
        BrokerFailure::Down(report) => (ClusterReason::BrokerDown, &report.to_string()),
        BrokerFailure::Starting(detail) if has_lost_broker(cluster, observed) => {
            (ClusterReason::BrokerDown, detail)
        }
        BrokerFailure::Starting(detail) => (ClusterReason::Creating, detail),
    };
    (reason, detail.clone())
}

/// Returns the reason and message of a Cluster in which nothing has failed, from how many brokers are ready.
fn availability_reason(
    cluster: &Cluster,
    observed: &Observed,
    plan: &Plan,
    outcome: &Outcome,
    ready_count: usize,
) -> (ClusterReason, String) {
    let (desired, expected) =
        observed.running.as_ref().map_or((0, 0), |it| (it.count, it.expected_ready()));
    let expected = usize::try_from(expected).unwrap_or(0);
    let all_ready = ready_count >= expected;
    // A rolling restart explains one missing broker, but not two, and not an unreachable quorum.
    let may_be_rolling = observed.kafka.is_ok() && ready_count + 1 >= expected;
    let mut nodes = observed.running.iter().flat_map(|it| &it.nodes);
    let is_any_fenced = nodes.any(RunningNode::is_fenced_and_stopped);
    let summary = format!("{ready_count} of {desired} brokers are ready");
    let fenced = format!("{summary}, and a broker is fenced; hint: `kubectl klamm unfence`");
    let unready_reason = if has_lost_broker(cluster, observed) {
        ClusterReason::BrokerDown
    } else {
        ClusterReason::Creating
    };
    let pending = observed.running.as_ref().and_then(|it| it.pending_listener.clone());
    match &observed.description {
        Ok(_) if outcome.drain_progress.is_some() => {
            (ClusterReason::Draining, outcome.drain_progress.clone().unwrap_or_default())
        }
        Ok(_) if plan.progress.is_some() && (may_be_rolling || !all_ready) => {
            let progress = plan.progress.as_deref().unwrap_or_default();
            let reason = if may_be_rolling { ClusterReason::Rolling } else { unready_reason };
            (reason, format!("{summary}; {progress}"))
        }
        Ok(_) if !all_ready => (unready_reason, summary),
        Ok(_) => match plan.rejections.first() {
            Some(rejection) => (rejection.reason, rejection.message.clone()),
            None if is_any_fenced => (ClusterReason::Fenced, fenced),
            None if pending.is_some() => {
                (ClusterReason::AddressPending, pending.unwrap_or_default())
            }
            None => {
                let is_done = observed.running.as_ref().is_none_or(is_up_to_date);
                let reason =
                    if is_done { ClusterReason::Available } else { ClusterReason::Rolling };
                (reason, summary)
            }
        },
        Err(error) if error.is(RejectionKind::QuorumLost) => {
            (ClusterReason::QuorumLost, error.to_string())
        }
        Err(_) if all_ready && is_any_fenced => (ClusterReason::Fenced, fenced),
        Err(error) => match plan.rejections.first().map(|it| it.reason) {
            Some(ClusterReason::InvalidSpec) => {
                (ClusterReason::InvalidSpec, plan.rejections[0].message.clone())
            }
            Some(_) | None => (unready_reason, error.to_string()),
        },
    }
}

/// Whether a broker is missing that has served before, as opposed to one that is being added.
fn has_lost_broker(cluster: &Cluster, observed: &Observed) -> bool {
    let Some(old) = cluster.status.as_ref().filter(|it| it.cluster_id.is_some()) else {
        return false;
    };
    let Some(ready) = conditions::get(&old.conditions, READY) else { return false };
    let is_serving = |id: i32| {
        let mut unready =
            observed.running.iter().flat_map(|it| it.node_ids(|node| !node.is_ready()));
        observed.description.as_ref().is_ok_and(|it| it.brokers.contains(&id))
            && !unready.any(|it| it == id)
    };
    let controllers: Vec<i32> =
        observed.running.iter().flat_map(|it| it.node_ids(|node| !node.is_broker)).collect();
    let mut brokers = old.brokers.iter().filter(|it| !controllers.contains(&it.id));
    let is_lost = brokers.any(|it| it.state == BrokerState::Ready && !is_serving(it.id));
    ready.reason == ClusterReason::BrokerDown.as_str()
        || (ready.status == crds::ConditionStatus::True && is_lost)
}

/// Whether the spec has been rolled out to all brokers. Until then, the conditions must not report
/// completion.
fn is_up_to_date(running: &RunningBrokers) -> bool {
    running.is_synced && !running.nodes.iter().any(|node| node.is_outdated)
}

fn set_conditions(
    status: &mut ClusterStatus,
    cluster: &Cluster,
    reason: ClusterReason,
    message: &str,
    unready_console: Option<(ClusterReason, String)>,
    now: Now,
) {
    use ClusterReason as R;
    let (ready, reconciling, stalled) = match reason {
        R::Available
        | R::NotYetRestarted
        | R::CannotBeMissed
        | R::NotYetGrown
        | R::CannotShrink
        | R::OtherStorageClass
        | R::SingleReplica
        | R::NewerImage
        | R::Soaking
        | R::OutOfMemory
        | R::ForcedDelete
        | R::AcceptedRisk
        | R::ConsoleAvailable
        | R::ConsoleStarting
        | R::ConsoleDown
        | R::NotSpread
        | R::Demoted
        | R::ClaimDeleted
        | R::ReclaimPolicyNotSet
        | R::Secured
        | R::TopologyLabelMissing
        | R::NotInWatchNamespaces
        | R::Unauthenticated
        | R::AuthorizationDisabled
        | R::Securing
        | R::DriftCorrected
        | R::BucketAnswers
        | R::BucketPending
        | R::RestoreChecked
        | R::RestoreWouldFail
        | R::RestoreNotChecked
        | R::BucketFails => (true, false, false),
        // The cluster stays available during these operations.
        R::Rolling | R::Draining | R::AddressPending => (true, true, false),
        R::Creating | R::BrokerDown | R::Deleting => (false, true, false),
        R::ScaleDownRefused | R::ChangeRefused | R::UpgradeRefused => {
            (status.ready_replicas > 0, false, true)
        }
        R::FeatureLevelsUnknown => (status.ready_replicas > 0, true, false),
        R::Hibernated => (false, status.ready_replicas > 0, false),
        R::NodeLost
        | R::NotEnoughBrokers
        | R::InvalidConfig
        | R::InvalidSpec
        | R::Forbidden
        | R::QuorumLost
        | R::RestoredFromSnapshot
        | R::PodRejected
        | R::VolumeUnavailable => (false, false, true),
        R::Paused | R::Fenced => (status.ready_replicas > 0, false, false),
    };
    let ready = new_condition(cluster, READY, ready, (reason, message), now);
    conditions::set(&mut status.conditions, ready);
    let cause = || (reason, message.to_owned());
    // `Ready` is about the brokers, but Helm and GitOps tools must also wait for the console.
    let in_progress =
        if reason == R::Available { unready_console } else { reconciling.then(cause) };
    set_or_clear(status, cluster, RECONCILING, in_progress, now);
    set_or_clear(status, cluster, STALLED, stalled.then(cause), now);
}

#[cfg(test)]
#[path = "status_test.rs"]
mod tests;
