//! Reconciliation of the Cluster resource: runs the brokers as declared and reports their
//! readiness.
//!
//! The platform decides where brokers run. This module decides how many run, with which
//! configuration, and in which order they are restarted (`roll.rs`).

use std::collections::{BTreeMap, BTreeSet};

use crds::cluster::ClusterReason;

use crate::kafka::{AdminError, Baseline, ClusterDescription, QuorumStatus};
use crate::platform::{Limits, RunningBrokers, RunningNode};

mod apply;
mod bucket_change;
mod bucket_status;
pub(crate) mod copied_volumes;
mod image_change;
mod node_loss;
mod observe;
mod plan;
pub mod render;
pub mod roll;
mod scale;
mod status;
pub(crate) mod unreplicated;
mod upgrade;

pub use apply::apply;
pub use observe::{observe, observe_state};
pub use plan::plan;
pub(crate) use status::set_or_clear;
pub use status::status;

/// The observed state of a Cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Observed {
    /// The platform's limits.
    pub limits: Limits,
    /// The brokers on the platform; `None` if none were ever created.
    pub running: Option<RunningBrokers>,
    /// The cluster ID and live brokers as the brokers report them, or the error from that request.
    pub description: Result<ClusterDescription, AdminError>,
    /// The state reported by the metadata quorum. If nodes are not pods, only the feature
    /// levels are set.
    pub kafka: Result<KafkaState, AdminError>,
    /// The bucket's health: an error if brokers cannot use it, otherwise a warning, which may be
    /// empty. `None` if there is no bucket or the brokers did not respond.
    pub bucket: Option<Result<String, String>>,
    /// The brokers' report on the bucket's content, under the same conditions.
    pub bucket_report: Option<Result<client::admin::BucketReport, AdminError>>,
}

/// Cluster state reported by the metadata quorum. Most of it is read only if nodes are pods.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KafkaState {
    /// The registered nodes, the voters and the disruption lease.
    pub quorum: QuorumStatus,
    /// The cluster-wide dynamic configuration.
    pub dynamic_config: BTreeMap<String, String>,
    /// The topic with the highest replication factor, and that factor. Read only while a scale-down
    /// has not started to drain all its nodes.
    pub most_replicated_topic: Option<(String, i32)>,
    /// Whether a new broker waits for a rebalance that has not been requested.
    pub is_balance_due: bool,
    /// Whether a partition has records in the bucket. Read only until the bucket is known to be in use.
    pub has_tiered_records: Option<bool>,
    /// The newest feature level that all brokers support, if it is not finalized yet.
    pub pending_feature_level: Option<i16>,
    /// Whether the cluster has the feature levels from which a rolling upgrade starts.
    pub baseline: Baseline,
}

/// The message of `ClusterNotFound`, for a resource of any kind that refers to the Cluster `key`.
pub(crate) fn not_found(key: &crds::Key) -> String {
    format!("{key} does not exist; hint: create it, or correct spec.clusterRef")
}

/// The availability of a Cluster, as seen by the reconcilers of its Topics and ConsumerGroups.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ClusterState {
    /// The Cluster does not exist or is being deleted.
    NotFound,
    /// The dependent resource is not allowed to use the Cluster.
    Denied(crate::tenancy::Denial),
    /// The brokers are not responding, for the given reason.
    NotReady(String),
    /// The brokers are responding.
    Ready {
        /// The cluster ID.
        id: String,
        /// The IDs of the live brokers.
        brokers: Vec<i32>,
    },
}

/// The steps to execute for a Cluster, and the parts of its spec that are rejected.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Plan {
    /// The steps, in execution order.
    pub steps: Vec<Step>,
    /// The parts of the spec that will not be applied.
    pub rejections: Vec<Rejection>,
    /// A status message about the rolling restart or scaling in progress, if any.
    pub progress: Option<String>,
}

/// One idempotent step.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// Run this number of brokers with the declared configuration.
    RunBrokers(i32),
    /// Stop the brokers. Their data is kept unless `storage.onDelete` says otherwise.
    StopBrokers,
    /// Remove the finalizer, so that the resource can be deleted.
    RemoveFinalizer,
    /// Reject a configuration with which brokers would not start, before any object is rendered
    /// from it.
    ValidateConfig(BTreeMap<String, String>),
    /// Set or delete cluster-wide dynamic settings.
    AlterDynamicConfig(BTreeMap<String, Option<String>>),
    /// Set the storage limit of the node with this ID, in bytes, after its volume was expanded.
    SetStorageLimit(i32, i64),
    /// Drain the first set of nodes and remove them from the quorum. The second set is the voters
    /// after the scale-down.
    Drain(BTreeSet<i32>, BTreeSet<i32>),
    /// Add these nodes as voters, because they will not request it themselves. A failure does not
    /// block later steps.
    AddVoters(BTreeSet<i32>),
    /// Permanently remove the pod of a drained node.
    RemoveNode(RunningNode),
    /// Replace a node's volume if it is local to a lost Kubernetes node and other brokers have all
    /// of its data.
    ReplaceVolume(RunningNode),
    /// Delete the volume of the removed node with this ID, if `storage.onScaleDown` is `Delete`.
    RemoveVolume(i32),
    /// Unregister a removed node, given its ID and broker epoch.
    Unregister(i32, i64),
    /// Cancel the drain of the node with this ID.
    CancelDrain(i32),
    /// Balance replicas and leaders across the brokers.
    Balance,
    /// Run the restart check for a node, only to report why it cannot be stopped.
    CheckRestart(i32),
    /// Continue only if other brokers have all the data on this node's volume, which will be
    /// deleted with its pod.
    CheckDataLoss(i32),
    /// Continue only if Kubernetes would admit the pod that replaces this node's.
    CheckReplacement(RunningNode),
    /// Acquire or renew the disruption lease for a node.
    AcquireLease(i32),
    /// Delete a node's pod, so that its StatefulSet recreates it.
    Restart(RunningNode),
    /// Release the disruption lease for a node, so that another node can be disrupted.
    ReleaseLease(i32),
    /// Finalize this feature level, which completes an upgrade.
    Finalize(i16),
}

/// A part of the spec that cannot be applied.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rejection {
    /// The condition reason.
    pub reason: ClusterReason,
    /// The condition message, with a hint.
    pub message: String,
}

impl Rejection {
    /// Whether a new image waits for the brokers' feature levels, which change without a change of any resource.
    pub(crate) fn holds_upgrade(&self) -> bool {
        matches!(self.reason, ClusterReason::UpgradeRefused | ClusterReason::FeatureLevelsUnknown)
    }
}

/// The result of [`apply()`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Outcome {
    /// The steps that succeeded.
    pub applied: Vec<Step>,
    /// The reason why the next step failed.
    pub failure: Option<Rejection>,
    /// The reason why no node can be disrupted now. The next reconcile retries.
    pub blocked: Option<String>,
    /// A message about an unfinished drain, such as the number of replicas that remain.
    pub drain_progress: Option<String>,
}
