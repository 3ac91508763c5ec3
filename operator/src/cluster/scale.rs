//! More or fewer nodes. Pure.
//!
//! Who is too many is emptied, stopped and forgotten, one after the other; what it held is elsewhere before its pod goes.
//! Those are the last ones, or the first if the ordinals begin later: the pods of a StatefulSet follow each other.
//! Declared again, it stays and gets its share back. Who is new gets its share, and who lacks its vote that.
//!
//! ```text
//! too many ─▶ Empty: others get votes, replicas move, its vote is taken ─▶ TakeAway: its pod stops ─▶ RemoveVolume ─▶ Forget
//! ```

use std::collections::BTreeSet;

use crds::Cluster;
use crds::cluster::{BrokerState, BrokerStatus, ClusterReason};

use super::roll::NextSteps;
use super::{KafkaState, Observed, Rejection, Step, render};
use crate::kafka::{AdminError, BrokerDetails, DrainMode, QuorumStatus};
use crate::platform::{RunningBrokers, RunningNode};

/// What is to be done next, or why it is not.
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
        // Asked for first, and held up by the drain: once that has ended nothing tells the next operator that it is due.
        return Ok(NextSteps::new(
            vec![Step::Balance, Step::CancelDrain(*id)],
            format!("the removal of node {id} was cancelled"),
        ));
    }
    if let Some(removed) = quorum.brokers.iter().find(|it| is_removed(it, running)) {
        let progress = format!("node {} is stopping", removed.id);
        // As long as it is known, it is known that it holds nothing.
        let steps =
            vec![Step::RemoveVolume(removed.id), Step::Unregister(removed.id, removed.epoch)];
        return Ok(NextSteps::new(if removed.is_fenced { steps } else { Vec::new() }, progress));
    }
    if let Some(next) = next_to_remove(running) {
        let new_voters = remaining_voters(cluster, running);
        check_scale_down(&leaving, &new_voters, running, kafka)?;
        let is_registered = |id: &i32| quorum.broker(*id).is_some();
        let unregistered = running.node_ids(|node| !node.is_leaving).find(|id| !is_registered(id));
        if let Some(unregistered) = unregistered.filter(|_| leaving.iter().any(is_registered)) {
            // What leaves goes to those that stay: fewer of them would get fewer replicas.
            return Ok(NextSteps::new(
                Vec::new(),
                format!("waiting for node {unregistered} to join"),
            ));
        }
        let progress = format!("nodes {} are being removed", join_ids(&leaving));
        let mut steps = vec![Step::Drain(leaving, new_voters)];
        if quorum.broker(next.id).is_none() {
            // Once its pod is gone nobody knows of one that never registered.
            steps.push(Step::RemoveVolume(next.id));
        }
        steps.push(Step::RemoveNode(next.clone()));
        return Ok(NextSteps::new(steps, progress));
    }
    let is_stable = running.nodes.iter().all(|node| node.is_ready && !node.is_outdated);
    if is_stable && kafka.imbalance > 0 {
        let progress = "moving replicas to the new nodes".to_owned();
        return Ok(NextSteps::new(vec![Step::Balance], progress));
    }
    Ok(NextSteps::default())
}

/// The votes that nodes are to have and do not ask for. One that is new asks as soon as it is there. One whose vote was
/// taken never does again, as where it left and comes back on its volume; nor does one that was started when fewer were to
/// vote. Who votes although it need not goes on, since others were told so at their start: with another disk it gets
/// another vote.
///
/// Not while somebody leaves or is disturbed: then votes change as well, or nobody else may be away.
pub(super) fn missing_voters_step(cluster: &Cluster, observed: &Observed) -> Option<Step> {
    let (running, kafka) = (observed.running.as_ref()?, observed.kafka.as_ref().ok()?);
    let quorum = &kafka.quorum;
    let is_stable = quorum.lease.is_none()
        && !running.nodes.iter().any(|node| is_leaving(cluster, node, &observed.kafka))
        && !quorum.brokers.iter().any(|it| is_removed(it, running));
    let reported = cluster.status.as_ref().map(|it| it.brokers.as_slice()).unwrap_or_default();
    // Who was not yet there at the last look may be asking. Of controllers the status never says that they are ready.
    let was_ready = |node: &RunningNode| {
        let is_same_and_ready =
            |it: &BrokerStatus| it.id == node.id && it.state == BrokerState::Ready;
        !node.is_broker || reported.iter().any(is_same_and_ready)
    };
    let lacks_vote = |it: &BrokerDetails| {
        !it.is_voter && !it.is_fenced && !it.is_stopping && it.drain != DrainMode::All
    };
    let mut nodes = remaining_voters(cluster, running);
    nodes.extend(&quorum.voters);
    nodes.retain(|id| {
        let is_ready = |node: &RunningNode| node.id == *id && node.is_ready && was_ready(node);
        running.nodes.iter().any(is_ready) && quorum.broker(*id).is_some_and(lacks_vote)
    });
    (is_stable && !nodes.is_empty()).then_some(Step::AddVoters(nodes))
}

/// Nodes that hold something and are not there, since nobody declares them: as where a Cluster is made anew, with fewer
/// than it has volumes.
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

/// Of those that are leaving, the one with the highest id that has no neighbour on one side.
fn next_to_remove(running: &RunningBrokers) -> Option<&RunningNode> {
    let is_at_an_end = |node: &&RunningNode| {
        let ids: Vec<i32> =
            running.node_ids(|other| other.stateful_set() == node.stateful_set()).collect();
        ids.iter().all(|id| *id <= node.id) || ids.iter().all(|id| *id >= node.id)
    };
    let leaving = running.nodes.iter().filter(|node| node.is_leaving);
    leaving.filter(is_at_an_end).max_by_key(|node| node.id)
}

/// Whether somebody is to leave whose drain has not begun: till then it can be refused with nothing moved. Later the drain
/// itself says what holds it up.
pub(super) fn has_pending_drain(running: &RunningBrokers, quorum: &QuorumStatus) -> bool {
    let is_draining = |id: i32| quorum.broker(id).is_some_and(|it| it.drain == DrainMode::All);
    !running.node_ids(|node| node.is_leaving).all(is_draining)
}

/// Whether a new broker waits for its share: it holds nothing while others do.
pub(super) fn has_empty_broker(running: &RunningBrokers, quorum: &QuorumStatus) -> bool {
    let is_empty = |it: &BrokerDetails| {
        it.replicas == 0 && !it.is_fenced && !it.is_cordoned && it.drain == DrainMode::None
    };
    let mut brokers = running.node_ids(|node| node.is_broker && !node.is_leaving);
    brokers.any(|id| quorum.broker(id).is_some_and(is_empty))
        && quorum.brokers.iter().any(|it| it.replicas > 1)
}

/// Whether a node is leaving. One that is declared again is so until its drain has ended: what the status says of it is all
/// that tells that drain from a person's.
pub(super) fn is_leaving(
    cluster: &Cluster,
    node: &RunningNode,
    kafka: &Result<KafkaState, AdminError>,
) -> bool {
    let reported = cluster.status.as_ref().map(|it| it.brokers.as_slice()).unwrap_or_default();
    let was_leaving =
        reported.iter().any(|it| it.id == node.id && it.state == BrokerState::Leaving);
    let is_draining = |kafka: &KafkaState| {
        kafka.quorum.broker(node.id).is_some_and(|it| it.drain == DrainMode::All)
    };
    node.is_leaving || (was_leaving && kafka.as_ref().map_or(true, is_draining))
}

/// Whether a broker is registered whose pod was taken away. One that still holds something was not.
fn is_removed(broker: &BrokerDetails, running: &RunningBrokers) -> bool {
    broker.replicas == 0 && !running.nodes.iter().any(|node| node.id == broker.id)
}

/// Who is to vote once others have left. Declared nodes that wait for that are not there yet.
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

/// How many voters bear the loss of one.
const MIN_VOTERS: usize = 3;

/// Whether a quorum that bears the loss of a node does so without those that are leaving, and with their heirs.
fn check_quorum_size(
    leaving: &BTreeSet<i32>,
    new_voters: &BTreeSet<i32>,
    running: &RunningBrokers,
    quorum: &QuorumStatus,
) -> Result<(), Rejection> {
    let voters = quorum.brokers.iter().filter(|it| it.is_voter).map(|it| it.id);
    let voters: BTreeSet<i32> = voters.collect();
    let remaining = voters.union(new_voters).filter(|id| !leaving.contains(*id)).count();
    // A single node never bears it: whoever declares one has said so.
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
