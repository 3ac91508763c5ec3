//! Loads objects and byte ranges into the [cache](super::cache), once for all callers that need
//! them.
//!
//! A corrupt object is reported as missing, so that the caller can look for a replacement
//! ([`super::manifest_recovery`]).

use std::any::Any;
use std::ops::Range;
use std::sync::{Arc, PoisonError};

use bytes::Bytes;
use engine::tier::{DecodeTierError, ObjectName};
use world::bucket::BucketError;
use world::tasks::{Pool, blocking};

use super::TieredStorage;
use super::cache::{Key, Load, Lookup, Part};
use super::read::RemoteReadError;

/// The approximate memory overhead of a cache entry. A quiet topic has thousands of entries that
/// are barely larger than this.
const ENTRY_OVERHEAD_BYTES: usize = 1024;
/// The maximum number of missing objects that are remembered. Further ones are not logged.
const REPORTED_MISSING_MAX: usize = 1000;

/// Maps a decoding error to a store error: rejected if a newer version wrote the object, otherwise
/// missing.
pub(super) fn decode_error(name: &ObjectName, error: &DecodeTierError) -> BucketError {
    let reason = format!("{name}: {error}");
    match error {
        DecodeTierError::Version(_) => BucketError::Refused(reason),
        _ => BucketError::NotFound(reason),
    }
}

impl TieredStorage {
    /// Returns the cached result of `decode` for an object or a range of it. On a miss, starts the
    /// load and returns it as an error.
    pub(super) fn get_or_load<T: Any + Send + Sync>(
        self: &Arc<Self>,
        key: Key,
        range: Option<Range<u64>>,
        decode: impl FnOnce(Bytes) -> Result<T, BucketError> + Send + 'static,
    ) -> Result<Arc<T>, RemoteReadError> {
        let load = match self.cache.lookup(&key, self.clock.tick()) {
            Lookup::Hit(value) => {
                return Ok(value.downcast().expect("a key always has the same value type"));
            }
            Lookup::Loading(load) => load,
            Lookup::Miss(load) => {
                self.load(key, range, decode, &load);
                load
            }
        };
        match load.failure() {
            Some(error) => Err(RemoteReadError::Bucket(error)),
            None => Err(RemoteReadError::Loading(load)),
        }
    }

    pub(super) fn load<T: Any + Send + Sync>(
        self: &Arc<Self>,
        key: Key,
        range: Option<Range<u64>>,
        decode: impl FnOnce(Bytes) -> Result<T, BucketError> + Send + 'static,
        load: &Arc<Load>,
    ) {
        let (tiers, shared_load) = (Arc::clone(self), Arc::clone(load));
        let spawned = self.requests.spawn(Box::new(move || {
            Box::pin(async move {
                let loaded = tiers.fetch_bytes(&key, range).await.and_then(|bytes| {
                    let len = bytes.len() + ENTRY_OVERHEAD_BYTES;
                    let value: Arc<dyn Any + Send + Sync> = Arc::new(decode(bytes)?);
                    Ok((value, len))
                });
                tiers.cache.complete_load(key, &shared_load, loaded, tiers.clock.tick());
            })
        }));
        if let Err(error) = spawned {
            self.cache.complete_load(key, load, Err(error), self.clock.tick());
        }
    }

    async fn fetch_bytes(
        &self,
        key: &Key,
        range: Option<Range<u64>>,
    ) -> Result<Bytes, BucketError> {
        // Limit concurrency, so that the first of many requests complete quickly.
        let mut permit = self.load_permits.acquire().await;
        let (cache_key, cache) = (*key, Arc::clone(&self.disk_cache));
        let is_part = matches!(key.part, Part::Bytes(_));
        if is_part
            && let Some(part) =
                blocking(&*self.tasks, Pool::Read, move || cache.get(&cache_key)).await
        {
            self.metrics.loaded_from_disk.inc();
            return Ok(part);
        }
        let name = super::key(key.partition, &key.object);
        let bytes = match range {
            Some(range) => {
                let (expected_len, end) = (range.end - range.start, range.end);
                if is_part {
                    // Release the permit while throttled, so that manifest loads do not wait behind
                    // record loads.
                    drop(permit);
                    self.rates.fetch.acquire(&*self.clock, expected_len).await;
                    permit = self.load_permits.acquire().await;
                }
                let part = self.requests.get_range_hedged(name.clone(), range).await?;
                if part.len() as u64 != expected_len {
                    return Err(BucketError::NotFound(format!("{name} ends before {end}")));
                }
                part
            }
            None => self.requests.get(name).await?.bytes,
        };
        drop(permit);
        self.metrics.loaded_from_bucket.inc();
        self.metrics.read_bytes.add(bytes.len() as u64);
        if is_part {
            let (cache, part) = (Arc::clone(&self.disk_cache), bytes.clone());
            self.tasks.run(Pool::Files, Box::new(move || cache.put(cache_key, &part)));
        }
        Ok(bytes)
    }

    /// Logs and counts a missing or corrupt object once, because readers retry indefinitely.
    pub(crate) fn report_missing(&self, error: &RemoteReadError) {
        let RemoteReadError::Bucket(BucketError::NotFound(object)) = error else { return };
        let mut reported = self.reported_missing.lock().unwrap_or_else(PoisonError::into_inner);
        if reported.len() < REPORTED_MISSING_MAX && reported.insert(object.clone()) {
            self.metrics.damaged_objects.inc();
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
    fn truncated_object_is_treated_as_missing_and_reported_once() {
        let simulation = Simulation::new(SimulationOptions::new(1));
        simulation.run(async {
            let (tiers, bucket) = TieredStorage::simulated(&simulation);

            let partition = PartitionId { topic: wire::Uuid([1; 16]), index: 0 };
            let (kind, id) = (ObjectKind::Segment, ObjectId(1));
            let object = ObjectName { base: 0, epoch: LeaderEpoch(0), id, kind };
            let key = Key { partition, object, part: Part::Bytes(0) };
            let name = super::super::key(partition, &object);
            bucket.put(&name, Bytes::from_static(b"half"), Condition::None).await.unwrap();
            assert_eq!(tiers.fetch_bytes(&key, Some(0..4)).await, Ok(Bytes::from_static(b"half")));
            let other = Key { part: Part::Bytes(1), ..key };
            let error =
                RemoteReadError::Bucket(tiers.fetch_bytes(&other, Some(0..8)).await.unwrap_err());
            assert_eq!(
                error.to_string(),
                format!("remote segment read failed: no object: {name} ends before 8")
            );
            (0..3).for_each(|_| tiers.report_missing(&error));
            assert_eq!(tiers.metrics.damaged_objects.get(), 1);
        });
    }
}
