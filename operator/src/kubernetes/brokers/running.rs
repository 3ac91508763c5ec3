//! Derives the state of each node from its pod, claim and StatefulSet. Performs no I/O.

use std::rc::Rc;

use crds::{Cluster, ClusterSpec};
use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod};

use super::addresses;
use crate::cluster::render;
use crate::kubernetes::cache::Cache;
use crate::kubernetes::diagnosis::broker;
use crate::kubernetes::objects::{
    ClaimExt as _, ContainerExt as _, Object, PodExt as _, StatefulSetExt as _, claim_name,
    epoch_ms,
};
use crate::kubernetes::volumes::classes;
use crate::platform::{PodState, ProcessState, RunningBrokers, RunningNode, VolumeState};

/// Returns the state of the brokers of an [effective Cluster](super::effective_cluster), of which
/// those in `declared` are to stay and to run `image`; `None` if it has no StatefulSet.
pub(super) fn running_brokers(
    cluster: &Cluster,
    declared: &ClusterSpec,
    image: &str,
    cache: &Cache,
    now_ms: i64,
) -> Option<RunningBrokers> {
    let sets = cache.stateful_sets(cluster);
    if sets.is_empty() {
        return None;
    }
    let (pods, claims) = (cache.pods(cluster), cache.claims(cluster));
    let name = cluster.metadata.name.as_deref().unwrap_or_default();
    let (nodes, declared_nodes) = (render::nodes(&cluster.spec), render::nodes(declared));
    // A single ephemeral broker is expected to lose its data.
    let has_ephemeral_data = cluster.spec.storage.ephemeral
        && nodes.len() > 1
        && cluster.status.as_ref().is_some_and(|it| it.cluster_id.is_some());
    let running_node = |node: &render::Node| {
        let pod_name = node.pod(name);
        let (set, claim) =
            (find(&sets, &node.stateful_set(name)), find(&claims, &claim_name(&pod_name)));
        let without_pod = RunningNode {
            id: node.id,
            is_broker: node.is_broker(),
            is_fenced: render::is_fenced(cluster, node.id),
            is_leaving: !declared_nodes.iter().any(|it| it.id == node.id),
            pod_state: if set.is_some() { PodState::Missing } else { PodState::Unclaimed },
            storage_limit: claim
                .and_then(|it| it.capacity()?.bytes().ok())
                .map(render::storage_limit),
            pod: pod_name,
            ..RunningNode::default()
        };
        let Some(pod) = find(&pods, &without_pod.pod) else { return without_pod };
        // The new claim follows the set's template, and a leaving node needs none.
        let is_moving = !without_pod.is_leaving
            && set.is_some_and(|set| classes::has_declared_class(cluster, set))
            && claim.is_some_and(|it| {
                classes::is_to_be_replaced(cluster, it)
                    && it.phase() == Some("Bound")
                    && (!it.is_terminating() || pod.node_name().is_some())
            });
        // A fenced broker that is ready read its file before the change, because the kubelet may
        // update it late.
        let is_outdated = has_old_revision(pod, set)
            || is_moving
            || (without_pod.is_fenced && pod.is_ready())
            || pod.annotation(render::RESTART_ANNOTATION).is_some()
            || (!cluster.spec.storage.ephemeral && is_pending_without_claim(pod, claim, now_ms));
        RunningNode {
            pod_state: pod_state(pod),
            process: process_state(pod, now_ms),
            volume: match is_moving {
                true => VolumeState::OtherClass,
                false => volume_state(pod, claim, has_ephemeral_data),
            },
            is_outdated,
            has_other_image: has_other_image(pod, set, image),
            kube_node: pod.node_name().map(str::to_owned),
            stuck_for: broker::stuck_for(pod, now_ms),
            ..without_pod
        }
    };
    let failures = nodes.iter().filter_map(|node| broker::failure(find(&pods, &node.pod(name))?));
    Some(RunningBrokers {
        count: i32::try_from(nodes.iter().filter(|it| it.is_broker()).count()).unwrap_or(i32::MAX),
        nodes: nodes.iter().map(running_node).collect(),
        rack_unknown: rack_unknown(cluster, &pods),
        failure: failures.max_by_key(|(severity, _)| *severity).map(|(_, failure)| failure),
        listeners: addresses::listeners(cluster, cache),
        selector: Some(format!(
            "{}={name},app.kubernetes.io/component=broker",
            render::CLUSTER_LABEL
        )),
        ..RunningBrokers::default()
    })
}

fn find<'a, T: Object>(objects: &'a [Rc<T>], name: &str) -> Option<&'a T> {
    objects.iter().map(Rc::as_ref).find(|it| it.name() == name)
}

fn pod_state(pod: &Pod) -> PodState {
    let uid = pod.uid().unwrap_or_default().to_owned();
    if pod.is_terminating() { PodState::Terminating { uid } } else { PodState::Present { uid } }
}

fn process_state(pod: &Pod, now_ms: i64) -> ProcessState {
    match (pod.is_broker_running(), has_just_exited(pod, now_ms)) {
        _ if pod.is_ready() => ProcessState::Ready,
        (true, true) => ProcessState::Restarted,
        (true, false) => ProcessState::NotReady,
        (false, true) => ProcessState::Exited,
        (false, false) => ProcessState::Stopped,
    }
}

/// Whether the pod's broker ran for at least a minute, and exited within the last two.
fn has_just_exited(pod: &Pod, now_ms: i64) -> bool {
    let Some(exit) = pod.broker_status().and_then(|it| it.latest_exit()) else { return false };
    let times = epoch_ms(exit.started_at.as_ref()).zip(epoch_ms(exit.finished_at.as_ref()));
    // A container that could not be started has the start time 0.
    times.is_some_and(|(started_ms, finished_ms)| {
        started_ms > 0 && finished_ms - started_ms >= 60_000 && now_ms - finished_ms < 120_000
    })
}

fn volume_state(
    pod: &Pod,
    claim: Option<&PersistentVolumeClaim>,
    has_ephemeral_data: bool,
) -> VolumeState {
    let has_started = pod.broker_status().is_some_and(|it| it.container_id.is_some());
    if pod.node_name().is_some() && claim.is_some_and(Object::is_terminating) {
        VolumeState::ClaimDeleted
    } else if has_ephemeral_data && has_started {
        VolumeState::Ephemeral
    } else {
        VolumeState::Safe
    }
}

fn has_old_revision(pod: &Pod, set: Option<&StatefulSet>) -> bool {
    let desired = set.and_then(|it| it.update_revision());
    desired.zip(pod.revision()).is_some_and(|(desired, actual)| desired != actual)
}

fn has_other_image(pod: &Pod, set: Option<&StatefulSet>, image: &str) -> bool {
    if pod.broker().and_then(|it| it.image.as_deref()) == Some(image) {
        return false;
    }
    // A webhook may have rewritten the image's name in the pod or in the template.
    let is_rendered_with_image = |set: &StatefulSet| {
        set.annotation(render::DECLARED_IMAGE_ANNOTATION) == Some(image)
            || set.broker().and_then(|it| it.image.as_deref()) == Some(image)
    };
    !set.is_some_and(is_rendered_with_image) || has_old_revision(pod, set)
}

/// Whether a pod is unschedulable because its claim is deleted or terminating. Kubernetes creates a
/// new claim only together with a new pod. A scheduled pod does not count: it still has its volume,
/// whose data would be deleted with it.
fn is_pending_without_claim(pod: &Pod, claim: Option<&PersistentVolumeClaim>, now_ms: i64) -> bool {
    /// A claim may reach the cache later than its pod.
    const CLAIM_GRACE_MS: i64 = 10_000;
    if pod.is_broker_running() || broker::unscheduled_condition(pod).is_none() {
        return false;
    }
    match claim {
        Some(claim) => claim.is_terminating(),
        None => pod.age_ms(now_ms).is_some_and(|age_ms| age_ms > CLAIM_GRACE_MS),
    }
}

fn rack_unknown(cluster: &Cluster, pods: &[Rc<Pod>]) -> Option<String> {
    let label = cluster.spec.rack.as_ref()?.topology_key.label();
    let pod = pods.iter().find(|pod| pod.is_broker_running() && pod.label(label).is_none())?;
    Some(format!(
        "{} has no label {label}, so its broker has no rack; hint: spec.rack needs Kubernetes 1.35 \
         or later, and that label on every node",
        pod.name()
    ))
}
