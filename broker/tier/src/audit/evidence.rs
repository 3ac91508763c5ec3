//! Collects the evidence from which [`deletable_until`] decides about local copies.
//!
//! A probe checks with one small request that a segment's object exists, can be read and has its
//! full size.

use std::ops::Range;

use broker_base::ids::PartitionId;
use engine::Offset;
use engine::tier::RemoteSegment;
use engine::tier::deletion::{CopyEvidence, DeletionCause, deletable_until};
use futures_util::{StreamExt, stream};
use world::bucket::BucketError;
use world::sync::lock;

use super::Auditor;
use super::markers::LISTING_TTL;
use crate::keys::key;
use crate::requests::BucketOperation;

const CONCURRENT_MAX: usize = 16;

impl Auditor {
    /// Asks the store, and returns the offset up to which the local copies of `offsets` may be deleted.
    pub(crate) async fn deletable_until(
        &self,
        id: PartitionId,
        offsets: Range<Offset>,
        cause: DeletionCause,
    ) -> Offset {
        if offsets.is_empty() || !self.requests.is_enabled() {
            return match cause {
                DeletionCause::Discard => offsets.end,
                DeletionCause::Retention | DeletionCause::DiskSpace => offsets.start,
            };
        }
        // A failed listing must not fill the disk. The restore check reports it.
        let (unconfirmed, _) = tokio::join!(
            biased;
            self.probe_range(id, offsets.clone()),
            self.in_time(self.read_damage_markers(LISTING_TTL)),
        );
        match unconfirmed {
            None => {
                lock(&self.denied_from).remove(&id);
            }
            Some(offset) if self.is_available(cause).await => {
                lock(&self.denied_from).insert(id, offset);
                self.damage.suspect_partition(id);
            }
            Some(_) => {}
        }
        // The other causes ask again and again, and the leader meanwhile repairs a lost manifest.
        let is_manifest_lost = cause == DeletionCause::Discard && self.is_manifest_lost(id).await;
        let mut evidence = self.evidence(id, offsets.start, unconfirmed.unwrap_or(offsets.end));
        if is_manifest_lost {
            evidence.damaged_from = Some(offsets.start);
        }
        deletable_until(&offsets, &evidence, cause)
    }

    /// Returns the first of these uploaded offsets that a replica must keep when it discards its log.
    pub async fn first_to_keep(&self, id: PartitionId, offsets: Range<Offset>) -> Option<Offset> {
        let end = offsets.end;
        Some(self.deletable_until(id, offsets, DeletionCause::Discard).await).filter(|it| *it < end)
    }

    /// Returns how far the copies of `offsets` could be deleted for space, if the store confirms them.
    pub(crate) fn deletable_if_confirmed(
        &self,
        id: PartitionId,
        offsets: &Range<Offset>,
    ) -> Offset {
        let evidence =
            CopyEvidence { denied_from: None, ..self.evidence(id, offsets.start, offsets.end) };
        deletable_until(offsets, &evidence, DeletionCause::DiskSpace)
    }

    /// Whether a new replica of a partition could delete its copies of the uploaded segments, so
    /// that a drain need not find room for them. It copies no damaged segment from the bucket.
    pub fn are_copies_reclaimable(&self, id: PartitionId) -> bool {
        let all = 0..Offset::MAX;
        let evidence = CopyEvidence {
            damaged_from: None,
            knows_earlier_damage: true,
            ..self.evidence(id, all.start, all.start)
        };
        deletable_until(&all, &evidence, DeletionCause::DiskSpace) == all.end
    }

    /// Returns what is known about the objects from `start` on.
    fn evidence(&self, id: PartitionId, start: Offset, confirmed_to: Offset) -> CopyEvidence {
        CopyEvidence {
            bucket: self.owner.bucket_state(),
            confirmed_to,
            denied_from: lock(&self.denied_from).get(&id).copied(),
            damaged_from: self.damage.first_after(id, start).map(|segment| segment.base),
            knows_earlier_damage: self.markers.was_read(),
        }
    }

    async fn is_manifest_lost(&self, id: PartitionId) -> bool {
        let Some(pointer) = self.requests.current_pointer(id) else { return false };
        let manifest = self.in_time(self.requests.read_manifest(id, &pointer.name())).await;
        matches!(manifest, Some(Ok(None) | Err(BucketError::Refused(_))))
            && self.requests.current_pointer(id) == Some(pointer)
    }

    /// Probes the segments with these offsets, and reports the damaged ones. Returns the first offset that the store
    /// has not confirmed.
    pub(crate) async fn probe_range(
        &self,
        id: PartitionId,
        offsets: Range<Offset>,
    ) -> Option<Offset> {
        let Some(Ok(segments)) = self.in_time(self.reader.segments_in(id, offsets.clone())).await
        else {
            return Some(offsets.start);
        };
        let probe = |segment: RemoteSegment| async move {
            (segment, self.in_time(self.requests.probe(id, &segment)).await)
        };
        let mut results = stream::iter(segments).map(probe).buffered(CONCURRENT_MAX);
        let mut unconfirmed = None;
        while let Some((segment, result)) = results.next().await {
            match result {
                Some(Ok(())) => {}
                Some(Err(error)) if self.requests.concerns_one_object(&error).await => {
                    self.report_damage(id, segment, &error.to_string()).await;
                    unconfirmed.get_or_insert(segment.base);
                }
                _ => {
                    if self.requests.is_isolated(BucketOperation::Get, &key(id, &segment.name())) {
                        self.damage.suspect(id, segment);
                    }
                    return unconfirmed.or(Some(segment.base));
                }
            }
        }
        unconfirmed
    }

    /// Whether the store as a whole responds. Only a deletion that depends on the answer may ignore the backoff.
    async fn is_available(&self, cause: DeletionCause) -> bool {
        match cause {
            DeletionCause::Retention | DeletionCause::Discard => {
                self.in_time(self.requests.can_read()).await == Some(true)
            }
            DeletionCause::DiskSpace => {
                self.in_time(self.requests.is_responding()).await == Some(true)
            }
        }
    }
}
