//! The security fields of a Cluster: certificates, authentication, authorization and the NetworkPolicy.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::duration::Span;
use crate::invisible::VISIBLE_NAME;
use crate::quantity::Quantity;
use crate::rules;
use crate::user::Quotas;

/// Internal TLS and certificate authorities.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Security {
    /// Protocol among the brokers and the operator. Can be changed without downtime. If omitted,
    /// it is `MutualTLS` for a new Cluster and for one with `authorization` or a secured listener;
    /// other Clusters keep their protocol.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub internal: Option<InternalProtocol>,
    /// The CA that signs the certificates of brokers and the operator. Any certificate that it
    /// signs gives full access to the Cluster.
    #[serde(default, rename = "clusterCA", skip_serializing_if = "Option::is_none")]
    pub cluster_ca: Option<CertificateAuthority>,
    /// The CA that signs the certificates of Users.
    #[serde(default, rename = "clientCA", skip_serializing_if = "Option::is_none")]
    pub client_ca: Option<CertificateAuthority>,
}

/// The protocol of the internal listener.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum InternalProtocol {
    /// TLS with certificates on both sides.
    #[serde(rename = "MutualTLS")]
    MutualTls,
    /// No encryption or authentication.
    Plaintext,
}

/// Configuration of a CA.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct CertificateAuthority {
    /// A Secret with your own CA in `tls.crt` and `tls.key`, and optionally its root in `ca.crt`.
    /// A change of its content starts a replacement. By default the operator generates the CA.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253), regex(pattern = r"^[a-z0-9][a-z0-9.-]*$"))]
    pub secret_name: Option<String>,
    /// Lifetime of a generated CA, which is replaced after two thirds of it. Defaults to 3650.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 36_500))]
    pub validity_days: Option<i32>,
    /// Lifetime of issued certificates, which are renewed after two thirds of it. Defaults to 365.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 36_500))]
    pub certificate_validity_days: Option<i32>,
    /// Set this to a new value to replace a generated CA and its key.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 64))]
    pub rotation: Option<String>,
    /// How long applications have to load their updated Secrets during a replacement. Defaults to
    /// `7d` if a listener depends on this CA, otherwise to `0s`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub overlap: Option<Span>,
}

/// How a listener identifies its clients.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct ListenerAuthentication {
    /// `SCRAM`: passwords, with SCRAM-SHA-512, SCRAM-SHA-256 and, over TLS, PLAIN. `TLS`:
    /// certificates signed by the client CA. `OAuth`: JSON Web Tokens, with OAUTHBEARER. `ServiceAccount`:
    /// tokens of this Kubernetes cluster's ServiceAccounts that a User names, with OAUTHBEARER.
    #[serde(rename = "type")]
    pub type_: AuthenticationType,
    /// Token validation. Required for `OAuth`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub oauth: Option<OAuth>,
    /// The audience of the pods' projected tokens. Required for `ServiceAccount`. Choose one for each
    /// Cluster, and never that of the API server.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253), regex(pattern = r"^[a-zA-Z0-9._:/-]+$"))]
    pub audience: Option<String>,
}

/// The kinds of credentials that a listener can accept.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum AuthenticationType {
    /// Passwords.
    #[serde(rename = "SCRAM")]
    Scram,
    /// Client certificates.
    #[serde(rename = "TLS")]
    Tls,
    /// JSON Web Tokens.
    OAuth,
    /// Tokens of Kubernetes ServiceAccounts.
    ServiceAccount,
}

/// Validation of JSON Web Tokens.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct OAuth {
    /// Required value of the `iss` claim.
    #[schemars(length(min = 1, max = 512))]
    pub issuer: String,
    /// Required value of the `aud` claim.
    #[schemars(length(min = 1, max = 512))]
    pub audience: String,
    /// URL of the issuer's signing keys.
    #[schemars(length(max = 1024), regex(pattern = r"^https?://\S+$"))]
    pub jwks_url: String,
    /// The claim that holds the user name. Defaults to `sub`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 128))]
    pub username_claim: Option<String>,
    /// A Secret whose `ca.crt` verifies `jwksUrl`. Defaults to the image's trust store.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253), regex(pattern = r"^[a-z0-9][a-z0-9.-]*$"))]
    pub ca_secret_name: Option<String>,
}

/// Access control.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Authorization {
    /// Principals that bypass ACLs, such as `User:admin` or `User:CN=admin`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 64), inner(length(max = 260), regex(pattern = r"^User:[^;\r\n]+$")))]
    pub super_users: Vec<String>,
    /// What the resources of other namespaces may name. A namespace must also be in
    /// `allowedNamespaces`. Users always need an entry here. The other kinds need one if the list
    /// is not empty.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 256), extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["name"]))]
    pub namespaces: Vec<NamespaceGrant>,
}

/// What the resources of one namespace may name, and its Users may grant themselves.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct NamespaceGrant {
    /// Name of the namespace.
    #[schemars(length(min = 1, max = 63))]
    pub name: String,
    /// Topics with their subjects, groups and transactional ids that the namespace may manage and
    /// grant any operation on. A trailing `*` makes a name a prefix.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 64), inner(length(min = 1, max = 255), regex(pattern = VISIBLE_NAME)))]
    pub resources: Vec<String>,
    /// Topics on which only `Read`, `Describe` and `DescribeConfigs` may be granted. Resets may
    /// name them, and references and validation their subjects. A trailing `*` makes a name a
    /// prefix.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 64), inner(length(min = 1, max = 255), regex(pattern = VISIBLE_NAME)))]
    pub read_topics: Vec<String>,
    /// Default and maximum quotas of each User.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub quotas: Option<Quotas>,
    /// Limits on the namespace's topics. With limits, its Users cannot be granted `Create`, `Alter`
    /// or `AlterConfigs` on topics.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub limits: Option<NamespaceLimits>,
}

/// Limits on the topics within a namespace's `resources`, except those that another namespace
/// declares.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct NamespaceLimits {
    /// Maximum number of topics.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 0))]
    pub topics: Option<i64>,
    /// Maximum number of partitions. New Topics must set `partitions`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 0))]
    pub partitions: Option<i64>,
    /// Maximum sum of `retention.bytes` over all partitions, for example `500Gi`. Replicas are not
    /// counted. New Topics must set `partitions` and `retention.bytes`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub retained_bytes: Option<Quantity>,
}

/// Additional metadata of a generated Secret.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SecretTemplate {
    /// Additional labels. Klamm's own take precedence.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(schema_with = "rules::config_schema::<32>")]
    pub labels: BTreeMap<String, String>,
    /// Additional annotations. Klamm's own take precedence.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(schema_with = "rules::config_schema::<32>")]
    pub annotations: BTreeMap<String, String>,
}

/// The generated NetworkPolicy.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct NetworkPolicy {
    /// Whether the operator creates a NetworkPolicy. Defaults to true.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub enabled: Option<bool>,
    /// Sources besides the operator that may reach port 9644, as in a NetworkPolicy's `from`.
    /// Defaults to all.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(schema_with = "crate::template::open_list::<32>", extend("minItems" = 1))]
    pub metrics_peers: Vec<Value>,
}

/// Observed security of a Cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct SecurityStatus {
    /// State of the internal listener. A migration from `Plaintext` passes through `Accepting`,
    /// `Connecting` and `Requiring` to `MutualTLS`.
    pub internal: InternalPhase,
    /// Whether all brokers enforce ACLs.
    pub authorization: bool,
    /// The cluster CA.
    #[serde(default, rename = "clusterCA", skip_serializing_if = "Option::is_none")]
    pub cluster_ca: Option<AuthorityStatus>,
    /// The client CA.
    #[serde(default, rename = "clientCA", skip_serializing_if = "Option::is_none")]
    pub client_ca: Option<AuthorityStatus>,
}

/// The steps between a plaintext internal listener and mutual TLS.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
pub enum InternalPhase {
    /// No TLS.
    #[default]
    Plaintext,
    /// Brokers accept both protocols and connect in plaintext.
    Accepting,
    /// Brokers accept both protocols and connect with TLS.
    Connecting,
    /// Brokers are instructed to refuse plaintext.
    Requiring,
    /// All brokers refuse plaintext.
    #[serde(rename = "MutualTLS")]
    MutualTls,
}

/// Observed state of a CA.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct AuthorityStatus {
    /// SHA-256 fingerprint of the CA that signs certificates.
    #[schemars(length(max = 64))]
    pub fingerprint: String,
    /// When that CA expires (RFC 3339).
    #[schemars(length(max = 40), extend("format" = "date-time"))]
    pub not_after: String,
    /// `Stable`: one CA is trusted. `Trusting`: its successor is being distributed. `Reissuing`:
    /// the successor signs, and the old CA is still trusted.
    pub phase: AuthorityPhase,
}

/// The steps of a CA replacement.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum AuthorityPhase {
    /// No replacement is in progress.
    Stable,
    /// The new CA is trusted but does not sign yet.
    Trusting,
    /// The new CA signs, and the old one is still trusted.
    Reissuing,
}
