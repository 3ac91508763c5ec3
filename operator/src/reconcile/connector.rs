//! Reconciles one Connector: finds its workers, applies its spec, and computes its status.

use crds::conditions::{self, PROGRESSING, READY, RECONCILING, STALLED};
use crds::connect::ConnectReason;
use crds::connect::connector::ConnectorReason;
use crds::resource::cluster_key;
use crds::{Connector, ConnectorStatus, Kind, Resource};

use super::Requeue;
use super::kinds::ResourceState;
use super::status::{Reconciled, emit_retained, set_ready};
use crate::connect::login;
use crate::connect::references::Redactor;
use crate::connect::rest::Rest;
use crate::connect::start::StartGuard;
use crate::connector::{Context, Memory, Outcome, Problem, SpecVersion};
use crate::now::Now;
use crate::platform::{Platform, Resources};

pub(super) async fn reconcile(
    platform: &dyn Platform,
    connector: &Connector,
    resources: &Resources,
    state: &mut ResourceState,
    now: Now,
) -> Reconciled {
    let key = crds::resource::key(Kind::Connector, &connector.metadata);
    let old = connector.status.clone().unwrap_or_default();
    let mut status =
        ConnectorStatus { observed_generation: connector.metadata.generation, ..old.clone() };
    // Declaring a connector that exists must not reset it, and neither must a restore that has lost the status.
    if old.conditions.is_empty() {
        status.initial_reset = connector.spec.reset.as_ref().map(|reset| reset.token.clone());
    }
    let memory = state.connector.get_or_insert_default();
    let (reason, message) =
        match run(platform, connector, resources, (memory, &mut status), now).await {
            Some(outcome) => outcome,
            None if platform.remove_finalizer(&key).await.is_ok() => {
                return Reconciled::without_status(Requeue::Settled);
            }
            None => return Reconciled::without_status(Requeue::Retry),
        };
    use ConnectorReason as Reason;
    let (active, requeue) = match reason {
        Reason::Running | Reason::Paused | Reason::Stopped => (READY, Requeue::Settled),
        Reason::Applying => (RECONCILING, Requeue::Soon),
        Reason::Advancing | Reason::NoProgress | Reason::ProgressUnknown => {
            unreachable!("these are reasons of {PROGRESSING}")
        }
        Reason::ConnectNotReady | Reason::StepFailed => (RECONCILING, Requeue::Settled),
        Reason::InvalidConfig
        | Reason::InvalidSecret
        | Reason::ResetFailed
        | Reason::TaskFailed
        | Reason::TopicNotFound
        | Reason::Conflict
        | Reason::ConnectNotFound => (STALLED, Requeue::Settled),
    };
    if matches!(reason, Reason::ConnectNotFound | Reason::ConnectNotReady) {
        (status.state, status.tasks, status.running_tasks) = (None, Vec::new(), 0);
        status.progress = None;
        conditions::clear(&mut status.conditions, PROGRESSING);
    }
    set_ready(
        &mut status.conditions,
        (reason.as_str(), message),
        active,
        connector.metadata.generation,
        now,
    );
    // Tasks pass through other states whenever a worker restarts, which is not worth an Event.
    let is_quiet = reason == Reason::Applying && conditions::get(&old.conditions, READY).is_some();
    let updated = Connector { status: Some(status), ..connector.clone() };
    Reconciled { is_quiet, ..Reconciled::new(Resource::Connector(Box::new(updated)), requeue) }
}

/// Returns the other Connector that manages the same connector. One that is being deleted hands it over.
fn holder(connector: &Connector, resources: &Resources) -> Option<Connector> {
    let rank = |declared: &Connector| {
        let has_managed = declared.status.as_ref().is_some_and(|status| status.type_.is_some());
        let meta = &declared.metadata;
        (
            meta.deletion_timestamp.is_some(),
            !has_managed,
            meta.creation_timestamp.clone(),
            meta.name.clone(),
        )
    };
    let connect = connector.connect_key();
    let declaring = resources
        .connectors(&connect)
        .filter(|other| other.connector_name() == connector.connector_name());
    let first = declaring.min_by_key(|other| rank(other))?;
    (first.metadata.name != connector.metadata.name).then(|| first.clone())
}

/// Returns the reason and message of `Ready`, or `None` once a deletion is complete.
async fn run(
    platform: &dyn Platform,
    connector: &Connector,
    resources: &Resources,
    (memory, status): (&mut Memory, &mut ConnectorStatus),
    now: Now,
) -> Option<Problem> {
    let (key, is_deleted) =
        (connector.connect_key(), connector.metadata.deletion_timestamp.is_some());
    let (Some(connect), Some(workers_platform), Some(security)) =
        (resources.connect(&key), platform.connect(), platform.security())
    else {
        return (!is_deleted)
            .then(|| (ConnectorReason::ConnectNotFound, format!("{key} does not exist")));
    };
    if let Some(holder) = holder(connector, resources) {
        // When it takes over, the workers keep their rights for the group, and nothing is reset.
        status.group = holder.status.and_then(|status| status.group);
        let holder = crds::resource::key(Kind::Connector, &holder.metadata);
        status.initial_reset = connector.spec.reset.as_ref().map(|reset| reset.token.clone());
        let hint =
            "delete this resource, or delete that one to take over the connector and its offsets";
        let message =
            format!("connector {:?} belongs to {holder}; hint: {hint}", connector.connector_name());
        return (!is_deleted).then_some((ConnectorReason::Conflict, message));
    }
    let version = SpecVersion { generation: connector.metadata.generation, is_deleted };
    let workers = workers_platform.workers(connect).await.unwrap_or_default();
    let cluster_key = cluster_key(&connect.spec.cluster_ref, &connect.metadata);
    let cluster = resources.cluster(&cluster_key);
    let served_cluster = if workers.ready.is_empty() { None } else { cluster };
    let Some(cluster) = served_cluster else {
        // A deletion needs a worker only if the Cluster may store this connector. It cannot if the workers
        // never ran. The connector's own status counts too, because its Connect may have been re-created.
        let has_run = status.type_.is_some()
            || connect.status.as_ref().is_some_and(|it| !it.plugins.is_empty());
        if is_deleted
            && (cluster.is_none() || !has_run || connect.metadata.deletion_timestamp.is_some())
        {
            return None;
        }
        if workers.is_started && status.type_.is_some() && memory.handled != Some(version) {
            let guard = StartGuard { platform, security, resources, connect };
            match guard.hold(connector.connector_name()).await {
                Ok(()) => memory.handled = Some(version),
                Err((_, error)) => {
                    tracing::warn!(connect = %key, %error, "cannot pause a connector without workers");
                }
            }
        }
        let ready = connect.status.as_ref().and_then(|it| conditions::get(&it.conditions, READY));
        let ready = ready.filter(|it| it.reason != ConnectReason::Running.as_str());
        let cause = ready.map(|it| format!(" ({})", it.reason)).unwrap_or_default();
        let hint = if is_deleted {
            "the deletion needs a worker; start one, or delete the Connect"
        } else {
            "see its status"
        };
        return Some((
            ConnectorReason::ConnectNotReady,
            format!("{key} has no ready worker{cause}; hint: {hint}"),
        ));
    };
    let passwords = match login::read(security, connect).await {
        Ok(passwords) => passwords,
        Err(error) => return Some((ConnectorReason::StepFailed, error.to_string())),
    };
    let mut context = Context {
        platform,
        workers: workers_platform,
        security,
        resources,
        cluster,
        connect,
        connector,
        rest: Rest { world: workers_platform.world().clone(), workers: workers.ready, passwords },
        memory,
        status,
        redactor: Redactor::default(),
        now,
    };
    let outcome = context.reconcile().await;
    if matches!(&outcome, Ok(Outcome::Status((reason, _))) if *reason != ConnectorReason::Applying)
    {
        context.memory.handled = Some(version);
    }
    match outcome {
        Ok(Outcome::Status(problem)) | Err(problem) => Some(problem),
        Ok(Outcome::Deleted { retention: None }) => None,
        Ok(Outcome::Deleted { retention: Some(reason) }) => {
            let key = crds::resource::key(Kind::Connector, &connector.metadata);

            emit_retained(
                platform,
                cluster_key,
                format!("{key} was deleted, but its offsets were kept because {reason}"),
            );
            None
        }
    }
}
