//! Long polling: a Fetch that waits until enough bytes have arrived on any shard.
//!
//! All partitions of a Fetch share one [`FetchWait`]. They hold weak references, so a Fetch that
//! has completed or lost its client costs nothing more. A slot is a partition's index in the Fetch.
//! When records become readable, the partition credits their size towards the Fetch's `min_bytes`.
//! [`UncommittedWrites`] tracks the bytes that are not readable by consumers yet.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::task::Poll;

use engine::Offset;
use engine::capacity::ReleaseSpare;
use futures_util::task::AtomicWaker;

/// A Fetch that waits for a minimum number of bytes.
pub struct FetchWait {
    bytes_needed: AtomicI64,
    /// A bit set of the partitions that have changed, indexed by slot modulo 64.
    changed: AtomicU64,
    waker: AtomicWaker,
}

impl FetchWait {
    /// Creates a wait for `bytes` more bytes.
    pub fn new(bytes: usize) -> Arc<Self> {
        let bytes_needed = AtomicI64::new(i64::try_from(bytes).unwrap_or(i64::MAX));
        Arc::new(Self { bytes_needed, changed: AtomicU64::new(0), waker: AtomicWaker::new() })
    }

    /// Records that `bytes` have become readable in the partition in `slot`.
    pub(super) fn add_available_bytes(&self, slot: usize, bytes: usize) {
        self.changed.fetch_or(bit(slot), Ordering::Release);
        let bytes = i64::try_from(bytes).unwrap_or(i64::MAX);
        let needed = self.bytes_needed.fetch_sub(bytes, Ordering::AcqRel);
        if needed > 0 && needed <= bytes {
            self.waker.wake();
        }
    }

    /// Completes the wait immediately, for a change other than new records.
    pub fn wake(&self) {
        self.changed.store(u64::MAX, Ordering::Release);
        self.bytes_needed.store(0, Ordering::Release);
        self.waker.wake();
    }

    /// Whether the partition in `slot` may have changed since this wait was registered with it.
    pub fn has_changed(&self, slot: usize) -> bool {
        self.changed.load(Ordering::Acquire) & bit(slot) != 0
    }

    /// Completes when enough bytes have arrived or the wait was woken.
    pub async fn ready(&self) {
        poll_fn(|cx| {
            self.waker.register(cx.waker());
            if self.bytes_needed.load(Ordering::Acquire) <= 0 {
                Poll::Ready(())
            } else {
                Poll::Pending
            }
        })
        .await;
    }
}

fn bit(slot: usize) -> u64 {
    1 << (slot % 64)
}

/// The long polls that wait for one partition.
#[derive(Default)]
pub struct FetchWaiters {
    waiting: Vec<(Weak<FetchWait>, usize)>,
    /// The length at which completed waits are pruned. Doubling it keeps the amortized cost per
    /// watch constant.
    prune_at: usize,
}

impl FetchWaiters {
    /// Adds a long poll.
    pub fn watch(&mut self, wait: &Arc<FetchWait>) {
        self.watch_slot(wait, 0);
    }

    /// Adds a long poll that has this partition in `slot`.
    pub(crate) fn watch_slot(&mut self, wait: &Arc<FetchWait>, slot: usize) {
        const PRUNE_MIN: usize = 8;
        if self.waiting.len() >= self.prune_at.max(PRUNE_MIN) {
            self.waiting.retain(|(wait, _)| wait.strong_count() > 0);
            self.waiting.release_spare();
            self.prune_at = self.waiting.len() * 2;
        }
        self.waiting.push((Arc::downgrade(wait), slot));
    }

    /// Credits `bytes` of newly readable data to every waiting fetch.
    pub(crate) fn add_available_bytes(&mut self, bytes: usize) {
        self.waiting.retain(|(wait, slot)| match wait.upgrade() {
            Some(wait) => {
                wait.add_available_bytes(*slot, bytes);
                true
            }
            None => false,
        });
        self.waiting.release_spare();
    }

    /// Completes all waits, for example after the partition was deleted or its log start moved.
    pub fn wake_all(&mut self) {
        for (wait, _) in self.waiting.drain(..) {
            if let Some(wait) = wait.upgrade() {
                wait.wake();
            }
        }
    }
}

/// The sizes of writes that are not committed yet, and so not visible to consumers.
pub(super) struct UncommittedWrites {
    /// The offset at which this process started writing. The sizes of earlier writes are unknown.
    from: Offset,
    /// The end offset and size in bytes of each write.
    writes: VecDeque<(Offset, usize)>,
}

impl UncommittedWrites {
    /// The maximum number of tracked writes. While nothing is committed, further writes are merged
    /// into the last one.
    const WRITES_MAX: usize = 64;

    /// Creates a tracker for a log that ends at `end`.
    pub(super) fn new(end: Offset) -> Self {
        Self { from: end, writes: VecDeque::new() }
    }

    /// Records a write of `bytes` that ends at offset `end`.
    pub(super) fn record_write(&mut self, end: Offset, bytes: usize) {
        if bytes == 0 {
            return;
        }
        // Forget writes that have been truncated since.
        while self.writes.back().is_some_and(|(write_end, _)| *write_end >= end) {
            self.writes.pop_back();
        }
        let is_full = self.writes.len() == Self::WRITES_MAX;
        match self.writes.back_mut() {
            Some(last) if is_full => *last = (end, last.1 + bytes),
            _ => self.writes.push_back((end, bytes)),
        }
    }

    /// Removes the writes that were committed when the high watermark moved from `from` to `to`.
    /// Returns their size, if it is known.
    pub(super) fn take_committed(&mut self, from: Offset, to: Offset) -> Option<usize> {
        let (mut end, mut bytes) = (from, 0);
        while let Some((write_end, write_bytes)) =
            self.writes.front().copied().filter(|it| it.0 <= to)
        {
            self.writes.pop_front();
            (end, bytes) = (write_end, bytes + write_bytes);
        }
        // The size is unknown if a write is only partly committed.
        (from >= self.from && end == to).then_some(bytes)
    }
}

#[cfg(test)]
mod tests {
    use super::{FetchWait, FetchWaiters, UncommittedWrites};

    #[test]
    fn completed_long_polls_do_not_accumulate_on_an_idle_partition() {
        let mut waiters = FetchWaiters::default();
        for _ in 0..10_000 {
            let wait = FetchWait::new(1);
            waiters.watch(&wait);
        }
        assert!(waiters.waiting.len() < 32, "{} left", waiters.waiting.len());
    }

    /// Otherwise a fetch that waits for all three writes would be credited with two, and get the
    /// third only at its timeout.
    #[test]
    fn each_byte_is_credited_when_it_is_committed() {
        let mut writes = UncommittedWrites::new(10);
        writes.record_write(11, 100);
        writes.record_write(12, 100);
        assert_eq!(writes.take_committed(10, 11), Some(100));
        writes.record_write(13, 100);
        assert_eq!(writes.take_committed(11, 13), Some(200));
        writes.record_write(20, 100);
        assert_eq!(writes.take_committed(13, 15), None, "a partly committed write");
        writes.record_write(30, 100);
        assert_eq!(writes.take_committed(15, 30), Some(200));
    }

    #[test]
    fn unknown_or_truncated_bytes_are_not_credited() {
        let mut restarted = UncommittedWrites::new(10);
        restarted.record_write(11, 100);
        assert_eq!(
            restarted.take_committed(5, 11),
            None,
            "the previous process wrote part of the range"
        );
        let mut truncated = UncommittedWrites::new(10);
        [11, 12, 13].into_iter().for_each(|end| truncated.record_write(end, 100));
        truncated.record_write(12, 70);
        assert_eq!(truncated.take_committed(10, 12), Some(170));
    }

    #[test]
    fn uncommitted_writes_use_bounded_memory() {
        let mut stalled = UncommittedWrites::new(0);
        (1..=10_000).for_each(|end| stalled.record_write(end, 1));
        assert!(stalled.writes.len() <= UncommittedWrites::WRITES_MAX);
        assert_eq!(stalled.take_committed(0, 10_000), Some(10_000));
    }

    #[test]
    fn long_poll_tracks_which_partitions_changed() {
        let (wait, mut waiters) = (FetchWait::new(1), FetchWaiters::default());
        waiters.watch_slot(&wait, 70);
        waiters.add_available_bytes(1);
        assert!(wait.has_changed(70) && !wait.has_changed(71));
        waiters.wake_all();
        assert!(wait.has_changed(71));
    }

    #[test]
    fn long_poll_is_ready_once_credits_add_up() {
        let wait = FetchWait::new(100);
        let mut waiters = FetchWaiters::default();
        waiters.watch(&wait);
        let mut ready = Box::pin(wait.ready());
        let mut cx = std::task::Context::from_waker(std::task::Waker::noop());
        waiters.add_available_bytes(99);
        assert!(ready.as_mut().poll(&mut cx).is_pending());
        waiters.add_available_bytes(1);
        assert!(ready.as_mut().poll(&mut cx).is_ready());
    }
}
