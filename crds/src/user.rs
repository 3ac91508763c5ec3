//! The User: one principal's credential, ACLs and quotas.

use kube::{CustomResource, ResourceExt};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::cluster_ref::ClusterRef;
use crate::conditions::{Condition, reasons};
use crate::invisible::VISIBLE_NAME;
use crate::quantity::Quantity;
use crate::rules;
use crate::security::SecretTemplate;
use crate::topic::ExistingPolicy;

/// Desired state of a User.
#[derive(Clone, Debug, PartialEq, Eq, CustomResource, Serialize, Deserialize, JsonSchema)]
#[kube(
    group = "klamm.io",
    version = "v1alpha1",
    kind = "User",
    namespaced,
    shortname = "klu",
    category = "klamm",
    status = "UserStatus",
    derive = "PartialEq",
    doc = "One principal's credential, ACLs and quotas, with a Secret for its application.",
    selectable = ".spec.clusterRef.name",
    printcolumn = r#"{"name":"Cluster","type":"string","jsonPath":".spec.clusterRef.name"}"#,
    printcolumn = r#"{"name":"Principal","type":"string","jsonPath":".status.principal"}"#,
    printcolumn = r#"{"name":"Secret","type":"string","jsonPath":".status.secretName"}"#,
    printcolumn = r#"{"name":"Ready","type":"string","jsonPath":".status.conditions[?(@.type==\"Ready\")].status"}"#,
    printcolumn = r#"{"name":"Status","type":"string","jsonPath":".status.conditions[?(@.type==\"Ready\")].reason"}"#,
    printcolumn = r#"{"name":"Age","type":"date","jsonPath":".metadata.creationTimestamp"}"#
)]
#[serde(rename_all = "camelCase")]
#[schemars(transform = rules::without_null)]
pub struct UserSpec {
    /// The Cluster that the user belongs to. Immutable once the user exists.
    pub cluster_ref: ClusterRef,
    /// The user name in Kafka. Defaults to the resource's name. Outside the Cluster's namespace,
    /// it is prefixed with the namespace and a dot. Immutable once the user exists.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 255), regex(pattern = VISIBLE_NAME))]
    pub username: Option<String>,
    /// The user's credential.
    pub authentication: UserAuthentication,
    /// What to do if the user already has a password or ACLs. `Adopt` replaces them, and `Fail` reports
    /// `Conflict`. Defaults to `Adopt`, except in a Helm release, whose rollback would delete that user. A
    /// User outside the Cluster's namespace never adopts.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub existing: Option<ExistingPolicy>,
    /// An older spelling: true means `existing: Adopt`, and false `Fail`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub adopt_existing: Option<bool>,
    /// The listener that the Secret's settings connect to. Defaults to the first one that accepts
    /// this type of credential.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 15))]
    pub listener: Option<String>,
    /// Name of the generated Secret. Defaults to the resource's name. Immutable once the user exists.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253), regex(pattern = r"^[a-z0-9][a-z0-9.-]*$"))]
    pub secret_name: Option<String>,
    /// Labels and annotations for the generated Secret, for example for a tool that replicates it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub secret_template: Option<SecretTemplate>,
    /// Where the application mounts the Secret, for the paths in `librdkafka.properties`. Defaults
    /// to `/etc/klamm-user`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 512), regex(pattern = r"^/\S+$"))]
    pub mount_path: Option<String>,
    /// Allows producing: `Write` and `Describe`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub producer: Option<Producer>,
    /// Allows consuming: `Read` and `Describe`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub consumer: Option<Consumer>,
    /// Additional ACLs. ACLs of this principal that the resource does not declare are removed.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 1024))]
    pub acls: Vec<AclRule>,
    /// Limits per broker, shared by all of the user's connections.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub quotas: Option<Quotas>,
    /// If true, the API server rejects deletion of this resource, so that a mistaken uninstall does not
    /// revoke the login. Deleting the namespace still revokes it. The Cluster's protection does not apply.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub deletion_protection: bool,
}

/// The credential of a User.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct UserAuthentication {
    /// `SCRAM`: a password, for the principal `User:NAME`. `TLS`: a certificate, for
    /// `User:CN=NAME`. `External`: no credential or Secret, only ACLs and quotas for `User:NAME`,
    /// such as an OAuth subject. `ServiceAccount`: the token of a pod in this namespace, for
    /// `User:system:serviceaccount:NAMESPACE:NAME`; a ConfigMap takes the place of the Secret. Immutable once the user exists.
    #[serde(rename = "type")]
    pub type_: CredentialType,
    /// The ServiceAccount, for that type. Defaults to the resource's name. Immutable once the user exists.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253), regex(pattern = r"^[a-z0-9][a-z0-9.-]*$"))]
    pub service_account_name: Option<String>,
    /// A Secret in this namespace that holds the password. By default one is generated.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub password_secret_ref: Option<SecretKeyRef>,
    /// Set this to a new value to replace the generated credential. Connections that use the old
    /// one are closed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 64))]
    pub rotation: Option<String>,
}

/// The kinds of credentials.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum CredentialType {
    /// A password.
    #[serde(rename = "SCRAM")]
    Scram,
    /// A client certificate.
    #[serde(rename = "TLS")]
    Tls,
    /// Managed elsewhere.
    External,
    /// The token of a Kubernetes ServiceAccount.
    ServiceAccount,
}

/// One value of a Secret.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SecretKeyRef {
    /// Name of the Secret.
    #[schemars(length(min = 1, max = 253), regex(pattern = r"^[a-z0-9][a-z0-9.-]*$"))]
    pub name: String,
    /// Key within the Secret.
    #[schemars(length(min = 1, max = 253))]
    pub key: String,
}

/// What a User may produce to.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Producer {
    /// Topic names. A trailing `*` makes a name a prefix.
    #[schemars(
        length(min = 1, max = 256),
        inner(length(min = 1, max = 250), regex(pattern = r"^[a-zA-Z0-9._-]*\*?$"))
    )]
    pub topics: Vec<String>,
    /// Transactional ids. A trailing `*` makes an id a prefix.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 256), inner(length(min = 1, max = 255), regex(pattern = VISIBLE_NAME)))]
    pub transactional_ids: Vec<String>,
}

/// What a User may consume from.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Consumer {
    /// Topic names. A trailing `*` makes a name a prefix.
    #[schemars(
        length(min = 1, max = 256),
        inner(length(min = 1, max = 250), regex(pattern = r"^[a-zA-Z0-9._-]*\*?$"))
    )]
    pub topics: Vec<String>,
    /// Consumer group ids. A trailing `*` makes an id a prefix.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 256), inner(length(min = 1, max = 255), regex(pattern = VISIBLE_NAME)))]
    pub groups: Vec<String>,
}

/// Allows or denies operations on a resource.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct AclRule {
    /// Type of the resource.
    pub resource: AclResource,
    /// Name of the resource, or `*` for all. Must be omitted for `Cluster`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 255), regex(pattern = VISIBLE_NAME))]
    pub name: Option<String>,
    /// If true, the rule applies to all names that begin with `name`.
    #[serde(default)]
    pub prefix: bool,
    /// Any of `All`, `Read`, `Write`, `Create`, `Delete`, `Alter`, `Describe`, `ClusterAction`,
    /// `DescribeConfigs`, `AlterConfigs` and `IdempotentWrite`.
    #[schemars(length(min = 1, max = 11))]
    pub operations: Vec<AclOperation>,
    /// If true, the operations are denied, even if another rule allows them.
    #[serde(default)]
    pub deny: bool,
    /// The client IP address that the rule applies to. Defaults to all.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 64), regex(pattern = r"^(\*|[0-9a-fA-F.:/]+)$"))]
    pub host: Option<String>,
}

/// Resource types, with their codes in the Kafka protocol.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[expect(missing_docs, reason = "Kafka's names")]
pub enum AclResource {
    Topic = 2,
    Group = 3,
    Cluster = 4,
    TransactionalId = 5,
}

/// Operations, with their codes in the Kafka protocol.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[expect(missing_docs, reason = "Kafka's names")]
pub enum AclOperation {
    All = 2,
    Read = 3,
    Write = 4,
    Create = 5,
    Delete = 6,
    Alter = 7,
    Describe = 8,
    ClusterAction = 9,
    DescribeConfigs = 10,
    AlterConfigs = 11,
    IdempotentWrite = 12,
}

/// Limits of a user on each broker.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Quotas {
    /// Bytes produced per second, for example `10Mi`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub producer_byte_rate: Option<Quantity>,
    /// Bytes fetched per second, for example `10Mi`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub consumer_byte_rate: Option<Quantity>,
    /// Request handling time, as a percentage of one thread.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 100_000))]
    pub request_percentage: Option<i32>,
}

/// Observed state of a User.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(transform = rules::without_null)]
pub struct UserStatus {
    /// The `metadata.generation` that this status reflects.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,
    /// The principal that this resource manages.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 512))]
    pub principal: Option<String>,
    /// Whether the login was revoked because the User is no longer permitted.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub revoked: bool,
    /// The Secret with the credential and client settings.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 253))]
    pub secret_name: Option<String>,
    /// For a ServiceAccount, the ConfigMap with the client settings.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 253))]
    pub config_map_name: Option<String>,
    /// When the certificate in the Secret expires (RFC 3339).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 40), extend("format" = "date-time"))]
    pub not_after: Option<String>,
    /// SHA-256 fingerprint of the newest cluster CA in the Secret. A CA replacement waits for it.
    #[serde(default, rename = "clusterCA", skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 64))]
    pub cluster_ca: Option<String>,
    /// Current conditions of the User. The resource reference lists their reasons.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 16), extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["type"]))]
    pub conditions: Vec<Condition>,
}

reasons! {
    /// The reasons in a User's conditions and Events.
    UserReason {
        InSync: "The credential, ACLs and quotas match the spec.",
        Syncing: "Changes are being applied.",
        ClusterNotFound: "The Cluster does not exist.",
        ClusterNotReady: "The Cluster's brokers are not responding, or are still being secured.",
        NamespaceNotAllowed: "The Cluster does not accept Users from this namespace. Any earlier \
            access has been revoked.",
        GrantExceeded: "The User asks for more than the Cluster grants to its namespace. Only the \
            permitted part is in effect.",
        ListenerNotFound: "No listener of the Cluster accepts this type of credential.",
        InvalidSpec: "The spec is invalid, or a Secret cannot be used.",
        Conflict: "Another resource manages the principal.",
        Forbidden: "Kubernetes refused access to a Secret.",
        StepFailed: "A request failed and will be retried.",
    }
}

impl User {
    /// The resource's namespace, if it differs from its Cluster's.
    pub fn foreign_namespace(&self) -> Option<&str> {
        let namespace = self.metadata.namespace.as_deref().unwrap_or("default");
        (self.spec.cluster_ref.namespace.as_deref()? != namespace).then_some(namespace)
    }

    /// The SASL user name or certificate common name. Namespaces contain no dots, so no namespace
    /// can produce another's names.
    pub fn username(&self) -> String {
        if self.spec.authentication.type_ == CredentialType::ServiceAccount {
            let namespace = self.metadata.namespace.as_deref().unwrap_or("default");
            return format!("system:serviceaccount:{namespace}:{}", self.service_account_name());
        }
        let name = self.own_name();
        match self.foreign_namespace() {
            Some(namespace) => format!("{namespace}.{name}"),
            None => name,
        }
    }

    /// The user name without the namespace.
    pub(crate) fn own_name(&self) -> String {
        self.spec.username.clone().unwrap_or_else(|| self.name_any())
    }

    pub(crate) fn service_account_name(&self) -> String {
        self.spec.authentication.service_account_name.clone().unwrap_or_else(|| self.name_any())
    }

    /// Whether the spec says to take over an existing user; `None` if it leaves that open.
    pub fn adopts_existing(&self) -> Option<bool> {
        self.spec.existing.map(|it| it == ExistingPolicy::Adopt).or(self.spec.adopt_existing)
    }

    /// The principal without `User:`, as quotas name it.
    pub fn principal_name(&self) -> String {
        match self.spec.authentication.type_ {
            CredentialType::Tls => format!("CN={}", self.username()),
            CredentialType::Scram | CredentialType::External | CredentialType::ServiceAccount => {
                self.username()
            }
        }
    }

    /// The principal, as ACLs name it.
    pub fn principal(&self) -> String {
        format!("User:{}", self.principal_name())
    }

    /// The name of the generated Secret.
    pub fn secret_name(&self) -> String {
        self.spec.secret_name.clone().unwrap_or_else(|| self.name_any())
    }
}
