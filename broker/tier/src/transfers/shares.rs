//! Limits how much of a resource each topic holds, so that one whose requests hang leaves room for the others.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, Weak};

use engine::TopicId;
use tokio::sync::Notify;
use world::sync::lock;

/// The topics that hold a part of one resource, or wait for it.
#[derive(Default)]
pub(crate) struct TopicShares(Mutex<BTreeMap<TopicId, Weak<Usage>>>);

#[derive(Default)]
struct Usage {
    amount: AtomicUsize,
    /// Held by the first waiter, so that they are served in order.
    queue: tokio::sync::Mutex<()>,
    released: Notify,
}

/// An amount that a topic holds until this is dropped.
pub(crate) struct Share {
    usage: Arc<Usage>,
    amount: usize,
}

impl TopicShares {
    /// Waits until the topic may hold `amount` more. `limit` returns what one topic may hold in all.
    pub(crate) async fn take(
        &self,
        topic: TopicId,
        amount: usize,
        limit: impl Fn() -> usize,
    ) -> Share {
        assert!(amount <= limit(), "the wait ends when the topic holds nothing");
        let usage = self.usage_of(topic);
        let _first = usage.queue.lock().await;
        while usage.amount.load(Ordering::Relaxed) + amount > limit() {
            usage.released.notified().await;
        }
        usage.amount.fetch_add(amount, Ordering::Relaxed);
        Share { usage: Arc::clone(&usage), amount }
    }

    fn usage_of(&self, topic: TopicId) -> Arc<Usage> {
        let mut topics = lock(&self.0);
        if let Some(usage) = topics.get(&topic).and_then(Weak::upgrade) {
            return usage;
        }
        topics.retain(|_, usage| usage.strong_count() > 0);
        let usage = Arc::default();
        topics.insert(topic, Arc::downgrade(&usage));
        usage
    }
}

impl Drop for Share {
    fn drop(&mut self) {
        self.usage.amount.fetch_sub(self.amount, Ordering::Relaxed);
        self.usage.released.notify_one();
    }
}
