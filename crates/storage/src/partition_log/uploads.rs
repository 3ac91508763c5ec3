//! Plans the uploads of a log's segments, and says which of them can leave the disk ([`engine::log::reclaim`]).

use std::ops::Range;

use engine::log::reclaim::TieredLog;
use engine::log::retain::SegmentInfo;
use engine::log::{Epochs, LogConfig, LogState};
use engine::tier::{NextUpload, next_upload};
use engine::{Now, Offset};

use super::{PartitionLog, SegmentList, Tiering};
use crate::segment::{Segment, name};
use crate::tier::{CopyJob, StateFiles};

/// A read-only view of a log that compares its segments with the remote data.
///
/// It plans uploads only of records that are stable and flushed, and whose producer snapshot is on disk.
#[derive(Clone, Copy)]
pub struct Uploads<'a> {
    segments: &'a SegmentList,
    tiering: &'a Tiering,
    config: &'a LogConfig,
    epochs: &'a Epochs,
    state: LogState,
    last_stable_offset: Offset,
    recovery_point: Offset,
    /// The offset up to which all producer snapshots are on disk.
    snapshotted_offset: Offset,
    obstacle: Option<Obstacle>,
}

/// What keeps uploaded segments on the disk, and possibly further segments from being uploaded.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Obstacle {
    /// Uploads wait for a compaction pass.
    Compaction,
    /// The log is offline, and nothing is uploaded.
    Failure,
    /// A truncation is running. Uploads are planned, but their jobs fail.
    Truncation,
}

impl PartitionLog {
    /// Returns a view for planning uploads.
    pub fn uploads(&self) -> Uploads<'_> {
        let obstacle = if self.required_compaction().is_some() {
            Some(Obstacle::Compaction)
        } else if self.failure.is_some() {
            Some(Obstacle::Failure)
        } else {
            self.flush_progress.is_truncating().then_some(Obstacle::Truncation)
        };
        Uploads {
            segments: &self.segments,
            tiering: &self.tiering,
            config: &self.config,
            epochs: self.epochs(),
            state: self.state,
            last_stable_offset: self.last_stable_offset(),
            recovery_point: self.flush_progress.recovery_point(),
            snapshotted_offset: self.producers.snapshotted_offset(),
            obstacle,
        }
    }
}

impl Uploads<'_> {
    /// Whether a segment is due for upload.
    pub fn is_copy_due(&self, now: Now) -> bool {
        self.next_copy(self.tiering.remote_end(), now).is_some()
    }

    /// Plans the uploads of all segments that are due, in order. If the log replaces or deletes a
    /// segment, or is reset, before its upload starts, either the job fails or the quorum rejects
    /// its result.
    pub fn copy_jobs(self, now: Now) -> impl Iterator<Item = CopyJob> {
        let end_of = move |upload: &NextUpload| self.segments.all()[upload.segment].end;
        let first = self.next_copy(self.tiering.remote_end(), now);
        std::iter::successors(first, move |last| self.next_copy(end_of(last), now))
            .map(move |next| self.copy_range(next.segment, next.from..end_of(&next)))
    }

    fn next_copy(&self, remote_end: Offset, now: Now) -> Option<NextUpload> {
        if matches!(self.obstacle, Some(Obstacle::Compaction | Obstacle::Failure)) {
            return None;
        }
        let flushed = self.recovery_point.min(self.snapshotted_offset);
        let bound = self.last_stable_offset.min(flushed);
        let first_pending = remote_end.max(self.state.start());
        let first = self.segments.first_ending_after(first_pending);
        let summaries: Vec<SegmentInfo> =
            self.segments.all().range(first..).map(Segment::summary).collect();
        let mut config = self.config.clone();
        if self.tiering.is_upload_urgent(first_pending)
            && let Some(tiering) = &mut config.tiering
        {
            tiering.copy_lag_ms = 0;
        }
        let next = next_upload(&summaries, remote_end, bound, &config, now.wall_ms)?;
        Some(NextUpload { segment: first + next.segment, ..next })
    }

    /// Plans another upload of offsets that are already in remote storage. Returns `None` unless
    /// all of them are still local.
    pub fn recopy_job(&self, offsets: Range<Offset>) -> Option<CopyJob> {
        let is_local =
            self.segments.all().front()?.base <= offsets.start && offsets.end <= self.state.end();
        let first = self.segments.first_ending_after(offsets.start);
        is_local.then(|| self.copy_range(first, offsets))
    }

    fn copy_range(&self, first: usize, offsets: Range<Offset>) -> CopyJob {
        let segment = &self.segments.all()[first];
        let dir = self.segments.dir();
        let path = dir.file(segment.base, name::LOG);
        let files = StateFiles {
            txn_indexes: self.segments.aborted_indexes(first),
            snapshot: dir.file(offsets.end, name::SNAPSHOT),
        };
        let following =
            self.segments.all().range(first + 1..).take_while(|it| it.base < offsets.end);
        CopyJob::new(dir.disk().clone(), path, segment, offsets.start, self.epochs.clone())
            .up_to(offsets.end, following.map(Segment::rewrite_source).collect())
            .with_state_files(files, self.segments.swap_snapshot())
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
        self.segments.all().iter().filter(|segment| segment.base >= self.tiering.remote_end())
    }

    /// Returns the approximate wall-clock time at which the oldest record that is not in remote
    /// storage was written.
    pub fn oldest_local_only_ms(&self) -> Option<i64> {
        let mut local_only = self
            .segments
            .all()
            .iter()
            .filter(|it| it.end > self.tiering.remote_end() && it.size > 0);
        local_only.next().map(|segment| {
            // Compaction may have merged uploaded and newer records into one segment.
            let is_merged = segment.base < self.tiering.remote_end() && self.config.compact;
            if is_merged { segment.summary().newest_ms } else { segment.created_ms }
        })
    }

    /// Returns a time before which all records are in remote storage, or `None` if all of them are.
    pub fn uploaded_until_ms(&self) -> Option<i64> {
        self.segments
            .all()
            .iter()
            .find(|it| it.end > self.tiering.remote_end() && it.size > 0)
            .map(|it| it.created_ms)
    }

    /// Returns the offsets that are neither local nor known to be in remote storage, if any. A
    /// quorum recovery can lose track of uploaded data.
    pub fn missing_range(&self) -> Option<Range<Offset>> {
        let (from, to) = (
            self.tiering.remote_end().max(self.state.start()),
            self.segments.local_start(&self.state),
        );
        (from < to).then_some(from..to)
    }

    /// Returns the parts of the log that can leave the disk.
    pub fn tiered_space(&self) -> TieredLog {
        let uploaded = self.uploaded_segment_count();
        TieredLog {
            uploaded: self.segments.all().range(..uploaded).map(Segment::summary).collect(),
            closed_bytes: self.stable_closed_segments(uploaded).map(|it| it.size).sum(),
            active_bytes: self.segments.active().map_or(0, |active| active.size),
        }
    }

    /// Returns the end of the oldest closed segment that waits for an upload.
    pub fn next_upload_end(&self) -> Option<Offset> {
        let first = self.segments.first_ending_after(self.tiering.remote_end());
        self.stable_closed_segments(first).next().map(|segment| segment.end)
    }

    /// Returns the closed segments from index `first` on that no open transaction keeps on disk. There are none while
    /// uploads wait for a compaction, which may itself lack the space.
    fn stable_closed_segments(&self, first: usize) -> impl Iterator<Item = &Segment> {
        let stable = self.last_stable_offset;
        let bound = if stable < self.state.high_watermark() { stable } else { Offset::MAX };
        let closed = if self.obstacle == Some(Obstacle::Compaction) {
            0
        } else {
            self.segments.len().saturating_sub(1)
        };
        self.segments.all().range(first.min(closed)..closed).take_while(move |it| it.end <= bound)
    }

    /// Returns how many of the oldest segments are closed, and part of a committed upload.
    pub(super) fn uploaded_segment_count(&self) -> usize {
        if self.obstacle.is_some() {
            return 0;
        }
        let end = self.tiering.remote_end().min(self.state.high_watermark());
        // As for local retention, the producer snapshot after a segment must be on disk.
        let snapshotted = self.snapshotted_offset;
        let closed = self.segments.closed();
        closed.take_while(|(segment, next)| segment.end <= end && next.base <= snapshotted).count()
    }
}
