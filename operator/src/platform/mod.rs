//! What differs between Kubernetes and a laptop, and nothing else.
//!
//! On Kubernetes ([`crate::kubernetes`]) resources come from watches, brokers run in StatefulSets, a status is a patch. On a
//! laptop (`cli/src/up`) resources come from files, brokers run in this process, a status is a line on
//! the screen and a file in the data directory. The planners do not know which.

use std::rc::Rc;
use std::time::Duration;

use crds::cluster::ListenerStatus;
use crds::{Cluster, Key, Resource};

use crate::kafka::{Admin, AdminError};
use crate::security::SecurityPlatform;

mod resources;

pub(crate) use resources::ResourceMap;
pub use resources::Resources;

pub use crate::platform_error::{PlatformError, PlatformFuture};

/// Where resources come from, where brokers run, and where a status goes. What is about single nodes is asked only where
/// they are pods ([`Running::nodes`]).
pub trait Platform {
    /// How far this place can go.
    fn limits(&self) -> Limits;

    /// Secrets and certificates, if the platform has them.
    fn security(&self) -> Option<&dyn SecurityPlatform> {
        None
    }

    /// Whether [`Self::resources`] includes those of this namespace.
    fn watches(&self, _namespace: &str) -> bool {
        true
    }

    /// All resources, as they are declared now, with the status that was written last. Those being
    /// deleted carry a `deletionTimestamp`. A resource that is not listed is left alone: what vanished
    /// from a file is not deleted. `metadata.generation` grows with each change of the spec, and the
    /// status outlives a restart: it holds the id of the topic that is ours, and when a reset was seen.
    fn resources(&self) -> Rc<Resources>;

    /// The brokers of `cluster` as they run now; `None` if none were ever asked for.
    fn brokers(&self, cluster: &Cluster) -> Option<RunningBrokers>;

    /// Makes so many brokers of `cluster` run as it declares, as far as that can be had without a restart of
    /// those that run ([`RunningNode::is_outdated`]) or, on a laptop, with one. Settings are checked before anything is
    /// stopped. May be repeated.
    fn run_brokers<'a>(&'a self, cluster: &'a Cluster, count: i32) -> PlatformFuture<'a, ()>;

    /// Stops the brokers of `cluster`. What they stored stays, unless the Cluster says otherwise. May be repeated.
    fn stop_brokers<'a>(&'a self, cluster: &'a Cluster) -> PlatformFuture<'a, ()>;

    /// Looks up why a node is not running, if [`Self::brokers`] cannot tell.
    fn diagnose<'a>(
        &'a self,
        _: &'a Cluster,
        _: &'a RunningBrokers,
    ) -> PlatformFuture<'a, Option<BrokerFailure>> {
        Box::pin(std::future::ready(Ok(None)))
    }

    /// Why the pod that would replace this node's would be rejected, if so.
    fn check_replacement<'a>(
        &'a self,
        _: &'a Cluster,
        _: &'a RunningNode,
    ) -> PlatformFuture<'a, Option<String>> {
        Box::pin(std::future::ready(Ok(None)))
    }

    /// Ends one node of `cluster`, so that it comes back as declared. It may only be asked for while nobody is disturbed
    /// by that, or with the lease for it ([`crate::cluster::roll`]). Another pod of the same name is left alone.
    fn restart_node<'a>(&'a self, _: &'a Cluster, _: &'a RunningNode) -> PlatformFuture<'a, ()> {
        no_op()
    }

    /// Gives a node whose machine is lost an empty volume on another one, if its own is a part of that machine; else does
    /// nothing.
    fn replace_volume<'a>(&'a self, _: &'a Cluster, _: &'a RunningNode) -> PlatformFuture<'a, ()> {
        no_op()
    }

    /// Removes the volume of a node that was taken away, if the Cluster says so. The quorum has said that nothing is on it.
    fn remove_volume<'a>(&'a self, _: &'a Cluster, _: i32) -> PlatformFuture<'a, ()> {
        no_op()
    }

    /// Stops a node for good, which holds nothing any more. It is the last of its make, or the first.
    fn remove_node<'a>(&'a self, _: &'a Cluster, _: &'a RunningNode) -> PlatformFuture<'a, ()> {
        no_op()
    }

    /// The id that the brokers of `cluster` have, as far as it is known before they are asked: whoever answers with
    /// another one at one of their addresses is somebody else.
    fn cluster_id(&self, cluster: &Cluster) -> Option<String> {
        cluster.status.as_ref().and_then(|status| status.cluster_id.clone())
    }

    /// The way to the brokers of `cluster`.
    ///
    /// # Errors
    /// [`AdminError::Unreachable`] if no broker can be asked at present.
    fn admin(&self, cluster: &Key) -> Result<Rc<dyn Admin>, AdminError>;

    /// Makes sure that a resource is not gone before [`Self::release`]: what its deletion asks for is done first. May
    /// be repeated. There is nothing to do where a resource goes only when it is released.
    fn ensure_finalizer<'a>(&'a self, _: &'a Resource) -> PlatformFuture<'a, ()> {
        no_op()
    }

    /// Whether a Cluster is there, and nobody has deleted it. It is asked anew, before something is deleted that would
    /// outlive it: [`Self::resources`] may be a moment old.
    fn cluster_exists<'a>(&'a self, _: &'a Key) -> PlatformFuture<'a, bool> {
        Box::pin(std::future::ready(Ok(true)))
    }

    /// Writes the status that `resource` carries.
    fn write_status<'a>(&'a self, resource: &'a Resource) -> PlatformFuture<'a, ()>;

    /// Lets a resource that is being deleted go: everything that its policy asked for is done.
    fn remove_finalizer<'a>(&'a self, key: &'a Key) -> PlatformFuture<'a, ()>;

    /// Tells a person what happened. Repeats are the platform's to fold.
    fn emit(&self, event: Event);

    /// Somebody begins to look at a resource; for who counts. It may be given up without an end, with its Cluster.
    fn reconcile_started(&self, _: &Key) {}

    /// The look is over, and this is how it came out.
    fn reconcile_finished(&self, _: &Key, _: Requeue) {}
}

fn no_op<'a>() -> PlatformFuture<'a, ()> {
    Box::pin(std::future::ready(Ok(())))
}

/// How far a place can go.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// How many brokers it can run for one cluster.
    pub max_brokers: i32,
    /// How many resources of a cluster are looked at side by side.
    pub max_concurrent_reconciles: usize,
    /// How long a ConsumerGroup's figures may be old before they are written again. What is important
    /// (conditions, state, members) is always written at once.
    pub lag_update_interval: Duration,
    /// How often everything is looked at although nothing changed.
    pub resync_period: Duration,
}

/// The brokers of one cluster, as they run.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RunningBrokers {
    /// How many there are, or are about to be.
    pub count: i32,
    /// Whether all that can be done without a restart is done.
    pub is_synced: bool,
    /// Each of them, where they are pods.
    pub nodes: Vec<RunningNode>,
    /// The image that the platform comes with, if brokers have another one.
    pub newer_image: Option<String>,
    /// In which way their volumes are smaller than declared, if so.
    pub pending_expansion: Option<String>,
    /// Which listener is not reachable yet, while all else proceeds.
    pub pending_listener: Option<String>,
    /// Which broker lacks the rack that the spec asks for.
    pub rack_unknown: Option<String>,
    /// Why they do not run as wanted, if so.
    pub failure: Option<BrokerFailure>,
    /// Where clients connect; empty while there is nothing.
    pub listeners: Vec<ListenerStatus>,
    /// Selects the pods, where there are pods.
    pub selector: Option<String>,
}

impl RunningNode {
    /// The name of its StatefulSet.
    pub(crate) fn stateful_set(&self) -> &str {
        self.pod.rsplit_once('-').map_or("", |(set, _)| set)
    }

    /// Whether it is to be kept stopped, and is: its pod runs, so that one can look at its disk.
    pub(crate) fn is_fenced_and_stopped(&self) -> bool {
        let is_current = self.is_running && !self.is_terminating && !self.is_outdated;
        self.is_fenced && is_current && !self.is_ready
    }
}

impl RunningBrokers {
    /// The nodes of which something holds, by id.
    pub(crate) fn node_ids<'a>(
        &'a self,
        predicate: impl Fn(&RunningNode) -> bool + 'a,
    ) -> impl Iterator<Item = i32> + 'a {
        self.nodes.iter().filter(move |node| predicate(node)).map(|node| node.id)
    }

    /// How many brokers are to serve: not one that is kept stopped.
    pub(crate) fn expected_ready(&self) -> i32 {
        let stopped = self.node_ids(|node| node.is_broker && node.is_fenced_and_stopped()).count();
        self.count - i32::try_from(stopped).unwrap_or(0)
    }
}

/// One node that is a pod.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RunningNode {
    /// Its id in Kafka's words.
    pub id: i32,
    /// The name of its pod.
    pub pod: String,
    /// Which pod of this name it is; nothing while there is none.
    pub uid: Option<String>,
    /// Whether it serves: Services lead to it.
    pub is_ready: bool,
    /// Whether its process runs. Who takes away one that does not disturbs nobody.
    pub is_running: bool,
    /// Whether it was told to go.
    pub is_terminating: bool,
    /// Whether it is to be kept stopped, with its pod and its volume there.
    pub is_fenced: bool,
    /// Whether it runs with what was declared before, and only a restart changes that.
    pub is_outdated: bool,
    /// Whether it holds partitions.
    pub is_broker: bool,
    /// The machine that its pod is on.
    pub kube_node: Option<String>,
    /// For how long its pod should have been gone, or has found no machine.
    pub stuck_for: Option<Duration>,
    /// Whether somebody has deleted its volume: it is there as long as the pod is, with all that is on it.
    pub is_losing_volume: bool,
    /// Whether fewer are declared, and it is one of those that are too many.
    pub is_leaving: bool,
    /// How many bytes it may store, by the size that its volume has.
    pub storage_limit: Option<i64>,
}

/// Why brokers do not run as wanted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum BrokerFailure {
    /// They refused a setting.
    InvalidConfig(String),
    /// What is declared cannot be had here.
    InvalidSpec(String),
    /// Fewer are wanted, and those that are to go are not empty yet.
    Draining(String),
    /// A right is missing.
    Forbidden(String),
    /// The disks of a majority of the voters are gone.
    QuorumLost(String),
    /// They are on their way, and something is worth telling: an image that is pulled, a volume that is awaited.
    Starting(String),
    /// Kubernetes refuses to create a pod or its claim.
    PodRejected(String),
    /// A claim cannot be bound.
    VolumeUnavailable(String),
    /// Anything else: a port in use, a full disk, a locked directory, a crash.
    Down(String),
}

impl BrokerFailure {
    /// Whether brokers do not run, or not for long.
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

/// Something that a person may want to know.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Event {
    /// About which resource.
    pub regarding: Key,
    /// Whether a person should look.
    pub is_warning: bool,
    /// In one word, of the kind's closed set of reasons.
    pub reason: String,
    /// In a sentence.
    pub message: String,
}

/// How a resource came out of a look at it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Requeue {
    /// As declared, or refused until something changes.
    Settled,
    /// On its way.
    Soon,
    /// A step failed, or the brokers do not answer.
    Retry,
}

impl Requeue {
    /// How metrics name it.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Settled => "settled",
            Self::Soon => "soon",
            Self::Retry => "retry",
        }
    }
}
