//! Decides what to do with a Schema's subject. Performs no I/O.

use crds::Schema;
use crds::registry::{SchemaDeletionPolicy, SchemaReason};
use crds::resource::cluster_key;

use super::Problem;
use crate::cluster::ClusterState;
use crate::platform::Resources;
use crate::tenancy::DenialReason;

pub(crate) enum Plan {
    Register,
    SoftDelete {
        /// Whether a Schema that references the subject is about to be deleted too.
        awaits_referrer: bool,
    },
    /// The resource is deleted, and the subject stays.
    RemoveFinalizer,
}

pub(crate) fn plan(
    schema: &Schema,
    resources: &Resources,
    cluster_state: &ClusterState,
) -> Result<Plan, Problem> {
    let usable = check(schema, resources, cluster_state);
    if schema.metadata.deletion_timestamp.is_none() {
        return usable.map(|()| Plan::Register);
    }
    match usable {
        Ok(()) if is_being_deleted(schema) => {
            let subject = schema.subject();
            let cluster = cluster_key(&schema.spec.cluster_ref, &schema.metadata);
            // A mutual reference between two subjects must not make both wait.
            let refers =
                |from: &Schema, to: &str| from.spec.references.iter().any(|it| it.subject == to);
            let awaits_referrer = resources.schemas(&cluster).any(|it| {
                is_being_deleted(it) && refers(it, &subject) && !refers(schema, &it.subject())
            });
            Ok(Plan::SoftDelete { awaits_referrer })
        }
        Err(problem @ (SchemaReason::ClusterNotReady, _)) if is_being_deleted(schema) => {
            Err(problem)
        }
        _ => Ok(Plan::RemoveFinalizer),
    }
}

/// Whether the resource may change its subject now.
fn check(
    schema: &Schema,
    resources: &Resources,
    cluster_state: &ClusterState,
) -> Result<(), Problem> {
    let key = cluster_key(&schema.spec.cluster_ref, &schema.metadata);
    match (cluster_state, resources.cluster(&key)) {
        (ClusterState::NotFound, _) | (_, None) => {
            Err((SchemaReason::ClusterNotFound, crate::cluster::not_found(&key)))
        }
        (ClusterState::Denied(denial), _) => {
            let reason = match denial.reason {
                DenialReason::NamespaceNotAllowed => SchemaReason::NamespaceNotAllowed,
                DenialReason::GrantExceeded => SchemaReason::GrantExceeded,
                DenialReason::Conflict => SchemaReason::Conflict,
            };
            Err((reason, denial.message.clone()))
        }
        (_, Some(cluster)) if cluster.spec.schema_registry.is_none() => Err((
            SchemaReason::RegistryDisabled,
            format!("{key} has no registry; hint: set spec.schemaRegistry: {{}}"),
        )),
        (ClusterState::NotReady(message), _) => {
            Err((SchemaReason::ClusterNotReady, message.clone()))
        }
        (ClusterState::Ready { .. }, Some(_)) => Ok(()),
    }
}

/// Whether the resource is being deleted, has registered its subject, and has the `SoftDelete`
/// policy.
fn is_being_deleted(schema: &Schema) -> bool {
    schema.metadata.deletion_timestamp.is_some()
        && schema.spec.deletion_policy == SchemaDeletionPolicy::SoftDelete
        && schema.status.as_ref().is_some_and(|it| it.id.is_some())
}
