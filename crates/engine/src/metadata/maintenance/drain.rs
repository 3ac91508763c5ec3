//! Taking away what a broker carries: what it leads, or all that it holds. Asked for once, carried on in
//! steps until nothing is left, also over changes of the controller.
//!
//! ```text
//! Leadership   leads nothing that somebody else in sync can lead; stays in sync; ends with its restart
//! All          the same, and its replicas move to brokers that take some; ends when it is cancelled
//! ```

use std::collections::BTreeMap;

use crate::ids::{BrokerId, TopicPartition};

use super::super::brokers::UnknownBroker;
use super::super::controller::{Controller, Decision};
use super::super::features::{LEVEL_MAINTENANCE, LevelTooLow};
use super::super::image::{Drain, Image, Partition};
use super::super::partitions::{
    PartitionChangeBuilder, accepts_leadership, begin_reassignment, is_live,
};
use super::super::placement::Candidate;
use super::super::record::Record;

/// Why a broker is not drained.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DrainBrokerError {
    /// There is no such broker.
    #[error(transparent)]
    Unknown(#[from] UnknownBroker),
    /// Some brokers may not know yet what a drain is.
    #[error(transparent)]
    LevelTooLow(#[from] LevelTooLow),
}

/// What a broker carries.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct BrokerLoad {
    /// Partitions that it leads.
    pub leaders: usize,
    /// Partitions of which it holds a replica.
    pub replicas: usize,
    /// Those of them with which it is in sync.
    pub in_sync: usize,
    /// Those of them with which it has yet to catch up ([`Partition::is_behind`]).
    pub lagging: usize,
    /// Partitions that it is preferred to lead.
    pub preferred: usize,
    /// Those of them that it leads.
    pub preferred_led: usize,
}

/// What every broker carries that carries anything.
pub fn broker_loads(image: &Image) -> BTreeMap<BrokerId, BrokerLoad> {
    let mut loads: BTreeMap<BrokerId, BrokerLoad> = BTreeMap::new();
    for partition in image.topics().flat_map(|topic| &topic.partitions) {
        for (position, id) in partition.replicas.iter().enumerate() {
            let load = loads.entry(*id).or_default();
            let is_leader = usize::from(partition.leader == Some(*id));
            load.replicas += 1;
            load.leaders += is_leader;
            load.in_sync += usize::from(partition.isr.contains(id));
            load.lagging += usize::from(partition.is_lagging(*id));
            if position == 0 {
                load.preferred += 1;
                load.preferred_led += is_leader;
            }
        }
    }
    loads
}

/// How far a drain is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DrainProgress {
    /// What is given away.
    pub drain: Drain,
    /// Whether nothing of it is left.
    pub is_done: bool,
    /// What is in the way, and of how many partitions: one of them is named.
    pub blockers: BTreeMap<DrainBlocker, (usize, TopicPartition)>,
}

/// Why something stays on a broker that is drained.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, thiserror::Error)]
pub enum DrainBlocker {
    /// It leads, and nobody else can.
    #[error("no other replica is in sync")]
    NoOtherInSyncReplica,
    /// It holds a replica, and nobody can take it.
    #[error("no other broker can accept the replica; add or uncordon a broker")]
    NoTargetBroker,
    /// It holds a replica that nobody can be given a copy of.
    #[error("the partition has no leader")]
    NoLeader,
}

fn find_blocker(
    image: &Image,
    candidates: &[Candidate],
    partition: &Partition,
    id: BrokerId,
    must_move_replica: bool,
) -> Option<DrainBlocker> {
    if must_move_replica {
        let has_target =
            candidates.iter().any(|candidate| !partition.replicas.contains(&candidate.id));
        return match partition.leader {
            _ if is_reassignment_progressing(image, partition) => None,
            None => Some(DrainBlocker::NoLeader),
            Some(_) => (!has_target).then_some(DrainBlocker::NoTargetBroker),
        };
    }
    let has_successor =
        partition.isr.iter().any(|other| *other != id && accepts_leadership(image, *other));
    (!has_successor).then_some(DrainBlocker::NoOtherInSyncReplica)
}

impl Controller<'_> {
    /// How far the drain of a broker is; `None` if it is not drained.
    pub fn drain_progress(&self, id: BrokerId) -> Option<DrainProgress> {
        let drain = self.image.drain(id)?;
        let candidates = self.candidates();
        let mut progress = DrainProgress { drain, is_done: true, blockers: BTreeMap::new() };
        for topic in self.image.topics() {
            for (index, partition) in (0..).zip(&topic.partitions) {
                let is_leader = partition.leader == Some(id);
                let must_move_replica = drain == Drain::All && partition.replicas.contains(&id);
                if !is_leader && !must_move_replica {
                    continue;
                }
                progress.is_done = false;
                if let Some(blocker) =
                    find_blocker(self.image, &candidates, partition, id, must_move_replica)
                {
                    let first = || (0, TopicPartition::new(topic.name.clone(), index));
                    progress.blockers.entry(blocker).or_insert_with(first).0 += 1;
                }
            }
        }
        Some(progress)
    }

    /// Has a broker give away what it leads, at once, or all that it carries; or, with `None`, keep what
    /// it has left and lead again what it is preferred to lead. Moves under way come to their end.
    pub fn drain_broker(
        &self,
        id: BrokerId,
        drain: Option<Drain>,
    ) -> Decision<Result<(), DrainBrokerError>> {
        if self.image.broker(id).is_none() {
            return Decision::reply_only(Err(UnknownBroker { id, epoch: -1 }.into()));
        }
        if self.image.drain(id) == drain {
            return Decision::reply_only(Ok(()));
        }
        if let Err(error) = self.require_level(LEVEL_MAINTENANCE) {
            return Decision::reply_only(Err(error.into()));
        }
        let record = Record::Drain { id, drain };
        let records = self.with_partition_changes(id, record, |change| match drain {
            Some(_) => change.drain_leadership(id),
            None => change.restore_preferred_leader(id),
        });
        Decision { records, reply: Ok(()) }
    }

    /// The next step of all drains: leaderships that can be given away by now, and so many moves of
    /// replicas that at most `moves_max` partitions move at once. No records: nothing can be done now.
    pub fn advance_drains(&self, max_moves: usize) -> Decision<()> {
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
        let mut placer = ReplicaPlacer::new(self);
        for topic in self.image.topics() {
            for (index, partition) in (0..).zip(&topic.partitions) {
                let is_drained = |id: &BrokerId| self.image.drain(*id).is_some();
                let Some(leader) = partition.leader else { continue };
                if !partition.replicas.iter().any(is_drained) {
                    continue;
                }
                let target =
                    if moves_left > 0 && !is_reassignment_progressing(self.image, partition) {
                        placer.replace_drained(self.image, partition)
                    } else {
                        None
                    };
                if target.is_none() && !is_drained(&leader) {
                    continue;
                }
                let mut change =
                    PartitionChangeBuilder::new(self.image, partition, self.min_isr(topic));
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

/// Whether replicas are being moved to brokers that are there. A move to one that went away is taken up
/// again, to another one.
fn is_reassignment_progressing(image: &Image, partition: &Partition) -> bool {
    let mut adding = partition.adding.iter().filter(|id| !partition.removing.contains(id));
    let targets_live = adding.all(|id| is_live(image, *id));
    partition.is_reassigning() && partition.leader.is_some() && targets_live
}

/// Who takes replicas, and how much everybody has by now.
pub(in crate::metadata) struct ReplicaPlacer {
    candidates: Vec<Candidate>,
    loads: BTreeMap<BrokerId, BrokerLoad>,
}

impl ReplicaPlacer {
    pub(in crate::metadata) fn new(controller: &Controller<'_>) -> Self {
        Self { candidates: controller.candidates(), loads: broker_loads(controller.image) }
    }

    /// Who takes one more replica of a partition that has `replicas`: in another rack than those `beside` it if there is
    /// one, and who holds the fewest.
    pub(in crate::metadata) fn choose_broker(
        &mut self,
        image: &Image,
        replicas: &[BrokerId],
        retained: &[BrokerId],
    ) -> Option<BrokerId> {
        let racks: Vec<_> =
            retained.iter().filter_map(|id| Some(image.broker(*id)?.rack.as_deref())).collect();
        let has_no_replica = |candidate: &&Candidate| !replicas.contains(&candidate.id);
        let cost = |candidate: &&Candidate| {
            let in_rack = racks.iter().filter(|rack| **rack == candidate.rack.as_deref()).count();
            let replicas = self.loads.get(&candidate.id).map_or(0, |load| load.replicas);
            (in_rack, replicas, candidate.id)
        };
        let target = self.candidates.iter().filter(has_no_replica).min_by_key(cost)?.id;
        self.loads.entry(target).or_default().replicas += 1;
        Some(target)
    }

    /// The replicas of a partition, with others in the places of those on brokers that give all away, and
    /// of those that should have come instead and went away; `None` if there are no such, or nobody to
    /// take them.
    fn replace_drained(&mut self, image: &Image, partition: &Partition) -> Option<Vec<BrokerId>> {
        let Partition { adding, removing, .. } = partition;
        let is_drained = |id: &BrokerId| image.drain(*id) == Some(Drain::All);
        if partition.is_reassigning() && !removing.iter().chain(adding).any(is_drained) {
            // A move that a person asked for.
            return None;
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
            let Some(target) = self.choose_broker(image, &replicas, &others) else { break };
            replicas[position] = target;
            has_changed = true;
        }
        has_changed.then_some(replicas)
    }
}

#[cfg(test)]
#[path = "drain_test.rs"]
mod tests;
