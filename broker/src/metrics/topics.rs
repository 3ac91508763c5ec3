//! Which topics have counters of their own. There is room for so many; the rest are counted together, so that neither
//! memory nor what `/metrics` says grows without bound.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use super::counts::ShardCounters;

/// How labels name all that have no counters of their own. No topic has such a name.
pub(crate) const OTHERS: &str = "(others)";

/// Gives topics their places among the counters. Place 0 is that of all others.
pub(crate) struct TopicSlots(Mutex<Inner>);

struct Inner {
    /// Of the topics that have partitions here. One that is counted with the others stays there: else some of its
    /// partitions would be counted with them, and some not.
    by_topic: BTreeMap<Arc<str>, usize>,
    free: Vec<usize>,
}

impl TopicSlots {
    /// Room for so many.
    pub(crate) fn new(max: usize) -> Self {
        Self(Mutex::new(Inner { by_topic: BTreeMap::new(), free: (1..=max).rev().collect() }))
    }

    /// The place of a topic, from now on.
    pub(crate) fn slot(&self, topic: &Arc<str>) -> usize {
        let mut inner = self.lock();
        if let Some(slot) = inner.by_topic.get(topic) {
            return *slot;
        }
        let slot = inner.free.pop().unwrap_or(0);
        inner.by_topic.insert(Arc::clone(topic), slot);
        slot
    }

    /// A topic was deleted: its place is for others, unless one of its name `exists` again.
    pub(crate) fn release(
        &self,
        topic: &str,
        shards: &[ShardCounters],
        exists: impl FnOnce() -> bool,
    ) {
        let mut inner = self.lock();
        // Asked while nobody gets a place: that one may have this place already.
        if exists() {
            return;
        }
        if let Some(slot) = inner.by_topic.remove(topic).filter(|slot| *slot != 0) {
            shards.iter().for_each(|shard| shard.topic(slot).clear());
            inner.free.push(slot);
        }
    }

    /// Those that have a place of their own, and all others.
    pub(crate) fn all(&self) -> Vec<(Arc<str>, usize)> {
        let inner = self.lock();
        let labeled = inner.by_topic.iter().filter(|(_, slot)| **slot != 0);
        let labeled = labeled.map(|(topic, slot)| (Arc::clone(topic), *slot));
        labeled.chain([(Arc::from(OTHERS), 0)]).collect()
    }

    fn lock(&self) -> MutexGuard<'_, Inner> {
        // Whoever panicked in between left places that are whole.
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn topics_beyond_the_limit_are_combined_until_a_slot_is_freed() {
        let (topics, shards) = (TopicSlots::new(2), [ShardCounters::new(3)]);
        let slot = |name: &str| topics.slot(&name.into());
        let (a, b) = (slot("a"), slot("b"));
        assert!(a != b && a != 0 && b != 0);
        assert_eq!((slot("c"), slot("d"), slot("a")), (0, 0, a));
        shards[0].record_received(a, 100, 1);

        let names = || -> Vec<String> {
            topics.all().into_iter().map(|(name, _)| name.to_string()).collect()
        };
        topics.release("a", &shards, || true);
        assert_eq!(names(), ["a", "b", OTHERS], "it is there again");
        topics.release("a", &shards, || false);
        assert_eq!(names(), ["b", OTHERS]);
        assert_eq!(slot("c"), 0, "some of its partitions are counted with the others");
        assert_eq!(slot("e"), a, "there is room again");
        assert_eq!(shards[0].topic(a).received_bytes.get(), 0, "and nothing is counted yet");
    }
}
