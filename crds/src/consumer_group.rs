//! The ConsumerGroup resource, which reports a group's state and lag and records its offset resets.
//!
//! It creates a group only for `spec.queue`. Deleting the resource keeps the group, unless
//! `deletionPolicy` is `DeleteGroup`.

use kube::{CustomResource, ResourceExt};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::cluster_ref::ClusterRef;
use crate::conditions::{Condition, reasons};
use crate::duration::Span;
use crate::invisible::VISIBLE_NAME;
use crate::rules;

/// Desired state of a ConsumerGroup.
#[derive(
    Clone, Debug, Default, PartialEq, Eq, CustomResource, Serialize, Deserialize, JsonSchema,
)]
#[kube(
    group = "klamm.io",
    version = "v1alpha1",
    kind = "ConsumerGroup",
    plural = "consumergroups",
    namespaced,
    shortname = "klg",
    category = "klamm",
    status = "ConsumerGroupStatus",
    derive = "PartialEq",
    doc = "Reports the state and lag of a group, resets its offsets, and declares a queue.",
    selectable = ".spec.clusterRef.name",
    printcolumn = r#"{"name":"Cluster","type":"string","jsonPath":".spec.clusterRef.name"}"#,
    printcolumn = r#"{"name":"State","type":"string","jsonPath":".status.state"}"#,
    printcolumn = r#"{"name":"Members","type":"integer","jsonPath":".status.members"}"#,
    printcolumn = r#"{"name":"Lag","type":"integer","jsonPath":".status.lag.total"}"#,
    printcolumn = r#"{"name":"Behind","type":"date","jsonPath":".status.lag.behindSince"}"#,
    printcolumn = r#"{"name":"Uncommitted","type":"integer","jsonPath":".status.lag.uncommitted"}"#,
    printcolumn = r#"{"name":"Reset","type":"string","jsonPath":".status.lastReset.phase"}"#,
    printcolumn = r#"{"name":"Ready","type":"string","jsonPath":".status.conditions[?(@.type==\"Ready\")].status"}"#,
    printcolumn = r#"{"name":"Age","type":"date","jsonPath":".metadata.creationTimestamp"}"#,
    printcolumn = r#"{"name":"Group","type":"string","jsonPath":".spec.groupId","priority":1}"#,
    printcolumn = r#"{"name":"Type","type":"string","jsonPath":".status.type","priority":1}"#
)]
#[serde(rename_all = "camelCase")]
#[schemars(transform = rules::without_null)]
pub struct ConsumerGroupSpec {
    /// The Cluster that the group belongs to. Immutable once the group exists.
    pub cluster_ref: ClusterRef,
    /// The Kafka group id. Defaults to the resource's name. Immutable once the group exists.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 255), regex(pattern = VISIBLE_NAME))]
    pub group_id: Option<String>,
    /// Declares the group as a queue (a share group), and creates it. Omitted fields use the brokers'
    /// defaults.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub queue: Option<Queue>,
    /// Resets the group's committed offsets, once per token.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reset: Option<Reset>,
    /// Thresholds for the `LagHealthy` condition.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lag: Option<LagLimits>,
    /// What happens when this resource is deleted. `Retain` keeps the group and its offsets.
    /// `DeleteGroup` deletes them once the group has no members.
    #[serde(default)]
    pub deletion_policy: GroupDeletionPolicy,
    /// If true, the API server rejects deletion of this resource, and the operator never deletes
    /// the group. If omitted or `Inherit`, the Cluster's `deletionProtection` decides: the resource can be deleted,
    /// but a protected Cluster keeps the group. False lifts the Cluster's protection.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[serde(deserialize_with = "crate::scalar::inheritable")]
    #[schemars(schema_with = "crate::scalar::inheritable_schema")]
    pub deletion_protection: Option<bool>,
    /// If true, the operator makes no changes but still updates the status.
    #[serde(default)]
    pub paused: bool,
}

/// The delivery settings of a queue.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Queue {
    /// The topics with the queue's jobs. The start in each is fixed before the queue is `Ready`. In
    /// other topics, it is fixed when the first worker fetches. Removing a topic keeps its offsets.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 128), inner(length(min = 1, max = 249), regex(pattern = r"^[a-zA-Z0-9._-]+$")), extend("x-kubernetes-list-type" = "set"))]
    pub topics: Vec<String>,
    /// The wait between delivery attempts. By default, there is none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub retry: Option<Retry>,
    /// The age at which a job is first delivered, for example `30m`; at most `365d`. The topics need
    /// the setting `message.timestamp.type: LogAppendTime`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub delay: Option<Span>,
    /// If true, no jobs are delivered. Workers can finish those that they have.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub paused: Option<bool>,
    /// An older name of `paused`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub suspended: Option<bool>,
    /// How long a worker may hold a record before it is redelivered, for example `45s`. By default,
    /// brokers allow `15s` to `12h`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lock_duration: Option<Span>,
    /// The maximum number of delivery attempts for a record. By default, brokers allow up to 10.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 2, max = 25))]
    pub delivery_limit: Option<i32>,
    /// The topic that receives copies of rejected and undeliverable records. Its name must start with
    /// `dlq.` by default, and it needs the setting `errors.deadletterqueue.group.enable: "true"`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 249), regex(pattern = r"^[a-zA-Z0-9._-]+$"))]
    pub dead_letter_topic: Option<String>,
    /// Where the queue starts in a partition that it has not read yet. Defaults to `Latest`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub start_from: Option<Position>,
}

/// The wait between delivery attempts.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Retry {
    /// The wait after the first failed attempt, for example `5s`. It doubles with each further one.
    pub after: Span,
    /// The longest wait. The default and the limit are `15m`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max: Option<Span>,
}

/// The jobs of a queue. `lag.behindSince` is the time of the oldest unfinished one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Jobs {
    /// Jobs that are due, and that no worker has taken.
    pub ready: i64,
    /// Jobs that a worker has locked.
    pub running: i64,
    /// Jobs that wait for a retry, for their delay, or for the queue to be resumed.
    pub waiting: i64,
    /// All jobs that workers have accepted.
    pub accepted: i64,
    /// All jobs that were sent to the dead-letter topic, including those that were redriven.
    pub dead: i64,
    /// All jobs that failed without a dead-letter topic.
    pub discarded: i64,
    /// All jobs that were removed from their topic before they were finished.
    pub expired: i64,
}

/// A reset of the group's committed offsets, applied once per token.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Reset {
    /// An arbitrary string that identifies the reset. A token runs at most once, even on a standby or in
    /// a recreated resource. Changing any other field of the reset requires a new token.
    #[schemars(length(min = 1, max = 64))]
    pub token: String,
    /// Target of the reset. Set exactly one field.
    pub to: ResetTo,
    /// Topics to reset. Defaults to all topics for which the group has committed offsets.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 128), extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["name"]))]
    pub topics: Vec<ResetTopic>,
    /// What to do if the group has members. `Wait`: wait until they leave or `deadline` passes.
    /// `Fail`: reject the reset. `Fence`: reset immediately, force the members to rejoin, and
    /// reject their late commits.
    #[serde(default)]
    pub when_active: WhenActive,
    /// Whether the group must already exist. If false, offsets can be set for a new group, and
    /// `topics` is required.
    #[serde(default = "default_true")]
    pub must_exist: bool,
    /// How long `whenActive: Wait` waits for the members to leave. Defaults to `1h`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub deadline: Option<Span>,
    /// If true, the plan is reported in the status and no offsets are changed.
    #[serde(default)]
    pub dry_run: bool,
    /// What to do if the target is out of range. `Clamp` uses the nearest valid offset. `Fail`
    /// rejects the reset.
    #[serde(default)]
    pub out_of_range: OutOfRange,
}

/// The target of a reset. Exactly one field must be set.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(extend("minProperties" = 1, "maxProperties" = 1))]
pub struct ResetTo {
    /// `Earliest`: the oldest retained record. `Latest`: the end of the log.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub position: Option<Position>,
    /// The first record at or after this time, RFC 3339, for example `2026-11-21T09:00:00Z`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(
        length(max = 40),
        regex(pattern = r"^[0-9]{4}-[0-9]{2}-[0-9]{2}T[0-9]{2}:[0-9]{2}:[0-9]{2}(\.[0-9]{1,9})?(Z|[+-][0-9]{2}:[0-9]{2})$"),
        extend("format" = "date-time")
    )]
    pub timestamp: Option<String>,
    /// This offset, in every partition.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 0))]
    pub offset: Option<i64>,
    /// Shifts the committed offsets by this number. Negative values rewind.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub shift_by: Option<i64>,
    /// The first record no older than this duration, for example `2h`, measured from when the
    /// operator first saw the reset.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ago: Option<Span>,
    /// Token of an earlier reset to undo. Restores the offsets from before that reset.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 64))]
    pub snapshot: Option<String>,
}

/// One end of a log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum Position {
    /// The oldest retained record.
    Earliest,
    /// The end of the log.
    Latest,
}

/// A topic whose offsets are reset.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct ResetTopic {
    /// The topic's name in Kafka.
    #[schemars(length(min = 1, max = 249))]
    pub name: String,
    /// Partitions to reset. Defaults to all.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 1024), inner(range(min = 0)), extend("x-kubernetes-list-type" = "set"))]
    pub partitions: Vec<i32>,
}

/// What a reset does if the group has members.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum WhenActive {
    /// Wait until the members leave or the deadline passes.
    #[default]
    Wait,
    /// Reject the reset.
    Fail,
    /// Reset immediately, force the members to rejoin, and reject their late commits.
    Fence,
}

/// What a reset does if its target is out of range.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum OutOfRange {
    /// Use the nearest valid offset.
    #[default]
    Clamp,
    /// Reject the reset.
    Fail,
}

/// Thresholds for the `LagHealthy` condition.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct LagLimits {
    /// Lag in records at which `LagHealthy` has the reason `Warning`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 0))]
    pub warn: Option<i64>,
    /// Lag in records at which `LagHealthy` becomes false.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 0))]
    pub critical: Option<i64>,
    /// A group with lag counts as stalled if its committed offsets do not advance for this long.
    /// Defaults to `10m`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stall_after: Option<Span>,
}

/// What happens to the group when its resource is deleted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum GroupDeletionPolicy {
    /// Keep the group and its offsets.
    #[default]
    Retain,
    /// Delete the group and its offsets once it has no members.
    DeleteGroup,
}

/// Observed state of a ConsumerGroup.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(transform = rules::without_null)]
pub struct ConsumerGroupStatus {
    /// The `metadata.generation` that this status reflects.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,
    /// `Empty`: no members. `PreparingRebalance`: members are joining. `CompletingRebalance`:
    /// partitions are being assigned. `Stable`: members have their assignments. `Dead`: being
    /// deleted. `NotFound`: the group does not exist. `Assigning`, `Reconciling`: an incremental
    /// rebalance is in progress. `NotReady`: the topics of a streams group are missing or mismatched.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub state: Option<GroupState>,
    /// The type of the group. A queue has the type `Share`.
    #[serde(default, rename = "type", skip_serializing_if = "Option::is_none")]
    pub type_: Option<GroupType>,
    /// The queue settings that were last applied.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub queue: Option<Queue>,
    /// The jobs of a queue by state. Omitted while a partition's leader cannot count them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub jobs: Option<Jobs>,
    /// Protocol type of the group, for example `consumer`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 256))]
    pub protocol: Option<String>,
    /// Number of members.
    #[serde(default)]
    pub members: i32,
    /// The broker that coordinates the group.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub coordinator: Option<i32>,
    /// Consumer lag of the group.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lag: Option<Lag>,
    /// The topics with the largest lag; at most 32.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 32), extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["name"]))]
    pub topics: Vec<GroupTopic>,
    /// The most recent offset reset.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_reset: Option<LastReset>,
    /// Current conditions of the group. The resource reference lists their reasons.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 16), extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["type"]))]
    pub conditions: Vec<Condition>,
}

/// The group's state, as Kafka names it.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
pub enum GroupState {
    /// Committed offsets, no members.
    Empty,
    /// Members are joining.
    PreparingRebalance,
    /// The leader is assigning partitions.
    CompletingRebalance,
    /// The members have their assignments.
    Stable,
    /// The group is being deleted.
    Dead,
    /// No such group.
    NotFound,
    /// A new assignment is pending.
    Assigning,
    /// Members are moving to their new assignments.
    Reconciling,
    /// A streams group waits for its topics.
    NotReady,
}

/// The group's protocol.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum GroupType {
    /// JoinGroup and SyncGroup, or only offsets.
    #[default]
    Classic,
    /// KIP-848.
    Consumer,
    /// KIP-932.
    Share,
    /// KIP-1071.
    Streams,
}

/// Consumer lag of a group.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Lag {
    /// Lag in records, summed over the partitions with a committed offset.
    pub total: i64,
    /// The largest lag of any partition.
    pub max: i64,
    /// The partition with the largest lag, as `topic-partition`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 264))]
    pub max_partition: Option<String>,
    /// Partitions of the group's topics without a committed offset.
    pub uncommitted: i64,
    /// `Growing`: lag is increasing. `Draining`: lag is decreasing. `Flat`: lag is steady.
    pub trend: Trend,
    /// Timestamp of the oldest unconsumed record (RFC 3339). Set only if the group has lag.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 40), extend("format" = "date-time"))]
    pub behind_since: Option<String>,
    /// When a committed offset last moved, RFC 3339.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 40), extend("format" = "date-time"))]
    pub progressed_at: Option<String>,
}

/// The direction in which lag is changing.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum Trend {
    /// Lag is increasing.
    Growing,
    /// Lag is decreasing.
    Draining,
    /// Lag is steady.
    #[default]
    Flat,
}

/// One topic of the group.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct GroupTopic {
    /// The topic's name in Kafka.
    #[schemars(length(max = 249))]
    pub name: String,
    /// Number of partitions.
    pub partitions: i32,
    /// Number of partitions with a committed offset.
    pub committed_partitions: i32,
    /// Lag in records of the partitions with a committed offset.
    pub lag: i64,
}

/// The most recent offset reset.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct LastReset {
    /// The reset's token.
    #[schemars(length(max = 64))]
    pub token: String,
    /// `Pending`: waiting for members to leave. `Planned`: dry run finished. `Applying`: in
    /// progress. `Complete`: applied and verified. `Rejected`: nothing changed; retry with a new
    /// token. `Overwritten`: applied, but a member then committed its old offsets.
    pub phase: ResetPhase,
    /// When the operator first saw the reset (RFC 3339). `ago` and `deadline` are measured from
    /// this time.
    #[schemars(length(max = 40), extend("format" = "date-time"))]
    pub started_at: String,
    /// When the reset finished (RFC 3339).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 40), extend("format" = "date-time"))]
    pub finished_at: Option<String>,
    /// Why the reset is pending or was rejected.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    #[schemars(length(max = 4096))]
    pub message: String,
    /// Number of partitions that the reset changes.
    #[serde(default)]
    pub partitions: i32,
    /// Offset changes for the first 64 partitions.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 64))]
    pub plan: Vec<ResetMove>,
}

/// The progress of a reset.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
pub enum ResetPhase {
    /// Waiting for the members to leave.
    Pending,
    /// The dry run finished; no offsets were changed.
    Planned,
    /// The reset is being applied.
    Applying,
    /// The reset was applied and verified.
    Complete,
    /// The reset was rejected and nothing changed. Retrying needs a new token.
    Rejected,
    /// The reset was applied, but a member then committed its old offsets.
    Overwritten,
}

/// The offset change for one partition.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct ResetMove {
    /// The topic's name in Kafka.
    #[schemars(length(max = 249))]
    pub topic: String,
    /// The partition.
    pub partition: i32,
    /// The committed offset before the reset, if any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub from: Option<i64>,
    /// The committed offset after the reset. Omitted if the status was rebuilt from the broker's
    /// reset journal, which stores only the previous offsets.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub to: Option<i64>,
}

reasons! {
    /// The reasons in a ConsumerGroup's conditions and Events.
    GroupReason {
        Observed: "The group is being monitored, and no reset is in progress.",
        GroupNotFound: "The group does not exist. It is created when its first member joins.",
        ClusterNotFound: "The Cluster does not exist.",
        NamespaceNotAllowed: "The Cluster does not allow references from this namespace.",
        GrantExceeded: "The resource names something outside of its namespace's grant. Nothing \
            that it names is read, changed or deleted.",
        Conflict: "Another resource manages the group.",
        Retained: "The resource was deleted, but the group was kept despite its deletion policy. \
            Used in a Warning Event on the Cluster.",
        ClusterNotReady: "The Cluster's brokers are not responding.",
        ResetPending: "A reset is waiting for the members to leave.",
        ResetApplying: "A reset is being applied.",
        ResetComplete: "The reset was applied and verified.",
        ResetPlanned: "The reset was a dry run. No offsets were changed.",
        ResetRejected: "The reset was rejected.",
        ResetOverwritten: "The reset was applied, but a member then committed its old offsets.",
        HasMembers: "The group has members.",
        NoMembers: "The group has no members.",
        WithinLimits: "The lag is below its limits.",
        Warning: "The lag reached `lag.warn`.",
        Critical: "The lag reached `lag.critical`.",
        NoProgress: "The group has lag, but its committed offsets are not advancing.",
        NotEmpty: "The group cannot be deleted while it has members.",
        GroupTypeConflict: "`spec.queue` is set, but the group is not a share group.",
        DeadLetterTopicNotReady: "The dead-letter topic does not exist or does not accept dead letters.",
        QueueTopicNotReady: "A topic of the queue does not exist, has no start offset yet, or has \
            timestamps or a retention that do not suit the queue's waits.",
        NoOffsets: "The queue has no start offsets yet, so its lag is unknown.",
        InvalidSpec: "The spec is invalid.",
        StepFailed: "A request to the brokers failed and will be retried.",
        Paused: "Reconciliation is paused.",
        Deleting: "The resource is being deleted.",
    }
}

impl ConsumerGroup {
    /// Returns the Kafka group ID.
    pub fn group_id(&self) -> String {
        self.spec.group_id.clone().unwrap_or_else(|| self.name_any())
    }
}

fn default_true() -> bool {
    true
}

impl Queue {
    /// Whether `paused` or its older name is true.
    pub fn is_paused(&self) -> bool {
        self.paused.or(self.suspended) == Some(true)
    }
}
