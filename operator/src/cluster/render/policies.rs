//! Who may disturb brokers, and who may connect to them. Pure.

use crds::registry::REGISTRY_PORT;
use serde_json::{Value, json};

use super::settings::listeners;
use super::{HTTP_PORT, INTERNAL_PORT, Of};

/// The label by which Kubernetes tells a namespace's name.
const NAMESPACE_LABEL: &str = "kubernetes.io/metadata.name";

pub(super) fn render(of: &Of<'_>) -> Vec<Value> {
    let mut objects = Vec::new();
    if of.cluster.spec.disruption.pdb {
        objects.push(of.object(
            "policy/v1",
            "PodDisruptionBudget",
            of.cluster_name(),
            json!({ "spec": {
                "maxUnavailable": 1,
                "unhealthyPodEvictionPolicy": "IfHealthyBudget",
                "selector": { "matchLabels": of.selector() },
            }}),
        ));
    }
    if of.cluster.spec.network_policy.as_ref().is_none_or(|it| it.enabled != Some(false)) {
        objects.push(of.object(
            "networking.k8s.io/v1",
            "NetworkPolicy",
            of.cluster_name(),
            connections(of),
        ));
    }
    objects
}

/// Listeners and metrics are open to their peers, or else to all. The internal port is for brokers and the operator.
/// `forward` binds the loopback interface and needs no rule.
fn connections(of: &Of<'_>) -> Value {
    let port = |port: i32| json!({ "protocol": "TCP", "port": port });
    let operator = json!({
        "namespaceSelector": { "matchLabels": { NAMESPACE_LABEL: of.known.operator_namespace } },
        "podSelector": { "matchLabels": {
            "app.kubernetes.io/name": "klamm",
            "app.kubernetes.io/component": "operator",
        }},
    });
    let brokers = json!({ "podSelector": { "matchLabels": of.selector() } });
    let mut metrics = of.cluster.spec.network_policy.clone().unwrap_or_default().metrics_peers;
    if !metrics.is_empty() {
        // The operator reads `/security`.
        metrics.push(operator.clone());
    }
    let own =
        [(i32::from(HTTP_PORT), metrics), (i32::from(INTERNAL_PORT), vec![brokers, operator])];
    let all = listeners(of).into_iter().map(|it| (it.port, it.network_policy_peers)).chain(own);
    let all = all.chain(
        of.cluster.spec.registry_listener().map(|it| (REGISTRY_PORT, it.network_policy_peers)),
    );
    let (open, limited): (Vec<_>, Vec<_>) = all.partition(|(_, peers)| peers.is_empty());
    let open: Vec<Value> = open.into_iter().map(|(number, _)| port(number)).collect();
    // A rule without ports would open all of them.
    let open = (!open.is_empty()).then(|| json!({ "ports": open }));
    let limited = limited
        .into_iter()
        .map(|(number, peers)| json!({ "ports": [port(number)], "from": peers }));
    json!({ "spec": {
        "podSelector": { "matchLabels": of.selector() },
        "policyTypes": ["Ingress"],
        "ingress": open.into_iter().chain(limited).collect::<Vec<_>>(),
    }})
}
