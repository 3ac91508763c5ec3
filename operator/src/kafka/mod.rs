//! The port to the brokers: what the operator asks of them, in plain data.
//!
//! `over_client.rs` implements [`Admin`] with Kafka requests, the tests with a model. Every method that changes
//! something may be repeated: it names what it expects (a topic's id, a target count, a token), so that
//! a second try after a lost answer does no harm.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::future::Future;
use std::ops::Range;
use std::pin::Pin;

pub use client::admin::{
    BrokerDetails, ChangedTopics, DrainMode, ImpactKind, LeaseDescription, RestartCheckResult,
    RestartImpact, ShareOffset,
};

mod admin_client;
pub mod scale_down;
mod voters;

/// What [`Admin`] gives back. A boxed future per request is fine here: the operator makes a few per
/// second.
pub type AdminFuture<'a, T> = Pin<Box<dyn Future<Output = Result<T, AdminError>> + 'a>>;

/// What the operator asks of the brokers of one cluster.
pub trait Admin {
    /// Who serves. Refused with [`Refusal::QuorumLost`] if nothing is served for want of disks.
    fn describe_cluster(&self) -> AdminFuture<'_, ClusterDescription>;

    /// How each registered node stands, and who may disturb one.
    fn quorum_status(&self) -> AdminFuture<'_, QuorumStatus>;

    /// Takes the disruption lease for a broker, or lets it run anew. Refused with [`Refusal::NotNow`] while somebody else
    /// has it, or while the broker cannot be missed.
    fn acquire_lease(&self, broker: i32) -> AdminFuture<'_, ()>;

    /// Gives the lease back. `Ok` if it is not ours any more.
    fn release_lease(&self, broker: i32) -> AdminFuture<'_, ()>;

    /// What would follow if a broker went now.
    fn restart_check(&self, broker: i32) -> AdminFuture<'_, RestartCheckResult>;

    /// Has brokers give away what they hold, and takes their votes once they have and all `heirs` vote. Says what is left
    /// before they may be stopped.
    fn drain(
        &self,
        leaving: BTreeSet<i32>,
        new_voters: BTreeSet<i32>,
    ) -> AdminFuture<'_, Option<String>>;

    /// Gives brokers a vote on the metadata, one after the other. Who votes with a disk that it has no more loses that vote
    /// first. `Ok` if all vote, or are not there.
    fn add_voters(&self, brokers: BTreeSet<i32>) -> AdminFuture<'_, ()>;

    /// A broker that was being emptied stays after all.
    fn cancel_drain(&self, broker: i32) -> AdminFuture<'_, ()>;

    /// Forgets a broker that is stopped and empty, by its registration. `Ok` if there is none.
    fn unregister(&self, broker: i32, epoch: i64) -> AdminFuture<'_, ()>;

    /// The topic that people made with the most replicas, and how many those are once they are where they are being
    /// moved to.
    fn most_replicated_topic(&self) -> AdminFuture<'_, Option<(String, i32)>>;

    /// Why the bucket does not do what brokers ask of it, or what is to be said although it does, if anything is.
    fn bucket_health(&self) -> AdminFuture<'_, Result<String, String>>;

    /// How many replicas and leaders would be moved for equal shares. Nothing while that is being done.
    fn imbalance(&self) -> AdminFuture<'_, usize>;

    /// Has brokers get equal shares, by and by.
    fn balance(&self) -> AdminFuture<'_, ()>;

    /// The feature level that all registered brokers have as their newest, if it is not finalized yet.
    fn pending_level(&self) -> AdminFuture<'_, Option<i16>>;

    /// Finalizes a feature level. `Ok` if it is.
    fn finalize(&self, level: i16) -> AdminFuture<'_, ()>;

    /// The settings that all brokers were given while they run, without defaults.
    fn dynamic_config(&self) -> AdminFuture<'_, BTreeMap<String, String>>;

    /// Changes them: `Some` sets, `None` takes away. All or none.
    fn alter_dynamic_config(
        &self,
        changes: BTreeMap<String, Option<String>>,
    ) -> AdminFuture<'_, ()>;

    /// Lets a broker store so many bytes from now on, all logs together.
    fn set_storage_limit(&self, broker: i32, bytes: i64) -> AdminFuture<'_, ()>;

    /// Refused with [`Refusal::InvalidConfig`] if brokers would not start with these settings. Nothing is set.
    fn validate_broker_config(&self, settings: BTreeMap<String, String>) -> AdminFuture<'_, ()>;

    /// Which topics have changed since a version of the metadata; since 0, all have.
    fn changed_topics(&self, since: i64) -> AdminFuture<'_, ChangedTopics>;

    /// The topics among `names` that exist.
    fn describe_topics(
        &self,
        names: BTreeSet<String>,
    ) -> AdminFuture<'_, BTreeMap<String, TopicDescription>>;

    /// The sizes of all topics whose names `is_wanted` accepts.
    fn topic_sizes<'a>(
        &'a self,
        filter: &'a dyn Fn(&str) -> bool,
    ) -> AdminFuture<'a, BTreeMap<String, TopicSize>>;

    /// The settings of `topic`, those of the brokers' defaults included.
    fn topic_config(&self, topic: String) -> AdminFuture<'_, BTreeMap<String, Setting>>;

    /// Creates a topic. Refused with [`Refusal::TopicExists`] if there is one.
    fn create_topic(&self, topic: NewTopic) -> AdminFuture<'_, ()>;

    /// Grows `topic` to `to` partitions.
    fn create_partitions(&self, topic: String, total: i32) -> AdminFuture<'_, ()>;

    /// How many partitions of `topic` are being moved.
    fn reassigning_partitions(&self, topic: String) -> AdminFuture<'_, i32>;

    /// Begins to give each partition of `topic` `to` replicas. Refused with [`Refusal::InvalidReplicas`] if there are
    /// not enough brokers. `Ok` if it has them already.
    fn set_replicas(&self, topic: String, replicas: i32) -> AdminFuture<'_, ()>;

    /// Changes settings of `topic` (IncrementalAlterConfigs): `Some` sets, `None` goes back to the
    /// default. All or none.
    fn alter_topic_config(
        &self,
        topic: String,
        changes: BTreeMap<String, Option<String>>,
    ) -> AdminFuture<'_, ()>;

    /// Deletes the topic with this id. `Ok` if there is none.
    fn delete_topic(&self, topic_id: String) -> AdminFuture<'_, ()>;

    /// The group, if it exists.
    fn describe_group(&self, group: String) -> AdminFuture<'_, Option<GroupDescription>>;

    /// The group's committed offsets; empty if the group does not exist.
    fn committed_offsets(&self, group: String) -> AdminFuture<'_, BTreeMap<Partition, i64>>;

    /// The start offsets and lags of a share group.
    fn queue_offsets(&self, group: String) -> AdminFuture<'_, BTreeMap<Partition, ShareOffset>>;

    /// Creates an empty share group. `Ok` if there is one.
    fn create_queue(&self, group: String) -> AdminFuture<'_, ()>;

    /// The settings that a group overrides. It need not exist.
    fn group_config(&self, group: String) -> AdminFuture<'_, BTreeMap<String, String>>;

    /// Changes settings of a group atomically: `Some` sets, `None` restores the default.
    fn alter_group_config(
        &self,
        group: String,
        changes: BTreeMap<String, Option<String>>,
    ) -> AdminFuture<'_, ()>;

    /// The offset of each partition at `at`. A partition that does not exist is left out.
    fn offsets(
        &self,
        at: OffsetAt,
        partitions: BTreeSet<Partition>,
    ) -> AdminFuture<'_, BTreeMap<Partition, i64>>;

    /// When the first record at each offset or behind it was written, milliseconds since the Unix epoch. A partition
    /// that has none is left out.
    fn timestamps(
        &self,
        partitions: BTreeMap<Partition, i64>,
    ) -> AdminFuture<'_, BTreeMap<Partition, i64>>;

    /// The partitions whose unread offsets hold only transaction markers.
    fn marker_only_partitions(
        &self,
        unread: BTreeMap<Partition, Range<i64>>,
    ) -> AdminFuture<'_, BTreeSet<Partition>>;

    /// Moves committed offsets, exactly once per token (private key 10000). A token that was carried
    /// out before is answered with what it did then. Refused with [`Refusal::GroupNotEmpty`] if the
    /// group has members and `fence` is false.
    fn reset_group_offsets(&self, reset: GroupReset) -> AdminFuture<'_, ResetResult>;

    /// What the reset with this token did, if it was carried out and the group's journal still has it.
    fn find_group_reset(
        &self,
        group: String,
        token: String,
    ) -> AdminFuture<'_, Option<ResetResult>>;

    /// Deletes the group and its offsets. `Ok` if there is none; refused with
    /// [`Refusal::GroupNotEmpty`] if it has members.
    fn delete_group(&self, group: String) -> AdminFuture<'_, ()>;
}

/// A partition by its topic's name.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Partition {
    /// The topic's name.
    pub topic: String,
    /// The partition's index, from 0.
    pub index: i32,
}

impl Partition {
    /// Partition `index` of `topic`.
    pub fn new(topic: impl Into<String>, index: i32) -> Self {
        Self { topic: topic.into(), index }
    }
}

impl fmt::Display for Partition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.topic, self.index)
    }
}

/// Who serves.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClusterDescription {
    /// The id that the brokers gave themselves.
    pub cluster_id: String,
    /// The node ids of the brokers that are registered and not fenced.
    pub brokers: Vec<i32>,
}

/// How the nodes stand, as the quorum knows it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct QuorumStatus {
    /// Each registered node.
    pub brokers: Vec<BrokerDetails>,
    /// The ids that have a vote, be it with a disk that was replaced since.
    pub voters: BTreeSet<i32>,
    /// Who may disturb one, if anybody may.
    pub lease: Option<LeaseDescription>,
}

impl QuorumStatus {
    /// The node with this id, if it is registered.
    pub fn broker(&self, id: i32) -> Option<&BrokerDetails> {
        self.brokers.iter().find(|broker| broker.id == id)
    }

    /// The node that the operator may disturb, if it has the lease.
    pub fn leased_broker(&self) -> Option<i32> {
        self.lease.as_ref().filter(|lease| lease.holder == LEASE_HOLDER).map(|lease| lease.broker)
    }
}

/// The name under which the operator holds the disruption lease: any of several, since only one of them acts.
pub const LEASE_HOLDER: &str = "klamm-operator";

/// What a topic uses of a namespace's limits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TopicSize {
    /// The number of partitions.
    pub partitions: i32,
    /// The `retention.bytes` in effect; `None` if it is unlimited.
    pub retention_bytes: Option<i64>,
}

/// One topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TopicDescription {
    /// Its id, in Kafka's text form.
    pub id: String,
    /// How many partitions.
    pub partitions: i32,
    /// The smallest number of replicas of a partition.
    pub replicas: i32,
    /// The largest. While a partition moves, those that come and those that go both count.
    pub max_replicas: i32,
}

/// A setting's value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Setting {
    /// What holds now.
    pub value: String,
    /// Whether it was set on the topic itself, not by a default.
    pub is_override: bool,
}

/// A topic to be created.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NewTopic {
    /// Its name.
    pub name: String,
    /// How many partitions; `None` for the brokers' default.
    pub partitions: Option<i32>,
    /// How many replicas; `None` for the brokers' default.
    pub replicas: Option<i32>,
    /// Its settings.
    pub config: BTreeMap<String, String>,
}

/// Where in a log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum OffsetAt {
    /// The first record that is still there.
    Start,
    /// Behind the last record (the high watermark).
    End,
    /// The first record at or after this time, milliseconds since the Unix epoch; the end if there is
    /// none.
    Time(i64),
}

/// One group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupDescription {
    /// Its type.
    pub kind: crds::consumer_group::GroupType,
    /// What it is doing.
    pub state: crds::consumer_group::GroupState,
    /// The protocol type that the members gave; empty if never set.
    pub protocol_type: String,
    /// How many members.
    pub members: i32,
    /// The broker that coordinates it.
    pub coordinator: Option<i32>,
}

/// A reset to be carried out.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupReset {
    /// The group's id.
    pub group: String,
    /// Names the reset.
    pub token: String,
    /// Drop the members first, instead of refusing while there are any.
    pub fence: bool,
    /// The new committed offsets.
    pub offsets: BTreeMap<Partition, i64>,
}

/// What a reset did.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ResetResult {
    /// The token had been carried out before; nothing was done now.
    pub is_duplicate: bool,
    /// The committed offset of each partition before it; `None` if there was none.
    pub previous: BTreeMap<Partition, Option<i64>>,
    /// Whether a member has since committed the position of before the reset again, of some partition.
    pub is_overwritten: bool,
}

/// Why the brokers did not do what was asked.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AdminError {
    /// Nobody answers, or not in time, or a leader or coordinator is being elected: try again.
    #[error("the brokers are not responding: {0}")]
    Unreachable(String),
    /// The brokers said no.
    #[error("{message}")]
    Rejected {
        /// In one word.
        kind: RejectionKind,
        /// In the brokers' words.
        message: String,
    },
}

impl AdminError {
    /// The brokers said no, with `why` and `message`.
    pub fn rejected(kind: RejectionKind, message: impl Into<String>) -> Self {
        Self::Rejected { kind, message: message.into() }
    }

    /// Whether the brokers said no for this reason.
    pub fn is(&self, expected: RejectionKind) -> bool {
        match self {
            Self::Rejected { kind, .. } => *kind == expected,
            Self::Unreachable(_) => false,
        }
    }
}

/// Why the brokers said no, as far as the operator acts on it.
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
    /// `INVALID_CONFIG`, and `INVALID_REQUEST` about a setting.
    InvalidConfig,
    /// `NON_EMPTY_GROUP`.
    GroupNotEmpty,
    /// `GROUP_ID_NOT_FOUND`.
    GroupNotFound,
    /// Somebody else has the disruption lease, or the broker cannot be missed.
    DisruptionDenied,
    /// `*_AUTHORIZATION_FAILED`.
    Forbidden,
    /// The disks of a majority of the voters are gone: nothing is served until a person decides.
    QuorumLost,
    /// Any other code.
    Other(i16),
}
