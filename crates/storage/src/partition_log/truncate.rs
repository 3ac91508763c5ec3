//! Log truncation, with which a follower removes the records that its leader does not have.
//!
//! Truncation blocks, and happens once per leader change. It must not overlap with a flush, which
//! would persist state for the truncated records.
//!
//! The checkpoints must be lowered first ([`PartitionLog::checkpoint_before_truncation`]). With a
//! recovery point beyond the log end offset, a crash after the truncation or a torn tail would look
//! like corruption. Index files are truncated lazily, before their next write.

use std::io;
use std::path::Path;

use engine::Offset;
use world::{Disk, File, OpenMode};

use super::{PartitionLog, ResetState};
use crate::error::AppendError;
use crate::log_dir::Checkpoint;
use crate::recover;
use crate::segment::index_copy;
use crate::segment::lookup::check_entry;
use crate::segment::scan::{Scan, ScanDepth};
use crate::segment::{Segment, name};

impl PartitionLog {
    /// Returns the checkpoint to write before [`Self::truncate_to`]. It is valid before the
    /// truncation, after it, after a crash at any point in between, and after further appends.
    pub fn checkpoint_before_truncation(&self, to: Offset) -> Checkpoint {
        let current = self.checkpoint();
        // `to` may lie inside a batch, so the log can end anywhere in the last retained segment.
        let last_kept = self.segments.iter().rfind(|segment| segment.base < to);
        Checkpoint {
            recovery_point: current
                .recovery_point
                .min(last_kept.map_or(to, |segment| segment.base)),
            high_watermark: current.high_watermark.min(to),
            cleaned_offset: current.cleaned_offset.map(|offset| offset.min(to)),
            ..current
        }
    }

    /// Returns the checkpoint to write before [`Self::truncate_fully_and_start_at`]. It is valid
    /// before the truncation, after it, and after a crash at any point in between.
    pub fn checkpoint_before_start_at(&self, start: Offset) -> Checkpoint {
        let start = start.min(self.state.start());
        Checkpoint { log_start: start, ..self.checkpoint_before_truncation(start) }
    }

    /// Truncates the log to `to`, or to the start of the batch that contains `to`, and returns the
    /// new log end offset. Performs blocking I/O. The caller must first write
    /// [`Self::checkpoint_before_truncation`] for `to`.
    ///
    /// # Errors
    /// An error takes the log offline.
    pub fn truncate_to(&mut self, to: Offset) -> Result<Offset, AppendError> {
        self.prepare_truncation();
        if to >= self.state.end() {
            return Ok(self.state.end());
        }
        if to <= self.state.start() {
            let start = self.state.start();
            self.truncate_fully_and_start_at(start)?;
            return Ok(start);
        }
        let result = match to < self.local_start() {
            // All remaining records are in remote storage.
            true => {
                let (start, epochs) = (self.state.start(), self.epochs.clone());
                self.reset(ResetState { start, end: to, epochs, ..ResetState::default() })
            }
            false => self.truncate_segments(to),
        };
        match result {
            Ok(()) => Ok(self.state.end()),
            Err(error) => Err(self.fail_truncation(&error)),
        }
    }

    /// Deletes all records, and continues the log at `start`. Performs blocking I/O.
    ///
    /// The caller must first write [`Self::checkpoint_before_start_at`], and must write the
    /// checkpoints again before appending. Otherwise, if older segments are still awaiting
    /// deletion, recovery would see a gap before the new segment.
    ///
    /// # Errors
    /// An error takes the log offline.
    pub fn truncate_fully_and_start_at(&mut self, start: Offset) -> Result<(), AppendError> {
        self.prepare_truncation();
        match self.reset_to(start) {
            Ok(()) => Ok(()),
            Err(error) => Err(self.fail_truncation(&error)),
        }
    }

    pub(super) fn prepare_truncation(&mut self) {
        assert!(self.queue.is_empty(), "queued batches must be written before truncation");
        assert!(!self.flush_state.in_flight, "a log must not be truncated during a flush");
        self.small_batches.clear();
    }

    pub(super) fn fail_truncation(&mut self, error: &io::Error) -> AppendError {
        self.fail(&format!("cannot truncate {}: {error}", self.dir.display()));
        AppendError::Failed(error.to_string())
    }

    fn truncate_segments(&mut self, to: Offset) -> io::Result<()> {
        self.swaps.begin_truncation();
        while self.segments.len() > 1 && self.segments.back().is_some_and(|last| last.base >= to) {
            let removed = self.segments.pop_back().expect("more than one segment remains");
            recover::remove_segment(&*self.disk, &self.dir, removed.base)?;
        }
        let interval = self.config.index_interval_bytes;
        let segment = self.segments.back_mut().expect("a non-empty log has a segment");
        let file = segment.open(&*self.disk, &self.dir)?;
        let mut truncated = part_before(&*self.disk, &self.dir, segment, &*file, to, interval)?;
        if truncated.end < self.state.start() {
            // The log start offset lies inside the batch that is removed.
            return self.reset_to(self.state.start());
        }
        file.set_len(truncated.size)?;
        file.sync_data()?;
        // Make the deletions durable. A segment that reappeared after a power loss would be read as
        // a continuation of the log.
        self.disk.sync_dir(&self.dir)?;
        truncated.file = Some(file);
        truncated.last_modified_ms = segment.last_modified_ms;
        truncated.flushed_size = truncated.size;
        truncated.txn_index = segment.txn_index.clone();
        *segment = truncated;
        self.finish_truncation()
    }

    fn finish_truncation(&mut self) -> io::Result<()> {
        let segment = self.segments.back_mut().expect("the caller kept one segment");
        let end = segment.end;
        let path = name::file(&self.dir, segment.base, name::TXN_INDEX);
        if segment.txn_index.len() > 0 {
            let entries = segment.txn_index.view(true).read_entries(&*self.disk, &path)?;
            let valid_count = entries.iter().take_while(|entry| entry.last_offset < end).count();
            segment.txn_index.truncate(valid_count);
        }
        self.sync_transaction_indexes()?;
        self.state.truncate(end);
        self.abort_compaction();
        self.tail.trim(0);
        self.recovery_point = self.recovery_point.min(end);
        self.durable.on_truncated(self.recovery_point, end);
        self.flush_state.dir_dirty = true;
        self.flush_state.epochs_dirty |= self.epochs.truncate_end(end);
        for (offset, bytes) in
            self.flush_state.pending_snapshots.drain(..).filter(|(offset, _)| *offset <= end)
        {
            let path = name::file(&self.dir, offset, name::SNAPSHOT);
            self.disk.write_atomic(&path, &bytes)?;
        }
        let mut snapshots = recover::list_snapshots(&*self.disk, &self.dir)?;
        recover::prune_snapshots(&*self.disk, &self.dir, &mut snapshots, &self.segments)?;
        self.flush_state.last_snapshot_offset = snapshots.last().copied().unwrap_or(0);
        // Truncation cannot add producers, so an empty state needs no reload.
        if !self.producers.is_empty() {
            let loaded = recover::load_producers(
                &*self.disk,
                &self.dir,
                &snapshots,
                &self.segments,
                self.last_append_ms,
            )?;
            (self.producers, self.flush_state.pending_snapshots) =
                (loaded.producers, loaded.missing_snapshots);
            self.producers.commit(self.state.high_watermark());
            self.producer_share.enforce_limit(&mut self.producers);
        }
        Ok(())
    }

    /// Writes and syncs pending transaction index entries. This must precede a producer snapshot,
    /// because recovery trusts the index entries below it.
    fn sync_transaction_indexes(&self) -> io::Result<()> {
        for segment in &self.segments {
            let Some(pending) = segment.txn_index.pending_write() else { continue };
            let path = name::file(&self.dir, segment.base, name::TXN_INDEX);
            let file = index_copy::open(&*self.disk, &path, OpenMode::Create)?;
            pending.write(&*file)?;
            file.sync_data()?;
            self.disk.sync_dir(&self.dir)?;
        }
        Ok(())
    }

    /// Resets the log to an empty one that starts at `start`.
    fn reset_to(&mut self, start: Offset) -> io::Result<()> {
        self.reset(ResetState { start, end: start, ..ResetState::default() })
    }
}

/// Returns the segment's state just before the last indexed batch that ends before `to`, so that
/// only the rest needs scanning. Returns an empty segment if there is no such batch or the index is
/// invalid.
fn rewind_to_index_entry(
    disk: &dyn Disk,
    dir: &Path,
    segment: &Segment,
    file: &dyn File,
    to: Offset,
) -> io::Result<Segment> {
    let base = segment.base;
    let mut rewound = Segment::new(base, segment.created_ms);
    let offset_entries =
        segment.offset_index.view(true).read_entries(disk, &name::file(dir, base, name::INDEX));
    let time_entries =
        segment.time_index.view(true).read_entries(disk, &name::file(dir, base, name::TIME_INDEX));
    let (Ok(offset_entries), Ok(time_entries)) = (offset_entries, time_entries) else {
        return Ok(rewound);
    };
    let count = offset_entries.partition_point(|entry| base + Offset::from(entry.offset) < to);
    let Some(last) = offset_entries[..count].last() else { return Ok(rewound) };
    if check_entry(file, base, segment.size, *last)?.is_err() {
        return Ok(rewound);
    }
    rewound.offset_index = segment.offset_index.clone();
    rewound.offset_index.truncate(count);
    let count = time_entries.partition_point(|entry| entry.offset <= last.offset);
    rewound.time_index = segment.time_index.clone();
    rewound.time_index.truncate(count);
    rewound.first_timestamp = segment.first_timestamp;
    rewound.resume_at(*last, time_entries[..count].last().copied());
    Ok(rewound)
}

/// Describes the batches of a segment that a truncation to `to` leaves. `interval` is that of the index.
pub(super) fn part_before(
    disk: &dyn Disk,
    dir: &Path,
    segment: &Segment,
    file: &dyn File,
    to: Offset,
    interval: u32,
) -> io::Result<Segment> {
    let mut truncated = rewind_to_index_entry(disk, dir, segment, file, to)?;
    let offsets = segment.base..segment.end;
    let mut scan = Scan::new(file, truncated.size, segment.size, offsets, ScanDepth::Headers);
    while let Ok(scanned) = scan.step()? {
        if scanned.header.last_offset() >= to {
            break;
        }
        truncated.record_batch(&scanned.header, interval);
    }
    Ok(truncated)
}
