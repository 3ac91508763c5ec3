//! The Connector resource: one connector in a Connect's workers.

use std::collections::BTreeMap;

use kube::CustomResource;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::conditions::{Condition, reasons};
use crate::{Key, Kind, rules};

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
    printcolumn = r#"{"name":"Age","type":"date","jsonPath":".metadata.creationTimestamp"}"#
)]
#[serde(rename_all = "camelCase")]
#[schemars(transform = rules::connector_spec)]
pub struct ConnectorSpec {
    /// The Connect in this namespace that runs the connector. Immutable.
    pub connect_ref: ConnectRef,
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
    #[serde(deserialize_with = "crate::scalar::map")]
    #[schemars(schema_with = "crate::scalar::settings_schema::<256>")]
    pub config: BTreeMap<String, String>,
    /// Deletes the connector's offsets once for each new token. A token that is present when the
    /// connector is created deletes nothing.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reset: Option<OffsetReset>,
    /// What deleting the resource does to the offsets.
    #[serde(default)]
    pub deletion_policy: ConnectorDeletionPolicy,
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
    /// Any value that differs from the previous one, such as a date or a ticket.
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
    /// Current conditions of the Connector. The resource reference lists their reasons.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 16), extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["type"]))]
    pub conditions: Vec<Condition>,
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
        TaskFailed: "The connector or a task failed in the last ten seconds, and is restarted with backoff.",
        InvalidConfig: "The workers rejected the configuration. The previous one stays in effect.",
        InvalidSecret: "A Secret is missing, or the Connect does not list it. The previous configuration stays in effect.",
        ResetFailed: "The offsets cannot be deleted. The connector stays stopped, and this is retried.",
        ConnectNotFound: "The Connect does not exist.",
        ConnectNotReady: "No worker is responding.",
        StepFailed: "A request failed and will be retried.",
    }
}

impl Connector {
    /// The key of the Connect that runs this connector.
    pub fn connect_key(&self) -> Key {
        let name = self.spec.connect_ref.name.clone();
        Key { name, ..crate::resource::key(Kind::Connect, &self.metadata) }
    }
}
