//! Claims that were restored from snapshots of another Cluster's volumes. Performs no I/O.

use crds::Cluster;
use crds::tiering::FromBucketMode;
use kube::core::ObjectMeta;

use super::{Claim, used_claims};
use crate::cluster::render::{CLONE_OF_ANNOTATION, CLUSTER_ID_LABEL};
use crate::kubernetes::brokers::cluster_id;
use crate::kubernetes::cache::{Cache, cluster_key};
use crate::kubernetes::objects::Object as _;

/// Returns the claims of a clone that do not have its ID yet, each with the metadata that it needs.
/// The clone then keeps its ID if the Cluster is created again.
pub(in crate::kubernetes) fn claims_to_adopt(
    cluster: &Cluster,
    cache: &Cache,
) -> Vec<(Claim, ObjectMeta)> {
    let Some(original) = cluster.spec.clone_of() else { return Vec::new() };
    let id = cluster_id(cluster, cache);
    let needs_metadata = |claim: &Claim| match claim.label(CLUSTER_ID_LABEL) {
        Some(label) if label == id => claim.annotation(CLONE_OF_ANNOTATION) != Some(original),
        // The brokers refuse the volume of a third cluster, so its label stays true.
        Some(label) => label == original,
        None => true,
    };
    let metadata = ObjectMeta {
        labels: Some([(CLUSTER_ID_LABEL.to_owned(), id.clone())].into()),
        annotations: Some([(CLONE_OF_ANNOTATION.to_owned(), original.to_owned())].into()),
        ..ObjectMeta::default()
    };
    let claims = used_claims(cluster, cache).into_iter().filter(needs_metadata);
    claims.map(|claim| (claim, metadata.clone())).collect()
}

/// Returns an error message if a new Cluster would start on copies of a running Cluster's volumes,
/// with its identity. The brokers cannot always tell: they may be unable to reach the original.
pub(in crate::kubernetes) fn in_use_error(cluster: &Cluster, cache: &Cache) -> Option<String> {
    let has_run = cluster.status.as_ref().is_some_and(|it| it.cluster_id.is_some());
    if has_run || cluster.spec.clone_of().is_some() || !cache.stateful_sets(cluster).is_empty() {
        return None;
    }
    let claims = used_claims(cluster, cache);
    let id = claims.iter().find_map(|it| it.label(CLUSTER_ID_LABEL))?;
    let is_original = |other: &Cluster| {
        other.status.as_ref().is_some_and(|it| it.cluster_id.as_deref() == Some(id))
            && !other.spec.hibernated
            && !is_read_only(other)
    };
    let (own_key, resources) = (cluster_key(cluster), cache.resources());
    let mut others = resources.clusters().filter(|key| **key != own_key && !is_read_only(cluster));
    let original = others.find(|key| resources.cluster(key).is_some_and(is_original))?;
    Some(format!(
        "the volumes are copies of those of {original}; hint: for a clone, create this Cluster \
         again with bootstrap.fromVolumes.clusterId: {id}; to replace that Cluster, hibernate or \
         delete it"
    ))
}

/// Whether a Cluster follows another one's bucket, and so shares its ID.
fn is_read_only(cluster: &Cluster) -> bool {
    cluster.spec.bucket_source().is_some_and(|it| it.mode == FromBucketMode::ReadOnly)
}
