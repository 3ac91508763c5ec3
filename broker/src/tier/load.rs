//! Brings objects of the bucket, and parts of them: each once for all who want it, to the [cache](super::cache).
//!
//! An object that is not as it was written is as good as none, and told as such: whoever needs it may find another one
//! ([`super::rescue`]).

use std::any::Any;
use std::ops::Range;
use std::sync::{Arc, PoisonError};

use bytes::Bytes;
use engine::tier::{DecodeTierError, ObjectName};
use world::bucket::BucketError;
use world::tasks::{Pool, blocking};

use super::Tiers;
use super::cache::{Key, Load, Look, Part};
use super::read::Unread;

/// What a piece takes beside its content, about: a quiet topic has thousands that are hardly larger.
const PIECE_BYTES: usize = 1024;
/// Objects that are remembered as missing; more are not told.
const MISSED_MAX: usize = 1000;

/// What it means that an object says nothing: a newer build may have written it, else it is damaged.
pub(super) fn unreadable(name: &ObjectName, error: &DecodeTierError) -> BucketError {
    let why = format!("{name}: {error}");
    match error {
        DecodeTierError::Version(_) => BucketError::Refused(why),
        _ => BucketError::NotFound(why),
    }
}

impl Tiers {
    /// What `read` makes of an object, or of a range of it.
    pub(super) fn piece<T: Any + Send + Sync>(
        self: &Arc<Self>,
        key: Key,
        range: Option<Range<u64>>,
        read: impl FnOnce(Bytes) -> Result<T, BucketError> + Send + 'static,
    ) -> Result<Arc<T>, Unread> {
        let load = match self.cache.look(&key, self.clock.tick()) {
            Look::Here(piece) => {
                return Ok(piece.downcast().expect("all pieces of a key are of one type"));
            }
            Look::Loading(load) => load,
            Look::Missing(load) => {
                self.load(key, range, read, &load);
                load
            }
        };
        match load.failure() {
            Some(error) => Err(Unread::Bucket(error)),
            None => Err(Unread::Loading(load)),
        }
    }

    pub(super) fn load<T: Any + Send + Sync>(
        self: &Arc<Self>,
        key: Key,
        range: Option<Range<u64>>,
        read: impl FnOnce(Bytes) -> Result<T, BucketError> + Send + 'static,
        load: &Arc<Load>,
    ) {
        let (tiers, its) = (Arc::clone(self), Arc::clone(load));
        let begun = self.requests.begin(Box::new(move || {
            Box::pin(async move {
                let loaded = tiers.get(&key, range).await.and_then(|bytes| {
                    let len = bytes.len() + PIECE_BYTES;
                    let piece: Arc<dyn Any + Send + Sync> = Arc::new(read(bytes)?);
                    Ok((piece, len))
                });
                tiers.cache.loaded(key, &its, loaded, tiers.clock.tick());
            })
        }));
        if let Err(error) = begun {
            self.cache.loaded(key, load, Err(error), self.clock.tick());
        }
    }

    async fn get(&self, key: &Key, range: Option<Range<u64>>) -> Result<Bytes, BucketError> {
        // Of many who want something, the first ones get it soon.
        let mut turn = self.loads.acquire().await;
        let (its, cache) = (*key, Arc::clone(&self.disk_cache));
        let is_part = matches!(key.part, Part::Bytes(_));
        if is_part
            && let Some(part) = blocking(&*self.tasks, Pool::Read, move || cache.get(&its)).await
        {
            self.figures.loaded_from_disk.one();
            return Ok(part);
        }
        let name = super::key(key.partition, &key.object);
        let bytes = match range {
            Some(range) => {
                let (wanted, end) = (range.end - range.start, range.end);
                if is_part {
                    // Manifests do not wait behind records.
                    drop(turn);
                    self.rates.fetch.admit(&*self.clock, wanted).await;
                    turn = self.loads.acquire().await;
                }
                let part = self.requests.get_soon(name.clone(), range).await?;
                if part.len() as u64 != wanted {
                    return Err(BucketError::NotFound(format!("{name} ends before {end}")));
                }
                part
            }
            None => self.requests.get(name).await?.bytes,
        };
        drop(turn);
        self.figures.loaded_from_bucket.one();
        self.figures.read.add(bytes.len() as u64);
        if is_part {
            let (cache, part) = (Arc::clone(&self.disk_cache), bytes.clone());
            self.tasks.run(Pool::Files, Box::new(move || cache.put(its, &part)));
        }
        Ok(bytes)
    }

    /// Tells of an object that somebody wanted to read and that is not there as it was written: once, for readers try
    /// again and again.
    pub(crate) fn missed(&self, error: &Unread) {
        let Unread::Bucket(BucketError::NotFound(object)) = error else { return };
        let mut missed = self.missed.lock().unwrap_or_else(PoisonError::into_inner);
        if missed.len() < MISSED_MAX && missed.insert(object.clone()) {
            self.figures.damaged.one();
            tracing::error!(
                object,
                "cannot read records: an object in the bucket is missing or damaged; hint: \
                 restore it from an object version or a backup of the bucket"
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use engine::LeaderEpoch;
    use engine::tier::{ObjectId, ObjectKind};
    use world::bucket::Condition;
    use world::simulated::{Simulation, SimulationOptions};

    use super::*;
    use crate::ids::PartitionId;

    #[test]
    fn an_object_that_was_cut_is_as_good_as_none_and_told_once() {
        let simulation = Simulation::new(SimulationOptions::new(1));
        simulation.run(async {
            let (tiers, bucket) = Tiers::simulated(&simulation);

            let partition = PartitionId { topic: wire::Uuid([1; 16]), index: 0 };
            let (kind, id) = (ObjectKind::Segment, ObjectId(1));
            let object = ObjectName { base: 0, epoch: LeaderEpoch(0), id, kind };
            let key = Key { partition, object, part: Part::Bytes(0) };
            let name = super::super::key(partition, &object);
            bucket.put(&name, Bytes::from_static(b"half"), Condition::None).await.unwrap();
            assert_eq!(tiers.get(&key, Some(0..4)).await, Ok(Bytes::from_static(b"half")));
            let other = Key { part: Part::Bytes(1), ..key };
            let error = Unread::Bucket(tiers.get(&other, Some(0..8)).await.unwrap_err());
            assert_eq!(
                error.to_string(),
                format!("remote segment read failed: no object: {name} ends before 8")
            );
            (0..3).for_each(|_| tiers.missed(&error));
            assert_eq!(tiers.figures.damaged.get(), 1);
        });
    }
}
