//! Controller decisions about partition reassignments (KIP-455), which include changes of the
//! replication factor.
//!
//! ```text
//! replicas 1 2 3, target 2 3 4
//!     → replicas 2 3 4 1   adding 4   removing 1    until 4 is in sync and the target can commit
//!                                                   if 1 leads, the leadership moves
//!                                                   once 1 follows, it leaves the ISR
//!     → replicas 2 3 4
//! ```
//!
//! Canceling a reassignment turns it into one back to the original replicas. Replica 4 is then both
//! `adding` and `removing`.

use std::collections::BTreeSet;

use crate::ids::{BrokerId, TopicPartition};

use super::super::capacity::{Capacities, Room};
use super::super::decision::Decision;
use super::super::image::{Partition, Topic};
use super::super::record::Record;
use super::ReplicationControl;
use super::assignment::validate_assignment;
use super::change::PartitionChangeBuilder;

/// A reassignment request for one partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reassignment {
    /// The topic name.
    pub topic: String,
    /// The partition index.
    pub index: i32,
    /// The target replicas, preferred leader first. `None` cancels the reassignment in progress.
    pub replicas: Option<Vec<i32>>,
}

/// The reason a reassignment was rejected.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ReassignError {
    #[error("the partition does not exist")]
    UnknownPartition,
    #[error("duplicate partition in the request")]
    Duplicate,
    #[error("no reassignment is in progress for the partition")]
    NotInProgress,
    #[error("{0}")]
    InvalidAssignment(String),
    /// Maps to `INVALID_REPLICATION_FACTOR` (KIP-860).
    #[error("the request does not allow changing the replication factor from {current} to {found}")]
    ReplicationFactor {
        /// The current number of replicas.
        current: usize,
        /// The requested number of replicas.
        found: usize,
    },
}

/// One result per partition, in request order.
pub type ReassignReply = Vec<((String, i32), Result<(), ReassignError>)>;

impl ReplicationControl<'_> {
    /// Starts or cancels reassignments.
    pub fn alter_reassignments(
        &self,
        requests: Vec<Reassignment>,
        may_change_replication_factor: bool,
    ) -> Decision<ReassignReply> {
        let unlimited = Capacities::default();
        self.alter_reassignments_within(requests, may_change_replication_factor, &unlimited)
    }

    /// Like [`Self::alter_reassignments`], but rejects a replica that is known not to fit. An
    /// administrator may use all of a broker's capacity.
    pub fn alter_reassignments_within(
        &self,
        requests: Vec<Reassignment>,
        may_change_replication_factor: bool,
        space: &Capacities,
    ) -> Decision<ReassignReply> {
        let mut room = space.room(self.image, 100);
        let mut seen = BTreeSet::new();
        let mut decision = Decision::reply_only(Vec::with_capacity(requests.len()));
        for request in requests {
            let key = (request.topic, request.index);
            let result = match self.image.topic_or_deleted(&key.0) {
                _ if !seen.insert(key.clone()) => Err(ReassignError::Duplicate),
                None => Err(ReassignError::UnknownPartition),
                Some(topic) => self
                    .reassign(topic, request.index, request.replicas, may_change_replication_factor)
                    .and_then(|record| {
                        if let Some(Record::Partition { index, partition, .. }) = &record {
                            let bytes = space.required((topic.id, *index));
                            reserve(&mut room, topic, *index, &partition.replicas, bytes)?;
                        }
                        decision.records.extend(record);
                        Ok(())
                    }),
            };
            decision.reply.push((key, result));
        }
        decision
    }

    fn reassign(
        &self,
        topic: &Topic,
        index: i32,
        replicas: Option<Vec<i32>>,
        may_change_replication_factor: bool,
    ) -> Result<Option<Record>, ReassignError> {
        let partition = topic.partition(index).ok_or(ReassignError::UnknownPartition)?;
        let change =
            PartitionChangeBuilder::new(self.image, partition, self.topic_settings.min_isr(topic));
        let change = match replicas {
            None if !partition.is_reassigning() => return Err(ReassignError::NotInProgress),
            None => begin_reassignment(partition, &original_replicas(partition), change),
            Some(target) => {
                let target = validate_assignment(self.image, &target, target.len())
                    .map_err(ReassignError::InvalidAssignment)?;
                let current = original_replicas(partition).len();
                if target.len() != current && !may_change_replication_factor {
                    let found = target.len();
                    return Err(ReassignError::ReplicationFactor { current, found });
                }
                begin_reassignment(partition, &target, change)
            }
        };
        let next = change.build();
        Ok(next.map(|partition| Record::Partition { topic_id: topic.id, index, partition }))
    }
}

/// Takes `bytes` from the room of each broker in `replicas` that is new to the partition.
fn reserve(
    room: &mut Room,
    topic: &Topic,
    index: i32,
    replicas: &[BrokerId],
    bytes: u64,
) -> Result<(), ReassignError> {
    let current = topic.partition(index).ok_or(ReassignError::UnknownPartition)?;
    let added = replicas.iter().copied().filter(|id| !current.replicas.contains(id));
    if let Some(full) = added.clone().find(|id| !room.fits(*id, bytes)) {
        let refusal = room.refusal(full, TopicPartition::new(topic.name.clone(), index), bytes);
        return Err(ReassignError::InvalidAssignment(format!(
            "{refusal}; hint: expand its volume, or choose another broker"
        )));
    }
    added.for_each(|id| room.take(id, bytes));
    Ok(())
}

/// Returns the replicas from before the current reassignment.
fn original_replicas(partition: &Partition) -> Vec<BrokerId> {
    let replicas = partition.replicas.iter().copied();
    replicas.filter(|id| !partition.adding.contains(id)).collect()
}

/// Adds a reassignment to the `target` replicas to `change`, replacing any that is in progress.
pub(in crate::metadata) fn begin_reassignment<'a>(
    partition: &Partition,
    target: &[BrokerId],
    change: PartitionChangeBuilder<'a>,
) -> PartitionChangeBuilder<'a> {
    let original = original_replicas(partition);
    let is_removed = |id: &BrokerId| !target.contains(id);
    let removing: Vec<BrokerId> = partition.replicas.iter().copied().filter(is_removed).collect();
    let replicas: Vec<BrokerId> = target.iter().chain(&removing).copied().collect();
    let is_new = |id: &BrokerId| !original.contains(id);
    let adding = replicas.iter().copied().filter(is_new).collect();
    change.set_replicas(replicas, adding, removing)
}

#[cfg(test)]
#[path = "reassign_test.rs"]
mod tests;
