//! The Cluster: makes brokers run as declared, and says whether they serve.
//!
//! Where the brokers run is the platform's: this room decides how many, with which settings, and which of them is
//! restarted when (`roll.rs`).

use std::collections::{BTreeMap, BTreeSet};

use crds::cluster::ClusterReason;

use crate::kafka::{AdminError, ClusterDescription, QuorumStatus};
use crate::platform::{Limits, RunningBrokers, RunningNode};

mod apply;
mod node_loss;
mod observe;
mod plan;
pub mod render;
pub mod roll;
mod scale;
mod status;
mod upgrade;

pub use apply::apply;
pub use observe::{observe, observe_state};
pub use plan::plan;
pub use status::status;

/// What was seen.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Observed {
    /// How far the place can go.
    pub limits: Limits,
    /// The brokers as they run, if any were ever asked for.
    pub running: Option<RunningBrokers>,
    /// What the brokers say of themselves, or why they say nothing.
    pub description: Result<ClusterDescription, AdminError>,
    /// How each node stands; nothing where nodes are no pods.
    pub kafka: Result<KafkaState, AdminError>,
    /// Why the bucket does not do what brokers ask of it, or what is to be said although it does, if anything is.
    /// Nothing while there is none, or they do not say.
    pub bucket: Option<Result<String, String>>,
}

/// What the quorum knows, most of it of nodes that are pods.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KafkaState {
    /// How each stands, and who may disturb one.
    pub quorum: QuorumStatus,
    /// The settings that all were given while they run.
    pub dynamic_config: BTreeMap<String, String>,
    /// The topic with the most replicas, if nodes are to go and have not begun to.
    pub most_replicated_topic: Option<(String, i32)>,
    /// How many moves would give equal shares, if a node holds nothing.
    pub imbalance: usize,
    /// The feature level that all brokers have as their newest, if it is not final yet.
    pub pending_level: Option<i16>,
}

/// Whether a Cluster can be asked, for the rooms of its Topics and ConsumerGroups.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ClusterState {
    /// There is no such Cluster, or it is being deleted.
    NotFound,
    /// The resource may not act on it.
    Denied(crate::tenancy::Denial),
    /// Its brokers do not answer.
    NotReady(String),
    /// Its brokers answer.
    Ready {
        /// The cluster's id.
        id: String,
        /// The ids of those that serve.
        brokers: Vec<i32>,
    },
}

/// What to do, and what not to.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Plan {
    /// In this order.
    pub steps: Vec<Step>,
    /// What was declared and is not done.
    pub rejections: Vec<Rejection>,
    /// What becomes of nodes that are outdated, too many or new, for people; nothing if none is.
    pub progress: Option<String>,
}

/// One step. Each may be repeated.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// Make so many brokers run, as declared.
    RunBrokers(i32),
    /// Stop the brokers; what they stored stays, unless the Cluster says otherwise.
    StopBrokers,
    /// Let the resource go.
    RemoveFinalizer,
    /// Refuse settings with which brokers would not start, before anything is made from them.
    ValidateConfig(BTreeMap<String, String>),
    /// Give settings to brokers that run, or take them away.
    AlterDynamicConfig(BTreeMap<String, Option<String>>),
    /// Let a node, by its id, store so many bytes: its volume has grown.
    SetStorageLimit(i32, i64),
    /// Have nodes give away what they hold, and their votes; the second ones are to vote then.
    Drain(BTreeSet<i32>, BTreeSet<i32>),
    /// Give nodes, by their ids, the votes that they are to have and do not ask for. One that gets none holds up nobody.
    AddVoters(BTreeSet<i32>),
    /// Stop a node that is empty, for good.
    RemoveNode(RunningNode),
    /// Give a node another volume, if its own is a part of a machine that is lost and others have all that was on it.
    ReplaceVolume(RunningNode),
    /// Remove the volume of a node that was taken away, by its id, if the Cluster says so.
    RemoveVolume(i32),
    /// Forget a node that was taken away, by its id and registration.
    Unregister(i32, i64),
    /// Have a node that was being emptied go on.
    CancelDrain(i32),
    /// Have nodes get equal shares.
    Balance,
    /// Find out for people what would follow if a node went now.
    CheckRestart(i32),
    /// Go on only if others have all that a node has on its volume: that goes with its pod.
    CheckDataLoss(i32),
    /// Continue only if Kubernetes would admit the pod that replaces this node's.
    CheckReplacement(RunningNode),
    /// Take the disruption lease for a node, or let it run anew.
    AcquireLease(i32),
    /// End a node's pod, so that it is made anew.
    Restart(RunningNode),
    /// The node is back: somebody else may be disturbed.
    ReleaseLease(i32),
    /// Let brokers write what needs this feature level: the end of an upgrade.
    Finalize(i16),
}

/// Something that was declared and is not done.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rejection {
    /// In one word.
    pub reason: ClusterReason,
    /// In a sentence, with a hint.
    pub message: String,
}

/// How far [`apply()`] came.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Outcome {
    /// The steps that were done.
    pub applied: Vec<Step>,
    /// Why the next one was not.
    pub failure: Option<Rejection>,
    /// Why no node may be disturbed now. It is asked again.
    pub blocked: Option<String>,
    /// What nodes still hold that are to go.
    pub drain_progress: Option<String>,
}
