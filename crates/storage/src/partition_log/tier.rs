//! Old segments are in a bucket: what is left here, what goes there next, and a log that begins behind them.
//!
//! ```text
//! start             local start         copied                          end
//!   │ in the bucket alone │ in both places │ here alone                  │
//! ```

use std::io;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use engine::log::compact::CompactionPlan;
use engine::log::retain::SegmentInfo;
use engine::log::{Epochs, Producers, snapshot};
use engine::tier::{ManifestPointer, NextUpload, next_upload};
use engine::{Now, Offset};

use super::PartitionLog;
use crate::error::AppendError;
use crate::recover;
use crate::segment::{Segment, name};
use crate::tier::{CopyJob, RemoteCompaction, StateFiles};

/// A log of which all that there is lies in the bucket.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ResetState {
    /// Where the log starts, unless it is known here to start later.
    pub start: Offset,
    /// Where it goes on here. All below is committed, and in the bucket.
    pub end: Offset,
    /// Which leader wrote what, up to there.
    pub epochs: Epochs,
    /// Who had written up to there.
    pub producers: Producers,
}

/// Up to where tombstones may leave this disk: what they cover has gone from the bucket. Whoever has read it there just
/// before is on the way to them, and has as much time as readers of any other log.
#[derive(Default)]
pub(super) struct TombstoneBound {
    offset: Offset,
    /// Where it is next, and from which monotonic time on.
    pending: Option<(Offset, Duration)>,
}

impl TombstoneBound {
    /// The bucket is known to be clean up to `cleaned`.
    fn update(&mut self, remote_cleaned: Offset, delay: Duration, now: Now) -> Offset {
        if remote_cleaned > self.offset && self.pending.is_none() {
            self.pending = Some((remote_cleaned, now.after(delay)));
        }
        if let Some((offset, _)) =
            self.pending.take_if(|(_, effective_at)| now.tick >= *effective_at)
        {
            self.offset = offset;
        }
        // A quorum that was recovered may know less than before.
        self.offset = self.offset.min(remote_cleaned);
        self.offset
    }
}

impl PartitionLog {
    /// The quorum says what is in the bucket: of that, as much stays here as the settings want. Should it know less than
    /// before, or nothing, for it was recovered, what it does not know is copied again.
    pub fn set_remote_state(&mut self, tier: Option<&ManifestPointer>) {
        (self.remote_end, self.remote_cleaned_offset) =
            tier.map_or((0, 0), |tier| (tier.end, tier.cleaned_offset));
    }

    /// Whether some of the log is in the bucket, or may get there.
    pub(super) fn is_tiered(&self) -> bool {
        self.config.tiering.is_some() || self.state.start() < self.remote_end
    }

    /// Tombstones stay here from this offset on: the bucket may have what they cover, or be about to have it, or had it a
    /// moment ago.
    pub(super) fn keep_tombstones_from(&mut self, now: Now) -> Offset {
        if !self.is_tiered() {
            return Offset::MAX;
        }
        let delay = Duration::from_millis(self.config.tombstone_retention_ms.unsigned_abs());
        self.tombstone_bound.update(self.remote_cleaned_offset, delay, now)
    }

    /// Begins a pass over what is in the bucket ([`engine::tier::Manifest::compaction`]). The keys may take so many bytes.
    pub fn start_remote_compaction(
        &self,
        plan: CompactionPlan,
        now: Now,
        offset_map_bytes_max: usize,
    ) -> RemoteCompaction {
        let rewriter =
            self.rewriter(crate::tier::EXTENSIONS, Arc::new(AtomicBool::new(false)), now);
        RemoteCompaction::new(rewriter, plan, offset_map_bytes_max)
    }

    /// Begins another segment if the active one holds a record that was written `age_ms` ago or earlier, so that it can be
    /// copied, or compacted. Flush the log then.
    pub fn roll_if_older(&mut self, age_ms: i64, now: Now) -> bool {
        self.is_roll_due(age_ms, now) && self.failure.is_none() && self.try_roll(now)
    }

    /// Whether the active segment holds a record that was written at least `age_ms` ago.
    pub fn is_roll_due(&self, age_ms: i64, now: Now) -> bool {
        self.segments.back().is_some_and(|active| {
            // One from the future does not wait until then: a clock was ahead, and nobody knows how old it is.
            let not_due = active.created_ms..active.created_ms.saturating_add(age_ms);
            active.size > 0 && !not_due.contains(&now.wall_ms)
        })
    }

    /// The first offset that is here. What lies before it, from the log's start on, is in the bucket.
    pub fn local_start(&self) -> Offset {
        let first = self.segments.front().map_or(self.state.end(), |first| first.base);
        first.max(self.state.start())
    }

    /// Bytes of segments of which nothing is in the bucket.
    pub fn local_only_bytes(&self) -> u64 {
        self.local_only_segments().map(|segment| segment.size).sum()
    }

    /// How many these segments are.
    pub fn local_only_segment_count(&self) -> usize {
        self.local_only_segments().count()
    }

    fn local_only_segments(&self) -> impl Iterator<Item = &Segment> {
        self.segments.iter().filter(|segment| segment.base >= self.remote_end)
    }

    /// When the oldest record was written that is not in the bucket, by the wall clock, as far as is known.
    pub fn oldest_local_only_ms(&self) -> Option<i64> {
        let mut local_only =
            self.segments.iter().filter(|it| it.end > self.remote_end && it.size > 0);
        local_only.next().map(|segment| {
            // A pass may have made one of what is there and what is not.
            let is_fully_local = segment.base >= self.remote_end;
            if is_fully_local { segment.created_ms } else { segment.summary().newest_ms }
        })
    }

    /// Offsets that are neither here nor in the bucket, if there should be such: a quorum that was recovered may have forgotten
    /// what is there.
    pub fn missing_range(&self) -> Option<Range<Offset>> {
        let (from, to) = (self.remote_end.max(self.state.start()), self.local_start());
        (from < to).then_some(from..to)
    }

    /// Whether segments wait for a flush to note what was known of producers at their ends: before that they are not copied, and do
    /// not leave this disk for the bucket.
    pub fn has_pending_snapshots(&self) -> bool {
        !self.flush_state.pending_snapshots.is_empty()
    }

    /// Whether there is something to be copied now.
    pub fn is_copy_due(&self, now: Now) -> bool {
        self.next_copy(now).is_some()
    }

    /// Plans the next copy; `None` if nothing is due. Should the log replace the segment before the copy has begun, let go of
    /// it, or begin anew, the job fails, or the quorum refuses what comes of it.
    pub fn copy_job(&self, now: Now) -> Option<CopyJob> {
        let next = self.next_copy(now)?;
        Some(self.copy_range(next.segment, next.from..self.segments[next.segment].end))
    }

    /// Plans another copy of offsets that are in the bucket; `None` unless this disk still has all of them.
    pub fn recopy_job(&self, offsets: Range<Offset>) -> Option<CopyJob> {
        let is_local =
            self.segments.front()?.base <= offsets.start && offsets.end <= self.state.end();
        let first = self.segments.partition_point(|segment| segment.end <= offsets.start);
        is_local.then(|| self.copy_range(first, offsets))
    }

    fn copy_range(&self, first: usize, offsets: Range<Offset>) -> CopyJob {
        let segment = &self.segments[first];
        let path = name::file(&self.dir, segment.base, name::LOG);
        let files = StateFiles {
            txn_indexes: self.aborted_indexes(first),
            snapshot: name::file(&self.dir, offsets.end, name::SNAPSHOT),
        };
        let following = self.segments.range(first + 1..).take_while(|it| it.base < offsets.end);
        CopyJob::new(self.disk.clone(), path, segment, offsets.start, self.epochs.clone())
            .up_to(offsets.end, following.map(Segment::rewrite_source).collect())
            .with_state_files(files, self.swaps.snapshot())
    }

    /// Holds back copies until the old part of the log is compacted. Call it regularly, before planning copies.
    ///
    /// Before tiering was enabled, another replica may have dropped a value together with its tombstone. If this replica
    /// uploaded the value and that one uploaded the rest, the deleted key would return.
    pub fn compact_before_copy(&mut self, is_needed: bool, now: Now) {
        if !is_needed {
            self.compact_before_copy_to = None;
            return;
        }
        if self.compact_before_copy_to.is_none() {
            let age_ms = self
                .config
                .tombstone_retention_ms
                .saturating_add(self.config.compaction_lag_min_ms);
            let is_old = |it: &&Segment| {
                it.size > 0
                    && now.wall_ms.saturating_sub(it.summary().oldest_ms.min(it.created_ms))
                        >= age_ms
            };
            self.compact_before_copy_to =
                Some(self.segments.iter().rfind(is_old).map_or(0, |it| it.end));
        }
        let active = self.segments.back().map(|active| active.base);
        if self.required_compaction() > active {
            self.roll_if_older(0, now);
        }
    }

    /// The offset up to which the log must be compacted before the next copy.
    pub(super) fn required_compaction(&self) -> Option<Offset> {
        let target = self.compact_before_copy_to?.min(self.state.end());
        // Within one segment, a value and its tombstone are uploaded together.
        let next = self.segments.iter().find(|segment| segment.end > self.remote_end)?;
        (next.end < target && self.cleaned_offset? < target).then_some(target)
    }

    fn next_copy(&self, now: Now) -> Option<NextUpload> {
        if self.failure.is_some() || self.required_compaction().is_some() {
            return None;
        }
        let flushed = self.recovery_point.min(self.snapshotted_offset());
        let bound = self.last_stable_offset().min(flushed);
        let first_pending = self.remote_end.max(self.state.start());
        let first = self.segments.partition_point(|segment| segment.end <= first_pending);
        let summaries: Vec<SegmentInfo> =
            self.segments.range(first..).map(Segment::summary).collect();
        let next = next_upload(&summaries, self.remote_end, bound, &self.config, now.wall_ms)?;
        Some(NextUpload { segment: first + next.segment, ..next })
    }

    /// Empties the log; it goes on behind what is in the bucket. Blocks. The checkpoint files say
    /// [`Self::checkpoint_before_start_at`] of the new start. Write them again before appending.
    ///
    /// # Errors
    /// The log is out of service then.
    pub fn reset_to_remote_end(&mut self, reset: ResetState) -> Result<(), AppendError> {
        self.prepare_truncation();
        self.remote_end = self.remote_end.max(reset.end);
        // What was deleted stays so, though the quorum may not have heard of it yet.
        let start = reset.start.max(self.state.start()).min(reset.end);
        self.reset(ResetState { start, ..reset }).map_err(|error| self.fail_truncation(&error))
    }

    /// Replaces all that is here by an empty segment, whose name keeps where the log goes on.
    pub(super) fn reset(&mut self, reset: ResetState) -> io::Result<()> {
        let ResetState { start, end, mut epochs, producers } = reset;
        self.swaps.begin_truncation();
        epochs.truncate_end(end);
        epochs.truncate_start(start);
        let had_files = !self.segments.is_empty();
        while let Some(segment) = self.segments.pop_back() {
            recover::remove_segment(&*self.disk, &self.dir, segment.base)?;
        }
        if had_files {
            recover::remove_snapshots(&*self.disk, &self.dir, |_| true)?;
        } else {
            self.create_dir()?;
        }
        // Nothing that follows tells them again.
        if !producers.is_empty() {
            let path = name::file(&self.dir, end, name::SNAPSHOT);
            self.disk.write_atomic(&path, &snapshot::encode(&producers))?;
        }
        if start < end {
            self.disk.write_atomic(&self.dir.join(name::EPOCHS), epochs.encode().as_bytes())?;
            self.flush_state.has_epochs_file = true;
        }
        let mut segment = Segment::new(end, self.last_append_ms);
        segment.file = Some(self.create_log_file(end)?);
        self.segments.push_back(segment);
        self.disk.sync_dir(&self.dir)?;
        self.state = engine::log::LogState::new(start, end, end);
        self.abort_compaction();
        self.tail.trim(0);
        self.recovery_point = end;
        self.epochs = epochs;
        self.producers = producers;
        self.producer_share.enforce_limit(&mut self.producers);
        self.flush_state.epochs_dirty = true;
        self.flush_state.pending_snapshots.clear();
        self.flush_state.last_snapshot_offset = end;
        self.flush_state.bytes_since_snapshot = 0;
        Ok(())
    }
}
