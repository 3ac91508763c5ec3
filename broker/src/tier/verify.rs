//! Verifies that a remote segment still matches its manifest entry. Stores and other writers make
//! mistakes, and most remote data is never read.

use std::sync::Arc;

use bytes::Bytes;
use engine::Offset;
use engine::log::Epochs;
use engine::tier::{ManifestPointer, ObjectName, RemoteSegment};
use storage::SegmentInspector;
use wire::record::batch::Crc32c;
use world::bucket::BucketError;

use super::read::RemoteReadError;
use super::upload::PART_MIB;
use super::{TieredStorage, key};
use crate::ids::PartitionId;

/// The size of each range read.
const PART_BYTES: u64 = (PART_MIB as u64) << 20;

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

impl TieredStorage {
    /// Verifies the segment that contains `from`, or else the next one. Returns `None` if there is
    /// none.
    ///
    /// # Errors
    /// Fails if the store is unreachable or denies the read, which says nothing about the object.
    pub(crate) async fn verify(
        self: &Arc<Self>,
        id: PartitionId,
        tier: ManifestPointer,
        from: Offset,
    ) -> Result<Option<VerifyResult>, RemoteReadError> {
        let find = move |tiers: &Arc<Self>| {
            let manifest = tiers.manifest(id, &tier)?;
            tiers.find_segment(id, &manifest, from, i64::MIN)
        };
        let Some(meta) = self.retry_until_loaded(find).await? else { return Ok(None) };
        let damage = self.check_segment(id, &meta).await?;
        if damage.is_some() {
            self.repairs.request(id, meta);
        }
        let bytes = meta.log_bytes + u64::from(meta.index_bytes);
        Ok(Some(VerifyResult { end: meta.end, bytes, damage }))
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
    pub(super) async fn check_segment(
        &self,
        id: PartitionId,
        meta: &RemoteSegment,
    ) -> Result<Option<String>, BucketError> {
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
        let (mut position, mut crc) = (0, Crc32c::default());
        while position < size {
            let _permits = self
                .transfer_permits
                .acquire_many(PART_MIB)
                .await
                .expect("the semaphore is never closed");
            let range = position..(position + PART_BYTES).min(size);
            let expected_len = range.end - range.start;
            let part = match self.requests.get_range(name.clone(), range).await {
                Err(BucketError::NotFound(_)) => return Err(damage_error("is missing").into()),
                part => part?,
            };
            self.metrics.read_bytes.add(part.len() as u64);
            if part.len() as u64 != expected_len {
                return Err(damage_error(&format!("is shorter than its {size} bytes")).into());
            }
            crc.update(&part);
            consume(part, position).await?;
            position += expected_len;
        }
        match crc.get() == meta.crc {
            true => Ok(()),
            false => Err(damage_error("does not match its checksum").into()),
        }
    }

    /// Derives a segment's manifest entry from its object alone. Returns `None` if the object is
    /// not intact. `epochs` are the log's leader epochs.
    pub(super) async fn inspect(
        &self,
        id: PartitionId,
        name: &ObjectName,
        epochs: &Epochs,
    ) -> Result<Option<RemoteSegment>, BucketError> {
        let (mut inspection, mut position) = (SegmentInspector::new(name, epochs.clone()), 0);
        loop {
            let _permits = self
                .transfer_permits
                .acquire_many(PART_MIB)
                .await
                .expect("the semaphore is never closed");
            let part =
                match self.requests.get_range(key(id, name), position..position + PART_BYTES).await
                {
                    // The object ended exactly with the previous part.
                    Err(BucketError::NotFound(_)) => Bytes::new(),
                    part => part?,
                };
            let len = part.len() as u64;
            self.metrics.read_bytes.add(len);
            if !inspection.feed(&part) {
                return Ok(None);
            }
            if len < PART_BYTES {
                return Ok(inspection.finish());
            }
            position += len;
        }
    }
}
