//! Planned leader changes, which wait until the successor has every acknowledged record (ADR 0039).
//!
//! ```text
//! any decision ─ defer_handovers ─► pending ─ the leader confirms ─► complete_handovers
//! ```
//!
//! A change is planned if the old leader is alive and stays in the ISR.

use crate::ids::{BrokerId, TopicId};

use super::super::decision::Decision;
use super::super::image::{Image, Partition};
use super::super::record::Record;
use super::ReplicationControl;
use super::change::{PartitionChangeBuilder, is_live};

/// A planned change of one partition's leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Handover {
    pub topic_id: TopicId,
    /// The partition index.
    pub index: i32,
    /// The current leader.
    pub leader: BrokerId,
    /// The next leader.
    pub successor: BrokerId,
}

/// A handover that the leader is asked to prepare.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HandoverAttempt {
    pub handover: Handover,
    /// The leader's confirmation holds only in this partition epoch.
    pub partition_epoch: i32,
}

impl Handover {
    /// Returns the next attempt, or `None` if the handover is complete or no longer possible.
    pub fn attempt(self, image: &Image) -> Option<HandoverAttempt> {
        let partition = image.topic_by_id(self.topic_id)?.partition(self.index)?;
        let is_possible = partition.leader == Some(self.leader)
            && partition.isr.contains(&self.successor)
            && image.is_active(self.successor);
        is_possible.then_some(HandoverAttempt {
            handover: self,
            partition_epoch: partition.partition_epoch,
        })
    }
}

impl ReplicationControl<'_> {
    /// Takes the planned leader changes out of a decision's records, and returns them. All other
    /// changes to those partitions stay.
    pub fn defer_handovers(&self, records: &mut Vec<Record>) -> Vec<Handover> {
        if !records.iter().any(|record| self.handover_in(record).is_some()) {
            return Vec::new();
        }
        // The same decision may fence a broker.
        let mut after = self.image.clone();
        for record in records.iter().filter(|it| !matches!(it, Record::Partition { .. })) {
            after.apply(record);
        }
        let mut handovers = Vec::new();
        records.retain_mut(|record| {
            let planned = self
                .handover_in(record)
                .filter(|(it, _)| is_live(&after, it.leader) && after.is_active(it.successor));
            let (Some((handover, current)), Record::Partition { partition, .. }) =
                (planned, record)
            else {
                return true;
            };
            handovers.push(handover);
            keep_leader(current, partition)
        });
        handovers
    }

    /// Returns the handover in a record, with the partition's current state.
    fn handover_in(&self, record: &Record) -> Option<(Handover, &Partition)> {
        let Record::Partition { topic_id, index, partition: next } = record else { return None };
        let current = self.image.topic_by_id(*topic_id)?.partition(*index)?;
        let handover = Handover {
            topic_id: *topic_id,
            index: *index,
            leader: current.leader?,
            successor: next.leader?,
        };
        let is_planned = handover.leader != handover.successor
            && next.isr.contains(&handover.leader)
            && !self.image.is_read_only_copy();
        is_planned.then_some((handover, current))
    }

    /// Elects the successors of confirmed attempts. The reply has the handovers that need no further
    /// attempt. Those whose partition has changed since the confirmation need another.
    pub fn complete_handovers(&self, confirmed: &[HandoverAttempt]) -> Decision<Vec<Handover>> {
        let mut decision = Decision::reply_only(Vec::new());
        for attempt in confirmed.iter().filter(|it| it.handover.attempt(self.image) == Some(**it)) {
            let Handover { topic_id, index, successor, .. } = attempt.handover;
            let topic = self.image.topic_by_id(topic_id).expect("an attempt has a topic");
            let current = topic.partition(index).expect("an attempt has a partition");
            let change = PartitionChangeBuilder::new(
                self.image,
                current,
                self.topic_settings.min_isr(topic),
            );
            // A reassignment that removes the successor would pass the leadership on.
            let next =
                change.set_leader(successor).build().filter(|it| it.leader == Some(successor));
            decision.records.extend(next.map(|partition| Record::Partition {
                topic_id,
                index,
                partition,
            }));
            decision.reply.push(attempt.handover);
        }
        decision
    }
}

/// Reverts the change of leader in `next`. Returns whether anything else changes.
fn keep_leader(current: &Partition, next: &mut Partition) -> bool {
    next.leader = current.leader;
    let removes_replica = current.isr.iter().any(|id| !next.isr.contains(id))
        || current.replicas.iter().any(|id| !next.replicas.contains(id));
    if !removes_replica {
        next.leader_epoch = current.leader_epoch;
    }
    Partition { partition_epoch: current.partition_epoch, ..next.clone() } != *current
}

#[cfg(test)]
#[path = "handover_test.rs"]
mod tests;
