//! Handles AlterConfigs (API key 33): replaces all dynamic settings of a resource.

use broker_cluster::controller::apply_min_isr;
use engine::metadata::{AlterConfigs, Resource};
use wire::alter_configs::request::AlterConfigsResource;
use wire::alter_configs::response::AlterConfigsResourceResponse;
use wire::{AlterConfigsRequest, AlterConfigsResponse, Str};

use super::super::context::RequestContext;
use super::super::error_number;
use super::resource::{self, Rejection};

pub(crate) async fn handle(
    ctx: RequestContext,
    request: AlterConfigsRequest,
) -> AlterConfigsResponse {
    let mut changes = Vec::new();
    let mut responses = Vec::new();
    for it in &request.resources {
        match resource::parse(it.resource_type, &it.resource_name) {
            Ok(resource) => changes.push(parse(resource, it)),
            Err(rejection) => {
                responses.push(resource_response(
                    it.resource_type,
                    &it.resource_name,
                    Some(rejection),
                ));
            }
        }
    }
    let resources: Vec<Resource> = changes.iter().map(|it| it.resource.clone()).collect();
    let (validate_only, author) = (request.validate_only, ctx.author());
    let actor = ctx.actor();
    let decision = ctx.controller().control.decide(move |c| {
        let configs = c.acting_for(&actor).configs();
        configs.with_author(configs.alter_configs(changes, validate_only), author.as_ref())
    });
    match decision.await {
        Ok(results) => {
            if !validate_only {
                // Omitted settings revert to their defaults, so any request may change
                // `min.insync.replicas`.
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
    AlterConfigsResponse { responses, ..Default::default() }
}

fn parse(resource: Resource, requested: &AlterConfigsResource) -> AlterConfigs {
    let configs = requested.configs.iter();
    let configs =
        configs.map(|it| (it.name.to_string(), it.value.as_ref().map(ToString::to_string)));
    AlterConfigs { resource, configs: configs.collect() }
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
