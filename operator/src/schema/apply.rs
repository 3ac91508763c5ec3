//! Changes a Schema's subject in the registry. Repeating a step writes nothing.

use client::Admin;
use client::admin::schemas::{RegistryError, escape};
use crds::registry::{SchemaReason, SchemaReference};
use crds::{Schema, SchemaStatus};
use serde_json::{Value, json};

use super::Problem;

pub(crate) async fn register(
    admin: &Admin,
    schema: &Schema,
    status: &mut SchemaStatus,
) -> Result<(), Problem> {
    let (spec, subject) = (&schema.spec, escape(&schema.subject()));
    let mut references = Vec::new();
    for SchemaReference { name, subject, version } in &spec.references {
        let target = format!("/subjects/{}/versions/{}", escape(subject), version.unwrap_or(-1));
        let found = admin.registry("GET", &target, &Value::Null).await;
        let found =
            found.map_err(|error| (problem(&error).0, format!("reference {name}: {error}")))?;
        references.push(json!({"name": name, "subject": subject, "version": found["version"]}));
    }
    if let Some(level) = spec.compatibility {
        let (target, level) = (
            format!("/config/{subject}"),
            format!("{level:?}").replace("Transitive", "_Transitive").to_uppercase(),
        );
        // A read-only registry refuses even a request that changes nothing.
        if !admin
            .registry("GET", &target, &Value::Null)
            .await
            .is_ok_and(|it| it["compatibilityLevel"] == level)
        {
            admin
                .registry("PUT", &target, &json!({"compatibility": level}))
                .await
                .map_err(|it| problem(&it))?;
        }
    }
    let body = json!({"schemaType": spec.type_, "schema": spec.schema, "references": references});
    let registered = admin
        .registry("POST", &format!("/subjects/{subject}/versions"), &body)
        .await
        .map_err(|it| problem(&it))?;
    (status.subject, status.id, status.version) =
        (Some(schema.subject()), registered["id"].as_i64(), registered["version"].as_i64());
    Ok(())
}

pub(crate) async fn soft_delete(admin: &Admin, schema: &Schema) -> Result<(), Problem> {
    match admin
        .registry("DELETE", &format!("/subjects/{}", escape(&schema.subject())), &Value::Null)
        .await
    {
        Err(error) if !matches!(error.code(), Some(40401 | 40404)) => Err(problem(&error)),
        _ => Ok(()),
    }
}

fn problem(error: &RegistryError) -> Problem {
    let reason = match error.code() {
        Some(409) => SchemaReason::Incompatible,
        Some(40401 | 40402) => SchemaReason::ReferenceNotFound,
        Some(413 | 42201 | 42208) => SchemaReason::InvalidSchema,
        Some(501) => {
            return (
                SchemaReason::ClusterNotReady,
                "the brokers have not started the registry yet".to_owned(),
            );
        }
        None | Some(50001) => SchemaReason::ClusterNotReady,
        Some(_) => SchemaReason::Refused,
    };
    (reason, error.to_string())
}
