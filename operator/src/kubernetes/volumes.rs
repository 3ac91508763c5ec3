//! Volumes: how large they are, and when the operator deletes one.

use std::rc::Rc;
use std::time::Duration;

use crds::cluster::VolumePolicy;
use crds::{Cluster, Quantity};
use serde_json::Value;

use super::cache::Cache;
use super::write::{controller_uid, log_name};
use super::{Kubernetes, PlatformError, RunningNode, node_loss, pod_ref, pods, render};

/// How long a claim that may not grow is not asked again: somebody may have allowed it, or made room in a quota.
const EXPANSION_BACKOFF: Duration = Duration::from_secs(300);
/// How many claims are told by name: a message is short.
const MAX_LISTED_CLAIMS: usize = 8;

impl Kubernetes {
    /// The volume claims that ask for less than is declared, but for those that may not grow.
    pub(super) fn claims_to_expand(&self, cluster: &Cluster) -> Vec<(Rc<Value>, String)> {
        let cache = self.cache.borrow();

        let mut undersized = undersized_claims(&pods::effective_cluster(cluster, &cache), &cache);
        let (rejected, now) = (self.rejected_expansions.borrow(), self.world.clock.tick());
        undersized.retain(|(claim, declared)| {
            let uid = claim["metadata"]["uid"].as_str().unwrap_or_default();
            rejected.get(uid).is_none_or(|(size, retry_at)| size != declared || *retry_at <= now)
        });
        undersized
    }

    pub(super) async fn expand_volumes(&self, cluster: &Cluster) -> Result<(), PlatformError> {
        for (claim, size) in self.claims_to_expand(cluster) {
            match self.writer.expand(&claim, &size).await {
                Ok(()) => {}
                // Its StorageClass does not allow it, or a quota, or a webhook. Another size is another question.
                Err(PlatformError::Forbidden(error) | PlatformError::Invalid(error)) => {
                    tracing::warn!(
                        resource = %log_name(&claim),
                        error = error,
                        "cannot expand a volume"
                    );
                    let uid = claim["metadata"]["uid"].as_str().unwrap_or_default();
                    let retry_at = self.world.clock.tick() + EXPANSION_BACKOFF;
                    self.rejected_expansions.borrow_mut().insert(uid.to_owned(), (size, retry_at));
                }
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    /// Removes the volume of a node that was taken away, if the Cluster says so.
    pub(super) async fn remove_volume(
        &self,
        cluster: &Cluster,
        id: i32,
    ) -> Result<(), PlatformError> {
        if cluster.spec.storage.on_scale_down != VolumePolicy::Delete {
            return Ok(());
        }
        let name = cluster.metadata.name.as_deref().unwrap_or_default();
        // Its pool may be declared no more.
        let Ok((feasible, _)) = self.feasible_cluster(cluster) else { return Ok(()) };
        let effective = pods::effective_cluster(&feasible, &self.cache.borrow());
        let Some(pod) = render::pod_name(name, &effective.spec, id) else { return Ok(()) };
        let claim = pod_claim(cluster, &pod, &self.cache.borrow());
        match claim {
            Some(claim) => self.writer.delete(&claim).await,
            None => Ok(()),
        }
    }

    /// Gives a node another volume if its own is a part of a machine that is gone, or silent for as long as the Cluster bears.
    pub(super) async fn replace_volume(
        &self,
        cluster: &Cluster,
        node: &RunningNode,
    ) -> Result<(), PlatformError> {
        let claim = pod_claim(cluster, &node.pod, &self.cache.borrow());
        let Some(claim) = claim else { return Ok(()) };
        // One that does not read as a time is refused by the API server.
        let timeout = cluster.spec.disruption.node_loss_timeout.duration().unwrap_or(Duration::MAX);
        let timeout_ms = i64::try_from(timeout.as_millis()).unwrap_or(i64::MAX);
        let since_ms = self.world.clock.wall_ms().saturating_sub(timeout_ms);
        if !node_loss::is_volume_lost(self.writer.client(), &claim, since_ms).await? {
            return Ok(());
        }
        // It goes once no pod uses it any more, and the StatefulSet makes another one.
        self.writer.delete(&claim).await?;
        self.writer.force_delete(&pod_ref(cluster, node)).await
    }
}

/// Which pod has a claim, and how large its volume is.
pub(super) fn capacity(claim: &Value) -> Option<(String, Quantity)> {
    let pod = claim["metadata"]["name"].as_str()?.strip_prefix("data-")?;
    let capacity = claim["status"]["capacity"]["storage"].as_str()?;
    Some((pod.to_owned(), Quantity(capacity.to_owned())))
}

/// The volume claims of the Cluster's nodes.
fn used_claims(cluster: &Cluster, cache: &Cache) -> Vec<Rc<Value>> {
    let name = cluster.metadata.name.as_deref().unwrap_or_default();
    let nodes = render::nodes(&cluster.spec);
    // Claims of brokers that are no more, and those that go, are not theirs.
    let is_used = |claim: &Rc<Value>| {
        let belongs_to =
            |node: &render::Node| claim["metadata"]["name"] == *format!("data-{}", node.pod(name));
        claim["metadata"]["deletionTimestamp"].is_null() && nodes.iter().any(belongs_to)
    };
    cache.claims(cluster).into_iter().filter(is_used).collect()
}

/// Those of them that ask for less than is declared, with that size. One without a volume cannot ask for another size.
fn undersized_claims(cluster: &Cluster, cache: &Cache) -> Vec<(Rc<Value>, String)> {
    let with_size = |claim: Rc<Value>| {
        let (declared, _) =
            cluster.spec.storage_of(claim["metadata"]["labels"][render::POOL_LABEL].as_str());
        let requested = Quantity(requested_size(&claim)?.to_owned()).bytes().ok()?;
        (claim["status"]["phase"] == "Bound" && requested < declared.bytes().ok()?)
            .then(|| (claim, declared.0.clone()))
    };
    used_claims(cluster, cache).into_iter().filter_map(with_size).collect()
}

/// The claims that lack labels or annotations from `spec.storage`.
pub(super) fn unlabeled_claims(cluster: &Cluster, cache: &Cache) -> Vec<Rc<Value>> {
    let desired = render::claim_metadata(&cluster.spec);
    let mut claims = used_claims(cluster, cache);
    claims.retain(|claim| !super::subset::is_subset(&desired, &claim["metadata"]));
    claims
}

fn requested_size(claim: &Value) -> Option<&str> {
    claim["spec"]["resources"]["requests"]["storage"].as_str()
}

/// In which way volumes are smaller than declared, if so.
pub(super) fn pending_expansion(cluster: &Cluster, cache: &Cache) -> Option<String> {
    let undersized = undersized_claims(cluster, cache);
    let Some((claim, size)) = undersized.first() else {
        return expansion_in_progress(cluster, cache);
    };
    Some(format!(
        "storage.size is {}, but the claim {} requests {}; hint: expansion requires \
         allowVolumeExpansion in the StorageClass",
        size,
        claim["metadata"]["name"].as_str().unwrap_or_default(),
        requested_size(claim).unwrap_or_default(),
    ))
}

/// Which volume has not got yet what its claim asks for, if one has not.
fn expansion_in_progress(cluster: &Cluster, cache: &Cache) -> Option<String> {
    used_claims(cluster, cache).iter().find_map(|claim| {
        let (requested, actual) = (requested_size(claim)?, capacity(claim)?.1);
        let is_smaller = actual.bytes().ok()? < Quantity(requested.to_owned()).bytes().ok()?;
        let name = claim["metadata"]["name"].as_str()?;
        is_smaller.then(|| {
            format!(
                "the volume of the claim {name} has {} of the requested {requested}; hint: see \
                 `kubectl describe pvc {name}` for the state of the expansion",
                actual.0
            )
        })
    })
}

/// The claims that do not say yet that their cluster was formed.
pub(super) fn claims_without_formed_label(cluster: &Cluster, cache: &Cache) -> Vec<Rc<Value>> {
    let is_formed = cluster.status.as_ref().is_some_and(|it| it.cluster_id.is_some());
    let lacks_label = |claim: &Rc<Value>| {
        is_formed && claim["metadata"]["labels"][render::FORMED_LABEL].as_str().is_none()
    };
    cache.claims(cluster).into_iter().filter(lacks_label).collect()
}

/// Why no broker may be made, if the cluster of this name was formed on volumes that none of those declared would have: as
/// where a Cluster was deleted, and is declared anew with pools. They could not go on from it, and form no second one.
pub(super) fn orphaned_volumes_error(cluster: &Cluster, cache: &Cache) -> Option<String> {
    let uid = cluster.metadata.uid.as_deref();
    // Where brokers were made, they have taken over from those that left such volumes.
    let is_owned = |set: &Rc<Value>| controller_uid(set).is_none_or(|owner| Some(owner) == uid);
    if cache.stateful_sets(cluster).iter().any(is_owned) {
        return None;
    }
    let is_formed = |claim: &Rc<Value>| {
        let meta = &claim["metadata"];
        meta["deletionTimestamp"].is_null() && !meta["labels"][render::FORMED_LABEL].is_null()
    };
    let mut formed = cache.claims(cluster);
    formed.retain(is_formed);
    let used = used_claims(cluster, cache);
    if formed.is_empty() || formed.iter().any(|claim| used.contains(claim)) {
        return None;
    }
    let names = formed.iter().filter_map(|claim| claim["metadata"]["name"].as_str());
    Some(format!(
        "{} volumes hold data of an earlier Cluster of this name, but no broker in the spec would \
         use them: {}; hint: recreate this Cluster with the earlier replicas, ordinals and \
         nodePools, or give it another name",
        formed.len(),
        names.take(MAX_LISTED_CLAIMS).collect::<Vec<_>>().join(", "),
    ))
}

/// The volume claim of a node.
fn pod_claim(cluster: &Cluster, pod: &str, cache: &Cache) -> Option<Rc<Value>> {
    let name = format!("data-{pod}");
    cache.claims(cluster).into_iter().find(|it| it["metadata"]["name"] == *name)
}
