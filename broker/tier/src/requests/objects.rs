//! Names, lists and reads the objects of a partition, past all caches.

use std::cmp::Reverse;
use std::sync::atomic::Ordering;

use broker_base::ids::PartitionId;
use engine::tier::{
    Manifest, ManifestEntry, ManifestPointer, ObjectId, ObjectKind, ObjectName, RemoteSegment,
    partition_prefix,
};
use world::bucket::BucketError;

use super::{BucketClient, OWNER_KEY};
use crate::keys::{decode_error, describe_placeholder, key};

impl BucketClient {
    /// Returns an object ID that is greater than all earlier ones, even if the clock goes back.
    /// Recovery identifies a leader's newest manifest by its ID.
    pub(crate) fn new_id(&self) -> ObjectId {
        let mut random = [0; 10];
        self.rng.fill("tier-object", &mut random);
        self.next_id_ms.fetch_max(self.clock.wall_ms(), Ordering::Relaxed);
        ObjectId::new(self.next_id_ms.fetch_add(1, Ordering::Relaxed), random)
    }

    /// Returns the manifest pointer in this node's latest metadata.
    pub(crate) fn current_pointer(&self, id: PartitionId) -> Option<ManifestPointer> {
        let state = self.node.as_ref()?.state();
        state.image.topic_by_id(id.topic)?.manifest_pointers.get(&id.index).copied()
    }

    /// Lists a partition's manifests, newest first.
    pub(crate) async fn list_manifests(
        &self,
        id: PartitionId,
    ) -> Result<Vec<ObjectName>, BucketError> {
        let mut names = self.list_objects(id, &[ObjectKind::Manifest]).await?;
        names.sort_unstable_by_key(|name| Reverse((name.epoch, name.id)));
        Ok(names)
    }

    pub(crate) async fn list_objects(
        &self,
        id: PartitionId,
        kinds: &[ObjectKind],
    ) -> Result<Vec<ObjectName>, BucketError> {
        let prefix = partition_prefix(id.topic, id.index);
        let mut pages = self.list(prefix.clone());
        let mut names: Vec<ObjectName> = Vec::new();
        while let Some(keys) = pages.next().await? {
            let parsed = keys.iter().filter_map(|key| key.strip_prefix(&prefix)?.parse().ok());
            names.extend(parsed.filter(|name: &ObjectName| kinds.contains(&name.kind)));
        }
        Ok(names)
    }

    /// Reads a listed manifest. Returns `None` if it has been deleted or is corrupt.
    pub(crate) async fn read_manifest(
        &self,
        id: PartitionId,
        name: &ObjectName,
    ) -> Result<Option<Manifest>, BucketError> {
        let result = self.get(key(id, name)).await.and_then(|object| {
            Manifest::decode(&object.bytes).map_err(|error| decode_error(name, &error))
        });
        match result {
            Ok(manifest) => Ok(Some(manifest)),
            Err(BucketError::NotFound(_)) => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Returns a partition's segments, oldest first.
    pub(crate) async fn read_segment_list(
        &self,
        id: PartitionId,
        pointer: ManifestPointer,
    ) -> Result<Vec<RemoteSegment>, BucketError> {
        let get = async |name| match self.get(key(id, &name)).await {
            Err(BucketError::NotFound(_)) => {
                Err(BucketError::NotFound(format!("{} is missing", key(id, &name))))
            }
            object => Ok(object?.bytes),
        };
        let manifest = pointer.decode_manifest(&get(pointer.name()).await?);
        let manifest = manifest.map_err(|error| decode_error(&pointer.name(), &error))?;
        let mut segments = Vec::new();
        for entry in manifest.newest_first() {
            match entry {
                ManifestEntry::Segment(segment) => segments.push(*segment),
                ManifestEntry::Chunk(chunk) => {
                    let entries = chunk.decode(&get(chunk.name()).await?);
                    segments.extend(entries.map_err(|error| decode_error(&chunk.name(), &error))?);
                }
            }
        }
        segments.sort_unstable_by_key(|segment| segment.base);
        Ok(segments)
    }

    /// Reads a segment's last byte. A missing or short object gives [`BucketError::NotFound`].
    pub async fn probe(&self, id: PartitionId, segment: &RemoteSegment) -> Result<(), BucketError> {
        if segment.is_placeholder() {
            return Err(BucketError::NotFound(describe_placeholder(id, segment)));
        }
        let name = key(id, &segment.name());
        let size = segment.log_bytes + u64::from(segment.index_bytes);
        match self.get_range(name.clone(), size - 1..size).await {
            Ok(byte) if !byte.is_empty() => Ok(()),
            Ok(_) | Err(BucketError::NotFound(_)) => {
                Err(BucketError::NotFound(format!("{name} is missing or incomplete")))
            }
            Err(error) => Err(error),
        }
    }

    /// Returns all keys with `prefix`.
    pub(crate) async fn list_all(&self, prefix: &str) -> Result<Vec<String>, BucketError> {
        let mut pages = self.list(prefix.to_owned());
        let mut all = Vec::new();
        while let Some(keys) = pages.next().await? {
            all.extend(keys);
        }
        Ok(all)
    }

    /// Whether the object that every broker reads can be read.
    pub(crate) async fn can_read(&self) -> bool {
        matches!(self.get(OWNER_KEY.to_owned()).await, Ok(_) | Err(BucketError::NotFound(_)))
    }

    /// Whether a read failed for good, although the bucket can be read.
    pub(crate) async fn concerns_one_object(&self, error: &BucketError) -> bool {
        matches!(error, BucketError::NotFound(_) | BucketError::Refused(_)) && self.can_read().await
    }
}

#[cfg(test)]
mod tests {
    use world::simulated::{Simulation, SimulationOptions};

    use super::*;

    #[test]
    fn object_ids_increase_when_the_clock_goes_back() {
        let simulation = Simulation::new(SimulationOptions::new(1));
        simulation.run(async {
            let host = simulation.add_host("broker");
            let world = simulation.world(host);
            let (requests, _) = BucketClient::new(&world, None, None);
            let first = requests.new_id();
            assert_eq!(first.created_ms(), world.clock.wall_ms());
            simulation.jump_clock(host, -3_600_000);
            let later = [requests.new_id(), requests.new_id()];
            assert!(first < later[0] && later[0] < later[1]);
        });
    }
}
