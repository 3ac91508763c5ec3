//! Renders the Services and the connection ConfigMap. Performs no I/O.

use std::collections::BTreeMap;

use crds::cluster::{Listener, ListenerType};
use crds::registry::REGISTRY_PORT;
use k8s_openapi::api::core::v1::{Service, ServicePort, ServiceSpec};
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;
use kube::core::{DynamicObject, ObjectMeta};

use super::manifest::{labels, manifest};
use super::settings::listeners;
use super::{HTTP_PORT, INTERNAL_PORT, RenderContext};

pub(super) fn render(ctx: &RenderContext<'_>) -> Vec<DynamicObject> {
    let listeners = listeners(ctx);
    let mut ports: Vec<_> = listeners.iter().map(|it| port(&it.name, it.port)).collect();
    ports.extend(
        ctx.cluster.spec.registry_listener().map(|_| port("schema-registry", REGISTRY_PORT)),
    );
    let bootstrap = ServiceSpec {
        type_: Some("ClusterIP".to_owned()),
        selector: Some(ctx.selector()),
        ports: Some(ports),
        ..Default::default()
    };
    let mut objects =
        vec![headless(ctx, &listeners), service(ctx.metadata(&ctx.name("bootstrap")), bootstrap)];
    for listener in listeners.iter().filter(|it| it.type_ != ListenerType::Internal) {
        objects.extend(super::external::render(ctx, listener));
    }
    objects.push(ctx.config_map("connection", connection_data(ctx, &listeners)));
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
    if listeners.iter().any(|it| it.tls)
        && let Some(tls) = &ctx.inputs.tls
    {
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
fn headless(ctx: &RenderContext<'_>, listeners: &[Listener]) -> DynamicObject {
    let mut ports =
        vec![port("internal", i32::from(INTERNAL_PORT)), port("http", i32::from(HTTP_PORT))];
    ports.extend(listeners.iter().map(|it| port(&it.name, it.port)));
    let annotations =
        labels([("prometheus.io/scrape", "true"), ("prometheus.io/port", &HTTP_PORT.to_string())]);
    let spec = ServiceSpec {
        cluster_ip: Some("None".to_owned()),
        publish_not_ready_addresses: Some(true),
        selector: Some(ctx.selector()),
        ports: Some(ports),
        ..Default::default()
    };
    service(
        ObjectMeta { annotations: Some(annotations), ..ctx.metadata(&ctx.name("brokers")) },
        spec,
    )
}

pub(super) fn service(metadata: ObjectMeta, spec: ServiceSpec) -> DynamicObject {
    manifest(&Service { metadata, spec: Some(spec), status: None })
}

pub(super) fn port(name: &str, port: i32) -> ServicePort {
    ServicePort {
        name: Some(name.to_owned()),
        port,
        target_port: Some(IntOrString::String(name.to_owned())),
        protocol: Some("TCP".to_owned()),
        app_protocol: Some("tcp".to_owned()),
        node_port: None,
    }
}
