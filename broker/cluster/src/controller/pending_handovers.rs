//! The planned leader changes that have been decided but not completed. They are kept only in
//! memory: a new controller decides those of stops, drains, reassignments and balancing again.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Mutex, MutexGuard, PoisonError};

use engine::metadata::{Handover, HandoverAttempt, Image};
use engine::{BrokerId, TopicId};
use tokio::sync::Notify;

type ByPartition = BTreeMap<(TopicId, i32), Handover>;

/// The latest handover of each partition.
#[derive(Default)]
pub(super) struct PendingHandovers {
    by_partition: Mutex<ByPartition>,
    pub(super) added: Notify,
    removed: Notify,
}

fn key(handover: &Handover) -> (TopicId, i32) {
    (handover.topic_id, handover.index)
}

impl PendingHandovers {
    fn lock(&self) -> MutexGuard<'_, ByPartition> {
        self.by_partition.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn add(&self, handovers: &[Handover]) {
        if !handovers.is_empty() {
            self.lock().extend(handovers.iter().map(|it| (key(it), *it)));
            self.added.notify_one();
        }
    }

    /// Removes handovers, unless later ones have replaced them.
    pub(super) fn remove(&self, handovers: &[Handover]) {
        let mut pending = self.lock();
        for handover in handovers {
            if pending.get(&key(handover)) == Some(handover) {
                pending.remove(&key(handover));
            }
        }
        self.removed.notify_waiters();
    }

    pub(super) fn clear(&self) {
        self.lock().clear();
        self.removed.notify_waiters();
    }

    pub(super) fn leaders(&self) -> BTreeSet<BrokerId> {
        self.lock().values().map(|it| it.leader).collect()
    }

    /// Returns the next attempts of one leader, and drops its handovers that are no longer possible.
    pub(super) fn attempts(&self, leader: BrokerId, image: &Image) -> Vec<HandoverAttempt> {
        let mut pending = self.lock();
        pending.retain(|_, it| it.leader != leader || it.attempt(image).is_some());
        self.removed.notify_waiters();
        pending
            .values()
            .filter(|it| it.leader == leader)
            .filter_map(|it| it.attempt(image))
            .collect()
    }

    /// Completes when the partitions of these handovers have none pending.
    pub(super) async fn wait_for(&self, handovers: &[Handover]) {
        for handover in handovers {
            loop {
                let removed = self.removed.notified();
                if !self.lock().contains_key(&key(handover)) {
                    break;
                }
                removed.await;
            }
        }
    }
}
