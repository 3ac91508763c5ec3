//! The Mirror resource.

use kube::CustomResource;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::conditions::{Condition, reasons};
use crate::invisible::VISIBLE_NAME;
use crate::{ClusterRef, Quantity, rules};

/// Desired state of a Mirror.
#[derive(Clone, Debug, PartialEq, Eq, CustomResource, Serialize, Deserialize, JsonSchema)]
#[kube(
    group = "klamm.io",
    version = "v1alpha1",
    kind = "Mirror",
    plural = "mirrors",
    namespaced,
    shortname = "klm",
    category = "klamm",
    status = "MirrorStatus",
    derive = "PartialEq",
    doc = "A copy of another cluster's topics with the same offsets. Deleting it keeps the topics.",
    selectable = ".spec.clusterRef.name",
    printcolumn = r#"{"name":"Cluster","type":"string","jsonPath":".spec.clusterRef.name"}"#,
    printcolumn = r#"{"name":"State","type":"string","jsonPath":".status.state"}"#,
    printcolumn = r#"{"name":"Topics","type":"integer","jsonPath":".status.topics"}"#,
    printcolumn = r#"{"name":"Lag","type":"integer","jsonPath":".status.lag.records"}"#,
    printcolumn = r#"{"name":"Ready","type":"string","jsonPath":".status.conditions[?(@.type==\"Ready\")].status"}"#,
    printcolumn = r#"{"name":"Status","type":"string","jsonPath":".status.conditions[?(@.type==\"Ready\")].reason"}"#,
    printcolumn = r#"{"name":"Age","type":"date","jsonPath":".metadata.creationTimestamp"}"#
)]
#[serde(rename_all = "camelCase")]
#[schemars(transform = rules::without_null)]
pub struct MirrorSpec {
    /// The Cluster that receives the copy. Immutable once the mirror exists.
    pub cluster_ref: ClusterRef,
    /// The cluster to read from: Kafka 2.8 or later, or Klamm.
    pub source: MirrorSource,
    /// Regular expressions that match the whole names of the topics to copy. New matches are picked up.
    #[schemars(length(min = 1, max = 100), inner(length(min = 1, max = 1024), regex(pattern = VISIBLE_NAME)))]
    pub topics: Vec<String>,
    /// Regular expressions for topics to leave out.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 100), inner(length(min = 1, max = 1024), regex(pattern = VISIBLE_NAME)))]
    pub exclude_topics: Vec<String>,
    /// Regular expressions for the groups whose offsets and settings are copied. If omitted, none are.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 100), inner(length(min = 1, max = 1024), regex(pattern = VISIBLE_NAME)))]
    pub groups: Vec<String>,
    /// `Mirroring` copies, and `Paused` does not. `CutOver` makes the topics writable once the source
    /// is idle and nothing is missing. `FailedOver` does so at once, without the source. Neither can be undone.
    #[serde(default)]
    pub state: DesiredMirrorState,
    /// Topics and groups to cut over while the others go on, in the state `Mirroring`. Each change of the
    /// patterns cuts over what they match then. Removing a pattern does not undo that.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cut_over: Option<MirrorPart>,
    /// What a cut-over may do to groups and records. It waits for any other, which the status names with its count.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 16))]
    pub accept: Vec<Hazard>,
    /// Whether to copy the ACLs of the topics and groups, and those of transactional ids. Only allowed
    /// in the Cluster's namespace.
    #[serde(default)]
    pub acls: bool,
    /// The bytes per second that each broker may read from the source.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rate_limit: Option<Quantity>,
    /// The replication factor of new topics. Defaults to the source's or the Cluster's, whichever is higher.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 32))]
    pub replicas: Option<i32>,
    /// Whether records that the source deletes are deleted here too. Otherwise only this cluster's
    /// retention applies, except in the repartition topics of Kafka Streams.
    #[serde(default)]
    pub follow_log_start: bool,
    /// What to do with topics that already have records. `Adopt` makes them read-only and continues from
    /// the source, which reverses a mirror. `Fail`, the default, reports them. Empty topics are always adopted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub existing: Option<crate::topic::ExistingPolicy>,
    /// An older spelling: true means `existing: Adopt`.
    #[serde(default)]
    pub adopt_existing: bool,
}

/// Something that a cut-over would move, repeat or leave behind.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum Hazard {
    /// A group keeps its own offsets on this cluster, which differ from the source's.
    GroupMoves,
    /// A group whose offsets are not copied starts anew.
    GroupNotMirrored,
    /// A queue repeats the finished jobs behind an unfinished one.
    JobsRepeat,
    /// This cluster's shorter retention has removed records that the source has.
    RecordsLeftBehind,
    /// A group skips records that only the source has.
    UnreadRecords,
}

/// Some of a Mirror's topics and groups.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct MirrorPart {
    /// Regular expressions for the topics that become writable.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 100), inner(length(min = 1, max = 1024), regex(pattern = VISIBLE_NAME)))]
    pub topics: Vec<String>,
    /// Regular expressions for the groups that are no longer copied, so that they can run here.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 100), inner(length(min = 1, max = 1024), regex(pattern = VISIBLE_NAME)))]
    pub groups: Vec<String>,
}

/// The cluster that a Mirror reads from.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct MirrorSource {
    /// The bootstrap servers as `HOST:PORT`, separated by commas.
    #[schemars(length(min = 3, max = 4096))]
    pub bootstrap: String,
    /// A Secret in this namespace with the TLS and SASL settings. It has the keys of a User's Secret,
    /// and its `bootstrap.servers` must list the servers above.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub secret_name: Option<String>,
    /// The URL of the source's schema registry, to copy its schemas with their ids. This Cluster's
    /// registry accepts no others meanwhile. Only allowed in the Cluster's namespace.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 1024))]
    pub schema_registry: Option<String>,
}

/// The state that a Mirror should be in.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[expect(missing_docs, reason = "the field describes the values")]
pub enum DesiredMirrorState {
    #[default]
    Mirroring,
    Paused,
    CutOver,
    FailedOver,
}

/// Observed state of a Mirror.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(transform = rules::without_null)]
pub struct MirrorStatus {
    /// The `metadata.generation` that this status reflects.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,
    /// The name in `klamm mirror`: the resource's, or `NAMESPACE_NAME` outside the Cluster's namespace.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 320))]
    pub name: Option<String>,
    /// A value of `spec.state`, or `CuttingOver` or `FailingOver` on the way there.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 32))]
    pub state: Option<String>,
    /// The number of topics.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub topics: Option<i32>,
    /// The number of partitions.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub partitions: Option<i32>,
    /// The number of partitions that are no longer copied.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stopped_partitions: Option<i32>,
    /// How far the copy is behind.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lag: Option<MirrorLag>,
    /// The number of transactions, counted per partition, that a failover aborted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub aborted_transactions: Option<i32>,
    /// Current conditions of the Mirror. The resource reference lists their reasons.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 16), extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["type"]))]
    pub conditions: Vec<Condition>,
}

/// How far a Mirror is behind its source.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct MirrorLag {
    /// The offsets that only the source has.
    pub records: i64,
    /// How long ago the source had nothing that is missing here.
    pub seconds: i64,
    /// The estimated time to catch up, if the lag is shrinking.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub seconds_remaining: Option<i64>,
}

reasons! {
    /// The reasons in a Mirror's conditions and Events.
    MirrorReason {
        Mirroring: "The topics are being copied. See `status.lag`.",
        Paused: "Nothing is copied.",
        CutOver: "The topics are writable, and have all of the source's records.",
        FailedOver: "The topics are writable, and may lack the source's last records.",
        Starting: "Not everything has been compared with the source yet.",
        Promoting: "A cut-over or failover is in progress. The message says what it waits for.",
        PromotionBlocked: "A cut-over cannot complete until you remove the cause in the message, or name it in `accept`.",
        Degraded: "Something is not copied. The message has the first problem of each kind, and `klamm mirror status` all.",
        LateWrites: "The source has records beyond the promotion.",
        ClusterNotFound: "The Cluster does not exist.",
        ClusterNotReady: "The Cluster's brokers are not responding.",
        NamespaceNotAllowed: "The Cluster does not accept resources from this namespace. Copying is paused.",
        GrantExceeded: "The namespace has no grant, or has limits, or the spec copies ACLs or schemas. Copying is paused.",
        InvalidSecret: "The source's Secret is missing or incomplete.",
        Refused: "The brokers rejected the spec.",
        StepFailed: "A request failed. This is retried.",
    }
}
