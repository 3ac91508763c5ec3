//! The partitions of a fetch session that have changed, so that idle ones cost nothing.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::Duration;

use broker_base::ids::PartitionId;

use super::wait::FetchWait;

/// The changed partitions of one fetch session. Shared between the session's shard and the
/// partitions' shards.
pub struct DirtyPartitions {
    /// Orders the sessions by age. Addresses would make a simulation differ from run to run.
    number: u64,
    inner: Mutex<Inner>,
}

impl Default for DirtyPartitions {
    fn default() -> Self {
        static CREATED: AtomicU64 = AtomicU64::new(0);
        Self { number: CREATED.fetch_add(1, Ordering::Relaxed), inner: Mutex::default() }
    }
}

/// A consumer's session reads all of its partitions this often. That finds the changes that no
/// partition announces, such as a follower that has become its preferred replica.
const FULL_READ_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Default)]
struct Inner {
    partitions: BTreeSet<PartitionId>,
    /// Whether any of the changes requires an immediate response.
    is_urgent: bool,
    waiter: Weak<FetchWait>,
    /// The metadata version and the time of the last read of all partitions.
    full_read: Option<(u64, Duration)>,
}

impl DirtyPartitions {
    /// Returns the changed partitions and clears the set.
    pub fn take(&self) -> BTreeSet<PartitionId> {
        let mut inner = self.lock();
        inner.is_urgent = false;
        std::mem::take(&mut inner.partitions)
    }

    /// Registers `wait` to be woken by an urgent change. Wakes it immediately if there is one
    /// already.
    pub fn wake_if_urgent(&self, wait: &Arc<FetchWait>) {
        let mut inner = self.lock();
        inner.waiter = Arc::downgrade(wait);
        if inner.is_urgent {
            wait.wake();
        }
    }

    /// Whether a consumer must read all partitions now, because the metadata, and with it its rights,
    /// may have changed, or because it has not done so for a while.
    pub fn take_full_read(&self, metadata_version: u64, now: Duration) -> bool {
        let mut inner = self.lock();
        let is_current =
            |(version, at)| version == metadata_version && now < at + FULL_READ_INTERVAL;
        let is_due = !inner.full_read.is_some_and(is_current);
        if is_due {
            inner.full_read = Some((metadata_version, now));
        }
        is_due
    }

    /// Marks a partition as changed, and credits its new bytes to the waiting fetch. Returns whether
    /// there is one.
    fn credit(&self, id: PartitionId, bytes: Option<usize>) -> bool {
        let mut inner = self.lock();
        inner.partitions.insert(id);
        // A fetch that starts to wait later has missed the bytes, so it must read again.
        inner.is_urgent = true;
        let Some(wait) = inner.waiter.upgrade() else { return false };
        match bytes {
            Some(bytes) => wait.add_available_bytes(0, bytes),
            None => wait.wake(),
        }
        true
    }

    fn mark_dirty(&self, id: PartitionId, is_urgent: bool) {
        let mut inner = self.lock();
        inner.partitions.insert(id);
        if is_urgent {
            inner.is_urgent = true;
            if let Some(wait) = inner.waiter.upgrade() {
                wait.wake();
            }
        }
    }

    fn lock(&self) -> MutexGuard<'_, Inner> {
        // Poisoning is harmless: a panic leaves the set valid.
        self.inner.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The follower fetch sessions that a partition notifies of its changes.
#[derive(Default)]
pub(crate) struct FollowerSessions(Vec<Weak<DirtyPartitions>>);

impl FollowerSessions {
    /// Subscribes a session to the partition's changes.
    pub(crate) fn add(&mut self, session: &Arc<DirtyPartitions>) {
        if !self.0.iter().any(|existing| existing.as_ptr() == Arc::as_ptr(session)) {
            self.0.retain(|existing| existing.strong_count() > 0);
            self.0.push(Arc::downgrade(session));
        }
    }

    /// Marks the partition as changed in every session. Only an urgent change wakes a waiting
    /// fetch.
    pub(crate) fn notify(&self, id: PartitionId, is_urgent: bool) {
        for session in self.0.iter().filter_map(Weak::upgrade) {
            session.mark_dirty(id, is_urgent);
        }
    }
}

/// The consumer fetch sessions that a partition notifies of committed records, ordered by age.
///
/// A session is removed when it is notified while none of its fetches waits. It returns with its next
/// read, so the sessions of consumers that have left cost nothing.
#[derive(Default)]
pub(crate) struct ConsumerSessions(Vec<(u64, Weak<DirtyPartitions>)>);

impl ConsumerSessions {
    pub(crate) fn add(&mut self, session: &Arc<DirtyPartitions>) {
        let find = |sessions: &Self| sessions.0.binary_search_by_key(&session.number, |it| it.0);
        if find(self).is_ok() {
            return;
        }
        if self.0.len() == self.0.capacity() {
            self.0.retain(|(_, existing)| existing.strong_count() > 0);
        }
        if let Err(index) = find(self) {
            self.0.insert(index, (session.number, Arc::downgrade(session)));
        }
    }

    /// Announces `bytes` of newly readable records, or with `None` a change that needs a new read.
    pub(crate) fn notify(&mut self, id: PartitionId, bytes: Option<usize>) {
        self.0.retain(|(_, session)| session.upgrade().is_some_and(|it| it.credit(id, bytes)));
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::time::Duration;

    use super::{ConsumerSessions, DirtyPartitions, FollowerSessions};
    use crate::partition::{FetchWait, PartitionId};

    fn id(index: i32) -> PartitionId {
        PartitionId { topic: wire::Uuid([7; 16]), index }
    }

    fn is_ready(wait: &FetchWait) -> bool {
        let mut ready = Box::pin(wait.ready());
        ready
            .as_mut()
            .poll(&mut std::task::Context::from_waker(std::task::Waker::noop()))
            .is_ready()
    }

    #[test]
    fn changes_are_kept_until_taken_and_only_urgent_ones_wake() {
        let (session, mut sessions) =
            (Arc::new(DirtyPartitions::default()), FollowerSessions::default());
        sessions.add(&session);
        sessions.add(&session);
        sessions.notify(id(1), false);
        let wait = FetchWait::new(1);
        session.wake_if_urgent(&wait);
        assert!(!is_ready(&wait));
        sessions.notify(id(2), true);
        assert!(is_ready(&wait));
        let late_wait = FetchWait::new(1);
        session.wake_if_urgent(&late_wait);
        assert!(is_ready(&late_wait));
        assert_eq!(session.take().into_iter().collect::<Vec<_>>(), [id(1), id(2)]);
        assert!(session.take().is_empty());
        let next_wait = FetchWait::new(1);
        session.wake_if_urgent(&next_wait);
        assert!(!is_ready(&next_wait));
    }

    #[test]
    fn a_consumer_is_woken_when_the_bytes_of_its_quiet_partitions_add_up() {
        let (session, mut sessions) = (Arc::default(), ConsumerSessions::default());
        sessions.add(&session);
        sessions.add(&session);
        let wait = FetchWait::new(100);
        session.wake_if_urgent(&wait);
        sessions.notify(id(1), Some(60));
        assert!(!is_ready(&wait));
        sessions.notify(id(1), Some(40));
        assert!(is_ready(&wait));
        assert_eq!(session.take().into_iter().collect::<Vec<_>>(), [id(1)]);
    }

    #[test]
    fn a_consumer_that_was_not_waiting_reads_again_and_is_unsubscribed_until_then() {
        let (session, mut sessions) = (Arc::default(), ConsumerSessions::default());
        sessions.add(&session);
        sessions.notify(id(1), Some(1));
        assert!(sessions.0.is_empty());
        let wait = FetchWait::new(100);
        session.wake_if_urgent(&wait);
        assert!(is_ready(&wait));
    }

    #[test]
    fn all_partitions_are_read_after_a_metadata_change_and_every_second() {
        let session = DirtyPartitions::default();
        let reads = [(7, 0), (7, 500), (8, 600), (8, 1_599), (8, 1_600)];
        let is_full =
            reads.map(|(version, ms)| session.take_full_read(version, Duration::from_millis(ms)));
        assert_eq!(is_full, [true, false, true, false, true]);
    }

    #[test]
    fn dropped_sessions_are_pruned() {
        let mut sessions = FollowerSessions::default();
        for _ in 0..100 {
            sessions.add(&Arc::new(DirtyPartitions::default()));
        }
        sessions.notify(id(1), true);
        assert_eq!(sessions.0.len(), 1);
    }
}
