//! Serves the broker logger resource. It belongs to one node, so requests for it are not forwarded
//! to the controller.
//!
//! Logger names have dots in place of `::`, because `kafka-configs` refuses a colon in a key.

use bytes::Bytes;
use config::Kind;
use engine::metadata::{ConfigOperation, Resource};
use wire::describe_configs::response::DescribeConfigsResourceResult;
use wire::incremental_alter_configs::request::AlterConfigsResource;
use wire::{ApiKey, ErrorCode, IncrementalAlterConfigsRequest, Message, Reader};

use super::LogLevels;
use super::resource::Rejection;
use crate::api::Body;
use crate::api::context::RequestContext;

/// Kafka's config source of log levels.
const DYNAMIC_BROKER_LOGGER: i8 = 6;

/// Whether a request only changes loggers.
pub(in crate::api) fn is_logger_request(ctx: &RequestContext, body: &Body) -> bool {
    ctx.key == ApiKey::IncrementalAlterConfigs && {
        let mut reader = Reader::new(Bytes::copy_from_slice(&body.frame[body.body_start..]));
        IncrementalAlterConfigsRequest::decode(&mut reader, ctx.version)
            .is_ok_and(|it| has_only_loggers(&it))
    }
}

pub(super) fn has_only_loggers(request: &IncrementalAlterConfigsRequest) -> bool {
    request.resources.iter().all(|it| it.resource_type == Resource::BROKER_LOGGER)
}

pub(super) fn describe(
    ctx: &RequestContext,
    node: &str,
) -> Result<Vec<DescribeConfigsResourceResult>, Rejection> {
    let loggers = levels(ctx, node)?.map(LogLevels::all).unwrap_or_default();
    let described = loggers.into_iter().map(|(logger, level)| DescribeConfigsResourceResult {
        name: logger.replace("::", ".").into(),
        value: Some(level.into()),
        config_source: DYNAMIC_BROKER_LOGGER,
        config_type: Kind::String.code(),
        documentation: None,
        ..Default::default()
    });
    Ok(described.collect())
}

pub(super) fn alter(
    ctx: &RequestContext,
    resource: &AlterConfigsResource,
    validate_only: bool,
) -> Result<(), Rejection> {
    let invalid = |reason: &str| (ErrorCode::InvalidRequest, reason.to_owned());
    let levels = levels(ctx, &resource.resource_name)?;
    let levels =
        levels.ok_or_else(|| invalid("the program that embeds this broker controls its logs"))?;
    let modules = Vec::from_iter(resource.configs.iter().map(|it| it.name.replace('.', "::")));
    let changes = resource.configs.iter().zip(&modules).map(|(it, module)| {
        match (ConfigOperation::from_code(it.config_operation), it.value.as_deref()) {
            (Some(ConfigOperation::Set), Some(level)) => Ok((module.as_str(), Some(level))),
            (Some(ConfigOperation::Delete), _) => Ok((module.as_str(), None)),
            _ => Err(invalid("a logger can only be set to a level or deleted")),
        }
    });
    let changes: Vec<_> = changes.collect::<Result<_, _>>()?;
    levels.change(&changes, validate_only).map_err(|reason| (ErrorCode::InvalidConfig, reason))
}

fn levels<'a>(ctx: &'a RequestContext, node: &str) -> Result<Option<&'a LogLevels>, Rejection> {
    let local_id = ctx.node().id;
    if node.parse() != Ok(local_id.0) {
        let reason =
            format!("a request for the loggers of broker {node:?} was sent to broker {local_id}");
        return Err((ErrorCode::InvalidRequest, reason));
    }
    Ok(ctx.context.apis.log_levels.get().map(|it| &**it))
}
