//! Recovers a partition's manifest (the list of its remote segments) from the bucket, when the
//! manifest pointer in the cluster metadata is stale or names a lost object.
//!
//! A quorum that was recovered from a minority may have a stale pointer, while the replicas have
//! already deleted the newer segments locally. Each manifest lists all remote data, so the newest
//! intact one whose segments all exist replaces the known one. As always, it is written as a new
//! object and committed with a new pointer.
//!
//! If the newest manifest itself is lost, it is rebuilt from the previous one and the segments that
//! were uploaded after it. Without a previous one, it is rebuilt only if the bucket or the disk has every
//! record. A segment that is missing gets a placeholder, which it replaces if it comes back.

mod newest;

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use broker_base::ids::PartitionId;
use engine::log::Epochs;
use engine::tier::{Manifest, ObjectKind, RemoteSegment};
use engine::{LeaderEpoch, Offset};
use world::bucket::BucketError;
use world::sync::lock;

use super::read::{RemoteReadError, RemoteReader};
use super::requests::BucketClient;
use super::transfers::Transfers;

/// The pause after a rebuild from the segments alone has failed. Each attempt downloads them.
const REBUILD_BACKOFF: Duration = Duration::from_secs(600);

/// What is known about the records of a lost manifest.
pub(super) struct LostManifest<'a> {
    pub(super) id: PartitionId,
    pub(super) offsets: Range<Offset>,
    /// The local log's leader epochs and the base offsets of its segments. Both are empty in a restore.
    pub(super) epochs: &'a Epochs,
    pub(super) local_bases: &'a [Offset],
    /// Objects of later leader epochs are from another history.
    pub(super) epoch_max: LeaderEpoch,
}

/// What the bucket has of a manifest's segments in a range of offsets.
#[derive(Default)]
pub(super) struct FoundSegments {
    /// Whether the manifest lists a segment for each offset.
    pub(super) is_covered: bool,
    pub(super) present: usize,
    pub(super) missing: usize,
}

/// Whether a manifest matches a log with these epochs, for `offsets` and all later offsets in the
/// manifest. Otherwise different local records would be treated as uploaded.
fn matches_log(manifest: &Manifest, epochs: &Epochs, offsets: &Range<Offset>) -> bool {
    manifest.agrees_with(epochs, offsets.start, manifest.end().unwrap_or(0).max(offsets.end))
}

/// Finds and rebuilds manifests. It commits nothing.
pub(crate) struct ManifestRecovery {
    requests: Arc<BucketClient>,
    transfers: Arc<Transfers>,
    reader: Arc<RemoteReader>,
    /// When a manifest could not be rebuilt, by partition and log start offset.
    failed_rebuilds: Mutex<BTreeMap<(PartitionId, Offset), Duration>>,
}

impl ManifestRecovery {
    pub(super) fn new(
        requests: &Arc<BucketClient>,
        transfers: &Arc<Transfers>,
        reader: &Arc<RemoteReader>,
    ) -> Self {
        Self {
            requests: Arc::clone(requests),
            transfers: Arc::clone(transfers),
            reader: Arc::clone(reader),
            failed_rebuilds: Mutex::default(),
        }
    }

    /// Whether any segment in the bucket, referenced or not, starts at one of these offsets.
    pub(super) async fn has_segment_in(
        &self,
        id: PartitionId,
        offsets: &Range<Offset>,
    ) -> Result<bool, BucketError> {
        let segments = self.requests.list_objects(id, &[ObjectKind::Segment]).await?;
        Ok(segments.iter().any(|name| offsets.contains(&name.base)))
    }

    /// Returns the newest manifest that covers all `missing` offsets and matches the log's
    /// `epochs`.
    pub(super) async fn recover_manifest(
        &self,
        id: PartitionId,
        missing: &Range<Offset>,
        epochs: &Epochs,
    ) -> Result<Option<Manifest>, RemoteReadError> {
        for name in self.requests.list_manifests(id).await? {
            let Some(manifest) = self.requests.read_manifest(id, &name).await? else { continue };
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

    /// Rebuilds a lost manifest from the newest intact one and the later segments.
    pub(super) async fn rebuild_manifest(
        &self,
        lost: &LostManifest<'_>,
    ) -> Result<Option<Manifest>, RemoteReadError> {
        let LostManifest { id, ref offsets, epochs, .. } = *lost;
        for name in self.requests.list_manifests(id).await? {
            let manifest = match self.requests.read_manifest(id, &name).await {
                Ok(Some(manifest)) => Arc::new(manifest),
                Err(error) if !self.requests.concerns_one_object(&error).await => {
                    return Err(error.into());
                }
                Ok(None) | Err(_) => continue,
            };
            let covered =
                offsets.start..manifest.end().unwrap_or(0).clamp(offsets.start, offsets.end);
            if matches_log(&manifest, epochs, &covered)
                && self.has_all_segments(id, &manifest, &covered).await?
            {
                return Ok(self.rebuild_from(Some(Manifest::clone(&manifest)), lost).await?);
            }
        }
        Ok(self.rebuild_from(None, lost).await?)
    }

    /// Adds the later segments to an older manifest. If some of those are missing too, reads of their offsets fail
    /// until they are uploaded again. Returns `None` if there is no older manifest, and records are missing.
    pub(super) async fn rebuild_from(
        &self,
        older: Option<Manifest>,
        lost: &LostManifest<'_>,
    ) -> Result<Option<Manifest>, BucketError> {
        let LostManifest { id, ref offsets, local_bases, .. } = *lost;
        let must_be_complete = older.is_none();
        let now = self.requests.clock.tick();
        lock(&self.failed_rebuilds).retain(|_, failed_at| now < *failed_at + REBUILD_BACKOFF);
        if must_be_complete && lock(&self.failed_rebuilds).contains_key(&(id, offsets.start)) {
            return Ok(None);
        }
        let mut manifest = older.unwrap_or_default();
        let mut missing = self.add_unlisted_segments(&mut manifest, lost).await?;
        missing.retain(|gap| {
            gap.end > offsets.start && local_bases.first().is_none_or(|first| gap.start < *first)
        });
        if must_be_complete && !missing.is_empty() {
            lock(&self.failed_rebuilds).insert((id, offsets.start), self.requests.clock.tick());
            return Ok(None);
        }
        tracing::warn!(
            topic_id = %id.topic, partition = id.index, from = offsets.start, to = offsets.end,
            "rebuilt a manifest that was missing from the bucket"
        );
        for gap in missing {
            self.requests.metrics.damaged_objects.inc();
            tracing::error!(
                topic_id = %id.topic, partition = id.index, from = gap.start, to = gap.end,
                "records are missing from the bucket; reading them fails until they are deleted"
            );
        }
        Ok(Some(manifest))
    }

    /// Appends the segments that follow the manifest's last one. Returns the offset ranges that have no segment.
    async fn add_unlisted_segments(
        &self,
        manifest: &mut Manifest,
        lost: &LostManifest<'_>,
    ) -> Result<Vec<Range<Offset>>, BucketError> {
        let LostManifest { id, ref offsets, epochs, local_bases, epoch_max } = *lost;
        let mut segments = self.requests.list_objects(id, &[ObjectKind::Segment]).await?;
        // Of several uploads of the same segment, prefer the latest.
        segments.sort_unstable_by_key(|name| (name.base, Reverse((name.epoch, name.id))));
        // The log start offset may be inside a batch, where no upload can begin.
        let start = local_bases
            .iter()
            .copied()
            .rfind(|base| *base <= offsets.start)
            .unwrap_or(offsets.start);
        let mut missing = Vec::new();
        let mut fill_up_to = |manifest: &mut Manifest, to: Offset| {
            // Each local segment gets its own entry, which a repair replaces.
            for end in local_bases.iter().copied().filter(|base| *base < to).chain([to]) {
                let gap = manifest.end().unwrap_or(start)..end;
                if !gap.is_empty() {
                    manifest.push(
                        RemoteSegment::placeholder(gap.clone(), epoch_max, self.requests.new_id()),
                        epochs,
                    );
                    missing.push(gap);
                }
            }
        };
        for name in segments {
            if Some(name.base) < manifest.end()
                || name.base >= offsets.end
                || name.epoch > epoch_max
            {
                continue;
            }
            if let Some((meta, epochs)) = self.transfers.inspect(id, &name, epochs).await?
                && (meta.end > offsets.start || manifest.end().is_some())
            {
                fill_up_to(manifest, meta.base);
                manifest.push(meta, &epochs);
            }
        }
        if !offsets.is_empty() {
            fill_up_to(manifest, offsets.end);
        }
        Ok(missing)
    }

    /// Whether a manifest covers the whole range with segments that exist. The segments of an
    /// uncommitted manifest may have been partly deleted.
    pub(super) async fn has_all_segments(
        &self,
        id: PartitionId,
        manifest: &Arc<Manifest>,
        range: &Range<Offset>,
    ) -> Result<bool, RemoteReadError> {
        let found = self.find_segments(id, manifest, range).await?;
        Ok(found.is_covered && found.missing == 0)
    }

    /// Looks for the objects of a manifest's segments in a range of offsets.
    pub(super) async fn find_segments(
        &self,
        id: PartitionId,
        manifest: &Arc<Manifest>,
        range: &Range<Offset>,
    ) -> Result<FoundSegments, RemoteReadError> {
        let mut found = FoundSegments::default();
        let mut offset = range.start;
        while offset < range.end {
            let listed = Arc::clone(manifest);
            let find = move |reader: &Arc<RemoteReader>| {
                reader.find_segment(id, &listed, offset, i64::MIN)
            };
            let segment = match self.reader.retry_until_loaded(find).await {
                Ok(Some(segment)) if segment.base <= offset => segment,
                Ok(_) | Err(RemoteReadError::Bucket(BucketError::NotFound(_))) => return Ok(found),
                Err(error) => return Err(error),
            };
            let listed = Arc::clone(manifest);
            match self
                .reader
                .retry_until_loaded(move |reader| reader.segment(id, &listed, &segment))
                .await
            {
                // Only the readers of a refused segment have to wait for it.
                Ok(_) | Err(RemoteReadError::Bucket(BucketError::Refused(_))) => found.present += 1,
                Err(RemoteReadError::Bucket(BucketError::NotFound(_))) => found.missing += 1,
                Err(error) => return Err(error),
            }
            offset = segment.end;
        }
        Ok(FoundSegments { is_covered: true, ..found })
    }
}
