//! Retention, freeing the space of uploaded segments, DeleteRecords and partition deletion.

use std::ops::Range;

use engine::log::retain::{self, RetentionPlan};
use engine::{Now, Offset};

use super::PartitionLog;
use crate::job::RemoveJob;

impl PartitionLog {
    /// Applies retention: removes expired segments from the log and advances the log start offset.
    /// Returns `None` if there are no files to delete.
    ///
    /// Run the job on `Pool::Clean` after writing the checkpoints. If
    /// [`super::ProducerState::has_pending_snapshots`] holds afterwards, flush the log.
    pub fn apply_retention(&mut self, now: Now) -> Option<RemoveJob> {
        if self.flush_progress.is_truncating() {
            return None;
        }
        self.compaction.withdraw_deletion();
        let plan = self.plan_retention(self.tiering.confirmed_end(), now)?;
        if !self.compaction.request_deletion() {
            // Wait for the pass instead of cancelling it, or compaction would never finish on a log
            // with frequent expiry. No new pass starts until this method is called again.
            return None;
        }
        // If all segments have expired, roll an empty one to preserve the log end offset.
        if plan.segments == self.segments.len() && !self.try_roll(now) {
            return None;
        }
        self.state.advance_start(plan.start);
        // An uploaded segment is still part of the log, so delete it only once the producer
        // snapshot at the next segment's base is on disk. After a restart, only that snapshot
        // describes its producers; without it, a retried batch would be appended twice.
        let (start, snapshotted) = (self.state.start(), self.producers.snapshotted_offset());
        let expired = self.segments.closed().take(plan.segments);
        let count = expired
            .take_while(|(segment, next)| segment.end <= start || next.base <= snapshotted)
            .count();
        self.delete_oldest_segments(count)
    }

    /// Whether every segment has expired. [`Self::apply_retention`] would then block to create an
    /// empty one.
    pub fn all_segments_expired(&self, now: Now) -> bool {
        self.plan_retention(self.tiering.confirmed_end(), now)
            .is_some_and(|plan| plan.segments == self.segments.len())
    }

    /// Returns the offsets that retention would delete once their remote copies are confirmed.
    pub fn unconfirmed_range(&self, now: Now) -> Option<Range<Offset>> {
        let from = self.local_start().max(self.tiering.confirmed_end());
        if from >= self.tiering.remote_end() {
            return None;
        }
        let last = &self.segments.all()[self.plan_retention(Offset::MAX, now)?.segments - 1];
        Some(from..last.end.min(self.tiering.remote_end())).filter(|range| !range.is_empty())
    }

    fn plan_retention(&self, confirmed_end: Offset, now: Now) -> Option<RetentionPlan> {
        let remote = self.tiering.remote_range(&self.segments, &self.config, self.state.start());
        retain::plan(
            &self.segments.summaries(),
            &self.state,
            remote,
            confirmed_end,
            &self.config,
            now.wall_ms,
        )
    }

    /// Advances the log start offset, at most to the high watermark, and removes the segments below
    /// it. Used for DeleteRecords and to follow the leader's start offset. The caller must write
    /// the checkpoints before acknowledging.
    pub fn advance_start(&mut self, to: Offset) -> Option<RemoveJob> {
        if self.flush_progress.is_truncating() || !self.state.advance_start(to) {
            return None;
        }
        self.epochs.truncate_start(self.state.start());
        if self.compaction.is_running() {
            // Retention deletes the segments later.
            return None;
        }
        let start = self.state.start();
        let count = self.segments.closed().take_while(|(segment, _)| segment.end <= start).count();
        self.delete_oldest_segments(count)
    }

    /// Removes the uploaded segments that end at or below `to`. The log start offset stays. If a
    /// compaction pass is running, this only interrupts it, and must be called again.
    pub fn delete_uploaded(&mut self, to: Offset) -> Option<RemoveJob> {
        let uploaded = self.segments.all().range(..self.uploads().uploaded_segment_count());
        let count = uploaded.take_while(|segment| segment.end <= to).count();
        if count == 0 {
            return None;
        }
        if !self.compaction.request_deletion() {
            self.compaction.interrupt();
            return None;
        }
        self.delete_oldest_segments(count)
    }

    /// Removes the oldest `count` segments from the log, and returns a job that deletes their
    /// files.
    fn delete_oldest_segments(&mut self, count: usize) -> Option<RemoveJob> {
        assert!(!self.compaction.is_running(), "no segment is deleted during a compaction pass");
        let start = self.state.start();
        self.epochs.truncate_start(start);
        if count == 0 {
            return None;
        }
        self.tiering.before_local_deletion(&self.segments, count, &self.config, start);
        let job = self.segments.remove_oldest(count);
        // Reads of these offsets go to remote storage from here on, including those of followers.
        self.tail.evict_before(self.local_start());
        Some(job)
    }

    /// Returns a job that renames the log's directory and then deletes it. `unique` distinguishes
    /// the new name from that of an earlier deletion of the same partition.
    pub fn delete(mut self, unique: u128) -> RemoveJob {
        self.compaction.interrupt();
        let pending_write = self.queue.take_pooled_write().map(|pooled_write| pooled_write.job);
        self.segments.remove_dir(unique, pending_write)
    }
}
