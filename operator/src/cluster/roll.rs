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
use crate::kafka::Standing;
use crate::platform::RunningNode;

/// A lease with less than this left is renewed before anything is done with it.
const RENEW_BELOW: std::time::Duration = std::time::Duration::from_secs(120);

/// What is to be done for nodes that are outdated.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Turn {
    /// In this order; none after one that fails.
    pub steps: Vec<Step>,
    /// What is being waited for, or done, for people; nothing if no node is to be restarted.
    pub progress: Option<String>,
}

impl Turn {
    pub(super) fn to(steps: Vec<Step>, progress: String) -> Self {
        Self { steps, progress: Some(progress) }
    }
}

/// What is done before all else, also while others leave or a machine is lost: where nothing runs nothing is disturbed, and
/// a person has mended the image, the setting or the memory that kept it from running.
pub(super) fn idle(seen: &Observed) -> Option<Turn> {
    let nodes = &seen.running.as_ref()?.nodes;
    // Who does not run may have the only copy of something, on a volume that goes with its pod.
    let is_idle = |node: &&RunningNode| {
        is_outdated(node) && !node.is_running && !node.is_going && !node.is_losing_volume
    };
    let node = nodes.iter().find(is_idle)?;
    let told = format!("node {} is not running; recreating its pod", node.id);
    Some(Turn::to(vec![Step::Restart(node.clone())], told))
}

fn is_outdated(node: &RunningNode) -> bool {
    node.is_outdated && node.uid.is_some()
}

/// Decides the next steps where all that is outdated runs.
pub(super) fn turn(seen: &Observed) -> Turn {
    let Some(running) = &seen.running else { return Turn::default() };
    let nodes = running.nodes.as_slice();
    let is_any = nodes.iter().any(is_outdated);
    let standing = match &seen.inside {
        Ok(inside) => &inside.standing,
        Err(error) if is_any => return Turn::to(Vec::new(), error.to_string()),
        Err(_) => return Turn::default(),
    };
    if let Some(id) = standing.ours() {
        return with_lease(id, nodes, standing);
    }
    if !is_any {
        return Turn::default();
    }
    if let Some(lease) = &standing.lease {
        let told = format!("{} holds the disruption lease for node {}", lease.holder, lease.broker);
        return Turn::to(Vec::new(), told);
    }
    let outdated = nodes.iter().filter(|node| is_outdated(node));
    let next = outdated.min_by_key(|node| order(node, standing));
    let Some(next) = next else { return Turn::default() };
    // One that was made anew and does not come back would be followed by others that do not either.
    let lost = |node: &&RunningNode| !node.is_outdated && !is_back(node, standing);
    if let Some(lost) = nodes.iter().find(lost).filter(|_| next.is_ready) {
        let steps = vec![Step::AskWhyNot(next.id)];
        return Turn::to(steps, format!("node {} is not back yet", lost.id));
    }
    if next.is_going {
        return Turn::to(Vec::new(), format!("node {} is stopping", next.id));
    }
    let copies = next.is_losing_volume.then_some(Step::CheckCopies(next.id));
    let restart = [Step::TakeLease(next.id), Step::Restart(next.clone())];
    let steps = copies.into_iter().chain(restart).collect();
    Turn::to(steps, format!("node {} is being restarted", next.id))
}

/// The lease is ours, for this node: it is about to go, away, or back.
fn with_lease(id: i32, nodes: &[RunningNode], standing: &Standing) -> Turn {
    let give_back = vec![Step::GiveLeaseBack(id)];
    let Some(node) = nodes.iter().find(|node| node.id == id) else {
        return Turn::to(give_back, format!("node {id} has been removed"));
    };
    // It was not ended, or is outdated again. Whether it can be missed was asked a while ago.
    let is_to_go = is_outdated(node) && !node.is_going;
    if is_to_go || is_back(node, standing) {
        return Turn::to(give_back, format!("node {id} is running"));
    }
    let is_short = standing.lease.as_ref().is_some_and(|lease| lease.remaining < RENEW_BELOW);
    let steps = if is_short { vec![Step::TakeLease(id)] } else { Vec::new() };
    Turn::to(steps, format!("waiting for node {id} to rejoin: {}", missing(node, standing)))
}

/// Who does not serve has nothing to lose; then who leads least; the active controller is the last.
fn order(node: &RunningNode, standing: &Standing) -> (bool, bool, i32, i32) {
    let known = standing.of(node.id);
    let is_controller = known.is_some_and(|it| it.is_controller);
    (node.is_ready, is_controller, known.map_or(0, |it| it.leaders), node.id)
}

/// Whether a node serves, and has all that others could give it: a partition that nobody leads holds up no roll. One
/// that is kept stopped is where it is to be.
fn is_back(node: &RunningNode, standing: &Standing) -> bool {
    let known = standing.of(node.id);
    if node.is_fenced {
        return node.is_kept_stopped() && known.is_none_or(|it| it.is_fenced);
    }
    let is_whole = |it: &crate::kafka::BrokerStanding| {
        let has_all = it.behind.map_or(it.in_sync == it.replicas, |behind| behind == 0);
        !it.is_fenced && !it.is_stopping && has_all
    };
    node.is_ready && !node.is_going && known.is_some_and(is_whole)
}

/// What a node still lacks, for people.
fn missing(node: &RunningNode, standing: &Standing) -> String {
    match standing.of(node.id) {
        _ if node.is_going => "its pod is stopping".to_owned(),
        _ if node.uid.is_none() => "its pod is being created".to_owned(),
        _ if !node.is_ready => "its pod is not ready".to_owned(),
        None => "it has not registered".to_owned(),
        Some(_) => "some of its replicas are not in sync".to_owned(),
    }
}

#[cfg(test)]
#[path = "roll_test.rs"]
mod tests;
