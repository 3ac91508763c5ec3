//! The client listeners of a Cluster.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::rules;
use crate::security::{AuthenticationType, ListenerAuthentication};

/// A client listener.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Listener {
    /// Name of the listener. Reserved names: bootstrap, brokers, connection, controller, forward,
    /// http and internal.
    #[schemars(length(min = 1, max = 15), regex(pattern = r"^[a-z][a-z0-9]*$"))]
    pub name: String,
    /// Port of the brokers and the bootstrap Service. 9090, 9091 and 9644 are reserved.
    #[schemars(range(min = 1024, max = 65_535))]
    pub port: i32,
    /// How the listener is exposed. `Internal`: inside Kubernetes only. `NodePort`: on node ports.
    /// `LoadBalancer`: through one load balancer per broker.
    #[serde(default, rename = "type")]
    pub type_: ListenerType,
    /// Host advertised to external clients; `{id}` is replaced by the broker id. Defaults to the
    /// address of the node or load balancer.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub advertised_host: Option<String>,
    /// Annotations for the listener's Services, for example to configure load balancers.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(schema_with = "rules::config_schema::<32>")]
    pub annotations: BTreeMap<String, String>,
    /// Whether connections are encrypted with TLS. Defaults to false.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub tls: bool,
    /// A Secret with the listener's certificate in `tls.crt` and `tls.key`, and optionally its CA
    /// in `ca.crt`. It is reloaded without a restart. By default the cluster CA issues one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253), regex(pattern = r"^[a-z0-9][a-z0-9.-]*$"))]
    pub certificate_secret_name: Option<String>,
    /// Additional DNS names and IP addresses for the certificate that the cluster CA issues.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(
        length(max = 32),
        inner(length(max = 253), regex(pattern = r"^(\*\.)?[a-zA-Z0-9.:-]+$"))
    )]
    pub alternative_names: Vec<String>,
    /// How clients authenticate. If omitted, every client is `User:ANONYMOUS`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub authentication: Option<ListenerAuthentication>,
    /// Sources that may reach the listener, as in a NetworkPolicy's `from`. Defaults to all.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(schema_with = "crate::template::open_list::<32>", extend("minItems" = 1))]
    pub network_policy_peers: Vec<Value>,
}

impl Listener {
    /// The host that the spec sets for a broker, if any.
    pub fn host_of(&self, id: i32) -> Option<String> {
        Some(self.advertised_host.as_ref()?.replace("{id}", &id.to_string()))
    }

    /// The type of credential that clients need, if any.
    pub fn authentication_type(&self) -> Option<AuthenticationType> {
        self.authentication.as_ref().map(|it| it.type_)
    }

    /// Kafka's `security.protocol`.
    pub fn security_protocol(&self) -> &'static str {
        let has_sasl = self.authentication_type().is_some_and(|it| it != AuthenticationType::Tls);
        match (has_sasl, self.tls) {
            (false, false) => "PLAINTEXT",
            (false, true) => "SSL",
            (true, false) => "SASL_PLAINTEXT",
            (true, true) => "SASL_SSL",
        }
    }
}

/// From where a listener can be reached.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum ListenerType {
    /// From pods.
    #[default]
    Internal,
    /// On a port of the nodes.
    NodePort,
    /// Through a load balancer for each broker.
    LoadBalancer,
}
