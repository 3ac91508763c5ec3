//! A log's use of the [journal](crate::journal): which appends go through it, and what makes them durable.

use engine::Offset;
use engine::log::durable::SyncPoint;

use super::PartitionLog;
use crate::journal::{APPEND_BYTES_MAX, SegmentId};

/// A log is flushed once this much is only durable in the journal. A larger flush would delay the journal's syncs.
const WRITEBACK_BYTES: u64 = 1 << 20;

impl PartitionLog {
    /// Lets appends go through the journal while the log gets less than `bytes` between two syncs.
    pub fn set_journal_limit(&mut self, bytes: usize) {
        self.journal_bytes_max = bytes.min(APPEND_BYTES_MAX);
    }

    /// Returns the segment to name in the journal, if an append of `bytes` at `position` should go through it.
    pub(super) fn journal_target(
        &self,
        base: Offset,
        position: u64,
        bytes: usize,
    ) -> Option<SegmentId> {
        // A replay can create a log's first segment. A roll needs a flush, for its producer snapshot and for the final
        // length of the previous segment.
        let follows_roll = self.segments.front().is_some_and(|first| first.base < base)
            || self.has_pending_snapshots();
        let continues_log = position > 0
            || (base == self.state.end() && !self.durable.needs_flush() && !follows_roll);
        let is_small = bytes > 0 && self.durable.is_small(bytes, self.journal_bytes_max);
        (self.journal.is_enabled() && continues_log && is_small).then(|| SegmentId {
            topic_id: self.topic_id,
            partition: self.partition.clone(),
            base,
            synced_bytes: self
                .segments
                .back()
                .filter(|it| it.base == base)
                .map_or(0, |it| it.flushed_size),
        })
    }

    /// Whether some records wait for a sync of the journal.
    pub fn needs_journal_sync(&self) -> bool {
        self.durable.needs_journal_sync(self.state.end())
    }

    /// Call this before [`crate::journal::Journal::sync`], and pass the result to [`Self::complete_journal_sync`] after it.
    pub fn begin_journal_sync(&mut self) -> SyncPoint {
        self.durable.begin_sync(self.state.end())
    }

    /// Advances [`Self::flushed_offset`] after a sync of the journal.
    pub fn complete_journal_sync(&mut self, point: SyncPoint) {
        self.durable.on_journal_synced(point);
        assert!(self.durable.offset() <= self.state.end(), "only written records are durable");
    }

    /// Whether some records have bypassed the journal, or enough have gone through it to be worth a flush.
    pub fn needs_flush(&self) -> bool {
        self.durable.needs_flush()
            || self
                .segments
                .back()
                .is_some_and(|active| active.size >= active.flushed_size + WRITEBACK_BYTES)
    }

    /// Whether the next flush is needed only to free space in the journal. Uploads, compaction and retention wait for
    /// the flush after a roll or a deletion.
    pub fn can_defer_flush(&self) -> bool {
        self.recovery_point < self.state.end()
            && !self.needs_flush()
            && !self.flush_state.dir_dirty
            && !self.has_pending_snapshots()
    }
}
