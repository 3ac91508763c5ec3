//! Handles brokers on unreachable Kubernetes nodes. Performs no I/O.
//!
//! Kubernetes recreates a pod only once it knows that the old one has terminated. It cannot know
//! that for an unreachable node, which may be powered off, or partitioned and still running.
//!
//! If the volume can be attached elsewhere, two brokers could write to one disk, so an
//! administrator must confirm that the node is off. If the volume is local to the node, it is
//! replaced after a timeout, provided that no data is lost. The old broker, if it still runs, is
//! then fenced and shares its disk with no other.

use std::time::Duration;

use crds::Cluster;
use crds::cluster::ClusterReason;

use super::{Observed, Rejection, Step};
use crate::platform::RunningNode;

/// How long a pod must be stuck before it is reported. A pod may slightly exceed its grace period.
const REPORT_AFTER: Duration = Duration::from_secs(20);

/// Returns the steps and the condition for the pod that has been stuck longest; `None` if no pod is
/// stuck.
pub(super) fn next_steps(cluster: &Cluster, observed: &Observed) -> Option<(Vec<Step>, Rejection)> {
    let nodes = observed.running.iter().flat_map(|running| &running.nodes);
    // Do not wait for nodes that are being removed.
    let nodes = nodes.filter(|node| !node.is_leaving);
    // An outdated pod that is not running yet is recreated anyway.
    let is_lost = |node: &&RunningNode| {
        node.stuck_for.is_some_and(|stuck_for| stuck_for >= REPORT_AFTER)
            && (node.is_terminating() || !node.is_outdated)
    };
    let node = nodes.filter(is_lost).max_by_key(|node| node.stuck_for)?;
    // The API server rejects a value that does not parse as a duration.
    let timeout = cluster.spec.disruption.node_loss_timeout.duration().unwrap_or(Duration::MAX);
    let has_timed_out = node.stuck_for.is_some_and(|stuck_for| stuck_for >= timeout);
    // Without the quorum, there is no way to check whether data would be lost.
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
