//! Handles ValidateConfig (API key 10009): validates settings without applying them.

use std::collections::BTreeMap;

use config::Properties;
use engine::metadata::Resource;
use wire::validate_config::response::ConfigProblem;
use wire::{ErrorCode, Str, ValidateConfigRequest, ValidateConfigResponse};

use super::super::context::RequestContext;
use super::super::error_number;

pub(crate) async fn handle(
    ctx: RequestContext,
    request: ValidateConfigRequest,
) -> ValidateConfigResponse {
    let configs = request.configs.iter();
    let configs: Properties =
        configs.map(|it| (it.name.to_string(), it.value.to_string())).collect();
    let problems: BTreeMap<String, String> = match request.resource_type {
        Resource::TOPIC => ctx.state().settings.topic_config_errors(&configs),
        Resource::BROKER => config::broker_config_errors(&configs),
        other => {
            let reason = format!("cannot validate settings of resource type {other}");
            return ValidateConfigResponse {
                error_code: error_number(ErrorCode::InvalidRequest),
                error_message: Some(Str::from(reason)),
                ..Default::default()
            };
        }
    };
    let errors = problems.into_iter().map(|(name, problem)| {
        let (message, hint) = match problem.split_once("; hint: ") {
            Some((message, hint)) => (message, Some(Str::from(hint))),
            None => (&*problem, None),
        };
        let message = Str::from(message);
        ConfigProblem { name: Str::from(name), message, hint, ..Default::default() }
    });
    let errors = errors.collect();
    ValidateConfigResponse { error_message: None, errors, ..Default::default() }
}
