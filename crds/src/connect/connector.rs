//! The Connector resource: one connector in a Connect's workers.

use std::collections::BTreeMap;

use kube::CustomResource;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::conditions::{Condition, reasons};
use crate::{Key, Kind, Span, rules};

/// Desired state of a Connector.
#[derive(Clone, Debug, PartialEq, Eq, CustomResource, Serialize, Deserialize, JsonSchema)]
#[kube(
    group = "klamm.io",
    version = "v1alpha1",
    kind = "Connector",
    plural = "connectors",
    namespaced,
    shortname = "klcr",
    category = "klamm",
    status = "ConnectorStatus",
    derive = "PartialEq",
    doc = "A Kafka Connect source or sink. Deleting it keeps its offsets by default.",
    selectable = ".spec.connectRef.name",
    printcolumn = r#"{"name":"Connect","type":"string","jsonPath":".spec.connectRef.name"}"#,
    printcolumn = r#"{"name":"Type","type":"string","jsonPath":".status.type"}"#,
    printcolumn = r#"{"name":"Tasks","type":"integer","jsonPath":".status.runningTasks"}"#,
    printcolumn = r#"{"name":"Ready","type":"string","jsonPath":".status.conditions[?(@.type==\"Ready\")].status"}"#,
    printcolumn = r#"{"name":"Status","type":"string","jsonPath":".status.conditions[?(@.type==\"Ready\")].reason"}"#,
    printcolumn = r#"{"name":"Lag","type":"integer","priority":1,"jsonPath":".status.progress.lag"}"#,
    printcolumn = r#"{"name":"Age","type":"date","jsonPath":".metadata.creationTimestamp"}"#
)]
#[serde(rename_all = "camelCase")]
#[schemars(transform = rules::without_null)]
pub struct ConnectorSpec {
    /// The Connect in this namespace that runs the connector. Immutable once the connector has run.
    pub connect_ref: ConnectRef,
    /// The connector's name in the workers, under which its offsets are stored. Defaults to `metadata.name`.
    /// Immutable once the connector has run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(
        length(min = 1, max = 255),
        regex(pattern = r"^[^\x00-\x20/\\%{}.]([^\x00-\x1f/\\%{}]*[^\x00-\x20/\\%{}])?$")
    )]
    pub connector_name: Option<String>,
    /// The connector's class. The Connect's status lists the available ones.
    #[schemars(length(min = 1, max = 256), regex(pattern = r"^[A-Za-z0-9_.$]+$"))]
    pub class: String,
    /// The maximum number of tasks.
    #[serde(default = "super::one")]
    #[schemars(range(min = 1, max = 256))]
    pub tasks: i32,
    /// `Paused` keeps the tasks and their connections. `Stopped` ends them.
    #[serde(default)]
    pub state: DesiredConnectorState,
    /// The connector's settings. In a value, `${secret:NAME:KEY}` is a key of a Secret that the Connect
    /// lists, and `${klamm:KEY}` is a key of the workers' client settings.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[serde(deserialize_with = "crate::scalar::connect_map")]
    #[schemars(schema_with = "crate::scalar::connect_settings_schema")]
    pub config: BTreeMap<String, String>,
    /// Deletes the connector's offsets once for each new token. A token that is present when the
    /// resource is created deletes nothing.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reset: Option<OffsetReset>,
    /// What deleting the resource does to the offsets.
    #[serde(default)]
    pub deletion_policy: ConnectorDeletionPolicy,
    /// How failed tasks are restarted. A restart can repeat records, such as a whole snapshot.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub auto_restart: Option<AutoRestart>,
    /// How long the offsets may stand still until `Progressing` is false. For a sink that has unread records, the
    /// default is `1h`. A source may have nothing to send, so it has no default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stall_after: Option<Span>,
}

/// The policy for restarts after a failure.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct AutoRestart {
    /// Whether the operator restarts what has failed. Defaults to true.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub enabled: Option<bool>,
    /// The most restarts while one failure repeats. By default there is no limit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 0))]
    pub max_restarts: Option<i32>,
    /// The longest wait before a restart. Defaults to `30m`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max_backoff: Option<Span>,
}

/// Names a Connect in the same namespace.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ConnectRef {
    /// The Connect's name.
    #[schemars(length(min = 1, max = 253))]
    pub name: String,
}

/// A request to delete a connector's offsets.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct OffsetReset {
    /// Any value that differs from the last 32, such as a date or a ticket.
    #[schemars(length(min = 1, max = 64), regex(pattern = r"^[a-zA-Z0-9._:-]+$"))]
    pub token: String,
}

/// The state that a connector should be in.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[expect(missing_docs, reason = "the field describes the values")]
pub enum DesiredConnectorState {
    #[default]
    Running,
    Paused,
    Stopped,
}

/// What deleting a Connector does to its offsets.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[expect(missing_docs, reason = "the names describe the values")]
pub enum ConnectorDeletionPolicy {
    #[default]
    Retain,
    DeleteOffsets,
}

/// Observed state of a Connector.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(transform = rules::without_null)]
pub struct ConnectorStatus {
    /// The `metadata.generation` that this status reflects.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,
    /// `source` or `sink`.
    #[serde(default, rename = "type", skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 32))]
    pub type_: Option<String>,
    /// The connector's state as the workers report it, such as `RUNNING` or `FAILED`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 32))]
    pub state: Option<String>,
    /// The number of tasks that are running.
    #[serde(default)]
    pub running_tasks: i32,
    /// The tasks.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 256))]
    pub tasks: Vec<TaskStatus>,
    /// How often the operator has restarted the connector or its tasks after a failure.
    #[serde(default)]
    pub restarts: i64,
    /// The token of the last reset.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 64))]
    pub last_reset: Option<String>,
    /// The token that the resource was created with, which resets nothing.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 64))]
    pub initial_reset: Option<String>,
    /// A sink's consumer group.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 1024))]
    pub group: Option<String>,
    /// How far the connector has come.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub progress: Option<ConnectorProgress>,
    /// The last failure, for as long as another one would count as its repetition.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failure: Option<ConnectorFailure>,
    /// Current conditions of the Connector. The resource reference lists their reasons.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 16), extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["type"]))]
    pub conditions: Vec<Condition>,
}

/// A connector's committed offsets.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct ConnectorProgress {
    /// The records that a sink has yet to commit. Absent if that is unknown.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lag: Option<i64>,
    /// The number of partitions.
    #[serde(default)]
    pub partitions: i32,
    /// Up to 16 of them; for a sink, those with the most lag. `klamm connector offsets` shows all.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 16))]
    pub offsets: Vec<ConnectorOffset>,
    /// Since when a running source's offsets, or those of a sink's partition with unread records, have been the same.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 40), extend("format" = "date-time"))]
    pub unchanged_since: Option<String>,
}

/// The position in one partition of a topic, or of a source system.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ConnectorOffset {
    /// `TOPIC-INDEX` for a sink, and JSON for a source.
    #[schemars(length(max = 512))]
    pub partition: String,
    /// A number for a sink, and JSON for a source. Absent if none is committed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 512))]
    pub offset: Option<String>,
    /// The records that a sink has yet to commit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lag: Option<i64>,
}

/// A failure of a connector or a task, and the restarts that have followed it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct ConnectorFailure {
    /// What failed, and why.
    #[schemars(length(max = 512))]
    pub cause: String,
    /// The operator's restarts since it first failed.
    #[serde(default)]
    pub restarts: i32,
    /// How long the previous attempt ran.
    #[serde(default)]
    pub last_run_seconds: i64,
    /// When it last failed.
    #[schemars(length(max = 40), extend("format" = "date-time"))]
    pub failed_at: String,
    /// When it started to run again. Absent while it is failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 40), extend("format" = "date-time"))]
    pub restarted_at: Option<String>,
    /// When the operator will restart it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 40), extend("format" = "date-time"))]
    pub next_restart_at: Option<String>,
}

/// One task of a connector.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct TaskStatus {
    /// The task's number.
    pub id: i32,
    /// The task's state as the workers report it.
    #[schemars(length(max = 32))]
    pub state: String,
    /// The worker that has the task.
    #[schemars(length(max = 320))]
    pub worker: String,
    /// Why the task failed. The worker's log has the stack trace.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 512))]
    pub error: Option<String>,
}

reasons! {
    /// The reasons in a Connector's conditions and Events.
    ConnectorReason {
        Running: "The connector and its tasks are running.",
        Paused: "The connector is paused, as requested.",
        Stopped: "The connector is stopped, as requested.",
        Applying: "A change is in progress, or tasks are being assigned.",
        TaskFailed: "The connector or a task has failed, or has not run long enough since its restart.",
        InvalidConfig: "The workers rejected the configuration. The previous one stays in effect.",
        InvalidSecret: "A Secret is missing, or the Connect does not list it. The previous configuration stays in effect.",
        ResetFailed: "The offsets cannot be deleted. The connector stays stopped, and this is retried.",
        ConnectNotFound: "The Connect does not exist.",
        ConnectNotReady: "No worker is responding.",
        StepFailed: "A request failed and will be retried.",
        TopicNotFound: "The connector waits for a topic that does not exist.",
        Conflict: "Another Connector declares the same connector.",
        Advancing: "For `Progressing`: the offsets have changed recently, or a sink has no unread records.",
        NoProgress: "For `Progressing`: the offsets have stood still for longer than `stallAfter`.",
        ProgressUnknown: "For `Progressing`: the offsets cannot be read, or have not changed yet.",
    }
}

impl Connector {
    /// The connector's name in the workers.
    pub fn connector_name(&self) -> &str {
        self.spec.connector_name.as_deref().or(self.metadata.name.as_deref()).unwrap_or_default()
    }

    /// The key of the Connect that runs this connector.
    pub fn connect_key(&self) -> Key {
        let name = self.spec.connect_ref.name.clone();
        Key { name, ..crate::resource::key(Kind::Connect, &self.metadata) }
    }
}
