//! Derives a Cluster's state from its cached pods, PersistentVolumeClaims and StatefulSets. Performs no I/O.

use std::collections::BTreeMap;
use std::ops::Range;
use std::rc::Rc;
use std::time::Duration;

use crds::cluster::{ListenerStatus, ListenerType, NodePool};
use crds::{Cluster, Key, Kind};
use serde_json::{Value, json};

use super::cache::{Cache, WatchedKind, is_ready};
use super::render::{self, FENCED, INTERNAL_PORT, RenderInputs};
use super::volumes::capacity;
use crate::now::parse_rfc3339;
use crate::platform::{BrokerFailure, RunningBrokers, RunningNode};

/// Waiting reasons of a container that do not resolve by themselves.
const FATAL_WAITING_REASONS: [&str; 6] = [
    "ErrImagePull",
    "ImagePullBackOff",
    "ErrImageNeverPull",
    "InvalidImageName",
    "CreateContainerConfigError",
    "CreateContainerError",
];
/// The waiting reason of a container that keeps crashing.
const CRASH_LOOP: &str = "CrashLoopBackOff";

/// Returns the rendering inputs that can be derived from cached objects.
pub(super) fn render_inputs(cluster: &Cluster, cache: &Cache) -> RenderInputs {
    let key = crds::resource::key(Kind::Cluster, &cluster.metadata);
    let (claims, terminating): (Vec<_>, Vec<_>) = cache
        .cluster_objects(WatchedKind::Claim, &key)
        .into_iter()
        .filter(|_| !cluster.spec.storage.ephemeral)
        .partition(|claim| claim["metadata"]["deletionTimestamp"].is_null());
    // A pod created now would mount a volume that is about to be deleted, or wait for it.
    let blocked = (!terminating.is_empty() && has_no_workload(&key, cache)).then(|| {
        format!(
            "{} volumes of an earlier Cluster of this name are being removed",
            terminating.len()
        )
    });
    let label = |name: &str| {
        claims.iter().find_map(|it| Some(it["metadata"]["labels"][name].as_str()?.to_owned()))
    };
    let status_id = cluster.status.as_ref().and_then(|status| status.cluster_id.clone());
    let claims_id = label(render::CLUSTER_ID_LABEL);
    let restored_id = cluster.spec.bootstrap.as_ref().map(|it| it.from_bucket.cluster_id.clone());
    let is_formed = status_id.is_some() || label(render::FORMED_LABEL).is_some();
    let uid = cluster.metadata.uid.as_deref().unwrap_or_default();
    let files = json!({ "kind": "ConfigMap", "metadata": {
        "namespace": key.namespace, "name": format!("{}-brokers", key.name),
    }});
    let had_replication_defaults =
        cache.object(&files).is_some_and(|files| render::has_replication_defaults(&files));
    let sets = cache.cluster_objects(WatchedKind::StatefulSet, &key);
    let templates = sets.iter().filter_map(|set| {
        let name = set["metadata"]["name"].as_str()?.to_owned();
        Some((name, claim_templates(set)))
    });
    RenderInputs {
        // The volumes' label takes precedence, because they may be older than this Cluster.
        cluster_id: claims_id
            .or(status_id)
            .or(restored_id)
            .unwrap_or_else(|| cluster_id_from_uid(uid)),
        is_formed,
        external_addresses: external_addresses(&effective_cluster(cluster, cache), &key, cache),
        deployed_listeners: sets.iter().flat_map(|set| client_ports(set)).collect(),
        claim_templates: templates.collect(),
        capacities: claims.iter().filter_map(|it| capacity(it)).collect(),
        blocked,
        is_small_cluster: !had_replication_defaults
            && !render::supports_replication(&render::nodes(&cluster.spec)),
        ..RenderInputs::default()
    }
}

/// Returns the names of the client listeners in a StatefulSet's template.
fn client_ports(set: &Value) -> impl Iterator<Item = String> {
    let ports =
        broker_container(&set["spec"]["template"]["spec"]["containers"])["ports"].as_array();
    let names = ports.into_iter().flatten().filter_map(|port| port["name"].as_str());
    names
        .filter(|name| !["internal", "forward", "http", "schema-registry"].contains(name))
        .map(str::to_owned)
}

/// Whether the Cluster has no StatefulSet, and no pod that is not terminating.
pub(super) fn has_no_workload(cluster: &Key, cache: &Cache) -> bool {
    let is_live = |pod: &Rc<Value>| pod["metadata"]["deletionTimestamp"].is_null();
    cache.cluster_objects(WatchedKind::StatefulSet, cluster).is_empty()
        && !cache.cluster_objects(WatchedKind::Pod, cluster).iter().any(is_live)
}

/// Returns the image of the Cluster's existing brokers, unless it came from a `spec.image` that has
/// since been removed.
pub(super) fn image(cluster: &Cluster, cache: &Cache) -> Option<String> {
    let sets = cache.stateful_sets(cluster);
    let image = |set: &Rc<Value>| {
        let declared = &set["metadata"]["annotations"][render::DECLARED_IMAGE_ANNOTATION];
        if cluster.spec.image.is_none() && !declared.is_null() {
            return None;
        }
        let container = broker_container(&set["spec"]["template"]["spec"]["containers"]);
        Some(container["image"].as_str()?.to_owned())
    };
    sets.iter().find_map(image)
}

/// Returns the broker's entry in a list of containers or container statuses, which may also contain
/// sidecars.
pub(super) fn broker_container(containers: &Value) -> &Value {
    let mut all = containers.as_array().into_iter().flatten();
    all.find(|it| it["name"] == "broker").unwrap_or(&Value::Null)
}

/// Whether a pod's status shows its broker container as running.
pub(super) fn is_running(pod: &Value) -> bool {
    !broker_container(&pod["status"]["containerStatuses"])["state"]["running"].is_null()
}

/// Whether the pod's broker ran for at least a minute, and exited within the last two.
fn is_restarting_in_place(pod: &Value, now_ms: i64) -> bool {
    let container = broker_container(&pod["status"]["containerStatuses"]);
    let exit =
        container["state"].get("terminated").unwrap_or(&container["lastState"]["terminated"]);
    let time = |key: &str| exit[key].as_str().and_then(parse_rfc3339);
    let (Some(started_ms), Some(finished_ms)) = (time("startedAt"), time("finishedAt")) else {
        return false;
    };
    // A container that could not be started has the start time 0.
    started_ms > 0 && finished_ms - started_ms >= 60_000 && now_ms - finished_ms < 120_000
}

/// Returns when the pod's broker was killed for lack of memory, if that is how it last terminated.
pub(super) fn oom_killed_at(pod: &Value) -> Option<&Value> {
    let container = broker_container(&pod["status"]["containerStatuses"]);
    let terminated =
        container["state"].get("terminated").unwrap_or(&container["lastState"]["terminated"]);
    (terminated["reason"] == "OOMKilled").then(|| &terminated["finishedAt"])
}

/// Explains an out-of-memory kill of the broker in `pod`.
pub(super) fn oom_message(pod: &Value) -> String {
    format!(
        "the broker in pod {} ran out of memory and was killed (OOMKilled); hint: raise \
         template.resources.limits.memory, or lower klamm.memory.bytes",
        pod["metadata"]["name"].as_str().unwrap_or_default()
    )
}

/// Returns a StatefulSet's claim templates without the status that the API server adds, so that
/// they compare as equal.
fn claim_templates(set: &Value) -> Value {
    let mut templates = set["spec"]["volumeClaimTemplates"].clone();
    for template in templates.as_array_mut().into_iter().flatten() {
        if let Some(template) = template.as_object_mut() {
            template.remove("status");
        }
    }
    templates
}

/// Derives the ID of a new cluster from the resource's UID, in Kafka's base64 form.
fn cluster_id_from_uid(uid: &str) -> String {
    let digits: Vec<u8> =
        uid.bytes().filter_map(|byte| char::from(byte).to_digit(16)).map(|it| it as u8).collect();
    let mut bytes = [0; 16];
    for (byte, pair) in bytes.iter_mut().zip(digits.chunks(2)) {
        *byte = pair[0] << 4 | pair.get(1).copied().unwrap_or(0);
    }
    // Ensure that the first character is one that a label value may start with.
    bytes[0] &= 0x7f;
    client::Uuid(bytes).to_string()
}

/// Returns the address of each broker on each external listener.
fn external_addresses(
    cluster: &Cluster,
    key: &Key,
    cache: &Cache,
) -> BTreeMap<(String, i32), (Option<String>, u16)> {
    let mut addresses = BTreeMap::new();
    let name = cluster.metadata.name.as_deref().unwrap_or_default();
    let services = cache.cluster_objects(WatchedKind::Service, key);
    let nodes = render::nodes(&cluster.spec);
    for listener in &cluster.spec.listeners {
        for node in nodes.iter().filter(|node| node.is_broker()) {
            let service_name = format!("{name}-{}-{}", listener.name, node.id);
            let Some(service) = services.iter().find(|it| it["metadata"]["name"] == *service_name)
            else {
                continue;
            };
            let port = listener.port_of(Some(node.id)).and_then(|it| u16::try_from(it).ok());
            let declared = listener.host_of(node.id);
            let host = match listener.type_ {
                ListenerType::Internal => continue,
                ListenerType::NodePort => Some(declared),
                ListenerType::LoadBalancer => {
                    declared.or_else(|| load_balancer_host(service)).map(Some)
                }
                _ => {
                    Some(declared.or_else(|| Some(format!("{service_name}.{}.svc", key.namespace))))
                }
            };
            let address = host.zip(port.or_else(|| node_port(service)));
            if let Some(address) = address {
                addresses.insert((listener.name.clone(), node.id), address);
            }
        }
    }
    addresses
}

fn node_port(service: &Value) -> Option<u16> {
    u16::try_from(service["spec"]["ports"][0]["nodePort"].as_u64()?).ok()
}

fn load_balancer_host(service: &Value) -> Option<String> {
    let ingress = &service["status"]["loadBalancer"]["ingress"][0];
    ingress["hostname"].as_str().or(ingress["ip"].as_str()).map(str::to_owned)
}

/// Returns the Cluster extended with existing nodes and pools that are no longer in the spec. They
/// must keep running until they are drained, or their data would be lost.
pub(super) fn effective_cluster(cluster: &Cluster, cache: &Cache) -> Cluster {
    let sets = cache.stateful_sets(cluster);
    let mut effective =
        map_ordinals(cluster, |set, declared| match existing_ordinals(&sets, set) {
            Some(existing) => declared.start.min(existing.start)..declared.end.max(existing.end),
            None => declared,
        });
    if !effective.spec.node_pools.is_empty() {
        effective.spec.node_pools.extend(undeclared_pools(cluster, &sets));
    }
    effective
}

/// Reverts declared ordinal ranges that would leave a gap to the existing pods. Returns the
/// resulting Cluster, and a message if there was a gap.
pub(super) fn without_gaps(cluster: &Cluster, cache: &Cache) -> (Cluster, Option<String>) {
    let sets = cache.stateful_sets(cluster);
    let mut gap = None;
    let feasible = map_ordinals(cluster, |set, declared| match existing_ordinals(&sets, set) {
        Some(existing) if declared.start > existing.end || declared.end < existing.start => {
            let min_start = (existing.start - (declared.end - declared.start)).max(0);
            gap = Some(format!(
                "ordinals.start: {} would leave a gap, because the pods of {set} have the \
                 ordinals {} to {}; hint: use {min_start} to {}",
                declared.start,
                existing.start,
                existing.end - 1,
                existing.end
            ));
            existing
        }
        Some(_) | None => declared,
    });
    (feasible, gap)
}

/// Returns the Cluster with changed ordinals. `map` receives each StatefulSet's name and its
/// declared ordinals.
fn map_ordinals(cluster: &Cluster, mut map: impl FnMut(&str, Range<i32>) -> Range<i32>) -> Cluster {
    let name = cluster.metadata.name.as_deref().unwrap_or_default();
    let mut changed = cluster.clone();
    if changed.spec.node_pools.is_empty() {
        changed.spec.set_pods(&map(name, cluster.spec.pods()));
    }
    for pool in &mut changed.spec.node_pools {
        pool.set_pods(&map(&format!("{name}-{}", pool.name), pool.pods()));
    }
    changed
}

/// Returns the ordinals of the StatefulSet with this name, if it has any pods.
fn existing_ordinals(sets: &[Rc<Value>], name: &str) -> Option<Range<i32>> {
    let set = sets.iter().find(|it| it["metadata"]["name"] == *name)?;
    Some(ordinals(set)).filter(|it| !it.is_empty())
}

/// Returns the ordinals of a StatefulSet's pods, or those from before its hibernation.
pub(super) fn ordinals(set: &Value) -> Range<i32> {
    let start = set["spec"]["ordinals"]["start"].as_i64().and_then(|it| i32::try_from(it).ok());
    let start = start.unwrap_or(0);
    start..start.saturating_add(replica_count(set))
}

/// Returns the number of replicas of a StatefulSet, or the number from before its hibernation.
fn replica_count(set: &Value) -> i32 {
    let live = set["spec"]["replicas"].as_i64().and_then(|it| i32::try_from(it).ok()).unwrap_or(0);
    let hibernated = set["metadata"]["annotations"][render::HIBERNATED_ANNOTATION].as_str();
    live.max(hibernated.and_then(|it| it.parse().ok()).unwrap_or(0))
}

/// Returns the pool recorded on a StatefulSet, with its current ordinals.
fn recorded_pool(set: &Value) -> Option<NodePool> {
    let annotation = set["metadata"]["annotations"][render::POOL_ANNOTATION].as_str()?;
    let mut pool: NodePool = serde_json::from_str(annotation).ok()?;
    pool.set_pods(&ordinals(set));
    Some(pool)
}

/// Returns the pools that were removed from the spec, with the nodes that they still have.
fn undeclared_pools(cluster: &Cluster, sets: &[Rc<Value>]) -> Vec<NodePool> {
    let is_declared =
        |pool: &NodePool| cluster.spec.node_pools.iter().any(|it| it.name == pool.name);
    sets.iter().filter_map(|set| recorded_pool(set)).filter(|pool| !is_declared(pool)).collect()
}

/// Returns the Cluster without new pools whose name or IDs conflict with leaving nodes, and a
/// message about what those pools wait for.
///
/// # Errors
/// If no other pool is declared. The old nodes could then never be drained.
pub(super) fn without_conflicting_pools(
    cluster: &Cluster,
    cache: &Cache,
) -> Result<(Cluster, Option<String>), String> {
    let sets = cache.stateful_sets(cluster);
    let existing_pools: Vec<NodePool> =
        sets.iter().filter_map(|set| recorded_pool(set)).filter(|pool| pool.replicas > 0).collect();
    let find_conflict = |new: &NodePool| {
        existing_pools.iter().find(|old| {
            let (has_name, has_id) = (old.name == new.name, old.first_id == new.first_id);
            let ids_overlap = old.first_id.abs_diff(new.first_id) < 100;
            // A pool's roles and IDs are immutable, even if it is removed and added again.
            (has_name || ids_overlap) && !(has_name && has_id && old.roles == new.roles)
        })
    };
    let mut feasible = cluster.clone();
    let mut wait_reason = None;
    feasible.spec.node_pools.retain(|new| {
        let Some(old) = find_conflict(new) else { return true };
        wait_reason = Some(format!(
            "the pool {} is waiting for {} nodes with the same ids or pool name to be removed: \
             they belong to the former pool {} with firstId {}",
            new.name, old.replicas, old.name, old.first_id
        ));
        false
    });
    match wait_reason {
        Some(wait_reason) if feasible.spec.node_pools.is_empty() => Err(format!(
            "{wait_reason}; no other pool can take over their data; hint: add a pool with a different \
             name and firstId"
        )),
        wait_reason => Ok((feasible, wait_reason)),
    }
}

/// Whether the StatefulSet controller has observed the latest generation. Until then,
/// `updateRevision` is stale.
pub(super) fn is_observed(set: &Value) -> bool {
    set["status"]["observedGeneration"] == set["metadata"]["generation"]
}

/// Returns the pods that need a restart because the desired ConfigMap `files` differs from `live`
/// in a value that is read only at startup: the advertised listeners, or newly added fencing. A
/// fenced broker detects unfencing by itself. Pods that already have the restart annotation are
/// omitted.
pub(super) fn pods_with_stale_config(
    files: &Value,
    live: Option<&Value>,
    cache: &Cache,
) -> Vec<Rc<Value>> {
    fn find_line<'a>(file: &'a Value, key: &str) -> Option<&'a str> {
        file.as_str()?.lines().find(|line| line.starts_with(key))
    }
    let Some(live) = live else { return Vec::new() };
    let namespace = &files["metadata"]["namespace"];
    let pod = |(name, file): (&String, &Value)| {
        let before = &live["data"][name.as_str()];
        let address = find_line(before, "advertised.listeners=")?;
        let is_stale = find_line(file, "advertised.listeners=") != Some(address)
            || (find_line(file, FENCED).is_some() && find_line(before, FENCED).is_none());
        let pod = name.strip_suffix(".properties").filter(|_| is_stale)?;
        cache.object(&json!({ "kind": "Pod", "metadata": { "namespace": namespace, "name": pod } }))
    };
    let pods = files["data"].as_object().into_iter().flatten().filter_map(pod);
    pods.filter(|pod| pod["metadata"]["annotations"][render::RESTART_ANNOTATION].is_null())
        .collect()
}

/// Returns the state of the brokers of an [effective Cluster](effective_cluster), of which those in
/// `declared` are to stay; `None` if it has no StatefulSet.
pub(super) fn running_brokers(
    cluster: &Cluster,
    declared: &crds::ClusterSpec,
    cache: &Cache,
    now_ms: i64,
) -> Option<RunningBrokers> {
    let key = crds::resource::key(Kind::Cluster, &cluster.metadata);
    let sets = cache.cluster_objects(WatchedKind::StatefulSet, &key);
    if sets.is_empty() {
        return None;
    }
    let pods = cache.cluster_objects(WatchedKind::Pod, &key);
    let pod = |name: &str| pods.iter().find(|pod| pod["metadata"]["name"] == *name);
    let name = cluster.metadata.name.as_deref().unwrap_or_default();
    let nodes = render::nodes(&cluster.spec);
    let revision = |node: &render::Node| {
        let set = sets.iter().find(|set| set["metadata"]["name"] == *node.stateful_set(name))?;
        set["status"]["updateRevision"].as_str()
    };
    let (declared_nodes, fenced) = (render::nodes(declared), render::fenced_broker(cluster));
    let claims = cache.cluster_objects(WatchedKind::Claim, &key);
    // A single ephemeral broker is expected to lose its data.
    let has_ephemeral_data = cluster.spec.storage.ephemeral
        && nodes.len() > 1
        && cluster.status.as_ref().is_some_and(|it| it.cluster_id.is_some());
    let running_node = |node: &render::Node| {
        let is_leaving = !declared_nodes.iter().any(|it| it.id == node.id);
        let has_set = sets.iter().any(|set| set["metadata"]["name"] == *node.stateful_set(name));
        let name = node.pod(name);
        let pod = pod(&name).map_or(&Value::Null, |pod| &**pod);
        let meta = &pod["metadata"];
        let pod_revision = meta["labels"]["controller-revision-hash"].as_str();
        let has_old_revision =
            revision(node).zip(pod_revision).is_some_and(|(desired, it)| desired != it);
        let (is_running, is_ready) = (is_running(pod), is_ready(pod));
        let is_fenced = fenced == Some(node.id);
        let claim = claims.iter().find(|it| it["metadata"]["name"] == *format!("data-{name}"));
        let has_deleted_claim =
            !pod["spec"]["nodeName"].is_null() && claim.is_some_and(|it| is_terminating(it));
        RunningNode {
            id: node.id,
            is_name_unclaimed: !has_set && pod.is_null(),
            uid: meta["uid"].as_str().map(str::to_owned),
            is_ready,
            is_running,
            is_restarting_in_place: is_restarting_in_place(pod, now_ms),
            is_fenced,
            is_terminating: is_terminating(pod),
            is_broker: node.is_broker(),
            kube_node: pod["spec"]["nodeName"].as_str().map(str::to_owned),
            stuck_for: stuck_for(pod, now_ms),
            has_deleted_claim,
            is_losing_volume: has_deleted_claim || (has_ephemeral_data && has_started(pod)),
            is_leaving,
            storage_limit: claim
                .and_then(|it| capacity(it)?.1.bytes().ok())
                .map(render::storage_limit),
            // A fenced broker that is ready read its file before the change, because the kubelet
            // may update it late.
            is_outdated: has_old_revision
                || (is_fenced && is_ready)
                || !meta["annotations"][render::RESTART_ANNOTATION].is_null()
                || (!is_running
                    && !cluster.spec.storage.ephemeral
                    && is_pending_without_claim(pod, claim.map(|it| &**it), now_ms)),
            pod: name,
        }
    };
    let failures = nodes.iter().filter_map(|node| failure(pod(&node.pod(name))?));
    let worst = failures.max_by_key(|(severity, _)| *severity).map(|(_, failure)| failure);
    Some(RunningBrokers {
        count: i32::try_from(nodes.iter().filter(|it| it.is_broker()).count()).unwrap_or(i32::MAX),
        is_synced: false,
        nodes: nodes.iter().map(running_node).collect(),
        newer_image: None,
        pending_expansion: None,
        pending_listener: None,
        console: None,
        rack_unknown: rack_unknown(cluster, &pods),
        failure: worst,
        listeners: listeners(cluster, cache),
        selector: Some(format!(
            "{}={name},app.kubernetes.io/component=broker",
            render::CLUSTER_LABEL
        )),
    })
}

/// Whether a pod is unschedulable because its claim is deleted or terminating. Kubernetes creates a
/// new claim only together with a new pod. A scheduled pod does not count: it still has its volume,
/// whose data would be deleted with it.
fn is_pending_without_claim(pod: &Value, claim: Option<&Value>, now_ms: i64) -> bool {
    /// A claim may reach the cache later than its pod.
    const CLAIM_GRACE_MS: i64 = 10_000;
    if unscheduled_condition(pod).is_none() {
        return false;
    }
    match claim {
        Some(claim) => is_terminating(claim),
        None => {
            let created_ms = pod["metadata"]["creationTimestamp"].as_str().and_then(parse_rfc3339);
            created_ms.is_some_and(|created_ms| now_ms - created_ms > CLAIM_GRACE_MS)
        }
    }
}

fn has_started(pod: &Value) -> bool {
    broker_container(&pod["status"]["containerStatuses"])["containerID"].is_string()
}

fn rack_unknown(cluster: &Cluster, pods: &[Rc<Value>]) -> Option<String> {
    let label = cluster.spec.rack.as_ref()?.topology_key.label();
    let pod =
        pods.iter().find(|pod| is_running(pod) && pod["metadata"]["labels"][label].is_null())?;
    Some(format!(
        "{} has no label {label}, so its broker has no rack; hint: spec.rack needs Kubernetes 1.35 \
         or later, and that label on every node",
        pod["metadata"]["name"].as_str()?
    ))
}

/// Whether an object has a deletion timestamp.
fn is_terminating(object: &Value) -> bool {
    !object["metadata"]["deletionTimestamp"].is_null()
}

/// Returns how long a pod has been past its deletion deadline, or unschedulable because no node can
/// access its volume.
fn stuck_for(pod: &Value, now_ms: i64) -> Option<Duration> {
    /// The scheduler's messages, in newer and older versions, if no node can access an existing
    /// volume. The operator checks that the node is lost before it acts.
    const VOLUME_AFFINITY_MESSAGES: [&str; 2] =
        ["PersistentVolume's node affinity", "volume node affinity conflict"];
    let is_about_volume = |it: &&Value| {
        it["message"]
            .as_str()
            .is_some_and(|message| VOLUME_AFFINITY_MESSAGES.iter().any(|it| message.contains(it)))
    };
    let unschedulable_since =
        || unscheduled_condition(pod).filter(is_about_volume)?["lastTransitionTime"].as_str();
    // The deletion timestamp already includes the grace period.
    let since = pod["metadata"]["deletionTimestamp"].as_str().or_else(unschedulable_since)?;
    let elapsed_ms = now_ms.checked_sub(parse_rfc3339(since)?)?;
    u64::try_from(elapsed_ms).ok().map(Duration::from_millis)
}

/// Returns a pod's `PodScheduled` condition if it is `False`.
fn unscheduled_condition(pod: &Value) -> Option<&Value> {
    let conditions = pod["status"]["conditions"].as_array();
    let mut conditions = conditions.into_iter().flatten();
    conditions.find(|it| it["type"] == "PodScheduled" && it["status"] == "False")
}

/// Returns the reason why a pod is failing, with its severity.
fn failure(pod: &Value) -> Option<(u8, BrokerFailure)> {
    let name = pod["metadata"]["name"].as_str().unwrap_or_default();
    let status = &pod["status"];
    let container = broker_container(&status["containerStatuses"]);
    let waiting = &container["state"]["waiting"];
    let reason = waiting["reason"].as_str().unwrap_or_default();
    let message = waiting["message"].as_str().unwrap_or_default();
    if FATAL_WAITING_REASONS.contains(&reason) {
        return Some((3, BrokerFailure::Down(format!("{name}: {reason}: {message}"))));
    }
    if reason == CRASH_LOOP {
        if oom_killed_at(pod).is_some() {
            return Some((3, BrokerFailure::Down(oom_message(pod))));
        }
        let last = &container["lastState"]["terminated"];
        let output = last["message"].as_str().unwrap_or_default().trim();
        return Some(super::diagnosis::exit::classify(name, output));
    }
    for other in ["initContainerStatuses", "containerStatuses"]
        .into_iter()
        .filter_map(|key| status[key].as_array())
        .flatten()
    {
        let text = |key: &str| other["state"]["waiting"][key].as_str().unwrap_or_default();
        if FATAL_WAITING_REASONS.contains(&text("reason")) || text("reason") == CRASH_LOOP {
            return Some((
                2,
                BrokerFailure::Down(format!(
                    "{name}, container {}: {}: {}",
                    other["name"],
                    text("reason"),
                    text("message")
                )),
            ));
        }
    }
    if let Some(condition) = unscheduled_condition(pod) {
        let detail = condition["message"].as_str().unwrap_or_default();
        return Some((
            1,
            BrokerFailure::Starting(format!("{name} is not scheduled yet: {detail}")),
        ));
    }
    None
}

/// Returns the bootstrap address of each listener.
fn listeners(cluster: &Cluster, cache: &Cache) -> Vec<ListenerStatus> {
    let (name, namespace) = (
        cluster.metadata.name.as_deref().unwrap_or_default(),
        cluster.metadata.namespace.as_deref().unwrap_or_default(),
    );
    let key = crds::resource::key(Kind::Cluster, &cluster.metadata);
    let external = external_addresses(cluster, &key, cache);
    let (nodes, pods) =
        (render::nodes(&cluster.spec), cache.cluster_objects(WatchedKind::Pod, &key));
    let node_address = |listener: &str, id: i32| {
        let pod = nodes.iter().find(|node| node.id == id)?.pod(name);
        let pod = pods.iter().find(|it| it["metadata"]["name"] == *pod)?;
        Some(bracketed(super::node_addresses::advertised_address(pod, listener)?))
    };
    let internal = |listener: &str, port: i32| ListenerStatus {
        name: listener.to_owned(),
        bootstrap: format!("{name}-bootstrap.{namespace}.svc:{port}"),
    };
    if cluster.spec.listeners.is_empty() {
        return vec![internal("client", 9092)];
    }
    let listener_status = |listener: &crds::cluster::Listener| match listener.type_ {
        ListenerType::Internal => internal(&listener.name, listener.port),
        _ => {
            if let Some((host, port)) = listener.bootstrap_host.as_ref().zip(listener.port_of(None))
            {
                return ListenerStatus {
                    name: listener.name.clone(),
                    bootstrap: format!("{host}:{port}"),
                };
            }
            let brokers = external.iter().filter(|((name, _), _)| *name == listener.name);
            let address = |((_, id), (host, port)): (&(String, i32), &(Option<String>, u16))| {
                let host = host.clone().or_else(|| node_address(&listener.name, *id))?;
                Some(format!("{host}:{port}"))
            };
            let bootstrap: Vec<String> = brokers.filter_map(address).take(16).collect();
            ListenerStatus { name: listener.name.clone(), bootstrap: bootstrap.join(",") }
        }
    };
    cluster.spec.listeners.iter().map(listener_status).collect()
}

/// Returns the internal addresses of the ready pods, or of all pods if none is ready.
pub(super) fn bootstrap_addresses(cluster: &Key, cache: &Cache) -> Vec<String> {
    let mut pods = cache.cluster_objects(WatchedKind::Pod, cluster);
    // The IP address of a lost pod may have been reassigned.
    if pods.iter().any(|pod| is_ready(pod)) {
        pods.retain(|pod| is_ready(pod));
    }
    let address = |pod: &Rc<Value>| {
        let host = bracketed(pod["status"]["podIP"].as_str()?);
        Some(format!("{host}:{INTERNAL_PORT}"))
    };
    let mut addresses: Vec<String> = pods.iter().filter_map(address).take(16).collect();
    addresses.sort();
    addresses
}

/// Puts an IPv6 address in brackets, so that a port can follow it.
pub(super) fn bracketed(host: &str) -> String {
    if host.contains(':') { format!("[{host}]") } else { host.to_owned() }
}
