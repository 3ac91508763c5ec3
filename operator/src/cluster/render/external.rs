//! The Services, Ingresses and TLSRoutes of an external listener: one for the bootstrap and one per broker. Performs no I/O.

use crds::cluster::{Listener, ListenerType};
use serde_json::{Value, json};

use super::services::port;
use super::{LISTENER_LABEL, Node, RenderContext, merge};

const POD_LABEL: &str = "statefulset.kubernetes.io/pod-name";

pub(super) fn render(ctx: &RenderContext<'_>, listener: &Listener) -> Vec<Value> {
    let mut objects = Vec::new();
    let brokers = ctx.nodes.iter().filter(|node| node.is_broker()).map(Some);
    for node in [None].into_iter().chain(brokers) {
        let id = node.map(|it| it.id);
        let name = ctx.name(&listener.name) + &id.map(|id| format!("-{id}")).unwrap_or_default();
        let mut add = |api_version, kind, annotations: Value, spec: Value| {
            let metadata =
                json!({ "labels": { LISTENER_LABEL: listener.name }, "annotations": annotations });
            objects.push(ctx.object(
                api_version,
                kind,
                &name,
                json!({ "metadata": metadata, "spec": spec }),
            ));
        };
        let annotations = json!(listener.annotations_of(id));
        if !listener.type_.is_routed() {
            add("v1", "Service", annotations, service(ctx, listener, node));
            continue;
        }
        add("v1", "Service", json!({}), service(ctx, listener, node));
        let Some(host) = id.map_or(listener.bootstrap_host.clone(), |id| listener.host_of(id))
        else {
            continue;
        };
        if listener.type_ == ListenerType::Ingress {
            let mut ingress_annotations = json!({
                "nginx.ingress.kubernetes.io/ssl-passthrough": "true",
                "haproxy.org/ssl-passthrough": "true",
            });
            merge(&mut ingress_annotations, annotations);
            add(
                "networking.k8s.io/v1",
                "Ingress",
                ingress_annotations,
                ingress(listener, &host, &name),
            );
        } else {
            let spec = json!({
                "parentRefs": listener.parent_refs,
                "hostnames": [host],
                "rules": [{ "backendRefs": [{ "name": name, "port": listener.port }] }],
            });
            add("gateway.networking.k8s.io/v1", "TLSRoute", annotations, spec);
        }
    }
    objects
}

fn service(ctx: &RenderContext<'_>, listener: &Listener, node: Option<&Node>) -> Value {
    let type_ = match listener.type_ {
        ListenerType::LoadBalancer => "LoadBalancer",
        ListenerType::NodePort => "NodePort",
        _ => "ClusterIP",
    };
    let mut spec = json!({
        "type": type_,
        "selector": ctx.selector(),
        // A broker that is not ready can still redirect its clients.
        "publishNotReadyAddresses": node.is_some(),
        "ports": [port(&listener.name, listener.port)],
    });
    if let Some(node) = node {
        spec["selector"][POD_LABEL] = json!(node.pod(ctx.cluster_name()));
    }
    if let Some(node_port) = listener.node_port_of(node.map(|it| it.id)) {
        spec["ports"][0]["nodePort"] = json!(node_port);
    }
    if let Some(policy) = listener.external_traffic_policy {
        spec["externalTrafficPolicy"] = json!(policy);
    }
    if let Some(class) = &listener.load_balancer_class {
        spec["loadBalancerClass"] = json!(class);
    }
    if !listener.load_balancer_source_ranges.is_empty() {
        spec["loadBalancerSourceRanges"] = json!(listener.load_balancer_source_ranges);
    }
    spec
}

fn ingress(listener: &Listener, host: &str, service: &str) -> Value {
    let backend = json!({ "service": { "name": service, "port": { "number": listener.port } } });
    let paths = json!([{ "path": "/", "pathType": "Prefix", "backend": backend }]);
    let mut spec = json!({
        "tls": [{ "hosts": [host] }],
        "rules": [{ "host": host, "http": { "paths": paths } }],
    });
    if let Some(class) = &listener.ingress_class_name {
        spec["ingressClassName"] = json!(class);
    }
    spec
}
