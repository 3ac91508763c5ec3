//! The operator's interface to the brokers, in plain data types.
//!
//! `admin_client.rs` implements [`Admin`] with Kafka requests, and the tests implement it with a
//! model. Every mutating method is idempotent: it states what it expects (a topic ID, a target
//! count, a token), so a retry after a lost response is safe.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::future::Future;
use std::ops::Range;
use std::pin::Pin;

pub use client::admin::protection::{Change, Claim, Object, Ownership};
pub use client::admin::{
    BrokerDetails, ChangedTopics, DrainMode, ImpactKind, JobCounts, LeaseDescription,
    RestartCheckResult, RestartImpact, ShareOffset,
};

mod admin_client;
pub mod scale_down;
mod voters;

/// The future that [`Admin`] methods return. Boxing is acceptable, because the operator sends only
/// a few requests per second.
pub type AdminFuture<'a, T> = Pin<Box<dyn Future<Output = Result<T, AdminError>> + 'a>>;

/// The administrative requests that the operator sends to one cluster.
pub trait Admin {
    /// Returns the cluster ID and the live brokers. Fails with [`RejectionKind::QuorumLost`] if a
    /// majority of the voters have lost their disks.
    fn describe_cluster(&self) -> AdminFuture<'_, ClusterDescription>;

    /// Returns the registered nodes, the voters and the disruption lease.
    fn quorum_status(&self) -> AdminFuture<'_, QuorumStatus>;

    /// Acquires or renews the disruption lease for a broker. Fails with
    /// [`RejectionKind::DisruptionDenied`] if another holder has the lease or the restart check
    /// fails.
    fn acquire_lease(&self, broker: i32) -> AdminFuture<'_, ()>;

    /// Releases the disruption lease. Succeeds if the operator no longer holds it.
    fn release_lease(&self, broker: i32) -> AdminFuture<'_, ()>;

    /// Returns the impact of stopping a broker now.
    fn restart_check(&self, broker: i32) -> AdminFuture<'_, RestartCheckResult>;

    /// Drains the `leaving` brokers, and removes them as voters once they are empty and all
    /// `new_voters` have joined the quorum. Returns a progress message, or `None` once they can be
    /// stopped.
    fn drain(
        &self,
        leaving: BTreeSet<i32>,
        new_voters: BTreeSet<i32>,
    ) -> AdminFuture<'_, Option<String>>;

    /// Adds brokers as voters, one at a time. A voter whose disk was replaced is removed
    /// first. Succeeds if each broker is a voter or is unavailable.
    fn add_voters(&self, brokers: BTreeSet<i32>) -> AdminFuture<'_, ()>;

    /// Cancels a broker's drain.
    fn cancel_drain(&self, broker: i32) -> AdminFuture<'_, ()>;

    /// Unregisters a stopped, empty broker that has this broker epoch. Succeeds if it is not
    /// registered.
    fn unregister(&self, broker: i32, epoch: i64) -> AdminFuture<'_, ()>;

    /// Returns the non-internal topic with the highest replication factor, and that factor after
    /// ongoing reassignments.
    fn most_replicated_topic(&self) -> AdminFuture<'_, Option<(String, i32)>>;

    /// Returns an error message if brokers cannot use the bucket, and otherwise a warning, which
    /// may be empty.
    fn bucket_health(&self) -> AdminFuture<'_, Result<String, String>>;

    /// Returns the failing objects in the bucket, and whether a restore from it would work.
    fn bucket_report(&self) -> AdminFuture<'_, client::admin::BucketReport>;

    /// Returns the number of replica and leader moves that would balance the cluster; 0 while a
    /// rebalance is running.
    fn imbalance(&self) -> AdminFuture<'_, usize>;

    /// Starts a rebalance of replicas and leaders in the background.
    fn balance(&self) -> AdminFuture<'_, ()>;

    /// Returns the newest feature level that all registered brokers support, if it is not finalized
    /// yet.
    fn pending_feature_level(&self) -> AdminFuture<'_, Option<i16>>;

    /// Finalizes a feature level. Succeeds if it is already finalized.
    fn finalize(&self, level: i16) -> AdminFuture<'_, ()>;

    /// Returns the cluster-wide dynamic configuration, without defaults.
    fn dynamic_config(&self) -> AdminFuture<'_, BTreeMap<String, String>>;

    /// Changes the cluster-wide dynamic configuration atomically: `Some` sets, `None` deletes.
    fn alter_dynamic_config(
        &self,
        changes: BTreeMap<String, Option<String>>,
    ) -> AdminFuture<'_, ()>;

    /// Sets a broker's storage limit, in bytes across all its logs.
    fn set_storage_limit(&self, broker: i32, bytes: i64) -> AdminFuture<'_, ()>;

    /// Fails with [`RejectionKind::InvalidConfig`] if brokers would not start with these settings.
    /// Changes nothing.
    fn validate_broker_config(&self, settings: BTreeMap<String, String>) -> AdminFuture<'_, ()>;

    /// Returns the topics that have changed since a metadata version. Version 0 means all topics.
    fn changed_topics(&self, since: i64) -> AdminFuture<'_, ChangedTopics>;

    /// Describes the topics in `names` that exist.
    fn describe_topics(
        &self,
        names: BTreeSet<String>,
    ) -> AdminFuture<'_, BTreeMap<String, TopicDescription>>;

    /// Returns the sizes of all topics whose names `filter` accepts.
    fn topic_sizes<'a>(
        &'a self,
        filter: &'a dyn Fn(&str) -> bool,
    ) -> AdminFuture<'a, BTreeMap<String, TopicSize>>;

    /// Returns the configuration of `topic`, including broker defaults.
    fn topic_config(&self, topic: String) -> AdminFuture<'_, BTreeMap<String, Setting>>;

    /// Creates a topic. Fails with [`RejectionKind::TopicExists`] if it exists.
    fn create_topic(&self, topic: NewTopic) -> AdminFuture<'_, ()>;

    /// Fails if creating the topic would, and changes nothing.
    fn validate_topic(&self, topic: NewTopic) -> AdminFuture<'_, ()>;

    /// Increases the partition count of `topic` to `total`.
    fn create_partitions(&self, topic: String, total: i32) -> AdminFuture<'_, ()>;

    /// Returns the number of partitions of `topic` that are being reassigned.
    fn reassigning_partitions(&self, topic: String) -> AdminFuture<'_, i32>;

    /// Starts changing the replication factor of `topic`. Fails with
    /// [`RejectionKind::InvalidReplicas`] if there are too few brokers. Succeeds if the topic
    /// already has that factor.
    fn set_replicas(&self, topic: String, replicas: i32) -> AdminFuture<'_, ()>;

    /// Changes the configuration of `topic` atomically (IncrementalAlterConfigs): `Some` sets,
    /// `None` restores the default.
    fn alter_topic_config(
        &self,
        topic: String,
        changes: BTreeMap<String, Option<String>>,
    ) -> AdminFuture<'_, ()>;

    /// Deletes the topic with this ID. Succeeds if it does not exist.
    fn delete_topic(&self, topic_id: String) -> AdminFuture<'_, ()>;

    /// Returns who declares what, or `None` if the brokers are too old to record that.
    fn owners(&self) -> AdminFuture<'_, Option<BTreeMap<Object, Ownership>>>;

    /// Records and releases owners. Returns the refusal of each claim, if it has one.
    fn alter_owners(&self, claims: Vec<Claim>) -> AdminFuture<'_, Vec<Option<String>>>;

    /// Returns why the brokers would refuse a change by the resource that is being reconciled.
    fn refusal(&self, object: Object, change: Change) -> AdminFuture<'_, Option<String>>;

    /// Whether a subject has a version, even a soft-deleted one.
    fn has_subject(&self, subject: String) -> AdminFuture<'_, bool>;

    /// Returns the former name and the size of each deleted topic.
    fn kept_topics(&self) -> AdminFuture<'_, Vec<(String, TopicSize)>>;

    /// Whether the topic with this ID was deleted and has returned.
    fn was_undeleted(&self, topic_id: String) -> AdminFuture<'_, bool>;

    /// Describes the group, if it exists.
    fn describe_group(&self, group: String) -> AdminFuture<'_, Option<GroupDescription>>;

    /// Returns the group's committed offsets; empty if the group does not exist.
    fn committed_offsets(&self, group: String) -> AdminFuture<'_, BTreeMap<Partition, i64>>;

    /// Returns the start offsets, lags and jobs of a share group.
    fn share_group_offsets(
        &self,
        group: String,
    ) -> AdminFuture<'_, BTreeMap<Partition, ShareOffset>>;

    /// Creates a share group unless it exists, and sets those start offsets that it lacks.
    fn create_share_group(
        &self,
        group: String,
        starts: BTreeMap<Partition, i64>,
    ) -> AdminFuture<'_, ()>;

    /// Returns the settings that a group overrides. The group need not exist.
    fn group_config(&self, group: String) -> AdminFuture<'_, BTreeMap<String, String>>;

    /// Changes settings of a group atomically: `Some` sets, `None` restores the default.
    fn alter_group_config(
        &self,
        group: String,
        changes: BTreeMap<String, Option<String>>,
    ) -> AdminFuture<'_, ()>;

    /// Returns the offset of each partition at `at`. Partitions that do not exist are omitted.
    fn offsets(
        &self,
        at: OffsetAt,
        partitions: BTreeSet<Partition>,
    ) -> AdminFuture<'_, BTreeMap<Partition, i64>>;

    /// Returns the timestamp of the first record at or after each offset, in milliseconds since the
    /// Unix epoch. Partitions without such a record are omitted.
    fn timestamps(
        &self,
        partitions: BTreeMap<Partition, i64>,
    ) -> AdminFuture<'_, BTreeMap<Partition, i64>>;

    /// Returns the partitions whose unread offsets hold only transaction markers.
    fn marker_only_partitions(
        &self,
        unread: BTreeMap<Partition, Range<i64>>,
    ) -> AdminFuture<'_, BTreeSet<Partition>>;

    /// Resets committed offsets, exactly once per token (private API key 10000). A repeated token
    /// returns the original result. Fails with [`RejectionKind::GroupNotEmpty`] if the group has
    /// members and `fence` is false.
    fn reset_group_offsets(&self, reset: GroupReset) -> AdminFuture<'_, ResetResult>;

    /// Returns the result of the reset with this token, if it was executed and is still in the
    /// group's reset history.
    fn find_group_reset(
        &self,
        group: String,
        token: String,
    ) -> AdminFuture<'_, Option<ResetResult>>;

    /// Deletes the group and its offsets. Succeeds if it does not exist, and fails with
    /// [`RejectionKind::GroupNotEmpty`] if it has members.
    fn delete_group(&self, group: String) -> AdminFuture<'_, ()>;
}

/// A topic name and partition index.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Partition {
    /// The topic name.
    pub topic: String,
    /// The partition index, starting at 0.
    pub index: i32,
}

impl Partition {
    /// Returns partition `index` of `topic`.
    pub fn new(topic: impl Into<String>, index: i32) -> Self {
        Self { topic: topic.into(), index }
    }
}

impl fmt::Display for Partition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.topic, self.index)
    }
}

/// A cluster's ID and live brokers.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClusterDescription {
    /// The cluster ID that the brokers report.
    pub cluster_id: String,
    /// The node IDs of the registered, unfenced brokers.
    pub brokers: Vec<i32>,
}

/// The state of the nodes, as recorded by the metadata quorum.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct QuorumStatus {
    /// The registered nodes.
    pub brokers: Vec<BrokerDetails>,
    /// The IDs of the voters, including those whose disk has since been replaced.
    pub voters: BTreeSet<i32>,
    /// The disruption lease, if it is held.
    pub lease: Option<LeaseDescription>,
}

impl QuorumStatus {
    /// Returns the node with this ID, if it is registered.
    pub fn broker(&self, id: i32) -> Option<&BrokerDetails> {
        self.brokers.iter().find(|broker| broker.id == id)
    }

    /// Returns the node for which the operator holds the disruption lease, if any.
    pub fn leased_broker(&self) -> Option<i32> {
        self.lease.as_ref().filter(|lease| lease.holder == LEASE_HOLDER).map(|lease| lease.broker)
    }
}

/// The name under which the operator holds the disruption lease. All replicas share it, because
/// only the leader acts.
pub const LEASE_HOLDER: &str = "klamm-operator";

/// A topic's usage, as counted against its namespace's limits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TopicSize {
    /// The number of partitions.
    pub partitions: i32,
    /// The `retention.bytes` in effect; `None` if it is unlimited.
    pub retention_bytes: Option<i64>,
}

/// The ID and size of a topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TopicDescription {
    /// The topic ID, in Kafka's text form.
    pub id: String,
    /// The number of partitions.
    pub partitions: i32,
    /// The smallest replica count of any partition.
    pub replicas: i32,
    /// The largest replica count. During a reassignment, both the adding and the removing replicas
    /// count.
    pub max_replicas: i32,
}

/// The value of a topic setting.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Setting {
    /// The effective value.
    pub value: String,
    /// Whether the value is set on the topic, and not inherited from a default.
    pub is_override: bool,
    /// Whether a mirror has copied the override from its source.
    pub is_mirrored: bool,
}

/// A topic to create.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NewTopic {
    /// The topic name.
    pub name: String,
    /// The number of partitions; `None` for the brokers' default.
    pub partitions: Option<i32>,
    /// The replication factor; `None` for the brokers' default.
    pub replicas: Option<i32>,
    /// The topic's configuration.
    pub config: BTreeMap<String, String>,
}

/// The offset to look up in a log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum OffsetAt {
    /// The log start offset.
    Start,
    /// The high watermark.
    End,
    /// The start of the oldest open transaction, or else the high watermark.
    LastStable,
    /// The first record at or after this time, in milliseconds since the Unix epoch; the end offset
    /// if there is none.
    Time(i64),
}

/// The state of a group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupDescription {
    /// The group type.
    pub kind: crds::consumer_group::GroupType,
    /// The group state.
    pub state: crds::consumer_group::GroupState,
    /// The protocol type that the members use; empty if never set.
    pub protocol_type: String,
    /// The number of members.
    pub members: i32,
    /// The ID of the group coordinator.
    pub coordinator: Option<i32>,
}

/// An offset reset request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupReset {
    /// The group ID.
    pub group: String,
    /// The idempotency token that identifies the reset.
    pub token: String,
    /// Whether to remove the members first, instead of failing while there are any.
    pub fence: bool,
    /// The new committed offsets.
    pub offsets: BTreeMap<Partition, i64>,
}

/// The result of an offset reset.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ResetResult {
    /// Whether the token had already been executed, so that this request changed nothing.
    pub is_duplicate: bool,
    /// The committed offset of each partition before the reset; `None` if there was none.
    pub previous: BTreeMap<Partition, Option<i64>>,
    /// Whether a member has since committed the previous offset of some partition again.
    pub is_overwritten: bool,
}

/// The error of an admin request.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AdminError {
    /// The brokers are unreachable or timed out, or a leader or coordinator election is in
    /// progress. Retriable.
    #[error("the brokers are not responding: {0}")]
    Unreachable(String),
    /// The brokers rejected the request.
    #[error("{message}")]
    Rejected {
        /// The kind of error.
        kind: RejectionKind,
        /// The brokers' error message.
        message: String,
    },
}

impl AdminError {
    /// Returns a [`Self::Rejected`] error.
    pub fn rejected(kind: RejectionKind, message: impl Into<String>) -> Self {
        Self::Rejected { kind, message: message.into() }
    }

    /// Whether the brokers rejected the request with this kind of error.
    pub fn is(&self, expected: RejectionKind) -> bool {
        match self {
            Self::Rejected { kind, .. } => *kind == expected,
            Self::Unreachable(_) => false,
        }
    }
}

/// The broker errors that the operator distinguishes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum RejectionKind {
    /// `TOPIC_ALREADY_EXISTS`.
    TopicExists,
    /// `UNKNOWN_TOPIC_OR_PARTITION`, `UNKNOWN_TOPIC_ID`.
    UnknownTopic,
    /// `INVALID_TOPIC_EXCEPTION`.
    InvalidTopic,
    /// `INVALID_PARTITIONS`.
    InvalidPartitions,
    /// `INVALID_REPLICATION_FACTOR`.
    InvalidReplicas,
    /// `INVALID_CONFIG`, or a configuration that failed validation.
    InvalidConfig,
    /// `NON_EMPTY_GROUP`.
    GroupNotEmpty,
    /// `GROUP_ID_NOT_FOUND`.
    GroupNotFound,
    /// Another holder has the disruption lease, or the restart check failed.
    DisruptionDenied,
    /// `*_AUTHORIZATION_FAILED`.
    Forbidden,
    /// A majority of the voters have lost their disks. The cluster is unavailable until an
    /// administrator recovers it.
    QuorumLost,
    /// Any other error code.
    Other(i16),
}
