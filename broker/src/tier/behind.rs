//! Logs that begin behind what is in the bucket: a follower's, when its leader has no longer on disk what follows
//! (`OFFSET_MOVED_TO_TIERED_STORAGE`), and a leader's that lacks some of it, before it leads. After a recovery of the
//! quorum, a leader first finds out how much is there.
//!
//! ```text
//! manifest ─► leader epochs      its last segment ─► producers      checkpoints ─► the log begins anew ─► checkpoints
//! ```

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use engine::LeaderEpoch;
use engine::log::Producers;
use engine::metadata::has_skipped;
use engine::tier::{Manifest, Tier};
use world::tasks::spawn_local;

use super::draft::{Draft, Facts, Undone};
use super::read::Unread;
use super::{RemoteLogManager, Tiers};
use crate::controller_client::ControllerChannel;
use crate::ids::PartitionId;
use crate::partition::PartitionRef;
use crate::replica_manager::cut;

/// Pause before what is there is looked up again.
const PAUSE: Duration = Duration::from_millis(500);

/// Has a log begin behind what is in the bucket, if it is to and nobody is at it.
pub(crate) fn begin_behind(manager: &Rc<RemoteLogManager>, partition: &PartitionRef) {
    if !partition.borrow_mut().begins_behind() {
        return;
    }
    let (manager, partition) = (Rc::clone(manager), Rc::clone(partition));
    spawn_local(async move {
        let mut is_told = false;
        while partition.borrow_mut().still_lacks_tier() {
            match step(&manager, &partition).await {
                Ok(()) if !partition.borrow().lacks_tier() => continue,
                Err(error) if !std::mem::replace(&mut is_told, true) => tracing::warn!(
                    partition = %partition.borrow().name(), %error,
                    "replica is waiting for remote storage, which may have the only copy of \
                     records it lacks"
                ),
                Ok(()) | Err(_) => {}
            }
            manager.replicas.node.world.clock.sleep(PAUSE).await;
        }
    });
}

/// Does what can be done about it now.
async fn step(manager: &Rc<RemoteLogManager>, partition: &PartitionRef) -> Result<(), Undone> {
    if partition.borrow().doubts_tier() {
        renew(manager, partition).await?;
    }
    if partition.borrow().lacks_tier() {
        let (id, tier) = (partition.borrow().id(), partition.borrow().tier());
        // Metadata may come later than the leader's word.
        let Some(tier) = tier else { return Ok(()) };
        let (manifest, producers) = manager.tiers.end(id, tier).await?;
        partition.borrow_mut().plan_behind(&tier, &manifest, producers);
    }
    cut(&manager.replicas, &[Rc::clone(partition)]).await;
    Ok(())
}

/// Has a recovered quorum point to the newest manifest that is whole, be it that which it knows: no later leader has to
/// look again.
async fn renew(manager: &RemoteLogManager, partition: &PartitionRef) -> Result<(), Undone> {
    let (replicas, tiers) = (&manager.replicas, &manager.tiers);
    let mut facts = Facts::of(&partition.borrow());
    let (id, epoch, known) = (facts.id, facts.epoch, facts.tier);
    let written = facts.epochs.epoch_of(partition.borrow().offsets().end - 1);
    if !tiers.is_on() {
        // New records would take the offsets of what the lost majority had uploaded.
        if facts.config.tiering.is_some() {
            return Err(Undone::NoBucket);
        }
        partition.borrow_mut().found_no_tier(epoch);
        return Ok(());
    }
    // Who is left of the former life copies no more from here on.
    tiers.claim(&replicas.node).await?;
    let counts = |newest: &Tier| known.is_none_or(|known| succeeds(newest, &known, written));
    let manifest = match tiers.newest(id, known).await?.filter(counts) {
        Some(newest) => {
            facts.start = facts.start.max(newest.start);
            // A manifest whose segments have all expired does not tell where they ended.
            let old = known.unwrap_or(Tier { generation: 0, ..newest });
            facts.tier = Some(Tier { end: newest.end, ..old });
            tiers.found(id, &newest.name()).await?
        }
        None => None,
    };
    match manifest {
        Some(manifest) => {
            Draft::of(tiers, facts, manifest, true)
                .commit(replicas, &ControllerChannel::new(&manager.controller))
                .await?;
        }
        None => partition.borrow_mut().found_no_tier(epoch),
    }
    Ok(())
}

/// Whether a manifest that was found may take the place of the `known` one, for a log whose last record was `written` in
/// that epoch. Not one from before the recovery if records were taken since, for want of a bucket: they have its offsets.
fn succeeds(found: &Tier, known: &Tier, written: Option<LeaderEpoch>) -> bool {
    let is_since = |epoch| has_skipped(known.epoch, epoch);
    found.end >= known.end && (is_since(found.epoch) || !written.is_some_and(is_since))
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
