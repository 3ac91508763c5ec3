//! Verifies that a remote segment still matches its manifest entry. Stores and other writers make
//! mistakes, and most remote data is never read.

use std::sync::Arc;

use broker_base::ids::PartitionId;
use engine::Offset;
use engine::tier::{ManifestPointer, RemoteSegment};
use world::bucket::BucketError;

use super::Auditor;
use super::markers::LISTING_TTL;
use crate::keys::key;
use crate::read::{RemoteReadError, RemoteReader};
use crate::requests::BucketOperation;

/// The result of verifying one segment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VerifyResult {
    /// The segment's end offset.
    pub end: Offset,
    /// The object's size in bytes.
    pub bytes: u64,
    /// A description of the damage, if any.
    pub damage: Option<String>,
}

/// What reading a whole segment has shown.
pub(crate) enum Verdict {
    Intact,
    Damaged(String),
    /// It cannot be read, but was replaced or deleted meanwhile.
    Replaced,
}

impl Auditor {
    /// Verifies the segment that contains `from`, or else the next one. Returns `None` if there is
    /// none.
    ///
    /// # Errors
    /// Fails if the store is unreachable or denies all reads, which says nothing about the object.
    pub async fn verify(
        &self,
        id: PartitionId,
        tier: ManifestPointer,
        from: Offset,
    ) -> Result<Option<VerifyResult>, RemoteReadError> {
        if from == 0 {
            self.check_manifest(id, &tier).await;
            // Without the list, the marker of a segment that is intact again only stays longer.
            let _ = self.read_damage_markers(LISTING_TTL).await;
        }
        let find = move |reader: &Arc<RemoteReader>| {
            let manifest = reader.manifest(id, &tier)?;
            reader.find_segment(id, &manifest, from, i64::MIN)
        };
        let meta = match self.reader.retry_until_loaded(find).await {
            Ok(Some(meta)) => meta,
            Ok(None) => return Ok(None),
            Err(RemoteReadError::Bucket(error))
                if from < tier.end && self.requests.concerns_one_object(&error).await =>
            {
                if self.requests.current_pointer(id).is_none_or(|it| it != tier)
                    && self.reader.manifest(id, &tier).is_err()
                {
                    return Ok(Some(VerifyResult { end: from, bytes: 0, damage: None }));
                }
                let end = self.reader.end_of_entry(id, &tier, from);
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

    /// Reads a segment, and records the result in [`crate::damage`].
    pub(crate) async fn verify_segment(
        &self,
        id: PartitionId,
        meta: RemoteSegment,
    ) -> Result<Verdict, BucketError> {
        let damage = match self.transfers.check_segment(id, &meta).await {
            Ok(None) => {
                self.damage.clear(id, &meta);
                return Ok(Verdict::Intact);
            }
            Ok(Some(damage)) => damage,
            Err(error) if self.requests.concerns_one_object(&error).await => error.to_string(),
            Err(error)
                if self.requests.is_isolated(BucketOperation::Get, &key(id, &meta.name())) =>
            {
                // Some stores report a lost object as an internal error. Throttling would not last so long.
                self.damage.suspect(id, meta);
                if !self.damage.was_rechecked(id, &meta) || !self.requests.can_read().await {
                    return Err(error);
                }
                error.to_string()
            }
            Err(error) => return Err(error),
        };
        let is_listed = self.report_damage(id, meta, &damage).await;
        Ok(if is_listed { Verdict::Damaged(damage) } else { Verdict::Replaced })
    }
}
