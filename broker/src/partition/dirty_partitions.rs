//! The partitions of a follower's fetch session that have changed, so that idle ones cost nothing.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};

use super::wait::FetchWait;
use crate::ids::PartitionId;

/// The changed partitions of one fetch session. Shared between the session's shard and the
/// partitions' shards.
#[derive(Default)]
pub(crate) struct DirtyPartitions(Mutex<Inner>);

#[derive(Default)]
struct Inner {
    partitions: BTreeSet<PartitionId>,
    /// Whether any of the changes requires an immediate response.
    is_urgent: bool,
    waiter: Weak<FetchWait>,
}

impl DirtyPartitions {
    /// Returns the changed partitions and clears the set.
    pub(crate) fn take(&self) -> BTreeSet<PartitionId> {
        let mut inner = self.lock();
        inner.is_urgent = false;
        std::mem::take(&mut inner.partitions)
    }

    /// Registers `wait` to be woken by an urgent change. Wakes it immediately if there is one
    /// already.
    pub(crate) fn wake_if_urgent(&self, wait: &Arc<FetchWait>) {
        let mut inner = self.lock();
        inner.waiter = Arc::downgrade(wait);
        if inner.is_urgent {
            wait.wake();
        }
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
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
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

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::{DirtyPartitions, FollowerSessions};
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
    fn dropped_sessions_are_pruned() {
        let mut sessions = FollowerSessions::default();
        for _ in 0..100 {
            sessions.add(&Arc::new(DirtyPartitions::default()));
        }
        sessions.notify(id(1), true);
        assert_eq!(sessions.0.len(), 1);
    }
}
