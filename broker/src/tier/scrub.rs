//! Reads through the bucket, each segment once in `klamm.tier.verify.interval.ms`: most of what is there nobody else
//! ever reads, and what has rotted is to be found as long as there may be another copy.
//!
//! When a segment's turn comes is a matter of its id ([`ObjectId::is_due`]). So nothing has to be remembered, the work
//! is spread evenly, and who leads now goes on where another has ended.

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use engine::Offset;
use engine::tier::{ManifestPointer, ObjectId, RemoteSegment};

use super::read::RemoteReadError;
use super::requests::BucketOperation;
use super::{RemoteLogManager, TieredStorage};
use crate::ids::PartitionId;
use crate::partition::PartitionRef;

/// How often it is looked whose turn has come, unless all have theirs more often.
const POLL_INTERVAL_MAX: Duration = Duration::from_secs(3600);
const POLL_INTERVAL_MIN: Duration = Duration::from_secs(60);
/// Bytes per second that a shard reads for this.
const BYTES_PER_SECOND: u64 = 8 << 20;

/// For ever, if there is a bucket.
pub(crate) async fn scrub(manager: Rc<RemoteLogManager>) {
    if !manager.tiers.is_enabled() {
        return;
    }
    let clock = &manager.replicas.node.world.clock;
    let mut from_ms = clock.wall_ms();
    loop {
        let interval_ms = manager.replicas.node.state().settings.broker.tier_verify_interval_ms;
        let interval =
            u64::try_from(interval_ms).ok().filter(|ms| *ms > 0).map(Duration::from_millis);
        clock
            .sleep(interval.map_or(POLL_INTERVAL_MAX, |interval| {
                interval.clamp(POLL_INTERVAL_MIN, POLL_INTERVAL_MAX)
            }))
            .await;
        if manager.tiers.requests.is_backing_off(&[BucketOperation::Get]) {
            // Those whose turn it is have it when the bucket answers again.
            continue;
        }
        let to_ms = clock.wall_ms();
        if interval_ms > 0 {
            let is_due = |id: ObjectId| id.is_due(from_ms..to_ms, interval_ms);
            for partition in manager.replicas.open_partitions() {
                if let Err(error) = scrub_partition(&manager, &partition, is_due).await {
                    tracing::debug!(
                        partition = %partition.borrow().name(), %error,
                        "cannot finish verifying remote segments"
                    );
                }
            }
        }
        from_ms = to_ms;
    }
}

/// Looks at those segments of a partition whose turn it is, as long as this broker leads it.
async fn scrub_partition(
    manager: &RemoteLogManager,
    partition: &PartitionRef,
    is_due: impl Fn(ObjectId) -> bool,
) -> Result<(), RemoteReadError> {
    let tiers = &manager.tiers;
    let mut from = Offset::MIN;
    while let Some((id, tier)) = pointer_if_leader(partition) {
        let next = tiers.retry_until_loaded(move |tiers| {
            let manifest = tiers.manifest(id, &tier)?;
            tiers.next_segments(id, &manifest, from)
        });
        let segments = next.await?;
        let Some(last) = segments.last() else { break };
        for meta in segments.iter().filter(|meta| is_due(meta.id)) {
            let damage = tiers.check_segment(id, meta).await?;
            if let Some(damage) = damage
                && is_still_referenced(manager, partition, meta).await?
            {
                tiers.metrics.damaged_objects.inc();
                tiers.repairs.request(id, *meta);
                tracing::error!(
                    partition = %partition.borrow().name(), from = meta.base, to = meta.end, damage,
                    "a segment in the bucket is damaged; it is uploaded again if this disk still \
                     has it; hint: otherwise restore it from an object version or a backup"
                );
            }
            let delay = Duration::from_secs(meta.log_bytes / BYTES_PER_SECOND);
            manager.replicas.node.world.clock.sleep(delay).await;
        }
        from = last.end;
    }
    Ok(())
}

/// What is in the bucket, if this broker leads, and the bucket is its cluster's.
fn pointer_if_leader(partition: &PartitionRef) -> Option<(PartitionId, ManifestPointer)> {
    let partition = partition.borrow();
    partition.active_leader_epoch().filter(|_| !partition.is_read_only())?;
    Some((partition.id(), partition.tier()?))
}

/// Whether a segment still counts: what was replaced meanwhile may be gone.
async fn is_still_referenced(
    manager: &RemoteLogManager,
    partition: &PartitionRef,
    meta: &RemoteSegment,
) -> Result<bool, RemoteReadError> {
    let Some((id, tier)) = pointer_if_leader(partition) else { return Ok(false) };
    let base = meta.base;
    let find = move |tiers: &Arc<TieredStorage>| {
        let manifest = tiers.manifest(id, &tier)?;
        tiers.find_segment(id, &manifest, base, i64::MIN)
    };
    Ok(manager.tiers.retry_until_loaded(find).await?.as_ref() == Some(meta))
}
