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
    /// `LoadBalancer`: through one load balancer per broker. `Ingress` and `TLSRoute`: through
    /// one port of an ingress controller or Gateway, by TLS passthrough. `ClusterIP`: one Service
    /// per broker, for your own proxy.
    #[serde(default, rename = "type")]
    pub type_: ListenerType,
    /// Host advertised to external clients; `{id}` is replaced by the broker id. Defaults to the
    /// address of the node or load balancer.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub advertised_host: Option<String>,
    /// Annotations for the listener's Services, Ingresses or TLSRoutes. One whose value contains
    /// `{id}` goes only on those of the brokers, with the broker id in its place.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(schema_with = "rules::config_schema::<32>")]
    pub annotations: BTreeMap<String, String>,
    /// Port advertised for all brokers. Defaults to the node port, to 443 for `Ingress` and
    /// `TLSRoute`, and otherwise to `port`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 65_535))]
    pub advertised_port: Option<i32>,
    /// External host that leads to any broker. It gets a route, and is in the certificate.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub bootstrap_host: Option<String>,
    /// Node port of the bootstrap Service. Broker N gets this plus 1 plus N. By default Kubernetes
    /// assigns them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 65_535))]
    pub node_port: Option<i32>,
    /// For `NodePort`: the types of node address to advertise, in order of preference. The operator
    /// must be able to list nodes, and a new pod waits for it. Defaults to the pod's `hostIP`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 5))]
    pub node_address_types: Vec<NodeAddressType>,
    /// Annotations only for the bootstrap Service or route.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(schema_with = "rules::config_schema::<32>")]
    pub bootstrap_annotations: BTreeMap<String, String>,
    /// Annotations only for the brokers' Services or routes; `{id}` is replaced by the broker id.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(schema_with = "rules::config_schema::<32>")]
    pub broker_annotations: BTreeMap<String, String>,
    /// Overrides for single brokers.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 256), extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["id"]))]
    pub brokers: Vec<BrokerAddress>,
    /// CIDR ranges that the load balancers accept.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(
        length(max = 64),
        inner(length(max = 64), regex(pattern = r"^[0-9a-fA-F.:]+/[0-9]{1,3}$"))
    )]
    pub load_balancer_source_ranges: Vec<String>,
    /// Load balancer implementation. Kubernetes does not allow changing it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub load_balancer_class: Option<String>,
    /// `Local` preserves clients' addresses. `Cluster`, the default, accepts traffic on every node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub external_traffic_policy: Option<TrafficPolicy>,
    /// IngressClass of the Ingresses.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub ingress_class_name: Option<String>,
    /// Gateways of the TLSRoutes, as in their `parentRefs`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(schema_with = "crate::template::open_list::<8>")]
    pub parent_refs: Vec<Value>,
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
        let broker_override = self.broker(id).and_then(|it| it.advertised_host.as_ref());
        Some(broker_override.or(self.advertised_host.as_ref())?.replace("{id}", &id.to_string()))
    }

    /// The port that clients use for a broker, or for the bootstrap if `id` is `None`. Returns `None` if Kubernetes assigns it.
    pub fn port_of(&self, id: Option<i32>) -> Option<i32> {
        let default = match self.type_ {
            ListenerType::NodePort => self.node_port_of(id),
            ListenerType::Ingress | ListenerType::TlsRoute => Some(443),
            ListenerType::Internal | ListenerType::LoadBalancer | ListenerType::ClusterIp => {
                Some(self.port)
            }
        };
        id.and_then(|id| self.broker(id)?.advertised_port).or(self.advertised_port).or(default)
    }

    /// The fixed node port of a broker or of the bootstrap.
    pub fn node_port_of(&self, id: Option<i32>) -> Option<i32> {
        let broker_override = id.and_then(|id| self.broker(id)?.node_port);
        broker_override.or_else(|| Some(self.node_port? + id.map_or(0, |id| id + 1)))
    }

    /// The annotations of a broker or of the bootstrap.
    pub fn annotations_of(&self, id: Option<i32>) -> BTreeMap<String, String> {
        let mut annotations = self.annotations.clone();
        let Some(id) = id else {
            annotations.retain(|_, value| !value.contains("{id}"));
            annotations.extend(self.bootstrap_annotations.clone());
            return annotations;
        };
        annotations.extend(self.broker_annotations.clone());
        annotations.extend(self.broker(id).into_iter().flat_map(|it| it.annotations.clone()));
        annotations.values_mut().for_each(|value| *value = value.replace("{id}", &id.to_string()));
        annotations
    }

    fn broker(&self, id: i32) -> Option<&BrokerAddress> {
        self.brokers.iter().find(|it| it.id == id)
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

/// How a listener is exposed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum ListenerType {
    /// Inside the Kubernetes cluster only.
    #[default]
    Internal,
    /// On a port of the nodes.
    NodePort,
    /// Through a load balancer for each broker.
    LoadBalancer,
    /// Through a Service for each broker, without an external address.
    #[serde(rename = "ClusterIP")]
    ClusterIp,
    /// Through an Ingress for each broker.
    Ingress,
    /// Through a Gateway API TLSRoute for each broker.
    #[serde(rename = "TLSRoute")]
    TlsRoute,
}

impl ListenerType {
    /// Whether the operator creates routes that select a broker by SNI.
    pub fn is_routed(self) -> bool {
        matches!(self, Self::Ingress | Self::TlsRoute)
    }
}

/// The type of an entry in a Node's `status.addresses`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[expect(missing_docs, reason = "Kubernetes' names")]
pub enum NodeAddressType {
    #[serde(rename = "ExternalDNS")]
    ExternalDns,
    #[serde(rename = "ExternalIP")]
    ExternalIp,
    #[serde(rename = "InternalDNS")]
    InternalDns,
    #[serde(rename = "InternalIP")]
    InternalIp,
    Hostname,
}

/// A Service's `externalTrafficPolicy`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[expect(missing_docs, reason = "Kubernetes' names")]
pub enum TrafficPolicy {
    Cluster,
    Local,
}

/// How one broker is exposed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct BrokerAddress {
    /// The broker id.
    #[schemars(range(min = 0))]
    pub id: i32,
    /// Its advertised host.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub advertised_host: Option<String>,
    /// Its advertised port.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 65_535))]
    pub advertised_port: Option<i32>,
    /// Its node port.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 65_535))]
    pub node_port: Option<i32>,
    /// Annotations for its Service or route.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(schema_with = "rules::config_schema::<32>")]
    pub annotations: BTreeMap<String, String>,
}
