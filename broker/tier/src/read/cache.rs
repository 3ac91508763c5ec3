//! An LRU memory cache of manifests, chunks and segment indexes. Objects are immutable, so entries never become
//! stale. Records have [their own cache](super::read::record_cache), so they cannot evict what locates them.
//!
//! On a miss, the first caller loads the entry and later callers share that load, so each
//! entry is loaded once.

use std::any::Any;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use broker_base::ids::PartitionId;
use broker_replicas::partition::{FetchWait, FetchWaiters};
use engine::TopicId;
use engine::tier::ObjectName;
use world::bucket::BucketError;

/// How long a failed load is reported to further callers before it is retried.
const FAILURE_TTL: Duration = Duration::from_millis(500);

/// Identifies a cache entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Key {
    pub partition: PartitionId,
    pub object: ObjectName,
    pub part: Part,
}

/// A part of an object.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Part {
    /// The decoded manifest, chunk or segment indexes.
    Parsed,
    /// The fixed-size byte range with this index.
    Bytes(u64),
}

pub(crate) type CacheValue = Arc<dyn Any + Send + Sync>;

/// The result of a cache lookup.
pub(crate) enum Lookup {
    Hit(CacheValue),
    /// The entry is being loaded, or its load failed recently.
    Loading(Arc<Load>),
    /// The caller must load the entry and then call [`Cache::complete_load`].
    Miss(Arc<Load>),
}

/// A load in progress, shared by all callers that need the entry.
#[derive(Default)]
pub struct Load(Mutex<State>);

#[derive(Default)]
struct State {
    waiters: FetchWaiters,
    outcome: Option<(Result<(), BucketError>, Duration)>,
}

impl fmt::Debug for Load {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Load").field(&self.state().outcome).finish()
    }
}

impl Load {
    /// Wakes `wait` when the load ends, or immediately if it has ended.
    pub fn watch(&self, wait: &Arc<FetchWait>) {
        let mut state = self.state();
        match &state.outcome {
            Some(_) => wait.wake(),
            None => state.waiters.watch(wait),
        }
    }

    /// Waits until the load has ended.
    pub(crate) async fn wait_until_done(&self) {
        let wait = FetchWait::new(1);
        self.watch(&wait);
        wait.ready().await;
    }

    /// Returns the error if the load has failed.
    pub fn failure(&self) -> Option<BucketError> {
        self.state().outcome.as_ref().and_then(|(result, _)| result.as_ref().err().cloned())
    }

    /// Returns when the load ended, if it has.
    pub(crate) fn ended_at(&self) -> Option<Duration> {
        self.state().outcome.as_ref().map(|(_, at)| *at)
    }

    pub fn complete(&self, result: Result<(), BucketError>, now: Duration) {
        let mut state = self.state();
        state.outcome = Some((result, now));
        state.waiters.wake_all();
    }

    /// Whether a failed load may be retried.
    pub(crate) fn is_expired(&self, now: Duration) -> bool {
        self.ended_at().is_some_and(|at| now >= at + FAILURE_TTL)
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The cache of recently used manifests and indexes.
pub(crate) struct Cache(Mutex<Inner>);

#[derive(Default)]
struct Inner {
    entries: BTreeMap<Key, (CacheValue, usize, u64)>,
    /// The keys, ordered by last access.
    lru: BTreeMap<u64, Key>,
    access_count: u64,
    bytes: usize,
    loads: BTreeMap<Key, Arc<Load>>,
    capacity: usize,
}

impl Cache {
    pub(crate) fn new(capacity: usize) -> Self {
        Self(Mutex::new(Inner { capacity, ..Inner::default() }))
    }

    /// Looks up an entry, and registers a load on a miss.
    pub(crate) fn lookup(&self, key: &Key, now: Duration) -> Lookup {
        let mut inner = self.lock();
        if let Some(value) = inner.touch(key) {
            return Lookup::Hit(value);
        }
        inner.loads.retain(|_, load| !load.is_expired(now));
        match inner.loads.get(key) {
            Some(load) => Lookup::Loading(Arc::clone(load)),
            None => Lookup::Miss(inner.begin_load(*key)),
        }
    }

    /// Whether an entry is cached.
    pub(crate) fn contains(&self, key: &Key) -> bool {
        self.lock().entries.contains_key(key)
    }

    /// Completes a load with the value and its size in bytes, or with an error.
    pub(crate) fn complete_load(
        &self,
        key: Key,
        load: &Load,
        result: Result<(CacheValue, usize), BucketError>,
        now: Duration,
    ) {
        let completion = {
            let mut inner = self.lock();
            match result {
                Ok((value, bytes)) => {
                    inner.loads.remove(&key);
                    inner.insert(key, value, bytes);
                    Ok(())
                }
                Err(error) => Err(error),
            }
        };
        load.complete(completion, now);
    }

    /// Caches an object that the caller has just written to the bucket.
    pub(crate) fn put(&self, key: Key, value: CacheValue, bytes: usize) {
        self.lock().insert(key, value, bytes);
    }

    /// Removes an object's entry, so that it is loaded again.
    pub(crate) fn invalidate(&self, partition: PartitionId, object: &ObjectName) {
        self.lock().remove(&Key { partition, object: *object, part: Part::Parsed });
    }

    /// Evicts all entries of deleted topics.
    pub(crate) fn evict_topics(&self, topics: &BTreeSet<TopicId>) {
        let mut inner = self.lock();
        let keys = inner.entries.keys().filter(|key| topics.contains(&key.partition.topic));
        keys.copied().collect::<Vec<_>>().iter().for_each(|key| inner.remove(key));
    }

    pub(crate) fn bytes(&self) -> usize {
        self.lock().bytes
    }

    fn lock(&self) -> MutexGuard<'_, Inner> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Inner {
    fn begin_load(&mut self, key: Key) -> Arc<Load> {
        let load = Arc::<Load>::default();
        self.loads.insert(key, Arc::clone(&load));
        load
    }

    fn touch(&mut self, key: &Key) -> Option<CacheValue> {
        let (value, _, last_access) = self.entries.get_mut(key)?;
        self.lru.remove(last_access);
        self.access_count += 1;
        *last_access = self.access_count;
        self.lru.insert(self.access_count, *key);
        Some(Arc::clone(value))
    }

    fn insert(&mut self, key: Key, value: CacheValue, bytes: usize) {
        self.remove(&key);
        self.access_count += 1;
        self.lru.insert(self.access_count, key);
        self.entries.insert(key, (value, bytes, self.access_count));
        self.bytes += bytes;
        // Keep the newest entry however large it is, because a reader waits for it.
        while self.bytes > self.capacity && self.lru.len() > 1 {
            let (_, oldest) = self.lru.first_key_value().expect("there is more than one entry");
            let oldest = *oldest;
            self.remove(&oldest);
        }
    }

    fn remove(&mut self, key: &Key) {
        if let Some((_, bytes, last_access)) = self.entries.remove(key) {
            self.lru.remove(&last_access);
            self.bytes -= bytes;
        }
    }
}

#[cfg(test)]
mod tests {
    use engine::LeaderEpoch;
    use engine::tier::{ObjectId, ObjectKind};

    use super::*;

    fn key(number: u64) -> Key {
        let (kind, id) = (ObjectKind::Segment, ObjectId(number.into()));
        Key {
            partition: PartitionId { topic: wire::Uuid([1; 16]), index: 0 },
            object: ObjectName { base: 0, epoch: LeaderEpoch(0), id, kind },
            part: Part::Parsed,
        }
    }

    const NOW: Duration = Duration::from_secs(9);
    const MIB: usize = 1 << 20;

    fn load(cache: &Cache, number: u64) {
        let Lookup::Miss(load) = cache.lookup(&key(number), NOW) else { panic!("expected a miss") };
        cache.complete_load(key(number), &load, Ok((Arc::new(number), MIB)), NOW);
    }

    fn number(cache: &Cache, number: u64) -> Option<u64> {
        match cache.lookup(&key(number), NOW) {
            Lookup::Hit(value) => value.downcast().ok().map(|number| *number),
            Lookup::Loading(_) | Lookup::Miss(_) => None,
        }
    }

    #[test]
    fn least_recently_used_entry_is_evicted() {
        let cache = Cache::new(40 * MIB);
        (0..40).for_each(|at| load(&cache, at));
        assert_eq!((cache.bytes(), number(&cache, 0)), (40 * MIB, Some(0)));
        load(&cache, 40);
        assert_eq!((number(&cache, 0), number(&cache, 1)), (Some(0), None));
        assert_eq!(cache.bytes(), 40 * MIB);
        cache.invalidate(key(0).partition, &key(0).object);
        assert_eq!(cache.bytes(), 39 * MIB);
    }

    #[test]
    fn deleted_topic_is_evicted() {
        let cache = Cache::new(40 * MIB);
        (0..3).for_each(|at| load(&cache, at));
        cache.evict_topics(&[wire::Uuid([2; 16])].into());
        assert_eq!(cache.bytes(), 3 * MIB);
        cache.evict_topics(&[key(0).partition.topic].into());
        assert_eq!(cache.bytes(), 0);
    }

    #[test]
    fn entry_is_loaded_once_and_all_waiters_are_woken() {
        let cache = Cache::new(40 * MIB);
        let Lookup::Miss(load) = cache.lookup(&key(1), NOW) else { panic!("expected a miss") };
        let Lookup::Loading(shared_load) = cache.lookup(&key(1), NOW) else {
            panic!("expected a load in progress")
        };
        assert!(Arc::ptr_eq(&load, &shared_load));
        let mut completion = Box::pin(shared_load.wait_until_done());
        let mut cx = std::task::Context::from_waker(std::task::Waker::noop());
        assert!(completion.as_mut().poll(&mut cx).is_pending());
        cache.complete_load(key(1), &load, Ok((Arc::new(1u64), MIB)), NOW);
        assert!(completion.as_mut().poll(&mut cx).is_ready());
        assert_eq!(number(&cache, 1), Some(1));
    }

    #[test]
    fn failure_is_cached_briefly_and_then_retried() {
        let cache = Cache::new(40 * MIB);
        let Lookup::Miss(load) = cache.lookup(&key(1), NOW) else { panic!("expected a miss") };
        cache.complete_load(key(1), &load, Err(BucketError::Unavailable("cut".into())), NOW);
        let Lookup::Loading(shared_load) = cache.lookup(&key(1), NOW) else {
            panic!("expected the failed load")
        };
        assert!(shared_load.failure().is_some());
        assert!(matches!(cache.lookup(&key(1), NOW + FAILURE_TTL), Lookup::Miss(_)));
    }
}
