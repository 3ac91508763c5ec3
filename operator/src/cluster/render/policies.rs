//! Renders the PodDisruptionBudget and the NetworkPolicy. Performs no I/O.

use crds::registry::REGISTRY_PORT;
use serde_json::{Value, json};

use super::settings::listeners;
use super::{HTTP_PORT, INTERNAL_PORT, RenderContext};

/// The label in which Kubernetes records a namespace's name.
const NAMESPACE_LABEL: &str = "kubernetes.io/metadata.name";

pub(super) fn render(ctx: &RenderContext<'_>) -> Vec<Value> {
    let mut objects = Vec::new();
    if ctx.cluster.spec.disruption.pdb {
        objects.push(ctx.object(
            "policy/v1",
            "PodDisruptionBudget",
            ctx.cluster_name(),
            json!({ "spec": {
                "maxUnavailable": 1,
                "unhealthyPodEvictionPolicy": "IfHealthyBudget",
                "selector": { "matchLabels": ctx.selector() },
            }}),
        ));
    }
    if ctx.cluster.spec.network_policy.as_ref().is_none_or(|it| it.enabled != Some(false)) {
        objects.push(ctx.object(
            "networking.k8s.io/v1",
            "NetworkPolicy",
            ctx.cluster_name(),
            network_policy(ctx),
        ));
    }
    objects
}

/// Listeners and metrics are open to their peers, or else to all. The internal port is for brokers and the operator.
/// `forward` binds the loopback interface and needs no rule.
fn network_policy(ctx: &RenderContext<'_>) -> Value {
    let port = |port: i32| json!({ "protocol": "TCP", "port": port });
    let operator = operator_peer(&ctx.inputs.operator_namespace);
    let brokers = json!({ "podSelector": { "matchLabels": ctx.selector() } });
    let mut metrics = ctx.cluster.spec.network_policy.clone().unwrap_or_default().metrics_peers;
    if !metrics.is_empty() {
        // The operator reads `/security`.
        metrics.push(operator.clone());
    }
    let builtin =
        [(i32::from(HTTP_PORT), metrics), (i32::from(INTERNAL_PORT), vec![brokers, operator])];
    let console_listener = ctx.cluster.spec.console_listener().map(|it| it.name);
    let ports = listeners(ctx).into_iter().map(|it| {
        let is_added =
            !it.network_policy_peers.is_empty() && console_listener.as_ref() == Some(&it.name);
        let console = is_added
            .then(|| json!({ "podSelector": { "matchLabels": super::console::selector(ctx) } }));
        (it.port, it.network_policy_peers.into_iter().chain(console).collect())
    });
    let ports = ports.chain(builtin);
    let ports = ports.chain(
        ctx.cluster.spec.registry_listener().map(|it| (REGISTRY_PORT, it.network_policy_peers)),
    );
    let (open, restricted): (Vec<_>, Vec<_>) = ports.partition(|(_, peers)| peers.is_empty());
    let open: Vec<Value> = open.into_iter().map(|(number, _)| port(number)).collect();
    // A rule without ports would open all of them.
    let open = (!open.is_empty()).then(|| json!({ "ports": open }));
    let restricted = restricted
        .into_iter()
        .map(|(number, peers)| json!({ "ports": [port(number)], "from": peers }));
    json!({ "spec": {
        "podSelector": { "matchLabels": ctx.selector() },
        "policyTypes": ["Ingress"],
        "ingress": open.into_iter().chain(restricted).collect::<Vec<_>>(),
    }})
}

/// Renders the NetworkPolicy peer that selects the operator's pods.
pub(crate) fn operator_peer(namespace: &str) -> Value {
    json!({
        "namespaceSelector": { "matchLabels": { NAMESPACE_LABEL: namespace } },
        "podSelector": { "matchLabels": {
            "app.kubernetes.io/name": "klamm",
            "app.kubernetes.io/component": "operator",
        }},
    })
}
