//! Reconciles one Schema: plan, update the registry, and compute its status.

use crds::conditions::{self, CONFIG_LEFTOVER, READY, RECONCILING, STALLED};
use crds::registry::SchemaReason;
use crds::resource::cluster_key;
use crds::{Condition, Kind, Resource, Schema, SchemaStatus};

use super::Requeue;
use super::status::{Reconciled, emit_retained, set_ready};
use crate::cluster::ClusterState;
use crate::now::Now;
use crate::platform::{Platform, Resources};
use crate::schema::{self, Plan, Problem};

pub(super) async fn reconcile(
    platform: &dyn Platform,
    schema: &Schema,
    resources: &Resources,
    cluster_state: &ClusterState,
    now: Now,
) -> Reconciled {
    let key = crds::resource::key(Kind::Schema, &schema.metadata);
    let mut status = schema.status.clone().unwrap_or_default();
    status.observed_generation = schema.metadata.generation;
    let (reason, message) = match run(
        platform,
        schema,
        schema::plan(schema, resources, cluster_state),
        &mut status,
        now,
    )
    .await
    {
        Ok(()) if schema.metadata.deletion_timestamp.is_none() => {
            (SchemaReason::InSync, String::new())
        }
        Ok(()) => match platform.remove_finalizer(&key).await {
            Ok(()) => return Reconciled::without_status(Requeue::Settled),
            Err(error) => (SchemaReason::StepFailed, error.to_string()),
        },
        Err(problem) => problem,
    };
    let (active, requeue) = match reason {
        SchemaReason::InSync => (READY, Requeue::Settled),
        SchemaReason::ClusterNotReady
        | SchemaReason::ReferenceNotFound
        | SchemaReason::StepFailed => (RECONCILING, Requeue::Retry),
        // The registry may become writable without a change to any resource.
        SchemaReason::Refused => (STALLED, Requeue::Retry),
        _ => (STALLED, Requeue::Settled),
    };
    let generation = schema.metadata.generation;
    set_ready(&mut status.conditions, (reason.as_str(), message), active, generation, now);
    let updated = Schema { status: Some(status), ..schema.clone() };
    Reconciled::new(Resource::Schema(Box::new(updated)), requeue)
}

async fn run(
    platform: &dyn Platform,
    schema: &Schema,
    plan: Result<Plan, Problem>,
    status: &mut SchemaStatus,
    now: Now,
) -> Result<(), Problem> {
    let cluster = cluster_key(&schema.spec.cluster_ref, &schema.metadata);
    let admin = || {
        let not_ready = |message: String| (SchemaReason::ClusterNotReady, message);
        let security = platform
            .security()
            .ok_or_else(|| not_ready("the brokers cannot be reached".to_owned()))?;
        security.admin_client(&cluster).map_err(|error| not_ready(error.to_string()))
    };
    match plan? {
        Plan::Register => {
            let admin = admin()?;
            let registered = schema::register(&admin, schema, status).await;
            // The level also explains an incompatible change.
            let level = schema::compatibility(&admin, schema).await;
            registered.and(level.map(|level| set_compatibility(status, schema, level, now)))
        }
        Plan::SoftDelete { awaits_referrer } => {
            // A subject outlives its Cluster, as topics do.
            let cluster_exists = platform.cluster_exists(&cluster).await;
            if !cluster_exists.map_err(|error| (SchemaReason::StepFailed, error.to_string()))?
                || schema::soft_delete(&admin()?, schema).await?
            {
                return Ok(());
            }
            if awaits_referrer {
                let message = "waiting for the deletion of a Schema that references the subject";
                return Err((SchemaReason::Refused, message.to_owned()));
            }
            let key = crds::resource::key(Kind::Schema, &schema.metadata);
            let message = format!(
                "{key} was deleted, but subject {} was kept because another schema references it",
                schema.subject()
            );
            emit_retained(platform, cluster.clone(), message);
            Ok(())
        }
        Plan::RemoveFinalizer => Ok(()),
    }
}

/// Removing `compatibility` from the spec does not reset the subject's level, so the status reports it.
fn set_compatibility(
    status: &mut SchemaStatus,
    schema: &Schema,
    (level, is_override): (String, bool),
    now: Now,
) {
    if is_override && schema.spec.compatibility.is_none() {
        let condition = Condition {
            type_: CONFIG_LEFTOVER.to_owned(),
            status: true.into(),
            reason: SchemaReason::SettingsNotReset.as_str().to_owned(),
            message: format!(
                "the subject has the compatibility level {level}, which the spec does not declare; \
                 hint: set spec.compatibility"
            ),
            observed_generation: status.observed_generation,
            last_transition_time: now.rfc3339(),
        };
        conditions::set(&mut status.conditions, condition);
    } else {
        conditions::clear(&mut status.conditions, CONFIG_LEFTOVER);
    }
    status.compatibility = Some(level);
}
