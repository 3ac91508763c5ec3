//! The local side of tiered storage: planning uploads, bounding tombstone removal, and resetting a
//! log to the remote end offset.
//!
//! ```text
//! log start       local start           remote end          log end
//!     │ remote only    │ remote and local    │ local only      │
//! ```

use std::io;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use engine::log::compact::CompactionPlan;
use engine::log::retain::SegmentInfo;
use engine::log::{Epochs, LogConfig, Producers, snapshot};
use engine::tier::{ManifestPointer, NextUpload, next_upload};
use engine::{Now, Offset};

use super::PartitionLog;
use crate::error::AppendError;
use crate::recover;
use crate::segment::{Segment, name};
use crate::tier::{CopyJob, RemoteCompaction, StateFiles};

/// The state of a log after a reset. It has no local records, and `start..end` is in remote
/// storage.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ResetState {
    /// The log start offset, unless the local log start offset is higher.
    pub start: Offset,
    /// The offset at which the local log continues. All records below it are committed and in
    /// remote storage.
    pub end: Offset,
    /// The leader epochs up to `end`.
    pub epochs: Epochs,
    /// The producer state at `end`.
    pub producers: Producers,
}

/// The offset below which local compaction may drop tombstones, because remote storage no longer
/// has the values that they delete.
///
/// The bound trails remote compaction by `delete.retention.ms`. A consumer that read a value just
/// before its removal then has as long to reach the tombstone as on any other log.
#[derive(Default)]
pub(super) struct TombstoneBound {
    offset: Offset,
    /// The next bound, and the monotonic time at which it takes effect.
    pending: Option<(Offset, Duration)>,
}

impl TombstoneBound {
    /// Records that remote storage is compacted up to `remote_cleaned`, and returns the current
    /// bound.
    fn update(&mut self, remote_cleaned: Offset, delay: Duration, now: Now) -> Offset {
        if remote_cleaned > self.offset && self.pending.is_none() {
            self.pending = Some((remote_cleaned, now.after(delay)));
        }
        if let Some((offset, _)) =
            self.pending.take_if(|(_, effective_at)| now.tick >= *effective_at)
        {
            self.offset = offset;
        }
        // The offset can go back after a quorum recovery.
        self.offset = self.offset.min(remote_cleaned);
        self.offset
    }
}

impl PartitionLog {
    /// Applies the quorum's record of the remote data, which makes that range subject to local
    /// retention. If a quorum recovery has moved the remote end offset back or cleared it, the
    /// forgotten range is uploaded again.
    pub fn set_remote_state(&mut self, tier: Option<&ManifestPointer>) {
        (self.remote_end, self.remote_cleaned_offset) =
            tier.map_or((0, 0), |tier| (tier.end, tier.cleaned_offset));
    }

    /// Whether tiering is enabled or a part of the log is in remote storage.
    pub(super) fn is_tiered(&self) -> bool {
        self.config.tiering.is_some() || self.state.start() < self.remote_end
    }

    /// Returns the offset from which local compaction must retain tombstones. Remote storage may
    /// have the values that they delete, may be about to receive them, or had them recently.
    pub(super) fn keep_tombstones_from(&mut self, now: Now) -> Offset {
        if !self.is_tiered() {
            return Offset::MAX;
        }
        let delay = Duration::from_millis(self.config.tombstone_retention_ms.unsigned_abs());
        self.tombstone_bound.update(self.remote_cleaned_offset, delay, now)
    }

    /// Starts a compaction pass over the remote segments
    /// ([`engine::tier::Manifest::plan_compaction`]). Its offset map uses at most
    /// `offset_map_bytes_max`.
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

    /// Rolls the active segment if it holds a record that was written at least `age_ms` ago, so
    /// that it can be uploaded or compacted. Returns whether it rolled; the caller must then flush
    /// the log.
    pub fn roll_if_older(&mut self, age_ms: i64, now: Now) -> bool {
        self.is_roll_due(age_ms, now) && self.failure.is_none() && self.try_roll(now)
    }

    /// Whether the active segment holds a record that was written at least `age_ms` ago.
    pub fn is_roll_due(&self, age_ms: i64, now: Now) -> bool {
        self.segments.back().is_some_and(|active| {
            // A segment created in the future is due immediately: the clock was ahead, so its real
            // age is unknown.
            let not_due = active.created_ms..active.created_ms.saturating_add(age_ms);
            active.size > 0 && !not_due.contains(&now.wall_ms)
        })
    }

    /// Returns the first offset on local disk. Offsets between the log start offset and this one
    /// are in remote storage.
    pub fn local_start(&self) -> Offset {
        let first = self.segments.front().map_or(self.state.end(), |first| first.base);
        first.max(self.state.start())
    }

    /// Returns the base offsets of the local segments.
    pub fn segment_bases(&self) -> Vec<Offset> {
        self.segments.iter().map(|segment| segment.base).collect()
    }

    /// Returns the total size of the segments that have no part in remote storage.
    pub fn local_only_bytes(&self) -> u64 {
        self.local_only_segments().map(|segment| segment.size).sum()
    }

    /// Returns the number of segments that have no part in remote storage.
    pub fn local_only_segment_count(&self) -> usize {
        self.local_only_segments().count()
    }

    fn local_only_segments(&self) -> impl Iterator<Item = &Segment> {
        self.segments.iter().filter(|segment| segment.base >= self.remote_end)
    }

    /// Returns the approximate wall-clock time at which the oldest record that is not in remote
    /// storage was written.
    pub fn oldest_local_only_ms(&self) -> Option<i64> {
        let mut local_only =
            self.segments.iter().filter(|it| it.end > self.remote_end && it.size > 0);
        local_only.next().map(|segment| {
            // Compaction may have merged uploaded and newer records into one segment.
            let is_merged = segment.base < self.remote_end && self.config.compact;
            if is_merged { segment.summary().newest_ms } else { segment.created_ms }
        })
    }

    /// Returns a time before which all records are in remote storage, or `None` if all of them are.
    pub fn uploaded_until_ms(&self) -> Option<i64> {
        self.segments
            .iter()
            .find(|it| it.end > self.remote_end && it.size > 0)
            .map(|it| it.created_ms)
    }

    /// Returns the offsets that are neither local nor known to be in remote storage, if any. A
    /// quorum recovery can lose track of uploaded data.
    pub fn missing_range(&self) -> Option<Range<Offset>> {
        let (from, to) = (self.remote_end.max(self.state.start()), self.local_start());
        (from < to).then_some(from..to)
    }

    /// Whether producer snapshots are waiting for a flush. Until its snapshot is written, a segment
    /// is neither uploaded nor deleted by local retention.
    pub fn has_pending_snapshots(&self) -> bool {
        !self.flush_state.pending_snapshots.is_empty()
    }

    /// Whether a segment is due for upload.
    pub fn is_copy_due(&self, now: Now) -> bool {
        self.next_copy(now).is_some()
    }

    /// Plans the next upload, or returns `None` if none is due. If the log replaces or deletes the
    /// segment, or is reset, before the upload starts, either the job fails or the quorum rejects
    /// its result.
    pub fn copy_job(&self, now: Now) -> Option<CopyJob> {
        self.copy_jobs(now).next()
    }

    /// Plans the uploads of all segments that are due, in order.
    pub fn copy_jobs(&self, now: Now) -> impl Iterator<Item = CopyJob> {
        let following =
            move |last: &NextUpload| self.next_copy_from(self.segments[last.segment].end, now);
        std::iter::successors(self.next_copy(now), following)
            .map(|next| self.copy_range(next.segment, next.from..self.segments[next.segment].end))
    }

    /// Plans another upload of offsets that are already in remote storage. Returns `None` unless
    /// all of them are still local.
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

    /// Holds back uploads until the old part of the log is compacted. Call it regularly, before
    /// planning uploads.
    ///
    /// Before tiering was enabled, another replica may have dropped a value together with its
    /// tombstone. If this replica uploaded the value and that one uploaded the rest, the deleted
    /// key would return.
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

    /// Returns the offset up to which the log must be compacted before the next upload.
    pub(super) fn required_compaction(&self) -> Option<Offset> {
        let target = self.compact_before_copy_to?.min(self.state.end());
        // Within one segment, a value and its tombstone are uploaded together.
        let next = self.segments.iter().find(|segment| segment.end > self.remote_end)?;
        (next.end < target && self.cleaned_offset? < target).then_some(target)
    }

    fn next_copy(&self, now: Now) -> Option<NextUpload> {
        self.next_copy_from(self.remote_end, now)
    }

    fn next_copy_from(&self, remote_end: Offset, now: Now) -> Option<NextUpload> {
        if self.failure.is_some() || self.required_compaction().is_some() {
            return None;
        }
        let flushed = self.recovery_point.min(self.snapshotted_offset());
        let bound = self.last_stable_offset().min(flushed);
        let first_pending = remote_end.max(self.state.start());
        let first = self.segments.partition_point(|segment| segment.end <= first_pending);
        let summaries: Vec<SegmentInfo> =
            self.segments.range(first..).map(Segment::summary).collect();
        let mut config = LogConfig::clone(&self.config);
        if first_pending < self.urgent_upload_end
            && let Some(tiering) = &mut config.tiering
        {
            tiering.copy_lag_ms = 0;
        }
        let next = next_upload(&summaries, remote_end, bound, &config, now.wall_ms)?;
        Some(NextUpload { segment: first + next.segment, ..next })
    }

    /// Discards the local log and continues at the remote end offset. Performs blocking I/O.
    ///
    /// The caller must first write [`Self::checkpoint_before_start_at`] for the new start offset,
    /// and must write the checkpoints again before appending.
    ///
    /// # Errors
    /// An error takes the log offline.
    pub fn reset_to_remote_end(&mut self, reset: ResetState) -> Result<(), AppendError> {
        self.prepare_truncation();
        self.remote_end = self.remote_end.max(reset.end);
        // Deleted records must stay deleted, even if the quorum does not have the new start offset
        // yet.
        let start = reset.start.max(self.state.start()).min(reset.end);
        self.reset(ResetState { start, ..reset }).map_err(|error| self.fail_truncation(&error))
    }

    /// Replaces all segments with an empty one, whose file name preserves the log end offset.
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
        // Write the producer state and the epochs immediately, because recovery cannot rebuild them
        // from later batches.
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
        self.durable.on_truncated(end, end);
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
