//! Reconciliation of the Topic resource: creates, expands, reconfigures and deletes one Kafka
//! topic.
//!
//! | Module | Responsibility |
//! | --- | --- |
//! | `changes.rs` | Detects which topics need a reconcile |
//! | `observe.rs` | Reads the topic, its configuration, its cluster and its limits |
//! | `kept.rs` | Finds a deleted topic of the same name, and reports it or brings it back |
//! | `plan.rs` | Computes the steps and rejections; pure |
//! | `apply.rs` | Executes the steps in order |
//! | `status.rs` | Computes the status; pure |
//! | `../topic_settings.rs` | Maps the spec's fields to topic settings; pure |

use std::collections::BTreeMap;

use client::admin::{ConfigEntry, NewTopic};

use crate::cluster::ClusterState;
use crate::kafka::{AdminError, TopicDescription};

mod apply;
mod changes;
mod kept;
mod observe;
mod plan;
mod status;

pub use crate::topic_settings::{Rejection, settings};
pub use apply::apply;
pub(crate) use changes::TopicChanges;
pub use kept::KeptTopic;
pub use observe::observe;
pub use plan::plan;
pub(crate) use status::before_adoption;
pub use status::status;

/// The observed state of a topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Observed {
    /// The availability of the Topic's Cluster.
    pub cluster: ClusterState,
    /// The topic, if it exists.
    pub topic: Option<TopicDescription>,
    /// The topic's configuration; empty if it does not exist.
    pub config: BTreeMap<String, ConfigEntry>,
    /// The number of partitions that are being reassigned. Read only if the replication factor
    /// differs from the spec.
    pub reassigning: i32,
    /// The namespace limit that the declared size would exceed, as a message.
    pub over_limit: Option<String>,
    /// Why the brokers would not create the topic. Asked only before the status records `creating`.
    pub refusal: Option<Rejection>,
    /// A deleted topic of the same name whose records can come back.
    pub kept: Option<KeptTopic>,
    /// Whether the Cluster declares a schema registry.
    pub has_registry: bool,
}

impl Observed {
    /// Returns a state in which only the Cluster's availability is known.
    fn from_cluster(cluster: ClusterState) -> Self {
        let config = BTreeMap::new();
        Self {
            cluster,
            topic: None,
            config,
            reassigning: 0,
            over_limit: None,
            refusal: None,
            kept: None,
            has_registry: false,
        }
    }

    /// Returns the state for brokers that stopped responding during the observation.
    pub(crate) fn unreachable(error: &AdminError) -> Self {
        Self::from_cluster(ClusterState::NotReady(error.to_string()))
    }
}

/// The steps to execute for a Topic, and the parts of its spec that are rejected.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Plan {
    /// The steps, in execution order.
    pub steps: Vec<Step>,
    /// The parts of the spec that will not be applied.
    pub rejections: Vec<Rejection>,
}

/// One idempotent step.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// Create the topic.
    Create(NewTopic),
    /// Bring a deleted topic back.
    Undelete {
        /// The ID of the deleted topic.
        topic_id: client::Uuid,
        /// Whether it replaces an empty topic.
        may_swap: bool,
    },
    /// Add partitions to the topic.
    AddPartitions {
        /// The new partition count.
        to: i32,
    },
    /// Start changing the replication factor.
    SetReplicas {
        /// The new replication factor.
        to: i32,
    },
    /// Change the configuration atomically: `Some` sets, `None` restores the default.
    SetConfig(BTreeMap<String, Option<String>>),
    /// Delete the topic by ID, so that another topic with the same name is not affected.
    Delete {
        /// The topic ID.
        topic_id: String,
    },
    /// Remove the finalizer, so that the resource can be deleted.
    RemoveFinalizer,
}

/// The result of [`apply`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Outcome {
    /// The steps that succeeded.
    pub applied: Vec<Step>,
    /// Whether the topic may have been created although the request failed.
    pub may_have_created: bool,
    /// Whether an earlier reconcile sent the creation, but could not record the topic.
    pub created_earlier: bool,
    /// The reason why the next step failed.
    pub failure: Option<Rejection>,
}
