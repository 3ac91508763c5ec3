//! Derives the brokers' definition of a mirror from the resource and its namespace's grant. Performs no I/O.

use client::admin::mirrors::{MirrorSpec, MirrorState, ProblemReason};
use crds::mirror::{DesiredMirrorState, Hazard, MirrorReason};
use crds::resource::{cluster_key, key};
use crds::{Cluster, Kind, Mirror};

use super::Problem;
use crate::tenancy::Scope;

/// The mirror's name on the brokers. No Kubernetes name contains an underscore.
pub(crate) fn name(mirror: &Mirror) -> String {
    let own = key(Kind::Mirror, &mirror.metadata);
    if own.namespace == cluster_key(&mirror.spec.cluster_ref, &mirror.metadata).namespace {
        own.name
    } else {
        format!("{}_{}", own.namespace, own.name)
    }
}

pub(crate) fn state(mirror: &Mirror) -> MirrorState {
    match mirror.spec.state {
        DesiredMirrorState::Mirroring => MirrorState::Mirroring,
        DesiredMirrorState::Paused => MirrorState::Paused,
        DesiredMirrorState::CutOver => MirrorState::CutOver,
        DesiredMirrorState::FailedOver => MirrorState::FailedOver,
    }
}

fn hazard(hazard: Hazard) -> ProblemReason {
    match hazard {
        Hazard::GroupMoves => ProblemReason::GroupMoves,
        Hazard::GroupNotMirrored => ProblemReason::GroupNotMirrored,
        Hazard::JobsRepeat => ProblemReason::JobsRepeat,
        Hazard::RecordsLeftBehind => ProblemReason::RecordsLeftBehind,
        Hazard::UnreadRecords => ProblemReason::UnreadRecords,
    }
}

pub(crate) fn definition(mirror: &Mirror, cluster: &Cluster) -> Result<MirrorSpec, Problem> {
    let spec = &mirror.spec;
    let rate_limit = spec.rate_limit.as_ref().map(|it| it.bytes().map(i64::unsigned_abs));
    Ok(MirrorSpec {
        scope: scope(mirror, cluster)?,
        bootstrap: spec.source.bootstrap.split(',').map(|it| it.trim().to_owned()).collect(),
        credentials: spec.source.secret_name.as_ref().map(|_| name(mirror)),
        topics: spec.topics.clone(),
        exclude_topics: spec.exclude_topics.clone(),
        groups: spec.groups.clone(),
        acls: spec.acls,
        schema_registry: spec.source.schema_registry.clone(),
        rate_limit: rate_limit
            .transpose()
            .map_err(|error| (MirrorReason::Refused, format!("spec.rateLimit: {error}")))?,
        replication_factor: spec.replicas.and_then(|it| i16::try_from(it).ok()),
        accepted: spec.accept.iter().map(|it| hazard(*it)).collect(),
        follow_log_start: spec.follow_log_start,
        adopt_existing: spec.adopt_existing
            || spec.existing == Some(crds::topic::ExistingPolicy::Adopt),
    })
}

/// Returns the names that the mirror is limited to; empty if it may use all.
fn scope(mirror: &Mirror, cluster: &Cluster) -> Result<Vec<String>, Problem> {
    let namespace = key(Kind::Mirror, &mirror.metadata).namespace;
    let cluster_key = key(Kind::Cluster, &cluster.metadata);
    let exceeded =
        |cause: &str| Err((MirrorReason::GrantExceeded, format!("namespace {namespace} {cause}")));
    let is_cluster_wide = mirror.spec.acls || mirror.spec.source.schema_registry.is_some();
    match Scope::for_namespace(&namespace, cluster) {
        Scope::Excluded => Err((
            MirrorReason::NamespaceNotAllowed,
            format!(
                "{cluster_key} does not allow references from namespace {namespace}; hint: add it to the \
                 Cluster's spec.allowedNamespaces"
            ),
        )),
        _ if is_cluster_wide && namespace != cluster_key.namespace => exceeded(
            "may not copy ACLs or schemas; hint: put the Mirror in the Cluster's namespace",
        ),
        Scope::Unrestricted => Ok(Vec::new()),
        Scope::Granted(Some(grant)) if grant.limits.is_some() => exceeded(
            "has limits, which a Mirror cannot keep to; hint: put it in the Cluster's namespace",
        ),
        Scope::Granted(Some(grant)) if !grant.resources.is_empty() => Ok(grant.resources.clone()),
        Scope::Granted(_) => {
            exceeded("has no grant; hint: add it to the Cluster's spec.authorization.namespaces")
        }
    }
}
