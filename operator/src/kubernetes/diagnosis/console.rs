//! Derives the state of a Cluster's console from its cached Deployment and pods. Performs no I/O.

use crds::Cluster;
use k8s_openapi::api::apps::v1::Deployment;
use kube::core::DynamicObject;

use super::pod;
use crate::kubernetes::cache::{Cache, cluster_key};
use crate::kubernetes::objects::{PodExt as _, epoch_ms};
use crate::kubernetes::rejected::{RejectedObjects, is_console};
use crate::platform::{BrokerFailure, ConsoleState};

/// Returns `None` if no console should run. `out_of_sync` are the Cluster's objects that are still to be applied.
pub(in crate::kubernetes) fn state(
    cluster: &Cluster,
    out_of_sync: &[DynamicObject],
    rejected: &RejectedObjects,
    cache: &Cache,
    now_ms: i64,
) -> Option<ConsoleState> {
    if cluster.spec.console.is_none() || cluster.spec.hibernated {
        return None;
    }
    let key = cluster_key(cluster);
    let unapplied = out_of_sync.iter().find(|it| is_console(it));
    if let Some(BrokerFailure::InvalidSpec(cause) | BrokerFailure::Forbidden(cause)) =
        unapplied.and_then(|it| rejected.failure(it))
    {
        return Some(ConsoleState::Down(cause));
    }
    let is_applied = cluster.spec.paused || unapplied.is_none();
    let deployment = cache.list::<Deployment>(&key).pop();
    let Some(deployment) = deployment.filter(|it| is_applied && !cache.awaits_watch(&**it)) else {
        return Some(ConsoleState::Starting);
    };
    let status = deployment.status.clone().unwrap_or_default();
    if status.observed_generation != deployment.metadata.generation {
        return Some(ConsoleState::Starting);
    }
    let desired = deployment.spec.as_ref().and_then(|it| it.replicas);
    if [status.replicas, status.updated_replicas, status.available_replicas] == [desired; 3] {
        return Some(ConsoleState::Available);
    }
    let condition = |type_: &str, value: &str| {
        let mut conditions = status.conditions.iter().flatten();
        conditions.find(|it| it.type_ == type_ && it.status == value)?.message.clone()
    };
    let mut pods = cache.console_pods(&key);
    // An evicted pod stays beside its replacement.
    pods.retain(|pod| pod.phase() != Some("Failed"));
    // The newest pod has the current spec.
    pods.sort_by_key(|pod| epoch_ms(pod.metadata.creation_timestamp.as_ref()));
    let cause = condition("ReplicaFailure", "True")
        .or_else(|| pods.iter().rev().find_map(|it| pod::failure(it, &pod::CONSOLE, now_ms)))
        .or_else(|| condition("Progressing", "False"));
    Some(cause.map_or(ConsoleState::Starting, ConsoleState::Down))
}
