//! Moves brokers to another StorageClass, and corrects a class or size that never took effect.
//!
//! ```text
//! the spec differs from a set's claim template ─▶ mark its claims ─▶ recreate the set, keeping its pods
//! a marked claim is bound ─▶ the rolling restart deletes it with its pod, once other brokers have its data
//! a marked claim is not   ─▶ delete it at once
//! ```
//!
//! Only a change of the spec marks claims. So volumes that were restored with another class are kept.

use crds::Cluster;
use crds::cluster::ClusterReason;
use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use k8s_openapi::api::storage::v1::StorageClass;
use kube::Api;

use super::super::cache::Cache;
use super::super::objects::{ClaimExt as _, Object as _, StatefulSetExt as _, epoch_ms};
use super::{
    Claim, Kubernetes, PlatformError, RunningNode, brokers, pod_claim, render, used_claims,
};

/// On a claim: the class that is to replace its own; empty for the default one.
const TARGET_ANNOTATION: &str = "klamm.io/replace-with-class";
/// On the default StorageClass.
const DEFAULT_ANNOTATION: &str = "storageclass.kubernetes.io/is-default-class";

/// What the API server says of a StorageClass.
enum ClassLookup {
    Missing,
    Default,
    Other,
    /// The permission is optional.
    Forbidden,
}

impl Kubernetes {
    /// Deletes a StatefulSet whose claim template is outdated, and leaves its pods running.
    pub(in crate::kubernetes) async fn retire_set(
        &self,
        cluster: &Cluster,
        set: &StatefulSet,
    ) -> Result<(), PlatformError> {
        let template = set.claim_template().expect("an outdated set has a claim template");
        let target = declared_class(cluster, template);
        let stays = match template.class() {
            Some(former) if target.is_none() => {
                matches!(self.read_class(former).await?, ClassLookup::Default)
            }
            Some(_) | None => false,
        };
        let mut claims = self.cache.borrow().claims(cluster);
        claims.retain(|claim| {
            let is_misplaced = match target {
                Some(_) => claim.class() != target,
                None => claim.class() == template.class() && !stays,
            };
            pool(claim) == pool(template) && template.class() != target && is_misplaced
        });
        for claim in claims {
            self.writer.annotate(&*claim, TARGET_ANNOTATION, target.unwrap_or_default()).await?;
        }
        self.writer.delete_orphaning(set, &*self.world.clock).await
    }

    /// Deletes the claim of a node that is about to get one of the declared class.
    pub(in crate::kubernetes) async fn discard_volume(
        &self,
        cluster: &Cluster,
        node: &RunningNode,
    ) -> Result<(), PlatformError> {
        let claim = pod_claim(cluster, &node.pod, &self.cache.borrow());
        match claim.filter(|it| is_to_be_replaced(cluster, it)) {
            Some(claim) => self.delete_claim(&claim).await,
            None => Ok(()),
        }
    }

    /// Returns the reason why the claim that replaces a node's would not be bound.
    pub(in crate::kubernetes) async fn check_class(
        &self,
        cluster: &Cluster,
        node: &RunningNode,
    ) -> Result<Option<String>, PlatformError> {
        let claim = pod_claim(cluster, &node.pod, &self.cache.borrow());
        let Some(class) = claim.and_then(|it| declared_class(cluster, &it)) else {
            return Ok(None);
        };
        let is_missing = matches!(self.read_class(class).await?, ClassLookup::Missing);
        Ok(is_missing.then(|| {
            format!("the StorageClass {class} does not exist; hint: correct storageClassName, or create the class")
        }))
    }

    async fn read_class(&self, name: &str) -> Result<ClassLookup, PlatformError> {
        let classes: Api<StorageClass> = Api::all(self.writer.client().clone());
        let _permit = self.writer.permit().await;
        match classes.get_opt(name).await {
            Ok(None) => Ok(ClassLookup::Missing),
            Ok(Some(class))
                if kube::ResourceExt::annotations(&class)
                    .get(DEFAULT_ANNOTATION)
                    .is_some_and(|it| it == "true") =>
            {
                Ok(ClassLookup::Default)
            }
            Ok(Some(_)) => Ok(ClassLookup::Other),
            Err(kube::Error::Api(status)) if status.code == 403 => Ok(ClassLookup::Forbidden),
            Err(error) => {
                Err(PlatformError::Failed(format!("StorageClass {name}: {error}").into()))
            }
        }
    }
}

/// Returns the StatefulSets that would create claims of another class, or larger ones, than the spec declares.
///
/// Only a set records its leaving or hibernated pods, so none is recreated while there are any.
pub(in crate::kubernetes) fn outdated_sets(
    cluster: &Cluster,
    cache: &Cache,
) -> Vec<std::rc::Rc<StatefulSet>> {
    let mut sets = cache.stateful_sets(cluster);
    sets.retain(|set| {
        let is_outdated = |it: &PersistentVolumeClaim| {
            it.class() != declared_class(cluster, it) || is_oversized(cluster, it)
        };
        set.claim_template().is_some_and(is_outdated)
            && set.annotation(render::HIBERNATED_ANNOTATION).is_none()
            && !cluster.spec.hibernated
    });
    let has_leaving_nodes = || {
        let effective = brokers::effective_cluster(cluster, cache);
        render::nodes(&effective.spec).len() != render::nodes(&cluster.spec).len()
    };
    if !sets.is_empty() && has_leaving_nodes() {
        sets.clear();
    }
    sets
}

/// Whether a StatefulSet creates claims of the declared class.
pub(in crate::kubernetes) fn has_declared_class(cluster: &Cluster, set: &StatefulSet) -> bool {
    set.claim_template().is_some_and(|it| it.class() == declared_class(cluster, it))
}

/// Whether a claim is marked for the class that the spec still declares.
pub(in crate::kubernetes) fn is_to_be_replaced(
    cluster: &Cluster,
    claim: &PersistentVolumeClaim,
) -> bool {
    let target = declared_class(cluster, claim);
    claim.annotation(TARGET_ANNOTATION) == Some(target.unwrap_or_default())
}

/// Returns the claims that an earlier spec has left without a volume. They hold no data.
pub(in crate::kubernetes) fn abandoned_claims(cluster: &Cluster, cache: &Cache) -> Vec<Claim> {
    let sets = cache.stateful_sets(cluster);
    let mut claims = used_claims(cluster, cache);
    claims.retain(|claim| {
        let is_set_of_claim =
            |set: &&_| StatefulSet::claim_template(set).is_some_and(|it| pool(it) == pool(claim));
        let Some(set) = sets.iter().map(AsRef::as_ref).find(is_set_of_claim) else { return false };
        let template = set.claim_template().expect("the set was found by its template");
        let created = |meta: &kube::core::ObjectMeta| epoch_ms(meta.creation_timestamp.as_ref());
        let has_other_class = match template.class() {
            Some(_) => claim.class() != template.class(),
            None => created(&claim.metadata) < created(&set.metadata),
        };
        let differs = has_other_class || claim.requested_bytes() > template.requested_bytes();
        // A claim of a formed cluster may be waiting for a restore.
        let is_new = claim.label(render::FORMED_LABEL).is_none();
        is_blank(claim) && (is_to_be_replaced(cluster, claim) || (is_new && differs))
    });
    claims
}

/// Describes a volume that differs from the spec, and that nothing is going to change.
pub(in crate::kubernetes) fn difference(
    cluster: &Cluster,
    cache: &Cache,
) -> Option<(ClusterReason, String)> {
    let mut claims = used_claims(cluster, cache);
    claims.retain(|it| it.phase() == Some("Bound") && !is_to_be_replaced(cluster, it));
    claims.iter().find_map(|claim| {
        let (name, (size, class)) = (claim.name(), cluster.spec.storage_of(pool(claim)));
        if let Some(class) = class.filter(|it| claim.class() != Some(it)) {
            let message = format!(
                "the claim {name} does not have the class {class}; hint: correct storageClassName, or \
                 replace the volume with `kubectl klamm replace`"
            );
            return Some((ClusterReason::OtherStorageClass, message));
        }
        if !is_oversized(cluster, claim) {
 return None;
 }
        let requested = claim.requested_size()?.0;
        let message = format!(
            "storage.size is {}, but the claim {name} requests {requested}, and volumes cannot shrink; \
             hint: set storage.size to {requested}, or replace the volume with `kubectl klamm replace`",
            size.0
        );
        Some((ClusterReason::CannotShrink, message))
    })
}

/// Whether a claim has no volume, and would get an empty one.
fn is_blank(claim: &PersistentVolumeClaim) -> bool {
    let has_source = claim.spec.as_ref().is_none_or(|it| {
        it.data_source.is_some() || it.data_source_ref.is_some() || it.selector.is_some()
    });
    claim.phase() == Some("Pending") && claim.volume_name().is_none() && !has_source
}

fn is_oversized(cluster: &Cluster, claim: &PersistentVolumeClaim) -> bool {
    let declared = cluster.spec.storage_of(pool(claim)).0.bytes().ok();
    claim.requested_bytes().zip(declared).is_some_and(|(requested, declared)| requested > declared)
}

fn declared_class<'a>(cluster: &'a Cluster, claim: &PersistentVolumeClaim) -> Option<&'a str> {
    cluster.spec.storage_of(pool(claim)).1.map(String::as_str)
}

fn pool(claim: &PersistentVolumeClaim) -> Option<&str> {
    claim.label(render::POOL_LABEL)
}
