//! Uses the bucket as a backup of the cluster. All of it runs on the active controller.
//!
//! | Module | Responsibility |
//! | --- | --- |
//! | `check` | Keeps the metadata snapshot current, and checks that a restore would work |
//! | `upload` | Writes a snapshot, and removes older ones |
//! | `restore` | Restores a new cluster, after all disks were lost |
//! | `take_back` | Adds what the bucket has beyond the metadata of a recovered cluster |
//! | `follow` | Keeps a read-only copy or a clone up to date with the bucket's owner |
//! | `retention` | The brokers' defaults for topics, which a snapshot includes |

pub(super) mod check;
pub(super) mod follow;
pub(super) mod restore;
pub(super) mod retention;
mod take_back;
mod upload;

use std::sync::Arc;
use std::time::Duration;

use broker_base::metadata::State;
use broker_cluster::node::Node;
use engine::BrokerId;

use self::check::RestoreCheck;
use super::audit::Auditor;
use super::damage::Damage;
use super::limits::Limits;
use super::owner::BucketOwner;
use super::owner::object::Owner;
use super::owner::snapshots::SnapshotError;
use super::recovery::ManifestRecovery;
use super::requests::BucketClient;

/// How often a new cluster checks whether it can start.
const POLL_INTERVAL: Duration = Duration::from_secs(5);
/// How long to wait for missing brokers before restoring partitions with fewer replicas.
const BROKER_WAIT_TIMEOUT: Duration = Duration::from_secs(600);
/// The maximum number of partitions whose manifests are looked up concurrently.
const MAX_CONCURRENT_LOOKUPS: usize = 16;

/// The cluster's backup in the bucket.
pub struct Backup {
    pub(super) requests: Arc<BucketClient>,
    pub(super) owner: Arc<BucketOwner>,
    pub(super) damage: Arc<Damage>,
    pub(super) auditor: Arc<Auditor>,
    pub(super) recovery: Arc<ManifestRecovery>,
    pub(super) limits: Limits,
    pub(super) restore_check: RestoreCheck,
}

impl Backup {
    /// Returns the state from which a restore starts, and the bucket's owner.
    async fn state_to_restore(&self, node: &Node) -> Result<(State, Option<Owner>), SnapshotError> {
        let owner = self.owner.read_owner().await?;
        if let Some(owner) = owner.as_ref().filter(|it| it.cluster_id != *node.cluster_id) {
            return Err(SnapshotError::Unusable(format!(
                "the bucket belongs to cluster {}; hint: this cluster has klamm.cluster.id={}",
                owner.cluster_id, node.cluster_id
            )));
        }
        let Some(snapshot) = self.owner.snapshots.select_snapshot(node, owner.as_ref()).await?
        else {
            let reason = "the bucket has no cluster metadata snapshot of its owner; hint: check the prefix in \
                          klamm.tier.bucket, or unset klamm.tier.restore to create a new cluster";
            return Err(SnapshotError::Unusable(reason.to_owned()));
        };
        let state = node.state();
        let is_full = !state.image.is_read_only_copy()
            && state.settings.broker.tier_restore == config::Restore::Full;
        node.security
            .check_protections(snapshot.protections(), is_full)
            .map_err(SnapshotError::Unusable)?;
        let restored = snapshot.to_state(node)?;
        if let Some(previous) = snapshot.retention()
            && is_full
        {
            retention::check_kept_by(previous, &restored).map_err(SnapshotError::Unusable)?;
        }
        Ok((restored, owner))
    }

    /// Publishes the error as the bucket's status, and logs it if it has changed.
    fn report_error(&self, error: String) {
        if let Some(error) = self.owner.set_fence(Some(error)) {
            tracing::warn!("{error}");
        }
    }
}

fn all_voters_active(state: &State) -> bool {
    let mut voters = state.settings.broker.controller_quorum_voters.iter();
    voters.all(|voter| state.image.is_active(BrokerId(voter.id)))
}
