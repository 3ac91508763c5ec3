//! Changes a Schema's subject in the registry. Repeating a step writes nothing.

use client::Admin;
use client::admin::schemas::{RegistryError, RegistryErrorKind as Kind, escape};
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
        let referenced = match version {
            Some(version) => {
                let target = format!("/subjects/{}/versions/{version}", escape(subject));
                admin.registry("GET", &target, &Value::Null).await
            }
            None => admin.current_schema(subject).await,
        };
        let referenced = referenced
            .map_err(|error| (to_problem(&error).0, format!("reference {name}: {error}")))?;
        references
            .push(json!({"name": name, "subject": subject, "version": referenced["version"]}));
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
                .map_err(|it| to_problem(&it))?;
        }
    }
    let body = json!({"schemaType": spec.type_, "schema": spec.schema, "references": references});
    let registered = admin
        .registry("POST", &format!("/subjects/{subject}/versions"), &body)
        .await
        .map_err(|it| to_problem(&it))?;
    (status.subject, status.id, status.version) =
        (Some(schema.subject()), registered["id"].as_i64(), registered["version"].as_i64());
    let declared = json!({"version": status.version});
    match admin.registry("PUT", &format!("/subjects/{subject}/declared"), &declared).await {
        // A read-only copy refuses this, but it takes no records to validate.
        Err(error) if error.kind() != Some(Kind::NotPermitted) => Err(to_problem(&error)),
        _ => Ok(()),
    }
}

/// Returns the compatibility level in effect for the subject, and whether it overrides the
/// registry's default.
pub(crate) async fn compatibility(
    admin: &Admin,
    schema: &Schema,
) -> Result<(String, bool), Problem> {
    let target = format!("/config/{}", escape(&schema.subject()));
    let (config, is_override) = match admin.registry("GET", &target, &Value::Null).await {
        Ok(config) if config["compatibilityLevel"].is_string() => (Ok(config), true),
        Err(error) if !matches!(error.kind(), Some(Kind::SubjectNotFound | Kind::ConfigNotSet)) => {
            (Err(error), false)
        }
        Ok(_) | Err(_) => (admin.registry("GET", "/config", &Value::Null).await, false),
    };
    let config = config.map_err(|error| to_problem(&error))?;
    Ok((config["compatibilityLevel"].as_str().unwrap_or_default().to_owned(), is_override))
}

/// Soft-deletes the subject. Returns `false` if it is kept because another schema references it.
pub(crate) async fn soft_delete(admin: &Admin, schema: &Schema) -> Result<bool, Problem> {
    let target = format!("/subjects/{}", escape(&schema.subject()));
    let Err(error) = admin.registry("DELETE", &target, &Value::Null).await else { return Ok(true) };
    match (error.kind(), to_problem(&error)) {
        (Some(Kind::SubjectNotFound | Kind::SubjectSoftDeleted), _) => Ok(true),
        (Some(Kind::Referenced), _) => Ok(false),
        (_, (SchemaReason::Refused, message)) => Err((
            SchemaReason::Refused,
            format!(
                "{message}; hint: set deletionPolicy: Retain to finish the deletion without it"
            ),
        )),
        (_, problem) => Err(problem),
    }
}

fn to_problem(error: &RegistryError) -> Problem {
    let reason = match error.kind() {
        Some(Kind::Incompatible) => SchemaReason::Incompatible,
        Some(Kind::SubjectNotFound | Kind::VersionNotFound) => SchemaReason::ReferenceNotFound,
        Some(Kind::TooLarge | Kind::InvalidSchema | Kind::InvalidSubject) => {
            SchemaReason::InvalidSchema
        }
        Some(Kind::Disabled) => {
            return (
                SchemaReason::ClusterNotReady,
                "the brokers have not started the registry yet".to_owned(),
            );
        }
        None | Some(Kind::Unavailable) => SchemaReason::ClusterNotReady,
        Some(_) => SchemaReason::Refused,
    };
    (reason, error.to_string())
}
