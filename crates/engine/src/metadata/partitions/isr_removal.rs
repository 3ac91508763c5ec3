//! Controller decisions about removing live replicas from the ISR, because their broker is shutting
//! down or degraded, or they are being reassigned away.
//!
//! Such a replica may have been the leader a moment ago, and keeps reporting its own high watermark
//! to consumers until it learns of the new leader. It therefore stays in the ISR, where it holds
//! back the new high watermark, until it has applied metadata that has another leader. Its
//! heartbeats report how far it has applied the metadata. The active controller tracks the version
//! at which each removal became due (`broker/cluster/src/controller/pending_isr_removals.rs`).
//!
//! ```text
//! leader ─ leadership moves ─► ISR follower ─ its heartbeat confirms the move ─► out of the ISR
//! ```

use crate::ids::{BrokerId, LeaderEpoch, TopicId};

use super::super::decision::Decision;
use super::super::image::{Partition, Topic};
use super::super::record::Record;
use super::ReplicationControl;
use super::change::{PartitionChangeBuilder, is_live};

/// A replica that leaves the ISR once its broker confirms that another broker leads.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct PendingIsrRemoval {
    pub topic_id: TopicId,
    /// The partition index.
    pub index: i32,
    /// The replica to remove.
    pub broker: BrokerId,
    /// The leader epoch in which another broker leads.
    pub leader_epoch: LeaderEpoch,
}

impl ReplicationControl<'_> {
    /// Returns all pending ISR removals.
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

    /// Applies confirmed removals that are still due and whose leader epoch has not changed. This
    /// completes reassignments. All of a partition's reassigned replicas are removed together,
    /// because one that was removed earlier would rejoin the ISR before the others left.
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
            // A stopping or degraded broker cannot rejoin, so it need not wait for the others.
            let is_inactive = |id: &BrokerId| !self.image.is_active(*id);
            let all_confirmed = to_remove.iter().filter(|id| !is_inactive(id)).all(has_confirmed);
            let mut change = PartitionChangeBuilder::new(
                self.image,
                partition,
                self.topic_settings.min_isr(topic),
            );
            for id in to_remove
                .iter()
                .filter(|id| has_confirmed(id) && (is_inactive(id) || all_confirmed))
            {
                change = change.remove_from_isr(*id);
            }
            let next = change.build();
            records.extend(next.map(|partition| Record::Partition { topic_id, index, partition }));
        }
        Decision { records, reply: () }
    }

    /// Returns the live followers that are due to leave the ISR.
    fn replicas_to_remove(&self, topic: &Topic, partition: &Partition) -> Vec<BrokerId> {
        let Partition { leader: Some(leader), isr, removing, .. } = partition else {
            return Vec::new();
        };
        let is_reassigned_away = |id: &BrokerId| {
            let is_broker_active = |id| self.image.is_active(id);
            // A leader that is being removed hands over first.
            removing.contains(id)
                && !removing.contains(leader)
                && partition
                    .can_complete_reassignment(self.topic_settings.min_isr(topic), is_broker_active)
        };
        let is_stopping = |id: &BrokerId| is_live(self.image, *id) && !self.image.is_running(*id);
        let is_spare = |id: &BrokerId| {
            let stays = |id: &&BrokerId| *id == leader || self.image.is_active(**id);
            self.image.degradation(*id).is_some()
                && isr.iter().filter(stays).count()
                    >= partition.effective_min_isr(self.topic_settings.min_isr(topic))
        };
        let must_leave = |id: &&BrokerId| {
            *id != leader && (is_stopping(id) || is_spare(id) || is_reassigned_away(id))
        };
        isr.iter().filter(must_leave).copied().collect()
    }
}

#[cfg(test)]
#[path = "isr_removal_test.rs"]
mod tests;
