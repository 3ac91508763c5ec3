//! Deletes a partition's orphans: objects that no manifest references, left by interrupted
//! operations. Objects that a manifest has dropped are tracked as its pending deletions instead
//! ([`super::manifest_draft`]).

use std::sync::Arc;
use std::time::Duration;

use engine::LeaderEpoch;
use engine::tier::{
    Manifest, ManifestPointer, ObjectKind, ObjectName, Reference, partition_prefix,
};
use world::bucket::BucketError;

use super::read::RemoteReadError;
use super::{TieredStorage, millis};
use crate::ids::PartitionId;
use crate::node::Node;

impl TieredStorage {
    /// Deletes a partition's orphans. `tier` must point to `manifest`, and the caller must be the
    /// leader in `epoch` and upload nothing meanwhile. Objects from later epochs are skipped.
    ///
    /// Returns the number of deleted objects, and the time until the first orphan that is still in
    /// its grace period may be deleted. A former leader may have written it recently.
    pub(super) async fn delete_orphans(
        self: &Arc<Self>,
        node: &Node,
        id: PartitionId,
        epoch: LeaderEpoch,
        tier: Option<&ManifestPointer>,
        manifest: &Manifest,
    ) -> Result<(usize, Option<Duration>), RemoteReadError> {
        let prefix = partition_prefix(id.topic, id.index);
        let mut pages = self.requests.list(prefix.clone());
        let (mut manifests, mut others, mut min_wait) = (Vec::new(), Vec::new(), None);
        while let Some(keys) = pages.next().await? {
            for key in keys {
                // Ignore keys that are not Klamm object names.
                let name = key.strip_prefix(&prefix).and_then(|name| name.parse().ok());
                let Some(name): Option<ObjectName> = name else { continue };
                let is_current_manifest = tier.is_some_and(|tier| tier.name() == name);
                if name.epoch > epoch
                    || is_current_manifest
                    || self.is_referenced(id, manifest, &name).await?
                {
                    continue;
                }
                if let Some(remaining) = self.remaining_grace(&name) {
                    min_wait = Some(min_wait.map_or(remaining, |min_wait| remaining.min(min_wait)));
                } else {
                    let orphans = match name.kind {
                        ObjectKind::Manifest => &mut manifests,
                        ObjectKind::Segment | ObjectKind::Chunk => &mut others,
                    };
                    orphans.push(key);
                }
            }
        }
        let count = manifests.len() + others.len();
        if count > 0 {
            // Listing takes time, and a cluster that took over the bucket meanwhile may use these
            // objects.
            self.claim(node).await?;
        }
        self.requests.delete_in_order(manifests, others).await.map_err(BucketError::from)?;
        Ok((count, min_wait))
    }

    async fn is_referenced(
        self: &Arc<Self>,
        id: PartitionId,
        manifest: &Manifest,
        name: &ObjectName,
    ) -> Result<bool, RemoteReadError> {
        let chunk = match manifest.reference_to(name) {
            Reference::Direct => return Ok(true),
            Reference::Unreferenced => return Ok(false),
            Reference::MaybeInChunk(chunk) => *chunk,
        };
        match self.retry_until_loaded(move |tiers| tiers.chunk_entries(id, &chunk)).await {
            // The chunk is unreadable. Keep the segments that it may list, in case it is restored.
            Err(RemoteReadError::Bucket(BucketError::NotFound(_) | BucketError::Refused(_))) => {
                Ok(true)
            }
            entries => Ok(entries?.iter().any(|entry| entry.refers_to(name))),
        }
    }

    /// Whether an object is older than the grace period, so that its writer has committed or
    /// abandoned it.
    pub(super) fn is_past_grace(&self, name: &ObjectName) -> bool {
        self.remaining_grace(name).is_none()
    }

    /// Returns the rest of an object's grace period, or `None` if it has passed.
    fn remaining_grace(&self, name: &ObjectName) -> Option<Duration> {
        let age_ms = self.clock.wall_ms().saturating_sub(name.id.created_ms());
        let remaining_ms = millis(self.grace).saturating_sub(age_ms);
        u64::try_from(remaining_ms).ok().map(Duration::from_millis)
    }
}
