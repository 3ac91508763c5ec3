//! The Topic resource: partitions, replicas and settings of one Kafka topic.

use std::collections::BTreeMap;

use kube::{CustomResource, ResourceExt};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::cluster_ref::ClusterRef;
use crate::conditions::{Condition, reasons};
use crate::duration::Span;
use crate::limit::Limit;
use crate::quantity::Quantity;
use crate::registry::Validation;
use crate::rules;
use crate::tiering::Tiering;

/// Desired state of a Topic.
#[derive(
    Clone, Debug, Default, PartialEq, Eq, CustomResource, Serialize, Deserialize, JsonSchema,
)]
#[kube(
    group = "klamm.io",
    version = "v1alpha1",
    kind = "Topic",
    namespaced,
    shortname = "klt",
    category = "klamm",
    status = "TopicStatus",
    derive = "PartialEq",
    doc = "One Kafka topic: partitions, replicas and settings.",
    selectable = ".spec.clusterRef.name",
    printcolumn = r#"{"name":"Cluster","type":"string","jsonPath":".spec.clusterRef.name"}"#,
    printcolumn = r#"{"name":"Partitions","type":"integer","jsonPath":".status.partitions"}"#,
    printcolumn = r#"{"name":"Replicas","type":"integer","jsonPath":".status.replicas"}"#,
    printcolumn = r#"{"name":"Ready","type":"string","jsonPath":".status.conditions[?(@.type==\"Ready\")].status"}"#,
    printcolumn = r#"{"name":"Status","type":"string","jsonPath":".status.conditions[?(@.type==\"Ready\")].reason"}"#,
    printcolumn = r#"{"name":"Age","type":"date","jsonPath":".metadata.creationTimestamp"}"#,
    printcolumn = r#"{"name":"TopicId","type":"string","jsonPath":".status.topicId","priority":1}"#,
    printcolumn = r#"{"name":"Policy","type":"string","jsonPath":".spec.deletionPolicy","priority":1}"#
)]
#[serde(rename_all = "camelCase")]
#[schemars(transform = rules::without_null)]
pub struct TopicSpec {
    /// The Cluster that the topic belongs to. Immutable once the topic exists.
    pub cluster_ref: ClusterRef,
    /// The Kafka topic name. Defaults to the resource's name. Immutable once the topic exists.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 249), regex(pattern = r"^[a-zA-Z0-9._-]+$"))]
    pub topic_name: Option<String>,
    /// Number of partitions. Cannot be less than the topic has. Defaults to the brokers'
    /// `num.partitions`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 100_000))]
    pub partitions: Option<i32>,
    /// Replication factor. Defaults to the brokers' `default.replication.factor`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 15))]
    pub replicas: Option<i32>,
    /// Retention limits by time and size.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub retention: Option<Retention>,
    /// How old records are removed (`cleanup.policy`). `Delete`: by `retention`. `Compact`: only the
    /// latest record of each key is kept. `CompactAndDelete`: both.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cleanup_policy: Option<CleanupPolicy>,
    /// Tiered storage for this topic. Defaults to the Cluster's `tieredStorage.enabledByDefault`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tiering: Option<Tiering>,
    /// How many in-sync replicas `acks=all` needs (`min.insync.replicas`).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 15))]
    pub min_in_sync_replicas: Option<i32>,
    /// Maximum size of a record batch, for example `1Mi` (`max.message.bytes`).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max_message_bytes: Option<Quantity>,
    /// Compression of stored batches (`compression.type`). `Producer` keeps the producer's codec.
    /// `Uncompressed` stores them without compression. `Gzip`, `Snappy`, `Lz4` and `Zstd`
    /// recompress with that codec. Kafka's lowercase names work too.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "compression_schema")]
    pub compression: Option<Compression>,
    /// When a write is acknowledged (`klamm.durability`). `Fsync`, the default: once it survives a
    /// power loss of all machines. `Replicated`: once the in-sync replicas have it in memory.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub durability: Option<Durability>,
    /// `Bucket` replicates to other racks through the Cluster's bucket, which avoids charges for traffic
    /// between zones and adds about half a second to each write (`klamm.replication.path`).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replication_path: Option<ReplicationPath>,
    /// The rack whose brokers lead the partitions whenever they can (`klamm.leader.rack`).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 255))]
    pub leader_rack: Option<String>,
    /// Validates produced records against the Cluster's schema registry.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub validation: Option<Validation>,
    /// Topic settings by their Kafka names, for example `segment.bytes`. Values are strings,
    /// numbers or booleans. A
    /// setting that has its own field must not be set in both places.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[serde(deserialize_with = "crate::scalar::map")]
    #[schemars(schema_with = "crate::scalar::settings_schema::<128>")]
    pub config: BTreeMap<String, String>,
    /// Names of settings that the operator never changes.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 128), inner(length(min = 1, max = 128)), extend("x-kubernetes-list-type" = "set"))]
    pub unmanaged_config: Vec<String>,
    /// How to treat topic settings that this resource does not list. `Merge` leaves them unchanged,
    /// even those that it listed before; see `status.leftoverConfig`.
    /// `Strict` resets them to their defaults.
    #[serde(default)]
    pub config_policy: ConfigPolicy,
    /// What to do if the topic already exists. `Adopt` manages it and updates it to match the spec.
    /// `Fail` leaves it unchanged and reports `Conflict`.
    #[serde(default)]
    pub existing: ExistingPolicy,
    /// Whether a deleted topic of this name that the brokers still keep is brought back, if the topic is
    /// missing or has never had a record. If omitted, the condition `RecordsKept` reports such a topic.
    /// False lets it expire without a report.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub undelete: Option<bool>,
    /// What happens when this resource is deleted. `Delete` deletes the topic and its records,
    /// unless it is protected, another resource declares it, or the Cluster no longer exists.
    /// `Retain` keeps the topic.
    #[serde(default)]
    pub deletion_policy: TopicDeletionPolicy,
    /// If true, the API server rejects deletion of this resource, and the operator never deletes
    /// the topic. If omitted or `Inherit`, the Cluster's `deletionProtection` decides: the resource can be deleted,
    /// but a protected Cluster keeps the topic. False lifts the Cluster's protection.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[serde(deserialize_with = "crate::scalar::inheritable")]
    #[schemars(schema_with = "crate::scalar::inheritable_schema")]
    pub deletion_protection: Option<bool>,
    /// If true, brokers also refuse Kafka clients and the command line that would delete the topic or
    /// its records, or shorten its retention. Sets `klamm.deletion.protection`, which outlives this resource.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub protect_from_clients: Option<bool>,
    /// If true, the operator makes no changes but still updates the status.
    #[serde(default)]
    pub paused: bool,
}

/// Retention limits by time and size.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Retention {
    /// How long records are kept, for example `7d` (`retention.ms`), or `-1` for no limit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub time: Option<Limit<Span>>,
    /// How much of each partition is kept, for example `50Gi` (`retention.bytes`), or `-1` for no limit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bytes: Option<Limit<Quantity>>,
}

/// How old records are removed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum CleanupPolicy {
    /// By age and size.
    Delete,
    /// When a later record has the same key.
    Compact,
    /// In both ways.
    CompactAndDelete,
}

/// How record batches are compressed on the broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Compression {
    /// Keep the producer's codec.
    #[serde(alias = "producer")]
    Producer,
    /// No compression.
    #[serde(alias = "uncompressed")]
    Uncompressed,
    /// Compress with gzip.
    #[serde(alias = "gzip")]
    Gzip,
    /// Compress with Snappy.
    #[serde(alias = "snappy")]
    Snappy,
    /// Compress with LZ4.
    #[serde(alias = "lz4")]
    Lz4,
    /// Compress with Zstandard.
    #[serde(alias = "zstd")]
    Zstd,
}

fn compression_schema(_: &mut schemars::SchemaGenerator) -> schemars::Schema {
    let names = ["Producer", "Uncompressed", "Gzip", "Snappy", "Lz4", "Zstd"].map(str::to_owned);
    let lowercase = names.clone().map(|it| it.to_lowercase());
    schemars::json_schema!({ "type": "string", "enum": ([names, lowercase].concat()) })
}

/// How followers in other racks get new records.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum ReplicationPath {
    /// From the leader.
    Direct,
    /// Through the bucket.
    Bucket,
}

/// When a write is acknowledged.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum Durability {
    /// After the in-sync replicas have it in memory.
    Replicated,
    /// After they have also synced it to disk. The slowest of three or more is not awaited.
    Fsync,
}

/// How to treat topic settings that the resource does not list.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum ConfigPolicy {
    /// Leave them unchanged.
    #[default]
    Merge,
    /// Reset them to their defaults.
    Strict,
}

/// What to do if the topic or user already exists.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum ExistingPolicy {
    /// Manage it and update it to match the spec.
    #[default]
    Adopt,
    /// Leave it unchanged and report `Conflict`.
    Fail,
}

/// What happens to the topic when its resource is deleted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum TopicDeletionPolicy {
    /// Delete the topic and its records, unless the Cluster no longer exists.
    #[default]
    Delete,
    /// Keep the topic.
    Retain,
}

/// Observed state of a Topic.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(transform = rules::without_null)]
pub struct TopicStatus {
    /// The `metadata.generation` that this status reflects.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,
    /// Id of the topic that this resource manages. A topic with the same name but a different id is
    /// not modified.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 64))]
    pub topic_id: Option<String>,
    /// Id of the cluster that holds the topic.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 64))]
    pub cluster_id: Option<String>,
    /// With `existing: Fail`, true while the operator creates the topic, so that it recognizes the
    /// topic as its own after a crash.
    #[serde(default, skip_serializing_if = "is_false")]
    pub creating: bool,
    /// Who created the topic: `Resource`, `Other` if it was adopted, or `Helm/RELEASE`. Deleting a resource of a Helm
    /// release keeps a topic that the release did not create.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 320))]
    pub created_by: Option<String>,
    /// Current number of partitions.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub partitions: Option<i32>,
    /// Current replication factor.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replicas: Option<i32>,
    /// Number of partitions being reassigned to reach the requested replication factor. Omitted if
    /// zero.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub moving_partitions: Option<i32>,
    /// External changes that the operator reverted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub drift: Option<Drift>,
    /// Names of the settings that the spec has put in effect.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 256), inner(length(max = 256)))]
    pub managed_config: Vec<String>,
    /// Names of the settings that were removed from the spec and are still in effect.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 256), inner(length(max = 256)))]
    pub leftover_config: Vec<String>,
    /// Current conditions of the Topic. The resource reference lists their reasons.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 16), extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["type"]))]
    pub conditions: Vec<Condition>,
}

fn is_false(it: &bool) -> bool {
    !it
}

/// External changes that the operator reverted.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Drift {
    /// Number of corrections since the resource was created.
    #[serde(default)]
    pub count: i64,
    /// Time of the last correction (RFC 3339).
    #[schemars(length(max = 40), extend("format" = "date-time"))]
    pub last_at: String,
    /// Settings reverted by the last correction; at most ten.
    #[serde(default)]
    #[schemars(length(max = 10), inner(length(max = 256)))]
    pub keys: Vec<String>,
}

/// The topics in which brokers keep their own state.
pub const INTERNAL_TOPICS: [&str; 5] = [
    "__cluster_metadata",
    "__consumer_offsets",
    "__schema_registry",
    "__share_group_state",
    "__transaction_state",
];

reasons! {
    /// The reasons in a Topic's conditions and Events.
    TopicReason {
        Created: "The topic was created.",
        Adopted: "An existing topic was adopted and now matches the spec.",
        Undeleted: "A deleted topic was brought back with its records.",
        InSync: "The topic matches the spec.",
        DriftCorrected: "An external change to the topic was reverted.",
        Syncing: "Changes are being applied.",
        ClusterNotFound: "The Cluster does not exist.",
        ClusterNotReady: "The Cluster's brokers are not responding.",
        PartitionsLower: "The spec has fewer partitions than the topic.",
        NotEnoughBrokers: "The replication factor exceeds the number of brokers.",
        MovingReplicas: "The replication factor is being changed. The topic stays available.",
        NamespaceNotAllowed: "The Cluster does not allow references from this namespace.",
        GrantExceeded: "The resource names something outside of its namespace's grant. Nothing \
            that it names is read, changed or deleted.",
        LimitExceeded: "The topic would exceed its namespace's limits, so it is not created or \
            changed.",
        InvalidConfig: "A setting is unknown or has an invalid value.",
        InvalidSpec: "The spec is invalid.",
        Conflict: "Another resource manages the topic, or it already exists and `existing` is \
                   `Fail`.",
        RecreatedExternally: "The topic was deleted and recreated outside the operator.",
        DeletedExternally: "A client deleted the topic, and it was created again without its records. Used in a Warning Event and in the `RecordsLost` condition.",
        ClusterRecreated: "The Cluster was recreated without its data, so the topic was created \
            empty. Used in a Warning Event and in the `RecordsLost` condition.",
        Retained: "The resource was deleted, but the topic was kept despite its deletion policy. \
            Used in a Warning Event on the Cluster.",
        SettingsNotReset: "Settings that were removed from the spec are still in effect. Used in \
            a Warning Event and in the `ConfigLeftover` condition.",
        NotUndeleted: "The brokers keep a deleted topic of this name. Used in a Warning Event and in the \
            `RecordsKept` condition.",
        StepFailed: "A request to the brokers failed and will be retried.",
        Paused: "Reconciliation is paused.",
        Deleting: "The resource is being deleted.",
    }
}

impl Topic {
    /// Returns the Kafka topic name.
    pub fn topic_name(&self) -> String {
        self.spec.topic_name.clone().unwrap_or_else(|| self.name_any())
    }
}
