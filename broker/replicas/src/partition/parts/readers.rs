//! The fetches and fetch sessions that wait for a partition to change.

use std::ops::Range;
use std::sync::Arc;

use broker_base::ids::PartitionId;
use engine::Offset;

use crate::partition::dirty_partitions::{ConsumerSessions, FollowerSessions};
use crate::partition::wait::UncommittedWrites;
use crate::partition::{DirtyPartitions, FetchIsolation, FetchWait, FetchWaiters};

/// The consumers and followers that wait for records.
///
/// Followers are credited with a write's bytes when it is written, and consumers when it is committed. If the number
/// of bytes is unknown, the fetches are woken to read again, so none misses a change.
pub struct Readers {
    id: PartitionId,
    consumer_waiters: FetchWaiters,
    consumer_sessions: ConsumerSessions,
    /// Followers without a fetch session.
    follower_waiters: FetchWaiters,
    follower_sessions: FollowerSessions,
    uncommitted: UncommittedWrites,
}

impl Readers {
    pub(in crate::partition) fn new(id: PartitionId, log_end: Offset) -> Self {
        Self {
            id,
            consumer_waiters: FetchWaiters::default(),
            consumer_sessions: ConsumerSessions::default(),
            follower_waiters: FetchWaiters::default(),
            follower_sessions: FollowerSessions::default(),
            uncommitted: UncommittedWrites::new(log_end),
        }
    }

    /// Announces a write of `bytes` that ends at offset `end`.
    pub(in crate::partition) fn on_write(&mut self, end: Offset, bytes: usize) {
        self.uncommitted.record_write(end, bytes);
        self.follower_waiters.add_available_bytes(bytes);
        self.notify_followers(true);
    }

    /// Forgets the sizes of the writes below `log_end`, because an unknown part of the last one has succeeded.
    pub(in crate::partition) fn on_failed_write(&mut self, log_end: Offset) {
        self.uncommitted = UncommittedWrites::new(log_end);
    }

    /// Announces to the consumers that the high watermark has passed `offsets`.
    pub(in crate::partition) fn on_commit(
        &mut self,
        offsets: Range<Offset>,
        ends_transaction: bool,
    ) {
        assert!(!offsets.is_empty(), "the high watermark has advanced");
        let bytes = self.uncommitted.take_committed(offsets.start, offsets.end);
        self.notify_consumers(if ends_transaction { None } else { bytes });
    }

    /// Marks the partition as changed in the followers' sessions. Only an urgent change wakes their fetches.
    pub(in crate::partition) fn notify_followers(&self, is_urgent: bool) {
        self.follower_sessions.notify(self.id, is_urgent);
    }

    /// Registers a waiting fetch, which is notified of the bytes that become readable with this
    /// isolation. `slot` is this partition's index in the fetch.
    pub fn watch(&mut self, isolation: FetchIsolation, wait: &Arc<FetchWait>, slot: usize) {
        match isolation {
            FetchIsolation::HighWatermark | FetchIsolation::TxnCommitted => {
                self.consumer_waiters.watch_slot(wait, slot);
            }
            FetchIsolation::LogEnd | FetchIsolation::Replay => {
                self.follower_waiters.watch_slot(wait, slot);
            }
        }
    }

    /// Subscribes a follower's fetch session to all later changes of this partition.
    pub fn watch_session(&mut self, session: &Arc<DirtyPartitions>) {
        self.follower_sessions.add(session);
    }

    /// Subscribes a consumer's fetch session to the next changes of this partition.
    pub fn watch_consumer_session(&mut self, session: &Arc<DirtyPartitions>) {
        self.consumer_sessions.add(session);
    }

    /// Credits newly readable bytes to waiting consumers. If their number is unknown, each reads again.
    fn notify_consumers(&mut self, bytes: Option<usize>) {
        match bytes {
            Some(bytes) => self.consumer_waiters.add_available_bytes(bytes),
            None => self.consumer_waiters.wake_all(),
        }
        self.consumer_sessions.notify(self.id, bytes);
    }

    /// Wakes all waiting fetches, after a change other than an append.
    pub(in crate::partition) fn wake_all(&mut self) {
        self.notify_consumers(None);
        self.follower_waiters.wake_all();
        self.notify_followers(true);
    }
}
