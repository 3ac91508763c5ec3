//! Verifies that a remote segment still matches its manifest entry. Stores and other writers make
//! mistakes, and most remote data is never read.

use std::sync::Arc;

use bytes::Bytes;
use engine::Offset;
use engine::log::Epochs;
use engine::tier::{ManifestEntry, ManifestPointer, ObjectName, RemoteSegment, partition_prefix};
use futures_util::{StreamExt, stream};
use storage::SegmentInspector;
use wire::record::batch::Crc32c;
use world::bucket::BucketError;
use world::tasks::{Pool, blocking};

use super::damage::markers::LISTING_TTL;
use super::limits::TRANSFER_PART_BYTES;
use super::read::RemoteReadError;
use super::requests::BucketOperation;
use super::{TieredStorage, key};
use crate::ids::PartitionId;

/// The size of each range read.
const PART_BYTES: u64 = TRANSFER_PART_BYTES as u64;

/// The result of verifying one segment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct VerifyResult {
    /// The segment's end offset.
    pub(crate) end: Offset,
    /// The object's size in bytes.
    pub(crate) bytes: u64,
    /// A description of the damage, if any.
    pub(crate) damage: Option<String>,
}

/// What reading a whole segment has shown.
pub(super) enum Verdict {
    Intact,
    Damaged(String),
    /// It cannot be read, but was replaced or deleted meanwhile.
    Replaced,
}

/// Names the objects that a placeholder stands for, as far as their names are known.
pub(super) fn describe_placeholder(id: PartitionId, placeholder: &RemoteSegment) -> String {
    let prefix = partition_prefix(id.topic, id.index);
    format!(
        "the segments from {prefix}{:020}-* up to offset {} are missing",
        placeholder.base,
        placeholder.end - 1
    )
}

impl TieredStorage {
    /// Verifies the segment that contains `from`, or else the next one. Returns `None` if there is
    /// none.
    ///
    /// # Errors
    /// Fails if the store is unreachable or denies all reads, which says nothing about the object.
    pub(crate) async fn verify(
        self: &Arc<Self>,
        id: PartitionId,
        tier: ManifestPointer,
        from: Offset,
    ) -> Result<Option<VerifyResult>, RemoteReadError> {
        if from == 0 {
            self.check_manifest(id, &tier).await;
            // Without the list, the marker of a segment that is intact again only stays longer.
            let _ = self.read_damage_markers(LISTING_TTL).await;
        }
        let find = move |tiers: &Arc<Self>| {
            let manifest = tiers.manifest(id, &tier)?;
            tiers.find_segment(id, &manifest, from, i64::MIN)
        };
        let meta = match self.retry_until_loaded(find).await {
            Ok(Some(meta)) => meta,
            Ok(None) => return Ok(None),
            Err(RemoteReadError::Bucket(error))
                if from < tier.end && self.concerns_one_object(&error).await =>
            {
                if self.current_pointer(id).is_none_or(|it| it != tier)
                    && self.manifest(id, &tier).is_err()
                {
                    return Ok(Some(VerifyResult { end: from, bytes: 0, damage: None }));
                }
                let end = self.end_of_entry(id, &tier, from);
                return Ok(Some(VerifyResult { end, bytes: 0, damage: Some(error.to_string()) }));
            }
            Err(_) if from >= tier.end => return Ok(None),
            Err(error) => return Err(error),
        };
        let damage = match self.verify_segment(id, meta).await? {
            Verdict::Intact => None,
            Verdict::Damaged(damage) => Some(damage),
            // The caller continues from the same offset, and so verifies the replacement.
            Verdict::Replaced => {
                return Ok(Some(VerifyResult { end: from, bytes: 0, damage: None }));
            }
        };
        let bytes = meta.log_bytes + u64::from(meta.index_bytes);
        Ok(Some(VerifyResult { end: meta.end, bytes, damage }))
    }

    /// Reads a segment, and records the result in [`super::damage`].
    pub(super) async fn verify_segment(
        self: &Arc<Self>,
        id: PartitionId,
        meta: RemoteSegment,
    ) -> Result<Verdict, BucketError> {
        let damage = match self.check_segment(id, &meta).await {
            Ok(None) => {
                self.damage.clear(id, &meta);
                return Ok(Verdict::Intact);
            }
            Ok(Some(damage)) => damage,
            Err(error) if self.concerns_one_object(&error).await => error.to_string(),
            Err(error)
                if self.requests.is_isolated(BucketOperation::Get, &key(id, &meta.name())) =>
            {
                // Some stores report a lost object as an internal error. Throttling would not last so long.
                self.damage.suspect(id, meta);
                if !self.damage.was_rechecked(id, &meta) || self.read_owner().await.is_err() {
                    return Err(error);
                }
                error.to_string()
            }
            Err(error) => return Err(error),
        };
        let is_listed = self.report_damage(id, meta, &damage).await;
        Ok(if is_listed { Verdict::Damaged(damage) } else { Verdict::Replaced })
    }

    /// Whether a read failed for good, although the bucket can be read.
    pub(super) async fn concerns_one_object(&self, error: &BucketError) -> bool {
        matches!(error, BucketError::NotFound(_) | BucketError::Refused(_))
            && self.read_owner().await.is_ok()
    }

    /// Returns the offset after the unreadable chunk or manifest that lists `offset`.
    pub(super) fn end_of_entry(
        self: &Arc<Self>,
        id: PartitionId,
        tier: &ManifestPointer,
        offset: Offset,
    ) -> Offset {
        let manifest = self.manifest(id, tier).ok();
        match manifest.as_ref().and_then(|it| it.find_by_timestamp(i64::MIN, offset)) {
            Some(ManifestEntry::Chunk(chunk)) => chunk.end,
            _ => tier.end,
        }
    }

    /// Reads a new object back, before the copy from which it was made may be deleted.
    pub(super) async fn confirm_upload(
        &self,
        id: PartitionId,
        meta: &RemoteSegment,
    ) -> Result<(), BucketError> {
        if self.verifies_uploads
            && let Some(damage) = self.check_segment(id, meta).await?
        {
            return Err(BucketError::Unavailable(format!(
                "the store did not keep an upload: {damage}"
            )));
        }
        Ok(())
    }

    /// Reads a segment's object and describes the damage, if it is missing or corrupt.
    async fn check_segment(
        &self,
        id: PartitionId,
        meta: &RemoteSegment,
    ) -> Result<Option<String>, BucketError> {
        if meta.is_placeholder() {
            return Ok(Some(describe_placeholder(id, meta)));
        }
        match self.read_verified(id, meta, async |_, _| Ok(())).await {
            Ok(()) => Ok(None),
            Err(BucketError::NotFound(damage)) => Ok(Some(damage)),
            Err(error) => Err(error),
        }
    }

    /// Reads a segment's object in parts, and passes each to `consume` with its position.
    ///
    /// # Errors
    /// Returns [`BucketError::NotFound`] if the object is missing or corrupt. The consumed parts
    /// must then be discarded.
    pub(super) async fn read_verified<E: From<BucketError>>(
        &self,
        id: PartitionId,
        meta: &RemoteSegment,
        mut consume: impl AsyncFnMut(Bytes, u64) -> Result<(), E>,
    ) -> Result<(), E> {
        let size = meta.log_bytes + u64::from(meta.index_bytes);
        let name = key(id, &meta.name());
        let damage_error = |problem: &str| BucketError::NotFound(format!("{name} {problem}"));
        let name = &name;
        let download = |position: u64| async move {
            let end = (position + PART_BYTES).min(size);
            let memory = self.reserve_transfer(id, end - position).await;
            let part = match self.requests.get_range(name.clone(), position..end).await {
                Err(BucketError::NotFound(_)) => return Err(damage_error("is missing")),
                part => part?,
            };
            self.metrics.read_bytes.add(part.len() as u64);
            if part.len() as u64 != end - position {
                return Err(damage_error(&format!("is shorter than its {size} bytes")));
            }
            self.transferred_parts.inc();
            Ok((part, position, memory))
        };
        // Memory is granted in the order of the parts, so the next one never waits for a later one.
        let positions = (0..size).step_by(TRANSFER_PART_BYTES);
        let mut parts = stream::iter(positions).map(download).buffered(self.read_back_parts());
        let mut crc = Crc32c::default();
        while let Some(result) = parts.next().await {
            let (part, position, _memory) = result?;
            let checked = part.clone();
            let update = move || {
                crc.update(&checked);
                crc
            };
            crc = blocking(&*self.tasks, Pool::Files, update).await;
            consume(part, position).await?;
        }
        match crc.get() == meta.crc {
            true => Ok(()),
            false => Err(damage_error("does not match its checksum").into()),
        }
    }

    /// The number of an object's parts that are read at once. While uploads are limited, a burst of reads would
    /// defeat the limit.
    fn read_back_parts(&self) -> usize {
        let per_second = self.rates.upload.limit().unwrap_or(u64::MAX) / PART_BYTES;
        usize::try_from(per_second / 4)
            .unwrap_or(usize::MAX)
            .clamp(1, (self.limits.transfer_parts() * 2 / 3).min(16))
    }

    /// Derives a segment's manifest entry and epochs from its object alone. Returns `None` if the object is
    /// not intact. `epochs` are the log's leader epochs.
    pub(super) async fn inspect(
        &self,
        id: PartitionId,
        name: &ObjectName,
        epochs: &Epochs,
    ) -> Result<Option<(RemoteSegment, Epochs)>, BucketError> {
        let (mut inspection, mut position) = (SegmentInspector::new(name, epochs.clone()), 0);
        loop {
            let _memory = self.reserve_transfer(id, PART_BYTES).await;
            let part =
                match self.requests.get_range(key(id, name), position..position + PART_BYTES).await
                {
                    // The object ended exactly with the previous part.
                    Err(BucketError::NotFound(_)) => Bytes::new(),
                    Err(error) if self.concerns_one_object(&error).await => return Ok(None),
                    part => part?,
                };
            let len = part.len() as u64;
            self.metrics.read_bytes.add(len);
            if !inspection.feed(&part) {
                return Ok(None);
            }
            if len < PART_BYTES {
                let epochs = inspection.epochs().clone();
                return Ok(inspection.finish().map(|entry| (entry, epochs)));
            }
            position += len;
        }
    }
}
