//! Finds a partition's newest intact manifest, when the metadata may be older than the bucket.

use std::sync::Arc;

use broker_base::ids::PartitionId;
use engine::Offset;
use engine::log::Epochs;
use engine::tier::{Manifest, ManifestEntry, ManifestPointer};
use error_report::hinted;
use world::bucket::{BucketError, Condition};

use super::{LostManifest, ManifestRecovery};
use crate::keys::key;
use crate::read::RemoteReadError;

impl ManifestRecovery {
    /// Returns a pointer to the partition's newest intact manifest. `known_pointer` is the one in
    /// the cluster metadata.
    ///
    /// A restored copy of this cluster may have owned the bucket until `other_history_end_ms`. It had the same topic
    /// IDs and higher leader epochs, so its manifests would seem newer.
    pub(crate) async fn newest_pointer(
        &self,
        id: PartitionId,
        known_pointer: Option<ManifestPointer>,
        other_history_end_ms: Option<i64>,
    ) -> Result<Option<ManifestPointer>, RemoteReadError> {
        let mut listed = self.requests.list_manifests(id).await?;
        listed.retain(|name| {
            other_history_end_ms.is_none_or(|end_ms| name.id.created_ms() >= end_ms)
                || known_pointer.is_some_and(|known| name.epoch <= known.epoch)
        });
        // A listing that omits a manifest that exists may omit newer ones too.
        if let Some(name) = known_pointer
            .map(|known_pointer| known_pointer.name())
            .filter(|name| !listed.contains(name))
            && self.requests.read_manifest(id, &name).await?.is_some()
        {
            let error = hinted(
                format!("the store's listing omits {}, which exists", key(id, &name)),
                "on a versioned bucket, remove expired delete markers",
            );
            return Err(BucketError::Refused(error).into());
        }
        for name in listed {
            let manifest = match self.requests.read_manifest(id, &name).await {
                // Only this partition has to wait until the object can be read.
                Err(BucketError::Refused(_))
                    if known_pointer.is_some_and(|it| it.name() == name) =>
                {
                    return Ok(known_pointer);
                }
                manifest => manifest?,
            };
            let Some(manifest) = manifest else { continue };
            if let Some(known_pointer) =
                known_pointer.filter(|known_pointer| known_pointer.name() == name)
            {
                return Ok(Some(known_pointer));
            }
            let (manifest, start) = (Arc::new(manifest), name.base);
            let end = manifest.end().unwrap_or(start).max(start);
            // Do not check the range that the known pointer covers. Its segments existed, and a
            // segment is deleted only after its replacement is uploaded.
            let from = known_pointer.map_or(start, |known_pointer| known_pointer.end).max(start);
            let from = if from <= end { from } else { start };
            let found = self.find_segments(id, &manifest, &(from..end)).await?;
            if found.missing > 0 {
                tracing::error!(
                    manifest = key(id, &name),
                    from,
                    to = end,
                    count = found.missing,
                    "recently uploaded segments are missing from the bucket"
                );
            }
            // With an older manifest, the remaining segments would be deleted as orphans.
            if found.is_covered
                && (found.missing == 0 || found.present > 0)
                && self.has_rewritten_segments(id, &manifest, known_pointer, from).await?
            {
                return Ok(Some(ManifestPointer {
                    start,
                    end,
                    cleaned_offset: manifest.cleaned_offset(),
                    generation: known_pointer.map_or(0, |known_pointer| known_pointer.generation)
                        + 1,
                    epoch: name.epoch,
                    manifest: name.id,
                    // Encoding reproduces the bytes that were read.
                    crc: manifest.encode().1,
                }));
            }
        }
        Ok(None)
    }

    /// Whether all segments below `before` that compaction wrote after `known_pointer` was
    /// committed still exist. Unreferenced objects are deleted by age, so an uncommitted manifest
    /// can outlive its segments, which are older.
    async fn has_rewritten_segments(
        &self,
        id: PartitionId,
        manifest: &Arc<Manifest>,
        known_pointer: Option<ManifestPointer>,
        before: Offset,
    ) -> Result<bool, RemoteReadError> {
        let Some(known_pointer) = known_pointer else { return Ok(true) };
        for entry in manifest.newest_first() {
            if let ManifestEntry::Segment(segment) = entry
                && segment.base < before
                && (segment.epoch, segment.id) > (known_pointer.epoch, known_pointer.manifest)
                && !self.has_all_segments(id, manifest, &(segment.base..segment.end)).await?
            {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Writes a manifest for the records of a lost one. With only the `older` one, the later segments would be orphans.
    pub(crate) async fn replace_lost_manifest(
        &self,
        id: PartitionId,
        pointer: ManifestPointer,
        older: Option<ManifestPointer>,
    ) -> Result<Option<ManifestPointer>, BucketError> {
        let older = match older {
            Some(older) => self.requests.read_manifest(id, &older.name()).await?,
            None => None,
        };
        let lost = LostManifest {
            id,
            offsets: pointer.start..pointer.end,
            epochs: &Epochs::default(),
            local_bases: &[],
            epoch_max: pointer.epoch,
        };
        let Some(manifest) = self.rebuild_from(older, &lost).await? else { return Ok(None) };
        let (object, crc) = manifest.encode();
        let rebuilt = ManifestPointer {
            end: manifest.end().unwrap_or(0).max(pointer.end),
            cleaned_offset: manifest.cleaned_offset(),
            generation: pointer.generation + 1,
            manifest: self.requests.new_id(),
            crc,
            ..pointer
        };
        self.requests.put(key(id, &rebuilt.name()), object.into(), Condition::None).await?;
        Ok(Some(rebuilt))
    }
}
