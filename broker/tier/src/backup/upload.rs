//! Writes snapshots of the cluster metadata, and removes the older ones.

use broker_base::metadata::State;
use broker_cluster::node::Node;
use wire::private::tier::DefaultRetention;
use world::bucket::{BucketError, Condition};

use super::Backup;
use super::retention::{default_retention, default_retention_of_brokers};
use crate::owner::object::Owner;
use crate::owner::snapshots::{CLEANUP_READS_MAX, PREFIX, SET_ASIDE_PREFIX, SnapshotError, encode};

/// The number of its own snapshots that a cluster keeps.
const KEPT_COUNT: usize = 2;

impl Backup {
    /// Uploads a snapshot, and returns its key.
    pub(super) async fn upload_snapshot(
        &self,
        node: &Node,
        state: &State,
    ) -> Result<String, BucketError> {
        let owner = self.owner.claim(node).await?;
        let key = format!(
            "{PREFIX}{:010}-{:020}-{}",
            owner.incarnation.number,
            state.version,
            self.requests.new_id()
        );
        let mut redacted = state.clone();
        redacted.image.remove_credentials();
        let protections = node.security.protections(!state.settings.broker.is_controller_only());
        let object = encode(
            &node.cluster_id,
            owner.incarnation,
            &protections,
            self.retention_to_store(node, &owner, state).await?,
            &redacted.to_snapshot(),
        );
        self.requests.put(key.clone(), object, Condition::None).await?;
        if let Err(error) = self.clean_snapshots(node, &owner, &key).await {
            tracing::debug!(%error, "cannot remove old metadata snapshots; will retry");
        }
        Ok(key)
    }

    /// While no broker answers, the previous snapshot's defaults still hold.
    async fn retention_to_store(
        &self,
        node: &Node,
        owner: &Owner,
        state: &State,
    ) -> Result<DefaultRetention, BucketError> {
        if let Some(node) = self.requests.node.as_ref()
            && let Some(retention) = default_retention_of_brokers(node, state).await
        {
            return Ok(retention);
        }
        let previous = match self.owner.snapshots.select_snapshot(node, Some(owner)).await {
            Ok(previous) => previous.and_then(|it| it.retention()),
            Err(SnapshotError::Bucket(error @ BucketError::Unavailable(_))) => return Err(error),
            // No restore could use that snapshot, and waiting for it would prevent a new one.
            Err(_) => None,
        };
        Ok(previous.unwrap_or_else(|| default_retention(state)))
    }

    /// Deletes the owner's old snapshots, and sets those of other histories aside.
    async fn clean_snapshots(
        &self,
        node: &Node,
        owner: &Owner,
        new_key: &str,
    ) -> Result<(), BucketError> {
        let keys = self.requests.list_all(PREFIX).await?;
        let mut own_count = 0;
        let mut obsolete = Vec::new();
        let mut foreign = Vec::new();
        for key in keys.into_iter().rev().take(CLEANUP_READS_MAX) {
            match self.owner.snapshots.read_snapshot(node, &key).await {
                Ok(snapshot) if snapshot.belongs_to(owner) => own_count += 1,
                Ok(_) => {
                    foreign.push(key);
                    continue;
                }
                Err(SnapshotError::Corrupt) if own_count >= KEPT_COUNT => own_count += 1,
                Err(_) => continue,
            }
            if own_count > KEPT_COUNT && key != new_key {
                obsolete.push(key);
            }
        }
        if !foreign.is_empty() {
            // They may be those of a cluster that has just taken the bucket over.
            self.owner.claim(node).await?;
        }
        for key in foreign {
            let moved_to =
                key.replacen(PREFIX, &format!("{SET_ASIDE_PREFIX}{}/", owner.since_ms), 1);
            let object = self.requests.get(key.clone()).await?;
            self.requests.put(moved_to.clone(), object.bytes, Condition::None).await?;
            tracing::warn!(
                key,
                moved_to,
                "set aside a metadata snapshot of the bucket's previous owner"
            );
            obsolete.push(key);
        }
        Ok(self.requests.delete(obsolete).await?)
    }
}
