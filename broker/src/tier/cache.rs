//! What was read of the bucket lately. No object ever changes, so nothing in here is ever wrong.
//!
//! Who looks for something that is not here is told to load it, or who does: each piece is loaded once. When there is
//! no room, what was not needed for longest goes.

use std::any::Any;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use engine::TopicId;
use engine::tier::ObjectName;
use world::bucket::BucketError;

use crate::ids::PartitionId;
use crate::partition::{FetchWait, Readers};

/// Bytes that are kept.
const BYTES_MAX: usize = 40 << 20;
/// So much of that may be there before anybody has asked for it.
const AHEAD_MAX: usize = BYTES_MAX / 2;
/// So long one who asks again is told of a failure.
const FAILURE_KEPT: Duration = Duration::from_millis(500);

/// Names a piece.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Key {
    pub(super) partition: PartitionId,
    pub(super) object: ObjectName,
    pub(super) part: Part,
}

/// A part of an object.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Part {
    /// What it says, understood.
    Meaning,
    /// So many pieces of the same size lie before it.
    Bytes(u64),
}

pub(super) type Piece = Arc<dyn Any + Send + Sync>;

/// What became of a look.
pub(super) enum Look {
    Here(Piece),
    /// It is on its way, or could not be had a moment ago.
    Loading(Arc<Load>),
    /// It is the caller's to load: [`Cache::loaded`] ends it.
    Missing(Arc<Load>),
}

/// A piece on its way.
#[derive(Default)]
pub(crate) struct Load(Mutex<State>);

#[derive(Default)]
struct State {
    readers: Readers,
    ended: Option<(Result<(), BucketError>, Duration)>,
}

impl fmt::Debug for Load {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Load").field(&self.state().ended).finish()
    }
}

impl Load {
    /// Wakes `wait` when it has ended, at once if it has.
    pub(crate) fn watch(&self, wait: &Arc<FetchWait>) {
        let mut state = self.state();
        match &state.ended {
            Some(_) => wait.wake(),
            None => state.readers.watch(wait),
        }
    }

    /// Completes when it has ended.
    pub(super) async fn ended(&self) {
        let wait = FetchWait::new(1);
        self.watch(&wait);
        wait.ready().await;
    }

    /// Why it has failed, if it has.
    pub(super) fn failure(&self) -> Option<BucketError> {
        self.state().ended.as_ref().and_then(|(result, _)| result.as_ref().err().cloned())
    }

    fn end(&self, result: Result<(), BucketError>, now: Duration) {
        let mut state = self.state();
        state.ended = Some((result, now));
        state.readers.wake_all();
    }

    fn is_over(&self, now: Duration) -> bool {
        self.state().ended.as_ref().is_some_and(|(_, at)| now >= *at + FAILURE_KEPT)
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// What was read lately.
#[derive(Default)]
pub(super) struct Cache(Mutex<Kept>);

#[derive(Default)]
struct Kept {
    pieces: BTreeMap<Key, (Piece, usize, u64)>,
    /// By when they were last needed.
    order: BTreeMap<u64, Key>,
    turns: u64,
    bytes: usize,
    loads: BTreeMap<Key, Arc<Load>>,
    /// Loaded before anybody has asked for them, and not asked for since.
    ahead: BTreeSet<Key>,
    /// Bytes of the largest batch that was wanted: it has to be here whole.
    batch_bytes: usize,
}

impl Cache {
    /// Looks for a piece.
    pub(super) fn look(&self, key: &Key, now: Duration) -> Look {
        let mut kept = self.kept();
        kept.ahead.remove(key);
        if let Some(piece) = kept.touch(key) {
            return Look::Here(piece);
        }
        kept.loads.retain(|_, load| !load.is_over(now));
        match kept.loads.get(key) {
            Some(load) => Look::Loading(Arc::clone(load)),
            None => Look::Missing(kept.begin(*key)),
        }
    }

    /// A piece of `bytes` is about to be asked for: gives the load if nobody is at it, and there is room.
    pub(super) fn look_ahead(&self, key: &Key, bytes: usize) -> Option<Arc<Load>> {
        let mut kept = self.kept();
        let is_known = kept.pieces.contains_key(key) || kept.loads.contains_key(key);
        if is_known || (kept.ahead.len() + 1).saturating_mul(bytes) > AHEAD_MAX {
            return None;
        }
        kept.ahead.insert(*key);
        Some(kept.begin(*key))
    }

    /// Somebody waits for so many bytes, of which nothing can be read before all are here.
    pub(super) fn make_room(&self, batch_bytes: usize) {
        let mut kept = self.kept();
        kept.batch_bytes = kept.batch_bytes.max(batch_bytes);
    }

    /// Whether a piece is here.
    pub(super) fn has(&self, key: &Key) -> bool {
        self.kept().pieces.contains_key(key)
    }

    /// A load has ended, with a piece that takes so many bytes.
    pub(super) fn loaded(
        &self,
        key: Key,
        load: &Load,
        result: Result<(Piece, usize), BucketError>,
        now: Duration,
    ) {
        let ended = {
            let mut kept = self.kept();
            match result {
                Ok((piece, bytes)) => {
                    kept.loads.remove(&key);
                    kept.insert(key, piece, bytes);
                    Ok(())
                }
                Err(error) => {
                    kept.ahead.remove(&key);
                    Err(error)
                }
            }
        };
        load.end(ended, now);
    }

    /// Keeps what the caller has just written to the bucket.
    pub(super) fn keep(&self, key: Key, piece: Piece, bytes: usize) {
        self.kept().insert(key, piece, bytes);
    }

    /// Something of an object is not as it should be: it is loaded anew.
    pub(super) fn forget(&self, partition: PartitionId, object: &ObjectName) {
        let mut kept = self.kept();
        let (from, to) = (Part::Meaning, Part::Bytes(u64::MAX));
        let [from, to] = [from, to].map(|part| Key { partition, object: *object, part });
        let keys: Vec<Key> = kept.pieces.range(from..=to).map(|(key, _)| *key).collect();
        keys.iter().for_each(|key| kept.remove(key));
    }

    /// Drops everything of deleted topics.
    pub(super) fn forget_topics(&self, topics: &BTreeSet<TopicId>) {
        let mut kept = self.kept();
        let keys = kept.pieces.keys().filter(|key| topics.contains(&key.partition.topic));
        keys.copied().collect::<Vec<_>>().iter().for_each(|key| kept.remove(key));
    }

    pub(super) fn bytes(&self) -> usize {
        self.kept().bytes
    }

    fn kept(&self) -> MutexGuard<'_, Kept> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Kept {
    fn begin(&mut self, key: Key) -> Arc<Load> {
        let load = Arc::<Load>::default();
        self.loads.insert(key, Arc::clone(&load));
        load
    }

    fn touch(&mut self, key: &Key) -> Option<Piece> {
        let (piece, _, turn) = self.pieces.get_mut(key)?;
        self.order.remove(turn);
        self.turns += 1;
        *turn = self.turns;
        self.order.insert(self.turns, *key);
        Some(Arc::clone(piece))
    }

    fn insert(&mut self, key: Key, piece: Piece, bytes: usize) {
        self.remove(&key);
        self.turns += 1;
        self.order.insert(self.turns, key);
        self.pieces.insert(key, (piece, bytes, self.turns));
        self.bytes += bytes;
        let bytes_max = BYTES_MAX.max(self.batch_bytes.saturating_add(AHEAD_MAX));
        // The newest stays, however large: somebody waits for it.
        while self.bytes > bytes_max && self.order.len() > 1 {
            let (_, oldest) = self.order.first_key_value().expect("there are several");
            let oldest = *oldest;
            self.remove(&oldest);
        }
    }

    fn remove(&mut self, key: &Key) {
        if let Some((_, bytes, turn)) = self.pieces.remove(key) {
            self.order.remove(&turn);
            self.ahead.remove(key);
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
        let (kind, id) = (ObjectKind::Segment, ObjectId(1));
        Key {
            partition: PartitionId { topic: wire::Uuid([1; 16]), index: 0 },
            object: ObjectName { base: 0, epoch: LeaderEpoch(0), id, kind },
            part: Part::Bytes(number),
        }
    }

    const NOW: Duration = Duration::from_secs(9);
    const MIB: usize = 1 << 20;

    fn load(cache: &Cache, number: u64) {
        let Look::Missing(load) = cache.look(&key(number), NOW) else { panic!("it is not here") };
        cache.loaded(key(number), &load, Ok((Arc::new(number), MIB)), NOW);
    }

    fn number(cache: &Cache, number: u64) -> Option<u64> {
        match cache.look(&key(number), NOW) {
            Look::Here(piece) => piece.downcast().ok().map(|number| *number),
            Look::Loading(_) | Look::Missing(_) => None,
        }
    }

    #[test]
    fn what_was_not_needed_for_longest_goes() {
        let cache = Cache::default();
        (0..40).for_each(|at| load(&cache, at));
        assert_eq!((cache.bytes(), number(&cache, 0)), (40 * MIB, Some(0)));
        load(&cache, 40);
        assert_eq!((number(&cache, 0), number(&cache, 1)), (Some(0), None));
        assert_eq!(cache.bytes(), 40 * MIB);
        cache.forget(key(0).partition, &key(0).object);
        assert_eq!(cache.bytes(), 0);
    }

    #[test]
    fn a_deleted_topic_leaves_nothing() {
        let cache = Cache::default();
        (0..3).for_each(|at| load(&cache, at));
        cache.forget_topics(&[wire::Uuid([2; 16])].into());
        assert_eq!(cache.bytes(), 3 * MIB);
        cache.forget_topics(&[key(0).partition.topic].into());
        assert_eq!(cache.bytes(), 0);
    }

    #[test]
    fn a_batch_that_is_larger_than_all_that_is_kept_can_be_read() {
        let cache = Cache::default();
        cache.make_room(100 * MIB);
        (0..100).for_each(|at| load(&cache, at));
        assert!((0..100).all(|at| number(&cache, at) == Some(at)));
    }

    #[test]
    fn each_piece_is_loaded_once_and_all_who_wait_are_woken() {
        let cache = Cache::default();
        let Look::Missing(load) = cache.look(&key(1), NOW) else { panic!("it is not here") };
        let Look::Loading(same) = cache.look(&key(1), NOW) else { panic!("somebody loads it") };
        assert!(Arc::ptr_eq(&load, &same) && cache.look_ahead(&key(1), MIB).is_none());
        let mut ended = Box::pin(same.ended());
        let mut cx = std::task::Context::from_waker(std::task::Waker::noop());
        assert!(ended.as_mut().poll(&mut cx).is_pending());
        cache.loaded(key(1), &load, Ok((Arc::new(1u64), MIB)), NOW);
        assert!(ended.as_mut().poll(&mut cx).is_ready());
        assert_eq!(number(&cache, 1), Some(1));
    }

    #[test]
    fn a_failure_is_told_for_a_moment_and_then_it_is_tried_again() {
        let cache = Cache::default();
        let Look::Missing(load) = cache.look(&key(1), NOW) else { panic!("it is not here") };
        cache.loaded(key(1), &load, Err(BucketError::Unavailable("cut".to_owned())), NOW);
        let Look::Loading(same) = cache.look(&key(1), NOW) else { panic!("it has just failed") };
        assert!(same.failure().is_some());
        assert!(matches!(cache.look(&key(1), NOW + FAILURE_KEPT), Look::Missing(_)));
    }

    #[test]
    fn no_more_is_read_ahead_than_there_is_room_for() {
        let cache = Cache::default();
        let begun = (0..100).filter(|at| cache.look_ahead(&key(*at), MIB).is_some()).count();
        assert_eq!(begun, 20);
        // One was asked for meanwhile.
        assert!(matches!(cache.look(&key(0), NOW), Look::Loading(_)));
        assert!(cache.look_ahead(&key(100), MIB).is_some());
        assert!(cache.look_ahead(&key(101), MIB).is_none());
    }

    #[test]
    fn what_is_forgotten_makes_room_for_others_to_be_read_ahead() {
        let cache = Cache::default();
        for _ in 0..2 {
            let begun = (0..20).map(|at| (key(at), cache.look_ahead(&key(at), MIB)));
            for (key, load) in begun.collect::<Vec<_>>() {
                let load = load.expect("there is room");
                cache.loaded(key, &load, Ok((Arc::new(0u64), MIB)), NOW);
            }
            cache.forget(key(0).partition, &key(0).object);
        }
    }
}
