//! A memory cache of the parts of remote segments. A part counts against the capacity from the start of its download.
//!
//! Parts that a reader has passed are evicted first. Read-ahead uses only the room that they and free memory leave,
//! so it never evicts a part that is still to be read.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use broker_base::ids::PartitionId;
use bytes::Bytes;
use engine::TopicId;
use engine::tier::ObjectName;
use world::bucket::BucketError;

use super::cache::{Key, Load, Part};

/// After this long without use, a part's reader is assumed to have stopped.
const WANTED_TTL: Duration = Duration::from_secs(10);
/// After this long without use, a part's memory is freed.
const IDLE_TTL: Duration = Duration::from_secs(60);
/// A smaller part counts as this large, which bounds the number of entries and downloads.
const PART_BYTES_MIN: usize = 64 << 10;

/// What the cache has of a part.
#[derive(Clone)]
pub(crate) enum Content {
    Ready(Bytes),
    /// The part is being downloaded, or that failed recently.
    Loading(Arc<Load>),
}

/// Why a part is downloaded.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Purpose {
    /// A reader waits for it. The cache grows to `admitted_bytes` if that exceeds its capacity, which lets one
    /// reader hold a very large batch.
    Read {
        admitted_bytes: usize,
    },
    ReadAhead,
}

/// The result of asking for a part.
pub(crate) enum Reservation {
    Present,
    /// The caller must download the part and then call [`RecordCache::complete_load`].
    Granted(Arc<Load>),
    /// There is no room for read-ahead.
    Full,
}

struct Entry {
    content: Content,
    bytes: usize,
    /// The number of rounds of read-ahead that led to this part.
    depth: u32,
    rank: Rank,
    used_at: Duration,
}

/// The order of eviction.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Rank {
    /// Whether a reader is expected to read the part.
    is_wanted: bool,
    use_count: u64,
}

/// The parts that consumers are reading, and those that follow.
pub(crate) struct RecordCache(Mutex<Inner>);

#[derive(Default)]
struct Inner {
    capacity: usize,
    entries: BTreeMap<Key, Entry>,
    /// The parts that are ready, in the order of eviction.
    evictable: BTreeMap<Rank, Key>,
    use_count: u64,
    bytes: usize,
    wanted_bytes: usize,
    loading_bytes: usize,
}

impl RecordCache {
    pub(crate) fn new(capacity: usize) -> Self {
        Self(Mutex::new(Inner { capacity, ..Inner::default() }))
    }

    /// Looks up a part for a reader.
    pub(crate) fn get(&self, key: &Key, now: Duration) -> Option<Content> {
        self.lock().want(key, now)
    }

    /// Returns the number of rounds of read-ahead that led to a part, if it is present.
    pub(crate) fn depth(&self, key: &Key) -> Option<u32> {
        self.lock().entries.get(key).map(|entry| entry.depth)
    }

    /// Makes room for a part of `len` bytes, unless it is present.
    pub(crate) fn reserve(
        &self,
        key: Key,
        len: usize,
        depth: u32,
        purpose: Purpose,
        now: Duration,
    ) -> Reservation {
        let mut inner = self.lock();
        if inner.want(&key, now).is_some() {
            return Reservation::Present;
        }
        let bytes = len.max(PART_BYTES_MIN);
        // Downloads cannot be evicted, so half of the capacity stays available for new readers.
        let has_room = inner.wanted_bytes + bytes <= inner.capacity
            && inner.loading_bytes < inner.capacity / 2;
        let capacity = match purpose {
            Purpose::Read { admitted_bytes } => inner.capacity.max(admitted_bytes),
            Purpose::ReadAhead if has_room => inner.capacity,
            Purpose::ReadAhead => return Reservation::Full,
        };
        while inner.bytes + bytes > capacity
            && let Some(first) = inner.evictable.values().next().copied()
        {
            inner.remove(&first);
        }
        let load = Arc::<Load>::default();
        let rank = inner.next_rank();
        inner.insert(
            key,
            Entry {
                content: Content::Loading(Arc::clone(&load)),
                bytes,
                depth,
                rank,
                used_at: now,
            },
        );
        Reservation::Granted(load)
    }

    /// Stores the result of a download, and wakes those who wait for it.
    pub(crate) fn complete_load(
        &self,
        key: Key,
        load: &Load,
        result: Result<Bytes, BucketError>,
        now: Duration,
    ) {
        let mut inner = self.lock();
        let mut entry = inner.remove(&key).expect("a part is kept during its download");
        match &result {
            Ok(part) => entry.content = Content::Ready(part.clone()),
            Err(_) => entry.bytes = 0,
        }
        entry.rank = inner.next_rank();
        entry.used_at = now;
        inner.insert(key, entry);
        drop(inner);
        load.complete(result.map(drop), now);
    }

    /// Records that a reader has passed the parts of an object that lead up to part `next`.
    pub(crate) fn pass(&self, partition: PartitionId, object: ObjectName, next: u64) {
        let mut inner = self.lock();
        for number in (0..next).rev() {
            if !inner.release(&Key { partition, object, part: Part::Bytes(number) }) {
                break;
            }
        }
    }

    /// Frees the parts that nobody reads any more.
    pub(crate) fn expire(&self, now: Duration) {
        let mut inner = self.lock();
        inner.evict(|_, entry| now >= entry.used_at + IDLE_TTL);
        for key in inner.keys(|_, entry| entry.rank.is_wanted && now >= entry.used_at + WANTED_TTL)
        {
            inner.release(&key);
        }
    }

    /// Removes the parts of an object, so that they are downloaded again.
    pub(crate) fn invalidate(&self, partition: PartitionId, object: &ObjectName) {
        self.lock().evict(|key, _| key.partition == partition && key.object == *object);
    }

    /// Evicts the parts of deleted topics.
    pub(crate) fn evict_topics(&self, topics: &BTreeSet<TopicId>) {
        self.lock().evict(|key, _| topics.contains(&key.partition.topic));
    }

    pub(crate) fn bytes(&self) -> usize {
        self.lock().bytes
    }

    fn lock(&self) -> MutexGuard<'_, Inner> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Entry {
    fn is_downloading(&self) -> bool {
        matches!(&self.content, Content::Loading(load) if load.ended_at().is_none())
    }
}

impl Inner {
    fn next_rank(&mut self) -> Rank {
        self.use_count += 1;
        Rank { is_wanted: true, use_count: self.use_count }
    }

    /// Marks a part as wanted now, and returns it. Forgets a failure that may be retried.
    fn want(&mut self, key: &Key, now: Duration) -> Option<Content> {
        let mut entry = self.remove(key)?;
        if matches!(&entry.content, Content::Loading(load) if load.is_expired(now)) {
            return None;
        }
        entry.rank = self.next_rank();
        entry.used_at = now;
        let content = entry.content.clone();
        self.insert(*key, entry);
        Some(content)
    }

    /// Lets a part be evicted first. Returns whether it was ready and wanted.
    fn release(&mut self, key: &Key) -> bool {
        let Some(mut entry) = self.remove(key) else { return false };
        let is_released = entry.rank.is_wanted && !entry.is_downloading();
        if is_released {
            entry.rank.is_wanted = false;
        }
        self.insert(*key, entry);
        is_released
    }

    fn keys(&self, matches: impl Fn(&Key, &Entry) -> bool) -> Vec<Key> {
        self.entries
            .iter()
            .filter(|(key, entry)| matches(key, entry))
            .map(|(key, _)| *key)
            .collect()
    }

    fn evict(&mut self, matches: impl Fn(&Key, &Entry) -> bool) {
        for key in self.keys(|key, entry| matches(key, entry) && !entry.is_downloading()) {
            self.remove(&key);
        }
    }

    fn insert(&mut self, key: Key, entry: Entry) {
        self.bytes += entry.bytes;
        if entry.rank.is_wanted {
            self.wanted_bytes += entry.bytes;
        }
        match entry.content {
            Content::Ready(_) => {
                self.evictable.insert(entry.rank, key);
            }
            Content::Loading(_) => self.loading_bytes += entry.bytes,
        }
        assert!(self.entries.insert(key, entry).is_none(), "a part is counted once");
    }

    fn remove(&mut self, key: &Key) -> Option<Entry> {
        let entry = self.entries.remove(key)?;
        self.bytes -= entry.bytes;
        if entry.rank.is_wanted {
            self.wanted_bytes -= entry.bytes;
        }
        match entry.content {
            Content::Ready(_) => {
                self.evictable.remove(&entry.rank);
            }
            Content::Loading(_) => self.loading_bytes -= entry.bytes,
        }
        Some(entry)
    }
}

#[cfg(test)]
mod tests {
    use engine::LeaderEpoch;
    use engine::tier::{ObjectId, ObjectKind};

    use super::*;

    const NOW: Duration = Duration::ZERO;
    const MIB: usize = 1 << 20;
    const READ: Purpose = Purpose::Read { admitted_bytes: 0 };

    fn key(number: u64) -> Key {
        Key {
            partition: PartitionId { topic: wire::Uuid([1; 16]), index: 0 },
            object: ObjectName {
                base: 0,
                epoch: LeaderEpoch(0),
                id: ObjectId(1),
                kind: ObjectKind::Segment,
            },
            part: Part::Bytes(number),
        }
    }

    /// Returns how many of the parts were downloaded.
    fn load(cache: &RecordCache, numbers: std::ops::Range<u64>, purpose: Purpose) -> usize {
        let mut count = 0;
        for key in numbers.map(key) {
            if let Reservation::Granted(load) = cache.reserve(key, MIB, 0, purpose, NOW) {
                cache.complete_load(key, &load, Ok(Bytes::new()), NOW);
                count += 1;
            }
        }
        count
    }

    fn present(cache: &RecordCache) -> Vec<u64> {
        (0..100).filter(|number| cache.depth(&key(*number)).is_some()).collect()
    }

    #[test]
    fn read_ahead_evicts_only_parts_that_were_passed_or_abandoned() {
        let cache = RecordCache::new(4 * MIB);
        load(&cache, 50..51, READ);
        assert_eq!(load(&cache, 0..9, Purpose::ReadAhead), 3);
        cache.pass(key(0).partition, key(0).object, 2);
        load(&cache, 3..9, Purpose::ReadAhead);
        assert_eq!(present(&cache), [2, 3, 4, 50]);
        cache.expire(WANTED_TTL);
        assert_eq!(load(&cache, 10..20, Purpose::ReadAhead), 4);
        cache.expire(IDLE_TTL);
        assert_eq!(cache.bytes(), 0);
    }

    #[test]
    fn cache_grows_for_a_large_batch_and_shrinks_again() {
        let cache = RecordCache::new(4 * MIB);
        load(&cache, 0..10, Purpose::Read { admitted_bytes: 10 * MIB });
        assert_eq!(cache.bytes(), 10 * MIB);
        load(&cache, 10..11, READ);
        assert_eq!(present(&cache), [7, 8, 9, 10]);
    }

    #[test]
    fn failure_frees_its_room_and_is_retried_later() {
        let cache = RecordCache::new(4 * MIB);
        let Reservation::Granted(load) = cache.reserve(key(0), MIB, 0, READ, NOW) else {
            panic!("expected a miss")
        };
        cache.invalidate(key(0).partition, &key(0).object);
        cache.complete_load(key(0), &load, Err(BucketError::Unavailable("cut".into())), NOW);
        assert_eq!(cache.bytes(), 0);
        assert!(
            matches!(cache.get(&key(0), NOW), Some(Content::Loading(load)) if load.failure().is_some())
        );
        assert!(cache.get(&key(0), Duration::from_secs(1)).is_none());
    }
}
