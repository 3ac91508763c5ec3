//! Finds the addresses of a Cluster's brokers in its Services and pods. Performs no I/O.

use std::collections::BTreeMap;

use crds::cluster::{ListenerStatus, ListenerType};
use crds::{Cluster, Key};
use k8s_openapi::api::core::v1::{LoadBalancerIngress, Pod, Service, ServicePort};

use crate::cluster::render::{self, INTERNAL_PORT};
use crate::kubernetes::cache::{Cache, WatchedKind, cluster_key};
use crate::kubernetes::node_addresses::advertised_address;
use crate::kubernetes::objects::{Object as _, PodExt as _};

/// Returns the address of each broker on each external listener.
pub(super) fn external_addresses(
    cluster: &Cluster,
    cache: &Cache,
) -> BTreeMap<(String, i32), (Option<String>, u16)> {
    let mut addresses = BTreeMap::new();
    let name = cluster.metadata.name.as_deref().unwrap_or_default();
    let key = cluster_key(cluster);
    let services = cache.list::<Service>(&key);
    let nodes = render::nodes(&cluster.spec);
    for listener in &cluster.spec.listeners {
        for node in nodes.iter().filter(|node| node.is_broker()) {
            let service_name = format!("{name}-{}-{}", listener.name, node.id);
            let Some(service) = services.iter().find(|it| it.name() == service_name) else {
                continue;
            };
            let port = listener.port_of(Some(node.id)).and_then(|it| u16::try_from(it).ok());
            let declared = listener.host_of(node.id);
            let host = match listener.type_ {
                ListenerType::Internal => continue,
                ListenerType::NodePort => Some(declared),
                ListenerType::LoadBalancer => {
                    declared.or_else(|| load_balancer_host(service)).map(Some)
                }
                _ => {
                    Some(declared.or_else(|| Some(format!("{service_name}.{}.svc", key.namespace))))
                }
            };
            let address = host.zip(port.or_else(|| node_port(service)));
            if let Some(address) = address {
                addresses.insert((listener.name.clone(), node.id), address);
            }
        }
    }
    addresses
}

/// Returns the only port of an external listener's Service.
pub(in crate::kubernetes) fn listener_port(service: &Service) -> Option<&ServicePort> {
    service.spec.as_ref()?.ports.as_ref()?.first()
}

fn node_port(service: &Service) -> Option<u16> {
    u16::try_from(listener_port(service)?.node_port?).ok()
}

/// Returns the addresses that a load balancer has assigned to a Service.
pub(in crate::kubernetes) fn load_balancers(service: &Service) -> &[LoadBalancerIngress] {
    let status = service.status.as_ref().and_then(|it| it.load_balancer.as_ref());
    status.and_then(|it| it.ingress.as_deref()).unwrap_or_default()
}

fn load_balancer_host(service: &Service) -> Option<String> {
    let ingress = load_balancers(service).first()?;
    ingress.hostname.clone().or_else(|| ingress.ip.clone())
}

/// Returns the bootstrap address of each listener.
pub(super) fn listeners(cluster: &Cluster, cache: &Cache) -> Vec<ListenerStatus> {
    let (name, namespace) = (
        cluster.metadata.name.as_deref().unwrap_or_default(),
        cluster.metadata.namespace.as_deref().unwrap_or_default(),
    );

    let external = external_addresses(cluster, cache);
    let (nodes, pods) = (render::nodes(&cluster.spec), cache.pods(cluster));
    let node_address = |listener: &str, id: i32| {
        let pod = nodes.iter().find(|node| node.id == id)?.pod(name);
        let pod = pods.iter().find(|it| it.name() == pod)?;
        Some(bracketed(advertised_address(pod, listener)?))
    };
    let internal = |listener: &str, port: i32| ListenerStatus {
        name: listener.to_owned(),
        bootstrap: format!("{name}-bootstrap.{namespace}.svc:{port}"),
    };
    if cluster.spec.listeners.is_empty() {
        return vec![internal("client", 9092)];
    }
    let listener_status = |listener: &crds::cluster::Listener| match listener.type_ {
        ListenerType::Internal => internal(&listener.name, listener.port),
        _ => {
            if let Some((host, port)) = listener.bootstrap_host.as_ref().zip(listener.port_of(None))
            {
                return ListenerStatus {
                    name: listener.name.clone(),
                    bootstrap: format!("{host}:{port}"),
                };
            }
            let brokers = external.iter().filter(|((name, _), _)| *name == listener.name);
            let address = |((_, id), (host, port)): (&(String, i32), &(Option<String>, u16))| {
                let host = host.clone().or_else(|| node_address(&listener.name, *id))?;
                Some(format!("{host}:{port}"))
            };
            let bootstrap: Vec<String> = brokers.filter_map(address).take(16).collect();
            ListenerStatus { name: listener.name.clone(), bootstrap: bootstrap.join(",") }
        }
    };
    cluster.spec.listeners.iter().map(listener_status).collect()
}

/// Returns the reason why a Gateway has rejected one of the Cluster's TLSRoutes, if any.
pub(super) fn unaccepted_route(cluster: &Cluster, cache: &Cache) -> Option<String> {
    cache.list_dynamic(WatchedKind::TlsRoute, &cluster_key(cluster)).iter().find_map(|route| {
        let parents = route.data["status"]["parents"].as_array()?.iter();
        let mut conditions = parents.filter_map(|it| it["conditions"].as_array()).flatten();
        let rejection =
            conditions.find(|it| it["type"] == "Accepted" && it["status"] == "False")?;
        Some(format!("{} is not accepted: {}", route.log_name(), rejection["message"].as_str()?))
    })
}

/// Returns the internal addresses of the ready pods, or of all pods if none is ready.
pub(in crate::kubernetes) fn bootstrap_addresses(cluster: &Key, cache: &Cache) -> Vec<String> {
    let mut pods = cache.list::<Pod>(cluster);
    // The IP address of a lost pod may have been reassigned.
    if pods.iter().any(|pod| pod.is_ready()) {
        pods.retain(|pod| pod.is_ready());
    }
    let address = |ip: &str| format!("{}:{INTERNAL_PORT}", bracketed(ip));
    let mut addresses: Vec<String> =
        pods.iter().filter_map(|pod| pod.ip()).map(address).take(16).collect();
    addresses.sort();
    addresses
}

/// Puts an IPv6 address in brackets, so that a port can follow it.
pub(in crate::kubernetes) fn bracketed(host: &str) -> String {
    if host.contains(':') { format!("[{host}]") } else { host.to_owned() }
}
