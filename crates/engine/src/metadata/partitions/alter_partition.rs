//! Decisions about in-sync replicas, as leaders propose them (KIP-497, KIP-841, KIP-903).
//!
//! Everything is compared before anything is set: the leader's registration, the leader epoch, the
//! partition epoch, and of every replica proposed the registration under which the leader knew it. So a
//! request of a leader that was replaced, one that was overtaken by another change, and one that names a
//! replica which meanwhile started anew with other logs, all change nothing.

use std::collections::BTreeMap;

use crate::ids::{BrokerId, LeaderEpoch, TopicId};

use super::super::brokers::UnknownBroker;
use super::super::controller::{Controller, Decision};
use super::super::image::{Partition, Topic};
use super::super::record::Record;
use super::change::{PartitionChangeBuilder, is_live};

/// A leader says who is in sync with it.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct AlterPartition {
    /// The topic.
    pub topic_id: TopicId,
    /// The partition's index.
    pub index: i32,
    /// The epoch under which the asker leads.
    pub leader_epoch: LeaderEpoch,
    /// The state that the asker knows.
    pub partition_epoch: i32,
    /// Who shall be in sync, each with its broker epoch; -1 is for the asker itself. Nobody: the asker, a
    /// replica, says that its own log is damaged.
    pub isr: Vec<(BrokerId, i64)>,
}

impl AlterPartition {
    /// The partition epoch that a replica names whose damaged log cannot even be opened. Other damaged ones can still
    /// be read for the most part; a controller of an older version takes this one for such a log.
    pub const UNREADABLE: i32 = -1;
    /// The partition epoch that a starting replica names if its log ends below its own high watermark.
    pub const SHORTENED: i32 = -2;
}

/// Why the in-sync replicas stay as they are, or why the asker does not lead them any more.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AlterPartitionError {
    /// UNKNOWN_TOPIC_ID.
    #[error("unknown topic id")]
    UnknownTopicId,
    /// UNKNOWN_TOPIC_OR_PARTITION.
    #[error("the partition does not exist")]
    UnknownPartition,
    /// NOT_CONTROLLER: the asker knows what this controller does not.
    #[error("the request has a newer leader or partition epoch than this controller")]
    NotController,
    /// FENCED_LEADER_EPOCH.
    #[error("stale leader epoch: the current epoch is {current}")]
    FencedLeaderEpoch {
        /// The current one.
        current: LeaderEpoch,
    },
    /// INVALID_UPDATE_VERSION.
    #[error("stale partition epoch: the current epoch is {current}")]
    InvalidUpdateVersion {
        /// The current one.
        current: i32,
    },
    /// INVALID_REQUEST.
    #[error("{0}")]
    InvalidRequest(&'static str),
    /// INELIGIBLE_REPLICA.
    #[error("broker {id} is not eligible for the ISR: it is {reason}")]
    IneligibleReplica {
        /// The replica.
        id: BrokerId,
        /// What it is.
        reason: &'static str,
    },
    /// NEW_LEADER_ELECTED: the change was made, and somebody else leads: the asker's replica is moved away.
    #[error("a new leader was elected")]
    NewLeaderElected,
}

impl AlterPartitionError {
    /// Whether the change was made all the same.
    pub fn was_applied(&self) -> bool {
        matches!(self, Self::NewLeaderElected)
    }
}

/// One result per partition: its state after the change.
pub type AlterPartitionReply = Vec<((TopicId, i32), Result<Partition, AlterPartitionError>)>;

impl Controller<'_> {
    /// Changes in-sync replicas. A proposal of those that are in sync already is a change too: by the new
    /// partition epoch, whatever was proposed before and is still under way is void.
    ///
    /// # Errors
    /// STALE_BROKER_EPOCH: the asker has registered anew.
    pub fn alter_partitions(
        &self,
        leader: BrokerId,
        broker_epoch: i64,
        requests: Vec<AlterPartition>,
    ) -> Decision<Result<AlterPartitionReply, UnknownBroker>> {
        if let Err(error) = self.registered_broker(leader, broker_epoch) {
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
        for (id, epoch) in request.isr {
            self.check_isr_eligibility(id, epoch, id == leader, partition.isr.contains(&id))
                .map_err(|reason| AlterPartitionError::IneligibleReplica { id, reason })?;
        }
        let change =
            PartitionChangeBuilder::new(self.image, partition, self.min_isr(topic)).set_isr(ids);
        Ok(change.build().unwrap_or_else(|| with_next_partition_epoch(partition)))
    }

    /// The asker's log is damaged: as after the crash of a machine it has no standing any more, unless nobody
    /// else has. A leader gives up in two steps, for the reason that [`super::departures`] tells: here somebody else
    /// is given the leadership; when it knows of that, which its next request says by the epoch, it gives up the rest.
    ///
    /// One that cannot be read tells nobody anything, and is as good as a lost disk: it would lead for ever and serve
    /// nothing.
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
        let change = PartitionChangeBuilder::new(self.image, partition, self.min_isr(topic));
        let is_unreadable = request.partition_epoch == AlterPartition::UNREADABLE;
        let is_last_isr_member =
            partition.leader.is_none() && partition.isr == [id] && partition.elr.is_empty();
        if is_last_isr_member
            && request.partition_epoch == AlterPartition::SHORTENED
            && self.image.has_unclean_recovery()
        {
            // An unclean recovery looks for a better log, and records what is lost.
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

    /// The partition, if the asker knows it as it is.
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
        is_leader: bool,
        is_in_sync: bool,
    ) -> Result<(), &'static str> {
        match self.image.broker(id) {
            None => Err("not registered"),
            Some(_) if !is_live(self.image, id) => Err("fenced"),
            // It does not join any more; who is in sync leaves when it has heard who leads.
            Some(broker) if broker.in_controlled_shutdown && !is_in_sync => Err("shutting down"),
            Some(broker) if broker.epoch != epoch && !(is_leader && epoch == -1) => {
                Err("registered with a different broker epoch")
            }
            Some(_) => Ok(()),
        }
    }
}

/// As it is, and yet another state: what was asked before about the one before is void.
fn with_next_partition_epoch(partition: &Partition) -> Partition {
    Partition { partition_epoch: partition.partition_epoch + 1, ..partition.clone() }
}

#[cfg(test)]
#[path = "alter_partition_test.rs"]
mod tests;
