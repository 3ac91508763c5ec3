//! Controller decisions about balancing: requesting or canceling it, starting the next steps of a
//! plan, and restoring preferred leaders.
//!
//! No step starts while another operation moves replicas or takes them out of service, because the
//! plan relies on those replicas being available.

use std::collections::BTreeMap;

use wire::private::Scaling;

use crate::ids::{BrokerId, TopicId, TopicPartition};

use super::super::capacity::{Capacities, FILL_MAX_PERCENT};
use super::super::decision::Decision;
use super::super::image::{Drain, Image, Partition, Topic, broker_loads};
use super::super::partitions::{
    PartitionChangeBuilder, accepts_leadership, begin_reassignment, candidates,
};
use super::super::record::Record;
use super::super::topic_settings::TopicSettings;
use super::layout::leader_rack;
use super::{LeaderChange, Loads, Move, Plan, PlanInput, plan};
use config::Settings;

/// The maximum number of leader changes in one batch of metadata records.
const MAX_LEADER_CHANGES: usize = 1000;

/// The reason no balancing step can start now.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BalanceBlocker {
    /// The disruption lease (the cluster-wide lock for stopping a broker) is held, so that broker
    /// may go offline.
    #[error("{holder} holds the disruption lease for broker {broker}")]
    Lease {
        /// The lease holder.
        holder: String,
        /// The leased broker.
        broker: BrokerId,
    },
    /// A drain is in progress.
    #[error("broker {0} is being drained")]
    Drain(BrokerId),
    /// A broker is degraded, so its load says little.
    #[error("broker {0} is degraded")]
    Degraded(BrokerId),
    /// A broker's free space and the sizes of its replicas are unknown.
    #[error("broker {0} has not reported its disk usage")]
    UnknownSpace(BrokerId),
    /// Reassignments are in progress.
    #[error("{count} partition(s) are being reassigned, including {first}")]
    Reassigning {
        /// The number of partitions being reassigned.
        count: usize,
        /// The first such partition.
        first: TopicPartition,
    },
    /// Some partitions are under-replicated or offline.
    #[error("{count} partition(s) are under-replicated, including {first}")]
    UnderReplicated {
        /// The number of such partitions.
        count: usize,
        /// The first such partition.
        first: TopicPartition,
    },
}

/// The result of one balancing round, which is one call of [`crate::metadata::balance::Balancer::advance_balance`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct BalanceRound {
    /// The reason the round started nothing, if it was blocked.
    pub blocker: Option<BalanceBlocker>,
    /// The number of partitions whose reassignment was started or whose leader changed.
    pub started: usize,
}

/// Turns the steps of a balancing plan into reassignments and leader changes.
///
/// Invariant: it never replaces a reassignment that is in progress.
#[derive(Clone, Copy, Debug)]
pub struct Balancer<'a> {
    image: &'a Image,
    topic_settings: TopicSettings<'a>,
}

impl<'a> Balancer<'a> {
    pub(in crate::metadata) fn new(image: &'a Image, settings: &'a Settings) -> Self {
        Self { image, topic_settings: TopicSettings::new(image, settings) }
    }

    /// Plans at most `max_moves` moves for the current state.
    pub fn plan_balance(&self, loads: &Loads, max_moves: usize) -> Plan {
        plan(&PlanInput { image: self.image, candidates: candidates(self.image), loads }, max_moves)
    }

    /// Returns the reason no balancing step can start now, if there is one.
    pub fn balance_blocker(&self) -> Option<BalanceBlocker> {
        if let Some(lease) = self.image.lease() {
            let holder = lease.holder.to_string();
            return Some(BalanceBlocker::Lease { holder, broker: lease.broker });
        }
        let is_in_progress = |(id, drain): &(BrokerId, Drain)| {
            broker_loads(self.image).get(id).is_some_and(|load| match drain {
                Drain::Leadership => load.leaders > 0,
                Drain::All => load.replicas > 0,
            })
        };
        if let Some((id, _)) = self.image.drains().find(is_in_progress) {
            return Some(BalanceBlocker::Drain(id));
        }
        let is_degraded = |(id, _): &(BrokerId, _)| self.image.degradation(*id).is_some();
        if let Some((id, _)) = self.image.live_brokers().find(is_degraded) {
            return Some(BalanceBlocker::Degraded(id));
        }
        let reassigning = count_matching(self.image, Partition::is_reassigning);
        if let Some((count, first)) = reassigning {
            return Some(BalanceBlocker::Reassigning { count, first });
        }
        let is_under_replicated =
            |it: &Partition| it.leader.is_none() || it.isr.len() < it.replicas.len();
        let (count, first) = count_matching(self.image, is_under_replicated)?;
        Some(BalanceBlocker::UnderReplicated { count, first })
    }

    /// Returns the reason why a plan cannot rely on this measurement, if there is one.
    pub fn measurement_blocker(&self, loads: &Loads) -> Option<BalanceBlocker> {
        let unknown = loads.space.unknown.iter().find(|id| self.image.is_active(**id));
        unknown.copied().map(BalanceBlocker::UnknownSpace)
    }

    /// Requests that the balancer run until the cluster is balanced, regardless of its settings, or
    /// cancels that request. Joining brokers then keep what they have.
    pub fn request_balance(&self, is_requested: bool) -> Decision<()> {
        if self.image.is_balance_requested() == is_requested {
            return Decision::reply_only(());
        }
        let records =
            if is_requested { vec![Record::Balance { is_requested }] } else { self.end_balance() };
        Decision { records, reply: () }
    }

    /// Starts the next round: up to `max_moves` moves or, if none are left, the leader changes. If
    /// nothing is left, clears the balance request.
    pub fn advance_balance(&self, loads: &Loads, max_moves: usize) -> Decision<BalanceRound> {
        let blocker = self.balance_blocker().or_else(|| self.measurement_blocker(loads));
        if blocker.is_some() {
            return Decision::reply_only(BalanceRound { blocker, started: 0 });
        }
        let plan = self.plan_balance(loads, max_moves);
        let mut records = if plan.moves.is_empty() {
            let leader_changes = plan.leaders.iter().take(MAX_LEADER_CHANGES);
            leader_changes.filter_map(|leader_change| self.change_leader(leader_change)).collect()
        } else {
            self.begin_moves(self.concurrent_steps(&plan, &loads.space))
        };
        let started = records.len();
        if started == 0 {
            records = self.end_balance();
        }
        Decision { records, reply: BalanceRound { blocker: None, started } }
    }

    /// Returns the records that clear the request, and end the wait of the joining brokers that a plan considers.
    fn end_balance(&self) -> Vec<Record> {
        let considered = candidates(self.image).into_iter().map(|it| it.id);
        let joined = considered.filter(|id| self.image.scaling(*id) == Some(Scaling::Joining));
        let request =
            self.image.is_balance_requested().then_some(Record::Balance { is_requested: false });
        request.into_iter().chain(joined.map(|id| Record::Scaling { id, scaling: None })).collect()
    }

    /// Returns the first steps that can run together. A later step may need the space that they
    /// free, which happens only when they are complete.
    fn concurrent_steps<'p>(&self, plan: &'p Plan, space: &Capacities) -> &'p [Vec<Move>] {
        let mut room = space.room(self.image, FILL_MAX_PERCENT);
        for (position, step) in plan.moves.iter().enumerate() {
            for Move { topic_id, index, to, .. } in step {
                let bytes = space.required((*topic_id, *index));
                if !room.fits(*to, bytes) {
                    assert!(position > 0, "the first step fits");
                    return &plan.moves[..position];
                }
                room.take(*to, bytes);
            }
        }
        &plan.moves
    }

    fn begin_moves(&self, steps: &[Vec<Move>]) -> Vec<Record> {
        let mut targets: BTreeMap<(TopicId, i32), Vec<BrokerId>> = BTreeMap::new();
        for replica_move in steps.iter().flatten() {
            let Some((_, partition)) =
                self.lookup_partition(replica_move.topic_id, replica_move.index)
            else {
                continue;
            };
            let target = targets.entry((replica_move.topic_id, replica_move.index));
            let target = target.or_insert_with(|| partition.replicas.clone());
            target
                .iter_mut()
                .filter(|id| **id == replica_move.from)
                .for_each(|id| *id = replica_move.to);
        }
        let records = targets.into_iter().filter_map(|((topic_id, index), target)| {
            let (topic, partition) = self.lookup_partition(topic_id, index)?;
            assert!(!partition.is_reassigning(), "a reassignment blocks all moves");
            let change = PartitionChangeBuilder::new(
                self.image,
                partition,
                self.topic_settings.min_isr(topic),
            );
            let partition = begin_reassignment(partition, &target, change).build()?;
            Some(Record::Partition { topic_id, index, partition })
        });
        records.collect()
    }

    fn change_leader(&self, leader_change: &LeaderChange) -> Option<Record> {
        let LeaderChange { topic_id, index, replicas, .. } = leader_change;
        let (topic, partition) = self.lookup_partition(*topic_id, *index)?;
        assert!(!partition.is_reassigning(), "a reassignment keeps its order of replicas");
        let change =
            PartitionChangeBuilder::new(self.image, partition, self.topic_settings.min_isr(topic));
        let partition = begin_reassignment(partition, replicas, change)
            .restore_preferred_leader(replicas[0])
            .build()?;
        Some(Record::Partition { topic_id: *topic_id, index: *index, partition })
    }

    fn lookup_partition(&self, topic_id: TopicId, index: i32) -> Option<(&Topic, &Partition)> {
        let topic = self.image.topic_by_id(topic_id)?;
        Some((topic, topic.partition(index)?))
    }

    /// Elects a replica in the topic's `klamm.leader.rack` wherever one is in sync and another rack leads,
    /// and makes it the preferred leader. Returns the number of partitions changed, which is capped.
    pub fn restore_leader_racks(&self) -> Decision<usize> {
        let (mut records, lease) = (Vec::new(), self.image.lease().map(|lease| lease.broker));
        for topic in self.image.topics() {
            let Some(rack) = leader_rack(self.image, topic) else { continue };
            let is_in_rack = |id: &BrokerId| {
                self.image.broker(*id).is_some_and(|it| it.rack.as_deref() == Some(&rack))
            };
            let mut led = BTreeMap::<BrokerId, usize>::new();
            topic
                .partitions
                .iter()
                .filter_map(|it| it.leader)
                .for_each(|id| *led.entry(id).or_default() += 1);
            for (index, partition) in
                (0..).zip(&topic.partitions).filter(|(_, it)| !it.is_reassigning())
            {
                let Some(from) = partition
                    .leader
                    .filter(|it| !is_in_rack(it) || !is_in_rack(&partition.replicas[0]))
                else {
                    continue;
                };
                let eligible = partition.isr.iter().copied().filter(|id| {
                    is_in_rack(id) && accepts_leadership(self.image, *id) && lease != Some(*id)
                });
                let rank = |id: &BrokerId| {
                    (*id != from, *id != partition.replicas[0], led.get(id).copied())
                };
                if records.len() >= MAX_LEADER_CHANGES {
                    continue;
                }
                let Some(to) = eligible.min_by_key(rank) else {
                    continue;
                };
                *led.entry(to).or_default() += 1;
                let mut replicas = partition.replicas.clone();
                replicas.sort_by_key(|id| *id != to);
                records.extend(self.change_leader(&LeaderChange {
                    topic_id: topic.id,
                    index,
                    from,
                    replicas,
                }));
            }
        }
        Decision { reply: records.len(), records }
    }

    /// Restores leadership to each broker for which other brokers lead more than `percentage`
    /// percent of its preferred partitions. Returns the number of partitions changed. That number
    /// is capped, so call again until it is zero.
    ///
    /// The broker named in the disruption lease is skipped.
    pub fn restore_preferred_leaders(&self, percentage: i32) -> Decision<usize> {
        let loads = broker_loads(self.image);
        let percentage = usize::try_from(percentage).unwrap_or(0);
        let lease = self.image.lease().map(|lease| lease.broker);
        let is_imbalanced = |id: &BrokerId| {
            loads.get(id).is_some_and(|load| {
                (load.preferred - load.preferred_led) * 100 > load.preferred * percentage
            })
        };
        let can_restore = |it: &Partition| {
            let preferred = it.replicas[0];
            let is_led_by_another = it.leader.is_some_and(|leader| leader != preferred);
            is_led_by_another && it.isr.contains(&preferred) && lease != Some(preferred)
        };
        let mut records = Vec::new();
        let should_restore = |it: &Partition| {
            can_restore(it)
                && accepts_leadership(self.image, it.replicas[0])
                && is_imbalanced(&it.replicas[0])
        };
        for topic in self.image.topics() {
            let partitions =
                (0..).zip(&topic.partitions).filter(|(_, partition)| should_restore(partition));
            for (index, partition) in partitions.take(MAX_LEADER_CHANGES - records.len()) {
                let change = PartitionChangeBuilder::new(
                    self.image,
                    partition,
                    self.topic_settings.min_isr(topic),
                );
                let next = change.restore_preferred_leader(partition.replicas[0]).build();
                let record = |partition| Record::Partition { topic_id: topic.id, index, partition };
                records.extend(next.map(record));
            }
        }
        let restored = records.len();
        Decision { records, reply: restored }
    }
}

/// Returns the number of partitions that match, and the first of them.
fn count_matching(
    image: &Image,
    predicate: impl Fn(&Partition) -> bool,
) -> Option<(usize, TopicPartition)> {
    let mut matching = image.topics().flat_map(|topic| {
        let matching_indexed =
            (0..).zip(&topic.partitions).filter(|(_, partition)| predicate(partition));
        matching_indexed.map(|(index, _)| TopicPartition::new(topic.name.clone(), index))
    });
    let first = matching.next()?;
    Some((matching.count() + 1, first))
}
