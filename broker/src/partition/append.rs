//! The append path of a partition: queues batches, writes them, and acknowledges producers in order.

use std::collections::VecDeque;
use std::time::Duration;

use bytes::BytesMut;
use config::Durability;
use engine::capacity::ReleaseSpare;
use engine::log::admit::Origin;
use engine::replication::held_back::Paths;
use engine::replication::replica::Event;
use engine::{Now, Offset};
use storage::{AppendError, AppendInfo, WriteJob};
use tokio::sync::oneshot;
use wire::record::Header;

use super::wait::UncommittedWrites;
use super::{AppendRejection, Partition, PartitionUnavailable};

/// The replicas that must store a batch before it is acknowledged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Acks {
    /// The leader only (`acks=0` and `acks=1`).
    Leader,
    /// All in-sync replicas (`acks=-1`).
    All,
}

/// The offsets and timestamp of an acknowledged batch.
#[derive(Clone, Copy, Debug)]
pub(crate) struct AppendResult {
    pub(crate) base_offset: Offset,
    /// `-1` unless the broker assigned the timestamps (`LogAppendTime`).
    pub(crate) append_time_ms: i64,
    pub(crate) log_start: Offset,
    /// The replication that the acknowledgement waited for.
    pub(crate) paths: Paths,
}

/// The result of an append.
pub(crate) type AppendOutcome = Result<AppendResult, AppendRejection>;

/// When to flush the records that were just written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FlushSchedule {
    /// Immediately, because acknowledgements wait for the flush.
    Now,
    /// After this delay, or with the shard's periodic flush if that comes first.
    After(Duration),
    /// With the shard's periodic flush.
    Later,
}

/// An append that has not been acknowledged yet.
pub(super) struct PendingAck {
    /// The batch is acknowledged once all records below this offset are committed.
    required_offset: Offset,
    append_info: AppendInfo,
    reply_tx: oneshot::Sender<AppendOutcome>,
}

impl Partition {
    /// Rejects an `acks=all` append if the ISR is smaller than `min.insync.replicas`.
    pub(crate) fn check_min_isr(&self, acks: Acks) -> Result<(), AppendRejection> {
        let (in_sync, min_isr) =
            (self.settings.partition_state.isr.len(), self.settings.min_insync_replicas);
        match acks {
            Acks::All if in_sync < self.settings.min_isr() => {
                Err(AppendRejection::NotEnoughReplicas { in_sync, min_isr })
            }
            Acks::All | Acks::Leader => Ok(()),
        }
    }

    /// Queues one batch for the end of the event loop iteration. `reply_tx` receives the acknowledgement or
    /// the rejection. Returns whether the caller must add the partition to the shard's write list.
    pub(crate) fn append(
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
                let pending = match acks {
                    Acks::All => &mut self.isr_acks,
                    Acks::Leader => &mut self.leader_acks,
                };
                // A duplicate may repeat a batch that is still queued, so it waits for all queued
                // batches.
                let required_offset = match pending.back() {
                    Some(last) => last.required_offset.max(append_info.last_offset + 1),
                    None => append_info.last_offset + 1,
                };
                pending.push_back(PendingAck { required_offset, append_info, reply_tx });
                !std::mem::replace(&mut self.scheduled.write, true)
            }
            Err(error) => {
                // The caller may have dropped the receiver.
                let _ = reply_tx.send(Err(error.into()));
                false
            }
        }
    }

    /// Records that a batch was rejected and will be retried, so that its producer's later batches cannot overtake it.
    pub(crate) fn expect_retry(&mut self, header: &Header, now: Now) {
        self.log.producer_state_mut().record_rejected(header, now);
    }

    /// Returns a job that writes the queued batches on the write thread pool, or `None` if they are
    /// smaller than `min_bytes` and can be written inline.
    pub(crate) fn write_job(&mut self, min_bytes: usize, now: Now) -> Option<WriteJob> {
        self.log.write_job(min_bytes, now)
    }

    /// Whether queued batches are waiting for a write.
    pub(crate) fn has_queued(&self) -> bool {
        !self.log.queue().is_empty()
    }

    /// Whether everything that was appended is written and below the high watermark.
    pub(crate) fn is_all_committed(&self) -> bool {
        let state = self.log.state();
        state.high_watermark() == state.end()
            && !self.has_queued()
            && !self.log.queue().has_write_job()
    }

    pub(crate) fn queued_batches(&self) -> usize {
        self.log.queue().len()
    }

    /// The offset that the next appended record gets.
    pub(crate) fn next_offset(&self) -> Offset {
        self.log.queued_end()
    }

    /// Writes all queued batches, or completes the write job. Returns when they should be flushed.
    pub(crate) fn write(&mut self, now: Now) -> FlushSchedule {
        self.scheduled.write = false;
        if !self.is_attached() {
            return FlushSchedule::Later;
        }
        let flush = self.write_queue(now);
        if self.is_finishing_write() {
            self.step(Event::WriteFinished);
        }
        flush
    }

    fn write_queue(&mut self, now: Now) -> FlushSchedule {
        let before = self.log.state().end();
        let is_in_isr = self.assignment().isr.contains(&self.settings.broker_id);
        self.log.write_policy_mut().set_catching_up(!is_in_isr);
        match self.log.write(now) {
            Ok(written) => {
                self.start_epoch_after_write(written.end);
                self.uncommitted.record_write(written.end, written.bytes);
                self.follower_waiters.add_available_bytes(written.bytes);
                self.follower_sessions.notify(self.id, true);
                // Do this even for `fsync` topics: a write of only duplicates may already be
                // committed.
                self.maybe_advance_high_watermark();
                if let Some(fetcher) = self.replica.fetching() {
                    fetcher.on_appended();
                    self.commit(self.leader_offsets.high_watermark);
                }
                match self.settings.durability {
                    Durability::Replicated => self.schedule_flush(),
                    Durability::Fsync
                        if self.log.flush_progress().flushed_offset() < self.log.state().end() =>
                    {
                        FlushSchedule::Now
                    }
                    Durability::Fsync => FlushSchedule::Later,
                }
            }
            Err(error) => {
                tracing::error!(partition = %self.name(), %error, "cannot write to the log");
                // The write may have partly succeeded.
                let end = self.log.state().end();
                self.start_epoch_after_write(end);
                self.uncommitted = UncommittedWrites::new(end);
                self.fail_unwritten(&error);
                if end > before {
                    self.wake_all();
                    self.maybe_advance_high_watermark();
                }
                if let Some(fetcher) = self.replica.fetching() {
                    fetcher.on_failure(now);
                }
                FlushSchedule::Later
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

    /// Decides when to flush records whose acknowledgements do not wait for fsync.
    fn schedule_flush(&mut self) -> FlushSchedule {
        match self.settings.flush_after {
            _ if self.is_flush_due() => FlushSchedule::After(Duration::ZERO),
            Some(after) if !std::mem::replace(&mut self.jobs.is_flush_scheduled, true) => {
                FlushSchedule::After(after)
            }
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
        let paths = self.replication_paths();
        acknowledge(&mut self.isr_acks, watermark, self.log.state().start(), paths);
        if advanced {
            // Wake the followers at once if consumers fetch from them, because those consumers wait
            // until the follower learns the new high watermark.
            self.follower_sessions.notify(self.id, self.settings.follower_fetch_enabled);
            // A transaction marker advances the last stable offset by an unknown number of bytes.
            let ends_transaction = previous_stable < previous_watermark
                && previous_stable < self.log.last_stable_offset();
            let bytes = self.uncommitted.take_committed(previous_watermark, watermark);
            self.notify_consumers(bytes.filter(|_| !ends_transaction));
        }
    }

    /// Acknowledges the appends below `to` that wait for no other replica.
    pub(super) fn acknowledge_local(&mut self, to: Offset) {
        let due =
            self.leader_acks.iter().map(|ack| ack.required_offset).take_while(|end| *end <= to);
        self.leader_ack_end = due.fold(self.leader_ack_end, Offset::max);
        acknowledge(&mut self.leader_acks, to, self.log.state().start(), Paths::default());
    }

    /// Fails the appends that were queued but not written, with `DiskFull` or else `Failed`.
    fn fail_unwritten(&mut self, error: &AppendError) {
        let end = self.log.state().end();
        for pending in [&mut self.isr_acks, &mut self.leader_acks] {
            while pending.back().is_some_and(|ack| ack.required_offset > end) {
                let PendingAck { reply_tx, .. } =
                    pending.pop_back().expect("the queue is not empty");
                let rejection = match error {
                    AppendError::DiskFull { path } => AppendError::DiskFull { path: path.clone() },
                    other => AppendError::Failed(other.to_string()),
                };
                let _ = reply_tx.send(Err(rejection.into()));
            }
        }
    }

    /// Takes the log offline, fails all pending appends and wakes all fetches.
    pub(crate) fn fail(&mut self, reason: &str) {
        self.log.fail(reason);
        for PendingAck { reply_tx, .. } in self.isr_acks.drain(..).chain(self.leader_acks.drain(..))
        {
            let _ = reply_tx.send(Err(AppendError::Failed(reason.to_owned()).into()));
        }
        self.wake_all();
    }

    pub(super) fn fail_pending_appends(&mut self, reason: &PartitionUnavailable) {
        for PendingAck { reply_tx, .. } in self.isr_acks.drain(..).chain(self.leader_acks.drain(..))
        {
            let _ = reply_tx.send(Err(AppendRejection::Unavailable(reason.clone())));
        }
    }
}

/// Acknowledges the pending appends whose records are all below `to`.
fn acknowledge(pending: &mut VecDeque<PendingAck>, to: Offset, log_start: Offset, paths: Paths) {
    while pending.front().is_some_and(|ack| ack.required_offset <= to) {
        let PendingAck { append_info, reply_tx, .. } =
            pending.pop_front().expect("the queue is not empty");
        let _ = reply_tx.send(Ok(AppendResult {
            base_offset: append_info.base_offset,
            append_time_ms: append_info.append_time_ms.unwrap_or(-1),
            log_start,
            paths,
        }));
    }
    pending.release_spare();
}
