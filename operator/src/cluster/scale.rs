//! Scaling a Cluster up and down. Performs no I/O.
//!
//! Surplus nodes are drained, stopped and unregistered one at a time, so their replicas have moved
//! before their pods are deleted. A StatefulSet's ordinals are contiguous, so the surplus nodes are
//! the last ones, or the first ones if `ordinals.start` was raised.
//!
//! If the scale-down is cancelled, the node stays and the cluster is rebalanced. New nodes also get
//! replicas through a rebalance, and missing voters are added.
//!
//! ```text
//! Drain (add voters, move replicas, remove voter) ─▶ RemoveNode ─▶ RemoveVolume ─▶ Unregister
//! ```

use std::collections::BTreeSet;

use client::admin::{BrokerDetails, DrainMode, Scaling};
use crds::Cluster;
use crds::cluster::{BrokerState, BrokerStatus, ClusterReason};

use super::roll::NextSteps;
use super::{KafkaState, Observed, Rejection, Step, render};
use crate::kafka::{AdminError, QuorumStatus};
use crate::platform::{RunningBrokers, RunningNode};

/// Returns the next scaling steps, or the reason why the scale-down is rejected.
pub(super) fn next_steps(cluster: &Cluster, observed: &Observed) -> Result<NextSteps, Rejection> {
    let (Some(running), Ok(kafka)) = (&observed.running, &observed.kafka) else {
        return Ok(NextSteps::default());
    };
    let quorum = &kafka.quorum;
    if running.nodes.is_empty() {
        return Ok(NextSteps::default());
    }
    let leaving: BTreeSet<i32> = running.node_ids(|node| node.is_leaving).collect();
    let is_cancelled =
        |node: &&RunningNode| !node.is_leaving && is_leaving(cluster, node, &observed.kafka);
    if let Some(RunningNode { id, .. }) = running.nodes.iter().find(is_cancelled) {
        // Request the rebalance first, so that it survives a restart of the operator. It starts
        // once the drain is cancelled.
        return Ok(NextSteps::new(
            vec![Step::Balance, Step::CancelDrain(*id)],
            format!("the removal of node {id} was cancelled"),
        ));
    }
    if let Some(removed) = quorum.brokers.iter().find(|it| is_removed(it, running)) {
        let progress = format!("node {} is stopping", removed.id);
        // Delete the volume first: only the registration proves that the node has no replicas.
        let steps =
            vec![Step::RemoveVolume(removed.id), Step::Unregister(removed.id, removed.epoch)];
        return Ok(NextSteps::new(if removed.is_fenced { steps } else { Vec::new() }, progress));
    }
    if let Some(next) = next_to_remove(running) {
        let new_voters = remaining_voters(cluster, running);
        check_scale_down(&leaving, &new_voters, running, kafka)?;
        let is_registered = |id: &i32| quorum.broker(*id).is_some();
        let unregistered = running.node_ids(|node| !node.is_leaving).find(|id| !is_registered(id));
        if leaving.iter().any(is_registered)
            && let Some(unregistered) = unregistered
        {
            // Replicas move to the remaining brokers, so draining before all have joined could
            // reduce replica counts.
            return Ok(NextSteps::new(
                Vec::new(),
                format!("waiting for node {unregistered} to join"),
            ));
        }
        let progress = format!("nodes {} are being removed", join_ids(&leaving));
        let mut steps = vec![Step::Drain(leaving, new_voters)];
        if quorum.broker(next.id).is_none() {
            // A node that never registered leaves no trace once its pod is gone, so delete its
            // volume now.
            steps.push(Step::RemoveVolume(next.id));
        }
        steps.push(Step::RemoveNode(next.clone()));
        return Ok(NextSteps::new(steps, progress));
    }
    let is_stable = running.nodes.iter().all(|node| node.is_ready() && !node.is_outdated);
    if is_stable && kafka.is_balance_due {
        let progress = "moving replicas to the new nodes".to_owned();
        return Ok(NextSteps::new(vec![Step::Balance], progress));
    }
    Ok(NextSteps::default())
}

/// Returns the step that adds designated voters which will not request a vote themselves.
///
/// A new node requests its vote as soon as it starts. A node that was removed as a voter never does
/// so again, for example when it returns on a retained volume. Neither does a node that was started
/// when fewer voters were designated. A voter that is no longer designated keeps its vote, because
/// the other nodes were started with it as a voter; after a disk replacement it is added again.
///
/// Returns `None` during a scale-down, which also changes the voters, and while the disruption
/// lease is held, when no other node may be unavailable.
pub(super) fn missing_voters_step(cluster: &Cluster, observed: &Observed) -> Option<Step> {
    let (running, kafka) = (observed.running.as_ref()?, observed.kafka.as_ref().ok()?);
    let quorum = &kafka.quorum;
    let is_stable = quorum.lease.is_none()
        && !running.nodes.iter().any(|node| is_leaving(cluster, node, &observed.kafka))
        && !quorum.brokers.iter().any(|it| is_removed(it, running));
    let reported = cluster.status.as_ref().map(|it| it.brokers.as_slice()).unwrap_or_default();
    // A broker that was not ready in the last reconcile may still be requesting its vote.
    let was_ready = |node: &RunningNode| {
        let is_same_and_ready =
            |it: &BrokerStatus| it.id == node.id && it.state == BrokerState::Ready;
        !node.is_broker || reported.iter().any(is_same_and_ready)
    };
    let lacks_vote = |it: &BrokerDetails| {
        !it.is_voter
            && !it.is_fenced
            && !it.is_stopping
            && it.degraded.is_none()
            && it.drain != DrainMode::All
    };
    let mut nodes = remaining_voters(cluster, running);
    nodes.extend(&quorum.voters);
    nodes.retain(|id| {
        let is_ready = |node: &RunningNode| node.id == *id && node.is_ready() && was_ready(node);
        running.nodes.iter().any(is_ready) && quorum.broker(*id).is_some_and(lacks_vote)
    });
    (is_stable && !nodes.is_empty()).then_some(Step::AddVoters(nodes))
}

/// Returns a rejection if registered nodes have replicas but are not in the spec, for example after
/// a Cluster was recreated with fewer brokers than it has volumes.
pub(super) fn undeclared_with_data(observed: &Observed) -> Option<Rejection> {
    let (running, kafka) = (observed.running.as_ref()?, observed.kafka.as_ref().ok()?);
    let has_pod = |it: &BrokerDetails| running.nodes.iter().any(|node| node.id == it.id);
    let undeclared = kafka.quorum.brokers.iter().filter(|it| it.replicas > 0 && !has_pod(it));
    let undeclared: BTreeSet<i32> = undeclared.map(|it| it.id).collect();
    (!running.nodes.is_empty() && !undeclared.is_empty()).then(|| Rejection {
        reason: ClusterReason::ScaleDownRefused,
        message: format!(
            "nodes {} hold data but are not in the spec; hint: restore the previous number of \
             brokers, then scale down so that they are drained first",
            join_ids(&undeclared)
        ),
    })
}

/// Returns the leaving node with the highest ID that is at either end of its StatefulSet's ordinal
/// range.
fn next_to_remove(running: &RunningBrokers) -> Option<&RunningNode> {
    let is_at_an_end = |node: &&RunningNode| {
        let ids: Vec<i32> =
            running.node_ids(|other| other.stateful_set() == node.stateful_set()).collect();
        ids.iter().all(|id| *id <= node.id) || ids.iter().all(|id| *id >= node.id)
    };
    let leaving = running.nodes.iter().filter(|node| node.is_leaving);
    leaving.filter(is_at_an_end).max_by_key(|node| node.id)
}

/// Whether a leaving node has not started to drain. Until then, the scale-down can be rejected
/// without moving anything. Afterwards, the drain itself reports what blocks it.
pub(super) fn has_pending_drain(running: &RunningBrokers, quorum: &QuorumStatus) -> bool {
    let is_draining = |id: i32| quorum.broker(id).is_some_and(|it| it.drain == DrainMode::All);
    !running.node_ids(|node| node.is_leaving).all(is_draining)
}

/// Whether a broker has not been part of a rebalance since it was added.
pub(super) fn has_joining_broker(running: &RunningBrokers, quorum: &QuorumStatus) -> bool {
    targets(running, quorum).any(|it| it.scaling == Some(Scaling::Joining))
}

/// Whether a broker has no replicas while others do.
pub(super) fn has_empty_broker(running: &RunningBrokers, quorum: &QuorumStatus) -> bool {
    targets(running, quorum).any(|it| it.replicas == 0)
        && quorum.brokers.iter().any(|it| it.replicas > 1)
}

/// Returns the brokers to which a rebalance can move replicas.
fn targets<'a>(
    running: &'a RunningBrokers,
    quorum: &'a QuorumStatus,
) -> impl Iterator<Item = &'a BrokerDetails> {
    let staying = running.node_ids(|node| node.is_broker && !node.is_leaving);
    staying.filter_map(|id| quorum.broker(id)).filter(|it| {
        !it.is_fenced && !it.is_cordoned && it.degraded.is_none() && it.drain == DrainMode::None
    })
}

/// Whether a node is leaving. After a cancelled scale-down, it counts as leaving until its drain
/// has ended. A drain that a user started does not count.
pub(super) fn is_leaving(
    cluster: &Cluster,
    node: &RunningNode,
    kafka: &Result<KafkaState, AdminError>,
) -> bool {
    if node.is_leaving {
        return true;
    }
    match kafka {
        Ok(kafka) => kafka.quorum.broker(node.id).is_some_and(|broker| {
            broker.drain == DrainMode::All && broker.scaling == Some(Scaling::Leaving)
        }),
        // The status stands in for brokers that do not respond.
        Err(_) => {
            let mut reported = cluster.status.iter().flat_map(|it| &it.brokers);
            reported.any(|it| it.id == node.id && it.state == BrokerState::Leaving)
        }
    }
}

/// Whether a broker is still registered although its pod was removed. A broker that still has
/// replicas was not removed by a scale-down.
fn is_removed(broker: &BrokerDetails, running: &RunningBrokers) -> bool {
    broker.replicas == 0 && !running.nodes.iter().any(|node| node.id == broker.id)
}

/// Returns the voters after the scale-down. Declared nodes that wait for it to finish do not exist
/// yet, and are excluded.
fn remaining_voters(cluster: &Cluster, running: &RunningBrokers) -> BTreeSet<i32> {
    let remaining: BTreeSet<i32> = running.node_ids(|node| !node.is_leaving).collect();
    let mut nodes = render::nodes(&cluster.spec);
    nodes.retain(|node| remaining.contains(&node.id));
    render::assign_voters(&mut nodes);
    nodes.iter().filter(|node| node.is_voter).map(|node| node.id).collect()
}

fn check_scale_down(
    leaving: &BTreeSet<i32>,
    new_voters: &BTreeSet<i32>,
    running: &RunningBrokers,
    kafka: &KafkaState,
) -> Result<(), Rejection> {
    let is_broker = |node: &RunningNode| node.is_broker && !leaving.contains(&node.id);
    let remaining = i32::try_from(running.node_ids(is_broker).count()).unwrap_or(i32::MAX);
    match &kafka.most_replicated_topic {
        Some((topic, replicas)) if *replicas > remaining => Err(Rejection {
            reason: ClusterReason::ScaleDownRefused,
            message: format!(
                "the topic {topic} has {replicas} replicas, but only {remaining} brokers would \
                 remain; scale-down has not started; hint: keep more brokers, or lower replicas \
                 in the Topic"
            ),
        }),
        Some(_) | None => check_quorum_size(leaving, new_voters, running, &kafka.quorum),
    }
}

/// The number of voters needed to tolerate the loss of one.
const MIN_VOTERS: usize = 3;

/// Checks that a quorum which tolerates the loss of one voter still does so without `leaving` and
/// with `new_voters`.
fn check_quorum_size(
    leaving: &BTreeSet<i32>,
    new_voters: &BTreeSet<i32>,
    running: &RunningBrokers,
    quorum: &QuorumStatus,
) -> Result<(), Rejection> {
    let voters = quorum.brokers.iter().filter(|it| it.is_voter).map(|it| it.id);
    let voters: BTreeSet<i32> = voters.collect();
    let remaining = voters.union(new_voters).filter(|id| !leaving.contains(*id)).count();
    // A single node never tolerates a failure, and a user who declares one has accepted that.
    let is_single = running.node_ids(|node| !leaving.contains(&node.id)).count() == 1;
    let needed = if is_single { 1 } else { MIN_VOTERS };
    if remaining >= needed.min(voters.len()) {
        return Ok(());
    }
    Err(Rejection {
        reason: ClusterReason::ScaleDownRefused,
        message: format!(
            "nodes {} are quorum voters, and only {remaining} would remain, too few to tolerate a \
             failure; scale-down has not started; hint: keep {MIN_VOTERS} nodes that can vote, or \
             scale to a single broker",
            join_ids(&voters)
        ),
    })
}

fn join_ids(ids: &BTreeSet<i32>) -> String {
    ids.iter().map(i32::to_string).collect::<Vec<_>>().join(", ")
}

#[cfg(test)]
#[path = "scale_test.rs"]
mod tests;
