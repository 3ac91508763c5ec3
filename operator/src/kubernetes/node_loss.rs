//! Volumes that are a part of a machine, and machines that are lost.

use k8s_openapi::api::core::v1::{Node, NodeSelectorRequirement, PersistentVolume};
use kube::api::ListParams;
use kube::{Api, Client};
use serde_json::Value;

use super::PlatformError;

/// How labels end that one machine has alone, as storage drivers name them in what says where a volume can be used:
/// `kubernetes.io/hostname`, `topology.topolvm.io/node`, `openebs.io/nodename`. A zone, region or rack has other machines,
/// also while it has none.
const NODE_LABEL_SUFFIXES: [&str; 4] = ["hostname", "node", "nodename", "nodeid"];

/// Whether a claim's volume can be used on one machine only, and that one is gone, or has not answered since then. One that
/// was silent for a moment comes back, and the volume with it.
///
/// # Errors
/// When the API server does not say, for want of a right for one.
pub(super) async fn is_volume_lost(
    client: &Client,
    claim: &Value,
    since_ms: i64,
) -> Result<bool, PlatformError> {
    let Some(name) = claim["spec"]["volumeName"].as_str() else { return Ok(false) };
    let volumes: Api<PersistentVolume> = Api::all(client.clone());
    let Some(volume) = volumes.get_opt(name).await.map_err(|it| permission_error(name, &it))?
    else {
        return Ok(true);
    };
    let Some(labels) = node_selector(&volume) else { return Ok(false) };
    let nodes: Api<Node> = Api::all(client.clone());
    let response = nodes.list(&ListParams::default().labels(&labels)).await;
    let response = response.map_err(|it| permission_error(&labels, &it))?;
    Ok(response.items.iter().all(|node| is_not_ready_since(node, since_ms)))
}

/// The labels of the one machine that has this volume, as a selector.
fn node_selector(volume: &PersistentVolume) -> Option<String> {
    let required = volume.spec.as_ref()?.node_affinity.as_ref()?.required.as_ref()?;
    // With another term it could be used elsewhere as well.
    let [term] = required.node_selector_terms.as_slice() else { return None };
    let label = |it: &NodeSelectorRequirement| {
        let is_per_node =
            it.operator == "In" && NODE_LABEL_SUFFIXES.contains(&it.key.rsplit('/').next()?);
        match it.values.as_deref()? {
            [value] if is_per_node => Some(format!("{}={value}", it.key)),
            _ => None,
        }
    };
    let labels: Vec<String> = term.match_expressions.iter().flatten().filter_map(label).collect();
    (!labels.is_empty()).then(|| labels.join(","))
}

/// One that says nothing of itself yet is new.
fn is_not_ready_since(node: &Node, since_ms: i64) -> bool {
    let mut conditions = node.status.iter().flat_map(|it| it.conditions.iter().flatten());
    let ready = conditions.find(|it| it.type_ == "Ready").filter(|it| it.status != "True");
    let since = ready.and_then(|it| it.last_transition_time.as_ref());
    since.is_some_and(|since| since.0.as_millisecond() <= since_ms)
}

fn permission_error(name: &str, error: &kube::Error) -> PlatformError {
    PlatformError::Forbidden(format!(
        "{name}: {error}; hint: detecting lost nodes requires permission to list nodes and get \
         persistentvolumes"
    ))
}
