//! Rolling restart of outdated pods, one at a time. Performs no I/O.
//!
//! The operator stores no progress. The next step follows from which pods are outdated and who
//! holds the quorum's disruption lease, so a new operator can resume the restart from any point:
//!
//! ```text
//! lease is free ─▶ acquire it, delete the pod ─▶ wait until ready and in sync ─▶ release it
//!       ▲                   │ rejected: retry in the next reconcile                  │
//!       └───────────────────┴────────────────────────────────────────────────────────┘
//! ```
//!
//! The quorum grants the lease to one holder at a time, and only for a node that passes the restart
//! check (`docs/internals/leases.md`), so a bug here cannot take down two nodes. A terminating
//! broker transfers its leaderships by itself.

use client::admin::BrokerDetails;

use super::{Observed, Step};
use crate::kafka::QuorumStatus;
use crate::platform::RunningNode;

/// A lease with less than this time remaining is renewed.
const RENEW_THRESHOLD: std::time::Duration = std::time::Duration::from_secs(120);

/// The next steps of a rolling restart or of scaling.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NextSteps {
    /// The steps, in execution order. Execution stops at the first failure.
    pub steps: Vec<Step>,
    /// A status message about the current action or wait; `None` if nothing is in progress.
    pub progress: Option<String>,
}

impl NextSteps {
    pub(super) fn new(steps: Vec<Step>, progress: String) -> Self {
        Self { steps, progress: Some(progress) }
    }
}

/// Recreates an outdated pod whose broker is not running. This comes first, even during a
/// scale-down or node loss: it disrupts nothing, and the new spec may fix the image, setting or
/// memory limit that kept the broker from running.
pub(super) fn recreate_stopped(observed: &Observed) -> Option<NextSteps> {
    let nodes = &observed.running.as_ref()?.nodes;
    // A stopped broker may have the only copy of a partition, on a volume that would be deleted
    // with its pod.
    let is_stopped = |node: &&RunningNode| {
        is_outdated(node)
            && !node.is_running()
            && !node.is_terminating()
            && !node.is_losing_volume()
    };
    // While a pod with the new spec is not ready, that spec may be at fault. A broker that has just
    // crashed then stays in its old pod, which restarts it.
    let is_halted =
        nodes.iter().any(|node| !node.is_outdated && !node.is_ready() && !node.is_fenced);
    let node = nodes
        .iter()
        .filter(is_stopped)
        .find(|node| !(is_halted && node.is_restarting_in_place()))?;
    let progress = format!("node {} is not running; recreating its pod", node.id);
    Some(NextSteps::new(vec![Step::Restart(node.clone())], progress))
}

fn is_outdated(node: &RunningNode) -> bool {
    node.is_outdated && node.uid().is_some()
}

/// Returns the next steps of the rolling restart, for pods that [`recreate_stopped`] does not
/// handle.
pub(super) fn next_steps(observed: &Observed) -> NextSteps {
    let Some(running) = &observed.running else { return NextSteps::default() };
    let nodes = running.nodes.as_slice();
    let any_outdated = nodes.iter().any(is_outdated);
    let quorum = match &observed.kafka {
        Ok(kafka) => &kafka.quorum,
        Err(error) if any_outdated => return NextSteps::new(Vec::new(), error.to_string()),
        Err(_) => return NextSteps::default(),
    };
    if let Some(id) = quorum.leased_broker() {
        return next_steps_with_lease(id, nodes, quorum);
    }
    if !any_outdated {
        return NextSteps::default();
    }
    if let Some(lease) = &quorum.lease {
        let progress =
            format!("{} holds the disruption lease for node {}", lease.holder, lease.broker);
        return NextSteps::new(Vec::new(), progress);
    }
    let outdated = nodes.iter().filter(|node| is_outdated(node));
    let next = outdated.min_by_key(|node| restart_order(node, quorum));
    let Some(next) = next else { return NextSteps::default() };
    // If a recreated pod does not come back, the next ones probably would not either.
    let not_rejoined = |node: &&RunningNode| !node.is_outdated && !has_rejoined(node, quorum);
    if (next.is_ready() || next.is_restarting_in_place())
        && let Some(not_rejoined) = nodes.iter().find(not_rejoined)
    {
        let steps = vec![Step::CheckRestart(next.id)];
        let id = not_rejoined.id;
        let progress = match quorum.broker(id).and_then(|it| it.degraded) {
            Some(reason) => format!("node {id} is degraded: {}", reason.description()),
            None => format!("node {id} is not back yet"),
        };
        return NextSteps::new(steps, progress);
    }
    if next.is_terminating() {
        return NextSteps::new(Vec::new(), format!("node {} is stopping", next.id));
    }
    let data_check = next.is_losing_volume().then_some(Step::CheckDataLoss(next.id));
    let restart = [Step::AcquireLease(next.id), Step::Restart(next.clone())];
    let steps = data_check.into_iter().chain(restart).collect();
    NextSteps::new(steps, format!("node {} is being restarted", next.id))
}

/// Returns the next steps while the operator holds the lease for node `id`, which is about to stop,
/// is down, or has rejoined.
fn next_steps_with_lease(id: i32, nodes: &[RunningNode], quorum: &QuorumStatus) -> NextSteps {
    let release = vec![Step::ReleaseLease(id)];
    let Some(node) = nodes.iter().find(|node| node.id == id) else {
        return NextSteps::new(release, format!("node {id} has been removed"));
    };
    // The pod was not deleted, or is outdated again. The restart check is stale, so release the
    // lease and start over.
    let needs_restart = is_outdated(node) && !node.is_terminating();
    if needs_restart || has_rejoined(node, quorum) {
        return NextSteps::new(release, format!("node {id} is running"));
    }
    let expires_soon = quorum.lease.as_ref().is_some_and(|lease| lease.remaining < RENEW_THRESHOLD);
    let steps = if expires_soon { vec![Step::AcquireLease(id)] } else { Vec::new() };
    NextSteps::new(steps, format!("waiting for node {id} to rejoin: {}", wait_reason(node, quorum)))
}

/// Returns the sort key for restarts: unready nodes first, then by ascending leader count, and the
/// active controller last.
fn restart_order(node: &RunningNode, quorum: &QuorumStatus) -> (bool, bool, i32, i32) {
    let broker = quorum.broker(node.id);
    let is_controller = broker.is_some_and(|it| it.is_controller);
    (node.is_ready(), is_controller, broker.map_or(0, |it| it.leaders), node.id)
}

/// Whether a node is ready and caught up. A partition without a leader does not block the rolling
/// restart. A node that the user fenced counts once it has stopped.
fn has_rejoined(node: &RunningNode, quorum: &QuorumStatus) -> bool {
    let broker = quorum.broker(node.id);
    if node.is_fenced {
        return node.is_fenced_and_stopped() && broker.is_none_or(|it| it.is_fenced);
    }
    let is_healthy = |it: &BrokerDetails| {
        let is_caught_up = it.lagging == Some(0);
        !it.is_fenced && !it.is_stopping && it.degraded.is_none() && is_caught_up
    };
    node.is_ready() && !node.is_terminating() && broker.is_some_and(is_healthy)
}

/// Describes why a node has not rejoined yet.
fn wait_reason(node: &RunningNode, quorum: &QuorumStatus) -> String {
    match quorum.broker(node.id) {
        _ if node.is_terminating() => "its pod is stopping".to_owned(),
        _ if node.uid().is_none() => "its pod is being created".to_owned(),
        Some(BrokerDetails { degraded: Some(reason), .. }) => reason.description().to_owned(),
        _ if !node.is_ready() => "its pod is not ready".to_owned(),
        None => "it has not registered".to_owned(),
        Some(_) => "some of its replicas are not in sync".to_owned(),
    }
}

#[cfg(test)]
#[path = "roll_test.rs"]
mod tests;
