//! Detects local volumes whose Kubernetes node is lost.

use error_report::hinted;
use k8s_openapi::api::core::v1::{
    Node, NodeSelectorRequirement, PersistentVolume, PersistentVolumeClaim,
};
use kube::api::ListParams;
use kube::{Api, Client};

use super::PlatformError;
use super::objects::ClaimExt as _;

/// Suffixes of the labels that identify a single node, as storage drivers use them in a volume's
/// node affinity: `kubernetes.io/hostname`, `topology.topolvm.io/node` and `openebs.io/nodename`. A
/// zone, region or rack can have other nodes, even while it has none.
const NODE_LABEL_SUFFIXES: [&str; 4] = ["hostname", "node", "nodename", "nodeid"];

/// Whether a claim's volume is local to one node, and that node is deleted or has not been ready
/// since `since_ms`. A node that is down only briefly returns with its volume.
///
/// # Errors
/// If a request to the API server fails, for example because a permission is missing.
pub(super) async fn is_volume_lost(
    client: &Client,
    claim: &PersistentVolumeClaim,
    since_ms: i64,
) -> Result<bool, PlatformError> {
    let Some(name) = claim.volume_name() else { return Ok(false) };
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

/// Returns the label selector of the single node that a volume is bound to.
fn node_selector(volume: &PersistentVolume) -> Option<String> {
    let required = volume.spec.as_ref()?.node_affinity.as_ref()?.required.as_ref()?;
    // Terms are alternatives, so a volume with several could also be used elsewhere.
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

/// Whether a node has not been ready since `since_ms`. A node without conditions is new, and does
/// not count.
fn is_not_ready_since(node: &Node, since_ms: i64) -> bool {
    let mut conditions = node.status.iter().flat_map(|it| it.conditions.iter().flatten());
    let ready = conditions.find(|it| it.type_ == "Ready").filter(|it| it.status != "True");
    let since = ready.and_then(|it| it.last_transition_time.as_ref());
    since.is_some_and(|since| since.0.as_millisecond() <= since_ms)
}

fn permission_error(name: &str, error: &kube::Error) -> PlatformError {
    PlatformError::Forbidden(hinted(
        format!("{name}: {error}"),
        "detecting lost nodes requires permission to list nodes and get persistentvolumes",
    ))
}
