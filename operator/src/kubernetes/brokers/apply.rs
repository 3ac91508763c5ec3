//! Creates, changes and deletes a Cluster's objects.

use std::rc::Rc;

use crds::Cluster;
use crds::cluster::{ClusterReason, VolumePolicy};
use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::{ConfigMap, Pod};
use kube::core::DynamicObject;
use serde_json::json;

use crate::cluster::render::{self, FENCED};
use crate::kubernetes::cache::{Cache, WatchedKind, cluster_key};
use crate::kubernetes::objects::{Object as _, StatefulSetExt as _, parse};
use crate::kubernetes::{Kubernetes, is_orphan_deletion, node_addresses, volumes};
use crate::platform::{Event, Platform as _, PlatformError, RunningNode};

impl Kubernetes {
    pub(in crate::kubernetes) async fn run_brokers(
        &self,
        cluster: &Cluster,
    ) -> Result<(), PlatformError> {
        self.cache.borrow().check_readable(&cluster_key(cluster))?;
        let (cluster, _) = &self
            .feasible_cluster(cluster)
            .map_err(|error| PlatformError::Invalid(error.into()))?;
        let (rendered, out_of_sync) = self.desired_objects(cluster);
        let outdated_sets = volumes::classes::outdated_sets(cluster, &self.cache.borrow());
        let now = self.world.clock.tick();
        for object in out_of_sync.iter().filter(|it| self.rejected.is_due(it, now)) {
            // Annotate the pods before applying, so that a restarted operator still finds them
            // after a crash in between.
            let mut live = self.cache.borrow().live(object);
            let stale_pods = pods_with_stale_config(object, &self.cache.borrow());
            for pod in stale_pods {
                self.writer.request_restart(&*pod).await?;
            }
            let mut sets = outdated_sets.iter();
            if let Some(set) = sets.find(|it| it.log_name() == object.log_name()) {
                self.retire_set(cluster, set).await?;
                live = None;
            }
            let version = match self.writer.apply(object, live.as_deref()).await {
                Ok(version) => version,
                Err(error) => {
                    self.rejected.tolerate(object, error, now)?;
                    continue;
                }
            };
            if let Some(warning) =
                live.and_then(|live| drift_warning(object, &live, version.as_deref()))
            {
                self.emit(warning);
            }
            self.cache.borrow_mut().record_apply(object, version);
        }
        self.update_claims(cluster).await?;
        // Delete objects that are no longer rendered, such as a removed listener's Services or a
        // disabled PodDisruptionBudget.
        let obsolete = obsolete_objects(cluster, &rendered, &self.cache.borrow());
        for object in obsolete {
            self.writer.delete(&*object).await?;
        }
        let pods = node_addresses::unresolved(cluster, &self.cache.borrow());
        node_addresses::resolve(&self.writer, cluster, &pods).await
    }

    /// Gives the claims their labels, annotations and sizes.
    async fn update_claims(&self, cluster: &Cluster) -> Result<(), PlatformError> {
        let claims = volumes::unwatched_claims(cluster, &self.cache.borrow());
        for claim in claims {
            self.writer
                .merge(&claim, json!({ "metadata": { "labels": claim.metadata.labels } }))
                .await?;
        }
        let claims = volumes::copies::claims_to_adopt(cluster, &self.cache.borrow());
        for (claim, metadata) in claims {
            self.writer.merge(&*claim, json!({ "metadata": metadata })).await?;
        }
        let claims = volumes::claims_without_formed_label(cluster, &self.cache.borrow());
        for claim in claims {
            self.writer.set_label(&*claim, render::FORMED_LABEL).await?;
        }
        let claims = volumes::classes::abandoned_claims(cluster, &self.cache.borrow());
        for claim in claims {
            self.delete_claim(&claim).await?;
        }
        self.expand_volumes(cluster).await?;
        let claims = volumes::unlabeled_claims(cluster, &self.cache.borrow());
        for claim in claims {
            let metadata = render::claim_metadata(&cluster.spec);
            self.writer.merge(&*claim, json!({ "metadata": metadata })).await?;
        }
        Ok(())
    }

    pub(in crate::kubernetes) async fn remove_node(
        &self,
        cluster: &Cluster,
        node: &RunningNode,
    ) -> Result<(), PlatformError> {
        let (set_name, ordinal) = node.pod.rsplit_once('-').unwrap_or_default();
        let sets = self.cache.borrow().stateful_sets(cluster);
        let set = sets.into_iter().find(|it| it.name() == set_name);
        let (Some(set), Ok(ordinal)) = (set, ordinal.parse::<i32>()) else { return Ok(()) };
        // A StatefulSet's ordinals are contiguous, so a pod in the middle cannot be removed.
        let ordinals = set.ordinals();
        let remaining = if ordinals.end == ordinal + 1 {
            ordinals.start..ordinal
        } else if ordinals.start == ordinal {
            ordinal + 1..ordinals.end
        } else {
            return Ok(());
        };
        self.writer.scale(&*set, &remaining).await
    }

    pub(in crate::kubernetes) async fn stop_brokers(
        &self,
        cluster: &Cluster,
    ) -> Result<(), PlatformError> {
        // Objects that the Cluster owns are garbage collected with it. Volumes have no owner.
        let list = |kind| self.cache.borrow().list_dynamic(kind, &cluster_key(cluster));
        let sets = list(WatchedKind::StatefulSet);
        // Deleting the CRD deletes a protected Cluster without asking the admission policy.
        let is_retained = cluster.spec.storage.on_delete == VolumePolicy::Retain
            || cluster.spec.paused
            || cluster.spec.deletion_protection;
        if is_retained || is_orphan_deletion(&cluster.metadata, &sets) {
            return Ok(());
        }
        for set in sets {
            self.writer.delete(&*set).await?;
        }
        for claim in list(WatchedKind::Claim) {
            self.writer.delete(&*claim).await?;
        }
        Ok(())
    }
}

/// Returns the objects that the Cluster owns but that are no longer rendered.
pub(super) fn obsolete_objects(
    cluster: &Cluster,
    rendered: &render::Rendered,
    cache: &Cache,
) -> Vec<Rc<DynamicObject>> {
    // If rendering was incomplete, a missing object is not obsolete.
    if !rendered.is_complete {
        return Vec::new();
    }
    let kinds = [
        WatchedKind::Deployment,
        WatchedKind::Service,
        WatchedKind::ConfigMap,
        WatchedKind::DisruptionBudget,
        WatchedKind::NetworkPolicy,
        WatchedKind::Ingress,
        WatchedKind::TlsRoute,
    ];
    let key = cluster_key(cluster);
    let objects = kinds.into_iter().flat_map(|watched| cache.list_dynamic(watched, &key));
    let sets =
        cache.stateful_sets(cluster).into_iter().filter(|set| is_emptied_pool(set, cluster, cache));
    let is_rendered = |live: &DynamicObject| {
        rendered.objects.iter().any(|it| it.kind() == live.kind() && it.name() == live.name())
    };
    let is_owned = |live: &DynamicObject| {
        let mut owners = live.metadata.owner_references.iter().flatten();
        owners.any(|owner| Some(&owner.uid) == cluster.metadata.uid.as_ref())
    };
    objects
        .chain(sets.filter_map(|set| cache.live(&*set)))
        .filter(|live| is_owned(live) && !is_rendered(live))
        .collect()
}

/// Whether the StatefulSet of a pool has no pods and no volumes left to delete. One without the pool
/// annotation may have been hibernated by an older operator, so it does not count.
fn is_emptied_pool(set: &StatefulSet, cluster: &Cluster, cache: &Cache) -> bool {
    let selector = set.spec.as_ref().and_then(|it| it.selector.match_labels.as_ref());
    let pool = selector.and_then(|labels| labels.get(render::POOL_LABEL)).map(String::as_str);
    let has_claims_to_delete = || {
        let claims = cache.claims(cluster);
        let mut of_pool = claims.iter().filter(|it| it.label(render::POOL_LABEL) == pool);
        of_pool.any(|it| volumes::is_deleted_on_scale_down(cluster, it))
    };
    let is_replaced_by_pools = pool.is_none() && !cluster.spec.node_pools.is_empty();
    (set.annotation(render::POOL_ANNOTATION).is_some() || is_replaced_by_pools)
        && set.annotation(render::HIBERNATED_ANNOTATION).is_none()
        && set.replicas() == 0
        && !has_claims_to_delete()
}

/// Returns the pods that need a restart because `desired` is their ConfigMap, and differs from the
/// live one in a value that is read only at startup: the advertised listeners, or newly added
/// fencing. A fenced broker detects unfencing by itself. Pods that already have the restart
/// annotation are omitted.
fn pods_with_stale_config(desired: &DynamicObject, cache: &Cache) -> Vec<Rc<Pod>> {
    fn find_line<'a>(file: &'a str, key: &str) -> Option<&'a str> {
        file.lines().find(|line| line.starts_with(key))
    }
    let live = cache.get::<ConfigMap>(desired.namespace(), desired.name());
    let Some(live) = live.filter(|it| it.kind() == desired.kind()) else { return Vec::new() };
    let files: ConfigMap = parse(desired).expect("it was rendered from this type");
    let pod = |(name, file): (&String, &String)| {
        let before = live.data.as_ref()?.get(name)?;
        let address = find_line(before, "advertised.listeners=")?;
        let is_stale = find_line(file, "advertised.listeners=") != Some(address)
            || (find_line(file, FENCED).is_some() && find_line(before, FENCED).is_none());
        if !is_stale {
            return None;
        }
        cache.get::<Pod>(desired.namespace(), name.strip_suffix(".properties")?)
    };
    let pods = files.data.iter().flatten().filter_map(pod);
    pods.filter(|pod| pod.annotation(render::RESTART_ANNOTATION).is_none()).collect()
}

/// Returns a warning if applying `desired`, which resulted in `version`, reverted a manual edit of
/// the NetworkPolicy.
fn drift_warning(
    desired: &DynamicObject,
    live: &DynamicObject,
    version: Option<&str>,
) -> Option<Event> {
    let was_edited = desired.kind() == "NetworkPolicy"
        && desired.rendered_hash() == live.rendered_hash()
        && live.metadata.resource_version.as_deref() != version;
    if !was_edited {
        return None;
    }
    let hint = "use networkPolicyPeers in a listener, or spec.networkPolicy";
    Some(Event {
        regarding: desired.owning_cluster()?,
        is_warning: true,
        reason: ClusterReason::DriftCorrected.as_str().to_owned(),
        message: format!("reverted a manual change to {}; hint: {hint}", desired.log_name()),
    })
}
