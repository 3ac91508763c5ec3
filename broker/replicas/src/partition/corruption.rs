//! Tracks a corrupt batch until it is fetched again from another replica, or deleted.

use engine::Offset;
use engine::replication::replica::Event;

use super::Partition;

impl Partition {
    /// Records a corrupt batch in the segment with base offset `from`. Returns whether the log will
    /// be refetched from that offset. A partition's only replica keeps its log.
    pub(crate) fn mark_corrupt(&mut self, from: Offset) -> bool {
        self.corrupt_segment = if self.settings.partition_state.replicas.len() == 1 {
            self.corrupt_segment.max(Some(from))
        } else {
            None
        };
        if !self.is_attached() || self.settings.partition_state.replicas.len() == 1 {
            return false;
        }
        self.step(Event::CorruptionFound(from));
        true
    }

    /// Records that a segment lacks a file. The log is not truncated and replicated again: whoever deleted the file may
    /// have done so on every replica, and none of them could then fetch the intact records after it.
    pub(crate) fn mark_missing(&mut self, base: Offset) {
        self.corrupt_segment = self.corrupt_segment.max(Some(base));
    }

    /// Returns the offset from which records have a leader epoch greater than the current one, if
    /// any do.
    ///
    /// Such an epoch is corrupt. The batch checksum does not cover the epoch, so log recovery
    /// accepted it. The leader does not know that epoch, and treats this log as a prefix of its
    /// own. The leader's batches then appear to be from an older epoch, and replication stalls.
    pub(super) fn future_epoch_offset(&self) -> Option<Offset> {
        let (_, end) = self.log.end_offset_for_epoch(self.settings.partition_state.leader_epoch)?;
        (end < self.log.state().end()).then_some(end)
    }

    /// Whether a read found a corrupt batch that has been neither replaced nor deleted since.
    pub fn has_corrupt_batch(&self) -> bool {
        self.role.needs_refetch()
            || self.corrupt_segment.is_some_and(|base| self.log.has_segment_at(base))
    }

    /// Plans a truncation at the corrupt segment, once this follower is no longer an election
    /// candidate. Returns whether it was planned.
    pub fn plan_corruption_truncation(&mut self) -> bool {
        if self.jobs.is_flushing() || self.role.planned_truncation().is_some() {
            return false;
        }
        self.step(Event::DiscardCorruption);
        let Some(plan) = self.role.planned_truncation() else { return false };
        tracing::warn!(
            partition = %self.name(),
            from = plan.to,
            "truncating a corrupt log to refetch it from the leader"
        );
        true
    }
}
