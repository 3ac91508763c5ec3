//! What a flush writes and syncs of the segments, and what it leaves in memory.

use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use engine::Offset;
use world::File;
use world::disk::BLOCK_BYTES;

use super::{DirChanges, SegmentList};
use crate::job::{FlushJob, FlushReceipt, FlushedSegment, IndexWrite, SyncJob, WritebackJob};
use crate::segment::index::CACHED_ENTRIES_MAX;
use crate::segment::name;

/// Index entries of the active segment are written once this many are buffered. After a crash,
/// recovery rebuilds the unwritten ones.
const DEFERRED_ENTRIES_MAX: usize = 128;
/// A replica without readers keeps this much of its active segment cached, for a failover.
const CACHED_BYTES_MIN: u64 = 4 << 20;

impl SegmentList {
    /// Returns the size of the active segment's unflushed bytes that nothing is writing yet.
    pub fn unwritten_bytes(&self) -> u64 {
        let active = self.active().filter(|it| it.direct.is_none());
        active.map_or(0, |it| it.size.saturating_sub(it.flushed_size.max(it.writeback_size)))
    }

    /// Returns a job that starts writing those bytes, to run on `Pool::Flush`.
    pub fn writeback_job(&mut self) -> Option<WritebackJob> {
        let unwritten = Some(self.unwritten_bytes()).filter(|bytes| *bytes > 0)?;
        let active = self.segments.back_mut()?;
        let file = active.file.clone()?;
        let start = active.size - unwritten;
        // The next append would dirty a partial block again.
        active.writeback_size = start.max(active.size - active.size % BLOCK_BYTES as u64);
        Some(WritebackJob { file, bytes: start..active.writeback_size })
    }

    /// Returns a job that flushes the segments, their indexes and the directory, for a log that ends at `end`.
    pub(crate) fn flush_job(&mut self, end: Offset, is_closing: bool) -> FlushJob {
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
                    let path = self.dir.file(segment.base, kind);
                    // Always sync the transaction index: recovery replays only the aborts after the
                    // last producer snapshot.
                    let sync = syncs_indexes || kind == name::TXN_INDEX;
                    indexes.push(IndexWrite { path, pending, sync });
                }
            }
            if segment.is_dirty() || (syncs_indexes && segment.was_trimmed) {
                let path = self.dir.file(segment.base, name::LOG);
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
        let unsynced = std::mem::replace(&mut self.unsynced, DirChanges::None);
        let is_new_dir = unsynced == DirChanges::Created;
        FlushJob {
            disk: Arc::clone(self.dir.disk()),
            journal: Arc::clone(&self.dir.shared().journal),
            written_runs: Vec::new(),
            topic_id: is_new_dir.then(|| self.dir.topic_id()),
            sync_parent: is_new_dir,
            // An unsynced index does not need a durable directory entry either, and each directory
            // sync costs another commit of the file system's journal.
            sync_dir: unsynced != DirChanges::None || indexes.iter().any(|index| index.sync),
            dir: self.dir.path().to_owned(),
            logs,
            indexes,
            evictions: Vec::new(),
            snapshots: Vec::new(),
            epochs: None,
            receipt: FlushReceipt { end, segments: flushed_segments },
        }
    }

    /// Returns a job that syncs the records at these offsets, which reach to the end of the log.
    pub(crate) fn sync_job(&mut self, offsets: Range<Offset>) -> SyncJob {
        let names = std::mem::replace(&mut self.unsynced_names, DirChanges::None);
        let mut files = Vec::new();
        for segment in &self.segments {
            // Recovery would take the padding of a sealed segment for the end of the log.
            let was_sealed =
                names != DirChanges::None && segment.was_trimmed && !segment.indexes_synced;
            if segment.end > offsets.start || was_sealed {
                files.push((self.dir.file(segment.base, name::LOG), segment.file.clone()));
            }
        }
        let mut dirs = Vec::new();
        if names != DirChanges::None {
            dirs.push(self.dir.path().to_owned());
        }
        if names == DirChanges::Created {
            files.push((self.dir.path().join(name::PARTITION_METADATA), None));
            dirs.extend(self.dir.path().parent().map(Path::to_owned));
        }
        SyncJob { disk: Arc::clone(self.dir.disk()), files, dirs, end: offsets.end }
    }

    /// Returns the file prefixes to evict from the page cache, to free memory for the replicas that
    /// serve reads.
    pub(crate) fn take_evictions(&mut self) -> Vec<(Arc<dyn File>, u64)> {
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

    /// Records what a flush has covered, and closes the files that are complete.
    pub(crate) fn complete_flush(&mut self, flushed_segments: Vec<FlushedSegment>) {
        self.unsynced_names = self.unsynced_names.min(self.unsynced);
        let active = self.segments.back().map(|active| active.base);
        for flushed in flushed_segments {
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
    }

    /// Completes the active segment for the last flush. Returns its path and size if its file has padding, which the
    /// caller must remove.
    pub(crate) fn close_active(&mut self) -> Option<(PathBuf, u64)> {
        let active = self.segments.back_mut()?;
        let is_padded = active.direct.is_some();
        active.mark_trimmed();
        active.update_time_index();
        is_padded.then(|| (self.dir.file(active.base, name::LOG), active.size))
    }
}
