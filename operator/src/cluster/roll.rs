//! Restarts nodes that run with what was declared before, one at a time. Pure.
//!
//! Nothing of a roll is remembered. Who is next follows from which pods are outdated and from who has the quorum's
//! disruption lease, so an operator that dies anywhere in a roll is followed by one that goes on with it:
//!
//! ```text
//! nobody has the lease ─▶ take it for the next node, end its pod ─▶ wait until it is back, in sync everywhere ─▶ give it back
//!        ▲                        │ refused: nobody is disturbed, the next look asks again                            │
//!        └────────────────────────┴───────────────────────────────────────────────────────────────────────────────────┘
//! ```
//!
//! The quorum gives the lease to one at a time and only for a node that can be missed (`docs/internals/leases.md`), so
//! that a mistake here takes no two of them away. The pod that ends hands over what it leads by itself.

use super::{Observed, Step};
use crate::kafka::QuorumStatus;
use crate::platform::RunningNode;

/// A lease with less than this left is renewed before anything is done with it.
const RENEW_THRESHOLD: std::time::Duration = std::time::Duration::from_secs(120);

/// What is to be done for nodes that are outdated.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NextSteps {
    /// In this order; none after one that fails.
    pub steps: Vec<Step>,
    /// What is being waited for, or done, for people; nothing if no node is to be restarted.
    pub progress: Option<String>,
}

impl NextSteps {
    pub(super) fn new(steps: Vec<Step>, progress: String) -> Self {
        Self { steps, progress: Some(progress) }
    }
}

/// What is done before all else, also while others leave or a machine is lost: where nothing runs nothing is disturbed, and
/// a person has mended the image, the setting or the memory that kept it from running.
pub(super) fn recreate_stopped(observed: &Observed) -> Option<NextSteps> {
    let nodes = &observed.running.as_ref()?.nodes;
    // Who does not run may have the only copy of something, on a volume that goes with its pod.
    let is_stopped = |node: &&RunningNode| {
        is_outdated(node) && !node.is_running && !node.is_terminating && !node.is_losing_volume
    };
    let node = nodes.iter().find(is_stopped)?;
    let progress = format!("node {} is not running; recreating its pod", node.id);
    Some(NextSteps::new(vec![Step::Restart(node.clone())], progress))
}

fn is_outdated(node: &RunningNode) -> bool {
    node.is_outdated && node.uid.is_some()
}

/// Decides the next steps where all that is outdated runs.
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
    // One that was made anew and does not come back would be followed by others that do not either.
    let not_rejoined = |node: &&RunningNode| !node.is_outdated && !has_rejoined(node, quorum);
    if let Some(not_rejoined) = nodes.iter().find(not_rejoined).filter(|_| next.is_ready) {
        let steps = vec![Step::CheckRestart(next.id)];
        return NextSteps::new(steps, format!("node {} is not back yet", not_rejoined.id));
    }
    if next.is_terminating {
        return NextSteps::new(Vec::new(), format!("node {} is stopping", next.id));
    }
    let data_check = next.is_losing_volume.then_some(Step::CheckDataLoss(next.id));
    let restart = [Step::AcquireLease(next.id), Step::Restart(next.clone())];
    let steps = data_check.into_iter().chain(restart).collect();
    NextSteps::new(steps, format!("node {} is being restarted", next.id))
}

/// The lease is ours, for this node: it is about to go, away, or back.
fn next_steps_with_lease(id: i32, nodes: &[RunningNode], quorum: &QuorumStatus) -> NextSteps {
    let release = vec![Step::ReleaseLease(id)];
    let Some(node) = nodes.iter().find(|node| node.id == id) else {
        return NextSteps::new(release, format!("node {id} has been removed"));
    };
    // It was not ended, or is outdated again. Whether it can be missed was asked a while ago.
    let needs_restart = is_outdated(node) && !node.is_terminating;
    if needs_restart || has_rejoined(node, quorum) {
        return NextSteps::new(release, format!("node {id} is running"));
    }
    let expires_soon = quorum.lease.as_ref().is_some_and(|lease| lease.remaining < RENEW_THRESHOLD);
    let steps = if expires_soon { vec![Step::AcquireLease(id)] } else { Vec::new() };
    NextSteps::new(steps, format!("waiting for node {id} to rejoin: {}", wait_reason(node, quorum)))
}

/// Who does not serve has nothing to lose; then who leads least; the active controller is the last.
fn restart_order(node: &RunningNode, quorum: &QuorumStatus) -> (bool, bool, i32, i32) {
    let broker = quorum.broker(node.id);
    let is_controller = broker.is_some_and(|it| it.is_controller);
    (node.is_ready, is_controller, broker.map_or(0, |it| it.leaders), node.id)
}

/// Whether a node serves, and has all that others could give it: a partition that nobody leads holds up no roll. One
/// that is kept stopped is where it is to be.
fn has_rejoined(node: &RunningNode, quorum: &QuorumStatus) -> bool {
    let broker = quorum.broker(node.id);
    if node.is_fenced {
        return node.is_fenced_and_stopped() && broker.is_none_or(|it| it.is_fenced);
    }
    let is_healthy = |it: &crate::kafka::BrokerDetails| {
        let is_caught_up = it.lagging.map_or(it.in_sync == it.replicas, |lagging| lagging == 0);
        !it.is_fenced && !it.is_stopping && is_caught_up
    };
    node.is_ready && !node.is_terminating && broker.is_some_and(is_healthy)
}

/// What a node still lacks, for people.
fn wait_reason(node: &RunningNode, quorum: &QuorumStatus) -> String {
    match quorum.broker(node.id) {
        _ if node.is_terminating => "its pod is stopping".to_owned(),
        _ if node.uid.is_none() => "its pod is being created".to_owned(),
        _ if !node.is_ready => "its pod is not ready".to_owned(),
        None => "it has not registered".to_owned(),
        Some(_) => "some of its replicas are not in sync".to_owned(),
    }
}

#[cfg(test)]
#[path = "roll_test.rs"]
mod tests;
