//! Flushing and closing a log.

use std::io;

use engine::Offset;

use super::PartitionLog;
use super::parts::epoch_cache::EpochCheckpoint;
use crate::error::FlushError;
use crate::job::{CloseJob, FlushJob, FlushReceipt, SyncJob};
use crate::log_dir::Checkpoint;
use crate::segment::Segment;

/// Up to this size, a log writes its leader epoch checkpoint only on close, and recovery reads the
/// epochs from its batches. When thousands of partitions start at once, every extra file is costly.
const EPOCH_SCAN_BYTES_MAX: u64 = 64 << 10;

/// A log is flushed once this much is only durable in the journal. A larger flush would delay the journal's syncs.
const WRITEBACK_BYTES: u64 = 1 << 20;

impl PartitionLog {
    /// Returns a job that makes all written data durable, to run on `Pool::Flush`. Returns `None`
    /// if nothing is dirty, a flush or truncation is running, or the log is offline.
    pub fn flush_job(&mut self) -> Option<FlushJob> {
        let is_busy = self.flush_progress.is_flushing() || self.flush_progress.is_truncating();
        if !self.has_unsynced() || is_busy || self.failure.is_some() {
            return None;
        }
        if self.producers.is_snapshot_due() {
            self.producers.take_snapshot(self.state.end(), self.queue.undo_records());
        }
        Some(self.begin_flush(false))
    }

    /// Whether some records are not durable, and a sync of the journal would not make them so.
    pub fn needs_record_sync(&self) -> bool {
        self.flush_progress.has_bypassed_journal()
            && self.flush_progress.flushed_offset() < self.state.end()
    }

    /// Returns a job that makes those records durable, to run on `Pool::Flush`. Returns `None` if there are none, a
    /// truncation is running, or the log is offline. Neither a truncation nor another such job may start before it ends.
    pub fn sync_job(&mut self) -> Option<SyncJob> {
        if !self.needs_record_sync()
            || self.flush_progress.is_truncating()
            || self.failure.is_some()
        {
            return None;
        }
        Some(self.segments.sync_job(self.flush_progress.begin_record_sync()))
    }

    fn begin_flush(&mut self, is_closing: bool) -> FlushJob {
        let writes_epochs = self.needs_epoch_checkpoint(is_closing);
        self.flush_progress.begin_flush();
        let mut job = self.segments.flush_job(self.state.end(), is_closing);
        if !self.write_policy.has_readers() && !self.config.compact {
            job.evictions = self.segments.take_evictions();
        }
        job.snapshots = self.producers.begin_flush();
        job.epochs = writes_epochs.then(|| self.epochs.take_checkpoint());
        job
    }

    /// Applies the result of a flush, and returns the new [`super::FlushProgress::flushed_offset`].
    pub fn complete_flush(&mut self, receipt: FlushReceipt) -> Offset {
        self.producers.complete_flush();
        self.segments.complete_flush(receipt.segments);
        self.flush_progress.complete_flush(receipt.end);
        self.flush_progress.flushed_offset()
    }

    /// Closes the log and returns the final flush, to run on `Pool::Flush`. No other flush may be
    /// running. Queued batches that were not written are discarded.
    pub fn close(mut self) -> CloseJob {
        self.discard_queued();
        let end = self.state.end();
        let checkpoint = Checkpoint { recovery_point: end, ..self.checkpoint() };
        let unreplicated_end = self.unreplicated_end();
        if let Some(reason) = self.failure.take() {
            let path = self.dir().path().to_owned();
            let flush = Err(FlushError { path, source: io::Error::other(reason) });
            return CloseJob { padded: None, flush, checkpoint, unreplicated_end };
        }
        let padded = self.segments.close_active();
        if !self.segments.is_empty() && self.producers.last_snapshot_offset() < end {
            self.producers.take_snapshot(end, self.queue.undo_records());
        }
        CloseJob { padded, flush: Ok(self.begin_flush(true)), checkpoint, unreplicated_end }
    }

    /// Whether a flush has anything to do.
    pub fn has_unsynced(&self) -> bool {
        self.segments.is_dir_dirty()
            || self.needs_epoch_checkpoint(false)
            || self.producers.has_pending_snapshots()
            || self.flush_progress.has_unsynced_records()
            || self.segments.active().is_some_and(Segment::is_dirty)
    }

    /// Whether the next flush must write the leader epoch checkpoint.
    fn needs_epoch_checkpoint(&self, is_closing: bool) -> bool {
        match self.epochs.checkpoint() {
            _ if self.segments.is_empty() => false,
            EpochCheckpoint::Unneeded | EpochCheckpoint::Current => false,
            EpochCheckpoint::Stale => true,
            EpochCheckpoint::Missing => {
                let is_small =
                    self.segments.len() == 1 && self.segments.size_bytes() <= EPOCH_SCAN_BYTES_MAX;
                // If batches were compacted away or are only in remote storage, a scan cannot find the
                // start of each epoch.
                let has_all_batches =
                    !self.compaction.has_gaps() && self.local_start() == self.state.start();
                is_closing || !is_small || !has_all_batches
            }
        }
    }

    /// Whether some records have bypassed the journal, or enough have gone through it to be worth a flush.
    pub fn needs_flush(&self) -> bool {
        self.flush_progress.has_bypassed_journal()
            || self
                .segments
                .active()
                .is_some_and(|active| active.size >= active.flushed_size + WRITEBACK_BYTES)
    }

    /// Whether the next flush is needed only to free space in the journal. Uploads, compaction and retention wait for
    /// the flush after a roll or a deletion.
    pub fn can_defer_flush(&self) -> bool {
        self.flush_progress.has_unsynced_records()
            && !self.needs_flush()
            && !self.segments.has_unjournaled_dir_changes()
            && !self.producers.has_pending_snapshots()
    }
}
