//! The balancer's working copy of the replica assignment. Brokers and partitions are addressed by
//! their index in a vector, because a plan for ten thousand partitions visits each of them many
//! times.

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};

use crate::ids::{BrokerId, TopicId};

use super::super::Resource;
use super::super::capacity::{FILL_MAX_PERCENT, Room};
use super::super::image::{Image, Partition, Topic};
use super::super::partitions::accepts_leadership;
use super::{BrokerUsage, LeaderChange, Loads, Move, PlanInput};

/// An index into [`Layout::brokers`].
pub(super) type BrokerIndex = usize;
/// An index into [`Layout::partitions`].
pub(super) type PartitionIndex = usize;

#[derive(Debug)]
pub(super) struct LayoutBroker {
    id: BrokerId,
    /// The rack's index. All brokers without a rack share one.
    rack: usize,
    /// Whether replicas may be moved to this broker.
    pub(super) accepts_replicas: bool,
    /// Whether replicas may be moved off this broker. It must be active, because the replicas of an
    /// offline broker are not in sync.
    pub(super) can_move_replicas: bool,
    /// Whether leaderships may be moved to this broker.
    pub(super) may_lead: bool,
    /// The broker's replicas, ordered by size.
    pub(super) replicas: BTreeSet<(u64, PartitionIndex)>,
    /// The total size of the replicas.
    pub(super) bytes: u64,
    /// The number of partitions for which this broker is the preferred leader.
    pub(super) preferred: usize,
    /// The write rate of those partitions.
    pub(super) traffic: u64,
    /// The broker's share of replicas and bytes, relative to the others. It follows the disk size.
    pub(super) weight: u64,
}

#[derive(Debug)]
pub(super) struct LayoutTopic {
    pub(super) partitions: Vec<PartitionIndex>,
    /// The number of its replicas on each broker.
    pub(super) replicas: Vec<usize>,
    /// The number of its preferred leaderships on each broker.
    pub(super) preferred: Vec<usize>,
    /// The index of its `klamm.leader.rack`, if a broker is in that rack.
    leader_rack: Option<usize>,
}

#[derive(Debug)]
pub(super) struct LayoutPartition {
    topic_id: TopicId,
    index: i32,
    /// An index into [`Layout::topics`].
    pub(super) topic: usize,
    pub(super) bytes: u64,
    /// The space that a new replica needs.
    required: u64,
    /// The bytes per second that are written to it.
    pub(super) rate: u64,
    /// The replicas, preferred leader first.
    pub(super) replicas: Vec<BrokerIndex>,
    leader: Option<BrokerIndex>,
    /// The preferred leader after the replica moves, and before any reordering.
    first: BrokerIndex,
}

/// The brokers and partitions being planned.
#[derive(Debug)]
pub(super) struct Layout {
    pub(super) brokers: Vec<LayoutBroker>,
    pub(super) partitions: Vec<LayoutPartition>,
    pub(super) topics: Vec<LayoutTopic>,
    /// What the brokers can take once the moves so far are complete.
    pub(super) room: Room,
    /// Whether a move was ruled out because it did not fit.
    pub(super) lacked_room: Cell<bool>,
}

/// The weight of the largest disk. Coarse weights keep small differences from causing moves.
const WEIGHT_MAX: u64 = 16;

/// Returns a topic's `klamm.leader.rack`.
pub(in crate::metadata) fn leader_rack(image: &Image, topic: &Topic) -> Option<String> {
    let config = image.config(&Resource::Topic(topic.name.clone()));
    config.get("klamm.leader.rack").map(|it| it.trim().to_owned()).filter(|it| !it.is_empty())
}

/// Returns a broker's weight. All are equal unless every candidate's disk is known, and they differ by
/// more than a tenth.
fn weight(input: &PlanInput<'_>, id: BrokerId) -> u64 {
    let capacities: Option<Vec<u64>> =
        input.candidates.iter().map(|it| input.loads.capacities.get(&it.id).copied()).collect();
    let capacities = capacities.unwrap_or_default();
    match (capacities.iter().min(), capacities.iter().max(), input.loads.capacities.get(&id)) {
        (Some(min), Some(max), Some(own)) if max - min > max / 10 => {
            ((*own as f64 / *max as f64 * WEIGHT_MAX as f64).round() as u64).clamp(1, WEIGHT_MAX)
        }
        _ => WEIGHT_MAX,
    }
}

/// Returns the replicas that a partition has once its reassignment completes.
fn target_replicas(partition: &Partition) -> impl Iterator<Item = BrokerId> {
    partition.replicas.iter().copied().filter(|id| !partition.removing.contains(id))
}

impl Layout {
    pub(super) fn new(input: &PlanInput<'_>) -> Self {
        let PlanInput { image, candidates, loads } = input;
        let replica_ids =
            image.topics().flat_map(|topic| &topic.partitions).flat_map(target_replicas);
        let ids: BTreeSet<BrokerId> =
            image.brokers().map(|(id, _)| id).chain(replica_ids).collect();
        let rack_of = |id: BrokerId| image.broker(id).and_then(|it| it.rack.as_deref());
        let racks: BTreeSet<Option<&str>> = ids.iter().map(|id| rack_of(*id)).collect();
        let candidate_ids: BTreeSet<BrokerId> =
            candidates.iter().map(|candidate| candidate.id).collect();
        let layout_broker = |id: BrokerId| LayoutBroker {
            id,
            rack: racks
                .iter()
                .position(|rack| *rack == rack_of(id))
                .expect("every broker's rack was collected"),
            accepts_replicas: candidate_ids.contains(&id),
            can_move_replicas: image.is_active(id),
            may_lead: accepts_leadership(image, id),
            replicas: BTreeSet::new(),
            bytes: 0,
            preferred: 0,
            traffic: 0,
            weight: weight(input, id),
        };
        let broker_indexes: BTreeMap<BrokerId, BrokerIndex> =
            ids.iter().copied().zip(0..).collect();
        let layout_topic = |topic: &Topic| LayoutTopic {
            partitions: Vec::new(),
            replicas: vec![0; ids.len()],
            preferred: vec![0; ids.len()],
            leader_rack: leader_rack(image, topic)
                .and_then(|name| racks.iter().position(|rack| *rack == Some(&name))),
        };
        let mut layout = Self {
            brokers: ids.iter().copied().map(layout_broker).collect(),
            partitions: partitions(image, loads, &broker_indexes),
            topics: image.topics().map(|it| layout_topic(it)).collect(),
            room: loads.space.room(image, FILL_MAX_PERCENT),
            lacked_room: Cell::new(false),
        };
        for partition_index in 0..layout.partitions.len() {
            let LayoutPartition { bytes, replicas, topic, .. } =
                &layout.partitions[partition_index];
            let topic = &mut layout.topics[*topic];
            topic.partitions.push(partition_index);
            for broker in replicas {
                let layout_broker = &mut layout.brokers[*broker];
                layout_broker.replicas.insert((*bytes, partition_index));
                layout_broker.bytes += bytes;
                topic.replicas[*broker] += 1;
            }
            layout.count_leader(partition_index, true);
        }
        layout
    }

    /// Adds a partition to its preferred leader's totals, or removes it.
    fn count_leader(&mut self, partition_index: PartitionIndex, is_added: bool) {
        let LayoutPartition { replicas, topic, rate, .. } = &self.partitions[partition_index];
        let (broker, of_topic) =
            (&mut self.brokers[replicas[0]], &mut self.topics[*topic].preferred[replicas[0]]);
        if is_added {
            (broker.preferred, broker.traffic, *of_topic) =
                (broker.preferred + 1, broker.traffic + rate, *of_topic + 1);
        } else {
            (broker.preferred, broker.traffic, *of_topic) =
                (broker.preferred - 1, broker.traffic - rate, *of_topic - 1);
        }
    }

    /// Whether the broker is in the leader rack of the partition's topic; `None` if that has none.
    pub(super) fn is_in_leader_rack(
        &self,
        partition_index: PartitionIndex,
        broker: BrokerIndex,
    ) -> Option<bool> {
        let rack = self.topics[self.partitions[partition_index].topic].leader_rack?;
        Some(self.brokers[broker].rack == rack)
    }

    /// Returns how much moving one of the replicas that `count` counts evens them out, given the brokers'
    /// weights. It is the decrease of the sum of count² / weight, times both weights.
    fn gain(
        &self,
        from: BrokerIndex,
        to: BrokerIndex,
        count: impl Fn(BrokerIndex) -> usize,
    ) -> i64 {
        let (count, weight) =
            (|it| count(it) as i64, |it: BrokerIndex| self.brokers[it].weight.cast_signed());
        (2 * count(from) - 1) * weight(to) - (2 * count(to) + 1) * weight(from)
    }

    /// The [gain](Self::gain) of a move for the replicas of all topics.
    pub(super) fn count_gain(&self, from: BrokerIndex, to: BrokerIndex) -> i64 {
        self.gain(from, to, |it| self.brokers[it].replicas.len())
    }

    /// The [gain](Self::gain) of a move for the replicas of the partition's topic.
    pub(super) fn topic_gain(
        &self,
        partition_index: PartitionIndex,
        from: BrokerIndex,
        to: BrokerIndex,
    ) -> i64 {
        self.gain(from, to, |it| self.topics[self.partitions[partition_index].topic].replicas[it])
    }

    /// Whether a broker has more replicas of the partition's topic than its weight calls for.
    pub(super) fn exceeds_topic_share(
        &self,
        partition_index: PartitionIndex,
        broker: BrokerIndex,
    ) -> bool {
        let replicas = &self.topics[self.partitions[partition_index].topic].replicas;
        let targets = self.brokers.iter().filter(|it| it.accepts_replicas);
        let weights: u128 = targets.map(|it| u128::from(it.weight)).sum();
        let total = replicas.iter().sum::<usize>() as u128;
        replicas[broker] as u128 * weights > total * u128::from(self.brokers[broker].weight)
    }

    /// Returns twice the bytes that must move for both disks to be equally full; with equal disks, their difference.
    pub(super) fn excess_bytes(&self, from: BrokerIndex, to: BrokerIndex) -> u64 {
        let (from, to) = (&self.brokers[from], &self.brokers[to]);
        let excess = (u128::from(from.bytes) * u128::from(to.weight))
            .saturating_sub(u128::from(to.bytes) * u128::from(from.weight));
        u64::try_from(2 * excess / u128::from(from.weight + to.weight)).unwrap_or(u64::MAX)
    }

    /// Counts the partition's replicas in the rack of `broker`, other than `excluded`.
    fn replicas_in_rack(
        &self,
        partition_index: PartitionIndex,
        excluded: BrokerIndex,
        broker: BrokerIndex,
    ) -> usize {
        let rack = self.brokers[broker].rack;
        let others =
            self.partitions[partition_index].replicas.iter().filter(|other| **other != excluded);
        others.filter(|other| self.brokers[**other].rack == rack).count()
    }

    pub(super) fn is_same_rack(&self, broker: BrokerIndex, other: BrokerIndex) -> bool {
        self.brokers[broker].rack == self.brokers[other].rack
    }

    /// Returns how much a move improves the partition's rack spread, which is negative if it
    /// worsens it. Returns `None` if the target already has a replica, or has no room for one.
    pub(super) fn spread_gain(
        &self,
        partition_index: PartitionIndex,
        from: BrokerIndex,
        to: BrokerIndex,
    ) -> Option<isize> {
        if self.partitions[partition_index].replicas.contains(&to) {
            return None;
        }
        if !self.room.fits(self.brokers[to].id, self.partitions[partition_index].required) {
            self.lacked_room.set(true);
            return None;
        }
        let (in_target_rack, in_source_rack) = (
            self.replicas_in_rack(partition_index, from, to),
            self.replicas_in_rack(partition_index, from, from),
        );
        Some(in_source_rack.cast_signed() - in_target_rack.cast_signed())
    }

    /// Whether the replica can move without reducing the partition's rack spread, or leaving its leader
    /// rack without a replica.
    pub(super) fn can_move(
        &self,
        partition_index: PartitionIndex,
        from: BrokerIndex,
        to: BrokerIndex,
    ) -> bool {
        let is_needed = self.is_in_leader_rack(partition_index, from) == Some(true)
            && !self.is_same_rack(from, to)
            && self.replicas_in_rack(partition_index, from, from) == 0;
        !is_needed && self.spread_gain(partition_index, from, to).is_some_and(|gain| gain >= 0)
    }

    /// Moves a replica. The new one takes the old one's position in the replica order.
    pub(super) fn move_replica(
        &mut self,
        partition_index: PartitionIndex,
        from: BrokerIndex,
        to: BrokerIndex,
    ) -> Move {
        let required = self.partitions[partition_index].required;
        assert!(self.room.fits(self.brokers[to].id, required), "the target has room");
        self.room.take(self.brokers[to].id, required);
        self.room.release(self.brokers[from].id, required);
        self.count_leader(partition_index, false);
        let LayoutPartition { topic_id, index, topic, bytes, replicas, leader, first, .. } =
            &mut self.partitions[partition_index];
        let position = replicas
            .iter()
            .position(|broker| *broker == from)
            .expect("the source broker has a replica");
        replicas[position] = to;
        *first = replicas[0];
        self.topics[*topic].replicas[from] -= 1;
        self.topics[*topic].replicas[to] += 1;
        if *leader == Some(from) {
            // When the leader's replica is removed, the preferred replica is elected.
            *leader = Some(replicas[0]);
        }
        let (topic_id, index, bytes) = (*topic_id, *index, *bytes);
        for (broker, is_added) in [(from, false), (to, true)] {
            let layout_broker = &mut self.brokers[broker];
            if is_added {
                layout_broker.replicas.insert((bytes, partition_index));
                layout_broker.bytes += bytes;
            } else {
                layout_broker.replicas.remove(&(bytes, partition_index));
                layout_broker.bytes -= bytes;
            }
        }
        self.count_leader(partition_index, true);
        Move { topic_id, index, from: self.brokers[from].id, to: self.brokers[to].id, bytes }
    }

    /// Makes another replica the preferred leader, by swapping it with the first.
    pub(super) fn set_preferred_leader(
        &mut self,
        partition_index: PartitionIndex,
        to: BrokerIndex,
    ) {
        self.count_leader(partition_index, false);
        let partition = &mut self.partitions[partition_index];
        let position = partition
            .replicas
            .iter()
            .position(|broker| *broker == to)
            .expect("the broker has a replica");
        partition.replicas.swap(0, position);
        self.count_leader(partition_index, true);
    }

    /// Returns the partitions that need a new leader or a new replica order.
    pub(super) fn leader_changes(&self) -> Vec<LeaderChange> {
        let may_lead = |it: &&LayoutPartition| self.brokers[it.replicas[0]].may_lead;
        let needs_change = |it: &&LayoutPartition| {
            it.first != it.replicas[0] || it.leader != it.replicas.first().copied()
        };
        let changed = self.partitions.iter().filter(needs_change).filter(may_lead);
        let to_change = |it: &LayoutPartition| {
            Some(LeaderChange {
                topic_id: it.topic_id,
                index: it.index,
                from: self.brokers[it.leader?].id,
                replicas: it.replicas.iter().map(|broker| self.brokers[*broker].id).collect(),
            })
        };
        changed.filter_map(to_change).collect()
    }

    pub(super) fn usage(&self) -> BTreeMap<BrokerId, BrokerUsage> {
        let usage_of = |it: &LayoutBroker| {
            let LayoutBroker { bytes, preferred, traffic, .. } = *it;
            (
                it.id,
                BrokerUsage {
                    replicas: it.replicas.len(),
                    bytes,
                    preferred,
                    bytes_per_second: traffic,
                },
            )
        };
        self.brokers.iter().map(usage_of).collect()
    }
}

/// Collects all partitions, sorted by index, so that the first few moves are spread over many
/// topics.
fn partitions(
    image: &Image,
    loads: &Loads,
    broker_indexes: &BTreeMap<BrokerId, BrokerIndex>,
) -> Vec<LayoutPartition> {
    let mut layout_partitions = Vec::new();
    for (topic_index, topic) in image.topics().enumerate() {
        for (index, partition) in (0..).zip(&topic.partitions) {
            let replicas: Vec<BrokerIndex> =
                target_replicas(partition).map(|id| broker_indexes[&id]).collect();
            layout_partitions.push(LayoutPartition {
                topic_id: topic.id,
                index,
                topic: topic_index,
                bytes: loads.sizes.get(&(topic.id, index)).copied().unwrap_or(0),
                required: loads.space.required((topic.id, index)),
                rate: loads.rates.get(&(topic.id, index)).copied().unwrap_or(0),
                leader: partition.leader.and_then(|id| broker_indexes.get(&id).copied()),
                first: replicas[0],
                replicas,
            });
        }
    }
    layout_partitions.sort_by_key(|it| it.index);
    layout_partitions
}
