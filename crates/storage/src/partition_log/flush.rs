//! Flushing and closing a log.

use std::io;
use std::sync::Arc;

use engine::Offset;
use world::File;

use super::PartitionLog;
use crate::error::FlushError;
use crate::job::{CloseJob, FlushJob, FlushReceipt, FlushedSegment, IndexWrite};
use crate::segment::index::CACHED_ENTRIES_MAX;
use crate::segment::name;

/// Up to this size, a log writes its leader epoch checkpoint only on close, and recovery reads the
/// epochs from its batches. When thousands of partitions start at once, every extra file is costly.
const EPOCH_SCAN_BYTES_MAX: u64 = 64 << 10;

/// A producer snapshot is taken after this many bytes even without a roll, which bounds the replay
/// at startup.
const SNAPSHOT_EVERY_BYTES: u64 = 64 << 20;
/// Index entries of the active segment are written once this many are buffered. After a crash,
/// recovery rebuilds the unwritten ones.
const DEFERRED_ENTRIES_MAX: usize = 128;
/// A replica without readers keeps this much of its active segment cached, for a failover.
const CACHED_BYTES_MIN: u64 = 4 << 20;

impl PartitionLog {
    /// Returns a job that makes all written data durable, to run on `Pool::Flush`. Returns `None`
    /// if nothing is dirty, a flush or truncation is running, or the log is offline.
    pub fn flush_job(&mut self) -> Option<FlushJob> {
        let is_clean = !self.has_unsynced();
        if is_clean || self.is_truncating || self.flush_state.in_flight || self.failure.is_some() {
            return None;
        }
        if self.flush_state.bytes_since_snapshot >= SNAPSHOT_EVERY_BYTES {
            self.snapshot_producers();
        }
        Some(self.make_flush_job(false))
    }

    /// Applies the result of a flush, and returns the new [`PartitionLog::flushed_offset`].
    pub fn complete_flush(&mut self, receipt: FlushReceipt) -> Offset {
        (self.flush_state.in_flight, self.flush_state.snapshot_in_flight) = (false, None);
        let active = self.segments.back().map(|active| active.base);
        for flushed in receipt.segments {
            let search = self.segments.binary_search_by_key(&flushed.base, |segment| segment.base);
            let Ok(index) = search else { continue };
            let segment = &mut self.segments[index];
            let is_active = active == Some(segment.base);
            let entries_to_cache = if is_active { CACHED_ENTRIES_MAX } else { 0 };
            segment.flushed_size = segment.flushed_size.max(flushed.size);
            segment.offset_index.mark_written(flushed.offset_entries, entries_to_cache);
            segment.time_index.mark_written(flushed.time_entries, entries_to_cache);
            segment.txn_index.mark_written(flushed.aborted_entries, entries_to_cache);
            segment.indexes_synced |= flushed.indexes_synced;
            if !is_active && !segment.is_dirty() {
                segment.file = None;
            }
        }
        self.recovery_point = self.recovery_point.max(receipt.end);
        assert!(
            self.recovery_point <= self.state.end(),
            "the recovery point must not exceed the log end offset"
        );
        self.durable.on_flushed(self.recovery_point);
        self.flushed_offset()
    }

    /// Advances [`PartitionLog::flushed_offset`], but not the recovery point, after [`FlushJob::sync_records`].
    pub fn complete_record_sync(&mut self, end: Offset) {
        assert!(
            self.flush_state.in_flight && end <= self.state.end(),
            "the flush covers written records"
        );
        self.durable.on_flushed(end);
    }

    /// Closes the log and returns the final flush, to run on `Pool::Flush`. No other flush may be
    /// running. Queued batches that were not written are discarded.
    pub fn close(mut self) -> CloseJob {
        self.discard_queued();
        let failure = self.failure.take();
        let can_close = failure.is_some() || !self.flush_state.in_flight;
        assert!(can_close, "a log must not be closed during a flush");
        let mut padded = None;
        if failure.is_none() {
            if let Some(active) = self.segments.back_mut() {
                let path = || name::file(&self.dir, active.base, name::LOG);
                padded = active.direct.is_some().then(|| (path(), active.size));
                active.mark_trimmed();
                active.update_time_index();
            }
            if !self.segments.is_empty() && self.flush_state.last_snapshot_offset < self.state.end()
            {
                self.snapshot_producers();
            }
        }
        let mut checkpoint = self.checkpoint();
        checkpoint.recovery_point = self.state.end();
        let unreplicated_end = self.unreplicated_end();
        let flush = match failure {
            None => Ok(self.make_flush_job(true)),
            Some(reason) => Err(FlushError { path: self.dir, source: io::Error::other(reason) }),
        };
        CloseJob { padded, flush, checkpoint, unreplicated_end }
    }

    /// Whether a flush has anything to do.
    pub fn has_unsynced(&self) -> bool {
        let flush_state = &self.flush_state;
        flush_state.parent_dirty
            || flush_state.dir_dirty
            || self.needs_epoch_checkpoint()
            || !flush_state.pending_snapshots.is_empty()
            || self.recovery_point < self.state.end()
            || self.segments.back().is_some_and(crate::segment::Segment::is_dirty)
    }

    /// Whether the next flush must write the leader epoch checkpoint.
    fn needs_epoch_checkpoint(&self) -> bool {
        let is_small = self.segments.len() == 1 && self.size_bytes() <= EPOCH_SCAN_BYTES_MAX;
        // If batches were compacted away or are only in remote storage, a scan cannot find the
        // start of each epoch.
        let has_all_batches = !self.has_gaps() && self.local_start() == self.state.start();
        let can_defer_checkpoint = is_small && has_all_batches && !self.flush_state.has_epochs_file;
        self.flush_state.epochs_dirty && !self.segments.is_empty() && !can_defer_checkpoint
    }

    /// Returns the offset up to which all producer snapshots are on disk. The snapshot at a
    /// segment's end is written by the first flush after the roll.
    pub(super) fn snapshotted_offset(&self) -> Offset {
        let first_pending = self.flush_state.pending_snapshots.first().map(|(offset, _)| *offset);
        self.flush_state
            .snapshot_in_flight
            .or(first_pending)
            .map_or(Offset::MAX, |offset| offset - 1)
    }

    fn snapshot_producers(&mut self) {
        let end = self.state.end();
        self.flush_state.pending_snapshots.push((end, self.snapshot_before(&self.queue)));
        self.flush_state.last_snapshot_offset = end;
        self.flush_state.bytes_since_snapshot = 0;
    }

    /// Returns the file prefixes to evict from the page cache, to free memory for the replicas that
    /// serve reads.
    fn evictions(&mut self) -> Vec<(Arc<dyn File>, u64)> {
        if self.has_readers || self.config.compact {
            return Vec::new();
        }
        let dirty = self.segments.iter_mut().rev().take_while(|it| it.is_dirty());
        dirty
            .filter(|it| it.direct.is_none() && it.size >= it.evicted_size + 2 * CACHED_BYTES_MIN)
            .filter_map(|segment| {
                segment.evicted_size = segment.size - CACHED_BYTES_MIN;
                segment.cache.invalidate(&(0..segment.evicted_size));
                Some((segment.file.clone()?, segment.evicted_size))
            })
            .collect()
    }

    fn make_flush_job(&mut self, is_closing: bool) -> FlushJob {
        let mut indexes = Vec::new();
        let mut logs = Vec::new();
        let mut flushed_segments = Vec::new();
        let last = self.segments.len().saturating_sub(1);
        for (index, segment) in self.segments.iter().enumerate() {
            let syncs_indexes = (is_closing || index < last) && !segment.indexes_synced;
            let defers_index_writes = !is_closing
                && index == last
                && segment.offset_index.can_defer(DEFERRED_ENTRIES_MAX)
                && segment.time_index.can_defer(DEFERRED_ENTRIES_MAX);
            let (pending_offsets, pending_times) = match defers_index_writes {
                true => (None, None),
                false => (segment.offset_index.pending_write(), segment.time_index.pending_write()),
            };
            let index_files = [
                (name::INDEX, segment.offset_index.len(), pending_offsets),
                (name::TIME_INDEX, segment.time_index.len(), pending_times),
                (name::TXN_INDEX, segment.txn_index.len(), segment.txn_index.pending_write()),
            ];
            let has_pending_entries = index_files.iter().any(|(_, _, pending)| pending.is_some());
            if !segment.is_dirty() && !has_pending_entries && !syncs_indexes {
                continue;
            }
            for (kind, len, pending) in index_files {
                if pending.is_some() || (syncs_indexes && len > 0) {
                    let path = name::file(&self.dir, segment.base, kind);
                    // Always sync the transaction index: recovery replays only the aborts after the
                    // last producer snapshot.
                    let sync = syncs_indexes || kind == name::TXN_INDEX;
                    indexes.push(IndexWrite { path, pending, sync });
                }
            }
            if segment.is_dirty() || (syncs_indexes && segment.was_trimmed) {
                let path = name::file(&self.dir, segment.base, name::LOG);
                logs.push((path, segment.file.clone()));
            }
            flushed_segments.push(FlushedSegment {
                base: segment.base,
                size: segment.size,
                offset_entries: if defers_index_writes { 0 } else { segment.offset_index.len() },
                time_entries: if defers_index_writes { 0 } else { segment.time_index.len() },
                aborted_entries: segment.txn_index.len(),
                indexes_synced: syncs_indexes,
            });
        }
        let writes_epochs = self.needs_epoch_checkpoint()
            || (is_closing && self.flush_state.epochs_dirty && !self.segments.is_empty());
        self.flush_state.in_flight = true;
        self.durable.begin_sync(self.state.end());
        let evictions = self.evictions();
        let flush_state = &mut self.flush_state;
        flush_state.snapshot_in_flight =
            flush_state.pending_snapshots.first().map(|(offset, _)| *offset);
        if writes_epochs {
            (flush_state.epochs_dirty, flush_state.has_epochs_file) = (false, true);
        }
        FlushJob {
            disk: self.disk.clone(),
            journal: Arc::clone(&self.journal),
            written_runs: Vec::new(),
            topic_id: flush_state.parent_dirty.then_some(self.topic_id),
            sync_parent: std::mem::take(&mut flush_state.parent_dirty),
            // An unsynced index does not need a durable directory entry either, and each directory
            // sync costs another commit of the file system's journal.
            sync_dir: std::mem::take(&mut flush_state.dir_dirty)
                || indexes.iter().any(|index| index.sync),
            dir: self.dir.clone(),
            logs,
            indexes,
            evictions,
            snapshots: std::mem::take(&mut flush_state.pending_snapshots),
            epochs: writes_epochs.then(|| self.epochs.encode()),
            receipt: FlushReceipt { end: self.state.end(), segments: flushed_segments },
        }
    }
}
