//! Handles ValidateConfig (API key 10009): validates settings without applying them.

use std::collections::BTreeMap;

use config::Properties;
use engine::metadata::{Controller, Resource};
use error_report::{ErrorReport, ToReport};
use wire::ownership::Actor;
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
    let problems: BTreeMap<String, ErrorReport> = match request.resource_type {
        Resource::TOPIC => ctx.state().settings.topic_config_errors(&configs),
        Resource::BROKER => broker_problems(&ctx, &configs),
        other => {
            let reason = format!("cannot validate settings of resource type {other}");
            return ValidateConfigResponse {
                error_code: error_number(ErrorCode::InvalidRequest),
                error_message: Some(Str::from(reason)),
                ..Default::default()
            };
        }
    };
    let errors = problems.into_iter().map(|(name, report)| {
        let message = Str::from(report.message);
        let hint = report.hint.map(Str::from);
        ConfigProblem { name: Str::from(name), message, hint, ..Default::default() }
    });
    let errors = errors.collect();
    ValidateConfigResponse { error_message: None, errors, ..Default::default() }
}

fn broker_problems(ctx: &RequestContext, configs: &Properties) -> BTreeMap<String, ErrorReport> {
    let mut problems = config::broker_config_errors(configs);
    let actor = ctx.actor();
    let state = ctx.state();
    // The operator sends a Cluster's whole `config` before it writes the brokers' files.
    if matches!(actor, Actor::Resource(_)) {
        let controller =
            Controller { image: &state.image, settings: &state.settings, actor: &actor };
        if let Err(refusal) = controller.settings_guard().check_declared_defaults(configs) {
            problems.entry("log.retention.ms".to_owned()).or_insert_with(|| refusal.to_report());
        }
    }
    problems
}
