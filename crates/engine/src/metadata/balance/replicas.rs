//! Plans the replica moves that balance rack spread, replica counts and bytes (goals 1 to 3 of the
//! balancer). Each step takes the most unbalanced pair of brokers that can be improved, makes the
//! best move between them, and preserves the earlier goals.

use std::collections::BTreeSet;

use super::layout::{BrokerIndex, Layout, PartitionIndex};
use super::{BYTES_TOLERANCE, Move};

/// A possible move: the partition, the source broker and the target broker.
type PlannedMove = (PartitionIndex, BrokerIndex, BrokerIndex);

/// How many replicas of about the ideal size are considered for one move.
const MAX_CANDIDATES: usize = 8;

/// Plans until no step makes progress, or the next one would exceed `max_moves`. The flag is `true`
/// in the latter case.
pub(super) fn plan(layout: &mut Layout, max_moves: usize) -> (Vec<Vec<Move>>, bool) {
    let mut planned = Vec::new();
    let mut remaining_moves = max_moves;
    let mut blocked = BlockedPairs::default();
    // The partitions whose rack spread has yet to be checked. Only a partition's own moves can
    // change its spread.
    let mut to_check_racks: Vec<PartitionIndex> = (0..layout.partitions.len()).rev().collect();
    loop {
        let next = improve_rack_spread(layout, &mut to_check_racks)
            .map(|step| vec![step])
            .or_else(|| improve_counts(layout, &mut blocked).map(|step| vec![step]))
            .or_else(|| improve_bytes(layout));
        let Some(steps) = next else { return (planned, false) };
        if steps.len() > remaining_moves {
            return (planned, true);
        }
        remaining_moves -= steps.len();
        let apply_move = |(partition, from, to)| {
            blocked.on_move(layout, (partition, from, to));
            to_check_racks.push(partition);
            layout.move_replica(partition, from, to)
        };
        planned.push(steps.into_iter().map(apply_move).collect());
    }
}

/// Goal 1: finds a partition with two replicas in one rack, and moves one to a rack with fewer.
fn improve_rack_spread(
    layout: &Layout,
    to_check_racks: &mut Vec<PartitionIndex>,
) -> Option<PlannedMove> {
    while let Some(partition) = to_check_racks.pop() {
        let replicas = &layout.partitions[partition].replicas;
        let shares_rack = |(position, broker): (usize, &BrokerIndex)| {
            replicas[..position].iter().any(|other| layout.is_same_rack(*broker, *other))
        };
        if !replicas.iter().enumerate().any(shares_rack) {
            continue;
        }
        let replica_count = |broker: BrokerIndex| layout.brokers[broker].replicas.len();
        let sources =
            replicas.iter().copied().filter(|broker| layout.brokers[*broker].can_move_replicas);
        let steps = sources.flat_map(|from| targets(layout).map(move |to| (partition, from, to)));
        let gains = steps.filter_map(|(_, from, to)| {
            let gain = layout.spread_gain(partition, from, to).filter(|gain| *gain > 0)?;
            Some((
                (gain, std::cmp::Reverse(replica_count(to)), replica_count(from)),
                (partition, from, to),
            ))
        });
        if let Some((_, step)) = gains.max_by_key(|(gain, _)| *gain) {
            return Some(step);
        }
    }
    None
}

fn targets(layout: &Layout) -> impl Iterator<Item = BrokerIndex> {
    (0..layout.brokers.len()).filter(|broker| layout.brokers[*broker].accepts_replicas)
}

/// Returns the pairs of source and target brokers, most unbalanced first. `imbalance` returns a
/// pair's difference if that is too large.
fn unbalanced_pairs(
    layout: &Layout,
    imbalance: impl Fn(BrokerIndex, BrokerIndex) -> Option<u64>,
) -> impl Iterator<Item = (BrokerIndex, BrokerIndex)> {
    let sources =
        (0..layout.brokers.len()).filter(|broker| layout.brokers[*broker].can_move_replicas);
    let mut pairs: Vec<(u64, BrokerIndex, BrokerIndex)> = sources
        .flat_map(|from| targets(layout).map(move |to| (from, to)))
        .filter_map(|(from, to)| Some((imbalance(from, to)?, from, to)))
        .collect();
    pairs.sort_by_key(|(imbalance, ..)| std::cmp::Reverse(*imbalance));
    pairs.into_iter().map(|(_, from, to)| (from, to))
}

/// Goal 2: evens out the replica counts. Among the movable replicas, picks the one whose size also
/// best balances bytes.
fn improve_counts(layout: &Layout, blocked: &mut BlockedPairs) -> Option<PlannedMove> {
    let imbalance = |from: BrokerIndex, to: BrokerIndex| {
        let replica_count = |broker: BrokerIndex| layout.brokers[broker].replicas.len();
        replica_count(from)
            .checked_sub(replica_count(to))
            .filter(|imbalance| *imbalance >= 2)
            .map(|imbalance| imbalance as u64)
    };
    unbalanced_pairs(layout, imbalance).find_map(|(from, to)| {
        if blocked.0.contains(&(from, to)) {
            return None;
        }
        let bytes = |broker: BrokerIndex| layout.brokers[broker].bytes;
        let size = bytes(from).saturating_sub(bytes(to)) / 2;
        let found = replicas_by_size_near(layout, from, size)
            .find(|partition| layout.can_move(*partition, from, to));
        if found.is_none() {
            blocked.0.insert((from, to));
        }
        found.map(|partition| (partition, from, to))
    })
}

/// Goal 3: evens out the bytes. Swaps two replicas or, if the target has fewer replicas, may move
/// one.
fn improve_bytes(layout: &Layout) -> Option<Vec<PlannedMove>> {
    let bytes = |broker: BrokerIndex| layout.brokers[broker].bytes;
    let (count, total) =
        targets(layout).fold((0, 0), |(count, total), broker| (count + 1, total + bytes(broker)));
    let mean = total.checked_div(count)?;
    let tolerance = BYTES_TOLERANCE.max(mean / 10);
    let imbalance = |from: BrokerIndex, to: BrokerIndex| {
        bytes(from).checked_sub(bytes(to)).filter(|imbalance| *imbalance > tolerance)
    };
    unbalanced_pairs(layout, imbalance).find_map(|(from, to)| {
        let imbalance = bytes(from) - bytes(to);
        // How far the two brokers are from equal after a step that moves this many bytes.
        let residual = |moved_bytes: u64| (imbalance / 2).abs_diff(moved_bytes);
        let single = best_single_move(layout, (from, to), imbalance);
        let swap = best_swap(layout, (from, to), imbalance);
        match (single, swap) {
            (Some((moved_bytes, single_move)), Some((swapped_bytes, _)))
                if residual(moved_bytes) <= residual(swapped_bytes) =>
            {
                Some(vec![single_move])
            }
            (_, Some((_, swap_moves))) => Some(swap_moves),
            (Some((_, single_move)), None) => Some(vec![single_move]),
            (None, None) => None,
        }
    })
}

/// Returns the best move that needs no swap, with the replica's size.
fn best_single_move(
    layout: &Layout,
    (from, to): (BrokerIndex, BrokerIndex),
    imbalance: u64,
) -> Option<(u64, PlannedMove)> {
    let replica_count = |broker: BrokerIndex| layout.brokers[broker].replicas.len();
    if replica_count(from) <= replica_count(to) {
        return None;
    }
    let size = |partition: PartitionIndex| layout.partitions[partition].bytes;
    let is_suitable = |partition: &PartitionIndex| {
        (1..imbalance).contains(&size(*partition)) && layout.can_move(*partition, from, to)
    };
    let partition = replicas_by_size_near(layout, from, imbalance / 2)
        .take(MAX_CANDIDATES)
        .find(is_suitable)?;
    Some((size(partition), (partition, from, to)))
}

/// Returns the swap that brings the two brokers closest together, with the net bytes moved.
fn best_swap(
    layout: &Layout,
    (from, to): (BrokerIndex, BrokerIndex),
    imbalance: u64,
) -> Option<(u64, Vec<PlannedMove>)> {
    if !layout.brokers[from].accepts_replicas {
        return None;
    }
    let size = |partition: PartitionIndex| layout.partitions[partition].bytes;
    let large = layout.brokers[from].replicas.iter().rev().take_while(|(bytes, _)| *bytes > 0);
    let large = large.filter(|(_, partition)| layout.can_move(*partition, from, to));
    let swaps = large.filter_map(|(bytes, partition)| {
        let moved_bytes =
            |other: PartitionIndex| bytes.checked_sub(size(other)).filter(|it| *it > 0);
        let is_suitable = |other: &PartitionIndex| {
            moved_bytes(*other).is_some_and(|it| it < imbalance)
                && layout.can_move(*other, to, from)
        };
        let ideal_size = bytes.saturating_sub(imbalance / 2);
        let other =
            replicas_by_size_near(layout, to, ideal_size).take(MAX_CANDIDATES).find(is_suitable)?;
        Some((moved_bytes(other)?, *partition, other))
    });
    let best = swaps.min_by_key(|(moved_bytes, ..)| (imbalance / 2).abs_diff(*moved_bytes));
    best.map(|(moved_bytes, partition, other)| {
        (moved_bytes, vec![(partition, from, to), (other, to, from)])
    })
}

/// Iterates over a broker's replicas, closest to `size` first.
fn replicas_by_size_near(
    layout: &Layout,
    broker: BrokerIndex,
    size: u64,
) -> impl Iterator<Item = PartitionIndex> {
    let replicas = &layout.brokers[broker].replicas;
    let mut larger = replicas.range((size, 0)..).peekable();
    let mut smaller = replicas.range(..(size, 0)).rev().peekable();
    std::iter::from_fn(move || {
        let above = larger.peek().map(|(bytes, _)| bytes - size);
        let below = smaller.peek().map(|(bytes, _)| size - bytes);
        let is_larger = match (above, below) {
            (Some(above), Some(below)) => above <= below,
            (above, _) => above.is_some(),
        };
        let next = if is_larger { larger.next() } else { smaller.next() };
        next.map(|(_, partition)| *partition)
    })
}

/// The pairs of brokers between which no replica can move. They are skipped until a move may have
/// changed that.
#[derive(Default)]
struct BlockedPairs(BTreeSet<(BrokerIndex, BrokerIndex)>);

impl BlockedPairs {
    fn on_move(&mut self, layout: &Layout, (partition, from, to): PlannedMove) {
        let is_other_rack = !layout.is_same_rack(from, to);
        let has_replica =
            |broker: BrokerIndex| layout.partitions[partition].replicas.contains(&broker);
        self.0.retain(|(source, target)| {
            *source != to && !(has_replica(*source) && (is_other_rack || *target == from))
        });
    }
}
