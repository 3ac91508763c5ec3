//! How much of a log is durable, and whether a flush or a truncation is running.

use std::ops::Range;

use engine::Offset;
use engine::log::durable::{DurableOffsets, SyncPoint};

use crate::journal::DurableBy;

/// The durable part of a log.
///
/// The recovery point is at most the flushed offset, which is at most the log end offset. A truncation never overlaps
/// with a flush, which would persist state for the truncated records.
#[derive(Clone, Copy)]
pub struct FlushProgress {
    /// The offset below which the segments are synced, with all that recovery would otherwise rebuild.
    recovery_point: Offset,
    durable: DurableOffsets,
    /// The log end offset.
    end: Offset,
    running: Option<Job>,
}

/// A job that excludes the other kind, and a second one of its own.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Job {
    Flush,
    Truncation,
}

impl FlushProgress {
    pub(crate) fn new(recovery_point: Offset, end: Offset) -> Self {
        let durable = DurableOffsets::new(recovery_point, end);
        let progress = Self { recovery_point, durable, end, running: None };
        progress.assert_invariants();
        progress
    }

    fn assert_invariants(&self) {
        assert!(self.recovery_point <= self.durable.offset(), "synced records are durable");
        assert!(self.durable.offset() <= self.end, "only written records are durable");
    }

    /// Returns the offset below which all records survive a power loss.
    pub fn flushed_offset(&self) -> Offset {
        self.durable.offset()
    }

    pub(crate) fn recovery_point(&self) -> Offset {
        self.recovery_point
    }

    /// Whether some records are not synced in their segments.
    pub(crate) fn has_unsynced_records(&self) -> bool {
        self.recovery_point < self.end
    }

    /// Whether a sync of the journal is not enough to make the log durable.
    pub fn has_bypassed_journal(&self) -> bool {
        self.durable.has_bypassed_journal()
    }

    /// Whether the log gets less than `bytes_max` between two syncs, even with an append of `bytes`.
    pub(crate) fn is_small_append(&self, bytes: usize, bytes_max: usize) -> bool {
        bytes > 0 && self.durable.is_small(bytes, bytes_max)
    }

    /// Returns how much the log currently gets between two syncs.
    pub fn bytes_per_sync(&self) -> usize {
        self.durable.bytes_per_sync()
    }

    pub(crate) fn on_append(&mut self, end: Offset, bytes: usize, durable_by: DurableBy) {
        assert!(end >= self.end, "appending does not shorten a log");
        self.end = end;
        self.durable.on_append(end, bytes, durable_by == DurableBy::Journal);
    }

    /// Whether some records wait for a sync of the journal.
    pub fn needs_journal_sync(&self) -> bool {
        self.durable.needs_journal_sync(self.end)
    }

    /// Call this before [`crate::journal::Journal::sync`], and pass the result to [`Self::complete_journal_sync`] after it.
    pub fn journal_sync_point(&self) -> SyncPoint {
        self.durable.sync_point(self.end)
    }

    /// Advances [`Self::flushed_offset`] after a sync of the journal.
    pub fn complete_journal_sync(&mut self, point: SyncPoint) {
        self.durable.count_sync();
        self.durable.on_journal_synced(point);
        self.assert_invariants();
    }

    /// Whether a flush job was started and its result has not been applied yet.
    pub(crate) fn is_flushing(&self) -> bool {
        self.running == Some(Job::Flush)
    }

    /// Whether a truncation job was started and its result has not been applied yet.
    pub fn is_truncating(&self) -> bool {
        self.running == Some(Job::Truncation)
    }

    /// Begins a flush of all records. Only the last flush of a log may abandon a truncation.
    pub(crate) fn begin_flush(&mut self) {
        assert!(!self.is_flushing(), "one flush runs at a time");
        self.running = Some(Job::Flush);
        self.durable.count_sync();
    }

    /// Begins a sync of the records that are not synced in their segments, and returns their offsets.
    pub(crate) fn begin_record_sync(&mut self) -> Range<Offset> {
        self.durable.count_sync();
        self.durable.segments_offset()..self.end
    }

    /// Advances [`Self::flushed_offset`], but not the recovery point, after [`crate::SyncJob::run`].
    pub fn complete_record_sync(&mut self, end: Offset) {
        assert!(!self.is_truncating(), "a truncation waits for the sync");
        self.durable.on_flushed(end);
        self.assert_invariants();
    }

    /// Ends a flush that has covered the records below `end`.
    pub(crate) fn complete_flush(&mut self, end: Offset) {
        assert!(self.is_flushing(), "a receipt comes from the running flush");
        self.running = None;
        self.recovery_point = self.recovery_point.max(end);
        self.durable.on_flushed(self.recovery_point);
        self.assert_invariants();
    }

    /// Begins a truncation, and returns the copy that its job updates. That copy then replaces this one.
    pub(crate) fn begin_truncation(&mut self) -> Self {
        assert_eq!(self.running, None, "a truncation waits for flushes and other truncations");
        let copy = *self;
        self.running = Some(Job::Truncation);
        copy
    }

    /// Records that the records from `end` on were removed.
    pub(crate) fn on_truncated(&mut self, end: Offset) {
        self.restart_at(self.recovery_point.min(end), end);
    }

    /// Records that the log continues at `end` without any local record.
    pub(crate) fn on_reset(&mut self, end: Offset) {
        self.restart_at(end, end);
    }

    fn restart_at(&mut self, recovery_point: Offset, end: Offset) {
        self.recovery_point = recovery_point;
        self.end = end;
        self.durable.on_truncated(recovery_point, end);
        self.assert_invariants();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn journal_sync_advances_the_flushed_offset_but_not_the_recovery_point() {
        let mut progress = FlushProgress::new(10, 10);
        progress.on_append(20, 100, DurableBy::Journal);
        let point = progress.journal_sync_point();
        progress.on_append(30, 100, DurableBy::Journal);
        progress.complete_journal_sync(point);
        assert_eq!((progress.recovery_point(), progress.flushed_offset()), (10, 20));
        assert!(progress.needs_journal_sync());
    }

    #[test]
    fn truncation_takes_effect_with_its_copy() {
        let mut progress = FlushProgress::new(30, 40);
        let mut copy = progress.begin_truncation();
        copy.on_truncated(20);
        assert!(progress.is_truncating() && progress.flushed_offset() == 30);
        assert!(!copy.is_truncating());
        assert_eq!((copy.recovery_point(), copy.flushed_offset()), (20, 20));
    }

    #[test]
    #[should_panic(expected = "a truncation waits for flushes")]
    fn truncation_cannot_begin_during_a_flush() {
        let mut progress = FlushProgress::new(0, 10);
        progress.begin_flush();
        progress.begin_truncation();
    }
}
