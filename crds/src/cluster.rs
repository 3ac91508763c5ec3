//! The Cluster resource: brokers, storage, listeners and settings.
//!
//! Fields about pods and volumes take effect only on Kubernetes. `klamm up` validates and then
//! ignores them.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use kube::CustomResource;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::conditions::{Condition, reasons};
use crate::duration::{Span, SpanOrManual};
pub use crate::listener::{Listener, ListenerType};
use crate::quantity::Quantity;
use crate::registry::SchemaRegistry;
use crate::rules;
use crate::security::{
    Authorization, InternalProtocol, NetworkPolicy, SecretTemplate, Security, SecurityStatus,
};
use crate::template::Template;
use crate::tiering::{Bootstrap, FromBucket, FromBucketMode, TieredStorage};

/// Desired state of a Cluster.
#[derive(Clone, Debug, PartialEq, Eq, CustomResource, Serialize, Deserialize, JsonSchema)]
#[kube(
    group = "klamm.io",
    version = "v1alpha1",
    kind = "Cluster",
    namespaced,
    shortname = "klc",
    category = "klamm",
    status = "ClusterStatus",
    derive = "PartialEq",
    doc = "A cluster of Kafka-compatible brokers, with their storage and configuration.",
    scale(
        spec_replicas_path = ".spec.replicas",
        status_replicas_path = ".status.replicas",
        label_selector_path = ".status.selector"
    ),
    printcolumn = r#"{"name":"Ready","type":"string","jsonPath":".status.conditions[?(@.type==\"Ready\")].status"}"#,
    printcolumn = r#"{"name":"Brokers","type":"integer","jsonPath":".status.readyReplicas"}"#,
    printcolumn = r#"{"name":"Desired","type":"integer","jsonPath":".status.replicas"}"#,
    printcolumn = r#"{"name":"Status","type":"string","jsonPath":".status.conditions[?(@.type==\"Ready\")].reason"}"#,
    printcolumn = r#"{"name":"Bootstrap","type":"string","jsonPath":".status.listeners[0].bootstrap"}"#,
    printcolumn = r#"{"name":"Age","type":"date","jsonPath":".metadata.creationTimestamp"}"#,
    printcolumn = r#"{"name":"Paused","type":"boolean","jsonPath":".spec.paused","priority":1}"#
)]
#[serde(rename_all = "camelCase")]
#[schemars(transform = rules::without_null)]
pub struct ClusterSpec {
    /// Number of brokers. Must be omitted if `nodePools` is set.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 256))]
    pub replicas: Option<i32>,
    /// Groups of nodes, each with its own size, roles and pod template. Replaces `replicas`: existing
    /// brokers are drained into the pools, whose `firstId`s must then be at least 100.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 16), extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["name"]))]
    pub node_pools: Vec<NodePool>,
    /// Numbering of the broker pods, which determines their node ids. Starts at 0 by default. With
    /// `nodePools`, set it in each pool.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ordinals: Option<Ordinals>,
    /// Persistent storage for each broker.
    pub storage: Storage,
    /// Object storage for the closed segments of tiered topics. Cannot be removed or change its bucket while that is in use.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tiered_storage: Option<TieredStorage>,
    /// Initial data of a new Cluster. Immutable, except for `takeover`. By default the Cluster
    /// starts empty.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bootstrap: Option<Bootstrap>,
    /// Client listeners. Defaults to one `Internal` listener named `client` on port 9092.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 8), extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["name"]))]
    pub listeners: Vec<Listener>,
    /// Enables ACLs: a request is denied unless an ACL allows it. Set it to `{}` for the defaults.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub authorization: Option<Authorization>,
    /// Mutual TLS among the brokers and the operator, and the certificate authorities.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub security: Option<Security>,
    /// Labels and annotations for the Cluster's generated Secrets, which give full access to it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub secret_template: Option<SecretTemplate>,
    /// The generated NetworkPolicy. See also each listener's `networkPolicyPeers`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub network_policy: Option<NetworkPolicy>,
    /// Runs a schema registry in the brokers, on port 8081. Changing this restarts them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub schema_registry: Option<SchemaRegistry>,
    /// Runs the web console and the HTTP API behind the Service `NAME-console`, on port 8080.
    /// `klamm up` ignores this, and always serves them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub console: Option<crate::console::Console>,
    /// Broker settings by their Kafka names, for example `log.retention.hours`. Values are strings,
    /// numbers or booleans.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[serde(deserialize_with = "crate::scalar::map")]
    #[schemars(schema_with = "crate::scalar::settings_schema::<256>")]
    pub config: BTreeMap<String, String>,
    /// Rack awareness, which spreads a partition's replicas across zones or regions. Disabled by
    /// default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rack: Option<Rack>,
    /// Handling of pod evictions and lost nodes.
    #[serde(default)]
    pub disruption: Disruption,
    /// Namespaces whose Topics, ConsumerGroups, Users and Schemas may reference this Cluster.
    #[serde(default)]
    pub allowed_namespaces: AllowedNamespaces,
    /// Container image of the brokers. Defaults to the operator's image at the time the Cluster was
    /// created. Upgrading the operator does not change it, but sets the `UpgradeAvailable`
    /// condition.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 512))]
    pub image: Option<String>,
    /// Controls when a broker upgrade is finalized.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub upgrade: Option<Upgrade>,
    /// Pod template overrides for the brokers.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub template: Option<Template>,
    /// If true, all brokers are stopped. Their volumes and data are kept.
    #[serde(default)]
    pub hibernated: bool,
    /// If true, the operator makes no changes but still updates the status.
    #[serde(default)]
    pub paused: bool,
    /// If true, the API server rejects deletion of the Cluster, through an admission policy that is
    /// installed with the CRDs. Deleting one of its Topics, ConsumerGroups or Schemas then keeps
    /// the data, unless that resource sets `deletionProtection: false`. The operator also makes the
    /// volumes survive the deletion of the namespace, or reports `VolumesUnprotected`.
    #[serde(default)]
    pub deletion_protection: bool,
    /// How long a deleted topic is kept, so that `klamm topic undelete` can bring it back. If omitted,
    /// deleting a topic erases it at once.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub deleted_topic_retention: Option<Span>,
}

/// Persistent storage of each broker.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Storage {
    /// Storage size per broker, for example `10Gi`. Volumes grow with it, but never shrink.
    pub size: Quantity,
    /// StorageClass of the volumes. Changing it replaces them one at a time. If omitted, new volumes get the
    /// default StorageClass.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub storage_class_name: Option<String>,
    /// What happens to the volumes when the Cluster is deleted. `Retain` keeps them for reuse by a
    /// Cluster with the same name and namespace. `Delete` deletes them and their data.
    #[serde(default)]
    pub on_delete: VolumePolicy,
    /// What happens to a broker's volume after a scale-down has moved its replicas to other
    /// brokers. `Retain` keeps the volume. `Delete` deletes it, unless you created its claim yourself.
    #[serde(default = "default_scale_down_policy")]
    pub on_scale_down: VolumePolicy,
    /// If true, brokers store their data in an `emptyDir`, and lose it with their pod. For tests.
    /// Immutable.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub ephemeral: bool,
    /// Labels added to the volume claims. Removing one here does not remove it from them.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(schema_with = "rules::config_schema::<32>")]
    pub labels: BTreeMap<String, String>,
    /// Annotations added to the volume claims. Removing one here does not remove it from them.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(schema_with = "rules::config_schema::<32>")]
    pub annotations: BTreeMap<String, String>,
}

/// The volumes of one pool.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct PoolStorage {
    /// Storage size per node. Volumes grow with it, but never shrink.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub size: Option<Quantity>,
    /// StorageClass of the volumes. Changing it replaces them one at a time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub storage_class_name: Option<String>,
}

fn default_scale_down_policy() -> VolumePolicy {
    VolumePolicy::Delete
}

/// What happens to volumes that are no longer used.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum VolumePolicy {
    /// Keep the volumes for reuse under the same name and namespace.
    #[default]
    Retain,
    /// Delete the volumes and their data.
    Delete,
}

/// A group of identically configured nodes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct NodePool {
    /// Name of the pool. Its pods are named CLUSTER-POOL-N, and CLUSTER-POOL may have at most 52
    /// characters. Immutable.
    #[schemars(length(min = 1, max = 50), regex(pattern = r"^[a-z]([a-z0-9-]*[a-z0-9])?$"))]
    pub name: String,
    /// Number of nodes in the pool.
    #[schemars(range(min = 1, max = 100))]
    pub replicas: i32,
    /// Base node id: each node's id is this plus its pod ordinal. Must differ by at least 100
    /// between pools. Immutable.
    #[schemars(range(min = 0, max = 10_000))]
    pub first_id: i32,
    /// Numbering of the pool's pods. Starts at 0 by default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ordinals: Option<Ordinals>,
    /// Roles of the nodes. `Combined`: brokers, the first of which may also vote in the metadata
    /// quorum. `Broker`: brokers that never vote. `Controller`: voters that hold no partitions.
    /// Immutable.
    #[serde(default)]
    pub roles: PoolRoles,
    /// Overrides the Cluster's `storage` for this pool.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub storage: Option<PoolStorage>,
    /// Pod template overrides for the pool. Defaults to the Cluster's `template`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub template: Option<Template>,
}

/// Numbering of pods, which have consecutive ordinals as in a StatefulSet.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Ordinals {
    /// First pod ordinal, as in a StatefulSet. To remove the first broker, increase it by one and
    /// decrease `replicas` by one. If `replicas` is unchanged, a new broker is added at the end to
    /// replace it.
    #[schemars(range(min = 0, max = 10_000))]
    pub start: i32,
}

impl Ordinals {
    /// Returns the ordinals of `replicas` pods.
    fn to_range(declared: Option<Self>, replicas: i32) -> Range<i32> {
        let start = declared.map_or(0, |it| it.start);
        start..start.saturating_add(replicas)
    }

    /// Converts a range of ordinals into the `ordinals` and `replicas` fields.
    fn from_range(ordinals: &Range<i32>) -> (Option<Self>, i32) {
        let start = ordinals.start;
        ((start != 0).then_some(Self { start }), ordinals.end - start)
    }
}

impl NodePool {
    /// Returns the ordinals of the pool's pods.
    pub fn pods(&self) -> Range<i32> {
        Ordinals::to_range(self.ordinals, self.replicas)
    }

    /// Sets `ordinals` and `replicas` to cover this range.
    pub fn set_pods(&mut self, ordinals: &Range<i32>) {
        (self.ordinals, self.replicas) = Ordinals::from_range(ordinals);
    }
}

/// The roles of a pool's nodes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum PoolRoles {
    /// Brokers, the first of which may also vote in the metadata quorum.
    #[default]
    Combined,
    /// Brokers that never vote.
    Broker,
    /// Voters in the metadata quorum that hold no partitions.
    Controller,
}

/// Rack awareness settings.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Rack {
    /// Node label used as each broker's `broker.rack`: the node's zone or its region. Requires
    /// Kubernetes 1.35 or later.
    #[serde(default)]
    pub topology_key: TopologyKey,
}

/// The node label that provides a broker's rack.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum TopologyKey {
    /// The zone.
    #[default]
    #[serde(rename = "topology.kubernetes.io/zone")]
    Zone,
    /// The region.
    #[serde(rename = "topology.kubernetes.io/region")]
    Region,
}

impl TopologyKey {
    /// Returns the label's key.
    pub fn label(self) -> &'static str {
        match self {
            Self::Zone => "topology.kubernetes.io/zone",
            Self::Region => "topology.kubernetes.io/region",
        }
    }
}

/// Handling of pod evictions and lost nodes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Disruption {
    /// Whether to create a PodDisruptionBudget that limits evictions to one broker at a time.
    #[serde(default = "default_true")]
    pub pdb: bool,
    /// How long to wait for an unreachable node before its broker gets a new volume on another
    /// node. Applies only to node-local volumes whose data is fully replicated on other brokers.
    #[serde(default = "node_loss_timeout")]
    pub node_loss_timeout: Span,
}

impl Default for Disruption {
    fn default() -> Self {
        Self { pdb: true, node_loss_timeout: node_loss_timeout() }
    }
}

fn node_loss_timeout() -> Span {
    Span("10m".to_owned())
}

/// Finalization of broker upgrades.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Upgrade {
    /// How long all brokers must run a new version before it is finalized, or `Manual` to wait for
    /// `klamm cluster finalize`. Until then you can roll back to the previous image. Afterwards,
    /// brokers may write data that it cannot read.
    #[serde(default = "finalize_after")]
    pub finalize_after: SpanOrManual,
}

/// The default covers a full day, including its peak load and an unattended night.
fn finalize_after() -> SpanOrManual {
    SpanOrManual("24h".to_owned())
}

/// The namespaces whose resources may reference a Cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct AllowedNamespaces {
    /// `Same`: only the Cluster's namespace. `All`: every namespace. `Names`: the Cluster's
    /// namespace and those in `names`.
    #[serde(default)]
    pub from: NamespacesFrom,
    /// Namespaces allowed with `from: Names`. The Cluster's own is always allowed.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 64), inner(length(min = 1, max = 63)), extend("x-kubernetes-list-type" = "set"))]
    pub names: Vec<String>,
}

/// How the allowed namespaces are selected.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum NamespacesFrom {
    /// Only the Cluster's namespace.
    #[default]
    Same,
    /// Every namespace.
    All,
    /// The Cluster's namespace and those in `names`.
    Names,
}

impl AllowedNamespaces {
    /// Whether a resource in `namespace` may reference a Cluster in `cluster_namespace`.
    pub fn allows(&self, namespace: &str, cluster_namespace: &str) -> bool {
        namespace == cluster_namespace
            || match self.from {
                NamespacesFrom::Same => false,
                NamespacesFrom::All => true,
                NamespacesFrom::Names => self.names.iter().any(|it| it == namespace),
            }
    }
}

/// The number of brokers if `replicas` is omitted.
const DEFAULT_REPLICAS: i32 = 3;

impl ClusterSpec {
    /// Returns the size and StorageClass of a pool's volumes.
    pub fn storage_of(&self, pool: Option<&str>) -> (&Quantity, Option<&String>) {
        let pool = self.node_pools.iter().find(|it| Some(it.name.as_str()) == pool);
        let pool_storage = pool.and_then(|it| it.storage.as_ref());
        (
            pool_storage.and_then(|it| it.size.as_ref()).unwrap_or(&self.storage.size),
            pool_storage
                .and_then(|it| it.storage_class_name.as_ref())
                .or(self.storage.storage_class_name.as_ref()),
        )
    }

    /// Returns the declared listeners, or the default one.
    pub fn client_listeners(&self) -> Vec<Listener> {
        match self.listeners.as_slice() {
            [] => vec![Listener { name: "client".to_owned(), port: 9092, ..Listener::default() }],
            declared => declared.to_vec(),
        }
    }

    /// Whether a client listener uses TLS or authentication.
    pub fn has_secured_listener(&self) -> bool {
        self.listeners.iter().any(|it| it.tls || it.authentication.is_some())
    }

    /// Whether the internal listener should use mutual TLS; `None` if the spec does not determine
    /// it.
    pub fn desired_internal_tls(&self) -> Option<bool> {
        match self.security.as_ref().and_then(|it| it.internal) {
            Some(protocol) => Some(protocol == InternalProtocol::MutualTls),
            None => (self.authorization.is_some() || self.has_secured_listener()).then_some(true),
        }
    }

    /// Whether the spec asks for TLS, authentication or authorization anywhere.
    pub fn requires_security(&self) -> bool {
        self.has_secured_listener() || self.desired_internal_tls() == Some(true)
    }

    /// Returns the total number of nodes in all pools.
    pub fn node_count(&self) -> i32 {
        match self.node_pools.as_slice() {
            [] => self.replicas.unwrap_or(DEFAULT_REPLICAS),
            pools => pools.iter().map(|pool| pool.replicas).sum(),
        }
    }

    /// Returns `bootstrap.fromBucket`.
    pub fn bucket_source(&self) -> Option<&FromBucket> {
        self.bootstrap.as_ref()?.from_bucket.as_ref()
    }

    /// Returns the ID of the original cluster, if this one is a clone.
    pub fn clone_of(&self) -> Option<&str> {
        Some(&self.bootstrap.as_ref()?.from_volumes.as_ref()?.cluster_id)
    }

    /// Returns the broker settings for `tieredStorage` and `bootstrap`. See
    /// [`TieredStorage::settings`].
    pub fn bucket_settings(&self) -> BTreeMap<String, String> {
        let tiered_settings = self.tiered_storage.as_ref().map(TieredStorage::settings);
        let mut settings = tiered_settings.unwrap_or_default();
        settings.extend(self.clone_of().map(|id| ("klamm.clone.of".to_owned(), id.to_owned())));
        if let Some(from_bucket) = self.bucket_source() {
            // Only a new cluster uses this setting.
            let restore = match from_bucket.mode {
                FromBucketMode::TakeOver => "true",
                FromBucketMode::ReadOnly => "read-only",
            };
            settings.insert("klamm.tier.restore".to_owned(), restore.to_owned());
            let takeover = from_bucket.takeover.iter().cloned();
            settings.extend(
                takeover.map(|incarnation_id| ("klamm.tier.takeover".to_owned(), incarnation_id)),
            );
        }
        settings
    }

    /// Returns the pod ordinals of a Cluster without pools.
    pub fn pods(&self) -> Range<i32> {
        Ordinals::to_range(self.ordinals, self.node_count())
    }

    /// Sets `ordinals` and `replicas` of a Cluster without pools to cover this range.
    pub fn set_pods(&mut self, ordinals: &Range<i32>) {
        let (ordinals, replicas) = Ordinals::from_range(ordinals);
        (self.ordinals, self.replicas) = (ordinals, Some(replicas));
    }

    /// Returns `config` with the setting for `deletedTopicRetention`.
    pub fn broker_config(&self) -> BTreeMap<String, String> {
        let mut config = self.config.clone();
        if let Some(span) = &self.deleted_topic_retention {
            // The schema admits only valid spans, so one that fails is too long to represent.
            let ms = span.duration().ok().and_then(|it| i64::try_from(it.as_millis()).ok());
            config.insert(
                "klamm.deleted.topic.retention.ms".to_owned(),
                ms.unwrap_or(i64::MAX).to_string(),
            );
        }
        config
    }

    /// Returns how long all brokers must run a new version before it is finalized; `None` for
    /// manual finalization.
    pub fn finalize_after(&self) -> Option<Duration> {
        let declared = self.upgrade.as_ref().map(|it| it.finalize_after.clone());
        declared.unwrap_or_else(finalize_after).duration()
    }
}

/// Observed state of a Cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(transform = rules::without_null)]
pub struct ClusterStatus {
    /// The `metadata.generation` that this status reflects.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,
    /// The cluster id. Once it is set, brokers with empty disks do not form a new cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 64))]
    pub cluster_id: Option<String>,
    /// Number of brokers.
    #[serde(default)]
    pub replicas: i32,
    /// Number of ready brokers.
    #[serde(default)]
    pub ready_replicas: i32,
    /// Label selector of the broker pods, for the scale subresource.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 512))]
    pub selector: Option<String>,
    /// The time up to which a restore from the bucket has the metadata and the records of tiered topics, rounded down
    /// to 10 minutes. It keeps its last value while the brokers are down.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 64))]
    pub restorable_until: Option<String>,
    /// The bucket that the brokers are configured with.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bucket: Option<BucketStatus>,
    /// An upgrade that has not been finalized.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub upgrade: Option<UpgradeStatus>,
    /// State of internal TLS, authorization and the certificate authorities.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub security: Option<SecurityStatus>,
    /// Status of each broker.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 256), extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["id"]))]
    pub brokers: Vec<BrokerStatus>,
    /// Bootstrap addresses of each listener.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 16), extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["name"]))]
    pub listeners: Vec<ListenerStatus>,
    /// Current conditions of the Cluster. The resource reference lists their reasons.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 32), extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["type"]))]
    pub conditions: Vec<Condition>,
}

/// The bucket that the brokers are configured with.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct BucketStatus {
    /// The value of `tieredStorage.bucket` that is in effect.
    #[schemars(length(max = 1024))]
    pub url: String,
    /// Whether the brokers have stored anything in it. Until then, it can be changed or removed.
    pub in_use: bool,
}

/// An upgrade that has not been finalized.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct UpgradeStatus {
    /// The feature level to be finalized.
    pub level: i32,
    /// Time since which all brokers have supported this level (RFC 3339).
    #[schemars(length(max = 40), extend("format" = "date-time"))]
    pub since: String,
}

/// Status of a broker.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct BrokerStatus {
    /// The broker's node id.
    pub id: i32,
    /// `Ready`: serving clients. `Starting`: opening logs or registering. `Down`: not running.
    /// `Leaving`: draining before removal. `Fenced`: kept stopped on request, with its pod and
    /// volume in place.
    pub state: BrokerState,
    /// Name of the broker's pod, on Kubernetes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 253))]
    pub pod: Option<String>,
}

/// The state of a broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum BrokerState {
    /// Serving clients.
    Ready,
    /// Opening logs or registering.
    Starting,
    /// Not running.
    Down,
    /// Draining before removal.
    Leaving,
    /// Kept stopped on request, with its pod and volume in place.
    Fenced,
}

/// Addresses of a listener.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct ListenerStatus {
    /// The listener's name.
    #[schemars(length(max = 15))]
    pub name: String,
    /// `host:port` pairs for `bootstrap.servers`, separated by commas.
    #[schemars(length(max = 4096))]
    pub bootstrap: String,
}

reasons! {
    /// The reasons in a Cluster's conditions and Events.
    ClusterReason {
        Available: "All requested brokers are ready.",
        Creating: "Brokers are starting.",
        NotEnoughBrokers: "Fewer brokers are running than requested because the platform cannot \
                           run more.",
        Draining: "Brokers are being drained before a scale-down removes them.",
        BrokerDown: "A broker is not running or not responding.",
        QuorumLost: "A majority of the voters lost their disks. Manual recovery is required.",
        RestoredFromSnapshot: "The volumes are older copies, such as snapshots. Run `kubectl klamm \
                               recover --from-snapshot` to continue from them.",
        InvalidConfig: "The brokers rejected a setting.",
        InvalidSpec: "The spec is invalid or cannot be applied.",
        Forbidden: "The operator lacks a required RBAC permission.",
        Rolling: "A rolling restart is in progress.",
        ScaleDownRefused: "Scaling down would leave too few brokers for the existing data or \
                           replication factors, or too few voters.",
        ChangeRefused: "The spec names another bucket than the one that is in use. Nothing was changed.",
        UpgradeRefused: "The image cannot change one broker at a time, because the brokers have not \
                         finalized the feature levels of 0.4.0. Nothing was changed.",
        FeatureLevelsUnknown: "A new image waits, with all other changes, until the brokers report \
                               their feature levels.",
        CannotShrink: "A claim requests more than `storage.size`.",
        OtherStorageClass: "A volume has another class than the spec, which has not changed.",
        SingleReplica: "Topics have one replica, so each restart of their broker makes them unavailable.",
        NotYetRestarted: "Some brokers still run the previous spec. Each restarts when it is safe.",
        CannotBeMissed: "No broker can be stopped safely now, or another disruption is in \
                         progress.",
        NotYetGrown: "Volume expansion is pending or not supported.",
        NewerImage: "The operator's default image differs from the brokers', which is left \
                     unchanged.",
        Soaking: "All brokers run a new version that is not finalized. Rollback is still possible.",
        Fenced: "A broker is fenced (kept stopped) on request.",
        OutOfMemory: "A broker was killed because it ran out of memory. Used in a Warning Event.",
        ForcedDelete: "A running broker's pod was force-deleted, bypassing the restart safety \
                       check.",
        AcceptedRisk: "A broker is restarted although this disrupts partitions. They have no \
                       spare replica, so waiting would not help.",
        BucketAnswers: "Requests to the bucket succeed.",
        BucketFails: "Requests to the bucket fail, so segments stay on local disk.",
        BucketPending: "Some brokers have not been restarted with the bucket yet.",
        RestoreChecked: "The bucket has the metadata and every uploaded segment.",
        RestoreWouldFail: "A restore from the bucket would fail or lack uploaded records.",
        RestoreNotChecked: "The controller has no result for a restore from the bucket.",
        NodeLost: "A node is unreachable, and its broker cannot move until the node is confirmed \
                   down.",
        Hibernated: "All brokers are stopped by `spec.hibernated`. Volumes are kept.",
        PodRejected: "Kubernetes refuses a pod or its volume claim, for example because of a quota.",
        VolumeUnavailable: "A volume claim cannot be bound, or a broker cannot use its volume.",
        AddressPending: "A new listener is waiting for its addresses. Other changes proceed.",
        TopologyLabelMissing: "Kubernetes did not copy a node's zone or region to a broker's pod.",
        ConsoleAvailable: "All pods of the console are ready.",
        ConsoleStarting: "Pods of the console are starting.",
        ConsoleDown: "A pod of the console cannot run. The brokers are not affected.",
        ClaimDeleted: "The claim of a running node was deleted. Kubernetes keeps it only as long as the pod.",
        Demoted: "The disk, a shard or the network of a broker stalls. Other brokers have taken over wherever \
            they can, and it returns by itself once it is healthy.",
        NotSpread: "One Kubernetes node runs at least half of the brokers or dedicated controllers, \
            so they would fail together.",
        ReclaimPolicyNotSet: "The operator could not give a protected Cluster's volumes the reclaim policy \
            `Retain`, so they may be deleted with its namespace.",
        NotInWatchNamespaces: "The operator does not watch an allowed or granted namespace, so it \
            neither applies its resources nor revokes its Users.",
        Secured: "Every Kafka port authenticates its clients, and ACLs are enforced.",
        Unauthenticated: "A Kafka port accepts clients without credentials.",
        AuthorizationDisabled: "Every authenticated client has full access.",
        Securing: "A change to internal TLS, authorization or a CA is in progress.",
        DriftCorrected: "A manual change to the NetworkPolicy was reverted. Used in a Warning \
            Event.",
        Paused: "Reconciliation is paused.",
        Deleting: "The Cluster is being deleted.",
    }
}

fn default_true() -> bool {
    true
}
