//! Loads objects and byte ranges into the caches, once for all callers that need
//! them.
//!
//! A corrupt object is reported as missing, so that the caller can look for a replacement
//! ([`crate::recovery`]).

use std::any::Any;
use std::ops::Range;
use std::sync::{Arc, PoisonError};

use bytes::Bytes;
use world::bucket::BucketError;
use world::tasks::{Pool, blocking};

use super::cache::{Key, Load, Lookup};
use super::{RemoteReadError, RemoteReader};
use crate::keys;
use crate::requests::BucketOperation;

/// The approximate memory overhead of a cache entry. A quiet topic has thousands of entries that
/// are barely larger than this.
const ENTRY_OVERHEAD_BYTES: usize = 1024;
/// The maximum number of missing objects that are remembered. Further ones are not logged.
const REPORTED_MISSING_MAX: usize = 1000;

impl RemoteReader {
    /// Returns the cached result of `decode` for an object or a range of it. On a miss, starts the
    /// load and returns it as an error.
    pub(crate) fn get_or_load<T: Any + Send + Sync>(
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
        Err(RemoteReadError::from_load(load))
    }

    fn load<T: Any + Send + Sync>(
        self: &Arc<Self>,
        key: Key,
        range: Option<Range<u64>>,
        decode: impl FnOnce(Bytes) -> Result<T, BucketError> + Send + 'static,
        load: &Arc<Load>,
    ) {
        let (reader, shared_load) = (Arc::clone(self), Arc::clone(load));
        let spawned = self.requests.spawn(Box::new(move || {
            Box::pin(async move {
                let _share = reader
                    .index_load_shares
                    .take(key.partition.topic, 1, || reader.limits.index_loads())
                    .await;
                let _permit = reader.index_load_permits.acquire().await;
                let loaded = reader.download(&key, range).await.and_then(|bytes| {
                    let len = bytes.len() + ENTRY_OVERHEAD_BYTES;
                    let value: Arc<dyn Any + Send + Sync> = Arc::new(decode(bytes)?);
                    Ok((value, len))
                });
                reader.cache.complete_load(key, &shared_load, loaded, reader.clock.tick());
            })
        }));
        if let Err(error) = spawned {
            self.cache.complete_load(key, load, Err(error), self.clock.tick());
        }
    }

    /// Loads a part of a segment, for which the record cache has made room.
    pub(crate) fn load_part(self: &Arc<Self>, key: Key, range: Range<u64>, load: &Arc<Load>) {
        let reader = Arc::clone(self);
        let shared_load = Arc::clone(load);
        let spawned = self.requests.spawn(Box::new(move || {
            Box::pin(async move {
                let part = reader.read_part(key, range).await;
                reader.records.complete_load(key, &shared_load, part, reader.clock.tick());
            })
        }));
        if let Err(error) = spawned {
            self.records.complete_load(key, load, Err(error), self.clock.tick());
        }
    }

    async fn read_part(&self, key: Key, range: Range<u64>) -> Result<Bytes, BucketError> {
        let _slot = self.part_loads.reserve(key.partition.topic, range.end - range.start).await;
        let cache = Arc::clone(&self.disk_cache);
        if let Some(part) = blocking(&*self.tasks, Pool::Read, move || cache.get(&key)).await {
            self.requests.metrics.loaded_from_disk.inc();
            return Ok(part);
        }
        // An object that keeps failing must not use up the others' rate.
        self.requests
            .check_backoff(BucketOperation::Get, &keys::key(key.partition, &key.object))?;
        self.rates.fetch.acquire(&*self.clock, range.end - range.start).await;
        let part = self.download(&key, Some(range)).await?;
        // If the disk is slower than the bucket, parts are left out instead of piling up in memory.
        if let Ok(permit) = Arc::clone(&self.disk_write_permits).try_acquire_owned() {
            let cache = Arc::clone(&self.disk_cache);
            let part = part.clone();
            self.tasks.run(
                Pool::Files,
                Box::new(move || {
                    cache.put(key, &part);
                    drop(permit);
                }),
            );
        }
        Ok(part)
    }

    async fn download(&self, key: &Key, range: Option<Range<u64>>) -> Result<Bytes, BucketError> {
        let name = keys::key(key.partition, &key.object);
        let bytes = match range {
            Some(Range { start, end }) => {
                let part = self.requests.get_range_hedged(name.clone(), start..end).await?;
                if part.len() as u64 != end - start {
                    return Err(BucketError::NotFound(format!("{name} ends before {end}")));
                }
                part
            }
            None => self.requests.get(name).await?.bytes,
        };
        self.requests.metrics.loaded_from_bucket.inc();
        self.requests.metrics.read_bytes.add(bytes.len() as u64);
        Ok(bytes)
    }

    /// Logs and counts a missing or corrupt object once, because readers retry indefinitely.
    pub fn report_missing(&self, error: &RemoteReadError) {
        let RemoteReadError::Bucket(BucketError::NotFound(object)) = error else { return };
        let mut reported = self.reported_missing.lock().unwrap_or_else(PoisonError::into_inner);
        if reported.len() < REPORTED_MISSING_MAX && reported.insert(object.clone()) {
            self.requests.metrics.damaged_objects.inc();
            tracing::error!(
                partition = self.requests.partition_name(object),
                object,
                "cannot read records: an object in the bucket is missing or damaged; hint: \
                 restore it from an object version or a backup of the bucket"
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use broker_base::ids::PartitionId;
    use engine::LeaderEpoch;
    use engine::tier::{ObjectId, ObjectKind, ObjectName};
    use world::bucket::Condition;
    use world::simulated::{Simulation, SimulationOptions};

    use super::*;
    use crate::TieredStorage;
    use crate::read::cache::Part;

    #[test]
    fn truncated_object_is_treated_as_missing_and_reported_once() {
        let simulation = Simulation::new(SimulationOptions::new(1));
        simulation.run(async {
            let (storage, bucket) = TieredStorage::simulated(&simulation);
            let reader = &storage.reader;

            let partition = PartitionId { topic: wire::Uuid([1; 16]), index: 0 };
            let (kind, id) = (ObjectKind::Segment, ObjectId(1));
            let object = ObjectName { base: 0, epoch: LeaderEpoch(0), id, kind };
            let key = Key { partition, object, part: Part::Bytes(0) };
            let name = keys::key(partition, &object);
            bucket.put(&name, Bytes::from_static(b"half"), Condition::None).await.unwrap();
            assert_eq!(reader.download(&key, Some(0..4)).await, Ok(Bytes::from_static(b"half")));
            let other = Key { part: Part::Bytes(1), ..key };
            let error =
                RemoteReadError::Bucket(reader.download(&other, Some(0..8)).await.unwrap_err());
            assert_eq!(
                error.to_string(),
                format!("remote segment read failed: no object: {name} ends before 8")
            );
            (0..3).for_each(|_| reader.report_missing(&error));
            assert_eq!(reader.requests.metrics.damaged_objects.get(), 1);
        });
    }
}
