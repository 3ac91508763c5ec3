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
use engine::metadata::is_epoch_skip;
use engine::tier::{Manifest, ManifestPointer};
use world::tasks::spawn_local;

use super::manifest_draft::{LogSnapshot, ManifestDraft, RemoteTaskError};
use super::read::RemoteReadError;
use super::{RemoteLogManager, TieredStorage};
use crate::controller_client::ControllerChannel;
use crate::ids::PartitionId;
use crate::partition::PartitionRef;
use crate::replica_manager::run_truncations;

/// Pause before what is there is looked up again.
const RETRY_BACKOFF: Duration = Duration::from_millis(500);

/// Has a log begin behind what is in the bucket, if it is to and nobody is at it.
pub(crate) fn reset_to_remote_end(manager: &Rc<RemoteLogManager>, partition: &PartitionRef) {
    if !partition.borrow_mut().try_claim_remote_check() {
        return;
    }
    let (manager, partition) = (Rc::clone(manager), Rc::clone(partition));
    spawn_local(async move {
        let mut warned = false;
        while partition.borrow_mut().continue_remote_check() {
            match try_reset(&manager, &partition).await {
                Ok(()) if !partition.borrow().needs_remote_check() => continue,
                Err(error) if !std::mem::replace(&mut warned, true) => tracing::warn!(
                    partition = %partition.borrow().name(), %error,
                    "replica is waiting for remote storage, which may have the only copy of \
                     records it lacks"
                ),
                Ok(()) | Err(_) => {}
            }
            manager.replicas.node.world.clock.sleep(RETRY_BACKOFF).await;
        }
    });
}

/// Does what can be done about it now.
async fn try_reset(
    manager: &Rc<RemoteLogManager>,
    partition: &PartitionRef,
) -> Result<(), RemoteTaskError> {
    if partition.borrow().is_pointer_suspect() {
        refresh_pointer(manager, partition).await?;
    }
    if partition.borrow().needs_remote_check() {
        let (id, tier) = (partition.borrow().id(), partition.borrow().tier());
        // Metadata may come later than the leader's word.
        let Some(tier) = tier else { return Ok(()) };
        let (manifest, producers) = manager.tiers.remote_end_state(id, tier).await?;
        partition.borrow_mut().plan_remote_reset(&tier, &manifest, producers);
    }
    run_truncations(&manager.replicas, &[Rc::clone(partition)]).await;
    Ok(())
}

/// Has a recovered quorum point to the newest manifest that is whole, be it that which it knows: no later leader has to
/// look again.
async fn refresh_pointer(
    manager: &RemoteLogManager,
    partition: &PartitionRef,
) -> Result<(), RemoteTaskError> {
    let (replicas, tiers) = (&manager.replicas, &manager.tiers);
    let mut log_state = LogSnapshot::capture(&partition.borrow());
    let (id, epoch, known_pointer) = (log_state.id, log_state.epoch, log_state.tier);
    let last_epoch = log_state.epochs.epoch_of(partition.borrow().offsets().end - 1);
    if !tiers.is_enabled() {
        // New records would take the offsets of what the lost majority had uploaded.
        if log_state.config.tiering.is_some() {
            return Err(RemoteTaskError::NoBucket);
        }
        partition.borrow_mut().on_no_manifest_found(epoch);
        return Ok(());
    }
    // Who is left of the former life copies no more from here on.
    tiers.claim(&replicas.node).await?;
    let is_usable = |newest: &ManifestPointer| {
        known_pointer.is_none_or(|known_pointer| may_replace(newest, &known_pointer, last_epoch))
    };
    let manifest = match tiers.newest_pointer(id, known_pointer).await?.filter(is_usable) {
        Some(newest) => {
            log_state.start = log_state.start.max(newest.start);
            // A manifest whose segments have all expired does not tell where they ended.
            let old = known_pointer.unwrap_or(ManifestPointer { generation: 0, ..newest });
            log_state.tier = Some(ManifestPointer { end: newest.end, ..old });
            tiers.read_manifest(id, &newest.name()).await?
        }
        None => None,
    };
    match manifest {
        Some(manifest) => {
            ManifestDraft::new(tiers, log_state, manifest, true)
                .commit(replicas, &ControllerChannel::new(&manager.controller))
                .await?;
        }
        None => partition.borrow_mut().on_no_manifest_found(epoch),
    }
    Ok(())
}

/// Whether a manifest that was found may take the place of the `known` one, for a log whose last record was `written` in
/// that epoch. Not one from before the recovery if records were taken since, for want of a bucket: they have its offsets.
fn may_replace(
    candidate: &ManifestPointer,
    known_pointer: &ManifestPointer,
    last_epoch: Option<LeaderEpoch>,
) -> bool {
    let is_after_recovery = |epoch| is_epoch_skip(known_pointer.epoch, epoch);
    candidate.end >= known_pointer.end
        && (is_after_recovery(candidate.epoch) || !last_epoch.is_some_and(is_after_recovery))
}

impl TieredStorage {
    /// What is known of a log where it ends in the bucket: the manifest, and who had written.
    async fn remote_end_state(
        self: &Arc<Self>,
        id: PartitionId,
        tier: ManifestPointer,
    ) -> Result<(Manifest, Producers), RemoteReadError> {
        let now_ms = self.clock.wall_ms();
        self.retry_until_loaded(move |tiers| {
            let manifest = tiers.manifest(id, &tier)?;
            let last = match manifest.end() {
                Some(end) => tiers.find_segment(id, &manifest, end - 1, i64::MIN)?,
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
