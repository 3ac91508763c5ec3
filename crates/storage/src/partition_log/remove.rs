//! The start goes forward: retention, DeleteRecords, and the end of a partition.

use engine::log::retain::{self, SegmentInfo};
use engine::{Now, Offset};

use super::PartitionLog;
use crate::job::RemoveJob;
use crate::segment::{Segment, name};

impl PartitionLog {
    /// Plans retention and lets go of segments that are due; the start moves. `None` if none is. Run the
    /// job on `Pool::Clean`, after the checkpoints were written. Flush the log if it [`Self::owes_snapshots`] then.
    pub fn apply_retention(&mut self, now: Now) -> Option<RemoveJob> {
        if self.is_truncating {
            return None;
        }
        self.is_retention_pending = false;
        let (summaries, remote_end) = (self.segment_summaries(), self.remote_end);
        let plan = retain::plan(&summaries, &self.state, remote_end, &self.config, now.wall_ms)?;
        if self.compaction_cancelled.is_some() {
            // Where records expire more often than a pass takes, none would come to its end if it gave way. None begins until
            // this was asked again.
            self.is_retention_pending = true;
            return None;
        }
        // If all are due, an empty one keeps the log's end.
        if plan.segments == self.segments.len() && !self.try_roll(now) {
            return None;
        }
        self.state.advance_start(plan.start);
        // What is in the bucket is still in the log. After a start nothing tells who wrote it but the snapshot where the next
        // segment begins: without that, a batch that is sent again would be taken for new.
        let (start, snapshotted) = (self.state.start(), self.snapshotted_offset());
        let expired = self.segments.iter().zip(self.segments.iter().skip(1)).take(plan.segments);
        self.delete_oldest_segments(
            expired
                .take_while(|(segment, next)| segment.end <= start || next.base <= snapshotted)
                .count(),
        )
    }

    /// Whether every segment has expired. [`Self::retain`] would then block to create an empty one.
    pub fn all_segments_expired(&self, now: Now) -> bool {
        retain::plan(
            &self.segment_summaries(),
            &self.state,
            self.remote_end,
            &self.config,
            now.wall_ms,
        )
        .is_some_and(|plan| plan.segments == self.segments.len())
    }

    /// Moves the start forward (DeleteRecords, or the leader's start), at most to the high watermark, and
    /// lets go of segments below it. Write the checkpoints before you acknowledge it.
    pub fn advance_start(&mut self, to: Offset) -> Option<RemoveJob> {
        if self.is_truncating || !self.state.advance_start(to) {
            return None;
        }
        self.flush_state.epochs_dirty |= self.epochs.truncate_start(self.state.start());
        if self.compaction_cancelled.is_some() {
            // Retention lets go of them later.
            return None;
        }
        let start = self.state.start();
        let sealed = self.segments.len().saturating_sub(1);
        let count =
            self.segments.iter().take(sealed).take_while(|segment| segment.end <= start).count();
        self.delete_oldest_segments(count)
    }

    /// Makes the folder unreachable under its name, and removes it. `unique` tells it from an earlier
    /// deletion of the same name.
    pub fn delete(self, unique: u128) -> RemoveJob {
        self.interrupt_compaction();
        let pending_write = self.staged.map(|staged| staged.job);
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

    /// Begins a segment behind all that was written; says whether that worked. If not, it is tried again.
    pub(super) fn try_roll(&mut self, now: Now) -> bool {
        if self.staged.is_some() || self.is_truncating {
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

    /// Lets go of the oldest `count` segments.
    fn delete_oldest_segments(&mut self, count: usize) -> Option<RemoveJob> {
        self.flush_state.epochs_dirty |= self.epochs.truncate_start(self.state.start());
        if count == 0 {
            return None;
        }
        let removed: Vec<(Offset, u64)> =
            self.segments.drain(..count).map(|segment| (segment.base, segment.size)).collect();
        // What is left of them in the bucket is read there, by followers too.
        self.tail.evict_before(self.local_start());
        // A flush in flight may hold their files: it syncs what nobody needs, and does no harm.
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
