//! Answers ApiKey 32, DescribeConfigs: every known setting with its value, and where that comes from.

use std::collections::BTreeSet;

use config::{Described, Settings};
use engine::metadata::{Resource, check_topic_name};
use wire::describe_configs::request::DescribeConfigsResource;
use wire::describe_configs::response::{
    DescribeConfigsResourceResult, DescribeConfigsResult, DescribeConfigsSynonym,
};
use wire::{DescribeConfigsRequest, DescribeConfigsResponse, ErrorCode, Str};

use super::super::context::RequestContext;
use super::super::number;
use super::loggers;
use super::resource::{self, Refusal};
use crate::metadata::State;

/// What a client wants to see of each setting.
#[derive(Clone, Copy)]
struct Detail {
    synonyms: bool,
    documentation: bool,
}

pub(crate) async fn handle(
    call: RequestContext,
    request: DescribeConfigsRequest,
) -> DescribeConfigsResponse {
    let state = call.state();
    let detail =
        Detail { synonyms: request.include_synonyms, documentation: request.include_documentation };
    // A resource that is named twice, be it as broker 1 and 01, is described once: its settings may take a thousand times as
    // much as its name.
    let mut seen = BTreeSet::new();
    let is_new = |asked: &DescribeConfigsResource| {
        let resource = Resource::parse(asked.resource_type, &asked.resource_name);
        seen.insert(resource.map_err(|_| (asked.resource_type, asked.resource_name.clone())))
    };
    let results = request.resources.into_iter().filter(is_new).map(|asked| {
        let described = match asked.resource_type {
            Resource::BROKER_LOGGER => loggers::describe(&call, &asked.resource_name),
            _ => describe(&call, &state, &asked)
                .map(|all| all.into_iter().map(|it| describe_setting(it, detail)).collect()),
        };
        answer(asked, described)
    });
    DescribeConfigsResponse { results: results.collect(), ..Default::default() }
}

fn describe(
    call: &RequestContext,
    state: &State,
    asked: &DescribeConfigsResource,
) -> Result<Vec<Described>, Refusal> {
    let (node, name) = (call.node().id, &asked.resource_name);
    let resource = resource::read_known(asked.resource_type, name, node)?;
    let overrides = state.image.config(&resource);
    Ok(match resource {
        Resource::Topic(name) => {
            check_topic_name(&name)
                .map_err(|error| (ErrorCode::InvalidTopic, error.to_string()))?;
            if state.image.topic(&name).is_none() {
                let why = format!("topic {name} does not exist");
                return Err((ErrorCode::UnknownTopicOrPartition, why));
            }
            state.settings.describe_topic(&overrides)
        }
        Resource::Broker(_) => state.settings.describe_broker(),
        Resource::AllBrokers => state.settings.describe_all_brokers(),
        Resource::Group(_) | Resource::GroupAuthors(_) => state.settings.describe_group(&overrides),
        Resource::ClientMetrics(_) => Settings::describe_subscription(&overrides),
    })
}

fn answer(
    asked: DescribeConfigsResource,
    described: Result<Vec<DescribeConfigsResourceResult>, Refusal>,
) -> DescribeConfigsResult {
    let (code, error_message, settings) = match described {
        Ok(settings) => (ErrorCode::None, None, settings),
        Err((code, message)) => (code, Some(Str::from(message)), Vec::new()),
    };
    // An empty list of keys asks for all, as no list does.
    let keys = asked.configuration_keys.filter(|keys| !keys.is_empty());
    let is_wanted = |setting: &DescribeConfigsResourceResult| {
        keys.as_ref().is_none_or(|keys| keys.contains(&setting.name))
    };
    let configs = settings.into_iter().filter(is_wanted);
    DescribeConfigsResult {
        error_code: number(code),
        error_message,
        resource_type: asked.resource_type,
        resource_name: asked.resource_name,
        configs: configs.collect(),
        ..Default::default()
    }
}

fn describe_setting(setting: Described, detail: Detail) -> DescribeConfigsResourceResult {
    let synonyms = if detail.synonyms { setting.synonyms } else { Vec::new() };
    let synonyms = synonyms.into_iter().map(|synonym| DescribeConfigsSynonym {
        name: Str::from_static(synonym.key),
        value: synonym.value.map(Str::from),
        source: synonym.source.code(),
        ..Default::default()
    });
    DescribeConfigsResourceResult {
        name: Str::from_static(setting.key),
        value: setting.value.map(Str::from),
        read_only: setting.read_only,
        config_source: setting.source.code(),
        is_sensitive: setting.sensitive,
        synonyms: synonyms.collect(),
        config_type: setting.kind.code(),
        documentation: detail.documentation.then(|| Str::from(setting.documentation)),
        ..Default::default()
    }
}
