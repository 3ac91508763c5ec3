//! The append path of a partition: queues batches, writes them, and acknowledges producers in order.

use std::time::Duration;

use bytes::BytesMut;
use engine::log::admit::Origin;
use engine::replication::held_back::Paths;
use engine::replication::replica::Event;
use engine::{Now, Offset};
use storage::{AppendError, WriteJob};
use tokio::sync::oneshot;
use wire::record::Header;

use super::{Acks, AppendOutcome, AppendRejection, Partition, WorkList};

/// When to flush the records that were just written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FlushSchedule {
    /// Immediately, because acknowledgements wait for the flush.
    Now,
    /// After this delay, or with the shard's periodic flush if that comes first.
    After(Duration),
    /// With the shard's periodic flush.
    Later,
}

impl Partition {
    /// Queues one batch for the end of the event loop iteration. `reply_tx` receives the acknowledgement or
    /// the rejection. Returns whether the caller must add the partition to the shard's write list.
    pub fn append(
        &mut self,
        batch: BytesMut,
        origin: Origin,
        acks: Acks,
        now: Now,
        reply_tx: oneshot::Sender<AppendOutcome>,
    ) -> bool {
        self.last_used_at = now.tick;
        self.log.write_policy_mut().set_has_readers(true);
        let epoch = self.settings.partition_state.leader_epoch;
        match self.log.admit(batch, origin, epoch, now) {
            Ok(append_info) => {
                self.traffic.record_batch();
                self.acks.push(acks, append_info, reply_tx);
                self.work_lists.insert(WorkList::Write)
            }
            Err(error) => {
                // The caller may have dropped the receiver.
                let _ = reply_tx.send(Err(error.into()));
                false
            }
        }
    }

    /// Checks whether the producer of a batch may append it now. `header` is `None` for a coordinator's batch.
    pub fn check_producer(&self, header: Option<&Header>) -> Result<(), AppendRejection> {
        self.settings.mirror.check_producer(header.map_or(-1, |it| it.producer_id))?;
        if header.is_some_and(|it| self.log.producers().may_overtake(it)) {
            return Err(AppendRejection::UnknownProducer);
        }
        if header.is_some_and(|it| self.log.producers().is_behind_retry(it)) {
            return Err(AppendRejection::BehindRetry);
        }
        Ok(())
    }

    /// Records that a batch was rejected and will be retried, so that its producer's later batches cannot overtake it.
    pub fn expect_retry(&mut self, header: &Header, now: Now) {
        self.log.producer_state_mut().record_rejected(header, now);
    }

    /// Returns a job that writes the queued batches on the write thread pool, or `None` if they are
    /// smaller than `min_bytes` and can be written inline.
    pub(crate) fn write_job(&mut self, min_bytes: usize, now: Now) -> Option<WriteJob> {
        self.log.write_job(min_bytes, now)
    }

    /// Whether everything that was appended is written and below the high watermark.
    pub fn is_all_committed(&self) -> bool {
        let state = self.log.state();
        state.high_watermark() == state.end()
            && self.log.queue().is_empty()
            && !self.log.queue().has_write_job()
    }

    /// Writes all queued batches, or completes the write job. Returns when they should be flushed.
    /// On an error, their producers have been told.
    pub fn write(&mut self, now: Now) -> Result<FlushSchedule, AppendError> {
        self.work_lists.remove(WorkList::Write);
        if !self.is_attached() {
            return Ok(FlushSchedule::Later);
        }
        let flush = self.write_queue(now);
        if self.role.is_finishing_write() {
            self.step(Event::WriteFinished);
        }
        flush
    }

    fn write_queue(&mut self, now: Now) -> Result<FlushSchedule, AppendError> {
        let before = self.log.state().end();
        self.log.write_policy_mut().set_catching_up(!self.settings.is_in_isr());
        match self.log.write(now) {
            Ok(written) => {
                self.start_epoch_after_write(written.end);
                self.readers.on_write(written.end, written.bytes);
                // Do this even for `fsync` topics: a write of only duplicates may already be
                // committed.
                self.maybe_advance_high_watermark();
                if let Some(fetcher) = self.role.fetching() {
                    fetcher.on_appended();
                    self.commit(self.role.leader_offsets().high_watermark);
                }
                Ok(self.schedule_flush())
            }
            Err(error) => {
                // The write may have partly succeeded.
                let end = self.log.state().end();
                self.start_epoch_after_write(end);
                self.readers.on_failed_write(end);
                self.acks.fail_unwritten(end, &error);
                if end > before {
                    self.readers.wake_all();
                    self.maybe_advance_high_watermark();
                }
                if let Some(fetcher) = self.role.fetching() {
                    fetcher.on_failure(now);
                }
                Err(error)
            }
        }
    }

    /// Records that this leader's epoch starts at `end`, unless the log already has that epoch. The
    /// epoch is missing if batches queued under the previous epoch were written at its start
    /// offset.
    fn start_epoch_after_write(&mut self, end: Offset) {
        let epoch = self.settings.partition_state.leader_epoch;
        let has_epoch = self.log.epochs().latest().is_some_and(|latest| latest.epoch >= epoch);
        if self.is_leader() && !has_epoch {
            self.log.epoch_cache_mut().assign(epoch, end);
        }
    }

    /// Decides when to make the records durable that were just written.
    fn schedule_flush(&mut self) -> FlushSchedule {
        if self.settings.commit_rule.is_fsync() {
            return if self.is_sync_due() { FlushSchedule::Now } else { FlushSchedule::Later };
        }
        match self.settings.flush_after {
            _ if self.is_flush_due() => FlushSchedule::After(Duration::ZERO),
            Some(after) if self.jobs.start_flush_timer() => FlushSchedule::After(after),
            Some(_) | None => FlushSchedule::Later,
        }
    }

    /// Whether the number of unflushed records has reached `flush.messages`.
    pub(super) fn is_flush_due(&self) -> bool {
        self.log.state().end() - self.log.flush_progress().flushed_offset()
            >= self.settings.flush_records
    }

    /// Advances the high watermark to `to`, then acknowledges producers and wakes consumers.
    pub(super) fn commit(&mut self, to: Offset) {
        let previous_watermark = self.log.state().high_watermark();
        let previous_stable = self.log.last_stable_offset();
        let advanced = self.log.advance_high_watermark(to);
        let watermark = self.log.state().high_watermark();
        let paths = Paths {
            used_bucket: self.via_bucket.is_staging(),
            has_direct_topic: !self.settings.replicates_via_bucket,
        };
        self.acks.acknowledge_committed(watermark, self.log.state().start(), paths);
        if advanced {
            // Wake the followers at once if consumers fetch from them, because those consumers wait
            // until the follower learns the new high watermark.
            self.readers.notify_followers(self.settings.follower_fetch_enabled);
            // A transaction marker advances the last stable offset by an unknown number of bytes.
            let ends_transaction = previous_stable < previous_watermark
                && previous_stable < self.log.last_stable_offset();
            self.readers.on_commit(previous_watermark..watermark, ends_transaction);
        }
    }

    /// Takes the log offline, fails all pending appends and wakes all fetches.
    pub fn fail(&mut self, reason: &str) {
        self.log.fail(reason);
        self.acks.fail_all(|| AppendError::Failed(reason.to_owned()).into());
        self.readers.wake_all();
    }
}
