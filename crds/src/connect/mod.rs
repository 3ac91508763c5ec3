//! The Connect resource: a group of Apache Kafka Connect workers.

use std::collections::BTreeMap;

use kube::CustomResource;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::conditions::{Condition, reasons};
use crate::template::Template;
use crate::user::{AclRule, Consumer, Producer, Quotas};
use crate::{ClusterRef, Kind, rules};

pub mod connector;

/// The workers' image unless the spec names one.
pub const DEFAULT_IMAGE: &str = "apache/kafka:4.4.0";
/// The label that names the Connect for which an object was generated.
pub const CONNECT_LABEL: &str = "klamm.io/connect";

/// Desired state of a Connect.
#[derive(Clone, Debug, PartialEq, Eq, CustomResource, Serialize, Deserialize, JsonSchema)]
#[kube(
    group = "klamm.io",
    version = "v1alpha1",
    kind = "Connect",
    plural = "connects",
    namespaced,
    shortname = "klcn",
    category = "klamm",
    status = "ConnectStatus",
    derive = "PartialEq",
    doc = "Apache Kafka Connect workers in distributed mode. Deleting it keeps their topics.",
    selectable = ".spec.clusterRef.name",
    scale(
        spec_replicas_path = ".spec.replicas",
        status_replicas_path = ".status.replicas",
        label_selector_path = ".status.selector"
    ),
    printcolumn = r#"{"name":"Cluster","type":"string","jsonPath":".spec.clusterRef.name"}"#,
    printcolumn = r#"{"name":"Workers","type":"integer","jsonPath":".status.readyReplicas"}"#,
    printcolumn = r#"{"name":"Desired","type":"integer","jsonPath":".spec.replicas"}"#,
    printcolumn = r#"{"name":"Ready","type":"string","jsonPath":".status.conditions[?(@.type==\"Ready\")].status"}"#,
    printcolumn = r#"{"name":"Status","type":"string","jsonPath":".status.conditions[?(@.type==\"Ready\")].reason"}"#,
    printcolumn = r#"{"name":"Age","type":"date","jsonPath":".metadata.creationTimestamp"}"#
)]
#[serde(rename_all = "camelCase")]
#[schemars(transform = rules::without_null)]
pub struct ConnectSpec {
    /// The Cluster that the workers connect to. Immutable once the workers have a group.
    pub cluster_ref: ClusterRef,
    /// The number of workers. `klamm up` runs at most one.
    #[serde(default = "one")]
    #[schemars(range(min = 0, max = 100))]
    pub replicas: i32,
    /// An image with `java`, `bash` and the jars of Kafka 3.9 or later in `/opt/kafka/libs`. Defaults to
    /// `apache/kafka:4.4.0`, and then stays the same when the operator is upgraded.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 512))]
    pub image: Option<String>,
    /// The listener to connect to. Defaults to an internal one that takes SCRAM, certificates or no login.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 15))]
    pub listener: Option<String>,
    /// The workers' group, and the prefix of their topics, sink groups and transactional ids. Defaults
    /// to `NAMESPACE.connect-NAME`. Immutable once the workers have a group.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 200), regex(pattern = r"^[a-zA-Z0-9._-]+$"))]
    pub group_id: Option<String>,
    /// Other names for the workers' topics, to take over those of an existing installation. Immutable once the workers have a group.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub storage_topics: Option<StorageTopics>,
    /// Whether source connectors write records and their positions in one transaction. A change
    /// restarts the workers twice.
    #[serde(default)]
    pub exactly_once: bool,
    /// The login for the workers' REST port. The default, `Basic`, needs the password in the Secret
    /// `NAME-connect-rest`. With `None`, whoever reaches the port can run connectors and read their Secrets.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rest_authentication: Option<RestAuthentication>,
    /// Connectors, converters and transformations to add to the image.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 32), extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["name"]))]
    pub plugins: Vec<Plugin>,
    /// The Secrets in this namespace that Connectors may refer to. A trailing `*` makes a name a prefix.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(
        length(max = 64),
        inner(length(min = 1, max = 253), regex(pattern = r"^[a-z0-9.-]*\*?$"))
    )]
    pub secrets: Vec<String>,
    /// Worker settings. Values may refer to Secrets, as a Connector's do.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[serde(deserialize_with = "crate::scalar::connect_map")]
    #[schemars(schema_with = "crate::scalar::connect_settings_schema")]
    pub config: BTreeMap<String, String>,
    /// What connectors may write, as in a User.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub producer: Option<Producer>,
    /// What connectors may read, as in a User.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub consumer: Option<Consumer>,
    /// Additional ACLs, as in a User.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 200))]
    pub acls: Vec<AclRule>,
    /// Limits per broker, shared by all workers.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub quotas: Option<Quotas>,
    /// Overrides for the workers' pods, as in a Cluster. Memory defaults to 1Gi.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub template: Option<Template>,
}

fn one() -> i32 {
    1
}

/// The login for the workers' REST port.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[expect(missing_docs, reason = "the field describes the values")]
pub enum RestAuthentication {
    Basic,
    None,
}

/// The topics in which workers keep their state.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct StorageTopics {
    /// Connector configurations.
    #[schemars(length(min = 1, max = 249), regex(pattern = r"^[a-zA-Z0-9._-]+$"))]
    pub configs: String,
    /// The positions of source connectors.
    #[schemars(length(min = 1, max = 249), regex(pattern = r"^[a-zA-Z0-9._-]+$"))]
    pub offsets: String,
    /// The state of connectors and tasks.
    #[schemars(length(min = 1, max = 249), regex(pattern = r"^[a-zA-Z0-9._-]+$"))]
    pub status: String,
}

/// The jars of one plugin, which get their own class loader.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Plugin {
    /// A name for the plugin's directory.
    #[schemars(length(min = 1, max = 40), regex(pattern = r"^[a-z0-9]([a-z0-9-]*[a-z0-9])?$"))]
    pub name: String,
    /// An image with `cp` and the jars. An init container copies them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 512))]
    pub image: Option<String>,
    /// A volume source with the jars, as in a Pod spec, for example `image` or `persistentVolumeClaim`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "crate::template::open_object")]
    pub volume: Option<Value>,
    /// The directory with the jars. Defaults to `/plugins` in an image, and to the root of a volume.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 512), regex(pattern = r"^/"))]
    pub path: Option<String>,
    /// The directory with the jars under `klamm up`, relative to its working directory.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 1024))]
    pub local_path: Option<String>,
}

/// Observed state of a Connect.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(transform = rules::without_null)]
pub struct ConnectStatus {
    /// The `metadata.generation` that this status reflects.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,
    /// The workers' group.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 320))]
    pub group_id: Option<String>,
    /// The number of workers that exist.
    #[serde(default)]
    pub replicas: i32,
    /// The number of workers that have joined the group.
    #[serde(default)]
    pub ready_replicas: i32,
    /// The label selector of the workers' pods.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 320))]
    pub selector: Option<String>,
    /// The connector classes that the workers have, as `CLASS VERSION`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 256), inner(length(max = 512)))]
    pub plugins: Vec<String>,
    /// Connectors in the workers that no Connector declares. They keep running.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 256), inner(length(max = 512)))]
    pub unmanaged_connectors: Vec<String>,
    /// Current conditions of the Connect. The resource reference lists their reasons.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 16), extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["type"]))]
    pub conditions: Vec<Condition>,
}

reasons! {
    /// The reasons in a Connect's conditions and Events.
    ConnectReason {
        Running: "All workers run the current spec.",
        Stopped: "The spec asks for no workers.",
        Starting: "The workers, their topics or their User are being created or updated.",
        WorkerFailed: "A worker cannot start, or keeps crashing.",
        ClusterNotFound: "The Cluster does not exist.",
        ClusterNotReady: "The Cluster has no address yet.",
        NamespaceNotAllowed: "The Cluster does not accept resources from this namespace. The workers are stopped.",
        GrantExceeded: "The namespace has no grant for the group, or for a topic or ACL. Without the group, the workers are stopped.",
        Conflict: "Another resource has the same group or topics. The workers are stopped.",
        InvalidSpec: "The spec cannot be applied, or a Secret cannot be used. Running workers keep their settings.",
        Forbidden: "Kubernetes refused a request.",
        StepFailed: "A request failed and will be retried.",
        GroupInUse: "Workers of another installation are in the group. These start once those have left.",
        LoginRequired: "For `Secured`: the REST port of every worker needs the password.",
        RestartPending: "For `Secured`: some workers have no login until they are replaced.",
        LoginDisabled: "For `Secured`: `restAuthentication` is `None`.",
        ConnectorPaused: "An Event: a stored connector was paused, because the workers lack a value that it refers to.",
    }
}

impl Connect {
    /// The workers' group. Namespaces and the names of Connects contain no dots, so the default is unique.
    pub fn group_id(&self) -> String {
        let key = crate::resource::key(Kind::Connect, &self.metadata);
        let default = || format!("{}.connect-{}", key.namespace, key.name);
        self.spec.group_id.clone().unwrap_or_else(default)
    }

    /// The topics in which the workers keep their state.
    pub fn storage_topics(&self) -> StorageTopics {
        let name = |suffix: &str| format!("{}.{suffix}", self.group_id());
        self.spec.storage_topics.clone().unwrap_or_else(|| StorageTopics {
            configs: name("configs"),
            offsets: name("offsets"),
            status: name("status"),
        })
    }

    /// Whether the workers' REST port is to need a password.
    pub fn has_rest_login(&self) -> bool {
        self.spec.rest_authentication != Some(RestAuthentication::None)
    }

    /// The name of the StatefulSet and the User, and the prefix of the other generated objects.
    pub fn object_name(&self) -> String {
        format!("{}-connect", self.metadata.name.as_deref().unwrap_or_default())
    }
}
