//! Retention, DeleteRecords and partition deletion.

use std::ops::Range;

use engine::log::retain::{self, RemoteRange, RetentionPlan, SegmentInfo};
use engine::{Now, Offset};

use super::PartitionLog;
use crate::job::RemoveJob;
use crate::segment::{Segment, name};

impl PartitionLog {
    /// Applies retention: removes expired segments from the log and advances the log start offset.
    /// Returns `None` if there are no files to delete.
    ///
    /// Run the job on `Pool::Clean` after writing the checkpoints. If
    /// [`Self::has_pending_snapshots`] holds afterwards, flush the log.
    pub fn apply_retention(&mut self, now: Now) -> Option<RemoveJob> {
        if self.is_truncating {
            return None;
        }
        self.is_retention_pending = false;
        let plan = self.plan_retention(self.confirmed_end, now)?;
        if self.compaction_cancelled.is_some() {
            // Wait for the pass instead of cancelling it, or compaction would never finish on a log
            // with frequent expiry. No new pass starts until this method is called again.
            self.is_retention_pending = true;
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
        let (start, snapshotted) = (self.state.start(), self.snapshotted_offset());
        let expired = self.segments.iter().zip(self.segments.iter().skip(1)).take(plan.segments);
        self.delete_oldest_segments(
            expired
                .take_while(|(segment, next)| segment.end <= start || next.base <= snapshotted)
                .count(),
        )
    }

    /// Whether every segment has expired. [`Self::apply_retention`] would then block to create an
    /// empty one.
    pub fn all_segments_expired(&self, now: Now) -> bool {
        self.plan_retention(self.confirmed_end, now)
            .is_some_and(|plan| plan.segments == self.segments.len())
    }

    /// Makes local retention keep the uploaded segments that end after `end`. By default, it keeps none.
    pub fn set_confirmed_end(&mut self, end: Offset) {
        self.confirmed_end = end;
    }

    /// Returns the offsets that retention would delete once their remote copies are confirmed.
    pub fn unconfirmed_range(&self, now: Now) -> Option<Range<Offset>> {
        let from = self.local_start().max(self.confirmed_end);
        if from >= self.remote_end {
            return None;
        }
        let last = &self.segments[self.plan_retention(Offset::MAX, now)?.segments - 1];
        Some(from..last.end.min(self.remote_end)).filter(|range| !range.is_empty())
    }

    fn plan_retention(&self, confirmed_end: Offset, now: Now) -> Option<RetentionPlan> {
        let remote = RemoteRange { end: self.remote_end, newest_ms: self.remote_only_newest_ms() };
        retain::plan(
            &self.segment_summaries(),
            &self.state,
            remote,
            confirmed_end,
            &self.config,
            now.wall_ms,
        )
    }

    /// Returns an upper bound on the timestamps of the records that are only in remote storage.
    fn remote_only_newest_ms(&self) -> i64 {
        let Some(first) = self.segments.front().filter(|it| it.base > self.state.start()) else {
            return i64::MIN;
        };
        match self.deleted_range {
            Some(deleted) if deleted.end == first.base => deleted.newest_ms,
            // After a restart or a reset, it is only known that they were accepted before this
            // segment's records.
            _ if first.size == 0 => i64::MAX,
            _ => first.last_modified_ms.saturating_add(self.config.timestamp_after_max_ms),
        }
    }

    /// Advances the log start offset, at most to the high watermark, and removes the segments below
    /// it. Used for DeleteRecords and to follow the leader's start offset. The caller must write
    /// the checkpoints before acknowledging.
    pub fn advance_start(&mut self, to: Offset) -> Option<RemoveJob> {
        if self.is_truncating || !self.state.advance_start(to) {
            return None;
        }
        self.flush_state.epochs_dirty |= self.epochs.truncate_start(self.state.start());
        if self.compaction_cancelled.is_some() {
            // Retention deletes the segments later.
            return None;
        }
        let start = self.state.start();
        let sealed = self.segments.len().saturating_sub(1);
        let count =
            self.segments.iter().take(sealed).take_while(|segment| segment.end <= start).count();
        self.delete_oldest_segments(count)
    }

    /// Returns a job that renames the log's directory and then deletes it. `unique` distinguishes
    /// the new name from that of an earlier deletion of the same partition.
    pub fn delete(self, unique: u128) -> RemoveJob {
        self.interrupt_compaction();
        let pending_write = self.pooled_write.map(|pooled_write| pooled_write.job);
        let parent = self.dir.parent().map(std::path::Path::to_owned).unwrap_or_default();
        let suffix = format!(".{unique:032x}{}", name::DELETED_DIR);
        let deleted_dir = parent.join(name::dir_with_suffix(&self.partition, &suffix));
        let segments = self.segments.iter().map(|segment| (segment.base, segment.size)).collect();
        RemoveJob {
            disk: self.disk,
            dir: self.dir,
            segments,
            deleted_dir: Some(deleted_dir),
            pending_write,
        }
    }

    pub(super) fn segment_summaries(&self) -> Vec<SegmentInfo> {
        self.segments.iter().map(Segment::summary).collect()
    }

    /// Rolls a new segment at the log end offset, and returns whether that succeeded. Callers retry
    /// later after a failure.
    pub(super) fn try_roll(&mut self, now: Now) -> bool {
        if self.pooled_write.is_some() || self.is_truncating {
            return false;
        }

        let queue = std::mem::take(&mut self.queue);
        let result = self.roll_segment(self.state.end(), &queue, now);
        self.queue = queue;
        if let Err(error) = &result {
            tracing::warn!(partition = %self.partition, %error, "cannot roll a new segment");
        }
        result.is_ok()
    }

    /// Removes the oldest `count` segments from the log, and returns a job that deletes their
    /// files.
    pub(super) fn delete_oldest_segments(&mut self, count: usize) -> Option<RemoveJob> {
        self.flush_state.epochs_dirty |= self.epochs.truncate_start(self.state.start());
        if count == 0 {
            return None;
        }
        let remote_only = self.segments.range(..count).filter(|it| it.end > self.state.start());
        let timestamps = remote_only.map(|segment| segment.summary().newest_ms);
        let newest_ms = timestamps.fold(self.remote_only_newest_ms(), i64::max);
        self.deleted_range =
            self.segments.get(count).map(|next| RemoteRange { end: next.base, newest_ms });
        let removed: Vec<(Offset, u64)> =
            self.segments.drain(..count).map(|segment| (segment.base, segment.size)).collect();
        // Reads of these offsets go to remote storage from here on, including those of followers.
        self.tail.evict_before(self.local_start());
        // A running flush may still hold their files. It then syncs deleted data, which is
        // harmless.
        self.flush_state.dir_dirty = true;
        Some(RemoveJob {
            disk: self.disk.clone(),
            dir: self.dir.clone(),
            segments: removed,
            deleted_dir: None,
            pending_write: None,
        })
    }
}
