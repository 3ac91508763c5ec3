//! Machines that do not answer any more, and the nodes on them. Pure.
//!
//! Kubernetes makes a pod anew only once it knows that the old one is over. Of a machine that is silent it does not: it may
//! be off, or cut off and at work. Where the volume can be attached elsewhere, two brokers would write to one disk, so a
//! person has to say that the machine is off. Where the volume is a part of the machine, the node gets another one after a
//! while, if nothing is lost by that: the old broker, should it live, is fenced and has a disk that nobody shares.

use std::time::Duration;

use crds::Cluster;
use crds::cluster::ClusterReason;

use super::{Observed, Rejection, Step};
use crate::platform::RunningNode;

/// From when on people are told: a pod may take a moment longer than it was given.
const REPORT_AFTER: Duration = Duration::from_secs(20);

/// What is to be done for the first node whose machine is lost, and what people are told; nothing if there is none.
pub(super) fn next_steps(cluster: &Cluster, observed: &Observed) -> Option<(Vec<Step>, Rejection)> {
    let nodes = observed.running.iter().flat_map(|running| &running.nodes);
    // Who is declared no more is not awaited.
    let nodes = nodes.filter(|node| !node.is_leaving);
    // One that does not run yet and is outdated is made anew anyway.
    let is_lost = |node: &&RunningNode| {
        node.stuck_for.is_some_and(|stuck_for| stuck_for >= REPORT_AFTER)
            && (node.is_terminating || !node.is_outdated)
    };
    let node = nodes.filter(is_lost).max_by_key(|node| node.stuck_for)?;
    // One that does not read as a time is refused by the API server.
    let timeout = cluster.spec.disruption.node_loss_timeout.duration().unwrap_or(Duration::MAX);
    let has_timed_out = node.stuck_for.is_some_and(|stuck_for| stuck_for >= timeout);
    // Without the quorum nobody knows what else would be lost.
    let steps = if has_timed_out && observed.kafka.is_ok() {
        vec![Step::ReplaceVolume(node.clone())]
    } else {
        Vec::new()
    };
    let pod = &node.pod;
    let message = match &node.kube_node {
        Some(kube_node) => format!(
            "{pod}: its node {kube_node} is unreachable; hint: if the node is shut down and will \
             not return soon, run: kubectl taint nodes {kube_node} \
             node.kubernetes.io/out-of-service=nodeshutdown:NoExecute"
        ),
        None => format!(
            "{pod}: no node can access its volume; if the volume is local to a lost node, it is \
             replaced after disruption.nodeLossTimeout"
        ),
    };
    Some((steps, Rejection { reason: ClusterReason::NodeLost, message }))
}
