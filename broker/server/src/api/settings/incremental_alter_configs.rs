//! Handles IncrementalAlterConfigs (API key 44): changes individual settings of a resource
//! (KIP-339).

use broker_cluster::controller::apply_min_isr;
use engine::metadata::{ConfigChange, ConfigOperation, IncrementalAlterConfigs, Resource};
use wire::incremental_alter_configs::request::AlterConfigsResource;
use wire::incremental_alter_configs::response::AlterConfigsResourceResponse;
use wire::{ErrorCode, IncrementalAlterConfigsRequest, IncrementalAlterConfigsResponse, Str};

use super::super::context::RequestContext;
use super::super::error_number;
use super::loggers;
use super::resource::{self, Rejection};

pub(crate) async fn handle(
    ctx: RequestContext,
    request: IncrementalAlterConfigsRequest,
) -> IncrementalAlterConfigsResponse {
    if loggers::has_only_loggers(&request) {
        let responses = request.resources.iter().map(|it| {
            let rejection = loggers::alter(&ctx, it, request.validate_only).err();
            resource_response(it.resource_type, &it.resource_name, rejection)
        });
        return IncrementalAlterConfigsResponse {
            responses: responses.collect(),
            ..Default::default()
        };
    }
    let mut alterations = Vec::new();
    let mut responses = Vec::new();
    for it in &request.resources {
        let parsed = resource::parse(it.resource_type, &it.resource_name)
            .and_then(|resource| parse(resource, it));
        match parsed {
            Ok(change) => alterations.push(change),
            Err(rejection) => {
                responses.push(resource_response(
                    it.resource_type,
                    &it.resource_name,
                    Some(rejection),
                ));
            }
        }
    }
    let resources: Vec<Resource> = alterations.iter().map(|it| it.resource.clone()).collect();
    let mut changes = alterations.iter().flat_map(|it| &it.changes);
    let changes_min_isr = changes.any(|change| change.key == resource::MIN_ISR);
    let (validate_only, author) = (request.validate_only, ctx.author());
    let actor = ctx.actor();
    let decision = ctx.controller().control.decide(move |c| {
        c.acting_for(&actor).configs().incremental_alter_configs_as(
            alterations,
            validate_only,
            author.as_ref(),
        )
    });
    match decision.await {
        Ok(results) => {
            if changes_min_isr && !validate_only {
                apply_min_isr(ctx.controller()).await;
            }
            responses.extend(results.iter().map(|(resource, result)| {
                let rejection = result.as_ref().err().map(resource::rejection);
                resource_response(resource.code(), &resource.name(), rejection)
            }));
        }
        Err(error) => responses.extend(resources.iter().map(|resource| {
            resource_response(
                resource.code(),
                &resource.name(),
                Some(resource::commit_rejection(&error)),
            )
        })),
    }
    IncrementalAlterConfigsResponse { responses, ..Default::default() }
}

fn parse(
    resource: Resource,
    requested: &AlterConfigsResource,
) -> Result<IncrementalAlterConfigs, Rejection> {
    let changes = requested.configs.iter().map(|it| {
        let operation = ConfigOperation::from_code(it.config_operation).ok_or_else(|| {
            let reason = format!("{}: unknown operation {}", it.name, it.config_operation);
            (ErrorCode::InvalidRequest, reason)
        })?;
        let value = it.value.as_ref().map(ToString::to_string);
        Ok(ConfigChange { key: it.name.to_string(), operation, value })
    });
    Ok(IncrementalAlterConfigs { resource, changes: changes.collect::<Result<_, _>>()? })
}

fn resource_response(
    resource_type: i8,
    name: &str,
    rejection: Option<Rejection>,
) -> AlterConfigsResourceResponse {
    let (error_code, error_message) = match rejection {
        None => (0, None),
        Some((code, message)) => (error_number(code), Some(Str::from(message))),
    };
    AlterConfigsResourceResponse {
        error_code,
        error_message,
        resource_type,
        resource_name: Str::from(name),
        ..Default::default()
    }
}
