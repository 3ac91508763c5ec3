//! Tracks a corrupt batch until it is fetched again from another replica, or deleted.

use engine::Offset;
use engine::replication::replica::Event;

use super::Partition;

impl Partition {
    /// A read has met a damaged batch in the segment that begins at `from`. Other replicas have it: all from
    /// there on is to be copied again. The only replica keeps what it has.
    pub(crate) fn mark_corrupt(&mut self, from: Offset) -> bool {
        self.corrupt_segment = self
            .corrupt_segment
            .max(Some(from))
            .filter(|_| self.settings.partition_state.replicas.len() == 1);
        if !self.is_attached() || self.settings.partition_state.replicas.len() == 1 {
            return false;
        }
        self.step(Event::CorruptionFound(from));
        true
    }

    /// From where on records claim a later leader epoch than the present one, if any do. That epoch has rotted: no
    /// checksum covers it, and a start has believed it. A leader that does not know it takes such a log for a part of
    /// its own, and what it sends then seems to be older.
    pub(super) fn future_epoch_offset(&self) -> Option<Offset> {
        let (_, end) = self.log.end_offset_for_epoch(self.settings.partition_state.leader_epoch)?;
        (end < self.log.state().end()).then_some(end)
    }

    /// Whether there is something to copy again.
    pub(crate) fn needs_refetch(&self) -> bool {
        self.replica.corrupt_from().is_some()
    }

    /// Whether a read found a corrupt batch that has been neither replaced nor deleted since.
    pub(crate) fn has_corrupt_batch(&self) -> bool {
        self.needs_refetch()
            || self.corrupt_segment.is_some_and(|base| self.log.has_segment_at(base))
    }

    /// Whether the controller is to be asked to take this replica's standing away. A leader keeps it while
    /// nobody is in sync who could lead.
    pub(crate) fn should_resign(&self) -> bool {
        let partition_state = &self.settings.partition_state;
        partition_state.relies_on(self.settings.broker_id)
            && (partition_state.leader != Some(self.settings.broker_id)
                || partition_state.isr.len() > 1)
    }

    /// Has what is damaged and all behind it cut off, if nobody counts on it any more; says whether.
    pub(crate) fn plan_corruption_truncation(&mut self) -> bool {
        if self.jobs.is_flushing || self.planned_truncation().is_some() {
            return false;
        }
        self.step(Event::DiscardCorruption);
        let Some(plan) = self.planned_truncation() else { return false };
        tracing::warn!(
            partition = %self.name(),
            from = plan.to,
            "truncating a corrupt log to refetch it from the leader"
        );
        true
    }
}
