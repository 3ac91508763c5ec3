//! Renders the PodDisruptionBudget and the NetworkPolicy. Performs no I/O.

use crds::registry::REGISTRY_PORT;
use kube::core::DynamicObject;

use super::manifest::{IngressRule, disruption_budget, network_policy, operator_peer, pod_peer};
use super::settings::listeners;
use super::{HTTP_PORT, INTERNAL_PORT, RenderContext};

pub(super) fn render(ctx: &RenderContext<'_>) -> Vec<DynamicObject> {
    let metadata = || ctx.metadata(ctx.cluster_name());
    let mut objects = Vec::new();
    if ctx.cluster.spec.disruption.pdb {
        objects.push(disruption_budget(metadata(), ctx.selector(), "IfHealthyBudget"));
    }
    if ctx.has_network_policy() {
        objects.push(network_policy(metadata(), ctx.selector(), ingress_rules(ctx)));
    }
    objects
}

/// Listeners and metrics are open to their peers, or else to all. The internal port is for brokers and the operator.
/// `forward` binds the loopback interface and needs no rule.
fn ingress_rules(ctx: &RenderContext<'_>) -> Vec<IngressRule> {
    let spec = &ctx.cluster.spec;
    let operator = operator_peer(&ctx.inputs.operator_namespace);
    let console_listener = spec.console_listener().map(|it| it.name);
    let mut ports = Vec::new();
    for listener in listeners(ctx) {
        let mut peers = listener.network_policy_peers;
        if !peers.is_empty() && console_listener.as_ref() == Some(&listener.name) {
            peers.push(pod_peer(super::console::selector(ctx)));
        }
        ports.push((listener.port, peers));
    }
    let mut metrics = spec.network_policy.clone().unwrap_or_default().metrics_peers;
    if !metrics.is_empty() {
        // The operator reads `/security`.
        metrics.push(operator.clone());
    }
    ports.push((i32::from(HTTP_PORT), metrics));
    ports.push((i32::from(INTERNAL_PORT), vec![pod_peer(ctx.selector()), operator]));
    ports.extend(spec.registry_listener().map(|it| (REGISTRY_PORT, it.network_policy_peers)));

    let (open, restricted): (Vec<_>, Vec<_>) =
        ports.into_iter().partition(|(_, peers)| peers.is_empty());
    let open: Vec<i32> = open.into_iter().map(|(port, _)| port).collect();
    let open = (!open.is_empty()).then(|| IngressRule { ports: open, peers: Vec::new() });
    let restricted =
        restricted.into_iter().map(|(port, peers)| IngressRule { ports: vec![port], peers });
    open.into_iter().chain(restricted).collect()
}
