//! Reconciles one Schema: plan, update the registry, and write its status.

use crds::conditions::{self, READY, RECONCILING, STALLED};
use crds::registry::SchemaReason;
use crds::{Condition, Kind, Resource, Schema, SchemaStatus};

use super::kinds::ResourceState;
use super::status::{emit_events, write_status};
use super::{Next, Reconciled};
use crate::cluster::{ClusterSeen, cluster_key};
use crate::now::Now;
use crate::platform::{Platform, Resources};
use crate::schema::{self, Plan, Problem};

pub(super) async fn reconcile(
    platform: &dyn Platform,
    schema: &Schema,
    all: &Resources,
    seen: &ClusterSeen,
    state: &mut ResourceState,
    now: Now,
) -> Reconciled {
    let key = crds::resource::key(Kind::Schema, &schema.metadata);
    let old = schema.status.clone().unwrap_or_default();
    let mut status =
        SchemaStatus { observed_generation: schema.metadata.generation, ..old.clone() };
    let (reason, message) =
        match run(platform, schema, schema::plan(schema, all, seen), &mut status).await {
            Ok(()) if schema.metadata.deletion_timestamp.is_none() => {
                (SchemaReason::InSync, String::new())
            }
            Ok(()) => match platform.release(&key).await {
                Ok(()) => return Reconciled { next: Next::Settled, ..Reconciled::RETRY },
                Err(error) => (SchemaReason::StepFailed, error.to_string()),
            },
            Err(problem) => problem,
        };
    let (active, next) = match reason {
        SchemaReason::InSync => (READY, Next::Settled),
        SchemaReason::ClusterNotReady
        | SchemaReason::ReferenceNotFound
        | SchemaReason::StepFailed => (RECONCILING, Next::Retry),
        // The registry may become writable without a change to any resource.
        SchemaReason::Refused => (STALLED, Next::Retry),
        _ => (STALLED, Next::Settled),
    };
    let ready = Condition {
        type_: READY.to_owned(),
        status: (active == READY).into(),
        reason: reason.as_str().to_owned(),
        message,
        observed_generation: status.observed_generation,
        last_transition_time: now.rfc3339(),
    };
    conditions::set_ready(&mut status.conditions, ready, active);
    let mut written = false;
    if status != old {
        emit_events(platform, &key, &old.conditions, &status.conditions);
        let new = Schema { status: Some(status), ..schema.clone() };
        written = write_status(platform, Resource::Schema(Box::new(new)), state, now).await;
    }
    Reconciled { next, written, ..Reconciled::RETRY }
}

async fn run(
    platform: &dyn Platform,
    schema: &Schema,
    plan: Result<Plan, Problem>,
    status: &mut SchemaStatus,
) -> Result<(), Problem> {
    let admin = || {
        let not_ready = |why: String| (SchemaReason::ClusterNotReady, why);
        let security = platform
            .security()
            .ok_or_else(|| not_ready("the brokers cannot be reached".to_owned()))?;
        security
            .admin_client(&cluster_key(&schema.spec.cluster_ref, &schema.metadata))
            .map_err(|error| not_ready(error.to_string()))
    };
    match plan? {
        Plan::Register => schema::register(&admin()?, schema, status).await,
        Plan::SoftDelete => schema::soft_delete(&admin()?, schema).await,
        Plan::Release => Ok(()),
    }
}
