//! Plans the preferred leaders. This only reorders a partition's replicas, and moves no data.
//!
//! In order: topics lead in their leader racks, no broker has much more traffic than the mean, brokers
//! lead equally many partitions, and equally many of each topic. The last two goals never lift a broker's
//! traffic above the target, which is well below the level that starts traffic moves. Rates that
//! fluctuate therefore cause no further changes.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use super::LeaderChange;
use super::layout::{BrokerIndex, Layout, PartitionIndex};

/// Below this mean in bytes per second, traffic is ignored.
const TRAFFIC_MIN: u64 = 128 << 10;
/// Traffic moves start above this percentage of the mean.
const TRIGGER_PERCENT: u64 = 110;
/// They go on down to this one.
const TARGET_PERCENT: u64 = 104;
/// They are made only if they relieve a broker by this percentage of the mean.
const MIN_GAIN_PERCENT: u64 = 3;
/// How many of a broker's busiest partitions are considered for a swap.
const SWAP_CANDIDATES: usize = 32;

/// A partition and its new preferred leader.
type Transfer = (PartitionIndex, BrokerIndex);

pub(super) fn plan(layout: &mut Layout) -> Vec<LeaderChange> {
    for partition in 0..layout.partitions.len() {
        let eligible = eligible_leaders(layout, partition);
        let preferred = layout.partitions[partition].replicas[0];
        let in_rack = eligible
            .into_iter()
            .filter(|it| layout.is_in_leader_rack(partition, *it) == Some(true));
        if let Some(to) = in_rack.min_by_key(|it| (*it != preferred, layout.brokers[*it].preferred))
        {
            layout.set_preferred_leader(partition, to);
        }
    }
    let mut planner = Planner::new(layout);
    while planner.spread_traffic() | planner.spread_counts() | planner.spread_topics() {}
    layout.leader_changes()
}

/// Returns the replicas that may lead a partition: those in its leader rack, if one of them can.
fn eligible_leaders(layout: &Layout, partition: PartitionIndex) -> Vec<BrokerIndex> {
    let mut brokers = layout.partitions[partition].replicas.clone();
    brokers.retain(|it| layout.brokers[*it].may_lead);
    let is_in_rack =
        |broker: &BrokerIndex| layout.is_in_leader_rack(partition, *broker) == Some(true);
    if brokers.iter().any(is_in_rack) {
        brokers.retain(is_in_rack);
    }
    brokers
}

struct Planner<'a> {
    layout: &'a mut Layout,
    /// The brokers that may lead.
    brokers: Vec<BrokerIndex>,
    /// For each pair of brokers, the partitions that the first could hand to the second, by rate.
    edges: BTreeMap<(BrokerIndex, BrokerIndex), BTreeSet<(u64, PartitionIndex)>>,
    /// The brokers' mean traffic, if it is high enough to matter.
    mean: Option<u64>,
    /// The percentage of the mean up to which a broker gets traffic for the sake of counts. It is higher
    /// in a plan that moves traffic, so that the next plan finds no room when rates fluctuate.
    room_percent: u64,
}

impl<'a> Planner<'a> {
    fn new(layout: &'a mut Layout) -> Self {
        let brokers: Vec<_> =
            (0..layout.brokers.len()).filter(|it| layout.brokers[*it].may_lead).collect();
        let total: u64 = brokers.iter().map(|it| layout.brokers[*it].traffic).sum();
        let mean = total.checked_div(brokers.len() as u64).filter(|mean| *mean >= TRAFFIC_MIN);
        let mut planner = Self { layout, brokers, edges: BTreeMap::new(), mean, room_percent: 100 };
        (0..planner.layout.partitions.len())
            .for_each(|partition| planner.set_edges(partition, true));
        planner
    }

    fn set_edges(&mut self, partition: PartitionIndex, is_present: bool) {
        let (from, entry) = (
            self.layout.partitions[partition].replicas[0],
            (self.layout.partitions[partition].rate, partition),
        );
        for to in eligible_leaders(self.layout, partition).into_iter().filter(|to| *to != from) {
            let partitions = self.edges.entry((from, to)).or_default();
            if is_present {
                partitions.insert(entry)
            } else {
                partitions.remove(&entry)
            };
        }
    }

    /// Makes a transfer, and returns the one that undoes it.
    fn transfer(&mut self, (partition, to): Transfer) -> Transfer {
        let from = self.layout.partitions[partition].replicas[0];
        self.set_edges(partition, false);
        self.layout.set_preferred_leader(partition, to);
        self.set_edges(partition, true);
        (partition, from)
    }

    fn edge(
        &self,
        from: BrokerIndex,
        to: BrokerIndex,
    ) -> impl DoubleEndedIterator<Item = (u64, PartitionIndex)> {
        self.edges.get(&(from, to)).into_iter().flatten().copied()
    }

    /// Returns the partitions of an edge whose rates are next below and above `rate`.
    fn nearest(
        &self,
        from: BrokerIndex,
        to: BrokerIndex,
        rate: u64,
    ) -> impl Iterator<Item = (u64, PartitionIndex)> {
        let edge = self.edges.get(&(from, to)).into_iter();
        edge.flat_map(move |it| {
            it.range(..(rate, 0)).next_back().into_iter().chain(it.range((rate, 0)..).next())
        })
        .copied()
    }

    fn traffic(&self, broker: BrokerIndex) -> u64 {
        self.layout.brokers[broker].traffic
    }

    /// Whether a broker may get this much more traffic for the sake of counts.
    fn has_room(&self, broker: BrokerIndex, rate: u64) -> bool {
        rate == 0
            || self
                .mean
                .is_none_or(|mean| self.traffic(broker) + rate <= mean * self.room_percent / 100)
    }

    /// Moves traffic off the busiest brokers. Returns whether anything changed.
    fn spread_traffic(&mut self) -> bool {
        let Some(mean) = self.mean else { return false };
        let mut overloaded: Vec<_> =
            self.brokers.iter().map(|it| (*it, self.traffic(*it))).collect();
        overloaded.retain(|(_, traffic)| *traffic > mean * TRIGGER_PERCENT / 100);
        let mut undo = Vec::new();
        while let Some(step) = (!overloaded.is_empty()).then(|| self.traffic_step(mean)).flatten() {
            undo.extend(
                step.into_iter().map(|transfer| self.transfer(transfer)).collect::<Vec<_>>(),
            );
        }
        let has_gained = overloaded.iter().any(|(broker, before)| {
            self.traffic(*broker) + mean * MIN_GAIN_PERCENT / 100 <= *before
        });
        if !has_gained {
            for transfer in undo.into_iter().rev() {
                self.transfer(transfer);
            }
        }
        if has_gained {
            self.room_percent = TARGET_PERCENT;
        }
        has_gained
    }

    /// Finds a transfer, or else a swap, that brings a broker above the target closer to a quieter one.
    fn traffic_step(&self, mean: u64) -> Option<Vec<Transfer>> {
        let mut brokers = self.brokers.clone();
        brokers.sort_by_key(|it| self.traffic(*it));
        let sources =
            brokers.iter().rev().take_while(|it| self.traffic(**it) > mean * TARGET_PERCENT / 100);
        sources.flat_map(|from| brokers.iter().map(move |to| (*from, *to))).find_map(
            |(from, to)| {
                let gap = self.traffic(from).saturating_sub(self.traffic(to));
                // The target must end clearly below where the source began, or noise would move the partition back.
                let helps = |moved: u64| moved > 0 && moved + mean * MIN_GAIN_PERCENT / 100 <= gap;
                let single =
                    self.nearest(from, to, (gap / 2).max(1)).filter(|(rate, _)| helps(*rate));
                if let Some((_, partition)) = single.min_by_key(|(rate, _)| rate.abs_diff(gap / 2))
                {
                    return Some(vec![(partition, to)]);
                }
                let swaps = self.edge(from, to).rev().take(SWAP_CANDIDATES).flat_map(
                    |(rate, partition)| {
                        let others = self.nearest(to, from, rate.saturating_sub(gap / 2));
                        others
                            .map(move |(back, other)| (rate.saturating_sub(back), partition, other))
                    },
                );
                let (_, partition, other) = swaps
                    .filter(|(moved, ..)| helps(*moved))
                    .min_by_key(|(moved, ..)| moved.abs_diff(gap / 2))?;
                Some(vec![(partition, to), (other, from)])
            },
        )
    }

    /// Returns the quietest partition of an edge, if the target has room for it.
    fn quietest(&self, from: BrokerIndex, to: BrokerIndex) -> Option<PartitionIndex> {
        self.edge(from, to)
            .next()
            .filter(|(rate, _)| self.has_room(to, *rate))
            .map(|(_, partition)| partition)
    }

    /// Transfers leaderships, directly or through other brokers, to brokers that have at least two fewer.
    fn spread_counts(&mut self) -> bool {
        let mut has_changed = false;
        while let Some(path) = self.find_path() {
            for transfer in path {
                self.transfer(transfer);
            }
            has_changed = true;
        }
        has_changed
    }

    /// Finds a shortest such path, trying the broker with the most leaderships first.
    fn find_path(&self) -> Option<Vec<Transfer>> {
        let preferred = |broker: BrokerIndex| self.layout.brokers[broker].preferred;
        let min_count = self.brokers.iter().map(|broker| preferred(*broker)).min()?;
        let mut overloaded: Vec<_> = self
            .brokers
            .iter()
            .copied()
            .filter(|broker| preferred(*broker) >= min_count + 2)
            .collect();
        overloaded.sort_by_key(|broker| std::cmp::Reverse(preferred(*broker)));
        overloaded.into_iter().find_map(|from| {
            let (mut visited, mut queue) =
                (BTreeSet::from([from]), VecDeque::from([(from, Vec::new())]));
            while let Some((current, path)) = queue.pop_front() {
                if preferred(from) >= preferred(current) + 2 {
                    return Some(path);
                }
                for next in self.brokers.iter().copied() {
                    if let Some(partition) = self.quietest(current, next)
                        && visited.insert(next)
                    {
                        queue.push_back((next, [&path[..], &[(partition, next)]].concat()));
                    }
                }
            }
            None
        })
    }

    /// Evens out each topic's leaders. Returns whether anything changed.
    fn spread_topics(&mut self) -> bool {
        let mut has_changed = false;
        for topic in 0..self.layout.topics.len() {
            while let Some(step) = self.topic_step(topic) {
                for transfer in step {
                    self.transfer(transfer);
                }
                has_changed = true;
            }
        }
        has_changed
    }

    /// Finds a transfer that spreads a topic. If it would unbalance the counts, another topic's moves the other way.
    fn topic_step(&self, topic: usize) -> Option<Vec<Transfer>> {
        let layout = &*self.layout;
        let surplus = |topic: usize, from: BrokerIndex, to: BrokerIndex| {
            layout.topics[topic].preferred[from].cast_signed()
                - layout.topics[topic].preferred[to].cast_signed()
        };
        let sources =
            self.brokers.iter().filter(|from| layout.topics[topic].preferred[**from] >= 2);
        let pairs = sources.flat_map(|from| self.brokers.iter().map(move |to| (*from, *to)));
        pairs.filter(|(from, to)| surplus(topic, *from, *to) >= 2).find_map(|(from, to)| {
            let edge = self.edges.get(&(from, to))?;
            let entries =
                layout.topics[topic].partitions.iter().map(|it| (layout.partitions[*it].rate, *it));
            let (rate, partition) = entries.filter(|it| edge.contains(it)).min()?;
            if layout.brokers[from].preferred > layout.brokers[to].preferred
                && self.has_room(to, rate)
            {
                return Some(vec![(partition, to)]);
            }
            let (_, other) = self.edge(to, from).find(|(back, other)| {
                surplus(topic, from, to) + surplus(layout.partitions[*other].topic, to, from) > 2
                    && self.has_room(to, rate.saturating_sub(*back))
                    && self.has_room(from, back.saturating_sub(rate))
            })?;
            Some(vec![(partition, to), (other, from)])
        })
    }
}
