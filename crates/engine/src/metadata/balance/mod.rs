//! The balancer: plans moves of replicas and preferred leaders that spread the load evenly over the
//! brokers.
//!
//! Replicas are planned first, then leaders. Each goal preserves the earlier ones, and
//! `docs/internals/balance.md` lists them. A step is taken only if it makes progress toward its goal.
//! Planning therefore terminates, and planning again after a plan was executed yields nothing. New
//! replicas go only to live brokers that are neither cordoned nor drained, and have room.
//!
//! | Module | Contents |
//! | --- | --- |
//! | `layout` | The replica assignment during planning |
//! | `replicas` | Racks, replica counts, each topic's replicas, and bytes |
//! | `leaders` | Leader racks, traffic, leader counts, and each topic's leaders |
//! | `run` | Controller decisions: requesting and advancing a balance, and restoring preferred leaders |

use std::collections::BTreeMap;

use crate::ids::{BrokerId, TopicId, TopicPartition};

use super::capacity::{Capacities, NoRoom};
use super::image::Image;
use super::placement::Candidate;

mod layout;
mod leaders;
mod replicas;
mod run;

use layout::Layout;
pub(super) use layout::leader_rack;

pub use run::{BalanceBlocker, BalanceRound, Balancer};

/// Brokers whose bytes differ by no more than this count as balanced, because moving the difference
/// would cost more than it gains.
pub const BYTES_TOLERANCE: u64 = 1 << 30;

/// The size in bytes of each partition, where known. All replicas are assumed to have about that
/// size.
pub type PartitionSizes = BTreeMap<(TopicId, i32), u64>;

/// What the brokers have measured. Anything may be missing.
#[derive(Clone, Debug, Default)]
pub struct Loads {
    /// The size of each partition.
    pub sizes: PartitionSizes,
    /// The bytes per second written to each partition.
    pub rates: BTreeMap<(TopicId, i32), u64>,
    /// The size of each broker's disk, which determines its share.
    pub capacities: BTreeMap<BrokerId, u64>,
    /// The space that is left, which limits the moves.
    pub space: Capacities,
}

/// The input of the planner.
#[derive(Clone, Debug)]
pub struct PlanInput<'a> {
    /// The cluster metadata. Reassignments in progress count as complete.
    pub image: &'a Image,
    /// The brokers that can accept replicas.
    pub candidates: Vec<Candidate>,
    /// The measurements.
    pub loads: &'a Loads,
}

/// A move of one replica between two brokers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Move {
    pub topic_id: TopicId,
    /// The partition index.
    pub index: i32,
    /// The source broker.
    pub from: BrokerId,
    /// The target broker.
    pub to: BrokerId,
    /// The bytes to copy, or 0 if unknown.
    pub bytes: u64,
}

/// A change that makes a replica its partition's preferred and actual leader.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LeaderChange {
    pub topic_id: TopicId,
    /// The partition index.
    pub index: i32,
    /// The leader before this change, once all moves are complete.
    pub from: BrokerId,
    /// The new replica order.
    pub replicas: Vec<BrokerId>,
}

/// One broker's part of the cluster's load.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct BrokerUsage {
    /// The number of replicas.
    pub replicas: usize,
    /// The total size of the replicas, where known.
    pub bytes: u64,
    /// The number of partitions for which the broker is the preferred leader.
    pub preferred: usize,
    /// The write rate of those partitions.
    pub bytes_per_second: u64,
}

/// The steps that balance a cluster, in execution order.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Plan {
    /// The replica moves. The moves of one entry belong together, as when two brokers swap
    /// replicas.
    pub moves: Vec<Vec<Move>>,
    /// The leader changes, to be made after all moves.
    pub leaders: Vec<LeaderChange>,
    /// Each registered broker's usage before and after the plan.
    pub usage: BTreeMap<BrokerId, (BrokerUsage, BrokerUsage)>,
    /// The move that would come next, if only a lack of space ends the plan.
    pub no_room: Option<NoRoom>,
}

impl Plan {
    /// Whether the plan has no steps.
    pub fn is_empty(&self) -> bool {
        self.moves.is_empty() && self.leaders.is_empty()
    }

    /// Returns the number of replica moves.
    pub fn move_count(&self) -> usize {
        self.moves.iter().map(Vec::len).sum()
    }
}

/// Plans until all goals are met as far as possible, or until `max_moves` is reached. Leader
/// changes are planned only if all moves fit.
pub fn plan(input: &PlanInput<'_>, max_moves: usize) -> Plan {
    let mut layout = Layout::new(input);
    let before = layout.usage();
    let (moves, is_truncated) = replicas::plan(&mut layout, max_moves);
    let leaders = if is_truncated { Vec::new() } else { leaders::plan(&mut layout) };
    let after = layout.usage();
    let usage = before.into_iter().map(|(id, before)| (id, (before, after[&id]))).collect();
    let no_room = if is_truncated { None } else { refused_move(input, layout) };
    Plan { moves, leaders, usage, no_room }
}

/// Continues a complete plan without limits, and returns the first move that does not fit.
fn refused_move(input: &PlanInput<'_>, mut layout: Layout) -> Option<NoRoom> {
    if !layout.lacked_room.get() {
        return None;
    }
    let room = std::mem::take(&mut layout.room);
    // A step has at most two moves.
    let (steps, _) = replicas::plan(&mut layout, 2);
    steps.first()?.iter().find_map(|it| {
        let bytes = input.loads.space.required((it.topic_id, it.index));
        let topic = input.image.topic_by_id(it.topic_id)?;
        let partition = TopicPartition::new(topic.name.clone(), it.index);
        (!room.fits(it.to, bytes)).then(|| room.refusal(it.to, partition, bytes))
    })
}

#[cfg(test)]
#[path = "balance_test.rs"]
mod tests;
