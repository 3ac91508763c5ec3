//! Checks with one small request that a segment's object exists, can be read and has its full size.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use engine::Offset;
use engine::tier::{ManifestPointer, RemoteSegment};
use futures_util::{StreamExt, stream};
use wire::private::tier::TierOperation;
use world::bucket::BucketError;

use super::markers::LISTING_TTL;
use crate::ids::PartitionId;
use crate::peer::Purpose;
use crate::peer_connections::{ConnectionKey, PeerConnections};
use crate::replica_manager::ReplicaManager;
use crate::tier::requests::BucketOperation;
use crate::tier::verify::describe_placeholder;
use crate::tier::{RemoteLogManager, RemoteReadError, TieredStorage, key};

const CONCURRENT_MAX: usize = 16;
/// Writes may be waiting for the space, so this is much shorter than the timeout of other requests.
const PROBE_TIMEOUT: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_secs(1);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

/// Why local copies are to be deleted.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(in crate::tier) enum DeletionCause {
    Retention,
    /// This cannot wait for the end of an outage. The verification after each upload then has to suffice.
    DiskSpace,
}

/// Passes what this node has noticed on to the partitions' leaders, which can repair it. Never returns.
pub(crate) async fn request_repairs(manager: &RemoteLogManager) {
    let RemoteLogManager { replicas, tiers, .. } = manager;
    let connections = PeerConnections::new(&replicas.node);
    let mut list_at = Duration::ZERO;
    loop {
        tiers.clock.sleep(POLL_INTERVAL).await;
        // The markers must be known before an outage, and can be read only with current metadata.
        if tiers.is_enabled()
            && !tiers.damage.markers.was_listed()
            && tiers.clock.tick() >= list_at
            && replicas.membership.lease.is_valid(replicas.now())
        {
            list_at = tiers.clock.tick() + LISTING_TTL;
            tiers.in_time(tiers.read_damage_markers(LISTING_TTL)).await;
        }
        let partitions = std::mem::take(&mut *tiers.damage.suspect_partitions());
        for id in partitions {
            let Some(leader) = replicas.node.leader_of(id) else { continue };
            if leader == replicas.node.id {
                tiers.probe_copies(replicas, id).await;
                continue;
            }
            let request = TierOperation::ProbeCopies(id.into()).request();
            let key = ConnectionKey::new(leader, Purpose::Controller);
            if let Err(error) = connections.send(key, &request, REQUEST_TIMEOUT).await {
                tracing::debug!(leader = leader.0, %error, "cannot ask a leader to repair remote segments");
            }
        }
    }
}

impl TieredStorage {
    /// Returns the offset up to which the local copies of `offsets` may be deleted. Later ones may be the last copies.
    pub(in crate::tier) async fn confirm_copies(
        self: &Arc<Self>,
        id: PartitionId,
        offsets: Range<Offset>,
        cause: DeletionCause,
    ) -> Offset {
        // A failed listing must not fill the disk. The restore check reports it.
        let (mut denied, _) = tokio::join!(
            biased;
            self.probe_range(id, offsets.clone()),
            self.in_time(self.read_damage_markers(LISTING_TTL)),
        );
        if denied.is_none() {
            self.damage.unconfirmed().remove(&id);
        } else if self.is_available(cause).await {
            self.damage.unconfirmed().insert(id);
            self.suspect_partition(id);
        } else if cause == DeletionCause::DiskSpace
            && self.damage.markers.was_listed()
            && !self.damage.unconfirmed().contains(&id)
        {
            denied = None;
        }
        if self.is_bucket_in_doubt() {
            return offsets.start;
        }
        let damaged = self.damage.first_after(id, offsets.start).map(|segment| segment.base);
        denied.into_iter().chain(damaged).fold(offsets.end, Offset::min)
    }

    /// Returns the first of these uploaded offsets that the bucket is known to have lost. A replica that discards its log
    /// keeps the records from there on.
    pub(crate) async fn first_lost_offset(
        self: &Arc<Self>,
        id: PartitionId,
        offsets: Range<Offset>,
    ) -> Option<Offset> {
        if offsets.is_empty() || !self.is_enabled() {
            return None;
        }
        self.confirm_copies(id, offsets.clone(), DeletionCause::Retention).await;
        let pointer = self.current_pointer(id)?;
        let manifest = self.in_time(self.read_manifest(id, &pointer.name())).await;
        let is_manifest_lost = matches!(manifest, Some(Ok(None) | Err(BucketError::Refused(_))));
        if self.requests.refuses_reads()
            || (is_manifest_lost && self.current_pointer(id) == Some(pointer))
        {
            return Some(offsets.start);
        }
        self.damage
            .first_after(id, offsets.start)
            .map(|it| it.base.max(offsets.start))
            .filter(|it| *it < offsets.end)
    }

    /// Another cluster that owns the bucket may delete any object, and a bucket that is refused may be gone.
    pub(in crate::tier) fn is_bucket_in_doubt(&self) -> bool {
        self.fence_reason().is_some() || self.requests.refuses_reads()
    }

    /// Whether a new replica of a partition could delete its copies of the uploaded segments.
    pub(crate) fn are_copies_reclaimable(&self, id: PartitionId) -> bool {
        !self.is_bucket_in_doubt() && !self.damage.unconfirmed().contains(&id)
    }

    /// Has the segments of which this broker has a copy probed soon.
    pub(crate) fn suspect_partition(&self, id: PartitionId) {
        self.damage.suspect_partitions().insert(id);
    }

    async fn probe_copies(self: &Arc<Self>, replicas: &ReplicaManager, id: PartitionId) {
        let shard = replicas.router.shard(id.shard(replicas.router.len()));
        let local_start = shard.call(move |replicas| {
            Some(replicas.partition(id).ok()?.borrow().offsets().local_start)
        });
        if let Some((local_start, pointer)) =
            local_start.await.flatten().zip(self.current_pointer(id))
        {
            self.check_manifest(id, &pointer).await;
            self.in_time(self.read_damage_markers(Duration::ZERO)).await;
            self.probe_range(id, local_start..pointer.end).await;
        }
    }

    /// Has a manifest written again if the bucket has lost it, or one of its chunks. The cache may have the only copy.
    pub(in crate::tier) async fn check_manifest(&self, id: PartitionId, pointer: &ManifestPointer) {
        if matches!(
            self.read_segment_list(id, *pointer).await,
            Err(BucketError::NotFound(_) | BucketError::Refused(_))
        ) {
            self.damage.manifests().insert(id);
        }
    }

    /// Reads a segment's last byte. A missing or short object gives [`BucketError::NotFound`].
    pub(in crate::tier) async fn probe(
        &self,
        id: PartitionId,
        segment: &RemoteSegment,
    ) -> Result<(), BucketError> {
        if segment.is_placeholder() {
            return Err(BucketError::NotFound(describe_placeholder(id, segment)));
        }
        let name = key(id, &segment.name());
        let size = segment.log_bytes + u64::from(segment.index_bytes);
        match self.requests.get_range(name.clone(), size - 1..size).await {
            Ok(byte) if !byte.is_empty() => Ok(()),
            Ok(_) | Err(BucketError::NotFound(_)) => {
                Err(BucketError::NotFound(format!("{name} is missing or incomplete")))
            }
            Err(error) => Err(error),
        }
    }

    /// Probes the segments with these offsets, and reports the damaged ones. Returns the first offset that the store
    /// has not confirmed.
    async fn probe_range(
        self: &Arc<Self>,
        id: PartitionId,
        offsets: Range<Offset>,
    ) -> Option<Offset> {
        let Some(Ok(segments)) = self.in_time(self.segments_in(id, offsets.clone())).await else {
            return Some(offsets.start);
        };
        let probe = |segment: RemoteSegment| async move {
            (segment, self.in_time(self.probe(id, &segment)).await)
        };
        let mut results = stream::iter(segments).map(probe).buffered(CONCURRENT_MAX);
        let mut unconfirmed = None;
        while let Some((segment, result)) = results.next().await {
            match result {
                Some(Ok(())) => {}
                Some(Err(error)) if self.concerns_one_object(&error).await => {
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
            DeletionCause::Retention => {
                matches!(self.in_time(self.read_owner()).await, Some(Ok(_)))
            }
            DeletionCause::DiskSpace => {
                self.in_time(self.requests.is_responding()).await == Some(true)
            }
        }
    }

    async fn in_time<T>(&self, request: impl Future<Output = T>) -> Option<T> {
        self.clock.timeout(PROBE_TIMEOUT, request).await
    }

    async fn segments_in(
        self: &Arc<Self>,
        id: PartitionId,
        mut offsets: Range<Offset>,
    ) -> Result<Vec<RemoteSegment>, RemoteReadError> {
        let mut segments = Vec::new();
        let Some(pointer) = self.current_pointer(id) else { return Ok(segments) };
        while !offsets.is_empty() {
            let from = offsets.start;
            let next = move |tiers: &Arc<Self>| {
                tiers.next_segments(id, &*tiers.manifest(id, &pointer)?, from)
            };
            let next = self.retry_until_loaded(next).await?;
            offsets.start = next.last().map_or(offsets.end, |last| last.end);
            segments.extend(next.into_iter().filter(|it| it.end > from && it.base < offsets.end));
        }
        Ok(segments)
    }
}
