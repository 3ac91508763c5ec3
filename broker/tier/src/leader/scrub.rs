//! Verifies each remote segment once per `klamm.tier.verify.interval.ms`. Most remote data is never
//! read otherwise, and corruption must be found while another copy may still exist.
//!
//! A segment's ID determines when it is due ([`ObjectId::is_due`]). This needs no stored state,
//! spreads the work evenly, and lets a new leader continue where the previous one stopped.

use std::rc::Rc;
use std::time::Duration;

use broker_base::ids::PartitionId;
use broker_replicas::partition::PartitionRef;
use engine::Offset;
use engine::tier::{ManifestPointer, ObjectId};

use super::RemoteLogManager;
use crate::keys::millis;
use crate::read::RemoteReadError;
use crate::requests::BucketOperation;

/// How often to check for due segments, unless the verification interval is shorter.
const POLL_INTERVAL_MAX: Duration = Duration::from_secs(3600);
const POLL_INTERVAL_MIN: Duration = Duration::from_secs(60);
/// The read rate of one shard's verification.
const BYTES_PER_SECOND: u64 = 8 << 20;

/// Verifies due segments forever, if a bucket is configured.
pub async fn scrub(manager: &Rc<RemoteLogManager>) {
    if !manager.tiers.is_enabled() {
        return;
    }
    let clock = &manager.replicas.node.world.clock;
    // The previous process may have stopped just before a check.
    let mut from_ms = clock.wall_ms() - millis(POLL_INTERVAL_MAX);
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
            // `from_ms` stays unchanged, so the due segments are verified when the bucket recovers.
            continue;
        }
        let to_ms = clock.wall_ms();
        if interval_ms > 0 {
            let is_due = |id: ObjectId| id.is_due(from_ms..to_ms, interval_ms);
            for partition in manager.replicas.open_partitions() {
                if let Err(error) = scrub_partition(manager, &partition, is_due).await {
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

/// Verifies the due segments of a partition, as long as this broker leads it.
async fn scrub_partition(
    manager: &RemoteLogManager,
    partition: &PartitionRef,
    is_due: impl Fn(ObjectId) -> bool,
) -> Result<(), RemoteReadError> {
    let tiers = &manager.tiers;
    let mut from = Offset::MIN;
    while let Some((id, tier)) = pointer_if_leader(partition) {
        let next = tiers.reader.retry_until_loaded(move |reader| {
            let manifest = reader.manifest(id, &tier)?;
            reader.next_segments(id, &manifest, from)
        });
        let segments = match next.await {
            Err(error @ RemoteReadError::Bucket(_)) if from < tier.end => {
                tiers.reader.report_missing(&error);
                from = tiers.reader.end_of_entry(id, &tier, from);
                continue;
            }
            segments => segments?,
        };
        let Some(last) = segments.last() else { break };
        for meta in segments.iter().filter(|meta| is_due(meta.id)) {
            if tiers.auditor.verify_segment(id, *meta).await.is_err() {
                tiers.damage.suspect(id, *meta);
            }
            let delay = Duration::from_secs(meta.log_bytes / BYTES_PER_SECOND);
            manager.replicas.node.world.clock.sleep(delay).await;
        }
        from = last.end;
    }
    Ok(())
}

/// Returns the manifest pointer if this broker is the leader and the cluster owns the bucket.
fn pointer_if_leader(partition: &PartitionRef) -> Option<(PartitionId, ManifestPointer)> {
    let partition = partition.borrow();
    if partition.active_leader_epoch().is_none() || partition.settings().only_reads_bucket {
        return None;
    }
    Some((partition.id(), partition.settings().tier?))
}
