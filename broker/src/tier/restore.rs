//! A new cluster goes on with what an earlier one has left in its bucket, when all disks are gone.
//!
//! ```text
//! newest state ─► enough brokers? ─► the bucket is taken over ─► newest state, newest manifests ─► a decision
//! ```
//!
//! The state is a minute old, or older: what was copied since then is known to manifests alone, and its offsets must
//! not be given away again. Whoever has had the bucket writes nothing more by then, so what is found is the last.
//!
//! A read-only copy takes nothing over: it shows what the newest state names, and looks for a newer one every minute.
//! What that does without stays in the bucket for longer.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use engine::metadata::{Image, RestoreSource, RestoredTopic};
use engine::tier::{Manifest, ManifestEntry, ManifestPointer, partition_prefix};
use engine::{BrokerId, Offset, TopicId};
use futures_util::{StreamExt, TryStreamExt, stream};
use world::Bucket;
use world::bucket::BucketError;

use super::read::RemoteReadError;
use super::{TieredStorage, key, owner};
use crate::controller::ActiveController;
use crate::data_dir;
use crate::ids::PartitionId;
use crate::metadata::State;

/// How often a new cluster looks whether it can begin.
const POLL_INTERVAL: Duration = Duration::from_secs(5);
/// So long it waits for brokers that are not there, before partitions have fewer replicas than they had.
const BROKER_WAIT_TIMEOUT: Duration = Duration::from_secs(600);
/// Partitions that are looked for at the same time.
const MAX_CONCURRENT_LOOKUPS: usize = 16;
/// How often a read-only copy looks for a newer state: as often as one may be written.
const REFRESH_INTERVAL: Duration = Duration::from_secs(60);

/// Makes a new cluster go on with what is in its bucket, if it is to.
pub(crate) async fn restore(tiers: Arc<TieredStorage>, active_controller: Arc<ActiveController>) {
    let (started_at, mut last_error) = (active_controller.node.now().tick, String::new());
    loop {
        active_controller.node.world.clock.sleep(POLL_INTERVAL).await;
        let state = active_controller.node.state();
        let controller = state.controller();
        if !controller.awaits_restore() {
            return;
        }
        let may_wait = active_controller.node.now().tick < started_at + BROKER_WAIT_TIMEOUT;
        if !active_controller.node.leadership().is_active
            || (may_wait && !all_voters_active(&state))
        {
            // Who leads tells why nothing happens.
            tiers.set_fence(None);
            continue;
        }
        match tiers.try_restore(&active_controller, may_wait).await {
            Ok(topics) => topics.iter().for_each(log_restored_topic),
            Err(error) => {
                report_error(
                    &tiers,
                    &mut last_error,
                    format!("cannot restore the cluster: {error}"),
                );
            }
        }
    }
}

/// Makes a new cluster a read-only copy of what another one has in its bucket, if it is to be one, and follows that for
/// ever.
pub(crate) async fn run_read_only_copy(
    tiers: Arc<TieredStorage>,
    active_controller: Arc<ActiveController>,
) {
    let started_at = active_controller.node.now().tick;
    let (mut is_started, mut last_error, mut last_applied) = (false, String::new(), (0, 0));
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
        if !state.image.is_read_only_copy() && !controller.awaits_restore() {
            // Others may not have heard yet that it is one.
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
        match tiers.refresh_copy(&active_controller, &mut last_applied).await {
            Ok(()) => {
                tiers.set_fence(None);
                last_error.clear();
            }
            Err(error) => {
                report_error(
                    &tiers,
                    &mut last_error,
                    format!("cannot refresh the read-only copy from the bucket: {error}"),
                );
            }
        }
    }
}

/// Has everybody who asks know why, and the log once.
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

/// The id that a new cluster is to have, if it goes on with an earlier one.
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
    /// Goes on with what is there, if it can; says what has come back, or in words why nothing has.
    async fn try_restore(
        self: &Arc<Self>,
        active_controller: &ActiveController,
        may_wait: bool,
    ) -> Result<Vec<RestoredTopic>, String> {
        let snapshot = self.newest_snapshot(&active_controller.node).await?.image;
        let missing = {
            let state = active_controller.node.state();
            let controller = state.controller();
            controller.brokers_missing(&snapshot)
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
        // The former owner may have written until now.
        let image = self.newest_snapshot(&active_controller.node).await?.image;
        let tiers = self.newest_pointers(&image).await.map_err(|error| error.to_string())?;
        let source = RestoreSource { image, manifest_pointers: tiers };
        let result = active_controller
            .control
            .decide(move |controller| controller.restore(&source, incarnation))
            .await;
        result.map_err(|error| error.to_string())?.map_err(|error| error.to_string())
    }

    /// Brings a read-only copy up to date; says in words why it cannot. `shown` is the life and the version of the last
    /// state: a store may list an older one after that.
    async fn refresh_copy(
        &self,
        active_controller: &ActiveController,
        last_applied: &mut (u64, u64),
    ) -> Result<(), String> {
        let State { image: source, version, .. } =
            self.newest_snapshot(&active_controller.node).await?;
        let newest = (source.incarnation().map_or(0, |incarnation| incarnation.number), version);
        if newest < *last_applied {
            return Ok(());
        }
        let result = active_controller
            .control
            .decide(move |controller| controller.sync_read_only_copy(&source))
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
        let lookups = partitions.map(|(id, known_pointer)| async move {
            let newest = self.newest_pointer(id, known_pointer).await?;
            if let (None, Some(known_pointer)) = (newest, known_pointer) {
                self.confirm_loss(image, id, &known_pointer).await?;
            }
            Ok::<_, RemoteReadError>(newest.map(|tier| ((id.topic, id.index), tier)))
        });
        let results = stream::iter(lookups).buffer_unordered(MAX_CONCURRENT_LOOKUPS);
        let results: Vec<Option<((TopicId, i32), ManifestPointer)>> = results.try_collect().await?;
        Ok(results.into_iter().flatten().collect())
    }

    /// Stops a restore at a partition that was uploaded and has no usable manifest, until the user confirms the loss.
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

    /// The pointer to the newest manifest of a partition that is whole; `known` is the one that the state had.
    pub(super) async fn newest_pointer(
        self: &Arc<Self>,
        id: PartitionId,
        known_pointer: Option<ManifestPointer>,
    ) -> Result<Option<ManifestPointer>, RemoteReadError> {
        let listed = self.list_manifests(id).await?;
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
            if let Some(known_pointer) =
                known_pointer.filter(|known_pointer| known_pointer.name() == name)
            {
                return Ok(Some(known_pointer));
            }
            let Some(manifest) = self.read_manifest(id, &name).await? else { continue };
            let (manifest, start) = (Arc::new(manifest), name.base);
            let end = manifest.end().unwrap_or(start).max(start);
            // What the state knew of was there, and who replaces it writes first.
            let from = known_pointer.map_or(start, |known_pointer| known_pointer.end).max(start);
            let from = if from <= end { from } else { start };
            if self.has_all_segments(id, &manifest, &(from..end)).await?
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
                    // What was read is written as it was.
                    crc: manifest.encode().1,
                }));
            }
        }
        Ok(None)
    }

    /// Whether the segments before an offset are there that compaction has written after the `known` manifest. One that
    /// never came to count outlives them: it is younger, and objects are removed by their age.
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
