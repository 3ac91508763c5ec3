//! Reconciles one Cluster: observe, plan, apply, and compute its status.

use crds::cluster::ClusterReason;
use crds::conditions::{NAMESPACE_UNWATCHED, VOLUMES_UNPROTECTED};
use crds::{Cluster, ClusterStatus, Kind, Resource};

use super::Requeue;
use super::kinds::ResourceState;
use super::status::Reconciled;
use crate::cluster;
use crate::now::Now;
use crate::platform::{Platform, PlatformError, Resources, RunningBrokers, RunningNode};
use crate::security;

pub(super) async fn reconcile(
    platform: &dyn Platform,
    cluster: &Cluster,
    resources: &Resources,
    state: &mut ResourceState,
    now: Now,
) -> Reconciled {
    let key = crds::resource::key(Kind::Cluster, &cluster.metadata);
    let security_outcome = match platform.security() {
        Some(platform) => {
            let users: Vec<_> = resources.users(&key).collect();
            Box::pin(security::reconcile(platform, cluster, &users, now.wall_ms)).await
        }
        None => security::Outcome::default(),
    };
    // A pause must not leave the volumes of a protected Cluster to be deleted.
    let volumes = if cluster.spec.paused && !cluster.spec.deletion_protection {
        None
    } else {
        Some(platform.protect_volumes(cluster).await)
    };
    let mut observed = cluster::observe(cluster, platform).await;
    let mut plan = cluster::plan(cluster, &observed, now);
    let mut outcome = cluster::apply(cluster, &plan, platform).await;
    let steps = outcome.applied.len();
    if outcome.applied.contains(&cluster::Step::RemoveFinalizer) {
        return Reconciled::without_status(Requeue::Settled).after_steps(steps);
    }
    if steps > 0 {
        observed = cluster::observe(cluster, platform).await;
    }
    // A change to security must not make a missing broker look like a rolling restart.
    if observed.running.as_ref().is_some_and(|it| it.nodes.iter().all(RunningNode::is_ready)) {
        plan.progress = plan.progress.or_else(|| security_outcome.progress.first().cloned());
    }
    let permanent_error =
        security_outcome.error.clone().filter(|it| !matches!(it, PlatformError::Failed(_)));
    outcome.failure = outcome.failure.or(permanent_error.map(Into::into));
    let mut status = cluster::status(cluster, &observed, &plan, &outcome, now);
    security::update_status(&mut status, cluster, &security_outcome, now);
    report_unwatched(&mut status, cluster, platform, now);
    let checked_at = &mut state.listed_at;
    cluster::unreplicated::report(&mut status, cluster, resources, platform, checked_at, now).await;
    if let Some(result) = volumes {
        report_volumes(&mut status, cluster, result, now);
    }
    let is_ready =
        |it: &RunningBrokers| status.ready_replicas >= it.expected_ready() && it.count > 0;
    let ready = observed.running.as_ref().is_some_and(is_ready);
    let is_unchanged = cluster.status.as_ref() == Some(&status);
    // Back off: pods may be pending for days, and the platform triggers a reconcile once they are
    // scheduled.
    let is_unreachable = is_unchanged && steps == 0 && platform.admin(&key).is_err();
    let requeue = if security_outcome.has_written {
        Requeue::Soon
    } else if outcome.failure.is_some()
        || security_outcome.error.is_some()
        || is_unreachable
        || plan.rejections.iter().any(cluster::Rejection::holds_upgrade)
    {
        Requeue::Retry
    } else if (ready && plan.progress.is_none()) || cluster.spec.paused {
        Requeue::Settled
    } else {
        Requeue::Soon
    };
    let updated = Cluster { status: Some(status), ..cluster.clone() };
    Reconciled::new(Resource::Cluster(Box::new(updated)), requeue).after_steps(steps)
}

/// The operator cannot see the resources of an unwatched namespace, so only the Cluster can report them.
fn report_unwatched(
    status: &mut ClusterStatus,
    cluster: &Cluster,
    platform: &dyn Platform,
    now: Now,
) {
    let grants = cluster.spec.authorization.iter().flat_map(|it| &it.namespaces).map(|it| &it.name);
    let mut namespaces = cluster.spec.allowed_namespaces.names.iter().chain(grants);
    let cause = namespaces.find(|it| !platform.watches(it)).map(|unwatched| {
        let message = format!(
            "the operator does not watch namespace {unwatched}, so its resources are ignored and \
             its Users cannot be revoked; hint: add it to the chart value watchNamespaces"
        );
        (ClusterReason::NotInWatchNamespaces, message)
    });
    cluster::set_or_clear(status, cluster, NAMESPACE_UNWATCHED, cause, now);
}

fn report_volumes(
    status: &mut ClusterStatus,
    cluster: &Cluster,
    protected: Result<(), PlatformError>,
    now: Now,
) {
    let cause = match protected {
        Err(error) if cluster.spec.deletion_protection => {
            let detail = match error {
                PlatformError::Forbidden(_) => "the operator may not read or change \
                    PersistentVolumes; hint: set the chart value protectVolumes"
                    .to_owned(),
                error => error.to_string(),
            };
            let message = format!(
                "deleting the namespace would delete the volumes, unless their reclaim policy is Retain: {detail}"
            );
            Some((ClusterReason::ReclaimPolicyNotSet, message))
        }
        Ok(()) | Err(_) => None,
    };
    cluster::set_or_clear(status, cluster, VOLUMES_UNPROTECTED, cause, now);
}
