//! Which topics have counters of their own. There is room for so many; the rest are counted together, so that neither
//! memory nor what `/metrics` says grows without bound.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use super::counts::Counts;

/// How labels name all that have no counters of their own. No topic has such a name.
pub(crate) const OTHERS: &str = "(others)";

/// Gives topics their places among the counters. Place 0 is that of all others.
pub(crate) struct Topics(Mutex<Places>);

struct Places {
    /// Of the topics that have partitions here. One that is counted with the others stays there: else some of its
    /// partitions would be counted with them, and some not.
    by_topic: BTreeMap<Arc<str>, usize>,
    free: Vec<usize>,
}

impl Topics {
    /// Room for so many.
    pub(crate) fn new(max: usize) -> Self {
        Self(Mutex::new(Places { by_topic: BTreeMap::new(), free: (1..=max).rev().collect() }))
    }

    /// The place of a topic, from now on.
    pub(crate) fn counted_as(&self, topic: &Arc<str>) -> usize {
        let mut places = self.places();
        if let Some(place) = places.by_topic.get(topic) {
            return *place;
        }
        let place = places.free.pop().unwrap_or(0);
        places.by_topic.insert(Arc::clone(topic), place);
        place
    }

    /// A topic was deleted: its place is for others, unless one of its name `exists` again.
    pub(crate) fn deleted(&self, topic: &str, shards: &[Counts], exists: impl FnOnce() -> bool) {
        let mut places = self.places();
        // Asked while nobody gets a place: that one may have this place already.
        if exists() {
            return;
        }
        if let Some(place) = places.by_topic.remove(topic).filter(|place| *place != 0) {
            shards.iter().for_each(|shard| shard.topic(place).clear());
            places.free.push(place);
        }
    }

    /// Those that have a place of their own, and all others.
    pub(crate) fn all(&self) -> Vec<(Arc<str>, usize)> {
        let places = self.places();
        let own = places.by_topic.iter().filter(|(_, place)| **place != 0);
        let own = own.map(|(topic, place)| (Arc::clone(topic), *place));
        own.chain([(Arc::from(OTHERS), 0)]).collect()
    }

    fn places(&self) -> MutexGuard<'_, Places> {
        // Whoever panicked in between left places that are whole.
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn topics_beyond_the_bound_are_counted_together_until_others_go() {
        let (topics, shards) = (Topics::new(2), [Counts::new(3)]);
        let place = |name: &str| topics.counted_as(&name.into());
        let (a, b) = (place("a"), place("b"));
        assert!(a != b && a != 0 && b != 0);
        assert_eq!((place("c"), place("d"), place("a")), (0, 0, a));
        shards[0].received(a, 100, 1);

        let names = || -> Vec<String> {
            topics.all().into_iter().map(|(name, _)| name.to_string()).collect()
        };
        topics.deleted("a", &shards, || true);
        assert_eq!(names(), ["a", "b", OTHERS], "it is there again");
        topics.deleted("a", &shards, || false);
        assert_eq!(names(), ["b", OTHERS]);
        assert_eq!(place("c"), 0, "some of its partitions are counted with the others");
        assert_eq!(place("e"), a, "there is room again");
        assert_eq!(shards[0].topic(a).received_bytes.get(), 0, "and nothing is counted yet");
    }
}
