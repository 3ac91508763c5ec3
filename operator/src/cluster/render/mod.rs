//! What Kubernetes shall hold for a Cluster, as objects. Pure: the same Cluster and [`Known`] give the same bytes, so
//! that a look at nothing new writes nothing.
//!
//! ```text
//! Cluster ─┬─ nodes.rs         which nodes: id, pod, roles, who votes at first
//!          ├─ settings.rs      each node's properties file                → ConfigMap NAME-brokers
//!          ├─ stateful_set.rs  one per pool: pods and their volumes       → StatefulSet NAME[-POOL]
//!          ├─ services.rs      how pods and clients are reached           → Services, ConfigMap NAME-connection
//!          └─ policies.rs      who may disturb and who may connect        → PodDisruptionBudget, NetworkPolicy
//! ```
//!
//! | object | name | what for |
//! | --- | --- | --- |
//! | Service, headless | `NAME-brokers` | a name in DNS for each pod, ready or not |
//! | Service | `NAME-bootstrap` | where clients begin |
//! | Service | `NAME-LISTENER`, `NAME-LISTENER-ID` | the same for listeners outside, and each broker's |
//! | ConfigMap | `NAME-brokers` | POD.properties for each pod |
//! | ConfigMap | `NAME-connection` | what an application needs: `bootstrap.servers` |
//! | StatefulSet | `NAME`, or `NAME-POOL` | the pods and their volumes |
//! | PodDisruptionBudget, NetworkPolicy | `NAME` | one eviction at a time; brokers' own ports are the brokers' |
//!
//! Volumes are not owned by the Cluster: they outlive it (`storage.onDelete`). Their labels say of which cluster they
//! are, by its id, and whether it was formed (design decision 11).

use std::collections::BTreeMap;
use std::rc::Rc;

use crds::{Cluster, Quantity};
use serde_json::{Value, json};

use crate::security::BrokerTls;

mod external;
mod fnv;
mod node_addresses;
mod nodes;
mod overrides;
mod policies;
mod services;
mod settings;
mod stateful_set;

pub(crate) use node_addresses::{ADDRESS_TYPES_ANNOTATION, address_annotation};
pub use nodes::{Node, assign_voters, nodes, pod_name};
pub(crate) use overrides::{claim_metadata, template_conflict};
pub use settings::{
    dynamic_config, fenced_broker, has_replication_defaults, storage_limit, supports_replication,
    translate_bucket_message,
};

#[cfg(test)]
mod tests;

/// Longest name of a Cluster: what is made of it has to be a name in DNS, and a label.
pub const MAX_NAME_LEN: usize = crds::admission::CLUSTER_NAME_MAX;
/// Which Cluster an object belongs to.
pub const CLUSTER_LABEL: &str = "klamm.io/cluster";
/// Which pool.
pub const POOL_LABEL: &str = "klamm.io/pool";
/// The id of the cluster whose data a volume holds.
pub const CLUSTER_ID_LABEL: &str = "klamm.io/cluster-id";
/// Whether that cluster was formed: then nothing empty forms another one.
pub const FORMED_LABEL: &str = "klamm.io/formed";
/// On a StatefulSet whose image a person has declared. Who takes that back gets the operator's own.
pub const DECLARED_IMAGE_ANNOTATION: &str = "klamm.io/declared-image";
/// What brokers were started with, as a hash: who differs needs a restart.
pub const SETTINGS_ANNOTATION: &str = "klamm.io/settings";
/// On a pod: somebody wants it restarted, whatever it runs with. The pod that follows has none.
pub const RESTART_ANNOTATION: &str = "klamm.io/restart";
/// On a Cluster: the id of a broker that is kept stopped.
pub const FENCE_ANNOTATION: &str = "klamm.io/fence";
/// In a broker's file, with `true`: its process does nothing but to answer probes. `klamm broker` reads it; it is no
/// setting of the broker, which is not there then.
pub const FENCED: &str = "klamm.fenced";
/// On the StatefulSet of a pool: the pool as it was declared. One that is declared no more keeps its nodes until they have
/// left.
pub const POOL_ANNOTATION: &str = "klamm.io/pool";
/// On a StatefulSet that hibernates: how many nodes it had.
pub const HIBERNATED_ANNOTATION: &str = "klamm.io/asleep";
/// What an object was made from, as a hash: one that differs is made anew, also where a field went.
pub const RENDERED_ANNOTATION: &str = "klamm.io/rendered";
/// On a StatefulSet: the operator's image pull Secrets when the Cluster was created, separated by commas.
pub const PULL_SECRETS_ANNOTATION: &str = "klamm.io/pull-secrets";
/// On the Services and routes of an external listener: its name.
pub const LISTENER_LABEL: &str = "klamm.io/listener";
/// On pods whose internal listener is configured with TLS.
pub const INTERNAL_TLS_ANNOTATION: &str = "klamm.io/internal-tls";
/// The environment variable of a pod that holds its node's address.
const NODE_ADDRESS: &str = "NODE_ADDRESS";
/// The port among brokers, and of who operates them.
pub const INTERNAL_PORT: u16 = 9090;
/// The port for `kubectl klamm forward`, on each pod's loopback.
pub const FORWARD_PORT: u16 = 9091;
/// The port of probes and metrics.
pub const HTTP_PORT: u16 = 9644;

/// What rendering needs besides the Cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RenderInputs {
    /// The cluster's id: that of the volumes that are there, else one for ever of this resource.
    pub cluster_id: String,
    /// Whether it was formed.
    pub is_formed: bool,
    /// The image of brokers whose Cluster names none.
    pub image: String,
    /// Where a broker is reached from outside through a listener: host and port. The host of a node is the pod's to
    /// know.
    pub external_addresses: BTreeMap<(String, i32), (Option<String>, u16)>,
    /// The volume claim templates of StatefulSets that are there already, by name: they never change.
    pub claim_templates: BTreeMap<String, Value>,
    /// How large the volume of each pod is, of those that are there.
    pub capacities: BTreeMap<String, Quantity>,
    /// What stands in the way of pods for now: then there are Services and policies only.
    pub blocked: Option<String>,
    /// The namespace of the operator, whose pods may connect as brokers do.
    pub operator_namespace: String,
    /// Whether this is OpenShift, which chooses under which user and group pods run.
    pub is_openshift: bool,
    /// Whether one or two brokers are to be left, and there were no more before: others only change places with them.
    pub is_small_cluster: bool,
    /// The client listeners in the current pod template.
    pub deployed_listeners: Vec<String>,
    /// The image pull Secrets of pods whose template names none.
    pub pull_secrets: Vec<String>,
    /// The content of the brokers' Secret, if the Cluster uses one.
    pub tls: Option<Rc<BrokerTls>>,
}

/// What Kubernetes shall hold for `cluster`, in the order in which it is written. What needs an address that is not
/// known yet ([`Known::outside`]) is left out, and said: brokers would tell clients the wrong one.
pub fn render(cluster: &Cluster, inputs: &RenderInputs) -> Rendered {
    let ctx = RenderContext { cluster, inputs, nodes: nodes(&cluster.spec) };
    let mut objects = services::render(&ctx);
    objects.extend(policies::render(&ctx));
    let pending_listeners = services::missing_addresses(&ctx);
    // A new listener can be left out until it has its addresses, unless it may be meant to replace another.
    let mut deployable = cluster.clone();
    deployable.spec.listeners.retain(|it| !pending_listeners.contains(&it.name));
    let is_retained = |name: &String| deployable.spec.listeners.iter().any(|it| it.name == *name);
    let can_defer =
        !inputs.deployed_listeners.is_empty() && inputs.deployed_listeners.iter().all(is_retained);
    let is_complete = (pending_listeners.is_empty() || can_defer) && inputs.blocked.is_none();
    if is_complete {
        let ctx = RenderContext { cluster: &deployable, ..ctx };
        let settings = settings::properties_files(&ctx);
        objects.push(ctx.object(
            "v1",
            "ConfigMap",
            &ctx.name("brokers"),
            json!({ "data": settings }),
        ));
        objects.extend(stateful_set::render(&ctx));
    }
    objects.iter_mut().for_each(annotate_hash);
    Rendered { objects, pending_listeners, is_complete }
}

/// Notes on an object what it was made from. The claims of a StatefulSet never change, but for what the API server
/// writes into them.
fn annotate_hash(object: &mut Value) {
    let mut hashed = object.clone();
    if let Some(spec) = hashed["spec"].as_object_mut() {
        spec.remove("volumeClaimTemplates");
    }
    let mut hash = fnv::Fnv::default();
    hash.write(hashed.to_string().as_bytes());
    merge(
        object,
        json!({ "metadata": { "annotations": { RENDERED_ANNOTATION: hash.to_string() } } }),
    );
}

/// What [`render`] came to.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Rendered {
    /// The objects, each with `apiVersion`, `kind`, name, namespace, labels and owner.
    pub objects: Vec<Value>,
    /// Listeners whose address outside is not known yet, for people.
    pub pending_listeners: Vec<String>,
    /// Whether nothing was left out.
    pub is_complete: bool,
}

/// A Cluster that is being rendered.
struct RenderContext<'a> {
    cluster: &'a Cluster,
    inputs: &'a RenderInputs,
    nodes: Vec<Node>,
}

impl RenderContext<'_> {
    fn has_internal_tls(&self) -> bool {
        self.inputs.tls.as_ref().is_some_and(|it| it.has_internal_tls())
    }

    fn cluster_name(&self) -> &str {
        self.cluster.metadata.name.as_deref().unwrap_or_default()
    }

    fn namespace(&self) -> &str {
        self.cluster.metadata.namespace.as_deref().unwrap_or("default")
    }

    /// The name of something of the Cluster.
    fn name(&self, suffix: &str) -> String {
        format!("{}-{suffix}", self.cluster_name())
    }

    /// The labels by which its pods are found; they never change.
    fn selector(&self) -> Value {
        json!({ CLUSTER_LABEL: self.cluster_name(), "app.kubernetes.io/component": "broker" })
    }

    /// The labels of everything.
    fn labels(&self) -> Value {
        json!({
            "app.kubernetes.io/name": "klamm",
            "app.kubernetes.io/instance": self.cluster_name(),
            "app.kubernetes.io/component": "broker",
            "app.kubernetes.io/managed-by": "klamm",
            CLUSTER_LABEL: self.cluster_name(),
        })
    }

    /// An object of the Cluster, which goes with it.
    fn object(&self, api_version: &str, kind: &str, name: &str, body: Value) -> Value {
        let mut object = json!({
            "apiVersion": api_version,
            "kind": kind,
            "metadata": {
                "name": name,
                "namespace": self.namespace(),
                "labels": self.labels(),
                "ownerReferences": [{
                    "apiVersion": crds::API_VERSION,
                    "kind": "Cluster",
                    "name": self.cluster_name(),
                    "uid": self.cluster.metadata.uid.as_deref().unwrap_or_default(),
                    "controller": true,
                    "blockOwnerDeletion": false,
                }],
            },
        });
        merge(&mut object, body);
        object
    }
}

/// Puts `from` into `into`, object by object.
fn merge(into: &mut Value, from: Value) {
    match (into, from) {
        (Value::Object(into), Value::Object(from)) => {
            for (key, value) in from {
                merge(into.entry(key).or_insert(Value::Null), value);
            }
        }
        (into, from) => *into = from,
    }
}
