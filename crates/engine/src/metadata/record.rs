//! The records of the metadata log, which cover every change to the cluster's state.
//!
//! Their encoding is in `codec`. An unknown record kind or version is an error and is never
//! skipped, because an image that missed a record would diverge from the cluster.

use std::sync::Arc;

use wire::ownership::{Object, Ownership};
use wire::private::Scaling;

use crate::ids::{BrokerId, TopicId};
use crate::security::SecurityRecord;
use crate::tier::ManifestPointer;

use super::image::{
    Broker, Degradation, Drain, FormerMirror, Lease, Mirror, MirrorLink, NameHistory, Partition,
    ProducerIdJump,
};
use super::incarnation::ClusterIncarnation;

/// One change to the cluster metadata.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Record {
    /// Sets the cluster ID. This is the first record of a new cluster.
    Cluster {
        /// The ID, as 22 characters of URL-safe base64.
        cluster_id: Arc<str>,
    },
    /// Sets or removes an ACL, a SCRAM credential or a quota.
    Security(SecurityRecord),
    /// Finalizes a feature level (KIP-584). Level 0 removes the feature.
    Feature {
        /// The feature name, such as `klamm.metadata.version`.
        name: Arc<str>,
        /// The finalized level.
        level: i16,
    },
    /// Registers a broker, or replaces its registration.
    RegisterBroker {
        id: BrokerId,
        /// The complete registration.
        broker: Broker,
    },
    /// Sets a broker's fencing, shutdown and cordon state. The record always has all three.
    ChangeBroker {
        id: BrokerId,
        /// The broker epoch. The record is ignored if the broker has another one.
        epoch: i64,
        /// Whether the broker is fenced.
        fenced: bool,
        /// Whether the broker is in controlled shutdown.
        in_controlled_shutdown: bool,
        /// Whether the broker is excluded from new replica assignments.
        cordoned: bool,
    },
    /// Removes a broker's registration.
    UnregisterBroker {
        id: BrokerId,
        /// The broker epoch. The record is ignored if the broker has another one.
        epoch: i64,
    },
    /// Starts, changes or cancels a broker's drain.
    Drain {
        id: BrokerId,
        /// The kind of drain, or `None` to cancel it.
        drain: Option<Drain>,
    },
    /// Records that a broker is being added or removed, or that this has ended.
    Scaling {
        id: BrokerId,
        /// What is still to happen to it.
        scaling: Option<Scaling>,
    },
    /// Marks a node as degraded, or as healthy again.
    Degraded {
        /// The node ID.
        id: BrokerId,
        /// Its state, or `None` if it has returned.
        degradation: Option<Degradation>,
    },
    /// Sets or clears the cluster's disruption lease.
    Lease {
        /// The lease, or `None` to clear it.
        lease: Option<Lease>,
    },
    /// Sets or clears the request to run the balancer until the cluster is balanced.
    Balance {
        /// Whether balancing is requested.
        is_requested: bool,
    },
    /// Reserves all broker epochs up to `last`, including those of unregistered brokers.
    BrokerEpochs {
        /// The highest epoch that has been used.
        last: i64,
    },
    /// Creates a topic without partitions.
    Topic {
        id: TopicId,
        /// The topic name.
        name: Arc<str>,
    },
    /// Creates or changes a partition. The record always has its complete state.
    Partition {
        topic_id: TopicId,
        /// The partition index. A new partition must have the topic's next index.
        index: i32,
        /// The partition's state.
        partition: Partition,
    },
    /// Deletes a topic with its partitions and settings.
    RemoveTopic { id: TopicId },
    /// Changes a topic's name, and whether it is deleted. Its settings follow.
    RenameTopic {
        id: TopicId,
        /// The new name. The record is ignored if another topic has it.
        name: Arc<str>,
        /// The complete history.
        history: Option<Arc<NameHistory>>,
    },
    /// Sets or removes the owner of a topic, group, subject or user.
    Owner {
        object: Object,
        /// Its complete state.
        ownership: Option<Arc<Ownership>>,
    },
    /// Has no effect. No release has written it, and [`Self::Owner`] takes its place.
    ClaimTopic {
        topic_id: TopicId,
        /// `namespace/name/uid` of a `Topic` resource, or `None` to release the claim.
        owner: Option<Arc<str>>,
    },
    /// Sets or removes one configuration override.
    Config {
        /// The resource that the setting belongs to.
        resource: Resource,
        /// The setting's name.
        key: Arc<str>,
        /// The value; `None` removes the override.
        value: Option<Arc<str>>,
    },
    /// Reserves all producer IDs below `next`.
    ProducerIds {
        /// The first ID of the next block.
        next: i64,
    },
    /// Updates the pointer to a partition's manifest, which lists its segments in the bucket.
    ManifestPointer {
        topic_id: TopicId,
        /// The partition index.
        index: i32,
        pointer: ManifestPointer,
    },
    /// Starts a new cluster incarnation (the generation of the cluster that owns the remote storage
    /// bucket), or clears it so that the cluster no longer owns a bucket.
    ClusterIncarnation {
        /// See [`Image::incarnation`](super::Image::incarnation).
        incarnation: Option<ClusterIncarnation>,
    },
    /// Records whether a deleted topic still has objects in the bucket.
    PendingRemoteDeletion {
        /// The ID of the deleted topic.
        topic_id: TopicId,
        /// Whether objects remain to be deleted.
        is_pending: bool,
    },
    /// Creates, changes or removes a mirror.
    Mirror {
        /// The mirror's name.
        name: Arc<str>,
        /// Its complete state, or `None` to remove it.
        mirror: Option<Arc<Mirror>>,
    },
    /// Sets or removes a topic's link to its mirror.
    MirrorLink {
        topic_id: TopicId,
        /// The complete link.
        link: Option<Arc<MirrorLink>>,
    },
    /// Sets or removes what the promoted mirrors from a source have left.
    FormerMirror {
        /// The source's cluster ID.
        source: Arc<str>,
        /// The complete state.
        former: Option<Arc<FormerMirror>>,
    },
    /// Records the jump of the producer IDs before the first mirror.
    ProducerIdJump(ProducerIdJump),
}

/// The part of the metadata that a record changes.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Subject {
    /// The cluster as a whole.
    Cluster,
    Broker(BrokerId),
    /// A topic or one of its partitions.
    Topic(TopicId),
    /// The settings of a resource.
    Settings(Resource),
}

impl Record {
    /// Returns the part of the metadata that the record changes, or `None` if the change concerns
    /// only the brokers themselves.
    pub fn subject(&self) -> Option<Subject> {
        match self {
            Self::Cluster { .. }
            | Self::Feature { .. }
            | Self::Lease { .. }
            | Self::Balance { .. } => Some(Subject::Cluster),
            Self::RegisterBroker { id, .. }
            | Self::ChangeBroker { id, .. }
            | Self::UnregisterBroker { id, .. }
            | Self::Degraded { id, .. }
            | Self::Drain { id, .. } => Some(Subject::Broker(*id)),
            Self::Topic { id, .. } | Self::RemoveTopic { id } | Self::RenameTopic { id, .. } => {
                Some(Subject::Topic(*id))
            }
            Self::Partition { topic_id, .. } | Self::ClaimTopic { topic_id, .. } => {
                Some(Subject::Topic(*topic_id))
            }
            Self::Config { resource: Resource::GroupAuthors(_), .. } => None,
            Self::Config { resource, .. } => Some(Subject::Settings(resource.clone())),
            Self::BrokerEpochs { .. }
            | Self::Scaling { .. }
            | Self::ProducerIds { .. }
            | Self::ManifestPointer { .. }
            | Self::PendingRemoteDeletion { .. }
            | Self::Security(_)
            | Self::Owner { .. }
            | Self::Mirror { .. }
            | Self::MirrorLink { .. }
            | Self::FormerMirror { .. }
            | Self::ProducerIdJump(_)
            | Self::ClusterIncarnation { .. } => None,
        }
    }
}

/// An entity that has settings (Kafka's `ConfigResource`).
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Resource {
    /// A topic, by name.
    Topic(Arc<str>),
    Broker(BrokerId),
    /// The cluster-wide broker defaults, which requests address as the broker resource named `""`.
    AllBrokers,
    /// A group, by ID.
    Group(Arc<str>),
    /// A client metrics subscription, by name.
    ClientMetrics(Arc<str>),
    /// The principals that set a group's dead-letter configs, by group ID. Only the controller
    /// writes this resource, and no request can name it.
    GroupAuthors(Arc<str>),
}

/// The reason a type and a name do not identify a [`Resource`].
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ResourceError {
    /// The metadata holds no settings of this type.
    #[error("unsupported config resource type {0}")]
    Type(i8),
    /// The name of a broker resource is not a broker ID.
    #[error("a broker resource name must be a node id, or empty for all brokers: {0:?}")]
    BrokerName(String),
    #[error("the resource name must not be empty")]
    Unnamed,
}

impl Resource {
    /// Kafka's resource type for topics.
    pub const TOPIC: i8 = 2;
    /// Kafka's resource type for brokers.
    pub const BROKER: i8 = 4;
    /// Kafka's resource type for a broker's loggers, which are not stored.
    pub const BROKER_LOGGER: i8 = 8;
    /// Kafka's resource type for client metrics subscriptions.
    pub const CLIENT_METRICS: i8 = 16;
    /// Kafka's resource type for groups.
    pub const GROUP: i8 = 32;

    /// Parses the resource type and name from a request.
    pub fn parse(code: i8, name: &str) -> Result<Self, ResourceError> {
        match code {
            Self::TOPIC | Self::GROUP | Self::CLIENT_METRICS if name.is_empty() => {
                Err(ResourceError::Unnamed)
            }
            Self::TOPIC => Ok(Self::Topic(name.into())),
            Self::GROUP => Ok(Self::Group(name.into())),
            Self::CLIENT_METRICS => Ok(Self::ClientMetrics(name.into())),
            Self::BROKER if name.is_empty() => Ok(Self::AllBrokers),
            Self::BROKER => match name.parse() {
                Ok(id) if id >= 0 => Ok(Self::Broker(BrokerId(id))),
                _ => Err(ResourceError::BrokerName(name.to_owned())),
            },
            other => Err(ResourceError::Type(other)),
        }
    }

    /// Returns the resource type for a response.
    pub fn code(&self) -> i8 {
        match self {
            Self::Topic(_) => Self::TOPIC,
            Self::Broker(_) | Self::AllBrokers => Self::BROKER,
            Self::Group(_) | Self::GroupAuthors(_) => Self::GROUP,
            Self::ClientMetrics(_) => Self::CLIENT_METRICS,
        }
    }

    /// Returns the resource name for a response.
    pub fn name(&self) -> String {
        match self {
            Self::Topic(name)
            | Self::Group(name)
            | Self::ClientMetrics(name)
            | Self::GroupAuthors(name) => name.to_string(),
            Self::Broker(id) => id.to_string(),
            Self::AllBrokers => String::new(),
        }
    }
}
