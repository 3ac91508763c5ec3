//! The Services, Ingresses and TLSRoutes of an external listener: one for the bootstrap and one per broker. Performs no I/O.

use crds::cluster::{Listener, ListenerType};
use k8s_openapi::api::core::v1::{ServicePort, ServiceSpec};
use k8s_openapi::api::networking::v1::{
    HTTPIngressPath, HTTPIngressRuleValue, Ingress, IngressBackend, IngressRule,
    IngressServiceBackend, IngressSpec, IngressTLS, ServiceBackendPort,
};
use kube::core::{DynamicObject, ObjectMeta};
use serde_json::json;

use super::manifest::{Labels, labels, manifest, non_empty, variant_name};
use super::services::{port, service};
use super::{LISTENER_LABEL, Node, RenderContext};

const POD_LABEL: &str = "statefulset.kubernetes.io/pod-name";

pub(super) fn render(ctx: &RenderContext<'_>, listener: &Listener) -> Vec<DynamicObject> {
    let mut objects = Vec::new();
    let brokers = ctx.nodes.iter().filter(|node| node.is_broker()).map(Some);
    for node in [None].into_iter().chain(brokers) {
        let id = node.map(|it| it.id);
        let name = ctx.name(&listener.name) + &id.map(|id| format!("-{id}")).unwrap_or_default();
        let metadata = |annotations: Labels| {
            let mut labels = ctx.labels();
            labels.insert(LISTENER_LABEL.to_owned(), listener.name.clone());
            ObjectMeta {
                labels: Some(labels),
                annotations: Some(annotations),
                ..ctx.metadata(&name)
            }
        };
        let (annotations, spec) = (listener.annotations_of(id), service_spec(ctx, listener, node));
        if !listener.type_.is_routed() {
            objects.push(service(metadata(annotations), spec));
            continue;
        }
        objects.push(service(metadata(Labels::new()), spec));
        let Some(host) = id.map_or(listener.bootstrap_host.clone(), |id| listener.host_of(id))
        else {
            continue;
        };
        if listener.type_ == ListenerType::Ingress {
            let mut passthrough = labels([
                ("nginx.ingress.kubernetes.io/ssl-passthrough", "true"),
                ("haproxy.org/ssl-passthrough", "true"),
            ]);
            passthrough.extend(annotations);
            let spec = Some(ingress_spec(listener, &host, &name));
            objects.push(manifest(&Ingress {
                metadata: metadata(passthrough),
                spec,
                status: None,
            }));
        } else {
            objects.push(manifest(&json!({
                "apiVersion": "gateway.networking.k8s.io/v1",
                "kind": "TLSRoute",
                "metadata": metadata(annotations),
                "spec": {
                    "parentRefs": listener.parent_refs,
                    "hostnames": [host],
                    "rules": [{ "backendRefs": [{ "name": name, "port": listener.port }] }],
                },
            })));
        }
    }
    objects
}

fn service_spec(ctx: &RenderContext<'_>, listener: &Listener, node: Option<&Node>) -> ServiceSpec {
    let type_ = match listener.type_ {
        ListenerType::LoadBalancer => "LoadBalancer",
        ListenerType::NodePort => "NodePort",
        _ => "ClusterIP",
    };
    let mut selector = ctx.selector();
    selector.extend(node.map(|node| (POD_LABEL.to_owned(), node.pod(ctx.cluster_name()))));
    let node_port = listener.node_port_of(node.map(|it| it.id));
    ServiceSpec {
        type_: Some(type_.to_owned()),
        selector: Some(selector),
        // A broker that is not ready can still redirect its clients.
        publish_not_ready_addresses: Some(node.is_some()),
        ports: Some(vec![ServicePort { node_port, ..port(&listener.name, listener.port) }]),
        external_traffic_policy: listener.external_traffic_policy.map(variant_name),
        load_balancer_class: listener.load_balancer_class.clone(),
        load_balancer_source_ranges: non_empty(listener.load_balancer_source_ranges.clone()),
        ..Default::default()
    }
}

fn ingress_spec(listener: &Listener, host: &str, service: &str) -> IngressSpec {
    let port = ServiceBackendPort { number: Some(listener.port), name: None };
    let service = IngressServiceBackend { name: service.to_owned(), port: Some(port) };
    let path = HTTPIngressPath {
        path: Some("/".to_owned()),
        path_type: "Prefix".to_owned(),
        backend: IngressBackend { service: Some(service), resource: None },
    };
    let http = Some(HTTPIngressRuleValue { paths: vec![path] });
    IngressSpec {
        tls: Some(vec![IngressTLS { hosts: Some(vec![host.to_owned()]), secret_name: None }]),
        rules: Some(vec![IngressRule { host: Some(host.to_owned()), http }]),
        ingress_class_name: listener.ingress_class_name.clone(),
        default_backend: None,
    }
}
