//! What makes written bytes safe, and the end of a log's use.

use std::io;
use std::sync::Arc;

use engine::Offset;
use world::File;

use super::PartitionLog;
use crate::error::FlushError;
use crate::job::{CloseJob, FlushJob, FlushTicket, IndexWrite, SegmentTicket};
use crate::segment::index::HOT_ENTRIES_MAX;
use crate::segment::name;

/// The leader epochs of a log that is no larger are not written until it is closed: a start reads them from its batches. Where
/// thousands of partitions begin at once, each file more is felt.
const SCANNED_BYTES_MAX: u64 = 64 << 10;

/// A producer snapshot is due after so many bytes even without a roll, so that a restart replays no more.
const SNAPSHOT_EVERY_BYTES: u64 = 64 << 20;
/// New index entries of the active segment wait until there are this many. Recovery rebuilds the missing ones.
const DEFERRED_ENTRIES_MAX: usize = 128;
/// A replica without readers keeps this much of its active segment cached, for a failover.
const CACHED_BYTES_MIN: u64 = 4 << 20;

impl PartitionLog {
    /// What makes all that was written so far survive a power loss; `None` if it does, or if a job is
    /// out already. Run it on `Pool::Flush`.
    pub fn flush_job(&mut self) -> Option<FlushJob> {
        let is_clean = !self.has_unsynced();
        if is_clean || self.is_truncating || self.unsynced.in_flight || self.failure.is_some() {
            return None;
        }
        if self.unsynced.since_snapshot >= SNAPSHOT_EVERY_BYTES {
            self.snapshot_producers();
        }
        Some(self.make_flush_job(false))
    }

    /// Takes note of a flush; returns [`PartitionLog::flushed_offset`].
    pub fn flushed(&mut self, ticket: FlushTicket) -> Offset {
        (self.unsynced.in_flight, self.unsynced.snapshot_in_flight) = (false, None);
        let active = self.segments.back().map(|active| active.base);
        for flushed in ticket.segments {
            let found = self.segments.binary_search_by_key(&flushed.base, |segment| segment.base);
            let Ok(index) = found else { continue };
            let segment = &mut self.segments[index];
            let is_active = active == Some(segment.base);
            let keep = if is_active { HOT_ENTRIES_MAX } else { 0 };
            segment.flushed_size = segment.flushed_size.max(flushed.size);
            segment.offsets.mark_written(flushed.offsets, keep);
            segment.times.mark_written(flushed.times, keep);
            segment.aborted.mark_written(flushed.aborted, keep);
            segment.indexes_synced |= flushed.indexes_synced;
            if !is_active && !segment.is_dirty() {
                segment.file = None;
            }
        }
        self.recovery_point = self.recovery_point.max(ticket.end);
        assert!(self.recovery_point <= self.state.end(), "only what was written is flushed");
        self.recovery_point
    }

    /// Ends the log's use, once no flush is in flight. Run the job on `Pool::Flush`. What is queued and not
    /// written is forgotten.
    pub fn close(mut self) -> CloseJob {
        self.forget_queued();
        let failure = self.failure.take();
        let knows_what_is_synced = failure.is_some() || !self.unsynced.in_flight;
        assert!(knows_what_is_synced, "a flush has ended before the log is closed");
        if failure.is_none() {
            if let Some(active) = self.segments.back_mut() {
                active.index_time();
            }
            if !self.segments.is_empty() && self.unsynced.snapshot_end < self.state.end() {
                self.snapshot_producers();
            }
        }
        let mut checkpoint = self.checkpoint();
        checkpoint.recovery_point = self.state.end();
        let flush = match failure {
            None => Ok(self.make_flush_job(true)),
            Some(why) => Err(FlushError { path: self.dir, source: io::Error::other(why) }),
        };
        CloseJob { flush, checkpoint }
    }

    fn has_unsynced(&self) -> bool {
        let unsynced = &self.unsynced;
        unsynced.folder
            || unsynced.names
            || self.owes_epochs()
            || !unsynced.snapshots.is_empty()
            || self.recovery_point < self.state.end()
            || self.segments.back().is_some_and(crate::segment::Segment::is_dirty)
    }

    /// Whether the epochs' file is due.
    fn owes_epochs(&self) -> bool {
        let is_small = self.segments.len() == 1 && self.size_bytes() <= SCANNED_BYTES_MAX;
        // With batches missing, or in the bucket, one does not see any more where an epoch began.
        let is_whole = !self.has_gaps() && self.local_start() == self.state.start();
        let can_wait = is_small && is_whole && !self.unsynced.has_epochs_file;
        self.unsynced.epochs && !self.segments.is_empty() && !can_wait
    }

    /// The producer snapshots up to this offset are on disk. That of a segment's end is written by the flush that comes after.
    pub(super) fn noted_offset(&self) -> Offset {
        let owed = self.unsynced.snapshots.first().map(|(offset, _)| *offset);
        self.unsynced.snapshot_in_flight.or(owed).map_or(Offset::MAX, |offset| offset - 1)
    }

    fn snapshot_producers(&mut self) {
        let end = self.state.end();
        self.unsynced.snapshots.push((end, self.snapshot_before(&self.queue)));
        self.unsynced.snapshot_end = end;
        self.unsynced.since_snapshot = 0;
    }

    /// The file prefixes to drop from the page cache, which leaves it to the replicas that serve reads.
    fn evictions(&mut self) -> Vec<(Arc<dyn File>, u64)> {
        if self.has_readers || self.config.compact {
            return Vec::new();
        }
        let dirty = self.segments.iter_mut().rev().take_while(|it| it.is_dirty());
        dirty
            .filter(|it| it.size >= it.evicted_size + 2 * CACHED_BYTES_MIN)
            .filter_map(|segment| {
                segment.evicted_size = segment.size - CACHED_BYTES_MIN;
                segment.cache.forget(&(0..segment.evicted_size));
                Some((segment.file.clone()?, segment.evicted_size))
            })
            .collect()
    }

    fn make_flush_job(&mut self, seals_all: bool) -> FlushJob {
        let mut indexes = Vec::new();
        let mut logs = Vec::new();
        let mut tickets = Vec::new();
        let last = self.segments.len().saturating_sub(1);
        for (index, segment) in self.segments.iter().enumerate() {
            let syncs_indexes = (seals_all || index < last) && !segment.indexes_synced;
            let defers = !seals_all
                && index == last
                && segment.offsets.can_defer(DEFERRED_ENTRIES_MAX)
                && segment.times.can_defer(DEFERRED_ENTRIES_MAX);
            let (offsets, times) = match defers {
                true => (None, None),
                false => (segment.offsets.unwritten(), segment.times.unwritten()),
            };
            let parts = [
                (name::INDEX, segment.offsets.len(), offsets),
                (name::TIME_INDEX, segment.times.len(), times),
                (name::TXN_INDEX, segment.aborted.len(), segment.aborted.unwritten()),
            ];
            let has_index = parts.iter().any(|(_, _, unwritten)| unwritten.is_some());
            if !segment.is_dirty() && !has_index && !syncs_indexes {
                continue;
            }
            for (kind, len, unwritten) in parts {
                if unwritten.is_some() || (syncs_indexes && len > 0) {
                    let path = name::file(&self.dir, segment.base, kind);
                    // Recovery replays only the aborts after the last producer snapshot.
                    let sync = syncs_indexes || kind == name::TXN_INDEX;
                    indexes.push(IndexWrite { path, unwritten, sync });
                }
            }
            if segment.is_dirty() {
                let path = name::file(&self.dir, segment.base, name::LOG);
                logs.push((path, segment.file.clone()));
            }
            tickets.push(SegmentTicket {
                base: segment.base,
                size: segment.size,
                offsets: if defers { 0 } else { segment.offsets.len() },
                times: if defers { 0 } else { segment.times.len() },
                aborted: segment.aborted.len(),
                indexes_synced: syncs_indexes,
            });
        }
        let writes_epochs =
            self.owes_epochs() || (seals_all && self.unsynced.epochs && !self.segments.is_empty());
        self.unsynced.in_flight = true;
        let evictions = self.evictions();
        let unsynced = &mut self.unsynced;
        unsynced.snapshot_in_flight = unsynced.snapshots.first().map(|(offset, _)| *offset);
        if writes_epochs {
            (unsynced.epochs, unsynced.has_epochs_file) = (false, true);
        }
        FlushJob {
            disk: self.disk.clone(),
            topic_id: unsynced.folder.then_some(self.topic_id),
            sync_parent: std::mem::take(&mut unsynced.folder),
            // The name of an index that may be lost may be lost as well, and each sync of the folder costs one more commit
            // of the file system's journal.
            sync_names: std::mem::take(&mut unsynced.names)
                || indexes.iter().any(|index| index.sync),
            dir: self.dir.clone(),
            logs,
            indexes,
            evictions,
            snapshots: std::mem::take(&mut unsynced.snapshots),
            epochs: writes_epochs.then(|| self.epochs.encode()),
            ticket: FlushTicket { end: self.state.end(), segments: tickets },
        }
    }
}
