//! What pods, volume claims and StatefulSets of a Cluster say together. Pure.

use std::collections::BTreeMap;
use std::ops::Range;
use std::rc::Rc;
use std::time::Duration;

use crds::cluster::{ListenerStatus, ListenerType, NodePool};
use crds::{Cluster, Key, Kind};
use serde_json::{Value, json};

use super::cache::{Cache, Watched, is_ready};
use super::render::{self, FENCED, INTERNAL_PORT, Known};
use super::volumes::capacity;
use crate::now::millis;
use crate::platform::{BrokerFailure, Running, RunningNode};

/// Why a container waits that will not end by itself.
const STUCK: [&str; 6] = [
    "ErrImagePull",
    "ImagePullBackOff",
    "ErrImageNeverPull",
    "InvalidImageName",
    "CreateContainerConfigError",
    "CreateContainerError",
];
/// Its process ends again and again.
const CRASHING: &str = "CrashLoopBackOff";

/// What rendering needs to know, as far as objects tell.
pub(super) fn known(cluster: &Cluster, cache: &Cache) -> Known {
    let key = crds::resource::key(Kind::Cluster, &cluster.metadata);
    let (claims, going): (Vec<_>, Vec<_>) = cache
        .of_cluster(Watched::Claim, &key)
        .into_iter()
        .filter(|_| !cluster.spec.storage.ephemeral)
        .partition(|claim| claim["metadata"]["deletionTimestamp"].is_null());
    // A pod that was made now would take up a volume that vanishes under it, or wait for it.
    let obstacle = (!going.is_empty() && nothing_runs(&key, cache)).then(|| {
        format!("{} volumes of an earlier Cluster of this name are being removed", going.len())
    });
    let label = |name: &str| {
        claims.iter().find_map(|it| Some(it["metadata"]["labels"][name].as_str()?.to_owned()))
    };
    let said = cluster.status.as_ref().and_then(|status| status.cluster_id.clone());
    let of_claims = label(render::CLUSTER_ID_LABEL);
    let former = cluster.spec.bootstrap.as_ref().map(|it| it.from_bucket.cluster_id.clone());
    let is_formed = said.is_some() || label(render::FORMED_LABEL).is_some();
    let uid = cluster.metadata.uid.as_deref().unwrap_or_default();
    let files = json!({ "kind": "ConfigMap", "metadata": {
        "namespace": key.namespace, "name": format!("{}-brokers", key.name),
    }});
    let were_replicated = cache.object(&files).is_some_and(|files| render::are_replicated(&files));
    let sets = cache.of_cluster(Watched::StatefulSet, &key);
    let templates = sets.iter().filter_map(|set| {
        let name = set["metadata"]["name"].as_str()?.to_owned();
        Some((name, claim_templates(set)))
    });
    Known {
        // Volumes know best whose they are: they may be older than this Cluster.
        cluster_id: of_claims.or(said).or(former).unwrap_or_else(|| id_of(uid)),
        is_formed,
        outside: outside(&as_it_may_be(cluster, cache), &key, cache),
        deployed_listeners: sets.iter().flat_map(|set| client_ports(set)).collect(),
        claims: templates.collect(),
        capacities: claims.iter().filter_map(|it| capacity(it)).collect(),
        obstacle,
        are_few: !were_replicated && !render::replicate(&render::nodes(&cluster.spec)),
        ..Known::default()
    }
}

/// The names of the client listeners in a StatefulSet's template.
fn client_ports(set: &Value) -> impl Iterator<Item = String> {
    let ports = broker_of(&set["spec"]["template"]["spec"]["containers"])["ports"].as_array();
    let names = ports.into_iter().flatten().filter_map(|port| port["name"].as_str());
    names
        .filter(|name| !["internal", "forward", "http", "schema-registry"].contains(name))
        .map(str::to_owned)
}

/// Whether there is neither a StatefulSet nor a pod that stays.
pub(super) fn nothing_runs(cluster: &Key, cache: &Cache) -> bool {
    let stays = |pod: &Rc<Value>| pod["metadata"]["deletionTimestamp"].is_null();
    cache.of_cluster(Watched::StatefulSet, cluster).is_empty()
        && !cache.of_cluster(Watched::Pod, cluster).iter().any(stays)
}

/// The image that the Cluster's brokers were made with, if there are any; not one that was declared and is no more.
pub(super) fn image(cluster: &Cluster, cache: &Cache) -> Option<String> {
    let sets = cache.sets_of(cluster);
    let image = |set: &Rc<Value>| {
        let declared = &set["metadata"]["annotations"][render::DECLARED_IMAGE_ANNOTATION];
        if cluster.spec.image.is_none() && !declared.is_null() {
            return None;
        }
        let container = broker_of(&set["spec"]["template"]["spec"]["containers"]);
        Some(container["image"].as_str()?.to_owned())
    };
    sets.iter().find_map(image)
}

/// The broker's of these containers, or of what is said of them: others may have put theirs beside it.
pub(super) fn broker_of(containers: &Value) -> &Value {
    let mut all = containers.as_array().into_iter().flatten();
    all.find(|it| it["name"] == "broker").unwrap_or(&Value::Null)
}

/// Whether a pod's broker was seen to run last.
pub(super) fn is_running(pod: &Value) -> bool {
    !broker_of(&pod["status"]["containerStatuses"])["state"]["running"].is_null()
}

/// When the pod's broker was killed for lack of memory, if that is how it last ended.
pub(super) fn oom_killed_at(pod: &Value) -> Option<&Value> {
    let container = broker_of(&pod["status"]["containerStatuses"]);
    let ended =
        container["state"].get("terminated").unwrap_or(&container["lastState"]["terminated"]);
    (ended["reason"] == "OOMKilled").then(|| &ended["finishedAt"])
}

/// Explains an out-of-memory kill of the broker in `pod`.
pub(super) fn oom_message(pod: &Value) -> String {
    format!(
        "the broker in pod {} ran out of memory and was killed (OOMKilled); hint: raise \
         template.resources.limits.memory, or lower klamm.memory.bytes",
        pod["metadata"]["name"].as_str().unwrap_or_default()
    )
}

/// The templates without what the API server adds, so that they compare as equal.
fn claim_templates(set: &Value) -> Value {
    let mut templates = set["spec"]["volumeClaimTemplates"].clone();
    for template in templates.as_array_mut().into_iter().flatten() {
        if let Some(template) = template.as_object_mut() {
            template.remove("status");
        }
    }
    templates
}

/// The id that a Cluster's resource gives to the cluster that it forms: its uid, in Kafka's letters.
fn id_of(uid: &str) -> String {
    let digits: Vec<u8> =
        uid.bytes().filter_map(|byte| char::from(byte).to_digit(16)).map(|it| it as u8).collect();
    let mut bytes = [0; 16];
    for (byte, pair) in bytes.iter_mut().zip(digits.chunks(2)) {
        *byte = pair[0] << 4 | pair.get(1).copied().unwrap_or(0);
    }
    // In Kafka's letters it begins with none that a label's value may not.
    bytes[0] &= 0x7f;
    client::Uuid(bytes).to_string()
}

/// Where each broker is reached through the listeners that lead outside.
fn outside(
    cluster: &Cluster,
    key: &Key,
    cache: &Cache,
) -> BTreeMap<(String, i32), (Option<String>, u16)> {
    let mut found = BTreeMap::new();
    let name = cluster.metadata.name.as_deref().unwrap_or_default();
    let services = cache.of_cluster(Watched::Service, key);
    let nodes = render::nodes(&cluster.spec);
    for listener in &cluster.spec.listeners {
        for node in nodes.iter().filter(|node| node.is_broker()) {
            let wanted = format!("{name}-{}-{}", listener.name, node.id);
            let Some(service) = services.iter().find(|it| it["metadata"]["name"] == *wanted) else {
                continue;
            };
            let port = listener.port_of(Some(node.id)).and_then(|it| u16::try_from(it).ok());
            let declared = listener.host_of(node.id);
            let host = match listener.type_ {
                ListenerType::Internal => continue,
                ListenerType::NodePort => Some(declared),
                ListenerType::LoadBalancer => declared.or_else(|| balancer(service)).map(Some),
                _ => Some(declared.or_else(|| Some(format!("{wanted}.{}.svc", key.namespace)))),
            };
            let address = host.zip(port.or_else(|| node_port(service)));
            if let Some(address) = address {
                found.insert((listener.name.clone(), node.id), address);
            }
        }
    }
    found
}

fn node_port(service: &Value) -> Option<u16> {
    u16::try_from(service["spec"]["ports"][0]["nodePort"].as_u64()?).ok()
}

fn balancer(service: &Value) -> Option<String> {
    let ingress = &service["status"]["loadBalancer"]["ingress"][0];
    ingress["hostname"].as_str().or(ingress["ip"].as_str()).map(str::to_owned)
}

/// The Cluster as it may be carried out now: also with the nodes that there are and that are declared no more, be it
/// with their pool, since what those hold would go with them.
pub(super) fn as_it_may_be(cluster: &Cluster, cache: &Cache) -> Cluster {
    let sets = cache.sets_of(cluster);
    let mut may_be = with_pods(cluster, |set, declared| match pods_of(&sets, set) {
        Some(there) => declared.start.min(there.start)..declared.end.max(there.end),
        None => declared,
    });
    if !may_be.spec.node_pools.is_empty() {
        may_be.spec.node_pools.extend(undeclared_pools(cluster, &sets));
    }
    may_be
}

/// The Cluster without ordinals that could only be had with others between them and those that there are, and which
/// these are.
pub(super) fn without_gaps(cluster: &Cluster, cache: &Cache) -> (Cluster, Option<String>) {
    let sets = cache.sets_of(cluster);
    let mut gap = None;
    let possible = with_pods(cluster, |set, declared| match pods_of(&sets, set) {
        Some(there) if declared.start > there.end || declared.end < there.start => {
            let least = (there.start - (declared.end - declared.start)).max(0);
            gap = Some(format!(
                "ordinals.start: {} would leave a gap, because the pods of {set} have the \
                 ordinals {} to {}; hint: use {least} to {}",
                declared.start,
                there.start,
                there.end - 1,
                there.end
            ));
            there
        }
        Some(_) | None => declared,
    });
    (possible, gap)
}

/// The Cluster with other ordinals of pods: `of` is told the name of a StatefulSet, and those that are declared.
fn with_pods(cluster: &Cluster, mut of: impl FnMut(&str, Range<i32>) -> Range<i32>) -> Cluster {
    let name = cluster.metadata.name.as_deref().unwrap_or_default();
    let mut changed = cluster.clone();
    if changed.spec.node_pools.is_empty() {
        changed.spec.set_pods(&of(name, cluster.spec.pods()));
    }
    for pool in &mut changed.spec.node_pools {
        pool.set_pods(&of(&format!("{name}-{}", pool.name), pool.pods()));
    }
    changed
}

/// The ordinals of the pods that the StatefulSet of this name has, if it has any.
fn pods_of(sets: &[Rc<Value>], name: &str) -> Option<Range<i32>> {
    let set = sets.iter().find(|it| it["metadata"]["name"] == *name)?;
    Some(ordinals_of(set)).filter(|it| !it.is_empty())
}

/// The ordinals of a StatefulSet's pods, or of those that it had before it was put to sleep.
pub(super) fn ordinals_of(set: &Value) -> Range<i32> {
    let start = set["spec"]["ordinals"]["start"].as_i64().and_then(|it| i32::try_from(it).ok());
    let start = start.unwrap_or(0);
    start..start.saturating_add(nodes_of(set))
}

/// How many nodes a StatefulSet has, or had before it was put to sleep.
fn nodes_of(set: &Value) -> i32 {
    let live = set["spec"]["replicas"].as_i64().and_then(|it| i32::try_from(it).ok()).unwrap_or(0);
    let asleep = set["metadata"]["annotations"][render::ASLEEP_ANNOTATION].as_str();
    live.max(asleep.and_then(|it| it.parse().ok()).unwrap_or(0))
}

/// The pool that a StatefulSet was made for, with the nodes that it has now.
fn pool_of(set: &Value) -> Option<NodePool> {
    let noted = set["metadata"]["annotations"][render::POOL_ANNOTATION].as_str()?;
    let mut pool: NodePool = serde_json::from_str(noted).ok()?;
    pool.set_pods(&ordinals_of(set));
    Some(pool)
}

/// The pools that somebody has taken out of the Cluster's, with the nodes that they still have.
fn undeclared_pools(cluster: &Cluster, sets: &[Rc<Value>]) -> Vec<NodePool> {
    let is_declared =
        |pool: &NodePool| cluster.spec.node_pools.iter().any(|it| it.name == pool.name);
    sets.iter().filter_map(|set| pool_of(set)).filter(|pool| !is_declared(pool)).collect()
}

/// The Cluster without new pools that have name or ids of nodes which are leaving, and what those wait for.
///
/// # Errors
/// When nothing else is declared: then nobody can leave, for nobody could take over what they hold.
pub(super) fn with_free_ids(
    cluster: &Cluster,
    cache: &Cache,
) -> Result<(Cluster, Option<String>), String> {
    let sets = cache.sets_of(cluster);
    let there: Vec<NodePool> =
        sets.iter().filter_map(|set| pool_of(set)).filter(|pool| pool.replicas > 0).collect();
    let in_the_way = |new: &NodePool| {
        there.iter().find(|old| {
            let (has_name, has_id) = (old.name == new.name, old.first_id == new.first_id);
            let is_near = old.first_id.abs_diff(new.first_id) < 100;
            // What its nodes are never changes, also if it was taken out and comes back.
            (has_name || is_near) && !(has_name && has_id && old.roles == new.roles)
        })
    };
    let mut possible = cluster.clone();
    let mut waits = None;
    possible.spec.node_pools.retain(|new| {
        let Some(old) = in_the_way(new) else { return true };
        waits = Some(format!(
            "the pool {} is waiting for {} nodes with the same ids or pool name to be removed: \
             they belong to the former pool {} with firstId {}",
            new.name, old.replicas, old.name, old.first_id
        ));
        false
    });
    match waits {
        Some(waits) if possible.spec.node_pools.is_empty() => Err(format!(
            "{waits}; no other pool can take over their data; hint: add a pool with a different \
             name and firstId"
        )),
        waits => Ok((possible, waits)),
    }
}

/// Whether Kubernetes has looked at a StatefulSet since it was written last: before that it does not say from which template
/// pods are to be.
pub(super) fn is_observed(set: &Value) -> bool {
    set["status"]["observedGeneration"] == set["metadata"]["generation"]
}

/// The pods whose brokers read at their start what `files`, their settings as they are to be, have otherwise than `live`:
/// the addresses that they tell clients, or that they are to be kept stopped. One that is kept stopped sees by itself when
/// that is over. Those that are to be restarted anyway are left out.
pub(super) fn misled(files: &Value, live: Option<&Value>, cache: &Cache) -> Vec<Rc<Value>> {
    fn told<'a>(file: &'a Value, key: &str) -> Option<&'a str> {
        file.as_str()?.lines().find(|line| line.starts_with(key))
    }
    let Some(live) = live else { return Vec::new() };
    let namespace = &files["metadata"]["namespace"];
    let pod = |(name, file): (&String, &Value)| {
        let before = &live["data"][name.as_str()];
        let address = told(before, "advertised.listeners=")?;
        let is_misled = told(file, "advertised.listeners=") != Some(address)
            || (told(file, FENCED).is_some() && told(before, FENCED).is_none());
        let pod = name.strip_suffix(".properties").filter(|_| is_misled)?;
        cache.object(&json!({ "kind": "Pod", "metadata": { "namespace": namespace, "name": pod } }))
    };
    let pods = files["data"].as_object().into_iter().flatten().filter_map(pod);
    pods.filter(|pod| pod["metadata"]["annotations"][render::RESTART_ANNOTATION].is_null())
        .collect()
}

/// How the brokers run of a Cluster [as it may be](as_it_may_be), of which `declared` are to stay; `None` if there is nothing
/// of them.
pub(super) fn running(
    cluster: &Cluster,
    declared: &crds::ClusterSpec,
    cache: &Cache,
    now_ms: i64,
) -> Option<Running> {
    let key = crds::resource::key(Kind::Cluster, &cluster.metadata);
    let sets = cache.of_cluster(Watched::StatefulSet, &key);
    if sets.is_empty() {
        return None;
    }
    let pods = cache.of_cluster(Watched::Pod, &key);
    let pod = |name: &str| pods.iter().find(|pod| pod["metadata"]["name"] == *name);
    let name = cluster.metadata.name.as_deref().unwrap_or_default();
    let nodes = render::nodes(&cluster.spec);
    let revision = |node: &render::Node| {
        let set = sets.iter().find(|set| set["metadata"]["name"] == *node.set(name))?;
        set["status"]["updateRevision"].as_str()
    };
    let (staying, fenced) = (render::nodes(declared), render::fenced(cluster));
    let claims = cache.of_cluster(Watched::Claim, &key);
    // A single ephemeral broker is expected to lose its data.
    let holds_data_in_pods = cluster.spec.storage.ephemeral
        && nodes.len() > 1
        && cluster.status.as_ref().is_some_and(|it| it.cluster_id.is_some());
    let runs = |node: &render::Node| {
        let is_leaving = !staying.iter().any(|it| it.id == node.id);
        let name = node.pod(name);
        let pod = pod(&name).map_or(&Value::Null, |pod| &**pod);
        let meta = &pod["metadata"];
        let made_from = meta["labels"]["controller-revision-hash"].as_str();
        let is_other = revision(node).zip(made_from).is_some_and(|(wanted, it)| wanted != it);
        let (is_running, is_ready) = (is_running(pod), is_ready(pod));
        let is_fenced = fenced == Some(node.id);
        let claim = claims.iter().find(|it| it["metadata"]["name"] == *format!("data-{name}"));
        RunningNode {
            id: node.id,
            uid: meta["uid"].as_str().map(str::to_owned),
            is_ready,
            is_running,
            is_fenced,
            is_going: is_going(pod),
            is_broker: node.is_broker(),
            machine: pod["spec"]["nodeName"].as_str().map(str::to_owned),
            stuck: stuck(pod, now_ms),
            is_losing_volume: (!pod["spec"]["nodeName"].is_null()
                && claim.is_some_and(|it| is_going(it)))
                || (holds_data_in_pods && has_started(pod)),
            is_leaving,
            storage_limit: claim
                .and_then(|it| capacity(it)?.1.bytes().ok())
                .map(render::storage_limit),
            // One that serves although it is fenced has read its file before that was in it: Kubernetes may be late.
            is_outdated: is_other
                || (is_fenced && is_ready)
                || !meta["annotations"][render::RESTART_ANNOTATION].is_null()
                || (!is_running
                    && !cluster.spec.storage.ephemeral
                    && waits_in_vain(pod, claim.map(|it| &**it), now_ms)),
            pod: name,
        }
    };
    let failures = nodes.iter().filter_map(|node| failure(pod(&node.pod(name))?));
    let worst = failures.max_by_key(|(weight, _)| *weight).map(|(_, failure)| failure);
    Some(Running {
        count: i32::try_from(nodes.iter().filter(|it| it.is_broker()).count()).unwrap_or(i32::MAX),
        is_as_wanted: false,
        nodes: nodes.iter().map(runs).collect(),
        upgrade: None,
        smaller: None,
        pending: None,
        rack_unknown: rack_unknown(cluster, &pods),
        failure: worst,
        listeners: listeners(cluster, cache),
        selector: Some(format!(
            "{}={name},app.kubernetes.io/component=broker",
            render::CLUSTER_LABEL
        )),
    })
}

/// Whether a pod finds no machine since its volume is no more, or is about to go: Kubernetes makes a new one only
/// together with a new pod. Who has found one has its volume as well, which goes with the pod, with all that is on it.
fn waits_in_vain(pod: &Value, claim: Option<&Value>, now_ms: i64) -> bool {
    /// A claim may be seen after the pod that it was made for.
    const SEEN_LATE_MS: i64 = 10_000;
    if unscheduled(pod).is_none() {
        return false;
    }
    match claim {
        Some(claim) => is_going(claim),
        None => {
            let made = pod["metadata"]["creationTimestamp"].as_str().and_then(millis);
            made.is_some_and(|made| now_ms - made > SEEN_LATE_MS)
        }
    }
}

fn has_started(pod: &Value) -> bool {
    broker_of(&pod["status"]["containerStatuses"])["containerID"].is_string()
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

/// Whether somebody has deleted an object that is still there.
fn is_going(object: &Value) -> bool {
    !object["metadata"]["deletionTimestamp"].is_null()
}

/// For how long a pod should have been gone, or has found no machine that reaches its volume.
fn stuck(pod: &Value, now_ms: i64) -> Option<Duration> {
    /// What the scheduler says if no machine reaches a volume that is there, in newer versions and in older ones. Whether its
    /// machine is lost is asked before anything is done.
    const VOLUME: [&str; 2] = ["PersistentVolume's node affinity", "volume node affinity conflict"];
    let is_about_volume = |it: &&Value| {
        it["message"].as_str().is_some_and(|why| VOLUME.iter().any(|it| why.contains(it)))
    };
    let unplaced = || unscheduled(pod).filter(is_about_volume)?["lastTransitionTime"].as_str();
    // With the time that it was given to go.
    let since = pod["metadata"]["deletionTimestamp"].as_str().or_else(unplaced)?;
    let since_ms = now_ms.checked_sub(millis(since)?)?;
    u64::try_from(since_ms).ok().map(Duration::from_millis)
}

/// What is said of a pod that has no machine.
fn unscheduled(pod: &Value) -> Option<&Value> {
    let conditions = pod["status"]["conditions"].as_array();
    let mut conditions = conditions.into_iter().flatten();
    conditions.find(|it| it["type"] == "PodScheduled" && it["status"] == "False")
}

/// Why a pod does not do what it should, and how much that matters.
fn failure(pod: &Value) -> Option<(u8, BrokerFailure)> {
    let name = pod["metadata"]["name"].as_str().unwrap_or_default();
    let status = &pod["status"];
    let container = broker_of(&status["containerStatuses"]);
    let waiting = &container["state"]["waiting"];
    let reason = waiting["reason"].as_str().unwrap_or_default();
    let message = waiting["message"].as_str().unwrap_or_default();
    if STUCK.contains(&reason) {
        return Some((3, BrokerFailure::Down(format!("{name}: {reason}: {message}"))));
    }
    if reason == CRASHING {
        if oom_killed_at(pod).is_some() {
            return Some((3, BrokerFailure::Down(oom_message(pod))));
        }
        let last = &container["lastState"]["terminated"];
        let said = last["message"].as_str().unwrap_or_default().trim();
        return Some(super::diagnosis::exit::classify(name, said));
    }
    for other in ["initContainerStatuses", "containerStatuses"]
        .into_iter()
        .filter_map(|key| status[key].as_array())
        .flatten()
    {
        let text = |key: &str| other["state"]["waiting"][key].as_str().unwrap_or_default();
        if STUCK.contains(&text("reason")) || text("reason") == CRASHING {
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
    if let Some(unscheduled) = unscheduled(pod) {
        let why = unscheduled["message"].as_str().unwrap_or_default();
        return Some((1, BrokerFailure::Starting(format!("{name} is not scheduled yet: {why}"))));
    }
    None
}

/// Where clients connect.
fn listeners(cluster: &Cluster, cache: &Cache) -> Vec<ListenerStatus> {
    let (name, namespace) = (
        cluster.metadata.name.as_deref().unwrap_or_default(),
        cluster.metadata.namespace.as_deref().unwrap_or_default(),
    );
    let key = crds::resource::key(Kind::Cluster, &cluster.metadata);
    let outside = outside(cluster, &key, cache);
    let (nodes, pods) = (render::nodes(&cluster.spec), cache.of_cluster(Watched::Pod, &key));
    let node_address = |listener: &str, id: i32| {
        let pod = nodes.iter().find(|node| node.id == id)?.pod(name);
        let pod = pods.iter().find(|it| it["metadata"]["name"] == *pod)?;
        Some(bracketed(super::node_addresses::of_pod(pod, listener)?))
    };
    let inside = |listener: &str, port: i32| ListenerStatus {
        name: listener.to_owned(),
        bootstrap: format!("{name}-bootstrap.{namespace}.svc:{port}"),
    };
    if cluster.spec.listeners.is_empty() {
        return vec![inside("client", 9092)];
    }
    let of = |listener: &crds::cluster::Listener| match listener.type_ {
        ListenerType::Internal => inside(&listener.name, listener.port),
        _ => {
            if let Some((host, port)) = listener.bootstrap_host.as_ref().zip(listener.port_of(None))
            {
                return ListenerStatus {
                    name: listener.name.clone(),
                    bootstrap: format!("{host}:{port}"),
                };
            }
            let brokers = outside.iter().filter(|((name, _), _)| *name == listener.name);
            let address = |((_, id), (host, port)): (&(String, i32), &(Option<String>, u16))| {
                let host = host.clone().or_else(|| node_address(&listener.name, *id))?;
                Some(format!("{host}:{port}"))
            };
            let bootstrap: Vec<String> = brokers.filter_map(address).take(16).collect();
            ListenerStatus { name: listener.name.clone(), bootstrap: bootstrap.join(",") }
        }
    };
    cluster.spec.listeners.iter().map(of).collect()
}

/// The addresses of pods at which brokers can be asked: of those that are ready, else of all.
pub(super) fn addresses(cluster: &Key, cache: &Cache) -> Vec<String> {
    let mut pods = cache.of_cluster(Watched::Pod, cluster);
    // The address of one that is lost may be somebody else's by now.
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

/// An address as it stands before a port.
pub(super) fn bracketed(host: &str) -> String {
    if host.contains(':') { format!("[{host}]") } else { host.to_owned() }
}
