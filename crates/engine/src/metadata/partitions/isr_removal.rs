//! Decisions about who leaves the in-sync replicas while it lives: because it is about to stop, or its replica is moved
//! away.
//!
//! Whoever goes may have led a moment before, and tell its readers its own watermark until it hears that another leads. So
//! it stays in sync, and the new watermark waits for it, until it has obeyed metadata in which another leads. It says how far
//! it is in its heartbeats; who notes since which version a departure is due is the active controller
//! (`broker/src/controller/pending_isr_removals.rs`).
//!
//! ```text
//! it leads ─ somebody else is given the leadership ─► it is in sync ─ its heartbeat: that was obeyed ─► it has left
//! ```

use crate::ids::{BrokerId, LeaderEpoch, TopicId};

use super::super::controller::{Controller, Decision};
use super::super::image::{Partition, Topic};
use super::super::record::Record;
use super::change::{PartitionChangeBuilder, is_active, is_live};

/// A replica that goes once its broker has obeyed that somebody else leads.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct PendingIsrRemoval {
    /// The topic.
    pub topic_id: TopicId,
    /// The partition's index.
    pub index: i32,
    /// Who goes.
    pub broker: BrokerId,
    /// The epoch in which somebody else leads.
    pub leader_epoch: LeaderEpoch,
}

impl Controller<'_> {
    /// All departures that are due.
    pub fn pending_isr_removals(&self) -> Vec<PendingIsrRemoval> {
        let mut removals = Vec::new();
        for topic in self.image.topics() {
            for (index, partition) in (0..).zip(&topic.partitions) {
                let leader_epoch = partition.leader_epoch;
                let removal_of =
                    |broker| PendingIsrRemoval { topic_id: topic.id, index, broker, leader_epoch };
                removals
                    .extend(self.replicas_to_remove(topic, partition).into_iter().map(removal_of));
            }
        }
        removals
    }

    /// Takes these out of the in-sync replicas, where they still are to go and nobody else leads meanwhile. Moves end
    /// by it: all replicas of a partition that are moved away go at once, for one that went before the others would be in
    /// sync again before they went.
    pub fn remove_from_isr(&self, removals: &[PendingIsrRemoval]) -> Decision<()> {
        let mut records = Vec::new();
        for partition_removals in
            removals.chunk_by(|a, b| (a.topic_id, a.index) == (b.topic_id, b.index))
        {
            let PendingIsrRemoval { topic_id, index, leader_epoch, .. } = partition_removals[0];
            let Some(topic) = self.image.topic_by_id(topic_id) else { continue };
            let Some(partition) = topic.partition(index) else { continue };
            if partition.leader_epoch != leader_epoch {
                continue;
            }
            let has_confirmed =
                |id: &BrokerId| partition_removals.iter().any(|it| it.broker == *id);
            let to_remove = self.replicas_to_remove(topic, partition);
            let is_stopping = |id: &BrokerId| !is_active(self.image, *id);
            let all_confirmed = to_remove.iter().filter(|id| !is_stopping(id)).all(has_confirmed);
            let mut change =
                PartitionChangeBuilder::new(self.image, partition, self.min_isr(topic));
            for id in to_remove
                .iter()
                .filter(|id| has_confirmed(id) && (is_stopping(id) || all_confirmed))
            {
                change = change.remove_from_isr(*id);
            }
            let next = change.build();
            records.extend(next.map(|partition| Record::Partition { topic_id, index, partition }));
        }
        Decision { records, reply: () }
    }

    /// Who is in sync and goes, although it lives.
    fn replicas_to_remove(&self, topic: &Topic, partition: &Partition) -> Vec<BrokerId> {
        let Partition { leader: Some(leader), isr, removing, .. } = partition else {
            return Vec::new();
        };
        let is_reassigned_away = |id: &BrokerId| {
            let is_broker_active = |id| is_active(self.image, id);
            removing.contains(id)
                && partition.can_complete_reassignment(self.min_isr(topic), is_broker_active)
        };
        let is_stopping = |id: &BrokerId| is_live(self.image, *id) && !is_active(self.image, *id);
        let must_leave =
            |id: &&BrokerId| *id != leader && (is_stopping(id) || is_reassigned_away(id));
        isr.iter().filter(must_leave).copied().collect()
    }
}

#[cfg(test)]
#[path = "isr_removal_test.rs"]
mod tests;
