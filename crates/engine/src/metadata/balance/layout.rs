//! The balancer's working copy of the replica assignment. Brokers and partitions are addressed by
//! their index in a vector, because a plan for ten thousand partitions visits each of them many
//! times.

use std::collections::{BTreeMap, BTreeSet};

use crate::ids::{BrokerId, TopicId};

use super::super::image::{Image, Partition};
use super::super::partitions::{accepts_leadership, is_active};
use super::{BrokerUsage, LeaderChange, Move, PlanInput};

/// An index into [`Layout::brokers`].
pub(super) type BrokerIndex = usize;
/// An index into [`Layout::partitions`].
pub(super) type PartitionIndex = usize;

/// A broker in the layout.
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
}

/// A partition in the layout.
#[derive(Debug)]
pub(super) struct LayoutPartition {
    topic_id: TopicId,
    index: i32,
    pub(super) bytes: u64,
    /// The replicas, preferred leader first.
    pub(super) replicas: Vec<BrokerIndex>,
    leader: Option<BrokerIndex>,
    /// Whether planning has changed the replica order.
    is_reordered: bool,
}

/// The brokers and partitions being planned.
#[derive(Debug)]
pub(super) struct Layout {
    pub(super) brokers: Vec<LayoutBroker>,
    pub(super) partitions: Vec<LayoutPartition>,
}

/// Returns the replicas that a partition has once its reassignment completes.
fn target_replicas(partition: &Partition) -> impl Iterator<Item = BrokerId> {
    partition.replicas.iter().copied().filter(|id| !partition.removing.contains(id))
}

impl Layout {
    pub(super) fn new(input: &PlanInput<'_>) -> Self {
        let PlanInput { image, candidates, sizes } = input;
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
            can_move_replicas: is_active(image, id),
            may_lead: accepts_leadership(image, id),
            replicas: BTreeSet::new(),
            bytes: 0,
            preferred: 0,
        };
        let broker_indexes: BTreeMap<BrokerId, BrokerIndex> =
            ids.iter().copied().zip(0..).collect();
        let mut layout = Self {
            brokers: ids.iter().copied().map(layout_broker).collect(),
            partitions: partitions(
                image,
                |key| sizes.get(&key).copied().unwrap_or(0),
                &broker_indexes,
            ),
        };
        for partition_index in 0..layout.partitions.len() {
            let LayoutPartition { bytes, replicas, .. } = &layout.partitions[partition_index];
            layout.brokers[replicas[0]].preferred += 1;
            for broker in replicas {
                let layout_broker = &mut layout.brokers[*broker];
                layout_broker.replicas.insert((*bytes, partition_index));
                layout_broker.bytes += bytes;
            }
        }
        layout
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
    /// worsens it. Returns `None` if the target already has a replica.
    pub(super) fn spread_gain(
        &self,
        partition_index: PartitionIndex,
        from: BrokerIndex,
        to: BrokerIndex,
    ) -> Option<isize> {
        if self.partitions[partition_index].replicas.contains(&to) {
            return None;
        }
        let (in_target_rack, in_source_rack) = (
            self.replicas_in_rack(partition_index, from, to),
            self.replicas_in_rack(partition_index, from, from),
        );
        Some(in_source_rack.cast_signed() - in_target_rack.cast_signed())
    }

    /// Whether the replica can move without reducing the partition's rack spread.
    pub(super) fn can_move(
        &self,
        partition_index: PartitionIndex,
        from: BrokerIndex,
        to: BrokerIndex,
    ) -> bool {
        self.spread_gain(partition_index, from, to).is_some_and(|gain| gain >= 0)
    }

    /// Moves a replica. The new one takes the old one's position in the replica order.
    pub(super) fn move_replica(
        &mut self,
        partition_index: PartitionIndex,
        from: BrokerIndex,
        to: BrokerIndex,
    ) -> Move {
        let LayoutPartition { topic_id, index, bytes, replicas, leader, .. } =
            &mut self.partitions[partition_index];
        let position = replicas
            .iter()
            .position(|broker| *broker == from)
            .expect("the source broker has a replica");
        replicas[position] = to;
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
                layout_broker.preferred += usize::from(position == 0);
            } else {
                layout_broker.replicas.remove(&(bytes, partition_index));
                layout_broker.bytes -= bytes;
                layout_broker.preferred -= usize::from(position == 0);
            }
        }
        Move { topic_id, index, from: self.brokers[from].id, to: self.brokers[to].id, bytes }
    }

    /// Makes another replica the preferred leader, by swapping it with the first.
    pub(super) fn set_preferred_leader(
        &mut self,
        partition_index: PartitionIndex,
        to: BrokerIndex,
    ) {
        let partition = &mut self.partitions[partition_index];
        let position = partition
            .replicas
            .iter()
            .position(|broker| *broker == to)
            .expect("the broker has a replica");
        self.brokers[partition.replicas[0]].preferred -= 1;
        partition.replicas.swap(0, position);
        partition.is_reordered = true;
        self.brokers[to].preferred += 1;
    }

    /// Returns the partitions that need a new leader or a new replica order.
    pub(super) fn leader_changes(&self) -> Vec<LeaderChange> {
        let may_lead = |it: &&LayoutPartition| self.brokers[it.replicas[0]].may_lead;
        let needs_change =
            |it: &&LayoutPartition| it.is_reordered || it.leader != it.replicas.first().copied();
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
            let LayoutBroker { bytes, preferred, .. } = *it;
            (it.id, BrokerUsage { replicas: it.replicas.len(), bytes, preferred })
        };
        self.brokers.iter().map(usage_of).collect()
    }
}

/// Collects all partitions, sorted by index, so that the first few moves are spread over many
/// topics.
fn partitions(
    image: &Image,
    size: impl Fn((TopicId, i32)) -> u64,
    broker_indexes: &BTreeMap<BrokerId, BrokerIndex>,
) -> Vec<LayoutPartition> {
    let indexed = image.topics().flat_map(|topic| {
        let partitions = (0..).zip(&topic.partitions);
        partitions.map(|(index, partition)| (topic.id, index, partition))
    });
    let layout_partitions = indexed.map(|(topic_id, index, partition)| LayoutPartition {
        topic_id,
        index,
        bytes: size((topic_id, index)),
        replicas: target_replicas(partition).map(|id| broker_indexes[&id]).collect(),
        leader: partition.leader.and_then(|id| broker_indexes.get(&id).copied()),
        is_reordered: false,
    });
    let mut layout_partitions: Vec<LayoutPartition> = layout_partitions.collect();
    layout_partitions.sort_by_key(|it| it.index);
    layout_partitions
}
