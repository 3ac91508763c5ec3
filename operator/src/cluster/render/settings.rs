//! Renders the properties file of each node. Performs no I/O.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use config::Setting;
use config::setting::UpdateMode;
use crds::cluster::{BrokerState, Listener, ListenerType, PoolRoles};
use crds::registry::REGISTRY_PORT;
use crds::{Cluster, Quantity};
use k8s_openapi::api::core::v1::{ConfigMap, PersistentVolumeClaim};
use serde::Deserialize as _;

use super::fnv::Fnv;
use super::{
    FENCE_ANNOTATION, FENCED, FORWARD_PORT, HTTP_PORT, INTERNAL_PORT, Node, RECOVERY_ANNOTATION,
    RenderContext,
};
use crate::security::settings::{Layout, broker_settings};

/// The mount path of a pod's volume. The logs are in a subdirectory, apart from entries that the
/// file system creates at its root.
pub(super) const DATA_DIR: &str = "/data";
/// The mount paths of the Secret with the bucket's credentials and, below, of its CA certificate.
pub(super) const BUCKET_CREDENTIALS_DIR: &str = "/etc/klamm-bucket/keys";
pub(super) const BUCKET_CA_DIR: &str = "/etc/klamm-bucket/ca";
/// The mount paths of a pod's certificates.
pub(super) const LAYOUT: Layout<'static> = Layout {
    broker_secret: "/etc/klamm-tls",
    referenced_secrets: "/etc/klamm-secrets",
    loopback_listeners: &["FORWARD"],
};
/// The base of the ports advertised for `kubectl klamm forward`. Each broker gets its own port on
/// the client's machine.
pub(super) const FORWARD_BASE_PORT: i32 = 9092;
/// Defaults that tolerate the loss of one of three brokers. Kafka's defaults assume a single
/// broker.
const REPLICATION_DEFAULTS: &[(&str, &str)] =
    &[("default.replication.factor", "3"), ("min.insync.replicas", "2")];

/// Returns the client listeners, or the default ones if the Cluster declares none.
pub(super) fn listeners(ctx: &RenderContext<'_>) -> Vec<Listener> {
    ctx.cluster.spec.client_listeners()
}

/// Returns the DNS name of a node's pod.
pub(super) fn host(ctx: &RenderContext<'_>, node: &Node) -> String {
    let (pod, service) = (node.pod(ctx.cluster_name()), ctx.name("brokers"));
    format!("{pod}.{service}.{}.svc", ctx.namespace())
}

/// Returns the definition of `key` if it is a cluster-wide dynamic setting. Per-broker dynamic
/// settings go into the files, because brokers reject them as cluster defaults.
fn dynamic_setting(key: &str) -> Option<&'static Setting> {
    // Existing pods have the throttle rates in their files, and moving them out would restart the brokers.
    if key.ends_with(".replication.throttled.rate") {
        return None;
    }
    config::rows::broker::find(key).ok().filter(|setting| setting.update == UpdateMode::ClusterWide)
}

/// Returns the declared cluster-wide dynamic settings, in the canonical form that brokers report.
/// They are stored in the cluster metadata and not in the files, where a removed setting would stay
/// in effect until the next restart.
pub fn dynamic_config(cluster: &Cluster) -> BTreeMap<String, String> {
    let canonical = |(key, value): (&String, &String)| {
        Some((key.clone(), dynamic_setting(key)?.canonical(value)))
    };
    cluster.spec.broker_config().iter().filter_map(canonical).collect()
}

/// Whether node `id` is to be kept stopped. For maintenance, only one can be: a second one that
/// crashed before it was safe to stop would stay down too. A recovery stops all of them.
pub fn is_fenced(cluster: &Cluster, id: i32) -> bool {
    let annotation = |key: &str| cluster.metadata.annotations.as_ref()?.get(key);
    let is_this_node = |text: &str| text.trim().parse() == Ok(id);
    annotation(FENCE_ANNOTATION).is_some_and(|it| is_this_node(it))
        || annotation(RECOVERY_ANNOTATION).is_some_and(|it| it.split(',').any(is_this_node))
}

/// Rewrites a broker's message about the bucket to name Cluster fields and Kubernetes objects,
/// instead of the settings and files derived from them. It relies on those names, and not on the wording.
pub fn translate_bucket_message(cluster: &Cluster, message: &str) -> String {
    let storage = cluster.spec.tiered_storage.as_ref();
    let credentials = storage.and_then(|it| it.credentials.as_ref()?.secret_name.as_ref());
    let credentials = credentials.map(|name| format!("the Secret {name}"));
    let credentials = credentials.as_deref().unwrap_or("tieredStorage.credentials");
    let ca = storage.and_then(|it| it.ca_config_map.as_ref());
    let ca = ca.map(|name| format!("the ConfigMap {name}"));
    let ca = ca.as_deref().unwrap_or("tieredStorage.caConfigMap");
    let replacements = [
        (BUCKET_CREDENTIALS_DIR, credentials),
        ("klamm.tier.credentials.dir", credentials),
        (BUCKET_CA_DIR, ca),
        ("klamm.tier.ca.file", ca),
        ("klamm.tier.bucket", "tieredStorage.bucket"),
        ("klamm.tier.endpoint", "tieredStorage.endpoint"),
        ("klamm.tier.encryption", "tieredStorage.encryption"),
        ("klamm.tier.kms.key.id", "tieredStorage.kmsKeyId"),
        ("klamm.tier.storage.class", "tieredStorage.storageClass"),
        ("klamm.tier.path.style", "tieredStorage.pathStyle"),
        ("klamm.tier.region", "tieredStorage.region"),
        ("klamm.tier.restore=read-only", "mode: ReadOnly"),
        ("klamm.tier.restore=true", "bootstrap.fromBucket"),
        ("klamm.tier.restore", "bootstrap.fromBucket"),
        ("klamm.tier.takeover=", "bootstrap.fromBucket.takeover: "),
    ];
    replacements
        .into_iter()
        .fold(message.to_owned(), |message, (from, to)| message.replace(from, to))
}

/// Whether `nodes` include enough brokers to tolerate the loss of one.
pub fn supports_replication(nodes: &[Node]) -> bool {
    nodes.iter().filter(|node| node.is_broker()).count() >= 3
}

/// Whether this ConfigMap was rendered with the replication defaults. A user's own
/// `min.insync.replicas` is dynamic, so it never appears in the files.
pub fn has_replication_defaults(files: &ConfigMap) -> bool {
    files.data.iter().flatten().any(|(_, file)| file.contains("\nmin.insync.replicas="))
}

/// Returns the bucket that this ConfigMap was rendered with.
pub fn deployed_bucket(files: &ConfigMap) -> Option<String> {
    let mut lines = files.data.as_ref()?.values().next()?.lines();
    lines.find_map(|line| line.strip_prefix("klamm.tier.bucket=")).map(str::to_owned)
}

/// Returns the properties files, keyed by `POD.properties`.
pub(super) fn properties_files(ctx: &RenderContext<'_>) -> BTreeMap<String, String> {
    let file = |node: &Node| {
        let mut text = "# Made by Klamm from the Cluster; changes are undone.\n".to_owned();
        for (key, value) in node_settings(ctx, node) {
            let value = value.replace('\\', "\\\\").replace('\n', "\\n").replace('\r', "\\r");
            // Writing to a `String` cannot fail.
            let _ = writeln!(text, "{key}={value}");
        }
        (format!("{}.properties", node.pod(ctx.cluster_name())), text)
    };
    ctx.nodes.iter().map(file).collect()
}

/// Hashes the settings whose change requires a restart: those common to all nodes, except the ones
/// that are read only once.
pub(super) fn config_hash(ctx: &RenderContext<'_>) -> String {
    let mut hash = Fnv::default();
    for (key, value) in common_settings(ctx) {
        hash.write(key.as_bytes());
        hash.write(b"=");
        hash.write(value.as_bytes());
        hash.write(b"\n");
    }
    hash.to_string()
}

/// Returns the nodes at which one that starts looks for the quorum: the initial voters, and others that run while none of
/// those does. All voters can be new nodes, as after a change to a pool with lower IDs.
fn quorum_contacts<'a>(ctx: &'a RenderContext<'_>) -> Vec<&'a Node> {
    const OTHERS_MAX: usize = 3;
    let runs = |node: &&Node| {
        let mut brokers = ctx.cluster.status.iter().flat_map(|status| &status.brokers);
        brokers.any(|it| {
            it.id == node.id && matches!(it.state, BrokerState::Ready | BrokerState::Leaving)
        })
    };
    let mut contacts = Vec::from_iter(ctx.nodes.iter().filter(|node| node.is_voter));
    if ctx.inputs.is_formed && !contacts.iter().any(runs) {
        let others = ctx.nodes.iter().filter(|node| node.roles != PoolRoles::Broker).filter(runs);
        contacts.extend(others.take(OTHERS_MAX));
    }
    contacts
}

fn common_settings(ctx: &RenderContext<'_>) -> BTreeMap<String, String> {
    let mut settings = BTreeMap::new();
    if supports_replication(&ctx.nodes) && !ctx.inputs.is_small_cluster {
        settings.extend(
            REPLICATION_DEFAULTS
                .iter()
                .map(|(key, value)| ((*key).to_owned(), (*value).to_owned())),
        );
    }
    let declared = ctx.cluster.spec.config.iter().filter(|(key, _)| dynamic_setting(key).is_none());
    settings.extend(declared.map(|(key, value)| (key.clone(), value.clone())));
    settings.extend(ctx.cluster.spec.bucket_settings());
    if let Some(storage) = &ctx.cluster.spec.tiered_storage {
        let credentials = storage.credentials.as_ref().and_then(|it| it.secret_name.as_ref());
        let dir = |_| ("klamm.tier.credentials.dir".to_owned(), BUCKET_CREDENTIALS_DIR.to_owned());
        settings.extend(credentials.map(dir));
        let file = |_| ("klamm.tier.ca.file".to_owned(), format!("{BUCKET_CA_DIR}/ca.crt"));
        settings.extend(storage.ca_config_map.as_ref().map(file));
    }
    settings.extend(broker_settings(&ctx.cluster.spec, ctx.inputs.tls.as_deref(), &LAYOUT));
    let mut set = |key: &str, value: String| settings.insert(key.to_owned(), value);

    set("inter.broker.listener.name", "INTERNAL".to_owned());
    set("klamm.http.listener", format!("0.0.0.0:{HTTP_PORT}"));
    if ctx.cluster.spec.schema_registry.is_some() {
        set("klamm.schema.registry.enable", "true".to_owned());
        set("klamm.schema.registry.listener", format!("0.0.0.0:{REGISTRY_PORT}"));
    }
    set("log.dirs", format!("{DATA_DIR}/klamm"));
    settings
}

fn node_settings(ctx: &RenderContext<'_>, node: &Node) -> BTreeMap<String, String> {
    let mut settings = common_settings(ctx);
    let mut set = |key: &str, value: String| settings.insert(key.to_owned(), value);
    set("node.id", node.id.to_string());
    set("klamm.cluster.id", ctx.inputs.cluster_id.clone());
    // A single ephemeral broker starts empty with each pod, and has no peer that it could diverge from.
    let starts_empty = ctx.cluster.spec.storage.ephemeral && ctx.nodes.len() == 1;
    let formation = if ctx.inputs.is_formed && !starts_empty { "join" } else { "initial" };
    set("klamm.formation", formation.to_owned());
    if is_fenced(ctx.cluster, node.id) {
        set(FENCED, "true".to_owned());
    }
    if let Ok(bytes) = capacity(ctx, node).bytes() {
        set("klamm.storage.limit.bytes", storage_limit(bytes).to_string());
    }
    let voters = quorum_contacts(ctx).into_iter();
    let voters = voters.map(|it| format!("{}@{}:{INTERNAL_PORT}", it.id, host(ctx, it)));
    set("controller.quorum.voters", voters.collect::<Vec<_>>().join(","));
    let roles = match node.roles {
        PoolRoles::Combined => "broker,controller",
        PoolRoles::Broker => "broker",
        PoolRoles::Controller => "controller",
    };
    set("process.roles", roles.to_owned());
    let mut bound = vec![format!("INTERNAL://0.0.0.0:{INTERNAL_PORT}")];
    let mut advertised = vec![format!("INTERNAL://{}:{INTERNAL_PORT}", host(ctx, node))];
    if node.is_broker() {
        for listener in listeners(ctx) {
            let name = listener.name.to_uppercase();
            bound.push(format!("{name}://0.0.0.0:{}", listener.port));
            let (host, port) = advertised_address(ctx, node, &listener);
            advertised.push(format!("{name}://{host}:{port}"));
        }
        bound.push(format!("FORWARD://127.0.0.1:{FORWARD_PORT}"));
        advertised.push(format!("FORWARD://127.0.0.1:{}", FORWARD_BASE_PORT + node.id));
    } else {
        set("controller.listener.names", "INTERNAL".to_owned());
        if ctx.has_internal_tls() {
            set("klamm.super.listeners", "INTERNAL".to_owned());
        }
    }
    set("listeners", bound.join(","));
    set("advertised.listeners", advertised.join(","));
    settings
}

/// Returns the host and port that this broker advertises for `listener`.
fn advertised_address(ctx: &RenderContext<'_>, node: &Node, listener: &Listener) -> (String, u16) {
    let port =
        listener.port_of(Some(node.id)).and_then(|it| u16::try_from(it).ok()).unwrap_or_default();
    let declared_host = listener.host_of(node.id);
    match listener.type_ {
        ListenerType::Internal => (declared_host.unwrap_or_else(|| host(ctx, node)), port),
        _ => {
            // `render` omits a listener until its addresses are known.
            let external =
                ctx.inputs.external_addresses.get(&(listener.name.clone(), node.id)).cloned();
            let (host, port) = external.unwrap_or_default();
            // The brackets allow an IPv6 address.
            let variable = super::node_addresses::variable(listener);
            let host = || host.unwrap_or_else(|| format!("[${{env:{variable}}}]"));
            (declared_host.unwrap_or_else(host), port)
        }
    }
}

/// Returns the capacity of a node's volume or, if it does not exist yet, the size in its
/// StatefulSet's claim template.
fn capacity(ctx: &RenderContext<'_>, node: &Node) -> Quantity {
    let name = ctx.cluster_name();
    let requested = || {
        let claims = ctx.inputs.claim_templates.get(&node.stateful_set(name))?;
        let claim = PersistentVolumeClaim::deserialize(claims.get(0)?).ok()?;
        Some(Quantity(claim.spec?.resources?.requests?.remove("storage")?.0))
    };
    // A value that is not a valid quantity must not remove the storage limit.
    let is_valid = |it: &Quantity| it.bytes().is_ok();
    let actual = ctx.inputs.capacities.get(&node.pod(name)).cloned().filter(is_valid);
    actual
        .or_else(|| requested().filter(is_valid))
        .unwrap_or_else(|| ctx.cluster.spec.storage_of(node.pool.as_deref()).0.clone())
}

/// Returns the storage limit for a volume of `bytes`. The file system reserves 5% for itself.
pub fn storage_limit(bytes: i64) -> i64 {
    bytes - bytes / 20
}
