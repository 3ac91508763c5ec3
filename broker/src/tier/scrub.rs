//! Reads through the bucket, each segment once in `klamm.tier.verify.interval.ms`: most of what is there nobody else
//! ever reads, and what has rotted is to be found as long as there may be another copy.
//!
//! When a segment's turn comes is a matter of its id ([`ObjectId::is_due`]). So nothing has to be remembered, the work
//! is spread evenly, and who leads now goes on where another has ended.

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use engine::Offset;
use engine::tier::{ObjectId, Stored, Tier};

use super::read::Unread;
use super::requests::Right;
use super::{RemoteLogManager, Tiers};
use crate::ids::PartitionId;
use crate::partition::PartitionRef;

/// How often it is looked whose turn has come, unless all have theirs more often.
const LOOK: Duration = Duration::from_secs(3600);
const LOOK_MIN: Duration = Duration::from_secs(60);
/// Bytes per second that a shard reads for this.
const RATE: u64 = 8 << 20;

/// For ever, if there is a bucket.
pub(crate) async fn scrub(manager: Rc<RemoteLogManager>) {
    if !manager.tiers.is_on() {
        return;
    }
    let clock = &manager.replicas.node.world.clock;
    let mut from_ms = clock.wall_ms();
    loop {
        let interval_ms = manager.replicas.node.state().settings.broker.tier_verify_interval_ms;
        let interval =
            u64::try_from(interval_ms).ok().filter(|ms| *ms > 0).map(Duration::from_millis);
        clock.sleep(interval.map_or(LOOK, |interval| interval.clamp(LOOK_MIN, LOOK))).await;
        if manager.tiers.requests.rests(&[Right::Get]) {
            // Those whose turn it is have it when the bucket answers again.
            continue;
        }
        let to_ms = clock.wall_ms();
        if interval_ms > 0 {
            let is_due = |id: ObjectId| id.is_due(from_ms..to_ms, interval_ms);
            for partition in manager.replicas.open_partitions() {
                if let Err(error) = look_through(&manager, &partition, is_due).await {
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
async fn look_through(
    manager: &RemoteLogManager,
    partition: &PartitionRef,
    is_due: impl Fn(ObjectId) -> bool,
) -> Result<(), Unread> {
    let tiers = &manager.tiers;
    let mut from = Offset::MIN;
    while let Some((id, tier)) = led(partition) {
        let next = tiers.settle(move |tiers| {
            let manifest = tiers.manifest(id, &tier)?;
            tiers.next_segments(id, &manifest, from)
        });
        let segments = next.await?;
        let Some(last) = segments.last() else { break };
        for stored in segments.iter().filter(|stored| is_due(stored.id)) {
            let damage = tiers.damage_of(id, stored).await?;
            if let Some(damage) = damage
                && is_needed(manager, partition, stored).await?
            {
                tiers.figures.damaged.one();
                tiers.repairs.request(id, *stored);
                tracing::error!(
                    partition = %partition.borrow().name(), from = stored.base, to = stored.end, damage,
                    "a segment in the bucket is damaged; it is uploaded again if this disk still \
                     has it; hint: otherwise restore it from an object version or a backup"
                );
            }
            let pause = Duration::from_secs(stored.log_bytes / RATE);
            manager.replicas.node.world.clock.sleep(pause).await;
        }
        from = last.end;
    }
    Ok(())
}

/// What is in the bucket, if this broker leads, and the bucket is its cluster's.
fn led(partition: &PartitionRef) -> Option<(PartitionId, Tier)> {
    let partition = partition.borrow();
    partition.leads_under().filter(|_| !partition.is_read_only())?;
    Some((partition.id(), partition.tier()?))
}

/// Whether a segment still counts: what was replaced meanwhile may be gone.
async fn is_needed(
    manager: &RemoteLogManager,
    partition: &PartitionRef,
    stored: &Stored,
) -> Result<bool, Unread> {
    let Some((id, tier)) = led(partition) else { return Ok(false) };
    let base = stored.base;
    let find = move |tiers: &Arc<Tiers>| {
        let manifest = tiers.manifest(id, &tier)?;
        tiers.find(id, &manifest, base, i64::MIN)
    };
    Ok(manager.tiers.settle(find).await?.as_ref() == Some(stored))
}
