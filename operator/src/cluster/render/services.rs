//! Renders the Services and the connection ConfigMap. Performs no I/O.

use std::collections::BTreeMap;

use crds::cluster::{Listener, ListenerType};
use crds::registry::REGISTRY_PORT;
use serde_json::{Value, json};

use super::settings::listeners;
use super::{HTTP_PORT, INTERNAL_PORT, RenderContext};

pub(super) fn render(ctx: &RenderContext<'_>) -> Vec<Value> {
    let listeners = listeners(ctx);
    let in_cluster: Vec<&Listener> = listeners.iter().collect();
    let mut ports: Vec<_> = in_cluster.iter().map(|it| port(&it.name, it.port)).collect();
    ports.extend(
        ctx.cluster.spec.registry_listener().map(|_| port("schema-registry", REGISTRY_PORT)),
    );
    let mut objects = vec![headless(ctx, &in_cluster)];
    objects.push(ctx.object(
        "v1",
        "Service",
        &ctx.name("bootstrap"),
        json!({ "spec": {
            "type": "ClusterIP",
            "selector": ctx.selector(),
            "ports": ports,
        }}),
    ));
    for listener in listeners.iter().filter(|it| it.type_ != ListenerType::Internal) {
        objects.extend(super::external::render(ctx, listener));
    }
    objects.push(ctx.object(
        "v1",
        "ConfigMap",
        &ctx.name("connection"),
        json!({ "data": connection_data(ctx, &listeners) }),
    ));
    objects
}

/// Returns the external listeners whose addresses are not known yet.
pub(super) fn missing_addresses(ctx: &RenderContext<'_>) -> Vec<String> {
    let has_address = |listener: &Listener, id: i32| {
        ctx.inputs.external_addresses.contains_key(&(listener.name.clone(), id))
    };
    let listeners = listeners(ctx);
    let external = listeners.iter().filter(|it| it.type_ != ListenerType::Internal);
    external
        .filter(|it| ctx.nodes.iter().any(|node| node.is_broker() && !has_address(it, node.id)))
        .map(|it| it.name.clone())
        .collect()
}

/// Returns the bootstrap address for clients inside the Kubernetes cluster.
pub(super) fn bootstrap(ctx: &RenderContext<'_>, listener: &Listener) -> String {
    format!("{}.{}.svc:{}", ctx.name("bootstrap"), ctx.namespace(), listener.port)
}

/// Returns the client settings for the connection ConfigMap: one key per internal listener, and the
/// first of them also as `bootstrap.servers`.
fn connection_data(ctx: &RenderContext<'_>, listeners: &[Listener]) -> BTreeMap<String, String> {
    let mut data = BTreeMap::new();
    for listener in listeners.iter().filter(|it| it.type_ == ListenerType::Internal) {
        let address = bootstrap(ctx, listener);
        data.entry("bootstrap.servers".to_owned()).or_insert_with(|| address.clone());
        data.insert(format!("bootstrap.servers.{}", listener.name), address);
    }
    let first =
        listeners.iter().find(|it| it.type_ == ListenerType::Internal).or(listeners.first());
    data.extend(
        first.map(|it| ("security.protocol".to_owned(), it.security_protocol().to_owned())),
    );
    let registry = format!("{}.{}.svc:{REGISTRY_PORT}", ctx.name("bootstrap"), ctx.namespace());
    data.extend(
        ctx.cluster.spec.registry_url(&registry).map(|it| ("schema.registry.url".to_owned(), it)),
    );
    if let Some(tls) = ctx.inputs.tls.as_ref().filter(|_| listeners.iter().any(|it| it.tls)) {
        data.insert("ca.crt".to_owned(), tls.public_bundle.clone());
    }
    if let Some(rack) = &ctx.cluster.spec.rack {
        // Only a client's pod knows its rack. It passes that label to Java in `CLIENT_RACK`.
        let properties = "config.providers=env\n\
                          config.providers.env.class=org.apache.kafka.common.config.provider.EnvVarConfigProvider\n\
                          client.rack=${env:CLIENT_RACK}\n\
                          partitioner.rack.aware=true\n";
        data.insert("rack.label".to_owned(), rack.topology_key.label().to_owned());
        data.insert("rack.properties".to_owned(), properties.to_owned());
    }
    data
}

/// Renders the headless Service, which gives each pod a DNS name even before it is ready, because
/// brokers form the quorum by these names. Its annotations let Prometheus discover brokers without
/// the Prometheus Operator. Adding them to the pods instead would restart existing brokers.
fn headless(ctx: &RenderContext<'_>, listeners: &[&Listener]) -> Value {
    let mut ports =
        vec![port("internal", i32::from(INTERNAL_PORT)), port("http", i32::from(HTTP_PORT))];
    ports.extend(listeners.iter().map(|it| port(&it.name, it.port)));
    ctx.object(
        "v1",
        "Service",
        &ctx.name("brokers"),
        json!({
            "metadata": { "annotations": {
                "prometheus.io/scrape": "true",
                "prometheus.io/port": HTTP_PORT.to_string(),
            }},
            "spec": {
                "clusterIP": "None",
                "publishNotReadyAddresses": true,
                "selector": ctx.selector(),
                "ports": ports,
            },
        }),
    )
}

pub(super) fn port(name: &str, port: i32) -> Value {
    json!({ "name": name, "port": port, "targetPort": name, "protocol": "TCP", "appProtocol": "tcp" })
}
