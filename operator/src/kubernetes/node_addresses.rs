//! The node addresses that NodePort listeners with `nodeAddressTypes` advertise.
//!
//! Brokers have no API token, and Kubernetes tells a pod only its node's primary address. So the operator looks the address
//! up once the pod is scheduled, and puts it in an annotation. The broker waits for that, through a downward API volume.

use std::collections::BTreeMap;
use std::rc::Rc;

use crds::cluster::Listener;
use crds::{Cluster, Kind};
use k8s_openapi::api::core::v1::Node;
use kube::Api;
use kube::api::ListParams;
use serde_json::{Value, json};

use super::cache::{Cache, WatchedKind};
use super::render::{ADDRESS_TYPES_ANNOTATION, address_annotation};
use super::write::Writer;
use crate::platform::PlatformError;

/// Returns the address that a pod advertises for a listener: the one that was looked up, or else
/// its node's primary one.
pub(super) fn advertised_address<'a>(pod: &'a Value, listener: &str) -> Option<&'a str> {
    if requested_types(pod).contains_key(listener) {
        pod["metadata"]["annotations"][address_annotation(listener)].as_str()
    } else {
        pod["status"]["hostIP"].as_str()
    }
}

/// Returns the address types that a pod was created with, by listener.
fn requested_types(pod: &Value) -> BTreeMap<String, Vec<String>> {
    let types = pod["metadata"]["annotations"][ADDRESS_TYPES_ANNOTATION].as_str();
    types.and_then(|it| serde_json::from_str(it).ok()).unwrap_or_default()
}

/// Returns the scheduled pods that lack an address.
pub(super) fn unresolved(cluster: &Cluster, cache: &Cache) -> Vec<Rc<Value>> {
    let key = crds::resource::key(Kind::Cluster, &cluster.metadata);
    let mut pods = cache.cluster_objects(WatchedKind::Pod, &key);
    pods.retain(|pod| {
        pod["spec"]["nodeName"].is_string()
            && pod["metadata"]["deletionTimestamp"].is_null()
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
    pods: &[Rc<Value>],
) -> Result<(), PlatformError> {
    let mut result = Ok(());
    for pod in pods {
        result = result.and(resolve_pod(writer, cluster, pod).await);
    }
    result
}

/// Annotates one pod. Uses the types of the current spec, not the pod's, so that correcting the
/// spec starts a pod that is waiting.
async fn resolve_pod(writer: &Writer, cluster: &Cluster, pod: &Value) -> Result<(), PlatformError> {
    let node = pod["spec"]["nodeName"].as_str().unwrap_or_default();
    let mut annotations = json!({});
    for name in requested_types(pod).into_keys() {
        let listener = cluster.spec.listeners.iter().find(|it| it.name == name);
        let address = match listener.filter(|it| !it.node_address_types.is_empty()) {
            Some(listener) => json!(lookup_address(writer, node, listener).await?),
            None => pod["status"]["hostIP"].clone(),
        };
        annotations[address_annotation(&name)] = address;
    }
    // With the uid, a later pod of the same name on another node is left alone.
    let metadata = json!({ "uid": pod["metadata"]["uid"], "annotations": annotations });
    writer.merge(pod, json!({ "metadata": metadata })).await
}

/// Checks that a running pod's node has the addresses that its replacement would wait for.
pub(super) async fn check(
    writer: &Writer,
    cluster: &Cluster,
    pod: &Value,
) -> Result<(), PlatformError> {
    let Some(node) = pod["spec"]["nodeName"].as_str() else { return Ok(()) };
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
        kube::Error::Api(status) if status.code == 403 => PlatformError::Forbidden(
            "nodeAddressTypes needs permission to list nodes; hint: set the chart value \
             nodeAccess=true"
                .to_owned(),
        ),
        other => PlatformError::Failed(format!("Node {node}: {other}")),
    })?;
    let addresses: Vec<_> =
        response.items.into_iter().filter_map(|it| it.status?.addresses).flatten().collect();
    let types = &listener.node_address_types;
    let address =
        types.iter().find_map(|type_| addresses.iter().find(|it| json!(type_) == it.type_));
    address.map(|it| it.address.clone()).ok_or_else(|| {
        PlatformError::Invalid(format!(
            "node {node} has no address of the types {}; hint: add InternalIP to the \
             nodeAddressTypes of listener {}",
            json!(types),
            listener.name
        ))
    })
}
