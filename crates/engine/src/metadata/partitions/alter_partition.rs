//! The controller's handling of AlterPartition: the ISR changes that leaders propose (KIP-497,
//! KIP-841, KIP-903).
//!
//! A proposal is a compare-and-set on the leader's broker epoch, the leader epoch, the partition
//! epoch, and the broker epoch of each proposed replica. It therefore has no effect if its leader
//! was replaced, if another change came first, or if it includes a replica that has since restarted
//! and may have a different log.

use std::collections::BTreeMap;

use crate::ids::{BrokerId, LeaderEpoch, TopicId};

use super::super::decision::Decision;
use super::super::image::{Partition, Topic, UnknownBroker};
use super::super::record::Record;
use super::ReplicationControl;
use super::change::{PartitionChangeBuilder, is_live};

/// A leader's proposal for one partition's ISR.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct AlterPartition {
    pub topic_id: TopicId,
    pub index: i32,
    /// The leader epoch known to the sender.
    pub leader_epoch: LeaderEpoch,
    /// The partition epoch known to the sender.
    pub partition_epoch: i32,
    /// The proposed ISR, with each member's broker epoch. The sender may use -1 for itself. An
    /// empty list is a replica's report that its own log is damaged.
    pub isr: Vec<(BrokerId, i64)>,
    /// The next value of [`ReplicaDisks::skips_syncs`](crate::metadata::ReplicaDisks::skips_syncs).
    pub skips_syncs: bool,
}

impl AlterPartition {
    /// The partition epoch that a replica sends if its log is too damaged to open. An older
    /// controller does not know this value, and treats the log as damaged but mostly readable.
    pub const UNREADABLE: i32 = -1;
    /// The partition epoch that a starting replica sends if its log ends below its own high
    /// watermark.
    pub const SHORTENED: i32 = -2;
}

/// The reason a proposal was rejected, or was applied with a change of leader.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AlterPartitionError {
    #[error("unknown topic id")]
    UnknownTopicId,
    #[error("the partition does not exist")]
    UnknownPartition,
    /// The sender has newer metadata than this controller. Maps to `NOT_CONTROLLER`.
    #[error("the request has a newer leader or partition epoch than this controller")]
    NotController,
    #[error("stale leader epoch: the current epoch is {current}")]
    FencedLeaderEpoch { current: LeaderEpoch },
    #[error("stale partition epoch: the current epoch is {current}")]
    InvalidUpdateVersion {
        /// The current partition epoch.
        current: i32,
    },
    #[error("{0}")]
    InvalidRequest(&'static str),
    #[error("broker {id} is not eligible for the ISR: it is {reason}")]
    IneligibleReplica {
        /// The ineligible replica.
        id: BrokerId,
        /// The state that makes the broker ineligible.
        reason: &'static str,
    },
    /// The change was applied and another broker became leader, because the sender's replica is
    /// being reassigned away. Maps to `NEW_LEADER_ELECTED`.
    #[error("a new leader was elected")]
    NewLeaderElected,
}

impl AlterPartitionError {
    /// Whether the change was applied despite the error.
    pub fn was_applied(&self) -> bool {
        matches!(self, Self::NewLeaderElected)
    }
}

/// One result per partition, with its state after the change.
pub type AlterPartitionReply = Vec<((TopicId, i32), Result<Partition, AlterPartitionError>)>;

impl ReplicationControl<'_> {
    /// Applies ISR proposals. Proposing the current ISR also increments the partition epoch, which
    /// invalidates earlier proposals that are still in flight.
    ///
    /// # Errors
    /// `STALE_BROKER_EPOCH` if the sender has registered again since.
    pub fn alter_partitions(
        &self,
        leader: BrokerId,
        broker_epoch: i64,
        requests: Vec<AlterPartition>,
    ) -> Decision<Result<AlterPartitionReply, UnknownBroker>> {
        if let Err(error) = self.image.registered_broker(leader, broker_epoch) {
            return Decision::reply_only(Err(error));
        }
        let mut records = BTreeMap::new();
        let mut reply = Vec::with_capacity(requests.len());
        for request in requests {
            let (topic_id, index) = (request.topic_id, request.index);
            let reports_damage = request.isr.is_empty();
            let result = if records.contains_key(&(topic_id, index)) {
                Err(AlterPartitionError::InvalidRequest("duplicate partition in the request"))
            } else if reports_damage {
                self.handle_damaged_log(leader, &request)
            } else {
                self.alter_partition(leader, request)
            };
            if let Ok(partition) = &result {
                records.insert((topic_id, index), partition.clone());
            }
            let result = result.and_then(|partition| {
                match reports_damage || partition.leader == Some(leader) {
                    true => Ok(partition),
                    false => Err(AlterPartitionError::NewLeaderElected),
                }
            });
            reply.push(((topic_id, index), result));
        }
        let record =
            |((topic_id, index), partition)| Record::Partition { topic_id, index, partition };
        Decision { records: records.into_iter().map(record).collect(), reply: Ok(reply) }
    }

    fn alter_partition(
        &self,
        leader: BrokerId,
        request: AlterPartition,
    ) -> Result<Partition, AlterPartitionError> {
        let (topic, partition) = self.check_leader_and_epochs(leader, &request)?;
        let ids: Vec<BrokerId> = request.isr.iter().map(|(id, _)| *id).collect();
        let is_replica = |id: &BrokerId| partition.replicas.contains(id);
        let is_duplicate = |(position, id): (usize, &BrokerId)| ids[..position].contains(id);
        if !ids.iter().all(is_replica) || ids.iter().enumerate().any(is_duplicate) {
            return Err(AlterPartitionError::InvalidRequest(
                "the ISR must contain only assigned replicas, without duplicates",
            ));
        }
        if !ids.contains(&leader) {
            return Err(AlterPartitionError::InvalidRequest("the ISR must contain the leader"));
        }
        let min_isr = self.topic_settings.min_isr(topic);
        for (id, epoch) in request.isr {
            self.check_isr_eligibility(id, epoch, partition, min_isr)
                .map_err(|reason| AlterPartitionError::IneligibleReplica { id, reason })?;
        }
        // The leader waits for a new partition epoch, and a deferred handover alone would write none.
        let changes_nothing = ids == partition.isr
            && !partition.disks.awaits_sync
            && request.skips_syncs == partition.disks.skips_syncs;
        if changes_nothing && partition.removing.contains(&leader) {
            return Ok(with_next_partition_epoch(partition));
        }
        let change = PartitionChangeBuilder::new(self.image, partition, min_isr)
            .set_isr(ids, request.skips_syncs);
        Ok(change.build().unwrap_or_else(|| with_next_partition_epoch(partition)))
    }

    /// Handles a replica's report that its log is damaged. As after a machine crash, it leaves the
    /// ISR and ELR unless it is their only member. A leader does so in two steps, for the reason
    /// given in [`super::isr_removal`]. The first request transfers the leadership. The second,
    /// whose leader epoch shows that the broker knows of the transfer, removes it from the ISR.
    ///
    /// An unreadable log is treated like a lost disk, in one step. It reports no high watermark to
    /// clients, and would otherwise stay leader forever without serving anything.
    fn handle_damaged_log(
        &self,
        id: BrokerId,
        request: &AlterPartition,
    ) -> Result<Partition, AlterPartitionError> {
        let (topic, partition) = self.requested_partition(request)?;
        if !partition.replicas.contains(&id) {
            return Err(AlterPartitionError::InvalidRequest(
                "the broker is not a replica of the partition",
            ));
        }
        if request.leader_epoch > partition.leader_epoch {
            return Err(AlterPartitionError::NotController);
        }
        if request.leader_epoch < partition.leader_epoch {
            return Err(AlterPartitionError::FencedLeaderEpoch { current: partition.leader_epoch });
        }
        let change =
            PartitionChangeBuilder::new(self.image, partition, self.topic_settings.min_isr(topic));
        let is_unreadable = request.partition_epoch == AlterPartition::UNREADABLE;
        let is_last_isr_member =
            partition.leader.is_none() && partition.isr == [id] && partition.elr.is_empty();
        if is_last_isr_member && request.partition_epoch == AlterPartition::SHORTENED {
            // An unclean recovery looks for a more up-to-date replica, and records which offsets
            // were lost.
            let next = change.restart_unverified(id, true, false).build();
            return Ok(next.unwrap_or_else(|| with_next_partition_epoch(partition)));
        }
        if partition.leader != Some(id) || is_unreadable {
            let next = change.mark_log_incomplete(id, is_unreadable).build();
            return Ok(next.unwrap_or_else(|| with_next_partition_epoch(partition)));
        }
        let no_successor =
            AlterPartitionError::InvalidRequest("no other replica is eligible to become leader");
        change.transfer_leadership(id).build().ok_or(no_successor)
    }

    fn requested_partition(
        &self,
        request: &AlterPartition,
    ) -> Result<(&Topic, &Partition), AlterPartitionError> {
        let topic =
            self.image.topic_by_id(request.topic_id).ok_or(AlterPartitionError::UnknownTopicId)?;
        let partition =
            topic.partition(request.index).ok_or(AlterPartitionError::UnknownPartition)?;
        Ok((topic, partition))
    }

    /// Returns the partition if the sender is its leader and has its current epochs.
    fn check_leader_and_epochs(
        &self,
        leader: BrokerId,
        request: &AlterPartition,
    ) -> Result<(&Topic, &Partition), AlterPartitionError> {
        let (topic, partition) = self.requested_partition(request)?;
        let (leader_epoch, partition_epoch) = (partition.leader_epoch, partition.partition_epoch);
        if request.leader_epoch > leader_epoch || request.partition_epoch > partition_epoch {
            return Err(AlterPartitionError::NotController);
        }
        if request.leader_epoch < leader_epoch {
            return Err(AlterPartitionError::FencedLeaderEpoch { current: leader_epoch });
        }
        if partition.leader != Some(leader) {
            return Err(AlterPartitionError::InvalidRequest("only the leader can change the ISR"));
        }
        if request.partition_epoch < partition_epoch {
            return Err(AlterPartitionError::InvalidUpdateVersion { current: partition_epoch });
        }
        Ok((topic, partition))
    }

    fn check_isr_eligibility(
        &self,
        id: BrokerId,
        epoch: i64,
        partition: &Partition,
        min_isr: usize,
    ) -> Result<(), &'static str> {
        let is_leader = partition.leader == Some(id);
        let is_in_sync = partition.isr.contains(&id);
        match self.image.broker(id) {
            None => Err("not registered"),
            Some(_) if !is_live(self.image, id) => Err("fenced"),
            // A stopping broker cannot join the ISR. If it is already a member, it leaves once it
            // has applied the leadership change.
            Some(broker) if broker.in_controlled_shutdown && !is_in_sync => Err("shutting down"),
            Some(_) if !is_in_sync && !self.image.may_join_isr(id, partition, min_isr) => {
                Err("degraded")
            }
            Some(broker) if broker.epoch != epoch && !(is_leader && epoch == -1) => {
                Err("registered with a different broker epoch")
            }
            Some(_) => Ok(()),
        }
    }
}

/// Returns the same state with the next partition epoch, which invalidates requests based on the
/// previous one.
fn with_next_partition_epoch(partition: &Partition) -> Partition {
    Partition { partition_epoch: partition.partition_epoch + 1, ..partition.clone() }
}

#[cfg(test)]
#[path = "alter_partition_test.rs"]
mod tests;
