//! The Cluster: brokers, their storage, where clients connect, and their settings.
//!
//! Only fields whose feature exists are here: security and rollout arrive with their features. What is
//! about pods and volumes acts on Kubernetes; a laptop checks it and goes on without.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use kube::CustomResource;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::conditions::{Condition, reasons};
use crate::duration::{Span, SpanOrManual};
use crate::quantity::Quantity;
use crate::rules;
use crate::template::Template;
use crate::tiering::{Bootstrap, FromBucketMode, TieredStorage};

/// What a person declares of a Cluster.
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
    doc = "Brokers that serve the Kafka protocol, their storage and their settings.",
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
#[schemars(transform = rules::cluster_spec)]
pub struct ClusterSpec {
    /// How many brokers run. With `nodePools` it is left out.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 256))]
    pub replicas: Option<i32>,
    /// Brokers of several makes, instead of `replicas`: each pool has its own number, roles and pods.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 16), extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["name"]))]
    pub node_pools: Vec<NodePool>,
    /// Which ordinals the brokers' pods have, and so which ids. Left out: they begin with 0. With `nodePools` each pool
    /// has its own.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ordinals: Option<Ordinals>,
    /// The disk of each broker.
    pub storage: Storage,
    /// Where old segments of topics go that are `tiered`, so that the brokers' disks need not keep them. Once it is there,
    /// it stays.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tiered_storage: Option<TieredStorage>,
    /// What a new Cluster begins with. It never changes. Left out: it is empty.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bootstrap: Option<Bootstrap>,
    /// Where clients connect. Left out: one listener `client` on port 9092, inside of Kubernetes.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 8), extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["name"]))]
    pub listeners: Vec<Listener>,
    /// Broker settings by Kafka's names, for example `log.retention.hours`. Values are strings.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(schema_with = "rules::config_schema::<256>")]
    pub config: BTreeMap<String, String>,
    /// Where brokers stand, so that a partition's replicas do not stand together. Left out: nobody knows.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rack: Option<Rack>,
    /// What the cluster bears of evictions and lost nodes.
    #[serde(default)]
    pub disruption: Disruption,
    /// In which namespaces Topics and ConsumerGroups may name this Cluster.
    #[serde(default)]
    pub allowed_namespaces: AllowedNamespaces,
    /// The container image of the brokers. Left out: the operator's own when the Cluster was made; a newer operator
    /// changes nothing and says `UpgradeAvailable`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 512))]
    pub image: Option<String>,
    /// How an upgrade of the brokers ends.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub upgrade: Option<Upgrade>,
    /// What the brokers' pods have besides.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub template: Option<Template>,
    /// While true, no broker runs. Volumes stay, with all that is on them.
    #[serde(default)]
    pub hibernated: bool,
    /// While true, nothing is changed; the status is still written.
    #[serde(default)]
    pub paused: bool,
    /// While true, the API server refuses to delete the Cluster (a policy of the chart `klamm-crds`).
    #[serde(default)]
    pub deletion_protection: bool,
}

/// The disk of each broker.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Storage {
    /// How much a broker may store, for example `10Gi`. It can grow, never shrink.
    pub size: Quantity,
    /// The StorageClass of the volumes. It never changes. Left out: the default class.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub storage_class_name: Option<String>,
    /// What happens to the volumes, and the records on them, when the Cluster is deleted.
    #[serde(default)]
    pub on_delete: VolumePolicy,
    /// What happens to the volume of a broker that is taken away because fewer are declared. It holds nothing that is not
    /// elsewhere.
    #[serde(default = "delete")]
    pub on_scale_down: VolumePolicy,
}

fn delete() -> VolumePolicy {
    VolumePolicy::Delete
}

/// What happens to volumes that are not used any more.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum VolumePolicy {
    /// They stay, and are taken up again by whoever comes under the same name in the same namespace.
    #[default]
    Retain,
    /// They are deleted, with all that is on them.
    Delete,
}

/// Brokers of one make.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct NodePool {
    /// The pool's name; pods are called CLUSTER-POOL-N. It never changes.
    #[schemars(length(min = 1, max = 15), regex(pattern = r"^[a-z]([a-z0-9-]*[a-z0-9])?$"))]
    pub name: String,
    /// How many brokers of this make run.
    #[schemars(range(min = 1, max = 100))]
    pub replicas: i32,
    /// The id of the pool's first broker; the others' follow. Pools lie a hundred ids apart. It never changes.
    #[schemars(range(min = 0, max = 10_000))]
    pub first_id: i32,
    /// Which ordinals the pool's pods have; ids are counted on from `firstId`. Left out: they begin with 0.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ordinals: Option<Ordinals>,
    /// What these nodes are. It never changes.
    #[serde(default)]
    pub roles: PoolRoles,
    /// What their pods have besides. Left out: the Cluster's `template`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub template: Option<Template>,
}

/// Which ordinals pods have, as in a StatefulSet: so many in a row.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Ordinals {
    /// The first one. One more and `replicas` one less takes the first broker away; with as many `replicas` as before,
    /// a new last one comes in its place.
    #[schemars(range(min = 0, max = 10_000))]
    pub start: i32,
}

impl Ordinals {
    /// Those of so many pods.
    fn of(declared: Option<Self>, replicas: i32) -> Range<i32> {
        let start = declared.map_or(0, |it| it.start);
        start..start.saturating_add(replicas)
    }

    /// How they are declared, and how many there are.
    fn declare(ordinals: &Range<i32>) -> (Option<Self>, i32) {
        let start = ordinals.start;
        ((start != 0).then_some(Self { start }), ordinals.end - start)
    }
}

impl NodePool {
    /// The ordinals of its pods.
    pub fn pods(&self) -> Range<i32> {
        Ordinals::of(self.ordinals, self.replicas)
    }

    /// Gives it these pods.
    pub fn set_pods(&mut self, ordinals: &Range<i32>) {
        (self.ordinals, self.replicas) = Ordinals::declare(ordinals);
    }
}

/// What the nodes of a pool are.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum PoolRoles {
    /// Brokers, of which the first may vote on the metadata.
    #[default]
    Combined,
    /// Brokers that never vote.
    Broker,
    /// Voters on the metadata that hold no partitions.
    Controller,
}

/// Where clients connect.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Listener {
    /// Its name; some that Klamm needs itself are taken.
    #[schemars(length(min = 1, max = 15), regex(pattern = r"^[a-z][a-z0-9]*$"))]
    pub name: String,
    /// The port on which brokers listen, and that of the bootstrap Service. 9090, 9091 and 9644 are taken.
    #[schemars(range(min = 1024, max = 65_535))]
    pub port: i32,
    /// From where it can be reached.
    #[serde(default, rename = "type")]
    pub type_: ListenerType,
    /// The host that clients outside are told, with `{id}` for the broker's id. Left out: what Kubernetes says of the
    /// node or of the load balancer.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub advertised_host: Option<String>,
    /// Annotations of the listener's Services, for the load balancer's maker.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(schema_with = "rules::config_schema::<32>")]
    pub annotations: BTreeMap<String, String>,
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

/// Where brokers stand.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Rack {
    /// The label of the nodes that becomes each broker's `broker.rack`. Kubernetes 1.35 or later tells it to pods.
    #[serde(default)]
    pub topology_key: TopologyKey,
}

/// A label of nodes that says where they stand.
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
    /// The label.
    pub fn label(self) -> &'static str {
        match self {
            Self::Zone => "topology.kubernetes.io/zone",
            Self::Region => "topology.kubernetes.io/region",
        }
    }
}

/// What the cluster bears of evictions.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Disruption {
    /// Whether a PodDisruptionBudget keeps evictions to one broker at a time.
    #[serde(default = "yes")]
    pub pdb: bool,
    /// How long a broker waits for a machine that does not answer, before it gets a new volume on another one. Only where
    /// its volume is a part of that machine, and others have all that was on it.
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

/// How an upgrade of the brokers ends.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Upgrade {
    /// How long all brokers run a new version before it is final. Until then the way back is the image of before; from
    /// then on they may write what that cannot read. `Manual`: not before `klamm cluster finalize`.
    #[serde(default = "finalize_after")]
    pub finalize_after: SpanOrManual,
}

/// A day has its busiest hour, and a night in which nobody looks.
fn finalize_after() -> SpanOrManual {
    SpanOrManual("24h".to_owned())
}

/// In which namespaces a Cluster may be named.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct AllowedNamespaces {
    /// Which.
    #[serde(default)]
    pub from: NamespacesFrom,
    /// Their names, with `from: Names`. The Cluster's own is always among them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 64), inner(length(min = 1, max = 63)), extend("x-kubernetes-list-type" = "set"))]
    pub names: Vec<String>,
}

/// Which namespaces.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum NamespacesFrom {
    /// The Cluster's own.
    #[default]
    Same,
    /// All.
    All,
    /// Those that are listed.
    Names,
}

impl AllowedNamespaces {
    /// Whether a resource in `namespace` may name a Cluster that lies in `own`.
    pub fn allows(&self, namespace: &str, own: &str) -> bool {
        namespace == own
            || match self.from {
                NamespacesFrom::Same => false,
                NamespacesFrom::All => true,
                NamespacesFrom::Names => self.names.iter().any(|it| it == namespace),
            }
    }
}

/// How many brokers run if nobody says how many.
const DEFAULT_REPLICAS: i32 = 3;

impl ClusterSpec {
    /// How many nodes there are, over all pools.
    pub fn node_count(&self) -> i32 {
        match self.node_pools.as_slice() {
            [] => self.replicas.unwrap_or(DEFAULT_REPLICAS),
            pools => pools.iter().map(|pool| pool.replicas).sum(),
        }
    }

    /// What is said of the bucket, as settings of brokers by their names. See [`TieredStorage::settings`].
    pub fn bucket_settings(&self) -> BTreeMap<String, String> {
        let of_bucket = self.tiered_storage.as_ref().map(TieredStorage::settings);
        let mut settings = of_bucket.unwrap_or_default();
        if let Some(Bootstrap { from_bucket }) = &self.bootstrap {
            // Only a new cluster looks at it.
            let restore = match from_bucket.mode {
                FromBucketMode::TakeOver => "true",
                FromBucketMode::ReadOnly => "read-only",
            };
            settings.insert("klamm.tier.restore".to_owned(), restore.to_owned());
            let takeover = from_bucket.takeover.iter().cloned();
            settings.extend(takeover.map(|life| ("klamm.tier.takeover".to_owned(), life)));
        }
        settings
    }

    /// The ordinals of the pods, where there are no pools.
    pub fn pods(&self) -> Range<i32> {
        Ordinals::of(self.ordinals, self.node_count())
    }

    /// Gives a Cluster without pools these pods.
    pub fn set_pods(&mut self, ordinals: &Range<i32>) {
        let (ordinals, replicas) = Ordinals::declare(ordinals);
        (self.ordinals, self.replicas) = (ordinals, Some(replicas));
    }

    /// How long all brokers run a new version before it is final; `None` if a person says when.
    pub fn finalize_after(&self) -> Option<Duration> {
        let declared = self.upgrade.as_ref().map(|it| it.finalize_after.clone());
        declared.unwrap_or_else(finalize_after).duration()
    }
}

/// What Klamm says of a Cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(transform = rules::without_null)]
pub struct ClusterStatus {
    /// The generation of the spec that this status is about.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,
    /// The cluster's id. Once it is here, brokers with empty disks form no other cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 64))]
    pub cluster_id: Option<String>,
    /// How many brokers exist.
    #[serde(default)]
    pub replicas: i32,
    /// How many brokers serve.
    #[serde(default)]
    pub ready_replicas: i32,
    /// The labels of the brokers' pods, as a selector; for the scale subresource.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 512))]
    pub selector: Option<String>,
    /// An upgrade that is not final yet.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub upgrade: Option<UpgradeStatus>,
    /// Each broker.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 256), extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["id"]))]
    pub brokers: Vec<BrokerStatus>,
    /// Where clients connect.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 16), extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["name"]))]
    pub listeners: Vec<ListenerStatus>,
    /// Claims about the Cluster; see the table of reasons in the reference.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 16), extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["type"]))]
    pub conditions: Vec<Condition>,
}

/// An upgrade that is not final yet.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct UpgradeStatus {
    /// The feature level that is going to be final.
    pub level: i32,
    /// Since when all brokers have a version with that level, RFC 3339.
    #[schemars(length(max = 40), extend("format" = "date-time"))]
    pub since: String,
}

/// One broker.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct BrokerStatus {
    /// The broker's node id.
    pub id: i32,
    /// What it is doing.
    pub state: BrokerState,
    /// Its pod, on Kubernetes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 253))]
    pub pod: Option<String>,
}

/// What a broker is doing.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum BrokerState {
    /// It serves clients.
    Ready,
    /// It is on its way: opening logs, registering.
    Starting,
    /// It does not run.
    Down,
    /// It gives away what it holds, and is stopped then.
    Leaving,
    /// It is kept stopped, as somebody asked; its pod and its volume are there.
    Fenced,
}

/// Where clients connect.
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

/// Brokers run with settings or an image that the spec no longer declares, or somebody wants them restarted.
pub const RESTART_PENDING: &str = "RestartPending";

/// Nodes have to be restarted, and none can be missed now.
pub const ROLLOUT_BLOCKED: &str = "RolloutBlocked";

/// The operator comes with another image than the brokers run, which go on with theirs until `image` says otherwise.
pub const UPGRADE_AVAILABLE: &str = "UpgradeAvailable";

/// All brokers run a new version, and it is not final yet: the way back is open.
pub const FINALIZE_PENDING: &str = "FinalizePending";

/// The bucket of `tieredStorage` does what the brokers ask of it.
pub const TIERED_STORAGE_READY: &str = "TieredStorageReady";

/// Volumes are smaller than `storage.size` says.
pub const STORAGE_PENDING: &str = "StoragePending";

reasons! {
    /// Why a Cluster is, or is not, `Ready`.
    ClusterReason {
        Available: "Every broker that was asked for serves.",
        Creating: "Brokers are starting.",
        NotEnoughBrokers: "Fewer brokers run than were asked for, because this place cannot run more.",
        Draining: "Brokers that are too many give away what they hold; then they are stopped.",
        BrokerDown: "A broker does not run, or does not answer.",
        QuorumLost: "The disks of a majority of the voters are gone; only a person can decide what to do.",
        InvalidConfig: "The brokers refused a setting.",
        InvalidSpec: "The spec breaks a rule, or asks for what cannot be done.",
        Forbidden: "The operator lacks a right that it needs here.",
        Rolling: "Brokers are restarted one after the other; the others serve meanwhile.",
        ScaleDownRefused: "Fewer brokers are declared than hold records or a topic has replicas, or too few voters.",
        NotYetRestarted: "Some brokers run with what was declared before; each is restarted when it can be missed.",
        CannotBeMissed: "No broker can be taken away now without harm, or somebody else has taken one.",
        NotYetGrown: "Volumes are smaller than declared, and cannot grow or have not yet.",
        NewerImage: "The operator comes with another image than the brokers run; they go on with theirs.",
        Soaking: "All brokers run a new version that is not final yet: the way back is open.",
        Fenced: "A broker is kept stopped, as somebody asked; the others serve.",
        OutOfMemory: "A broker was killed because it ran out of memory. Used in a Warning Event.",
        ForcedDelete: "A broker's pod was deleted while it ran: nobody was asked whether it could be missed.",
        AcceptedRisk: "A broker is restarted although partitions need it: they have no replica to spare, so waiting would not help.",
        BucketAnswers: "The bucket does what the brokers ask of it.",
        BucketFails: "The bucket does not do what the brokers ask of it: old segments stay on their disks.",
        NodeLost: "A machine does not answer, and its broker cannot run elsewhere before that is known to be over.",
        Hibernated: "No broker runs, as declared; volumes stay.",
        Paused: "Reconciliation is paused.",
        Deleting: "The Cluster is being deleted.",
    }
}

fn yes() -> bool {
    true
}
