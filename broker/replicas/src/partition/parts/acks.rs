//! The producers that wait for their acknowledgements.

use std::collections::VecDeque;

use engine::Offset;
use engine::capacity::ReleaseSpare;
use engine::replication::held_back::Paths;
use storage::{AppendError, AppendInfo};
use tokio::sync::oneshot;

use crate::partition::{AppendRejection, PartitionUnavailable};

/// The replicas that must store a batch before it is acknowledged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Acks {
    /// The leader only (`acks=0` and `acks=1`).
    Leader,
    /// All in-sync replicas (`acks=-1`).
    All,
}

/// The offsets and timestamp of an acknowledged batch.
#[derive(Clone, Copy, Debug)]
pub struct AppendResult {
    pub base_offset: Offset,
    /// `-1` unless the broker assigned the timestamps (`LogAppendTime`).
    pub append_time_ms: i64,
    pub log_start: Offset,
    /// The replication that the acknowledgement waited for.
    pub paths: Paths,
}

/// The result of an append.
pub type AppendOutcome = Result<AppendResult, AppendRejection>;

/// An append that has not been acknowledged yet.
struct PendingAck {
    /// The batch is acknowledged once all records below this offset are committed.
    required_offset: Offset,
    append_info: AppendInfo,
    reply_tx: oneshot::Sender<AppendOutcome>,
}

/// The appends that have not been answered yet, in one queue for each kind of [`Acks`].
///
/// The required offsets in a queue never decrease, so its appends are acknowledged in order. Each append gets exactly
/// one answer.
#[derive(Default)]
pub(in crate::partition) struct PendingAcks {
    /// Producers that wait for the whole ISR.
    isr: VecDeque<PendingAck>,
    /// Producers that wait only for this replica.
    leader: VecDeque<PendingAck>,
    /// The end of the last append that was acknowledged without waiting for the ISR.
    leader_ack_end: Offset,
    /// The log end offset when the broker began to stop.
    stop_offset: Option<Offset>,
}

impl PendingAcks {
    pub(in crate::partition) fn push(
        &mut self,
        acks: Acks,
        append_info: AppendInfo,
        reply_tx: oneshot::Sender<AppendOutcome>,
    ) {
        let pending = match acks {
            Acks::All => &mut self.isr,
            Acks::Leader => &mut self.leader,
        };
        // A duplicate may repeat a batch that is still queued, so it waits for all queued
        // batches.
        let required_offset = match pending.back() {
            Some(last) => last.required_offset.max(append_info.last_offset + 1),
            None => append_info.last_offset + 1,
        };
        pending.push_back(PendingAck { required_offset, append_info, reply_tx });
    }

    /// Acknowledges the appends below the high watermark that wait for the ISR.
    pub(in crate::partition) fn acknowledge_committed(
        &mut self,
        watermark: Offset,
        log_start: Offset,
        paths: Paths,
    ) {
        acknowledge(&mut self.isr, watermark, log_start, paths);
    }

    /// Acknowledges the appends below `to` that wait for no other replica.
    pub(in crate::partition) fn acknowledge_local(&mut self, to: Offset, log_start: Offset) {
        let due = self.leader.iter().map(|ack| ack.required_offset).take_while(|end| *end <= to);
        self.leader_ack_end = due.fold(self.leader_ack_end, Offset::max);
        acknowledge(&mut self.leader, to, log_start, Paths::default());
    }

    pub(in crate::partition) fn leader_ack_end(&self) -> Offset {
        self.leader_ack_end
    }

    pub(in crate::partition) fn on_truncated(&mut self, log_end: Offset) {
        self.leader_ack_end = self.leader_ack_end.min(log_end);
    }

    /// Records that the broker is stopping. Returns the `log_end` of the first call.
    pub(in crate::partition) fn begin_stop(&mut self, log_end: Offset) -> Offset {
        *self.stop_offset.get_or_insert(log_end)
    }

    /// Whether only committed records may be acknowledged, because the broker is stopping.
    pub(in crate::partition) fn is_stopping(&self) -> bool {
        self.stop_offset.is_some()
    }

    /// Fails the appends beyond `log_end`, which were queued but not written, with `DiskFull` or else `Failed`.
    pub(in crate::partition) fn fail_unwritten(&mut self, log_end: Offset, error: &AppendError) {
        for pending in [&mut self.isr, &mut self.leader] {
            while let Some(ack) = pending.pop_back_if(|ack| ack.required_offset > log_end) {
                let rejection = match error {
                    AppendError::DiskFull { path } => AppendError::DiskFull { path: path.clone() },
                    other => AppendError::Failed(other.to_string()),
                };
                let _ = ack.reply_tx.send(Err(rejection.into()));
            }
        }
    }

    /// Fails all appends, because the partition no longer serves them.
    pub(in crate::partition) fn fail_unavailable(&mut self, reason: &PartitionUnavailable) {
        self.fail_all(|| AppendRejection::Unavailable(reason.clone()));
    }

    pub(in crate::partition) fn fail_all(&mut self, rejection: impl Fn() -> AppendRejection) {
        for PendingAck { reply_tx, .. } in self.isr.drain(..).chain(self.leader.drain(..)) {
            let _ = reply_tx.send(Err(rejection()));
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

#[cfg(test)]
mod tests {
    use super::*;

    fn push(
        pending: &mut PendingAcks,
        acks: Acks,
        offset: Offset,
    ) -> oneshot::Receiver<AppendOutcome> {
        let (reply_tx, reply_rx) = oneshot::channel();
        let info = AppendInfo {
            base_offset: offset,
            last_offset: offset,
            append_time_ms: None,
            is_duplicate: false,
        };
        pending.push(acks, info, reply_tx);
        reply_rx
    }

    #[test]
    fn retry_of_an_old_batch_does_not_overtake_a_newer_one() {
        let mut pending = PendingAcks::default();
        let [mut newer, mut retry] = [5, 2].map(|offset| push(&mut pending, Acks::All, offset));
        pending.acknowledge_committed(5, 0, Paths::default());
        assert!(newer.try_recv().is_err() && retry.try_recv().is_err());
        pending.acknowledge_committed(6, 0, Paths::default());
        assert!(matches!(newer.try_recv(), Ok(Ok(AppendResult { base_offset: 5, .. }))));
        assert!(matches!(retry.try_recv(), Ok(Ok(AppendResult { base_offset: 2, .. }))));
    }

    #[test]
    fn local_acknowledgement_is_remembered_and_leaves_the_other_queue() {
        let mut pending = PendingAcks::default();
        let mut all = push(&mut pending, Acks::All, 0);
        let [mut written, mut unwritten] = [1, 2].map(|it| push(&mut pending, Acks::Leader, it));
        pending.fail_unwritten(2, &AppendError::Failed("bad disk".to_owned()));
        pending.acknowledge_local(2, 0);
        assert!(all.try_recv().is_err());
        assert!(matches!((written.try_recv(), unwritten.try_recv()), (Ok(Ok(_)), Ok(Err(_)))));
        assert_eq!(pending.leader_ack_end(), 2);
    }
}
