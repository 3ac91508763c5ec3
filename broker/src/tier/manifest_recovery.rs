//! Finds in the bucket what the quorum has forgotten to be there. One that was recovered from a minority may know an
//! older pointer than the last one; by then local disks had let go of what lies between.
//!
//! Each manifest tells of all that there is. So the newest one that is whole, and whose segments are all there, takes
//! the place of the one that the quorum knows: as ever, by a new pointer to a new object.
//!
//! So does the one before, where the newest is itself lost: with the segments that only that had named.

use std::cmp::Reverse;
use std::ops::Range;
use std::sync::Arc;

use engine::log::Epochs;
use engine::tier::{Manifest, ObjectKind, ObjectName, RemoteSegment, partition_prefix};
use engine::{LeaderEpoch, Offset};
use world::bucket::BucketError;

use super::load::decode_error;
use super::read::RemoteReadError;
use super::{TieredStorage, key};
use crate::ids::PartitionId;

/// Whether a manifest has the same records as a log with these epochs, for some offsets and all that it has behind them.
/// Else what was written here since would be taken for copied.
fn matches_log(manifest: &Manifest, epochs: &Epochs, offsets: &Range<Offset>) -> bool {
    manifest.agrees_with(epochs, offsets.start, manifest.end().unwrap_or(0).max(offsets.end))
}

impl TieredStorage {
    /// Whether a segment in the bucket begins at one of these offsets, whether anything names it or not.
    pub(super) async fn has_segment_in(
        &self,
        id: PartitionId,
        offsets: &Range<Offset>,
    ) -> Result<bool, BucketError> {
        let segments = self.list_objects(id, ObjectKind::Segment).await?;
        Ok(segments.iter().any(|name| offsets.contains(&name.base)))
    }

    /// The newest manifest that names all that is `missing`, and agrees with the `epochs` of the log.
    pub(super) async fn recover_manifest(
        self: &Arc<Self>,
        id: PartitionId,
        missing: &Range<Offset>,
        epochs: &Epochs,
    ) -> Result<Option<Manifest>, RemoteReadError> {
        for name in self.list_manifests(id).await? {
            let Some(manifest) = self.read_manifest(id, &name).await? else { continue };
            let manifest = Arc::new(manifest);
            let matches_log = matches_log(&manifest, epochs, missing);
            if matches_log && self.has_all_segments(id, &manifest, missing).await? {
                tracing::warn!(
                    topic_id = %id.topic, partition = id.index, from = missing.start, to = missing.end,
                    "recovered remote segments that were missing from the cluster metadata"
                );
                return Ok(Some(Manifest::clone(&manifest)));
            }
        }
        Ok(None)
    }

    /// Makes the manifest anew that told where the offsets are that are `lost`: from the newest one that is whole, and
    /// the segments that came after it. If some of those are gone as well, reads of their offsets fail. Gives nothing
    /// if there is no other manifest.
    pub(super) async fn rebuild_manifest(
        self: &Arc<Self>,
        id: PartitionId,
        lost: &Range<Offset>,
        epochs: &Epochs,
    ) -> Result<Option<Manifest>, RemoteReadError> {
        for name in self.list_manifests(id).await? {
            let Some(manifest) = self.read_manifest(id, &name).await? else { continue };
            let manifest = Arc::new(manifest);
            let covered = lost.start..manifest.end().unwrap_or(0).clamp(lost.start, lost.end);
            let matches_log = matches_log(&manifest, epochs, &covered);
            if matches_log && self.has_all_segments(id, &manifest, &covered).await? {
                let mut manifest = Manifest::clone(&manifest);
                let missing =
                    self.add_unlisted_segments(id, &mut manifest, lost.end, epochs).await?;
                tracing::warn!(
                    topic_id = %id.topic, partition = id.index, from = covered.end, to = lost.end,
                    "rebuilt a manifest that was missing from the bucket"
                );
                for gap in missing.iter().filter(|gap| gap.end > lost.start) {
                    self.metrics.damaged_objects.inc();
                    tracing::error!(
                        topic_id = %id.topic, partition = id.index, from = gap.start, to = gap.end,
                        "records are missing from the bucket; reading them fails until they are deleted"
                    );
                }
                return Ok(Some(manifest));
            }
        }
        Ok(None)
    }

    /// Adds the segments that follow on those of a manifest, up to an offset; says for which offsets there are none.
    async fn add_unlisted_segments(
        &self,
        id: PartitionId,
        manifest: &mut Manifest,
        to: Offset,
        epochs: &Epochs,
    ) -> Result<Vec<Range<Offset>>, BucketError> {
        let mut segments = self.list_objects(id, ObjectKind::Segment).await?;
        // Of several attempts the last one counts.
        segments.sort_unstable_by_key(|name| (name.base, Reverse((name.epoch, name.id))));
        let (mut offset, mut missing) = (manifest.end().unwrap_or(0), Vec::new());
        for name in segments {
            if name.base < offset || offset >= to {
                continue;
            }
            let Some(meta) = self.inspect(id, &name, epochs).await? else { continue };
            if offset < meta.base {
                missing.push(offset..meta.base);
                manifest.push(self.placeholder(offset..meta.base, epochs), epochs);
            }
            offset = meta.end;
            manifest.push(meta, epochs);
        }
        if offset < to {
            missing.push(offset..to);
            manifest.push(self.placeholder(offset..to, epochs), epochs);
        }
        Ok(missing)
    }

    /// An entry for offsets whose object is gone. Reads of them fail, as for any missing object, and do not skip them.
    fn placeholder(&self, offsets: Range<Offset>, epochs: &Epochs) -> RemoteSegment {
        RemoteSegment {
            base: offsets.start,
            end: offsets.end,
            epoch: epochs.latest().map_or(LeaderEpoch(0), |latest| latest.epoch),
            id: self.new_id(),
            newest_ms: self.clock.wall_ms(),
            log_bytes: 1,
            index_bytes: 1,
            crc: 0,
        }
    }

    /// All manifests of a partition, the newest first.
    pub(super) async fn list_manifests(
        &self,
        id: PartitionId,
    ) -> Result<Vec<ObjectName>, BucketError> {
        let mut names = self.list_objects(id, ObjectKind::Manifest).await?;
        names.sort_unstable_by_key(|name| Reverse((name.epoch, name.id)));
        Ok(names)
    }

    async fn list_objects(
        &self,
        id: PartitionId,
        kind: ObjectKind,
    ) -> Result<Vec<ObjectName>, BucketError> {
        let prefix = partition_prefix(id.topic, id.index);
        let mut pages = self.requests.list(prefix.clone());
        let mut names: Vec<ObjectName> = Vec::new();
        while let Some(keys) = pages.next().await? {
            let parsed = keys.iter().filter_map(|key| key.strip_prefix(&prefix)?.parse().ok());
            names.extend(parsed.filter(|name: &ObjectName| name.kind == kind));
        }
        Ok(names)
    }

    /// A manifest that was listed; nothing if it is gone by now, or damaged.
    pub(super) async fn read_manifest(
        &self,
        id: PartitionId,
        name: &ObjectName,
    ) -> Result<Option<Manifest>, BucketError> {
        let result = self.requests.get(key(id, name)).await.and_then(|object| {
            Manifest::decode(&object.bytes).map_err(|error| decode_error(name, &error))
        });
        match result {
            Ok(manifest) => Ok(Some(manifest)),
            Err(BucketError::NotFound(_)) => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Whether a manifest names segments for all offsets of a range, and they are there: what nobody points to may have
    /// been removed in part.
    pub(super) async fn has_all_segments(
        self: &Arc<Self>,
        id: PartitionId,
        manifest: &Arc<Manifest>,
        range: &Range<Offset>,
    ) -> Result<bool, RemoteReadError> {
        let mut offset = range.start;
        while offset < range.end {
            let manifest = Arc::clone(manifest);
            let check = move |tiers: &Arc<Self>| {
                let meta = tiers
                    .find_segment(id, &manifest, offset, i64::MIN)?
                    .filter(|it| it.base <= offset);
                meta.map(|it| tiers.segment(id, &manifest, &it).map(|_| it.end)).transpose()
            };
            match self.retry_until_loaded(check).await {
                Ok(Some(end)) => offset = end,
                Ok(None) | Err(RemoteReadError::Bucket(BucketError::NotFound(_))) => {
                    return Ok(false);
                }
                Err(error) => return Err(error),
            }
        }
        Ok(true)
    }
}
