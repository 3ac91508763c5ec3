//! Decides what to do with a Schema's subject. Pure.

use crds::registry::{SchemaDeletionPolicy, SchemaReason};
use crds::{Kind, Schema};

use super::Problem;
use crate::cluster::{ClusterSeen, cluster_key};
use crate::platform::Resources;

pub(crate) enum Plan {
    Register,
    SoftDelete,
    /// The resource is deleted, and the subject stays.
    Release,
}

pub(crate) fn plan(schema: &Schema, all: &Resources, seen: &ClusterSeen) -> Result<Plan, Problem> {
    let usable = check(schema, all, seen);
    if schema.metadata.deletion_timestamp.is_none() {
        return usable.map(|()| Plan::Register);
    }
    let deletes =
        schema.spec.deletion_policy == SchemaDeletionPolicy::SoftDelete && has_registered(schema);
    match usable {
        Ok(()) if deletes => Ok(Plan::SoftDelete),
        Err(problem @ (SchemaReason::ClusterNotReady, _)) if deletes => Err(problem),
        _ => Ok(Plan::Release),
    }
}

/// Whether the resource may change its subject now.
fn check(schema: &Schema, all: &Resources, seen: &ClusterSeen) -> Result<(), Problem> {
    let key = cluster_key(&schema.spec.cluster_ref, &schema.metadata);
    let cluster = match (seen, all.cluster(&key)) {
        (ClusterSeen::NotFound, _) | (_, None) => {
            return Err((SchemaReason::ClusterNotFound, format!("{key} does not exist")));
        }
        (ClusterSeen::NotAllowed(why), _) => {
            return Err((SchemaReason::NamespaceNotAllowed, why.clone()));
        }
        (_, Some(cluster)) if cluster.spec.schema_registry.is_none() => {
            return Err((
                SchemaReason::RegistryDisabled,
                format!("{key} has no registry; hint: set spec.schemaRegistry: {{}}"),
            ));
        }
        (ClusterSeen::NotReady(why), _) => {
            return Err((SchemaReason::ClusterNotReady, why.clone()));
        }
        (ClusterSeen::Ready { .. }, Some(cluster)) => cluster,
    };
    let (subject, key_of) =
        (schema.subject(), |it: &Schema| crds::resource::key(Kind::Schema, &it.metadata));
    let rivals = all.schemas(&key).filter(|it| {
        it.subject() == subject
            && cluster.spec.allowed_namespaces.allows(&key_of(it).namespace, &key.namespace)
    });
    match rivals
        .min_by_key(|it| (!has_registered(it), it.metadata.creation_timestamp.clone()))
        .map(key_of)
    {
        Some(owner) if owner != key_of(schema) => {
            Err((SchemaReason::Conflict, format!("{owner} manages the subject")))
        }
        _ => Ok(()),
    }
}

fn has_registered(schema: &Schema) -> bool {
    schema.status.as_ref().is_some_and(|it| it.id.is_some())
}
