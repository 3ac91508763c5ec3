//! Expansion, replacement and deletion of the brokers' volumes.

pub(super) mod classes;
pub(super) mod copies;
pub(super) mod reclaim_policy;

use std::rc::Rc;
use std::time::Duration;

use crds::Cluster;
use crds::cluster::VolumePolicy;
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod};
use kube::core::ObjectMeta;

use super::cache::Cache;
use super::objects::{ClaimExt as _, Object as _, PodExt as _, StatefulSetExt as _, claim_name};
use super::{Kubernetes, PlatformError, RunningNode, brokers, node_loss, pod_ref, render, subset};

/// A claim in the cache.
type Claim = Rc<PersistentVolumeClaim>;

/// How long to wait before retrying a rejected expansion. The StorageClass or a quota may have
/// changed by then.
const EXPANSION_BACKOFF: Duration = Duration::from_secs(300);
/// The maximum number of claims that a message lists.
const MAX_LISTED_CLAIMS: usize = 8;

/// An expansion that the API server has rejected.
pub(super) struct RejectedExpansion {
    size: String,
    error: String,
    pub(super) retry_at: Duration,
}

impl Kubernetes {
    /// Returns the claims whose request is to be set to the declared size, except those whose expansion
    /// was recently rejected.
    pub(super) fn claims_to_expand(&self, cluster: &Cluster) -> Vec<(Claim, String)> {
        let cache = self.cache.borrow();

        let mut undersized =
            undersized_claims(&brokers::effective_cluster(cluster, &cache), &cache);
        let (rejected, now) = (self.rejected_expansions.borrow(), self.world.clock.tick());
        undersized.retain(|(claim, declared)| {
            let uid = claim.uid().unwrap_or_default();
            rejected.get(uid).is_none_or(|it| it.size != *declared || it.retry_at <= now)
        });
        undersized
    }

    pub(super) async fn expand_volumes(&self, cluster: &Cluster) -> Result<(), PlatformError> {
        for (claim, size) in self.claims_to_expand(cluster) {
            match self.writer.expand(&*claim, &size).await {
                Ok(()) => {}
                // The StorageClass, a quota or a webhook rejected the expansion. A different size
                // is tried without delay.
                Err(PlatformError::Forbidden(error) | PlatformError::Invalid(error)) => {
                    tracing::warn!(
                        resource = %claim.log_name(),
                        error = error.to_string(),
                        "cannot expand a volume"
                    );
                    let uid = claim.uid().unwrap_or_default();
                    let retry_at = self.world.clock.tick() + EXPANSION_BACKOFF;
                    let rejected = RejectedExpansion { size, error: error.message, retry_at };
                    self.rejected_expansions.borrow_mut().insert(uid.to_owned(), rejected);
                }
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    /// Returns a message if a volume is smaller than declared.
    pub(super) fn pending_expansion(&self, cluster: &Cluster, cache: &Cache) -> Option<String> {
        let undersized = undersized_claims(cluster, cache);
        let Some((claim, size)) = undersized.first() else {
            return expansion_in_progress(cluster, cache);
        };
        let rejected = self.rejected_expansions.borrow();
        let rejected = rejected.get(claim.uid().unwrap_or_default()).filter(|it| it.size == *size);
        let cause = rejected.map(|it| {
            format!(
                ": {}; hint: expansion needs room in the quota, and allowVolumeExpansion in the StorageClass",
                it.error
            )
        });
        Some(format!(
            "storage.size is {size}, but the claim {} requests {}{}",
            claim.name(),
            claim.requested_size()?.0,
            cause.unwrap_or_default()
        ))
    }

    /// Deletes the volume of a removed node, unless it is to be kept.
    pub(super) async fn remove_volume(
        &self,
        cluster: &Cluster,
        id: i32,
    ) -> Result<(), PlatformError> {
        let name = cluster.metadata.name.as_deref().unwrap_or_default();
        // The node's pool may have been removed from the spec.
        let Ok((feasible, _)) = self.feasible_cluster(cluster) else { return Ok(()) };
        let effective = brokers::effective_cluster(&feasible, &self.cache.borrow());
        let Some(pod) = render::pod_name(name, &effective.spec, id) else { return Ok(()) };
        let claim = pod_claim(cluster, &pod, &self.cache.borrow());
        match claim.filter(|it| is_deleted_on_scale_down(cluster, it)) {
            Some(claim) => self.delete_claim(&claim).await,
            None => Ok(()),
        }
    }

    /// Replaces a node's volume if it is local to a Kubernetes node that is deleted, or has not
    /// been ready for `nodeLossTimeout`.
    pub(super) async fn replace_volume(
        &self,
        cluster: &Cluster,
        node: &RunningNode,
    ) -> Result<(), PlatformError> {
        let claim = pod_claim(cluster, &node.pod, &self.cache.borrow());
        let Some(claim) = claim else { return Ok(()) };
        // The API server rejects a value that does not parse as a duration.
        let timeout = cluster.spec.disruption.node_loss_timeout.duration().unwrap_or(Duration::MAX);
        let timeout_ms = i64::try_from(timeout.as_millis()).unwrap_or(i64::MAX);
        let since_ms = self.world.clock.wall_ms().saturating_sub(timeout_ms);
        if !node_loss::is_volume_lost(self.writer.client(), &claim, since_ms).await? {
            return Ok(());
        }
        // The claim is removed once no pod uses it, and the StatefulSet creates a new one.
        self.delete_claim(&claim).await?;
        self.writer.force_delete(&pod_ref(cluster, node)).await
    }
}

/// Whether a claim goes with its node.
pub(super) fn is_deleted_on_scale_down(cluster: &Cluster, claim: &PersistentVolumeClaim) -> bool {
    cluster.spec.storage.on_scale_down == VolumePolicy::Delete
        && claim.label(render::USER_CREATED_LABEL).is_none()
}

/// Returns the claims of the Cluster's nodes.
fn used_claims(cluster: &Cluster, cache: &Cache) -> Vec<Claim> {
    let name = cluster.metadata.name.as_deref().unwrap_or_default();
    let nodes = render::nodes(&cluster.spec);
    // Exclude terminating claims and those of removed brokers.
    let is_used = |claim: &Claim| {
        let belongs_to = |node: &render::Node| claim.name() == claim_name(&node.pod(name));
        !claim.is_terminating() && nodes.iter().any(belongs_to)
    };
    cache.claims(cluster).into_iter().filter(is_used).collect()
}

/// Returns the used claims that request less than the declared size, with that size. So are those whose volume is
/// smaller and has not grown to the operator's larger request. An unbound claim cannot be expanded.
fn undersized_claims(cluster: &Cluster, cache: &Cache) -> Vec<(Claim, String)> {
    let with_size = |claim: Claim| {
        let (declared, _) = cluster.spec.storage_of(claim.label(render::POOL_LABEL));
        let (requested, wanted) = (claim.requested_bytes()?, declared.bytes().ok()?);
        let capacity = claim.capacity().and_then(|it| it.bytes().ok()).unwrap_or(requested);
        let own = claim.annotation(render::REQUESTED_SIZE_ANNOTATION);
        let is_own =
            own.is_some_and(|it| crds::Quantity(it.to_owned()).bytes().ok() == Some(requested));
        let needs_request =
            requested < wanted || (is_own && capacity < wanted && wanted < requested);
        let stays = claim.phase() == Some("Bound") && !classes::is_to_be_replaced(cluster, &claim);
        (stays && needs_request).then(|| (claim, declared.0.clone()))
    };
    used_claims(cluster, cache).into_iter().filter_map(with_size).collect()
}

/// Returns the claims that lack labels or annotations, including those that removed brokers have left.
pub(super) fn unlabeled_claims(cluster: &Cluster, cache: &Cache) -> Vec<Claim> {
    let desired = render::claim_metadata(&cluster.spec);
    let mut claims = cache.claims(cluster);
    claims.retain(|claim| !claim.is_terminating());
    claims.retain(|claim| !subset::has_metadata(&desired, &claim.metadata));
    claims
}

/// Returns the claims that ready brokers mount but that lack the Cluster's labels, as when a user has created them from
/// snapshots. Each is given as its name and the labels that it needs.
pub(super) fn unwatched_claims(cluster: &Cluster, cache: &Cache) -> Vec<PersistentVolumeClaim> {
    let sets = cache.stateful_sets(cluster);
    let claim_of = |pod: &Rc<Pod>| {
        let name = claim_name(pod.name());
        let volumes = pod.spec.as_ref()?.volumes.iter().flatten();
        volumes
            .filter_map(|it| it.persistent_volume_claim.as_ref())
            .find(|it| it.claim_name == name)?;
        let (set_name, _) = pod.name().rsplit_once('-')?;
        let set = sets.iter().find(|it| it.name() == set_name)?;
        let mut labels = set.claim_template()?.metadata.labels.clone()?;
        // Helm owns labels such as managed-by, and would report a conflict.
        labels
            .retain(|key, _| key.starts_with("klamm.io/") || key == "app.kubernetes.io/component");
        labels.insert(render::USER_CREATED_LABEL.to_owned(), "true".to_owned());
        let metadata = ObjectMeta {
            name: Some(name),
            namespace: pod.metadata.namespace.clone(),
            labels: Some(labels),
            ..ObjectMeta::default()
        };
        Some(PersistentVolumeClaim { metadata, spec: None, status: None })
    };
    let (pods, known) = (cache.pods(cluster), cache.claims(cluster));
    // A broker becomes ready only on an empty volume or on its own cluster's.
    let claims = pods.iter().filter(|pod| pod.is_ready()).filter_map(claim_of);
    claims.filter(|claim| known.iter().all(|it| it.name() != claim.name())).collect()
}

/// Returns a message if stopping a pod would complete the deletion of its claim.
pub(super) fn hibernation_error(cluster: &Cluster, cache: &Cache) -> Option<String> {
    let pods = cache.pods(cluster);
    let mounting = pods.iter().filter(|pod| !pod.is_terminating() && pod.node_name().is_some());
    let pod = mounting
        .map(|pod| pod.name())
        .find(|pod| pod_claim(cluster, pod, cache).is_some_and(|it| it.is_terminating()))?;
    Some(format!(
        "the brokers keep running, because the claim data-{pod} was deleted and would go with its pod; hint: set \
         hibernated: false, and save or replace that volume first"
    ))
}

/// Returns a message if a volume is still smaller than its claim requests.
fn expansion_in_progress(cluster: &Cluster, cache: &Cache) -> Option<String> {
    used_claims(cluster, cache).iter().find_map(|claim| {
        let (requested, actual) = (claim.requested_size()?, claim.capacity()?);
        let is_smaller = actual.bytes().ok()? < requested.bytes().ok()?;
        let name = claim.name();
        is_smaller.then(|| {
            format!(
                "the volume of the claim {name} has {} of the requested {}; hint: see \
                 `kubectl describe pvc {name}` for the state of the expansion",
                actual.0, requested.0
            )
        })
    })
}

/// Returns the claims of a formed cluster that lack the `klamm.io/formed` label.
pub(super) fn claims_without_formed_label(cluster: &Cluster, cache: &Cache) -> Vec<Claim> {
    let is_formed = cluster.status.as_ref().is_some_and(|it| it.cluster_id.is_some());
    let lacks_label = |claim: &Claim| is_formed && claim.label(render::FORMED_LABEL).is_none();
    cache.claims(cluster).into_iter().filter(lacks_label).collect()
}

/// Returns an error message if a cluster of this name was formed on volumes that no declared broker
/// would mount, for example after the Cluster was deleted and recreated with pools. New brokers
/// could neither continue that cluster nor form a second one, so none may be created.
pub(super) fn orphaned_volumes_error(cluster: &Cluster, cache: &Cache) -> Option<String> {
    let uid = cluster.metadata.uid.as_deref();
    // If this Cluster already has brokers, they have taken over from the ones that left such
    // volumes.
    let is_owned = |owner: &str| Some(owner) == uid;
    if cache.stateful_sets(cluster).iter().any(|set| set.controller_uid().is_none_or(is_owned)) {
        return None;
    }
    let mut formed = cache.claims(cluster);
    formed.retain(|claim| !claim.is_terminating() && claim.label(render::FORMED_LABEL).is_some());
    let used = used_claims(cluster, cache);
    if formed.is_empty() || formed.iter().any(|claim| used.contains(claim)) {
        return None;
    }
    let names = formed.iter().map(|claim| claim.name());
    Some(format!(
        "{} volumes hold data of an earlier Cluster of this name, but no broker in the spec would \
         use them: {}; hint: recreate this Cluster with the earlier replicas, ordinals and \
         nodePools, or give it another name",
        formed.len(),
        names.take(MAX_LISTED_CLAIMS).collect::<Vec<_>>().join(", "),
    ))
}

/// Returns the claim of a node's pod.
fn pod_claim(cluster: &Cluster, pod: &str, cache: &Cache) -> Option<Claim> {
    let name = claim_name(pod);
    cache.claims(cluster).into_iter().find(|it| it.name() == name)
}
