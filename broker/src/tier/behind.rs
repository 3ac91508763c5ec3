//! Logs that begin behind what is in the bucket: a follower's, when its leader has no longer on disk what follows
//! (`OFFSET_MOVED_TO_TIERED_STORAGE`), and a leader's that lacks some of it, before it leads.
//!
//! ```text
//! manifest ─► leader epochs      its last segment ─► producers      checkpoints ─► the log begins anew ─► checkpoints
//! ```

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use engine::log::Producers;
use engine::tier::{Manifest, Tier};
use world::tasks::spawn_local;

use super::Tiers;
use super::read::Unread;
use crate::partition::{PartitionId, PartitionRef};
use crate::replication::cut;
use crate::shard::Shard;

/// Pause before what is there is looked up again.
const PAUSE: Duration = Duration::from_millis(500);

/// Has a log begin behind what is in the bucket, if it is to and nobody is at it.
pub(crate) fn begin_behind(shard: &Rc<Shard>, partition: &PartitionRef) {
    if !partition.borrow_mut().begins_behind() {
        return;
    }
    let (shard, partition) = (Rc::clone(shard), Rc::clone(partition));
    spawn_local(async move {
        let mut is_told = false;
        while partition.borrow_mut().still_lacks_tier() {
            let (id, tier) = {
                let partition = partition.borrow();
                (partition.id, partition.settings.tier)
            };
            // Metadata may come later than the leader's word.
            if let Some(tier) = tier {
                match shard.shared.tiers.end(id, tier).await {
                    Ok((manifest, producers)) => {
                        partition.borrow_mut().plan_behind(&tier, &manifest, producers);
                        cut(&shard, &[Rc::clone(&partition)]).await;
                        if !partition.borrow().lacks_tier() {
                            continue;
                        }
                    }
                    Err(error) if !std::mem::replace(&mut is_told, true) => {
                        tracing::warn!(
                            partition = %partition.borrow().name(), %error,
                            "this replica waits for the bucket: what it lacks is nowhere else"
                        );
                    }
                    Err(_) => {}
                }
            }
            shard.shared.world.clock.sleep(PAUSE).await;
        }
    });
}

impl Tiers {
    /// What is known of a log where it ends in the bucket: the manifest, and who had written.
    async fn end(
        self: &Arc<Self>,
        id: PartitionId,
        tier: Tier,
    ) -> Result<(Manifest, Producers), Unread> {
        let now_ms = self.clock.wall_ms();
        self.settle(move |tiers| {
            let manifest = tiers.manifest(id, &tier)?;
            let last = match manifest.end() {
                Some(end) => tiers.find(id, &manifest, end - 1, i64::MIN)?,
                None => None,
            };
            let producers = match last {
                Some(last) => tiers.segment(id, &manifest, &last)?.producers(now_ms),
                None => Producers::default(),
            };
            Ok((Manifest::clone(&manifest), producers))
        })
        .await
    }
}
