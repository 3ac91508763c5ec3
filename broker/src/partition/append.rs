//! The append path of a partition: queues batches, writes them, and acknowledges producers in order.

use std::collections::VecDeque;
use std::time::Duration;

use bytes::BytesMut;
use config::Durability;
use engine::log::admit::Origin;
use engine::replication::replica::Event;
use engine::{Now, Offset};
use storage::{Admitted, AppendError, WriteJob};
use tokio::sync::oneshot;
use wire::record::Header;

use super::wait::Uncommitted;
use super::{Missing, Partition, Refused};

/// Whose word a producer waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Acks {
    /// The leader's (acks 0 and 1).
    Leader,
    /// Every in-sync replica's (acks -1).
    All,
}

/// What an acknowledged batch got.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Appended {
    pub(crate) base_offset: Offset,
    /// `-1` unless the broker stamped the records.
    pub(crate) append_time_ms: i64,
    pub(crate) log_start: Offset,
}

/// How an append ended.
pub(crate) type AppendOutcome = Result<Appended, Refused>;

/// When what was written is to be flushed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FlushWanted {
    /// Somebody waits for it.
    Now,
    /// After so long, at the latest with all others of the shard.
    After(Duration),
    /// With all others of the shard.
    Later,
}

pub(super) struct Ack {
    /// Acknowledged once everything below is committed.
    until: Offset,
    admitted: Admitted,
    tell: oneshot::Sender<AppendOutcome>,
}

impl Partition {
    /// Whether a producer with these acks may append (`min.insync.replicas`).
    pub(crate) fn enough_replicas(&self, acks: Acks) -> Result<(), Refused> {
        let (in_sync, wanted) = (self.settings.place.isr.len(), self.settings.min_insync_replicas);
        match acks {
            Acks::All if in_sync < self.settings.enough() => {
                Err(Refused::NotEnoughReplicas { in_sync, wanted })
            }
            Acks::All | Acks::Leader => Ok(()),
        }
    }

    /// Queues one batch for the end of the poll round; `tell` hears when it is committed, or why it was
    /// refused. Returns whether the partition has to be put on the round's list.
    pub(crate) fn append(
        &mut self,
        batch: BytesMut,
        origin: Origin,
        acks: Acks,
        now: Now,
        tell: oneshot::Sender<AppendOutcome>,
    ) -> bool {
        self.used_at = now.tick;
        self.log.set_has_readers(true);
        let epoch = self.settings.place.leader_epoch;
        match self.log.admit(batch, origin, epoch, now) {
            Ok(admitted) => {
                let waiting = match acks {
                    Acks::All => &mut self.acks,
                    Acks::Leader => &mut self.own_acks,
                };
                // A duplicate may repeat a batch of this very round: it waits for all that is queued.
                let until = match waiting.back() {
                    Some(last) => last.until.max(admitted.last_offset + 1),
                    None => admitted.last_offset + 1,
                };
                waiting.push_back(Ack { until, admitted, tell });
                !std::mem::replace(&mut self.scheduled.write, true)
            }
            Err(error) => {
                // The asker may have gone: then nobody wants to know.
                let _ = tell.send(Err(error.into()));
                false
            }
        }
    }

    /// Records that a batch was rejected and will be retried, so that its producer's later batches cannot overtake it.
    pub(crate) fn expect_retry(&mut self, header: &Header, now: Now) {
        self.log.refused(header, now);
    }

    /// Takes the queue for a write in the pool, unless it is smaller than `min_bytes` and can be written at once.
    pub(crate) fn write_job(&mut self, min_bytes: usize, now: Now) -> Option<WriteJob> {
        self.log.write_job(min_bytes, now)
    }

    /// Whether admitted batches wait for a write.
    pub(crate) fn has_queued(&self) -> bool {
        self.log.queued_bytes() > 0
    }

    /// The offset that the next admitted record gets.
    pub(crate) fn next_offset(&self) -> Offset {
        self.log.queued_end()
    }

    /// Writes all queued batches, or completes the write job. Returns when they should be flushed.
    pub(crate) fn write(&mut self, now: Now) -> FlushWanted {
        self.scheduled.write = false;
        if !self.is_here() {
            return FlushWanted::Later;
        }
        let flush = self.write_queue(now);
        if self.is_finishing_write() {
            self.step(Event::WriteFinished);
        }
        flush
    }

    fn write_queue(&mut self, now: Now) -> FlushWanted {
        let before = self.log.state().end();
        match self.log.write(now) {
            Ok(written) => {
                self.begin_epoch_behind(written.end);
                self.uncommitted.written(written.end, written.bytes);
                self.copiers.credit(written.bytes);
                self.followers.tell(self.id, true);
                // In the mode that waits for the disk, a round of duplicates may be committed already.
                self.advance();
                if let Some(follow) = self.replica.fetching() {
                    follow.wrote();
                    self.commit(self.leader_offsets.high_watermark);
                }
                match self.settings.durability {
                    Durability::Replicated => self.flush_wanted(),
                    Durability::Fsync if self.log.flushed_offset() < self.log.state().end() => {
                        FlushWanted::Now
                    }
                    Durability::Fsync => FlushWanted::Later,
                }
            }
            Err(error) => {
                tracing::error!(partition = %self.name(), %error, "cannot write to the log");
                // Some of it may be there.
                let end = self.log.state().end();
                self.begin_epoch_behind(end);
                self.uncommitted = Uncommitted::new(end);
                self.refuse_unwritten(&error);
                if end > before {
                    self.wake_all();
                    self.advance();
                }
                if let Some(follow) = self.replica.fetching() {
                    follow.failed(now);
                }
                FlushWanted::Later
            }
        }
    }

    /// A round that was queued under the epoch before has just been written where this leader's own was to begin: it
    /// begins behind that.
    fn begin_epoch_behind(&mut self, end: Offset) {
        let epoch = self.settings.place.leader_epoch;
        let is_known = self.log.epochs().latest().is_some_and(|latest| latest.epoch >= epoch);
        if self.is_leader() && !is_known {
            self.log.assign_epoch(epoch, end);
        }
    }

    /// When records that nobody waits for are to be flushed.
    fn flush_wanted(&mut self) -> FlushWanted {
        match self.settings.flush_after {
            // A flush that runs goes on with these.
            _ if self.is_flush_due() && !self.jobs.is_flushing => {
                FlushWanted::After(Duration::ZERO)
            }
            Some(after) if !std::mem::replace(&mut self.jobs.is_flush_scheduled, true) => {
                FlushWanted::After(after)
            }
            Some(_) | None => FlushWanted::Later,
        }
    }

    /// Whether as many records wait for the disk as may.
    pub(super) fn is_flush_due(&self) -> bool {
        self.log.state().end() - self.log.flushed_offset() >= self.settings.flush_records
    }

    /// Everything below `to` is safe: acknowledge it and let it be read.
    pub(super) fn commit(&mut self, to: Offset) {
        let before = self.log.state().high_watermark();
        let stable = self.log.last_stable_offset();
        let moved = self.log.advance_high_watermark(to);
        let watermark = self.log.state().high_watermark();
        acknowledge(&mut self.acks, watermark, self.log.state().start());
        if moved {
            // Whoever reads from a follower waits until that knows.
            self.followers.tell(self.id, self.settings.has_far_readers);
            match self.uncommitted.committed(before, watermark) {
                // A marker releases earlier records, whose size is unknown.
                Some(_) if stable < before && stable < self.log.last_stable_offset() => {
                    self.readers.wake_all();
                }
                Some(bytes) => self.readers.credit(bytes),
                // That is worth a look.
                None => self.readers.wake_all(),
            }
        }
    }

    /// Everything below `to` is safe here: producers that wait for no other replica are told.
    pub(super) fn acknowledge_own(&mut self, to: Offset) {
        acknowledge(&mut self.own_acks, to, self.log.state().start());
    }

    /// What was queued and not written is refused: with the write's own error first, then as failed.
    fn refuse_unwritten(&mut self, error: &AppendError) {
        let end = self.log.state().end();
        for waiting in [&mut self.acks, &mut self.own_acks] {
            while waiting.back().is_some_and(|ack| ack.until > end) {
                let Ack { tell, .. } = waiting.pop_back().expect("looked at it above");
                let refusal = match error {
                    AppendError::DiskFull { path } => AppendError::DiskFull { path: path.clone() },
                    other => AppendError::Failed(other.to_string()),
                };
                let _ = tell.send(Err(refusal.into()));
            }
        }
    }

    /// The log is out of service: everybody who waits is told.
    pub(crate) fn fail(&mut self, why: &str) {
        self.log.fail(why);
        for Ack { tell, .. } in self.acks.drain(..).chain(self.own_acks.drain(..)) {
            let _ = tell.send(Err(AppendError::Failed(why.to_owned()).into()));
        }
        self.wake_all();
    }

    pub(super) fn send_away(&mut self, why: &Missing) {
        for Ack { tell, .. } in self.acks.drain(..).chain(self.own_acks.drain(..)) {
            let _ = tell.send(Err(Refused::Missing(why.clone())));
        }
    }
}

/// Tells the producers whose records all lie below `to`.
fn acknowledge(waiting: &mut VecDeque<Ack>, to: Offset, log_start: Offset) {
    while waiting.front().is_some_and(|ack| ack.until <= to) {
        let Ack { admitted, tell, .. } = waiting.pop_front().expect("looked at it above");
        let _ = tell.send(Ok(Appended {
            base_offset: admitted.base_offset,
            append_time_ms: admitted.append_time_ms.unwrap_or(-1),
            log_start,
        }));
    }
}
