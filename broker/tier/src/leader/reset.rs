//! Resets a local log to the remote end offset.
//!
//! A follower is reset when the leader no longer has the next records on disk
//! (`OFFSET_MOVED_TO_TIERED_STORAGE`). An elected leader that lacks remote records is reset before
//! it leads. After a quorum recovery (a majority of controllers was lost), the manifest pointer in
//! the metadata may be stale, so the leader first looks up the actual remote end offset.
//!
//! Comparing the local log with the remote end offset is called the remote check. A reset restores
//! the leader epochs from the manifest and the producer state from the last remote segment.
//! Checkpoints are written before and after it.

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use broker_base::ids::PartitionId;
use broker_cluster::controller_client::ControllerChannel;
use broker_replicas::partition::PartitionRef;
use broker_replicas::replica_manager::run_truncations;
use engine::LeaderEpoch;
use engine::log::Producers;
use engine::metadata::is_epoch_skip;
use engine::tier::{Manifest, ManifestPointer};

use super::RemoteLogManager;
use super::draft::{LogSnapshot, ManifestDraft, RemoteTaskError};
use crate::read::{RemoteReadError, RemoteReader};
use crate::storage::TieredStorage;

/// The delay before retrying the comparison of the log with remote storage (the remote check).
const RETRY_BACKOFF: Duration = Duration::from_millis(500);
/// How long a reset waits for a damaged last segment to be uploaded again.
const REPAIR_WAIT: Duration = Duration::from_secs(5);

/// Spawns a task that compares the log with remote storage and resets it if necessary. Does nothing
/// if no check is due or one is running.
pub fn reset_to_remote_end(manager: &Rc<RemoteLogManager>, partition: &PartitionRef) {
    if !partition.borrow_mut().try_claim_remote_check() {
        return;
    }
    let supervisor = &manager.replicas.node.supervisor;
    let (manager, partition) = (Rc::clone(manager), Rc::clone(partition));
    supervisor.spawn_essential("remote-check", async move {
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

/// Makes one attempt at the remote check and the reset.
async fn try_reset(
    manager: &Rc<RemoteLogManager>,
    partition: &PartitionRef,
) -> Result<(), RemoteTaskError> {
    if partition.borrow().may_have_stale_manifest_pointer() {
        refresh_pointer(manager, partition).await?;
    }
    if partition.borrow().needs_remote_check() {
        let (id, pointer) = (partition.borrow().id(), partition.borrow().settings().tier);
        // The metadata may arrive later than the leader's response.
        let Some(pointer) = pointer else { return Ok(()) };
        let (manifest, producers) = remote_end_state(&manager.tiers, id, pointer).await?;
        let copies = partition.borrow().uploads().uploaded_local_offsets();
        let lost_from = manager.tiers.auditor.first_to_keep(id, copies).await;
        partition.borrow_mut().remote_check_mut().keep_on_reset(lost_from);
        partition.borrow_mut().plan_remote_reset(&pointer, &manifest, producers);
    }
    run_truncations(&manager.replicas, &[Rc::clone(partition)]).await;
    Ok(())
}

/// After a quorum recovery, commits a pointer for the newest intact manifest. It commits even if
/// that is the known manifest, so that later leaders need not search again.
async fn refresh_pointer(
    manager: &RemoteLogManager,
    partition: &PartitionRef,
) -> Result<(), RemoteTaskError> {
    let (replicas, tiers) = (&manager.replicas, &manager.tiers);
    let mut log_state = LogSnapshot::capture(&partition.borrow());
    let (id, epoch, known_pointer) = (log_state.id, log_state.epoch, log_state.tier);
    let last_epoch = log_state.epochs.epoch_of(partition.borrow().offsets().end - 1);
    if !tiers.is_enabled() {
        // Without the bucket, new records could reuse offsets that were uploaded before the quorum
        // recovery.
        if log_state.config.tiering.is_some() {
            return Err(RemoteTaskError::NoBucket);
        }
        partition.borrow_mut().on_no_manifest_found(epoch);
        return Ok(());
    }
    // Taking ownership of the bucket stops uploads by brokers that are still running with the
    // metadata from before the recovery.
    tiers.owner.claim(&replicas.node).await?;
    let is_usable = |newest: &ManifestPointer| {
        known_pointer.is_none_or(|known_pointer| may_replace(newest, &known_pointer, last_epoch))
    };
    let newest = tiers
        .recovery
        .newest_pointer(id, known_pointer, tiers.owner.snapshots.other_history_end_ms().await?)
        .await?;
    let manifest = match newest.filter(is_usable) {
        Some(newest) => {
            if newest.start > log_state.start && log_state.start < log_state.end {
                tracing::warn!(
                    partition = %partition.borrow().name(), from = log_state.start, to = newest.start,
                    "these records were deleted from the bucket before the recovery, and stay \
                     deleted; hint: a clone of a snapshot has those that were on its disks"
                );
            }
            log_state.start = log_state.start.max(newest.start);
            // A manifest whose segments have all expired does not record their end offset.
            let old = known_pointer.unwrap_or(ManifestPointer { generation: 0, ..newest });
            log_state.tier = Some(ManifestPointer { end: newest.end, ..old });
            tiers.requests.read_manifest(id, &newest.name()).await?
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

/// Whether `candidate` may replace `known_pointer`, for a log whose last record is from
/// `last_epoch`. A manifest from before the recovery is rejected if the log has records that were
/// appended after the recovery. They were appended while no bucket was configured, and their offsets
/// overlap the manifest's.
fn may_replace(
    candidate: &ManifestPointer,
    known_pointer: &ManifestPointer,
    last_epoch: Option<LeaderEpoch>,
) -> bool {
    let is_after_recovery = |epoch| is_epoch_skip(known_pointer.epoch, epoch);
    candidate.end >= known_pointer.end
        && (is_after_recovery(candidate.epoch) || !last_epoch.is_some_and(is_after_recovery))
}

/// Returns the manifest and the producer state at the remote end offset.
async fn remote_end_state(
    tiers: &TieredStorage,
    id: PartitionId,
    pointer: ManifestPointer,
) -> Result<(Manifest, Producers), RemoteReadError> {
    let now_ms = tiers.clock.wall_ms();
    let find = move |reader: &Arc<RemoteReader>| {
        let manifest = reader.manifest(id, &pointer)?;
        // A clone's manifest may also list later records of its original, with their producers.
        let last = match manifest.end().filter(|end| *end <= pointer.end) {
            Some(end) => reader.find_segment(id, &manifest, end - 1, i64::MIN)?,
            None => None,
        };
        Ok((manifest, last))
    };
    let (manifest, last) = tiers.reader.retry_until_loaded(find).await?;
    let copy = Manifest::clone(&manifest);
    let Some(last) = last else { return Ok((copy, Producers::default())) };
    let load = move |reader: &Arc<RemoteReader>| {
        Ok(reader.segment(id, &manifest, &last)?.producers(now_ms))
    };
    match tiers.reader.retry_until_loaded(load).await {
        Err(RemoteReadError::Bucket(error)) if tiers.requests.concerns_one_object(&error).await => {
            // Another replica may still have the segment, and upload it again.
            tiers.auditor.report_damage(id, last, &error.to_string()).await;
            tiers.damage.suspect_partition(id);
            tiers.clock.sleep(REPAIR_WAIT).await;
            let is_replaced = tiers.damage.first_after(id, last.base).is_none();
            if is_replaced {
                return Err(error.into());
            }
            tracing::error!(
                topic_id = %id.topic, partition = id.index, %error,
                "continuing without the producer state in a damaged segment; a retry of one of its batches would be a duplicate"
            );
            Ok((copy, Producers::default()))
        }
        producers => Ok((copy, producers?)),
    }
}
