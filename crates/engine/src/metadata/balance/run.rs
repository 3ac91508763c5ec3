//! Decisions about balance: it is asked for, or not any more; the next few steps of a plan; preferred leaders
//! return.
//!
//! Nothing is begun while something else is under way that moves replicas or takes them out of service:
//! what the plan counts on must be there when it is needed.

use std::collections::BTreeMap;

use crate::ids::{BrokerId, TopicId, TopicPartition};

use super::super::controller::{Controller, Decision};
use super::super::features::{LEVEL_MAINTENANCE, LevelTooLow};
use super::super::image::{Drain, Image, Partition, Topic};
use super::super::maintenance::broker_loads;
use super::super::partitions::{PartitionChangeBuilder, accepts_leadership, begin_reassignment};
use super::super::record::Record;
use super::{LeaderChange, PartitionSizes, Plan, PlanInput, plan};

/// How many partitions one decision gives other leaders.
const MAX_LEADER_CHANGES: usize = 1000;

/// Why nothing is begun now.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BalanceBlocker {
    /// Somebody may take a broker out of service.
    #[error("{holder} holds the disruption lease for broker {broker}")]
    Lease {
        /// Who.
        holder: String,
        /// Which broker.
        broker: BrokerId,
    },
    /// A broker gives away what it carries.
    #[error("broker {0} is being drained")]
    Drain(BrokerId),
    /// Replicas are being moved.
    #[error("{count} partition(s) are being reassigned, including {first}")]
    Reassigning {
        /// How many partitions.
        count: usize,
        /// One of them.
        first: TopicPartition,
    },
    /// Replicas are not in sync.
    #[error("{count} partition(s) are under-replicated, including {first}")]
    UnderReplicated {
        /// How many partitions.
        count: usize,
        /// One of them.
        first: TopicPartition,
    },
}

/// What came of a step.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct BalanceRound {
    /// Why nothing was begun, if that is so.
    pub blocker: Option<BalanceBlocker>,
    /// How many partitions got other replicas, or another leader.
    pub started: usize,
}

impl Controller<'_> {
    /// What would be done now, with at most `moves_max` moves.
    pub fn plan_balance(&self, sizes: &PartitionSizes, max_moves: usize) -> Plan {
        plan(&PlanInput { image: self.image, candidates: self.candidates(), sizes }, max_moves)
    }

    /// Why nothing would be begun now, if that is so.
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
        let reassigning = count_matching(self.image, Partition::is_reassigning);
        if let Some((count, first)) = reassigning {
            return Some(BalanceBlocker::Reassigning { count, first });
        }
        let is_under_replicated =
            |it: &Partition| it.leader.is_none() || it.isr.len() < it.replicas.len();
        let (count, first) = count_matching(self.image, is_under_replicated)?;
        Some(BalanceBlocker::UnderReplicated { count, first })
    }

    /// Has the balancer run until nothing is left to do, whatever its settings say; or no longer.
    pub fn request_balance(&self, is_requested: bool) -> Decision<Result<(), LevelTooLow>> {
        if self.image.is_balance_requested() == is_requested {
            return Decision::reply_only(Ok(()));
        }
        if let Err(error) = self.require_level(LEVEL_MAINTENANCE) {
            return Decision::reply_only(Err(error));
        }
        Decision { records: vec![Record::Balance { is_requested }], reply: Ok(()) }
    }

    /// The next step: so many moves, and once there are none left, leaders. If nothing is left at all,
    /// what was asked for is done.
    pub fn advance_balance(
        &self,
        sizes: &PartitionSizes,
        max_moves: usize,
    ) -> Decision<BalanceRound> {
        let blocker = self.balance_blocker();
        if blocker.is_some() {
            return Decision::reply_only(BalanceRound { blocker, started: 0 });
        }
        let plan = self.plan_balance(sizes, max_moves);
        let mut records = if plan.moves.is_empty() {
            let leader_changes = plan.leaders.iter().take(MAX_LEADER_CHANGES);
            leader_changes.filter_map(|leader_change| self.change_leader(leader_change)).collect()
        } else {
            self.begin_moves(&plan)
        };
        let started = records.len();
        if started == 0 {
            records = self.request_balance(false).records;
        }
        Decision { records, reply: BalanceRound { blocker: None, started } }
    }

    fn begin_moves(&self, plan: &Plan) -> Vec<Record> {
        let mut targets: BTreeMap<(TopicId, i32), Vec<BrokerId>> = BTreeMap::new();
        for replica_move in plan.moves.iter().flatten() {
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
            let change = PartitionChangeBuilder::new(self.image, partition, self.min_isr(topic));
            let partition = begin_reassignment(partition, &target, change).build()?;
            Some(Record::Partition { topic_id, index, partition })
        });
        records.collect()
    }

    fn change_leader(&self, leader_change: &LeaderChange) -> Option<Record> {
        let LeaderChange { topic_id, index, replicas, .. } = leader_change;
        let (topic, partition) = self.lookup_partition(*topic_id, *index)?;
        let change = PartitionChangeBuilder::new(self.image, partition, self.min_isr(topic));
        let partition = begin_reassignment(partition, replicas, change)
            .restore_preferred_leader(replicas[0])
            .build()?;
        Some(Record::Partition { topic_id: *topic_id, index: *index, partition })
    }

    fn lookup_partition(&self, topic_id: TopicId, index: i32) -> Option<(&Topic, &Partition)> {
        let topic = self.image.topic_by_id(topic_id)?;
        Some((topic, topic.partition(index)?))
    }

    /// Gives brokers back what they are preferred to lead, if that is more than so many percent of it that
    /// others lead; of so many partitions that it is worth to ask again, if it is not zero.
    ///
    /// A broker that is about to be disrupted gets nothing back.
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
                let change =
                    PartitionChangeBuilder::new(self.image, partition, self.min_isr(topic));
                let next = change.restore_preferred_leader(partition.replicas[0]).build();
                let record = |partition| Record::Partition { topic_id: topic.id, index, partition };
                records.extend(next.map(record));
            }
        }
        let restored = records.len();
        Decision { records, reply: restored }
    }
}

/// How many partitions are like this, and the first of them.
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
