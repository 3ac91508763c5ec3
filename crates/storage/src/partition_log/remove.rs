//! The start goes forward: retention, DeleteRecords, and the end of a partition.

use engine::log::retain::{self, SegmentFacts};
use engine::{Now, Offset};

use super::PartitionLog;
use crate::job::RemoveJob;
use crate::segment::{Segment, name};

impl PartitionLog {
    /// Plans retention and lets go of segments that are due; the start moves. `None` if none is. Run the
    /// job on `Pool::Clean`, after the checkpoints were written. Flush the log if it [`Self::owes_snapshots`] then.
    pub fn retain(&mut self, now: Now) -> Option<RemoveJob> {
        if self.is_truncating {
            return None;
        }
        self.is_due = false;
        let (facts, copied) = (self.facts(), self.tiered);
        let plan = retain::plan(&facts, &self.state, copied, &self.config, now.wall_ms)?;
        if self.compaction.is_some() {
            // Where records expire more often than a pass takes, none would come to its end if it gave way. None begins until
            // this was asked again.
            self.is_due = true;
            return None;
        }
        // If all are due, an empty one keeps the log's end.
        if plan.segments == self.segments.len() && !self.begin_next_segment(now) {
            return None;
        }
        self.state.advance_start(plan.start);
        // What is in the bucket is still in the log. After a start nothing tells who wrote it but the snapshot where the next
        // segment begins: without that, a batch that is sent again would be taken for new.
        let (start, noted) = (self.state.start(), self.noted_offset());
        let due = self.segments.iter().zip(self.segments.iter().skip(1)).take(plan.segments);
        self.let_go(due.take_while(|(one, next)| one.end <= start || next.base <= noted).count())
    }

    /// Whether every segment has expired. [`Self::retain`] would then block to create an empty one.
    pub fn has_expired(&self, now: Now) -> bool {
        retain::plan(&self.facts(), &self.state, self.tiered, &self.config, now.wall_ms)
            .is_some_and(|plan| plan.segments == self.segments.len())
    }

    /// Moves the start forward (DeleteRecords, or the leader's start), at most to the high watermark, and
    /// lets go of segments below it. Write the checkpoints before you acknowledge it.
    pub fn advance_start(&mut self, to: Offset) -> Option<RemoveJob> {
        if self.is_truncating || !self.state.advance_start(to) {
            return None;
        }
        self.unsynced.epochs |= self.epochs.truncate_start(self.state.start());
        if self.compaction.is_some() {
            // Retention lets go of them later.
            return None;
        }
        let start = self.state.start();
        let sealed = self.segments.len().saturating_sub(1);
        let below = self.segments.iter().take(sealed).take_while(|one| one.end <= start).count();
        self.let_go(below)
    }

    /// Makes the folder unreachable under its name, and removes it. `unique` tells it from an earlier
    /// deletion of the same name.
    pub fn delete(self, unique: u128) -> RemoveJob {
        self.interrupt_compaction();
        let write = self.staged.map(|staged| staged.job);
        let parent = self.dir.parent().map(std::path::Path::to_owned).unwrap_or_default();
        let rest = format!(".{unique:032x}{}", name::DELETED_DIR);
        let aside = parent.join(name::aside(&self.partition, &rest));
        let segments = self.segments.iter().map(|segment| (segment.base, segment.size)).collect();
        RemoveJob { disk: self.disk, dir: self.dir, segments, aside: Some(aside), write }
    }

    pub(super) fn facts(&self) -> Vec<SegmentFacts> {
        self.segments.iter().map(Segment::facts).collect()
    }

    /// Begins a segment behind all that was written; says whether that worked. If not, it is tried again.
    pub(super) fn begin_next_segment(&mut self, now: Now) -> bool {
        if self.staged.is_some() || self.is_truncating {
            return false;
        }

        let queue = std::mem::take(&mut self.queue);
        let begun = self.begin_segment(self.state.end(), &queue, now);
        self.queue = queue;
        if let Err(error) = &begun {
            tracing::warn!(partition = %self.partition, %error, "cannot roll a new segment");
        }
        begun.is_ok()
    }

    /// Lets go of the oldest `count` segments.
    fn let_go(&mut self, count: usize) -> Option<RemoveJob> {
        self.unsynced.epochs |= self.epochs.truncate_start(self.state.start());
        if count == 0 {
            return None;
        }
        let gone: Vec<(Offset, u64)> =
            self.segments.drain(..count).map(|segment| (segment.base, segment.size)).collect();
        // What is left of them in the bucket is read there, by followers too.
        self.tail.forget_before(self.local_start());
        // A flush in flight may hold their files: it syncs what nobody needs, and does no harm.
        self.unsynced.names = true;
        Some(RemoveJob {
            disk: self.disk.clone(),
            dir: self.dir.clone(),
            segments: gone,
            aside: None,
            write: None,
        })
    }
}
