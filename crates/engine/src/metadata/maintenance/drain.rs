//! Drains, which move a broker's leaderships or all its replicas to other brokers. A drain is
//! requested once and then advanced in steps until nothing is left, even across controller
//! failovers.
//!
//! | Drain | Effect | Ends |
//! | --- | --- | --- |
//! | `Leadership` | The broker stays in sync, and leads only where no other ISR member can | On its restart, or when canceled |
//! | `All` | Its replicas also move to brokers that accept replicas and have room | When canceled |

use std::collections::BTreeMap;

use wire::private::Scaling;

use crate::ids::{BrokerId, TopicId, TopicPartition};

use super::super::capacity::{Capacities, FILL_MAX_PERCENT, Room};
use super::super::decision::Decision;
use super::super::image::{BrokerLoad, Drain, Image, Partition, UnknownBroker, broker_loads};
use super::super::partitions::{
    PartitionChangeBuilder, ReplicationControl, accepts_leadership, begin_reassignment, candidates,
    is_live,
};
use super::super::placement::Candidate;
use super::super::record::Record;
use super::super::topic_settings::TopicSettings;
use config::Settings;

/// The progress of a broker's drain.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DrainProgress {
    /// The kind of drain.
    pub drain: Drain,
    /// Whether nothing is left to move.
    pub is_done: bool,
    /// Each reason that the drain is blocked, with the number of affected partitions and the first
    /// of them.
    pub blockers: BTreeMap<DrainBlocker, (usize, TopicPartition)>,
}

/// The reason a leadership or replica cannot be moved off a draining broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, thiserror::Error)]
pub enum DrainBlocker {
    /// No other ISR member can take the leadership.
    #[error("no other replica is in sync")]
    NoOtherInSyncReplica,
    #[error("no other broker can accept the replica; add or uncordon a broker")]
    NoTargetBroker,
    /// The brokers that would keep the partition's rack spread are too full.
    #[error(
        "no eligible broker has room for the replica below {FILL_MAX_PERCENT}% of its capacity; expand the volumes or add a broker"
    )]
    NoRoom,
    /// The size of the replica or the free space of its target is unknown.
    #[error("a broker has not reported its disk usage")]
    UnknownSpace,
    /// The partition has no leader that a new replica could copy from.
    #[error("the partition has no leader")]
    NoLeader,
}

fn leadership_blocker(image: &Image, partition: &Partition, id: BrokerId) -> Option<DrainBlocker> {
    let has_successor =
        partition.isr.iter().any(|other| *other != id && accepts_leadership(image, *other));
    (!has_successor).then_some(DrainBlocker::NoOtherInSyncReplica)
}

/// Starts and advances drains.
///
/// Invariant: no replica moves to a broker whose own replicas are being drained.
#[derive(Clone, Copy, Debug)]
pub struct DrainControl<'a> {
    image: &'a Image,
    topic_settings: TopicSettings<'a>,
    replication: ReplicationControl<'a>,
}

impl<'a> DrainControl<'a> {
    pub(in crate::metadata) fn new(image: &'a Image, settings: &'a Settings) -> Self {
        Self {
            image,
            topic_settings: TopicSettings::new(image, settings),
            replication: ReplicationControl::new(image, settings),
        }
    }

    /// Returns the progress of a broker's drain, or `None` if it has none.
    pub fn drain_progress(&self, id: BrokerId, space: &Capacities) -> Option<DrainProgress> {
        let drain = self.image.drain(id)?;
        let mut placer = ReplicaPlacer::new(self.image, space);
        let mut progress = DrainProgress { drain, is_done: true, blockers: BTreeMap::new() };
        for topic in self.image.topics() {
            for (index, partition) in (0..).zip(&topic.partitions) {
                let is_leader = partition.leader == Some(id);
                let must_move_replica = drain == Drain::All && partition.replicas.contains(&id);
                if !is_leader && !must_move_replica {
                    continue;
                }
                progress.is_done = false;
                let blocker = if !must_move_replica {
                    leadership_blocker(self.image, partition, id)
                } else if is_reassignment_progressing(self.image, partition) {
                    None
                } else {
                    placer.replace_drained(self.image, (topic.id, index), partition).err()
                };
                if let Some(blocker) = blocker {
                    let first = || (0, TopicPartition::new(topic.name.clone(), index));
                    progress.blockers.entry(blocker).or_insert_with(first).0 += 1;
                }
            }
        }
        Some(progress)
    }

    /// Starts a drain, and immediately moves the leaderships that can be moved. With `None`,
    /// cancels the drain: the broker keeps its remaining replicas and regains its preferred
    /// leaderships. Reassignments in progress run to completion.
    pub fn drain_broker(
        &self,
        id: BrokerId,
        drain: Option<Drain>,
    ) -> Decision<Result<(), UnknownBroker>> {
        if self.image.broker(id).is_none() {
            return Decision::reply_only(Err(UnknownBroker { id, epoch: -1 }));
        }
        if self.image.drain(id) == drain {
            return Decision::reply_only(Ok(()));
        }
        let record = Record::Drain { id, drain };
        let mut records =
            self.replication.with_partition_changes(id, record, |change| match drain {
                Some(_) => change.drain_leadership(id),
                None => change.restore_preferred_leader(id),
            });
        if self.image.drain(id) == Some(Drain::All) {
            let is_broker = self.image.broker(id).is_some_and(|it| !it.is_controller_only);
            records.extend(self.image.scaling_record(id, is_broker.then_some(Scaling::Joining)));
        }
        Decision { records, reply: Ok(()) }
    }

    /// Starts to move all replicas off a broker that a scale-down is to remove.
    pub fn drain_for_removal(&self, id: BrokerId) -> Decision<Result<(), UnknownBroker>> {
        let mut decision = self.drain_broker(id, Some(Drain::All));
        if decision.reply.is_ok() {
            decision.records.extend(self.image.scaling_record(id, Some(Scaling::Leaving)));
        }
        decision
    }

    /// Advances all drains. Moves the leaderships that have become movable, and starts
    /// reassignments until `max_moves` partitions are moving. Returns no records if nothing can be
    /// done now.
    pub fn advance_drains(&self, max_moves: usize, space: &Capacities) -> Decision<()> {
        let mut records = Vec::new();
        if self.image.drains().next().is_none() {
            return Decision { records, reply: () };
        }
        let in_progress = self
            .image
            .reassignments()
            .filter(|(_, _, it)| is_reassignment_progressing(self.image, it))
            .count();
        let mut moves_left = max_moves.saturating_sub(in_progress);
        let mut placer = ReplicaPlacer::new(self.image, space);
        for topic in self.image.topics() {
            for (index, partition) in (0..).zip(&topic.partitions) {
                let is_drained = |id: &BrokerId| self.image.drain(*id).is_some();
                let Some(leader) = partition.leader else { continue };
                if !partition.replicas.iter().any(is_drained) {
                    continue;
                }
                let target = if moves_left > 0
                    && !is_reassignment_progressing(self.image, partition)
                {
                    placer.replace_drained(self.image, (topic.id, index), partition).unwrap_or(None)
                } else {
                    None
                };
                if target.is_none() && !is_drained(&leader) {
                    continue;
                }
                let mut change = PartitionChangeBuilder::new(
                    self.image,
                    partition,
                    self.topic_settings.min_isr(topic),
                );
                if is_drained(&leader) {
                    change = change.drain_leadership(leader);
                }
                if let Some(target) = target {
                    moves_left -= 1;
                    change = begin_reassignment(partition, &target, change);
                }
                records.extend(change.build().map(|partition| Record::Partition {
                    topic_id: topic.id,
                    index,
                    partition,
                }));
            }
        }
        Decision { records, reply: () }
    }
}

/// Whether the partition is being reassigned to live brokers and has a leader. If a target broker
/// has failed, the drain picks another.
fn is_reassignment_progressing(image: &Image, partition: &Partition) -> bool {
    let mut adding = partition.adding.iter().filter(|id| !partition.removing.contains(id));
    let targets_live = adding.all(|id| is_live(image, *id));
    partition.is_reassigning() && partition.leader.is_some() && targets_live
}

/// Chooses brokers for new replicas, and tracks their loads as it does.
pub(in crate::metadata) struct ReplicaPlacer<'a> {
    candidates: Vec<Candidate>,
    loads: BTreeMap<BrokerId, BrokerLoad>,
    space: &'a Capacities,
    room: Room,
}

impl<'a> ReplicaPlacer<'a> {
    pub(in crate::metadata) fn new(image: &Image, space: &'a Capacities) -> Self {
        Self {
            candidates: candidates(image),
            loads: broker_loads(image),
            space,
            room: space.room(image, FILL_MAX_PERCENT),
        }
    }

    /// Chooses a broker for one more replica, of this size, of a partition that is on `replicas`. The
    /// broker is in a rack with the fewest of the `retained` replicas and has room. Among those, it
    /// has the fewest replicas.
    pub(in crate::metadata) fn choose_broker(
        &mut self,
        image: &Image,
        replicas: &[BrokerId],
        retained: &[BrokerId],
        bytes: u64,
    ) -> Result<BrokerId, DrainBlocker> {
        let racks: Vec<_> =
            retained.iter().filter_map(|id| Some(image.broker(*id)?.rack.as_deref())).collect();
        let has_no_replica = |candidate: &&Candidate| !replicas.contains(&candidate.id);
        let blocker = |id: BrokerId| match self.space.unknown.contains(&id) {
            true => Some(DrainBlocker::UnknownSpace),
            false => (!self.room.fits(id, bytes)).then_some(DrainBlocker::NoRoom),
        };
        let cost = |candidate: &&Candidate| {
            let in_rack = racks.iter().filter(|rack| **rack == candidate.rack.as_deref()).count();
            let replicas = self.loads.get(&candidate.id).map_or(0, |load| load.replicas);
            (in_rack, blocker(candidate.id), replicas, candidate.id)
        };
        let best = self.candidates.iter().filter(has_no_replica).min_by_key(cost);
        let target = best.ok_or(DrainBlocker::NoTargetBroker)?.id;
        if let Some(blocker) = blocker(target) {
            return Err(blocker);
        }
        assert_ne!(image.drain(target), Some(Drain::All), "a drained broker gets no replica");
        self.loads.entry(target).or_default().replicas += 1;
        self.room.take(target, bytes);
        Ok(target)
    }

    /// Returns a target replica list that replaces the fully drained brokers, and the reassignment
    /// targets that have failed. Returns `None` if there are none, and an error if none of them can
    /// be replaced.
    fn replace_drained(
        &mut self,
        image: &Image,
        key: (TopicId, i32),
        partition: &Partition,
    ) -> Result<Option<Vec<BrokerId>>, DrainBlocker> {
        if partition.leader.is_none() {
            return Err(DrainBlocker::NoLeader);
        }
        if partition.isr.iter().all(|id| self.space.unknown.contains(id)) {
            return Err(DrainBlocker::UnknownSpace);
        }
        let Partition { adding, removing, .. } = partition;
        let is_drained = |id: &BrokerId| image.drain(*id) == Some(Drain::All);
        if partition.is_reassigning() && !removing.iter().chain(adding).any(is_drained) {
            // Leave a reassignment that an administrator requested unchanged.
            return Ok(None);
        }
        let must_replace =
            |id: &BrokerId| is_drained(id) || (adding.contains(id) && !is_live(image, *id));
        let is_retained = |id: &&BrokerId| !removing.contains(id);
        let mut replicas: Vec<BrokerId> =
            partition.replicas.iter().filter(is_retained).copied().collect();
        let mut has_changed = false;
        for position in 0..replicas.len() {
            if !must_replace(&replicas[position]) {
                continue;
            }
            let mut others = replicas.clone();
            others.remove(position);
            match self.choose_broker(image, &replicas, &others, self.space.required(key)) {
                Ok(target) => replicas[position] = target,
                Err(_) if has_changed => break,
                Err(blocker) => return Err(blocker),
            }
            has_changed = true;
        }
        Ok(has_changed.then_some(replicas))
    }
}

#[cfg(test)]
#[path = "drain_test.rs"]
mod tests;
