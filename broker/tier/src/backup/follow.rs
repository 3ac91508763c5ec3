//! Follows the bucket's owner, in a cluster that only reads the bucket.
//!
//! A read-only copy serves the data in the owner's newest snapshot. A clone has its own metadata,
//! and only replaces its manifest pointers. Both look for a newer snapshot every minute. Objects that
//! it no longer references stay in the bucket for longer than that.

use std::sync::Arc;
use std::time::Duration;

use broker_base::metadata::State;
use broker_cluster::controller::ActiveController;
use broker_cluster::node::Node;
use engine::metadata::{ClusterIncarnation, Image};

use super::{BROKER_WAIT_TIMEOUT, Backup, POLL_INTERVAL, all_voters_active};
use crate::owner::snapshots::SnapshotError;

/// How often to check for a newer snapshot. Equal to the upload interval.
const REFRESH_INTERVAL: Duration = Duration::from_secs(60);

/// Makes a new cluster a read-only copy of another cluster's bucket, if so configured, and keeps
/// refreshing it.
pub(crate) async fn run_read_only_copy(backup: &Backup, active_controller: &Arc<ActiveController>) {
    let started_at = active_controller.node.now().tick;
    let (mut is_started, mut last_applied) = (false, None);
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
            backup.owner.set_fence(None);
            continue;
        }
        match backup.refresh_copy(active_controller, &mut last_applied).await {
            Ok(()) => {
                backup.owner.set_fence(None);
            }
            Err(error) => {
                backup.report_error(format!(
                    "cannot refresh the read-only copy from the bucket: {error}"
                ));
            }
        }
    }
}

/// Keeps the manifest pointers of a clone usable. Returns if the cluster is not one.
pub(crate) async fn follow_original(backup: &Backup, active_controller: &ActiveController) {
    let node = &active_controller.node;
    let (mut original, mut read_at, mut last_error) = (None, Duration::ZERO, None);
    let mut followed_version = None;
    loop {
        node.world.clock.sleep(POLL_INTERVAL / 5).await;
        if !node.leadership().is_active {
            continue;
        }
        if !node.state().image.is_clone() {
            return;
        }
        if node.world.clock.tick() >= read_at {
            let result = backup.read_original(node).await;
            let error = result.as_ref().err().cloned();
            if error != last_error
                && let Some(error) = &error
            {
                tracing::warn!(%error, "cannot follow the original cluster's manifests in the bucket");
            }
            let delay = if error.is_some() { POLL_INTERVAL } else { REFRESH_INTERVAL };
            read_at = node.world.clock.tick() + delay;
            last_error = error;
            if let Ok(Some(image)) = result {
                original = Some(Arc::new(image));
                followed_version = None;
            }
        }
        // A partition's election shows how far its pointer may advance.
        let version = Some(node.state().version);
        if let Some(original) = original.clone()
            && version != followed_version
        {
            let control = &active_controller.control;
            let followed = control.decide(move |it| it.incarnations().follow_original(&original));
            if followed.await.is_ok() {
                followed_version = version;
            }
        }
    }
}

impl Backup {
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

    /// Returns the metadata in the newest snapshot of the bucket's owner.
    async fn read_original(&self, node: &Node) -> Result<Option<Image>, SnapshotError> {
        let Some(owner) = self.owner.read_owner().await? else { return Ok(None) };
        let snapshot = self.owner.snapshots.select_snapshot(node, Some(&owner)).await?;
        snapshot.map(|snapshot| Ok(snapshot.to_state(node)?.image)).transpose()
    }
}
