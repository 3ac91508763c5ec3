//! Restores a new cluster from an earlier cluster's bucket, after all disks were lost.
//!
//! ```text
//! newest snapshot ─► enough brokers? ─► take over the bucket
//!                 ─► newest snapshot and manifests ─► one metadata commit
//! ```
//!
//! The metadata snapshot may be a minute old or more. Later uploads are recorded only in manifests,
//! and their offsets must not be reused. The previous owner cannot write after the takeover, so the
//! manifests found then are final.
//!
//! A read-only copy is a cluster that serves another cluster's bucket without taking it over. It
//! serves the data in the newest snapshot and checks for a newer one every minute. Objects that a
//! newer snapshot no longer references stay in the bucket for longer than a minute.

pub(super) mod check;
pub(super) mod retention;
mod snapshot;

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use engine::log::Epochs;
use engine::metadata::{ClusterIncarnation, Image, RestoreSource, RestoredTopic};
use engine::tier::{Manifest, ManifestEntry, ManifestPointer, partition_prefix};
use engine::{BrokerId, Offset, TopicId};
use futures_util::{StreamExt, TryStreamExt, stream};
use world::Bucket;
use world::bucket::{BucketError, Condition};

use super::manifest_recovery::LostManifest;
use super::read::RemoteReadError;
use super::{TieredStorage, key, owner};
use crate::controller::ActiveController;
use crate::data_dir;
use crate::ids::PartitionId;
use crate::metadata::State;

/// How often a new cluster checks whether it can start.
const POLL_INTERVAL: Duration = Duration::from_secs(5);
/// How long to wait for missing brokers before restoring partitions with fewer replicas.
const BROKER_WAIT_TIMEOUT: Duration = Duration::from_secs(600);
/// The maximum number of partitions whose manifests are looked up concurrently.
const MAX_CONCURRENT_LOOKUPS: usize = 16;
/// How often a read-only copy checks for a newer snapshot. Equal to the upload interval.
const REFRESH_INTERVAL: Duration = Duration::from_secs(60);

/// Restores a new cluster from its bucket, if it awaits a restore.
pub(crate) async fn restore(tiers: &Arc<TieredStorage>, active_controller: &Arc<ActiveController>) {
    let (started_at, mut last_error) = (active_controller.node.now().tick, String::new());
    loop {
        active_controller.node.world.clock.sleep(POLL_INTERVAL).await;
        let state = active_controller.node.state();
        let controller = state.controller();
        if !controller.incarnations().awaits_restore() {
            return;
        }
        let may_wait = active_controller.node.now().tick < started_at + BROKER_WAIT_TIMEOUT;
        if !active_controller.node.leadership().is_active
            || (may_wait && !all_voters_active(&state))
        {
            // Only the active controller reports why the restore is blocked.
            tiers.set_fence(None);
            continue;
        }
        match tiers.try_restore(active_controller, may_wait).await {
            Ok(topics) => {
                // The snapshot also shows that this incarnation has been the owner. The restore check repeats it.
                let _ = tiers
                    .upload_snapshot(&active_controller.node, &active_controller.node.state())
                    .await;
                topics.iter().for_each(log_restored_topic);
            }
            Err(error) => {
                report_error(
                    tiers,
                    &mut last_error,
                    format!("cannot restore the cluster: {error}"),
                );
            }
        }
    }
}

/// Makes a new cluster a read-only copy of another cluster's bucket, if so configured, and keeps
/// refreshing it.
pub(crate) async fn run_read_only_copy(
    tiers: &Arc<TieredStorage>,
    active_controller: &Arc<ActiveController>,
) {
    let started_at = active_controller.node.now().tick;
    let (mut is_started, mut last_error, mut last_applied) = (false, String::new(), None);
    loop {
        active_controller
            .node
            .world
            .clock
            .sleep(if is_started { REFRESH_INTERVAL } else { POLL_INTERVAL })
            .await;
        let (is_active, state) =
            (active_controller.node.leadership().is_active, active_controller.node.state());
        let controller = state.controller();
        if !state.image.is_read_only_copy() && !controller.incarnations().awaits_restore() {
            // Only the active controller can be sure. Other nodes may not have learned yet that the
            // cluster is a copy.
            if is_active {
                return;
            }
            continue;
        }
        is_started = state.image.is_read_only_copy();
        let must_wait = !is_started
            && active_controller.node.now().tick < started_at + BROKER_WAIT_TIMEOUT
            && !all_voters_active(&state);
        if !is_active || must_wait {
            tiers.set_fence(None);
            continue;
        }
        match tiers.refresh_copy(active_controller, &mut last_applied).await {
            Ok(()) => {
                tiers.set_fence(None);
                last_error.clear();
            }
            Err(error) => {
                report_error(
                    tiers,
                    &mut last_error,
                    format!("cannot refresh the read-only copy from the bucket: {error}"),
                );
            }
        }
    }
}

/// Publishes the error as the bucket's status, and logs it if it has changed.
fn report_error(tiers: &TieredStorage, last_error: &mut String, error: String) {
    if error != *last_error {
        tracing::warn!("{error}");
    }
    tiers.set_fence(Some(error.clone()));
    *last_error = error;
}

fn all_voters_active(state: &State) -> bool {
    let mut voters = state.settings.broker.controller_quorum_voters.iter();
    voters.all(|voter| state.image.is_active(BrokerId(voter.id)))
}

fn log_restored_topic(topic: &RestoredTopic) {
    let RestoredTopic { name, offsets, replicas_missing } = topic;
    let offsets = offsets.iter().enumerate().map(|(index, offsets)| match offsets.is_empty() {
        true => format!("{index}: none"),
        false => format!("{index}: {} to {}", offsets.start, offsets.end - 1),
    });
    let offsets = offsets.collect::<Vec<_>>().join(", ");
    tracing::info!(topic = %name, offsets, "restored a topic from the bucket");
    if *replicas_missing > 0 {
        tracing::warn!(
            topic = %name, replicas_missing,
            "too few brokers to restore the topic's replication factor; hint: add brokers, then \
             run `klamm topic set-replicas`"
        );
    }
}

/// Returns the ID of the bucket's owner, which a cluster that is being restored must use. Returns
/// `None` if the data directory is not new.
pub(crate) async fn cluster_id_to_restore(
    world: &world::World,
    data_dir: &Path,
    bucket: Option<&dyn Bucket>,
) -> Result<Option<String>, BucketError> {
    match bucket.filter(|_| data_dir::is_new(&*world.disk, data_dir)) {
        Some(bucket) => owner::cluster_id(bucket).await.map(Some),
        None => Ok(None),
    }
}

impl TieredStorage {
    /// Attempts the restore. Returns the restored topics, or an error message.
    async fn try_restore(
        self: &Arc<Self>,
        active_controller: &ActiveController,
        may_wait: bool,
    ) -> Result<Vec<RestoredTopic>, String> {
        let read_image = async || {
            let source = self.state_to_restore(&active_controller.node).await;
            source.map(|(state, _)| state.image).map_err(|error| error.to_string())
        };
        let snapshot = read_image().await?;
        let missing = {
            let state = active_controller.node.state();
            let controller = state.controller();
            controller.incarnations().brokers_missing(&snapshot)
        };
        if missing > 0 && may_wait {
            let minutes = BROKER_WAIT_TIMEOUT.as_secs() / 60;
            return Err(format!(
                "{missing} more brokers are needed for the original replication factor; hint: \
                 start them, or the restore continues with fewer replicas {minutes} minutes after \
                 startup"
            ));
        }
        let incarnation = self.take_over(&active_controller.node, snapshot.incarnation()).await;
        let incarnation = incarnation.map_err(|error| error.to_string())?;
        // Read the snapshot again: the previous owner may have written until the takeover.
        let image = read_image().await?;
        let tiers = self.newest_pointers(&image).await.map_err(|error| error.to_string())?;
        let source = RestoreSource { image, manifest_pointers: tiers };
        let result = active_controller
            .control
            .decide(move |controller| controller.incarnations().restore(&source, incarnation))
            .await;
        result.map_err(|error| error.to_string())?.map_err(|error| error.to_string())
    }

    /// Updates a read-only copy to the newest snapshot. `last_applied` is the incarnation
    /// and version of the previous one, because a stale listing may return an older snapshot.
    async fn refresh_copy(
        &self,
        active_controller: &ActiveController,
        last_applied: &mut Option<(ClusterIncarnation, u64)>,
    ) -> Result<(), String> {
        let (State { image: source, version, .. }, owner) = self
            .state_to_restore(&active_controller.node)
            .await
            .map_err(|error| error.to_string())?;
        let newest = source.incarnation().map(|incarnation| (incarnation, version));
        if let Some(((incarnation, _), (applied, applied_version))) = newest.zip(*last_applied) {
            // Without an owner, the bucket is changing hands.
            let is_stale = owner.is_none_or(|owner| {
                owner.continues(&owner.cluster_id, applied)
                    && (incarnation.number, version) < (applied.number, applied_version)
            });
            if is_stale {
                return Ok(());
            }
        }
        let result = active_controller
            .control
            .decide(move |controller| controller.incarnations().sync_read_only_copy(&source))
            .await;
        result.map_err(|error| error.to_string())?.map_err(|error| error.to_string())?;
        *last_applied = newest;
        Ok(())
    }

    async fn newest_pointers(
        self: &Arc<Self>,
        image: &Image,
    ) -> Result<BTreeMap<(TopicId, i32), ManifestPointer>, RemoteReadError> {
        let partitions = image.topics().flat_map(|topic| {
            (0..).zip(&topic.partitions).map(move |(index, _)| {
                (
                    PartitionId { topic: topic.id, index },
                    topic.manifest_pointers.get(&index).copied(),
                )
            })
        });
        let other_history_end_ms = self.other_history_end_ms().await?;
        let lookups = partitions.map(|(id, known_pointer)| async move {
            let mut newest = self.newest_pointer(id, known_pointer, other_history_end_ms).await?;
            if let Some(known_pointer) = known_pointer
                && newest.is_none_or(|it| it.end < known_pointer.end)
            {
                newest = self.replace_lost_manifest(id, known_pointer, newest).await?;
            }
            if let (None, Some(known_pointer)) = (newest, known_pointer) {
                self.confirm_loss(image, id, &known_pointer).await?;
            }
            Ok::<_, RemoteReadError>(newest.map(|tier| ((id.topic, id.index), tier)))
        });
        let results = stream::iter(lookups).buffer_unordered(MAX_CONCURRENT_LOOKUPS);
        let results: Vec<Option<((TopicId, i32), ManifestPointer)>> = results.try_collect().await?;
        Ok(results.into_iter().flatten().collect())
    }

    /// Writes a manifest for the records of a lost one. With only the `older` one, the later segments would be orphans.
    async fn replace_lost_manifest(
        &self,
        id: PartitionId,
        pointer: ManifestPointer,
        older: Option<ManifestPointer>,
    ) -> Result<Option<ManifestPointer>, BucketError> {
        let older = match older {
            Some(older) => self.read_manifest(id, &older.name()).await?,
            None => None,
        };
        let lost = LostManifest {
            id,
            offsets: pointer.start..pointer.end,
            epochs: &Epochs::default(),
            local_bases: &[],
            epoch_max: pointer.epoch,
        };
        let Some(manifest) = self.rebuild_from(older, &lost).await? else { return Ok(None) };
        let (object, crc) = manifest.encode();
        let rebuilt = ManifestPointer {
            end: manifest.end().unwrap_or(0).max(pointer.end),
            cleaned_offset: manifest.cleaned_offset(),
            generation: pointer.generation + 1,
            manifest: self.new_id(),
            crc,
            ..pointer
        };
        self.requests.put(key(id, &rebuilt.name()), object.into(), Condition::None).await?;
        Ok(Some(rebuilt))
    }

    /// Fails the restore for a partition that was uploaded but has no usable manifest, unless the
    /// user has confirmed the loss by creating a `lost` marker object.
    async fn confirm_loss(
        &self,
        image: &Image,
        id: PartitionId,
        known_pointer: &ManifestPointer,
    ) -> Result<(), BucketError> {
        let marker = format!("{}lost", partition_prefix(id.topic, id.index));
        let topic = image.topic_by_id(id.topic).map_or("", |topic| &topic.name);
        match self.requests.get(marker.clone()).await {
            Err(BucketError::NotFound(_)) => Err(BucketError::Refused(format!(
                "{topic}-{} was uploaded up to offset {} but has no usable manifest; hint: restore \
                 the object {}, or create an object named {marker} to restore the partition empty \
                 and delete its remaining objects (both names are relative to klamm.tier.bucket)",
                id.index,
                known_pointer.end,
                key(id, &known_pointer.name())
            ))),
            result => result.map(drop),
        }
    }

    /// Returns a pointer to the partition's newest intact manifest. `known_pointer` is the one in
    /// the cluster metadata.
    ///
    /// A restored copy of this cluster may have owned the bucket until `other_history_end_ms`. It had the same topic
    /// IDs and higher leader epochs, so its manifests would seem newer.
    pub(super) async fn newest_pointer(
        self: &Arc<Self>,
        id: PartitionId,
        known_pointer: Option<ManifestPointer>,
        other_history_end_ms: Option<i64>,
    ) -> Result<Option<ManifestPointer>, RemoteReadError> {
        let mut listed = self.list_manifests(id).await?;
        listed.retain(|name| {
            other_history_end_ms.is_none_or(|end_ms| name.id.created_ms() >= end_ms)
                || known_pointer.is_some_and(|known| name.epoch <= known.epoch)
        });
        // A listing that omits a manifest that exists may omit newer ones too.
        if let Some(name) = known_pointer
            .map(|known_pointer| known_pointer.name())
            .filter(|name| !listed.contains(name))
            && self.read_manifest(id, &name).await?.is_some()
        {
            let error = format!(
                "the store's listing omits {}, which exists; hint: on a versioned bucket, remove \
                 expired delete markers",
                key(id, &name)
            );
            return Err(BucketError::Refused(error).into());
        }
        for name in listed {
            let manifest = match self.read_manifest(id, &name).await {
                // Only this partition has to wait until the object can be read.
                Err(BucketError::Refused(_))
                    if known_pointer.is_some_and(|it| it.name() == name) =>
                {
                    return Ok(known_pointer);
                }
                manifest => manifest?,
            };
            let Some(manifest) = manifest else { continue };
            if let Some(known_pointer) =
                known_pointer.filter(|known_pointer| known_pointer.name() == name)
            {
                return Ok(Some(known_pointer));
            }
            let (manifest, start) = (Arc::new(manifest), name.base);
            let end = manifest.end().unwrap_or(start).max(start);
            // Do not check the range that the known pointer covers. Its segments existed, and a
            // segment is deleted only after its replacement is uploaded.
            let from = known_pointer.map_or(start, |known_pointer| known_pointer.end).max(start);
            let from = if from <= end { from } else { start };
            let found = self.find_segments(id, &manifest, &(from..end)).await?;
            if found.missing > 0 {
                tracing::error!(
                    manifest = key(id, &name),
                    from,
                    to = end,
                    count = found.missing,
                    "recently uploaded segments are missing from the bucket"
                );
            }
            // With an older manifest, the remaining segments would be deleted as orphans.
            if found.is_covered
                && (found.missing == 0 || found.present > 0)
                && self.has_rewritten_segments(id, &manifest, known_pointer, from).await?
            {
                return Ok(Some(ManifestPointer {
                    start,
                    end,
                    cleaned_offset: manifest.cleaned_offset(),
                    generation: known_pointer.map_or(0, |known_pointer| known_pointer.generation)
                        + 1,
                    epoch: name.epoch,
                    manifest: name.id,
                    // Encoding reproduces the bytes that were read.
                    crc: manifest.encode().1,
                }));
            }
        }
        Ok(None)
    }

    /// Whether all segments below `before` that compaction wrote after `known_pointer` was
    /// committed still exist. Unreferenced objects are deleted by age, so an uncommitted manifest
    /// can outlive its segments, which are older.
    async fn has_rewritten_segments(
        self: &Arc<Self>,
        id: PartitionId,
        manifest: &Arc<Manifest>,
        known_pointer: Option<ManifestPointer>,
        before: Offset,
    ) -> Result<bool, RemoteReadError> {
        let Some(known_pointer) = known_pointer else { return Ok(true) };
        for entry in manifest.newest_first() {
            if let ManifestEntry::Segment(segment) = entry
                && segment.base < before
                && (segment.epoch, segment.id) > (known_pointer.epoch, known_pointer.manifest)
                && !self.has_all_segments(id, manifest, &(segment.base..segment.end)).await?
            {
                return Ok(false);
            }
        }
        Ok(true)
    }
}
