//! The node addresses that NodePort listeners with `nodeAddressTypes` advertise.
//!
//! Brokers have no API token, and Kubernetes tells a pod only its node's primary address. So the operator looks the address
//! up once the pod is scheduled, and puts it in an annotation. The broker waits for that, through a downward API volume.

use std::collections::BTreeMap;
use std::rc::Rc;

use crds::Cluster;
use crds::cluster::Listener;
use error_report::hinted;
use k8s_openapi::api::core::v1::{Node, Pod};
use kube::Api;
use kube::api::ListParams;
use serde_json::json;

use super::cache::Cache;
use super::objects::{Object as _, PodExt as _};
use super::render::manifest::variant_name;
use super::render::{ADDRESS_TYPES_ANNOTATION, address_annotation};
use super::write::Writer;
use crate::platform::PlatformError;

/// Returns the address that a pod advertises for a listener: the one that was looked up, or else
/// its node's primary one.
pub(super) fn advertised_address<'a>(pod: &'a Pod, listener: &str) -> Option<&'a str> {
    if requested_types(pod).contains_key(listener) {
        pod.annotation(&address_annotation(listener))
    } else {
        pod.host_ip()
    }
}

/// Returns the address types that a pod was created with, by listener.
fn requested_types(pod: &Pod) -> BTreeMap<String, Vec<String>> {
    let types = pod.annotation(ADDRESS_TYPES_ANNOTATION);
    types.and_then(|it| serde_json::from_str(it).ok()).unwrap_or_default()
}

/// Returns the scheduled pods that lack an address.
pub(super) fn unresolved(cluster: &Cluster, cache: &Cache) -> Vec<Rc<Pod>> {
    let mut pods = cache.pods(cluster);
    pods.retain(|pod| {
        pod.node_name().is_some()
            && !pod.is_terminating()
            && requested_types(pod)
                .keys()
                .any(|listener| advertised_address(pod, listener).is_none())
    });
    pods
}

/// Annotates each pod with its addresses. A node without a suitable address does not hold up the other pods.
pub(super) async fn resolve(
    writer: &Writer,
    cluster: &Cluster,
    pods: &[Rc<Pod>],
) -> Result<(), PlatformError> {
    let mut result = Ok(());
    for pod in pods {
        result = result.and(resolve_pod(writer, cluster, pod).await);
    }
    result
}

/// Annotates one pod. Uses the types of the current spec, not the pod's, so that correcting the
/// spec starts a pod that is waiting.
async fn resolve_pod(writer: &Writer, cluster: &Cluster, pod: &Pod) -> Result<(), PlatformError> {
    let node = pod.node_name().unwrap_or_default();
    let mut annotations = BTreeMap::new();
    for name in requested_types(pod).into_keys() {
        let listener = cluster.spec.listeners.iter().find(|it| it.name == name);
        let address = match listener.filter(|it| !it.node_address_types.is_empty()) {
            Some(listener) => Some(lookup_address(writer, node, listener).await?),
            None => pod.host_ip().map(str::to_owned),
        };
        annotations.insert(address_annotation(&name), address);
    }
    // With the uid, a later pod of the same name on another node is left alone.
    let metadata = json!({ "uid": pod.uid(), "annotations": annotations });
    writer.merge(pod, json!({ "metadata": metadata })).await
}

/// Checks that a running pod's node has the addresses that its replacement would wait for.
pub(super) async fn check(
    writer: &Writer,
    cluster: &Cluster,
    pod: &Pod,
) -> Result<(), PlatformError> {
    let Some(node) = pod.node_name() else { return Ok(()) };
    for listener in cluster.spec.listeners.iter().filter(|it| !it.node_address_types.is_empty()) {
        lookup_address(writer, node, listener).await?;
    }
    Ok(())
}

async fn lookup_address(
    writer: &Writer,
    node: &str,
    listener: &Listener,
) -> Result<String, PlatformError> {
    let nodes: Api<Node> = Api::all(writer.client().clone());
    let response =
        nodes.list(&ListParams::default().fields(&format!("metadata.name={node}"))).await;
    let response = response.map_err(|error| match error {
        kube::Error::Api(status) if status.code == 403 => PlatformError::Forbidden(hinted(
            "nodeAddressTypes needs permission to list nodes",
            "set the chart value nodeAccess=true",
        )),
        other => PlatformError::Failed(format!("Node {node}: {other}").into()),
    })?;
    let addresses: Vec<_> =
        response.items.into_iter().filter_map(|it| it.status?.addresses).flatten().collect();
    let types = &listener.node_address_types;
    let address =
        types.iter().find_map(|type_| addresses.iter().find(|it| variant_name(type_) == it.type_));
    address.map(|it| it.address.clone()).ok_or_else(|| {
        PlatformError::Invalid(hinted(
            format!("node {node} has no address of the types {}", json!(types)),
            format!("add InternalIP to the nodeAddressTypes of listener {}", listener.name),
        ))
    })
}
