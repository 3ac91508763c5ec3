//! Derives the inputs of rendering from a Cluster's existing objects. Performs no I/O.

use std::rc::Rc;

use crds::{Cluster, Key};
use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::ConfigMap;
use kube::core::DynamicObject;
use serde_json::Value;

use super::addresses::external_addresses;
use super::effective_cluster;
use crate::cluster::render::{self, RenderInputs};
use crate::kubernetes::Kubernetes;
use crate::kubernetes::cache::{Cache, WatchedKind, cluster_key};
use crate::kubernetes::objects::{ClaimExt as _, Object as _, PodExt as _, StatefulSetExt as _};
use crate::kubernetes::volumes::classes;

impl Kubernetes {
    /// Returns the inputs for rendering `cluster`.
    pub(in crate::kubernetes) fn render_inputs(&self, cluster: &Cluster) -> RenderInputs {
        let cache = self.cache.borrow();
        let mut inputs = observed_inputs(cluster, &cache);
        // Running brokers are upgraded when the user asks for it, and not because the operator was
        // upgraded.
        inputs.image = image(cluster, &cache).unwrap_or_else(|| self.image.clone());
        inputs.operator_namespace.clone_from(&self.namespace);
        inputs.is_openshift = self.is_openshift.get();
        // Pods from before mirrors get the volume, and the restart, only once a Mirror needs it.
        let sets = cache.stateful_sets(cluster);
        let mut volumes =
            sets.iter().filter_map(|set| set.template_spec()?.volumes.as_ref()).flatten();
        let needs_credentials = |mirror: &crds::Mirror| {
            mirror.spec.source.secret_name.is_some()
                && crate::mirror::plan::definition(mirror, cluster).is_ok()
        };
        inputs.mounts_mirror_credentials = sets.is_empty()
            || volumes.any(|it| it.name == render::MIRROR_VOLUME)
            || cache.resources().mirrors(&cluster_key(cluster)).any(needs_credentials);
        // Like the image, the pull Secrets are fixed at creation, so that changing the operator
        // restarts no broker.
        inputs.pull_secrets = match sets.first() {
            Some(set) => {
                let annotation = set.annotation(render::PULL_SECRETS_ANNOTATION);
                annotation.into_iter().flat_map(|it| it.split(',')).map(str::to_owned).collect()
            }
            None => self.pull_secrets.clone(),
        };
        let active = self.security.active(cluster);
        inputs.tls = active.tls;
        inputs.blocked = inputs.blocked.or(active.blocked);
        inputs
    }
}

/// Returns the inputs that follow from the cached objects alone.
fn observed_inputs(cluster: &Cluster, cache: &Cache) -> RenderInputs {
    let key = cluster_key(cluster);
    let claims = if cluster.spec.storage.ephemeral { Vec::new() } else { cache.claims(cluster) };
    let (terminating, claims): (Vec<_>, Vec<_>) =
        claims.into_iter().partition(|claim| claim.is_terminating());
    // A pod created now would mount a volume that is about to be deleted, or wait for it.
    let blocked = (!terminating.is_empty() && has_no_workload(&key, cache)).then(|| {
        format!(
            "{} volumes of an earlier Cluster of this name are being removed",
            terminating.len()
        )
    });
    // Without a copy of the original's metadata, a clone must not form an empty cluster.
    let is_formed = cluster.status.as_ref().is_some_and(|status| status.cluster_id.is_some())
        || claims.iter().any(|it| it.label(render::FORMED_LABEL).is_some())
        || cluster.spec.clone_of().is_some();
    let had_replication_defaults =
        files(cluster, cache).is_some_and(|files| render::has_replication_defaults(&files));
    let outdated = classes::outdated_sets(cluster, cache);
    let mut sets = cache.list_dynamic(WatchedKind::StatefulSet, &key);
    sets.retain(|set| outdated.iter().all(|it| it.name() != set.name()));
    RenderInputs {
        cluster_id: cluster_id(cluster, cache),
        is_formed,
        external_addresses: external_addresses(&effective_cluster(cluster, cache), cache),
        deployed_listeners: cache
            .stateful_sets(cluster)
            .iter()
            .flat_map(|set| client_ports(set))
            .collect(),
        claim_templates: sets
            .iter()
            .map(|set| (set.name().to_owned(), claim_templates(set)))
            .collect(),
        capacities: claims
            .iter()
            .filter_map(|it| Some((it.pod_name()?.to_owned(), it.capacity()?)))
            .collect(),
        blocked,
        is_small_cluster: !had_replication_defaults
            && !render::supports_replication(&render::nodes(&cluster.spec)),
        ..RenderInputs::default()
    }
}

/// Returns the ConfigMap with the brokers' properties files.
pub(super) fn files(cluster: &Cluster, cache: &Cache) -> Option<Rc<ConfigMap>> {
    let key = cluster_key(cluster);
    cache.get(&key.namespace, &format!("{}-brokers", key.name))
}

/// Returns the ID that the Cluster's brokers have or get.
pub(in crate::kubernetes) fn cluster_id(cluster: &Cluster, cache: &Cache) -> String {
    let original = cluster.spec.clone_of();
    let mut claims =
        if cluster.spec.storage.ephemeral { Vec::new() } else { cache.claims(cluster) };
    claims.retain(|claim| !claim.is_terminating());
    // A clone's claims may have been restored with the labels of another cluster.
    claims
        .retain(|it| original.is_none() || it.annotation(render::CLONE_OF_ANNOTATION) == original);
    let claims_id = claims.iter().find_map(|it| it.label(render::CLUSTER_ID_LABEL));
    let status_id = cluster.status.as_ref().and_then(|status| status.cluster_id.as_deref());
    let restored_id = cluster.spec.bucket_source().map(|it| it.cluster_id.as_str());
    // The volumes' label takes precedence, because they may be older than this Cluster.
    let mut known = [claims_id, status_id, restored_id].into_iter().flatten();
    match known.find(|id| Some(*id) != original) {
        Some(id) => id.to_owned(),
        None => cluster_id_from_uid(cluster.metadata.uid.as_deref().unwrap_or_default()),
    }
}

/// Returns the names of the client listeners in a StatefulSet's template.
fn client_ports(set: &StatefulSet) -> impl Iterator<Item = String> {
    let ports = set.broker().and_then(|it| it.ports.as_ref());
    let names = ports.into_iter().flatten().filter_map(|port| port.name.as_deref());
    names
        .filter(|name| !["internal", "forward", "http", "schema-registry"].contains(name))
        .map(str::to_owned)
}

/// Whether the Cluster has no StatefulSet, and no pod that is not terminating.
pub(in crate::kubernetes) fn has_no_workload(cluster: &Key, cache: &Cache) -> bool {
    cache.list_dynamic(WatchedKind::StatefulSet, cluster).is_empty()
        && cache.list_dynamic(WatchedKind::Pod, cluster).iter().all(|pod| pod.is_terminating())
}

/// Returns the image of the Cluster's existing brokers, unless it came from a `spec.image` that has
/// since been removed.
pub(super) fn image(cluster: &Cluster, cache: &Cache) -> Option<String> {
    let is_withdrawn = |set: &Rc<StatefulSet>| {
        cluster.spec.image.is_none() && set.annotation(render::DECLARED_IMAGE_ANNOTATION).is_some()
    };
    let sets = cache.stateful_sets(cluster);
    if sets.is_empty() {
        // The pods outlive a set that is being recreated.
        let pods = cache.pods(cluster);
        let mut staying = pods.iter().filter(|pod| !pod.is_terminating());
        return staying.find_map(|pod| pod.broker()?.image.clone());
    }
    sets.iter().filter(|set| !is_withdrawn(set)).find_map(|set| set.broker()?.image.clone())
}

/// Returns a StatefulSet's claim templates without the status that the API server adds, so that
/// they compare as equal.
fn claim_templates(set: &DynamicObject) -> Value {
    let mut templates = set.data["spec"]["volumeClaimTemplates"].clone();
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
