//! Assigns counter slots to topics. The number of slots is bounded and further topics are combined,
//! which bounds memory and the size of `/metrics`.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use super::counts::ShardCounters;

/// The label of the combined topics. It is not a valid topic name.
pub const OTHERS: &str = "(others)";

/// Maps topics to counter slots. Slot 0 combines all topics without their own.
pub struct TopicSlots(Mutex<Inner>);

struct Inner {
    /// The slot of each topic that has partitions on this broker. A topic in slot 0 stays there,
    /// because otherwise its partitions would be split between two slots.
    by_topic: BTreeMap<Arc<str>, usize>,
    free: Vec<usize>,
}

impl TopicSlots {
    /// Creates `max` free slots.
    pub fn new(max: usize) -> Self {
        Self(Mutex::new(Inner { by_topic: BTreeMap::new(), free: (1..=max).rev().collect() }))
    }

    /// Returns a topic's slot, and assigns one on first use.
    pub fn slot(&self, topic: &Arc<str>) -> usize {
        let mut inner = self.lock();
        if let Some(slot) = inner.by_topic.get(topic) {
            return *slot;
        }
        let slot = inner.free.pop().unwrap_or(0);
        inner.by_topic.insert(Arc::clone(topic), slot);
        slot
    }

    /// Frees the slot of a deleted topic, unless a topic of that name `exists` again.
    pub fn release(&self, topic: &str, shards: &[ShardCounters], exists: impl FnOnce() -> bool) {
        let mut inner = self.lock();
        // Check under the lock, because a recreated topic may already be using this slot.
        if exists() {
            return;
        }
        if let Some(slot) = inner.by_topic.remove(topic).filter(|slot| *slot != 0) {
            shards.iter().for_each(|shard| shard.topic(slot).clear());
            inner.free.push(slot);
        }
    }

    /// Returns the topics that have their own slot, followed by the combined entry.
    pub fn all(&self) -> Vec<(Arc<str>, usize)> {
        let inner = self.lock();
        let labeled = inner.by_topic.iter().filter(|(_, slot)| **slot != 0);
        let labeled = labeled.map(|(topic, slot)| (Arc::clone(topic), *slot));
        labeled.chain([(Arc::from(OTHERS), 0)]).collect()
    }

    fn lock(&self) -> MutexGuard<'_, Inner> {
        // A panic cannot leave the slots inconsistent, so poisoning is ignored.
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
        assert_eq!(names(), ["a", "b", OTHERS], "the topic was recreated");
        topics.release("a", &shards, || false);
        assert_eq!(names(), ["b", OTHERS]);
        assert_eq!(slot("c"), 0, "a combined topic stays combined");
        assert_eq!(slot("e"), a, "the freed slot is reused");
        assert_eq!(shards[0].topic(a).received_bytes.get(), 0, "a reused slot starts at zero");
    }
}
