//! Objects go from a partition's part of the bucket that no manifest names: those that somebody left who was
//! interrupted. What a manifest has done without is known to its journal ([`super::draft`]).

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
    /// Removes objects of a partition that nothing names: `manifest` is what `tier` points to, and the caller leads
    /// under `epoch`, and copies nothing meanwhile. What a later leader has made is not its business. Says how many
    /// there were, and after how long the first of those may go that are too young: who leads no more may yet have written them.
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
                // What is called otherwise is not ours.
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
            // Listing takes a while, and who has taken the bucket over meanwhile may go on with one of these.
            self.claim(node).await?;
        }
        // Who looks for a manifest, as the pointer was lost, is not to find one that names what is gone.
        self.requests.delete(manifests).await?;
        self.requests.delete(others).await?;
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
            // What it has named is as good as ever, should somebody restore it.
            Err(RemoteReadError::Bucket(BucketError::NotFound(_))) => Ok(true),
            entries => Ok(entries?.iter().any(|entry| entry.name() == *name)),
        }
    }

    /// Whether an object was made so long ago that whoever made it has done with it what it wanted.
    pub(super) fn is_past_grace(&self, name: &ObjectName) -> bool {
        self.remaining_grace(name).is_none()
    }

    /// How long it is until then.
    fn remaining_grace(&self, name: &ObjectName) -> Option<Duration> {
        let age_ms = self.clock.wall_ms().saturating_sub(name.id.created_ms());
        let remaining_ms = millis(self.grace).saturating_sub(age_ms);
        u64::try_from(remaining_ms).ok().map(Duration::from_millis)
    }
}
