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

use super::roll::Turn;
use super::{Inside, Observed, Refused, Step, render};
use crate::kafka::{AdminError, BrokerStanding, DrainMode, Standing};
use crate::platform::{Running, RunningNode};

/// What is to be done next, or why it is not.
pub(super) fn turn(cluster: &Cluster, seen: &Observed) -> Result<Turn, Refused> {
    let (Some(running), Ok(inside)) = (&seen.running, &seen.inside) else {
        return Ok(Turn::default());
    };
    let standing = &inside.standing;
    if running.nodes.is_empty() {
        return Ok(Turn::default());
    }
    let leaving: BTreeSet<i32> = running.those(|node| node.is_leaving).collect();
    let stays = |node: &&RunningNode| !node.is_leaving && is_leaving(cluster, node, &seen.inside);
    if let Some(RunningNode { id, .. }) = running.nodes.iter().find(stays) {
        // Asked for first, and held up by the drain: once that has ended nothing tells the next operator that it is due.
        return Ok(Turn::to(
            vec![Step::Balance, Step::Keep(*id)],
            format!("the removal of node {id} was cancelled"),
        ));
    }
    if let Some(gone) = standing.brokers.iter().find(|it| is_gone(it, running)) {
        let told = format!("node {} is stopping", gone.id);
        // As long as it is known, it is known that it holds nothing.
        let steps = vec![Step::RemoveVolume(gone.id), Step::Forget(gone.id, gone.epoch)];
        return Ok(Turn::to(if gone.is_fenced { steps } else { Vec::new() }, told));
    }
    if let Some(next) = next_to_go(running) {
        let heirs = voters_of_those_that_stay(cluster, running);
        may_leave(&leaving, &heirs, running, inside)?;
        let is_known = |id: &i32| standing.of(*id).is_some();
        let new = running.those(|node| !node.is_leaving).find(|id| !is_known(id));
        if let Some(new) = new.filter(|_| leaving.iter().any(is_known)) {
            // What leaves goes to those that stay: fewer of them would get fewer replicas.
            return Ok(Turn::to(Vec::new(), format!("waiting for node {new} to join")));
        }
        let told = format!("nodes {} are being removed", listed(&leaving));
        let mut steps = vec![Step::Empty(leaving, heirs)];
        if standing.of(next.id).is_none() {
            // Once its pod is gone nobody knows of one that never registered.
            steps.push(Step::RemoveVolume(next.id));
        }
        steps.push(Step::TakeAway(next.clone()));
        return Ok(Turn::to(steps, told));
    }
    let is_at_rest = running.nodes.iter().all(|node| node.is_ready && !node.is_outdated);
    if is_at_rest && inside.imbalance > 0 {
        let told = "moving replicas to the new nodes".to_owned();
        return Ok(Turn::to(vec![Step::Balance], told));
    }
    Ok(Turn::default())
}

/// The votes that nodes are to have and do not ask for. One that is new asks as soon as it is there. One whose vote was
/// taken never does again, as where it left and comes back on its volume; nor does one that was started when fewer were to
/// vote. Who votes although it need not goes on, since others were told so at their start: with another disk it gets
/// another vote.
///
/// Not while somebody leaves or is disturbed: then votes change as well, or nobody else may be away.
pub(super) fn votes(cluster: &Cluster, seen: &Observed) -> Option<Step> {
    let (running, inside) = (seen.running.as_ref()?, seen.inside.as_ref().ok()?);
    let standing = &inside.standing;
    let is_quiet = standing.lease.is_none()
        && !running.nodes.iter().any(|node| is_leaving(cluster, node, &seen.inside))
        && !standing.brokers.iter().any(|it| is_gone(it, running));
    let told = cluster.status.as_ref().map(|it| it.brokers.as_slice()).unwrap_or_default();
    // Who was not yet there at the last look may be asking. Of controllers the status never says that they are ready.
    let was_there = |node: &RunningNode| {
        let is_it = |it: &BrokerStatus| it.id == node.id && it.state == BrokerState::Ready;
        !node.is_broker || told.iter().any(is_it)
    };
    let lacks_vote = |it: &BrokerStanding| {
        !it.is_voter && !it.is_fenced && !it.is_stopping && it.drain != DrainMode::All
    };
    let mut nodes = voters_of_those_that_stay(cluster, running);
    nodes.extend(&standing.voters);
    nodes.retain(|id| {
        let is_there = |node: &RunningNode| node.id == *id && node.is_ready && was_there(node);
        running.nodes.iter().any(is_there) && standing.of(*id).is_some_and(lacks_vote)
    });
    (is_quiet && !nodes.is_empty()).then_some(Step::GiveVotes(nodes))
}

/// Nodes that hold something and are not there, since nobody declares them: as where a Cluster is made anew, with fewer
/// than it has volumes.
pub(super) fn missed(seen: &Observed) -> Option<Refused> {
    let (running, inside) = (seen.running.as_ref()?, seen.inside.as_ref().ok()?);
    let is_there = |it: &BrokerStanding| running.nodes.iter().any(|node| node.id == it.id);
    let missed = inside.standing.brokers.iter().filter(|it| it.replicas > 0 && !is_there(it));
    let missed: BTreeSet<i32> = missed.map(|it| it.id).collect();
    (!running.nodes.is_empty() && !missed.is_empty()).then(|| Refused {
        reason: ClusterReason::ScaleDownRefused,
        message: format!(
            "nodes {} hold data but are not in the spec; hint: restore the previous number of \
             brokers, then scale down so that they are drained first",
            listed(&missed)
        ),
    })
}

/// Of those that are leaving, the one with the highest id that has no neighbour on one side.
fn next_to_go(running: &Running) -> Option<&RunningNode> {
    let is_at_an_end = |node: &&RunningNode| {
        let ids: Vec<i32> = running.those(|other| other.set() == node.set()).collect();
        ids.iter().all(|id| *id <= node.id) || ids.iter().all(|id| *id >= node.id)
    };
    let leaving = running.nodes.iter().filter(|node| node.is_leaving);
    leaving.filter(is_at_an_end).max_by_key(|node| node.id)
}

/// Whether somebody is to leave whose drain has not begun: till then it can be refused with nothing moved. Later the drain
/// itself says what holds it up.
pub(super) fn is_any_about_to_leave(running: &Running, standing: &Standing) -> bool {
    let is_drained = |id: i32| standing.of(id).is_some_and(|it| it.drain == DrainMode::All);
    !running.those(|node| node.is_leaving).all(is_drained)
}

/// Whether a new broker waits for its share: it holds nothing while others do.
pub(super) fn is_any_idle(running: &Running, standing: &Standing) -> bool {
    let is_idle = |it: &BrokerStanding| {
        it.replicas == 0 && !it.is_fenced && !it.is_cordoned && it.drain == DrainMode::Nothing
    };
    let mut brokers = running.those(|node| node.is_broker && !node.is_leaving);
    brokers.any(|id| standing.of(id).is_some_and(is_idle))
        && standing.brokers.iter().any(|it| it.replicas > 1)
}

/// Whether a node is leaving. One that is declared again is so until its drain has ended: what the status says of it is all
/// that tells that drain from a person's.
pub(super) fn is_leaving(
    cluster: &Cluster,
    node: &RunningNode,
    inside: &Result<Inside, AdminError>,
) -> bool {
    let told = cluster.status.as_ref().map(|it| it.brokers.as_slice()).unwrap_or_default();
    let was_leaving = told.iter().any(|it| it.id == node.id && it.state == BrokerState::Leaving);
    let is_drained =
        |inside: &Inside| inside.standing.of(node.id).is_some_and(|it| it.drain == DrainMode::All);
    node.is_leaving || (was_leaving && inside.as_ref().map_or(true, is_drained))
}

/// Whether a broker is registered whose pod was taken away. One that still holds something was not.
fn is_gone(broker: &BrokerStanding, running: &Running) -> bool {
    broker.replicas == 0 && !running.nodes.iter().any(|node| node.id == broker.id)
}

/// Who is to vote once others have left. Declared nodes that wait for that are not there yet.
fn voters_of_those_that_stay(cluster: &Cluster, running: &Running) -> BTreeSet<i32> {
    let staying: BTreeSet<i32> = running.those(|node| !node.is_leaving).collect();
    let mut nodes = render::nodes(&cluster.spec);
    nodes.retain(|node| staying.contains(&node.id));
    render::give_votes(&mut nodes);
    nodes.iter().filter(|node| node.is_voter).map(|node| node.id).collect()
}

fn may_leave(
    leaving: &BTreeSet<i32>,
    heirs: &BTreeSet<i32>,
    running: &Running,
    inside: &Inside,
) -> Result<(), Refused> {
    let is_broker = |node: &RunningNode| node.is_broker && !leaving.contains(&node.id);
    let staying = i32::try_from(running.those(is_broker).count()).unwrap_or(i32::MAX);
    match &inside.widest_topic {
        Some((topic, replicas)) if *replicas > staying => Err(Refused {
            reason: ClusterReason::ScaleDownRefused,
            message: format!(
                "the topic {topic} has {replicas} replicas, but only {staying} brokers would \
                 remain; scale-down has not started; hint: keep more brokers, or lower replicas \
                 in the Topic"
            ),
        }),
        Some(_) | None => keeps_quorum(leaving, heirs, running, &inside.standing),
    }
}

/// How many voters bear the loss of one.
const VOTERS_MIN: usize = 3;

/// Whether a quorum that bears the loss of a node does so without those that are leaving, and with their heirs.
fn keeps_quorum(
    leaving: &BTreeSet<i32>,
    heirs: &BTreeSet<i32>,
    running: &Running,
    standing: &Standing,
) -> Result<(), Refused> {
    let voters = standing.brokers.iter().filter(|it| it.is_voter).map(|it| it.id);
    let voters: BTreeSet<i32> = voters.collect();
    let left = voters.union(heirs).filter(|id| !leaving.contains(*id)).count();
    // A single node never bears it: whoever declares one has said so.
    let is_single = running.those(|node| !leaving.contains(&node.id)).count() == 1;
    let needed = if is_single { 1 } else { VOTERS_MIN };
    if left >= needed.min(voters.len()) {
        return Ok(());
    }
    Err(Refused {
        reason: ClusterReason::ScaleDownRefused,
        message: format!(
            "nodes {} are quorum voters, and only {left} would remain, too few to tolerate a \
             failure; scale-down has not started; hint: keep {VOTERS_MIN} nodes that can vote, or \
             scale to a single broker",
            listed(&voters)
        ),
    })
}

fn listed(ids: &BTreeSet<i32>) -> String {
    ids.iter().map(i32::to_string).collect::<Vec<_>>().join(", ")
}

#[cfg(test)]
#[path = "scale_test.rs"]
mod tests;
