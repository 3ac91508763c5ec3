//! After a recovery, takes back what the previous incarnation's last snapshot has beyond the
//! recovered metadata: uploaded topics and partitions, and longer retention.
//!
//! It runs before the new incarnation's first snapshot, which shows that it is done. The leaders of
//! known partitions find their newer manifests themselves.

use std::collections::BTreeMap;

use broker_base::ids::PartitionId;
use broker_cluster::controller::ActiveController;
use engine::metadata::{Image, RestoreSource};
use futures_util::{StreamExt, TryStreamExt, stream};
use world::bucket::BucketError;

use super::{BROKER_WAIT_TIMEOUT, Backup, MAX_CONCURRENT_LOOKUPS};
use crate::keys::millis;
use crate::owner::object::Owner;
use crate::owner::snapshots::SnapshotError;
use crate::read::RemoteReadError;

impl Backup {
    /// Takes back what `owner` has lost, unless that is done.
    ///
    /// # Errors
    /// Fails if it has to be tried again. Only an outage of the bucket causes that for long.
    pub(super) async fn take_back(
        &self,
        active_controller: &ActiveController,
        owner: &Owner,
    ) -> Result<(), SnapshotError> {
        let waits_until_ms = owner.since_ms.saturating_add(millis(BROKER_WAIT_TIMEOUT));
        let may_wait = self.requests.clock.wall_ms() < waits_until_ms;
        match self.try_take_back(active_controller, owner, may_wait).await {
            Err(error @ SnapshotError::Bucket(BucketError::Unavailable(_))) => Err(error),
            Err(error) if !may_wait => {
                tracing::error!(%error, "cannot take back topics from the bucket; their objects stay there");
                Ok(())
            }
            result => result,
        }
    }

    async fn try_take_back(
        &self,
        active_controller: &ActiveController,
        owner: &Owner,
        may_wait: bool,
    ) -> Result<(), SnapshotError> {
        let node = &active_controller.node;
        let snapshot = self.owner.snapshots.select_snapshot(node, Some(owner)).await?;
        let Some(snapshot) = snapshot.filter(|it| it.incarnation() != Some(owner.incarnation))
        else {
            return Ok(());
        };
        let source =
            self.forgotten(active_controller, snapshot.to_state(node)?.image, may_wait).await?;
        let taken = active_controller
            .control
            .decide(move |controller| controller.incarnations().take_back(&source));
        let taken =
            taken.await.map_err(|error| BucketError::Unavailable(error.to_string().into()))?;
        for topic in taken.map_err(|error| SnapshotError::Unusable(error.to_string()))? {
            tracing::warn!(%topic, "took back a topic, or its partitions or retention, from the bucket");
        }
        Ok(())
    }

    /// Returns `previous` with the newest manifests of the partitions that this cluster lacks.
    async fn forgotten(
        &self,
        active_controller: &ActiveController,
        previous: Image,
        may_wait: bool,
    ) -> Result<RestoreSource, SnapshotError> {
        let (forgotten, missing) = {
            let state = active_controller.node.state();
            let controller = state.controller();
            let incarnations = controller.incarnations();
            (incarnations.forgotten_partitions(&previous), incarnations.brokers_missing(&previous))
        };
        if !forgotten.is_empty() && missing > 0 && may_wait {
            return Err(SnapshotError::Unusable(format!(
                "the bucket has topics that the recovery has lost, and {missing} more brokers are \
                 needed for their replication factor; hint: start them, or the topics return with \
                 fewer replicas {} minutes after the recovery",
                BROKER_WAIT_TIMEOUT.as_secs() / 60
            )));
        }
        let other_history_end_ms = self.owner.snapshots.other_history_end_ms().await?;
        let lookup = async |((topic, index), known)| {
            let id = PartitionId { topic, index };
            let newest = self.recovery.newest_pointer(id, known, other_history_end_ms).await?;
            Ok::<_, RemoteReadError>(newest.or(known).map(|pointer| ((topic, index), pointer)))
        };
        let found = stream::iter(forgotten).map(&lookup).buffer_unordered(MAX_CONCURRENT_LOOKUPS);
        let found: Vec<_> = found.try_collect().await.map_err(|error| match error {
            RemoteReadError::Bucket(error) => error,
            error => BucketError::Unavailable(error.to_string().into()),
        })?;
        let manifest_pointers: BTreeMap<_, _> = found.into_iter().flatten().collect();
        Ok(RestoreSource { image: previous, manifest_pointers })
    }
}
