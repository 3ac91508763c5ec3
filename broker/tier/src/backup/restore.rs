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

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use broker_base::data_dir;
use broker_base::ids::PartitionId;
use broker_cluster::controller::ActiveController;
use engine::TopicId;
use engine::metadata::{Image, RestoreSource, RestoredTopic};
use engine::tier::{ManifestPointer, partition_prefix};
use error_report::hinted;
use futures_util::{StreamExt, TryStreamExt, stream};
use world::Bucket;
use world::bucket::BucketError;

use super::{
    BROKER_WAIT_TIMEOUT, Backup, MAX_CONCURRENT_LOOKUPS, POLL_INTERVAL, all_voters_active,
};
use crate::keys::key;
use crate::owner;
use crate::read::RemoteReadError;

/// Restores a new cluster from its bucket, if it awaits a restore.
pub(crate) async fn restore(backup: &Backup, active_controller: &Arc<ActiveController>) {
    let started_at = active_controller.node.now().tick;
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
            backup.owner.set_fence(None);
            continue;
        }
        match backup.try_restore(active_controller, may_wait).await {
            Ok(topics) => {
                // The snapshot also shows that this incarnation has been the owner. The restore check repeats it.
                let _ = backup
                    .upload_snapshot(&active_controller.node, &active_controller.node.state())
                    .await;
                topics.iter().for_each(log_restored_topic);
            }
            Err(error) => {
                backup.report_error(format!("cannot restore the cluster: {error}"));
            }
        }
    }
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
pub async fn cluster_id_to_restore(
    world: &world::World,
    data_dir: &Path,
    bucket: Option<&dyn Bucket>,
) -> Result<Option<String>, BucketError> {
    match bucket {
        Some(bucket) if data_dir::is_new(&*world.disk, data_dir) => {
            owner::cluster_id(bucket).await.map(Some)
        }
        _ => Ok(None),
    }
}

impl Backup {
    /// Attempts the restore. Returns the restored topics, or an error message.
    async fn try_restore(
        &self,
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
        let incarnation =
            self.owner.take_over(&active_controller.node, snapshot.incarnation()).await;
        let incarnation = incarnation.map_err(|error| error.to_string())?;
        // Read the snapshot again: the previous owner may have written until the takeover.
        let image = read_image().await?;
        let pointers = self.newest_pointers(&image).await.map_err(|error| error.to_string())?;
        let source = RestoreSource { image, manifest_pointers: pointers };
        let result = active_controller
            .control
            .decide(move |controller| controller.incarnations().restore(&source, incarnation))
            .await;
        result.map_err(|error| error.to_string())?.map_err(|error| error.to_string())
    }

    async fn newest_pointers(
        &self,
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
        let other_history_end_ms = self.owner.snapshots.other_history_end_ms().await?;
        let lookups = partitions.map(|(id, known_pointer)| async move {
            let mut newest =
                self.recovery.newest_pointer(id, known_pointer, other_history_end_ms).await?;
            if let Some(known_pointer) = known_pointer
                && newest.is_none_or(|it| it.end < known_pointer.end)
            {
                newest = self.recovery.replace_lost_manifest(id, known_pointer, newest).await?;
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
            Err(BucketError::NotFound(_)) => Err(BucketError::Refused(hinted(
                format!(
                    "{topic}-{} was uploaded up to offset {} but has no usable manifest",
                    id.index, known_pointer.end
                ),
                format!(
                    "restore the object {}, or create an object named {marker} to restore the \
                     partition empty and delete its remaining objects (both names are relative \
                     to klamm.tier.bucket)",
                    key(id, &known_pointer.name())
                ),
            ))),
            result => result.map(drop),
        }
    }
}
