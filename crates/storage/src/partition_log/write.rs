//! The second half of the append path: writes the queued batches, rolls segments, and reverts a failed write.

use std::io;

use bytes::Bytes;
use engine::{LeaderEpoch, Now, Offset};
use wire::record::Batches;

use super::segments::Run;
use super::{PartitionLog, WriteSummary};
use crate::error::{AppendError, is_full};
use crate::journal::{DurableBy, SegmentId};

impl PartitionLog {
    /// Writes all queued batches, with one call per affected segment. After [`Self::write_job`], it
    /// only completes that job.
    ///
    /// # Errors
    /// After an error, [`engine::log::LogState::end`] is the log end offset, and the caller must
    /// treat all queued batches as failed. A full disk leaves the log online; any other error takes
    /// it offline.
    pub fn write(&mut self, now: Now) -> Result<WriteSummary, AppendError> {
        if let Some(pooled_write) = self.queue.take_pooled_write() {
            return self.complete_pooled_write(pooled_write, now);
        }
        let mut summary = WriteSummary::default();
        while !self.queue.is_empty() {
            if let Err(error) = self.write_run(now, &mut summary) {
                return Err(self.roll_back(&error));
            }
        }
        Ok(WriteSummary { end: self.state.end(), ..summary })
    }

    /// Writes the leading batches that fit into the active segment, or into a new one.
    fn write_run(&mut self, now: Now, summary: &mut WriteSummary) -> io::Result<()> {
        let Run { new_base, count } = self.plan_run(now);
        if let Some(base) = new_base {
            self.roll(base, now)?;
            summary.rolled += 1;
        }
        let buffers = self.queue.take_buffers(count, self.write_policy.has_readers());
        let bytes = buffers.iter().map(Bytes::len).sum();
        let active = self.segments.active().expect("the first batch begins a segment");
        let target = self.journal_target(active.base, active.size, bytes);
        let durable_by = self.segments.write(&buffers, target.as_ref())?;
        summary.bytes += bytes;
        self.apply_run(count, buffers, durable_by, now);
        self.queue.remove_written(count);
        Ok(())
    }

    pub(super) fn plan_run(&self, now: Now) -> Run {
        let must_roll = self.segments.is_roll_requested()
            && !self.flush_progress.is_truncating()
            && self.failure.is_none();
        self.segments.plan_run(self.queue.batches(), must_roll, self.state.end(), &self.config, now)
    }

    /// Returns the segment to name in the journal, if an append of `bytes` at `position` should go through it.
    pub(super) fn journal_target(
        &self,
        base: Offset,
        position: u64,
        bytes: usize,
    ) -> Option<SegmentId> {
        // A replay can create a log's first segment. A roll needs a flush, for its producer snapshot and for the final
        // length of the previous segment.
        let follows_roll = self.segments.bases().next().is_some_and(|first| first < base)
            || self.producers.has_pending_snapshots();
        let progress = &self.flush_progress;
        let continues_log = position > 0
            || (base == self.state.end() && !progress.has_bypassed_journal() && !follows_roll);
        let is_small = progress.is_small_append(bytes, self.write_policy.journal_bytes_max());
        let is_enabled = self.dir().shared().journal.is_enabled();
        (is_enabled && continues_log && is_small).then(|| self.segments.journal_id(base))
    }

    /// Adds the first `count` queued batches to the log, after `buffers` were written to the file.
    pub(super) fn apply_run(
        &mut self,
        count: usize,
        buffers: Vec<Bytes>,
        durable_by: DurableBy,
        now: Now,
    ) {
        let run = &self.queue.batches()[..count];
        let has_readers = self.write_policy.has_readers();
        let base = self.state.end();
        let start_ms = self.write_policy.segment_start_ms(run[0].header().max_timestamp, now);
        self.segments.record_write_time(start_ms, now);
        for queued in run {
            let gap =
                self.segments.record_batch(queued, self.config.index_interval_bytes, has_readers);
            let epoch = LeaderEpoch(queued.header().leader_epoch);
            if epoch.0 >= 0 {
                if !gap.is_empty() {
                    self.epochs.remove_in_gap(gap, epoch);
                }
                self.epochs.assign(epoch, queued.header().base_offset.max(base));
            }
        }
        let end = run[count - 1].header().next_offset();
        let bytes = buffers.iter().map(Bytes::len).sum();
        self.producers.on_written(bytes);
        self.flush_progress.on_append(end, bytes, durable_by);
        let mut from = base;
        for bytes in buffers {
            let end = end_offset_of(&bytes);
            self.tail.push(from, end, bytes);
            from = end;
        }
        if !has_readers {
            self.tail.trim(0);
        }
        self.state.append(end);
        assert!(from == end, "the buffers must cover the run");
    }

    /// Rolls the active segment if it holds a record that was written at least `age_ms` ago, so
    /// that it can be uploaded or compacted. Returns whether it rolled; the caller must then flush
    /// the log.
    pub fn roll_if_older(&mut self, age_ms: i64, now: Now) -> bool {
        self.segments.is_roll_due(age_ms, now) && self.failure.is_none() && self.try_roll(now)
    }

    /// Rolls a new segment at the log end offset, and returns whether that succeeded. Callers retry
    /// later after a failure.
    pub(super) fn try_roll(&mut self, now: Now) -> bool {
        if self.queue.has_write_job() || self.flush_progress.is_truncating() {
            return false;
        }
        let result = self.roll(self.state.end(), now);
        if let Err(error) = &result {
            tracing::warn!(partition = %self.dir().partition(), %error, "cannot roll a new segment");
        }
        result.is_ok()
    }

    /// Rolls a new segment at `base`. If there is an active segment, it is sealed, and a snapshot
    /// is taken of the producer state before the queued batches.
    fn roll(&mut self, base: Offset, now: Now) -> io::Result<()> {
        if self.segments.is_empty() {
            self.segments.create_dir()?;
            self.epochs.on_dir_created();
        }
        self.drop_empty_segment(base)?;
        if self.may_lose_active_segment() {
            self.dir().sync_with_parent()?;
        }
        self.segments.roll(base, now.wall_ms)?;
        if self.segments.len() > 1 {
            self.producers.take_snapshot(base, self.queue.undo_records());
        }
        Ok(())
    }

    /// Whether a power loss may remove the active segment's file, because none of its records is durable yet. Its name
    /// must then be synced before the next segment is created. Otherwise only that one might remain, and the log would
    /// seem to start there.
    pub(super) fn may_lose_active_segment(&self) -> bool {
        let durable = self.flush_progress.flushed_offset();
        self.segments.active().is_some_and(|active| active.size > 0 && durable <= active.base)
    }

    /// Deletes the last segment if it is empty and its base offset is not `next_base`.
    pub(super) fn drop_empty_segment(&mut self, next_base: Offset) -> io::Result<()> {
        let Some(base) = self.segments.unused_base(next_base) else { return Ok(()) };
        self.producers.discard_snapshot(base);
        self.segments.remove_unused()
    }

    /// Discards the queued batches, for which no request is waiting any more. The batches of a write job stay queued,
    /// so this never blocks, and [`Self::write`] has to complete that job.
    pub fn discard_unsubmitted(&mut self) {
        self.queue.discard_unsubmitted(&mut self.producers);
    }

    /// Rejects all queued batches after a failed write, and truncates any partially written bytes.
    pub(super) fn roll_back(&mut self, error: &io::Error) -> AppendError {
        self.queue.reject_all(&mut self.producers);
        // An empty segment that starts after a gap would prevent appending the gap's records, which
        // another leader may have.
        let dropped = self.drop_empty_segment(self.state.end());
        let truncated = self.segments.remove_partial_write();
        let path = self.segments.write_path();
        if let Err(error) = dropped.and(truncated) {
            self.fail(&format!("cannot truncate {} after a failed write: {error}", path.display()));
        }
        if is_full(error) && self.failure.is_none() {
            return AppendError::DiskFull { path };
        }
        self.fail(&format!("cannot write {}: {error}", path.display()));
        AppendError::Failed(self.failure.clone().unwrap_or_default())
    }
}

/// Returns the offset after the last batch in `bytes`.
fn end_offset_of(bytes: &[u8]) -> Offset {
    let last = Batches::new(bytes).last().expect("a buffer has at least one batch");
    last.expect("written batches were validated").header().next_offset()
}
