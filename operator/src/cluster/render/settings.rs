//! The properties file of each node. Pure.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use config::Setting;
use config::setting::UpdateMode;
use crds::cluster::{Listener, ListenerType, PoolRoles};
use crds::registry::REGISTRY_PORT;
use crds::{Cluster, Quantity};
use serde_json::{Value, json};

use super::fnv::Fnv;
use super::{
    FENCE_ANNOTATION, FENCED, FORWARD_PORT, HTTP_PORT, INTERNAL_PORT, Node, RenderContext,
};
use crate::security::settings::{Layout, broker_settings};

/// Where a pod's volume is mounted; the data lie one below, beside what a file system puts at its root.
pub(super) const DATA_DIR: &str = "/data";
/// Where a pod finds the Secret with the keys of the bucket, and who may vouch for it.
pub(super) const BUCKET_CREDENTIALS_DIR: &str = "/etc/klamm-bucket/keys";
pub(super) const BUCKET_CA_DIR: &str = "/etc/klamm-bucket/ca";
/// Where a pod finds its certificates.
pub(super) const LAYOUT: Layout<'static> = Layout {
    broker_secret: "/etc/klamm-tls",
    referenced_secrets: "/etc/klamm-secrets",
    loopback_listeners: &["FORWARD"],
};
/// What clients that come through `kubectl klamm forward` are told: a port on their own machine for each broker.
pub(super) const FORWARD_BASE_PORT: i32 = 9092;
/// Kafka's defaults are for one broker; what nobody says otherwise survives the loss of one of three.
const REPLICATION_DEFAULTS: &[(&str, &str)] =
    &[("default.replication.factor", "3"), ("min.insync.replicas", "2")];

/// The listeners of a Cluster that names none.
pub(super) fn listeners(ctx: &RenderContext<'_>) -> Vec<Listener> {
    ctx.cluster.spec.client_listeners()
}

/// What a pod of the Cluster is called in DNS.
pub(super) fn host(ctx: &RenderContext<'_>, node: &Node) -> String {
    let (pod, service) = (node.pod(ctx.cluster_name()), ctx.name("brokers"));
    format!("{pod}.{service}.{}.svc", ctx.namespace())
}

/// The row of a setting that all brokers take up while they run. What can be changed for single ones only is in their
/// files: told to all, they refuse it.
fn dynamic_setting(key: &str) -> Option<&'static Setting> {
    // Older brokers refuse throttle rates as cluster defaults, and moving them out of the file would restart brokers.
    if key.ends_with(".replication.throttled.rate") {
        return None;
    }
    config::rows::broker::find(key).ok().filter(|setting| setting.update == UpdateMode::ClusterWide)
}

/// The declared settings that brokers take up while they run, spelt as they tell them. They are part of the cluster's
/// metadata and in no broker's file, where what is declared no more would hold until the next restart.
pub fn dynamic_config(cluster: &Cluster) -> BTreeMap<String, String> {
    let canonical = |(key, value): (&String, &String)| {
        Some((key.clone(), dynamic_setting(key)?.canonical(value)))
    };
    cluster.spec.config.iter().filter_map(canonical).collect()
}

/// The id of the broker that is to be kept stopped, if one is. One only: another that goes down by itself before it can
/// be missed would stay down as well.
pub fn fenced_broker(cluster: &Cluster) -> Option<i32> {
    cluster.metadata.annotations.as_ref()?.get(FENCE_ANNOTATION)?.trim().parse().ok()
}

/// What brokers say of their bucket, in a person's terms: with the fields and objects from which their settings and
/// files are made.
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
        ("correct klamm.tier.bucket", "add a second Cluster to use a different bucket"),
        ("klamm.tier.bucket", "tieredStorage.bucket"),
        ("klamm.tier.endpoint", "tieredStorage.endpoint"),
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

/// Whether these are enough brokers to survive the loss of one.
pub fn supports_replication(nodes: &[Node]) -> bool {
    nodes.iter().filter(|node| node.is_broker()).count() >= 3
}

/// Whether brokers were enough when these files of theirs were made. What somebody declares of that is in no file:
/// brokers take it up while they run.
pub fn has_replication_defaults(files: &Value) -> bool {
    let mut files = files["data"].as_object().into_iter().flatten();
    let has_min_isr = |file: &str| file.contains("\nmin.insync.replicas=");
    files.any(|(_, file)| file.as_str().is_some_and(has_min_isr))
}

/// The properties files, by `POD.properties`.
pub(super) fn properties_files(ctx: &RenderContext<'_>) -> Value {
    let file = |node: &Node| {
        let mut text = "# Made by Klamm from the Cluster; changes are undone.\n".to_owned();
        for (key, value) in node_settings(ctx, node) {
            let value = value.replace('\\', "\\\\").replace('\n', "\\n").replace('\r', "\\r");
            // Writing to a text does not fail.
            let _ = writeln!(text, "{key}={value}");
        }
        (format!("{}.properties", node.pod(ctx.cluster_name())), json!(text))
    };
    Value::Object(ctx.nodes.iter().map(file).collect())
}

/// What needs a restart if it changes: what is the same for all nodes, but for what is read once only.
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
    if fenced_broker(ctx.cluster) == Some(node.id) {
        set(FENCED, "true".to_owned());
    }
    if let Ok(bytes) = capacity(ctx, node).bytes() {
        set("klamm.storage.limit.bytes", storage_limit(bytes).to_string());
    }
    let voters = ctx.nodes.iter().filter(|node| node.is_voter);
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

/// What clients of `listener` are told of this broker.
fn advertised_address(ctx: &RenderContext<'_>, node: &Node, listener: &Listener) -> (String, u16) {
    let port =
        listener.port_of(Some(node.id)).and_then(|it| u16::try_from(it).ok()).unwrap_or_default();
    let declared_host = listener.host_of(node.id);
    match listener.type_ {
        ListenerType::Internal => (declared_host.unwrap_or_else(|| host(ctx, node)), port),
        _ => {
            // `render` does not come here before they are known.
            let external =
                ctx.inputs.external_addresses.get(&(listener.name.clone(), node.id)).cloned();
            let (host, port) = external.unwrap_or_default();
            // In brackets it may be one of IPv6.
            let variable = super::node_addresses::variable(listener);
            let host = || host.unwrap_or_else(|| format!("[${{env:{variable}}}]"));
            (declared_host.unwrap_or_else(host), port)
        }
    }
}

/// How large the volume of a node is, or is going to be: what was declared when its StatefulSet was made.
fn capacity(ctx: &RenderContext<'_>, node: &Node) -> Quantity {
    let name = ctx.cluster_name();
    let requested = || {
        let claims = ctx.inputs.claim_templates.get(&node.stateful_set(name))?;
        Some(Quantity(claims[0]["spec"]["resources"]["requests"]["storage"].as_str()?.to_owned()))
    };
    // What does not read as an amount must not lift the limit.
    let is_valid = |it: &Quantity| it.bytes().is_ok();
    let actual = ctx.inputs.capacities.get(&node.pod(name)).cloned().filter(is_valid);
    actual
        .or_else(|| requested().filter(is_valid))
        .unwrap_or_else(|| ctx.cluster.spec.storage_of(node.pool.as_deref()).0.clone())
}

/// What a broker may store on a volume of so many bytes. It is never all ours: a file system keeps a twentieth for itself.
pub fn storage_limit(bytes: i64) -> i64 {
    bytes - bytes / 20
}
