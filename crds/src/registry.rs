//! The Schema resource, and the fields of Cluster and Topic that concern the schema registry.

use kube::{CustomResource, ResourceExt};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::conditions::{Condition, reasons};
use crate::invisible::VISIBLE_NAME;
use crate::listener::{Listener, ListenerType};
use crate::{ClusterRef, ClusterSpec, rules};

/// The port of the REST API.
pub const REGISTRY_PORT: i32 = 8081;

/// The schema registry of a Cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct SchemaRegistry {
    /// The listener whose TLS, authentication and network policy apply to the registry. Defaults to
    /// the first internal listener, or else the first one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 15))]
    pub listener: Option<String>,
}

impl ClusterSpec {
    /// The listener that secures the registry; `None` if the registry is off.
    pub fn registry_listener(&self) -> Option<Listener> {
        let name = self.schema_registry.as_ref()?.listener.as_ref();
        let candidates = self
            .client_listeners()
            .into_iter()
            .filter(|it| name.is_none_or(|name| *name == it.name));
        candidates.min_by_key(|it| it.type_ != ListenerType::Internal)
    }

    /// The registry's URL at `address`; `None` if the registry is off.
    pub fn registry_url(&self, address: &str) -> Option<String> {
        let scheme = if self.registry_listener()?.tls { "https" } else { "http" };
        Some(format!("{scheme}://{address}"))
    }
}

/// How a topic's records are validated. Null keys and values always pass.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Validation {
    /// The check for keys, with the same choices as `value`.
    #[serde(default)]
    pub key: ValidationLevel,
    /// `ID`: the schema id belongs to the subject. `Full`: the payload also matches that schema.
    /// `JSON`: plain JSON matches the subject's declared version, or else its latest.
    #[serde(default)]
    pub value: ValidationLevel,
    /// The subject for keys, or a prefix followed by `*`. Defaults to `TOPIC-key`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 512), regex(pattern = VISIBLE_NAME))]
    pub key_subject: Option<String>,
    /// The subject for values, or a prefix followed by `*`. Defaults to `TOPIC-value`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 512), regex(pattern = VISIBLE_NAME))]
    pub value_subject: Option<String>,
    /// `Enforce` rejects a batch with an invalid record. `Audit` stores it and counts the violation.
    #[serde(default)]
    pub mode: ValidationMode,
}

/// How much of a key or value is checked.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[expect(missing_docs, reason = "the field describes the values")]
pub enum ValidationLevel {
    #[default]
    None,
    #[serde(rename = "ID")]
    Id,
    Full,
    #[serde(rename = "JSON")]
    Json,
}

/// What happens to an invalid record.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[expect(missing_docs, reason = "the field describes the values")]
pub enum ValidationMode {
    #[default]
    Enforce,
    Audit,
}

/// Desired state of a Schema.
#[derive(Clone, Debug, PartialEq, Eq, CustomResource, Serialize, Deserialize, JsonSchema)]
#[kube(
    group = "klamm.io",
    version = "v1alpha1",
    kind = "Schema",
    plural = "schemas",
    namespaced,
    shortname = "kls",
    category = "klamm",
    status = "SchemaStatus",
    derive = "PartialEq",
    doc = "A subject of the schema registry. Each change to the schema registers a version.",
    selectable = ".spec.clusterRef.name",
    printcolumn = r#"{"name":"Cluster","type":"string","jsonPath":".spec.clusterRef.name"}"#,
    printcolumn = r#"{"name":"Subject","type":"string","jsonPath":".status.subject"}"#,
    printcolumn = r#"{"name":"Version","type":"integer","jsonPath":".status.version"}"#,
    printcolumn = r#"{"name":"Ready","type":"string","jsonPath":".status.conditions[?(@.type==\"Ready\")].status"}"#,
    printcolumn = r#"{"name":"Status","type":"string","jsonPath":".status.conditions[?(@.type==\"Ready\")].reason"}"#,
    printcolumn = r#"{"name":"Age","type":"date","jsonPath":".metadata.creationTimestamp"}"#
)]
#[serde(rename_all = "camelCase")]
#[schemars(transform = rules::without_null)]
pub struct SchemaSpec {
    /// The Cluster whose registry holds the schema. Immutable once the schema is registered.
    pub cluster_ref: ClusterRef,
    /// The subject, usually `TOPIC-value`. Defaults to the resource's name. Immutable once the schema is registered.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 512), regex(pattern = VISIBLE_NAME))]
    pub subject: Option<String>,
    /// The schema language.
    #[serde(default, rename = "type")]
    pub type_: SchemaType,
    /// The text of the schema.
    #[schemars(length(min = 1, max = 524_288))]
    pub schema: String,
    /// Registered schemas that this one uses.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 100), extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["name"]))]
    pub references: Vec<SchemaReference>,
    /// The subject's compatibility level. If omitted, the level is left as it is; see
    /// `status.compatibility`. The registry's default is `Backward`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub compatibility: Option<Compatibility>,
    /// What deleting this resource does. `Retain` keeps the subject. `SoftDelete` hides it, so that
    /// validation rejects its ids. Stored records stay readable with both.
    #[serde(default)]
    pub deletion_policy: SchemaDeletionPolicy,
    /// If true, the API server rejects deletion of this resource, and the operator never deletes
    /// the subject. If omitted or `Inherit`, the Cluster's `deletionProtection` decides: the resource can be deleted,
    /// but a protected Cluster keeps the subject. False lifts the Cluster's protection.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[serde(deserialize_with = "crate::scalar::inheritable")]
    #[schemars(schema_with = "crate::scalar::inheritable_schema")]
    pub deletion_protection: Option<bool>,
}

impl Schema {
    /// The subject in the registry, which stores it without the default context.
    pub fn subject(&self) -> String {
        let subject = self.spec.subject.as_deref().map(|it| it.trim_start_matches(":.:"));
        subject.map_or_else(|| self.name_any(), str::to_owned)
    }
}

/// A schema language.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[expect(missing_docs, reason = "the field describes the values")]
pub enum SchemaType {
    #[default]
    Avro,
    Protobuf,
    #[serde(rename = "JSON")]
    Json,
}

/// Which earlier versions a new one is checked against, and in which direction.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[expect(missing_docs, reason = "the field describes the values")]
pub enum Compatibility {
    None,
    #[default]
    Backward,
    BackwardTransitive,
    Forward,
    ForwardTransitive,
    Full,
    FullTransitive,
}

/// What deleting a Schema does to its subject.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[expect(missing_docs, reason = "the field describes the values")]
pub enum SchemaDeletionPolicy {
    #[default]
    Retain,
    SoftDelete,
}

/// A schema that another one uses.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct SchemaReference {
    /// The Avro type name, Protobuf import path or JSON Schema `$ref`.
    #[schemars(length(min = 1, max = 1024))]
    pub name: String,
    /// The subject of the referenced schema.
    #[schemars(length(min = 1, max = 512), regex(pattern = VISIBLE_NAME))]
    pub subject: String,
    /// Its version. If omitted, the declared or else the latest is used, and each new one registers a version of this
    /// schema too.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1))]
    pub version: Option<i32>,
}

/// Observed state of a Schema.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(transform = rules::without_null)]
pub struct SchemaStatus {
    /// The `metadata.generation` that this status reflects.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,
    /// The subject that this resource manages.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 512))]
    pub subject: Option<String>,
    /// The id of the last schema that was accepted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub id: Option<i64>,
    /// Its version in the subject.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub version: Option<i64>,
    /// The compatibility level in effect for the subject, as the registry names it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 32))]
    pub compatibility: Option<String>,
    /// Current conditions of the Schema. The resource reference lists their reasons.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 16), extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["type"]))]
    pub conditions: Vec<Condition>,
}

reasons! {
    /// The reasons in a Schema's conditions and Events.
    SchemaReason {
        InSync: "The schema is registered.",
        ClusterNotFound: "The Cluster does not exist.",
        ClusterNotReady: "The Cluster's brokers or its registry are not responding.",
        NamespaceNotAllowed: "The Cluster does not accept resources from this namespace.",
        GrantExceeded: "The resource names something outside of its namespace's grant. Nothing \
            that it names is read, changed or deleted.",
        RegistryDisabled: "The Cluster has no `spec.schemaRegistry`.",
        ReferenceNotFound: "A referenced subject or version is not registered yet.",
        InvalidSchema: "The schema cannot be parsed, or exceeds a limit.",
        Incompatible: "The change violates the subject's compatibility level, and was not \
            registered.",
        Conflict: "Another resource manages the subject.",
        Refused: "The registry is full or read-only, or a subject to delete is still referenced.",
        SettingsNotReset: "The subject has a compatibility level that the spec does not declare. \
            Used in a Warning Event and in the `ConfigLeftover` condition.",
        Retained: "The resource was deleted, but the subject was kept despite its deletion policy. \
            Used in a Warning Event on the Cluster.",
        StepFailed: "The finalizer could not be removed. This is retried.",
    }
}
