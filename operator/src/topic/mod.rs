//! The Topic: creates, grows, corrects, refuses and deletes one Kafka topic.
//!
//! ```text
//! news.rs     whether there is a reason to look at it again
//! observe.rs  the topic, its settings, its cluster, its limits → Observed
//! plan.rs     plan(&Topic, &Observed) → Plan { steps, refusals }     pure
//! apply.rs    steps, one by one, through kafka::Admin → Outcome
//! status.rs   status(&Topic, &Observed, &Plan, &Outcome) → TopicStatus   pure
//! ```

use std::collections::BTreeMap;

use crate::cluster::ClusterState;
use crate::kafka::{AdminError, NewTopic, Setting, TopicDescription};

mod apply;
mod changes;
mod observe;
mod plan;
mod status;

pub use crate::topic_settings::{Rejection, settings};
pub use apply::apply;
pub(crate) use changes::TopicChanges;
pub use observe::observe;
pub use plan::plan;
pub use status::status;

/// What was seen.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Observed {
    /// Whether the Topic's Cluster can be asked.
    pub cluster: ClusterState,
    /// The topic, if it exists.
    pub topic: Option<TopicDescription>,
    /// Its settings; empty if it does not exist.
    pub config: BTreeMap<String, Setting>,
    /// How many of its partitions are being moved; asked only if its replicas are not as declared.
    pub reassigning: i32,
    /// Which limit of its namespace the declared size would exceed.
    pub over_limit: Option<String>,
    /// Whether the Cluster declares a schema registry.
    pub has_registry: bool,
}

impl Observed {
    /// Nothing is known besides the state of the Cluster.
    fn from_cluster(cluster: ClusterState) -> Self {
        let config = BTreeMap::new();
        Self { cluster, topic: None, config, reassigning: 0, over_limit: None, has_registry: false }
    }

    /// The brokers stopped answering half-way: nothing is known.
    pub(crate) fn unreachable(error: &AdminError) -> Self {
        Self::from_cluster(ClusterState::NotReady(error.to_string()))
    }
}

/// What to do, and what not to.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Plan {
    /// In this order.
    pub steps: Vec<Step>,
    /// What was declared and is not done.
    pub rejections: Vec<Rejection>,
}

/// One step. Each may be repeated.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// Create the topic.
    Create(NewTopic),
    /// Grow the topic.
    AddPartitions {
        /// To this many.
        to: i32,
    },
    /// Begin to give each partition more replicas, or fewer.
    SetReplicas {
        /// So many.
        to: i32,
    },
    /// Change settings, all at once: `Some` sets, `None` goes back to the default.
    SetConfig(BTreeMap<String, Option<String>>),
    /// Delete the topic with this id and no other.
    Delete {
        /// Its id.
        topic_id: String,
    },
    /// Let the resource go.
    RemoveFinalizer,
}

/// How far [`apply`] came.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Outcome {
    /// The steps that were done.
    pub applied: Vec<Step>,
    /// Whether the topic may have been created although nobody said so.
    pub may_have_created: bool,
    /// Whether an earlier pass sent the creation, but could not record the topic.
    pub created_earlier: bool,
    /// Why the next one was not.
    pub failure: Option<Rejection>,
}
