//! The abstraction over Kubernetes and the local platform of `klamm up`.
//!
//! On Kubernetes ([`crate::kubernetes`]), resources come from watches, brokers run in StatefulSets,
//! and a status is written as a patch. Locally (`cli/src/up`), resources come from files, brokers
//! run in this process, and a status is shown on the screen and stored in the data directory. The
//! planners are independent of the platform.

use std::rc::Rc;
use std::time::Duration;

use client::Admin;
use crds::cluster::{ClusterReason, ListenerStatus};
use crds::{Cluster, Key, Resource};
use error_report::ErrorReport;

use crate::kafka::AdminError;
use crate::security::SecurityPlatform;

mod connect;
mod node;
mod resources;

pub use connect::{ConnectPlatform, WorkerLayout, WorkerRevision, Workers};
pub use node::{PodState, ProcessState, RunningNode, VolumeState};
pub(crate) use resources::ResourceMap;
pub use resources::Resources;

pub use crate::platform_error::{PlatformError, PlatformFuture};

/// Provides resources, runs brokers and stores statuses. The methods for single nodes are called
/// only if nodes are pods ([`RunningBrokers::nodes`]).
pub trait Platform {
    /// How long after a resource the others of the same release may arrive and take effect.
    fn sibling_delay(&self) -> Duration {
        Duration::ZERO
    }

    /// Returns the platform's limits.
    fn limits(&self) -> Limits;

    /// Returns the interface to Secrets and certificates, if the platform has them.
    fn security(&self) -> Option<&dyn SecurityPlatform> {
        None
    }

    /// Returns the interface to Kafka Connect workers, if the platform can run them.
    fn connect(&self) -> Option<&dyn ConnectPlatform> {
        None
    }

    /// Whether [`Self::resources`] includes those of this namespace.
    fn watches(&self, _namespace: &str) -> bool {
        true
    }

    /// Returns all resources, each with its current spec and last written status.
    ///
    /// Resources that are being deleted have a `deletionTimestamp`. A resource that is not listed
    /// is left alone, so removing it from a file deletes nothing. `metadata.generation` must
    /// increase with each spec change. The status should survive a restart, because the brokers
    /// keep only a part of it.
    fn resources(&self) -> Rc<Resources>;

    /// Returns the current state of the brokers of `cluster`; `None` if none were ever created.
    fn brokers(&self, cluster: &Cluster) -> Option<RunningBrokers>;

    /// Runs `count` brokers of `cluster` as declared. On Kubernetes, this does not restart running
    /// brokers ([`RunningNode::is_outdated`]); locally, it does. The configuration is validated
    /// before anything is stopped. Idempotent.
    fn run_brokers<'a>(&'a self, cluster: &'a Cluster, count: i32) -> PlatformFuture<'a, ()>;

    /// Stops the brokers of `cluster`. Their data is kept unless `storage.onDelete` says otherwise.
    /// Idempotent.
    fn stop_brokers<'a>(&'a self, cluster: &'a Cluster) -> PlatformFuture<'a, ()>;

    /// Looks up why a node is not running, if [`Self::brokers`] cannot tell.
    fn diagnose<'a>(
        &'a self,
        _: &'a Cluster,
        _: &'a RunningBrokers,
    ) -> PlatformFuture<'a, Option<BrokerFailure>> {
        Box::pin(std::future::ready(Ok(None)))
    }

    /// Returns the reason why this node's replacement pod would be rejected, if any.
    fn check_replacement<'a>(
        &'a self,
        _: &'a Cluster,
        _: &'a RunningNode,
    ) -> PlatformFuture<'a, Option<String>> {
        Box::pin(std::future::ready(Ok(None)))
    }

    /// Deletes a node's pod, so that it is recreated from the current spec. The caller must hold
    /// the disruption lease for the node, unless the restart disrupts nothing
    /// ([`crate::cluster::roll`]). A newer pod with the same name is left alone. A volume of
    /// another class is deleted too.
    fn restart_node<'a>(&'a self, _: &'a Cluster, _: &'a RunningNode) -> PlatformFuture<'a, ()> {
        no_op()
    }

    /// Gives a node an empty volume on another Kubernetes node, if its volume is local to a lost
    /// one. Otherwise does nothing.
    fn replace_volume<'a>(&'a self, _: &'a Cluster, _: &'a RunningNode) -> PlatformFuture<'a, ()> {
        no_op()
    }

    /// Makes the volumes of a protected Cluster outlive their claims, and undoes that when the protection is lifted.
    fn protect_volumes<'a>(&'a self, _: &'a Cluster) -> PlatformFuture<'a, ()> {
        no_op()
    }

    /// Deletes the volume of a removed node, if `storage.onScaleDown` is `Delete`. The caller has
    /// confirmed with the quorum that it holds no replicas.
    fn remove_volume<'a>(&'a self, _: &'a Cluster, _: i32) -> PlatformFuture<'a, ()> {
        no_op()
    }

    /// Permanently removes a drained node, which must be the first or last of its StatefulSet.
    fn remove_node<'a>(&'a self, _: &'a Cluster, _: &'a RunningNode) -> PlatformFuture<'a, ()> {
        no_op()
    }

    /// Returns the expected cluster ID, if it is known without asking the brokers. A broker that
    /// responds with another ID belongs to another cluster.
    fn cluster_id(&self, cluster: &Cluster) -> Option<String> {
        cluster.status.as_ref().and_then(|status| status.cluster_id.clone())
    }

    /// Returns an admin client for the brokers of `cluster`.
    ///
    /// # Errors
    /// [`AdminError::Unreachable`] if no broker can be contacted at present.
    fn admin(&self, cluster: &Key) -> Result<Admin, AdminError>;

    /// Ensures that a resource is not removed before [`Self::remove_finalizer`], so that its
    /// deletion policy runs first. Idempotent. A platform that removes resources only in that call
    /// needs no implementation.
    fn ensure_finalizer<'a>(&'a self, _: &'a Resource) -> PlatformFuture<'a, ()> {
        no_op()
    }

    /// Whether a Cluster exists and is not being deleted. This is a live read, used before deleting
    /// anything that should outlive the Cluster, because [`Self::resources`] may be stale.
    fn cluster_exists<'a>(&'a self, _: &'a Key) -> PlatformFuture<'a, bool> {
        Box::pin(std::future::ready(Ok(true)))
    }

    /// Writes the status of `resource`.
    fn write_status<'a>(&'a self, resource: &'a Resource) -> PlatformFuture<'a, ()>;

    /// Lets the deletion of a resource complete, after its deletion policy has been executed.
    fn remove_finalizer<'a>(&'a self, key: &'a Key) -> PlatformFuture<'a, ()>;

    /// Emits an Event. The platform aggregates repeated ones.
    fn emit(&self, event: Event);

    /// Records the start of a reconcile, for metrics. If its Cluster is removed, the reconcile may
    /// be cancelled and never finish.
    fn reconcile_started(&self, _: &Key) {}

    /// Records the end of a reconcile, and its result.
    fn reconcile_finished(&self, _: &Key, _: Requeue) {}
}

fn no_op<'a>() -> PlatformFuture<'a, ()> {
    Box::pin(std::future::ready(Ok(())))
}

/// The limits and intervals of a platform.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// The maximum number of brokers per cluster.
    pub max_brokers: i32,
    /// The number of resources of one cluster that are reconciled concurrently.
    pub max_concurrent_reconciles: usize,
    /// The minimum interval between updates of a ConsumerGroup's lag statistics. Conditions, state
    /// and members are always written immediately.
    pub lag_update_interval: Duration,
    /// The interval at which resources are reconciled even without a change.
    pub resync_period: Duration,
}

/// The current state of one cluster's brokers on the platform.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RunningBrokers {
    /// The number of brokers that exist or are being created.
    pub count: i32,
    /// Whether all changes that need no restart have been applied.
    pub is_synced: bool,
    /// The nodes, if they are pods.
    pub nodes: Vec<RunningNode>,
    /// The platform's default image, if the brokers run a different one.
    pub newer_image: Option<String>,
    /// A message about volumes that are smaller than declared, if any.
    pub pending_expansion: Option<String>,
    /// A message about a volume that differs from the spec, and is left as it is.
    pub storage_difference: Option<(ClusterReason, String)>,
    /// The bucket in the pods' configuration.
    pub bucket: Option<String>,
    /// A message about a listener that is not reachable yet. It does not block other changes.
    pub pending_listener: Option<String>,
    /// A message about a broker that lacks the rack that the spec asks for.
    pub rack_unknown: Option<String>,
    /// The state of the console, if it should run in pods.
    pub console: Option<ConsoleState>,
    /// The reason why the brokers do not run as desired, if any.
    pub failure: Option<BrokerFailure>,
    /// The bootstrap address of each listener; empty until there are any.
    pub listeners: Vec<ListenerStatus>,
    /// The label selector of the pods, if nodes are pods.
    pub selector: Option<String>,
}

/// The state of a console's pods.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ConsoleState {
    /// All are up to date and ready.
    Available,
    /// Some are not ready yet.
    Starting,
    /// One cannot run, for this reason.
    Down(String),
}

impl RunningBrokers {
    /// Returns the IDs of the nodes that match `predicate`.
    pub(crate) fn node_ids<'a>(
        &'a self,
        predicate: impl Fn(&RunningNode) -> bool + 'a,
    ) -> impl Iterator<Item = i32> + 'a {
        self.nodes.iter().filter(move |node| predicate(node)).map(|node| node.id)
    }

    /// Returns the number of brokers that should be ready, which excludes a fenced and stopped one.
    pub(crate) fn expected_ready(&self) -> i32 {
        let stopped = self.node_ids(|node| node.is_broker && node.is_fenced_and_stopped()).count();
        self.count - i32::try_from(stopped).unwrap_or(0)
    }
}

/// The kind of error that ends a broker's process. In a pod, the broker writes it to its log for the operator.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BrokerExit {
    /// A setting, or something that a setting names, cannot be used.
    InvalidConfig,
    /// The volume, the data on it or a thread has failed.
    Failed,
}

impl BrokerExit {
    /// Returns the line in the log. Operators and brokers of different versions must agree on it.
    pub fn log_line(self) -> &'static str {
        match self {
            Self::InvalidConfig => "exit reason: InvalidConfig",
            Self::Failed => "exit reason: Failed",
        }
    }
}

/// The reason why brokers do not run as desired.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum BrokerFailure {
    /// The brokers rejected a setting.
    InvalidConfig(String),
    /// This platform cannot satisfy the spec.
    InvalidSpec(String),
    /// A scale-down is waiting for nodes to be drained.
    Draining(String),
    /// A permission is missing.
    Forbidden(String),
    /// A majority of the voters have lost their disks.
    QuorumLost(String),
    /// The brokers are starting, and are waiting for something such as an image pull or a volume.
    Starting(String),
    /// Kubernetes refuses to create a pod or its claim.
    PodRejected(String),
    /// A claim cannot be bound.
    VolumeUnavailable(String),
    /// Any other failure, such as a port in use, a full disk, a locked directory or a crash. `klamm up` exits
    /// with it.
    Down(ErrorReport),
}

impl BrokerFailure {
    /// Whether the failure means that brokers are down or keep crashing.
    pub(crate) fn is_down(&self) -> bool {
        match self {
            Self::Draining(_) | Self::Starting(_) | Self::Forbidden(_) | Self::InvalidSpec(_) => {
                false
            }
            Self::InvalidConfig(_)
            | Self::QuorumLost(_)
            | Self::Down(_)
            | Self::PodRejected(_)
            | Self::VolumeUnavailable(_) => true,
        }
    }
}

/// An Event about a resource.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Event {
    /// The resource that the Event is about.
    pub regarding: Key,
    /// Whether the Event's type is `Warning` instead of `Normal`.
    pub is_warning: bool,
    /// The reason, from the fixed set of reasons of the resource's kind.
    pub reason: String,
    /// The human-readable message.
    pub message: String,
}

/// The result of a reconcile, which determines when the resource is requeued.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Requeue {
    /// The resource matches its spec, or is rejected until something changes.
    Settled,
    /// A change is in progress.
    Soon,
    /// A step failed, or the brokers are not responding.
    Retry,
}

impl Requeue {
    /// Returns the value of the `result` metric label.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Settled => "settled",
            Self::Soon => "soon",
            Self::Retry => "retry",
        }
    }
}
