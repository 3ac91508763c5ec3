//! The decision which nodes are degraded.
//!
//! | A node | Is degraded |
//! | --- | --- |
//! | has stalled for the timeout, and four times as long as most of its peers recently did | yes |
//! | was degraded, and is fenced, has not reported, or has stalled for half of that | still |
//! | was degraded, and has not been healthy for long enough | still |
//! | has no peer to be compared with | no |
//! | would make more than half of the live nodes degraded | no |
//!
//! A node with a symptom takes the place of one that only waits for its return. A degraded node is
//! not compared with such a node, or two that stall alike would take each other's place in turn.

use std::cmp::Reverse;
use std::time::Duration;

use wire::private::health::{DegradedReason, HealthReport, Stall};

use crate::BrokerId;
use crate::metadata::Degradation;

/// A stall counts only if it is this many times as long as those of the peers.
const PEER_FACTOR: u32 = 4;
/// For how long a degraded node must be healthy before it returns. Each relapse doubles it.
const HEALTHY_PERIOD: Duration = Duration::from_secs(10);
const DOUBLINGS_MAX: u8 = 6;

/// What is known about a node.
#[derive(Clone, Copy, Debug)]
pub(super) struct Node<'a> {
    pub(super) id: BrokerId,
    /// Whether it is unfenced.
    pub(super) is_live: bool,
    /// Its recent report.
    pub(super) report: Option<&'a HealthReport>,
    /// The result of the previous decision.
    pub(super) degradation: Option<Degradation>,
    /// The time since the last decision that did not find it healthy.
    pub(super) healthy_for: Duration,
}

/// The decision about a node that is degraded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Verdict {
    pub(super) id: BrokerId,
    pub(super) reason: DegradedReason,
    /// Whether the node is healthy now, and only waits for its return.
    pub(super) is_healthy: bool,
}

#[derive(Clone, Copy, Debug)]
struct Symptom {
    reason: DegradedReason,
    stall: Duration,
}

/// A node that is no measure for the others in this respect.
type Suspect = (BrokerId, DegradedReason);

/// Returns the degraded nodes among `nodes`, which all have the same role.
pub(super) fn judge(nodes: &[Node<'_>], timeout: Duration) -> Vec<Verdict> {
    let degraded: Vec<Suspect> =
        nodes.iter().filter_map(|node| Some((node.id, node.degradation?.reason))).collect();
    let mut suspects = degraded.clone();
    for node in nodes.iter().filter(|node| node.degradation.is_none()) {
        suspects.extend(symptom(node, nodes, &degraded, timeout).map(|it| (node.id, it.reason)));
    }
    let mut candidates = Vec::new();
    for node in nodes {
        let ignored = if node.degradation.is_some() { &suspects } else { &degraded };
        let symptom = symptom(node, nodes, ignored, timeout);
        let is_known = node.is_live && node.report.is_some();
        let is_held =
            |it: &Degradation| !is_known || node.healthy_for < healthy_period(it.relapses);
        let held_reason = node.degradation.filter(is_held).map(|it| it.reason);
        if let Some(reason) = symptom.map(|it| it.reason).or(held_reason) {
            let verdict =
                Verdict { id: node.id, reason, is_healthy: is_known && symptom.is_none() };
            let stall = symptom.map(|it| it.stall);
            let priority = (symptom.is_some(), node.degradation.is_some(), stall);
            candidates.push((Reverse(priority), verdict));
        }
    }
    candidates.sort_by_key(|(priority, _)| *priority);
    let spare = nodes.iter().filter(|node| node.is_live).count() / 2;
    candidates.into_iter().take(spare).map(|(_, verdict)| verdict).collect()
}

fn healthy_period(relapses: u8) -> Duration {
    HEALTHY_PERIOD * (1 << relapses.min(DOUBLINGS_MAX))
}

/// Returns the first way in which a node stalls while its peers do not.
fn symptom(
    node: &Node<'_>,
    nodes: &[Node<'_>],
    ignored: &[Suspect],
    timeout: Duration,
) -> Option<Symptom> {
    if !node.is_live {
        return None;
    }
    // A lower bar for staying keeps a node that is near the limit from going back and forth.
    let weight = if node.degradation.is_some() { 2 } else { 1 };
    DegradedReason::ALL.iter().find_map(|&reason| {
        let is_peer =
            |it: &&Node<'_>| it.id != node.id && it.is_live && !ignored.contains(&(it.id, reason));
        let peers: Vec<&Node<'_>> = nodes.iter().filter(is_peer).collect();
        let comparison = match reason {
            DegradedReason::DiskStalled => compare_parts(node, &peers, |it| it.disk, |it| it.disk),
            // When all disks stall, only the shards that happen to write are blocked.
            DegradedReason::ShardStalled => {
                compare_parts(node, &peers, |it| it.shards, |it| it.shards.max(it.disk))
            }
            DegradedReason::Unreachable => compare_links(node, &peers, timeout / weight),
        };
        let Comparison { own, usual } = comparison?;
        let is_stalled = own * weight >= timeout.max(usual * PEER_FACTOR);
        is_stalled.then_some(Symptom { reason, stall: own })
    })
}

/// A node's current stall, and the recent peak that more than half of its peers stayed within.
struct Comparison {
    own: Duration,
    usual: Duration,
}

fn compare_parts(
    node: &Node<'_>,
    peers: &[&Node<'_>],
    own_part: fn(&HealthReport) -> Stall,
    peer_part: fn(&HealthReport) -> Stall,
) -> Option<Comparison> {
    let peaks = peers.iter().filter_map(|peer| Some(peer_part(peer.report?).peak));
    Some(Comparison { own: own_part(node.report?).current, usual: upper_median(peaks.collect())? })
}

/// Compares most of a node's links with the links between its peers, unless they stall for less
/// than `stall_min`. One bad link does not show which of its ends is at fault.
fn compare_links(node: &Node<'_>, peers: &[&Node<'_>], stall_min: Duration) -> Option<Comparison> {
    let own_links = peers.iter().filter_map(|peer| Some(Reverse(link(node, peer)?.current)));
    let own_links: Vec<Reverse<Duration>> = own_links.collect();
    if own_links.len() < 2 {
        return None;
    }
    // Return early for a healthy node, because there are many links between its peers.
    let Reverse(own) = upper_median(own_links).filter(|Reverse(own)| *own >= stall_min)?;
    let mut peaks = Vec::new();
    for (index, peer) in peers.iter().enumerate() {
        peaks.extend(peers[..index].iter().filter_map(|other| Some(link(peer, other)?.peak)));
    }
    Some(Comparison { own, usual: upper_median(peaks)? })
}

/// Returns the worse of the two directions between two nodes, if either has reported on the other.
fn link(a: &Node<'_>, b: &Node<'_>) -> Option<Stall> {
    let seen = |from: &Node<'_>, to: &Node<'_>| from.report?.peers.get(&to.id.0).copied();
    seen(a, b).into_iter().chain(seen(b, a)).reduce(Stall::max)
}

/// Returns the lowest value that more than half of the values do not exceed.
fn upper_median<T: Ord + Copy>(mut values: Vec<T>) -> Option<T> {
    values.sort_unstable();
    values.get(values.len() / 2).copied()
}

#[cfg(test)]
#[path = "verdict_test.rs"]
mod tests;
