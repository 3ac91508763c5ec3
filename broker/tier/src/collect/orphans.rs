//! Deletes a partition's orphans: objects that no manifest references, left by interrupted
//! operations. Objects that a manifest has dropped are tracked as its pending deletions instead.

use std::ops::Range;
use std::time::Duration;

use broker_base::ids::PartitionId;
use broker_cluster::node::Node;
use engine::log::Epochs;
use engine::tier::deletion::{ObjectUse, ObjectVerdict};
use engine::tier::{Manifest, ManifestPointer, ObjectKind, ObjectName, Reference};
use engine::{LeaderEpoch, Offset};
use world::bucket::BucketError;

use super::Collector;
use crate::keys::key;
use crate::read::RemoteReadError;

/// A partition as its leader sees it.
pub(crate) struct LeaderView<'a> {
    pub id: PartitionId,
    pub epoch: LeaderEpoch,
    pub pointer: Option<ManifestPointer>,
    /// The manifest that `pointer` names.
    pub(crate) manifest: &'a Manifest,
    /// The log's start and end offsets.
    pub offsets: Range<Offset>,
    pub epochs: &'a Epochs,
}

impl LeaderView<'_> {
    /// Whether a manifest lists records that this log lacks. One that a leader of this log wrote and
    /// did not commit has none.
    fn lacks_records_of(&self, other: &Manifest) -> bool {
        let Range { start, end } = self.offsets;
        other.end().is_some_and(|other_end| {
            other_end > start
                && (other_end > end || !other.agrees_with(self.epochs, start, other_end))
        })
    }
}

/// The result of a cleanup.
#[derive(Default)]
pub(crate) struct Cleanup {
    pub(crate) deleted: usize,
    /// The time until the first orphan that is still in its grace period may be deleted.
    pub(crate) next_in: Option<Duration>,
}

impl Collector {
    /// Deletes a partition's orphans. The caller must upload nothing meanwhile.
    pub(crate) async fn delete_orphans(
        &self,
        node: &Node,
        log: &LeaderView<'_>,
    ) -> Result<Cleanup, RemoteReadError> {
        let kinds = [ObjectKind::Manifest, ObjectKind::Chunk, ObjectKind::Segment];
        let mut unreferenced = Vec::new();
        for name in self.requests.list_objects(log.id, &kinds).await? {
            let is_current = log.pointer.is_some_and(|pointer| pointer.name() == name);
            if !is_current && !self.is_referenced(log.id, log.manifest, &name).await? {
                unreferenced.push(name);
            }
        }
        let newer = self.newer_manifests(log, &unreferenced).await?;
        let mut cleanup = Cleanup::default();
        let (mut manifests, mut others) = (Vec::new(), Vec::new());
        for name in unreferenced {
            match self.judge(self.use_of(log, &newer, &name).await?, &name) {
                ObjectVerdict::Keep => {}
                ObjectVerdict::Wait(time) => {
                    cleanup.next_in = Some(cleanup.next_in.map_or(time, |other| time.min(other)));
                }
                ObjectVerdict::Delete if name.kind == ObjectKind::Manifest => {
                    manifests.push(key(log.id, &name));
                }
                ObjectVerdict::Delete => others.push(key(log.id, &name)),
            }
        }
        cleanup.deleted = manifests.len() + others.len();
        if cleanup.deleted > 0 {
            // Listing takes time, and a cluster that took over the bucket meanwhile may use these
            // objects.
            self.owner.claim(node).await?;
        }
        self.requests.delete_in_order(manifests, others).await.map_err(BucketError::from)?;
        Ok(cleanup)
    }

    /// Returns those of the manifests in `names` that list records which the log lacks.
    async fn newer_manifests(
        &self,
        log: &LeaderView<'_>,
        names: &[ObjectName],
    ) -> Result<Vec<(ObjectName, Manifest)>, BucketError> {
        let mut newer = Vec::new();
        for name in names.iter().filter(|name| name.kind == ObjectKind::Manifest) {
            match self.requests.read_manifest(log.id, name).await {
                Ok(Some(manifest)) if log.lacks_records_of(&manifest) => {
                    newer.push((*name, manifest));
                }
                Err(error) if !self.requests.concerns_one_object(&error).await => {
                    return Err(error);
                }
                Ok(_) | Err(_) => {}
            }
        }
        if let Some((name, _)) = newer.iter().find(|(name, _)| name.epoch <= log.epoch) {
            let manifest = key(log.id, name);
            tracing::warn!(
                partition = self.requests.partition_name(&manifest),
                manifest,
                "the bucket has records that this log lacks, as after a start from a backup; they \
                 are kept until the log start offset has passed them"
            );
        }
        Ok(newer)
    }

    /// Returns the use of an object that the current manifest does not reference.
    async fn use_of(
        &self,
        log: &LeaderView<'_>,
        newer: &[(ObjectName, Manifest)],
        name: &ObjectName,
    ) -> Result<ObjectUse, RemoteReadError> {
        if name.epoch > log.epoch {
            return Ok(ObjectUse::OfLaterLeader);
        }
        for (manifest_name, manifest) in newer {
            if manifest_name == name || self.is_referenced(log.id, manifest, name).await? {
                return Ok(ObjectUse::OfNewerLog);
            }
        }
        Ok(ObjectUse::Orphaned)
    }

    async fn is_referenced(
        &self,
        id: PartitionId,
        manifest: &Manifest,
        name: &ObjectName,
    ) -> Result<bool, RemoteReadError> {
        let chunk = match manifest.reference_to(name) {
            Reference::Direct => return Ok(true),
            Reference::Unreferenced => return Ok(false),
            Reference::MaybeInChunk(chunk) => *chunk,
        };
        match self.reader.retry_until_loaded(move |reader| reader.chunk_entries(id, &chunk)).await {
            // The chunk is unreadable. Keep the segments that it may list, in case it is restored.
            Err(RemoteReadError::Bucket(BucketError::NotFound(_) | BucketError::Refused(_))) => {
                Ok(true)
            }
            entries => Ok(entries?.iter().any(|entry| entry.refers_to(name))),
        }
    }
}
