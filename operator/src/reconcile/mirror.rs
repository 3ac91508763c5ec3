//! Reconciles one Mirror: publishes its credentials, applies its definition, and computes its status.

use client::Admin;
use client::admin::mirrors::{
    DescribedMirror, MirrorChange, MirrorOperation, MirrorSpec, MirrorState, ProblemReason, spec_of,
};
use crds::conditions::{READY, RECONCILING, STALLED};
use crds::mirror::{MirrorPart, MirrorReason};
use crds::resource::cluster_key;
use crds::{Cluster, Kind, Mirror, MirrorStatus, Resource};

use super::Requeue;
use super::kinds::ResourceState;
use super::status::{Reconciled, set_ready};
use crate::mirror::{Problem, credentials, plan, status};
use crate::now::Now;
use crate::owners::Standing;
use crate::platform::{Platform, PlatformError, Resources};
use crate::security::SecurityPlatform;

pub(super) async fn reconcile(
    platform: &dyn Platform,
    mirror: &Mirror,
    resources: &Resources,
    standing: Standing<'_>,
    state: &ResourceState,
    now: Now,
) -> Reconciled {
    let old = mirror.status.clone().unwrap_or_default();
    let mut status =
        MirrorStatus { observed_generation: mirror.metadata.generation, ..old.clone() };
    let cluster = resources.cluster(&cluster_key(&mirror.spec.cluster_ref, &mirror.metadata));
    let cluster = cluster.filter(|it| it.metadata.deletion_timestamp.is_none());
    let (reason, message) = if mirror.metadata.deletion_timestamp.is_some() {
        match delete(platform, mirror, cluster).await {
            Ok(()) => return Reconciled::without_status(Requeue::Settled),
            Err(problem) => problem,
        }
    } else {
        apply(platform, mirror, cluster, standing, &mut status)
            .await
            .unwrap_or_else(|problem| problem)
    };
    let (active, requeue) = match reason {
        MirrorReason::Mirroring
        | MirrorReason::Paused
        | MirrorReason::CutOver
        | MirrorReason::FailedOver => (READY, Requeue::Settled),
        MirrorReason::Starting | MirrorReason::Promoting => (RECONCILING, Requeue::Soon),
        MirrorReason::Degraded | MirrorReason::ClusterNotReady | MirrorReason::StepFailed => {
            (RECONCILING, Requeue::Retry)
        }
        MirrorReason::InvalidSecret | MirrorReason::PromotionBlocked => (STALLED, Requeue::Retry),
        _ => (STALLED, Requeue::Settled),
    };
    set_ready(
        &mut status.conditions,
        (reason.as_str(), message),
        active,
        mirror.metadata.generation,
        now,
    );
    let is_recent = state
        .status_written_at
        .is_some_and(|at| now.tick < at + platform.limits().lag_update_interval);
    let has_new_lag_only = status == MirrorStatus { lag: status.lag, ..old.clone() };
    if is_recent && has_new_lag_only {
        return Reconciled::without_status(requeue);
    }
    let updated = Mirror { status: Some(status), ..mirror.clone() };
    Reconciled::new(Resource::Mirror(Box::new(updated)), requeue)
}

fn not_ready(cause: impl std::fmt::Display) -> Problem {
    (MirrorReason::ClusterNotReady, cause.to_string())
}

fn step_failed(cause: impl std::fmt::Display) -> Problem {
    (MirrorReason::StepFailed, cause.to_string())
}

fn connect<'a>(
    platform: &'a dyn Platform,
    cluster: &Cluster,
) -> Result<(&'a dyn SecurityPlatform, Admin), Problem> {
    let security = platform.security().ok_or_else(|| not_ready("the brokers cannot be reached"))?;
    let admin = security
        .admin_client(&crds::resource::key(Kind::Cluster, &cluster.metadata))
        .map_err(not_ready)?;
    Ok((security, admin))
}

/// Sends a change in the resource's name.
async fn alter(admin: &Admin, mirror: &Mirror, change: MirrorChange<'_>) -> Result<(), Problem> {
    let owner = crds::resource::key(Kind::Mirror, &mirror.metadata).to_string();
    admin.alter_mirror(MirrorChange { owner: Some(&owner), ..change }).await.map_err(|error| {
        // An error without a code, such as a failed handshake, is not the brokers' decision.
        if error.code().is_some() && !error.is_retriable() {
            (MirrorReason::Refused, error.to_string())
        } else {
            not_ready(error)
        }
    })
}

/// Whether the brokers have this definition. They also store who sent it, so sending it again can end a fault.
fn is_applied(mirror: &DescribedMirror, owner: &str, change: MirrorChange<'_>) -> bool {
    let mut reasons = mirror.problems.iter().map(|problem| ProblemReason::parse(&problem.reason));
    mirror.owner.as_deref() == Some(owner)
        && MirrorState::parse(&mirror.state) == change.state
        && spec_of(mirror).as_ref() == change.spec
        && reasons.all(|reason| reason.is_some_and(ProblemReason::is_notice))
}

/// Applies the definition, and then requests or withdraws the cut-over of chosen topics and groups.
async fn define(admin: &Admin, mirror: &Mirror, change: MirrorChange<'_>) -> Result<(), Problem> {
    let owner = crds::resource::key(Kind::Mirror, &mirror.metadata).to_string();
    let described = admin.describe_mirrors(Some(change.name), false).await;
    // Each request is a line in the audit log.
    if !described.is_ok_and(|all| all.iter().any(|it| is_applied(it, &owner, change))) {
        alter(admin, mirror, change).await?;
    }
    if change.state != Some(MirrorState::Mirroring) {
        return Ok(());
    }
    let withdrawal = MirrorChange::new(change.name, MirrorOperation::CutOverPart);
    if let Some(MirrorPart { topics, groups }) = mirror.spec.cut_over.clone() {
        let part = MirrorSpec { topics, groups, ..MirrorSpec::default() };
        return alter(admin, mirror, MirrorChange { spec: Some(&part), ..withdrawal }).await;
    }
    let described = admin.describe_mirrors(Some(change.name), false).await.map_err(not_ready)?;
    if described.iter().any(|described| described.has_part) {
        alter(admin, mirror, withdrawal).await?;
    }
    Ok(())
}

/// Treats a refusal as success: the mirror does not exist, is not this resource's, or is past copying.
fn unless_refused(result: Result<(), Problem>) -> Result<(), Problem> {
    result.or_else(|problem| if problem.0 == MirrorReason::Refused { Ok(()) } else { Err(problem) })
}

async fn apply(
    platform: &dyn Platform,
    mirror: &Mirror,
    cluster: Option<&Cluster>,
    standing: Standing<'_>,
    status: &mut MirrorStatus,
) -> Result<Problem, Problem> {
    let cluster = cluster.ok_or_else(|| {
        let key = cluster_key(&mirror.spec.cluster_ref, &mirror.metadata);
        (MirrorReason::ClusterNotFound, crate::cluster::not_found(&key))
    })?;
    let (name, state) = (plan::name(mirror), plan::state(mirror));
    let (security, admin) = connect(platform, cluster)?;
    let spec = match plan::definition(mirror, cluster) {
        Ok(spec) => spec,
        Err(problem) if problem.0 == MirrorReason::Refused => return Err(problem),
        Err(denial) => {
            let pause = MirrorChange {
                state: Some(MirrorState::Paused),
                ..MirrorChange::new(&name, MirrorOperation::SetState)
            };
            unless_refused(alter(&admin, mirror, pause).await)?;
            (status.state, status.lag) = (None, None);
            return Err(denial);
        }
    };
    // A pause or a failover must not depend on the source's Secret.
    let published =
        credentials::publish(security, mirror, cluster).await.map_err(|error| match error {
            PlatformError::Invalid(report) => (MirrorReason::InvalidSecret, report.to_string()),
            error => step_failed(error),
        });
    let needs_source = matches!(state, MirrorState::Mirroring | MirrorState::CutOver);
    let change = MirrorChange {
        spec: Some(&spec),
        state: Some(state),
        ..MirrorChange::new(&name, MirrorOperation::Apply)
    };
    let applied = match published {
        Err(problem) if needs_source => Err(problem),
        _ if needs_source && standing == Standing::Unknown => {
            Err(not_ready("the brokers do not know yet who declares which topic"))
        }
        Ok(()) | Err(_) => define(&admin, mirror, change).await,
    };
    let described = admin.describe_mirrors(Some(&name), false).await.map_err(not_ready)?;
    let owner = crds::resource::key(Kind::Mirror, &mirror.metadata).to_string();
    let own = described.iter().find(|it| it.owner.as_deref() == Some(&owner));
    match (own.map(|it| status::update(status, it)), applied) {
        // After a cut-over, the source and its Secret may be gone.
        (Some(ready @ (MirrorReason::CutOver, _)), Err((MirrorReason::InvalidSecret, _))) => {
            Ok(ready)
        }
        (_, Err(problem)) => Err(problem),
        (ready, Ok(())) => Ok(ready.unwrap_or((MirrorReason::Starting, String::new()))),
    }
}

async fn delete(
    platform: &dyn Platform,
    mirror: &Mirror,
    cluster: Option<&Cluster>,
) -> Result<(), Problem> {
    if let Some(cluster) = cluster {
        let (security, admin) = connect(platform, cluster)?;
        let name = plan::name(mirror);
        let deletion = MirrorChange::new(&name, MirrorOperation::Delete);
        unless_refused(alter(&admin, mirror, deletion).await)?;
        credentials::publish(security, mirror, cluster).await.map_err(step_failed)?;
    }
    platform
        .remove_finalizer(&crds::resource::key(Kind::Mirror, &mirror.metadata))
        .await
        .map_err(step_failed)
}
