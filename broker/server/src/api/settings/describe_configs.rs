//! Handles DescribeConfigs (API key 32): returns each known setting with its value and source.

use std::collections::BTreeSet;

use broker_base::metadata::State;
use config::{ConfigDescription, Settings};
use engine::metadata::{Resource, check_topic_name};
use wire::describe_configs::request::DescribeConfigsResource;
use wire::describe_configs::response::{
    DescribeConfigsResourceResult, DescribeConfigsResult, DescribeConfigsSynonym,
};
use wire::queue::Provenance;
use wire::{
    DescribeConfigsRequest, DescribeConfigsResponse, ErrorCode, Message as _, Str, Tag,
    TaggedFields,
};

use super::super::context::RequestContext;
use super::super::error_number;
use super::loggers;
use super::resource::{self, Rejection};

/// The optional details to include for each setting.
#[derive(Clone, Copy)]
struct DescribeOptions {
    synonyms: bool,
    documentation: bool,
}

pub(crate) async fn handle(
    ctx: RequestContext,
    request: DescribeConfigsRequest,
) -> DescribeConfigsResponse {
    let state = ctx.state();
    let options = DescribeOptions {
        synonyms: request.include_synonyms,
        documentation: request.include_documentation,
    };
    // A resource that is listed twice, even as broker `1` and `01`, is described once, because its
    // settings can be a thousand times larger than its name.
    let mut seen = BTreeSet::new();
    let is_new = |requested: &DescribeConfigsResource| {
        let resource = Resource::parse(requested.resource_type, &requested.resource_name);
        seen.insert(
            resource.map_err(|_| (requested.resource_type, requested.resource_name.clone())),
        )
    };
    let results = request.resources.into_iter().filter(is_new).map(|requested| {
        let described = match requested.resource_type {
            Resource::BROKER_LOGGER => loggers::describe(&ctx, &requested.resource_name),
            _ => describe(&ctx, &state, &requested).map(|settings| {
                let mut settings: Vec<_> =
                    settings.into_iter().map(|it| describe_setting(it, options)).collect();
                // Earlier versions have no tagged fields.
                if ctx.version >= DescribeConfigsResponse::FLEXIBLE_FROM
                    && !requested.unknown.has(Tag::Encoding)
                {
                    mark_mirrored(&state, &requested, &mut settings);
                }
                settings
            }),
        };
        let unknown =
            provenance(&state, &requested).unwrap_or_else(|| former_link(&state, &requested));
        DescribeConfigsResult { unknown, ..resource_result(requested, described) }
    });
    DescribeConfigsResponse { results: results.collect(), ..Default::default() }
}

fn describe(
    ctx: &RequestContext,
    state: &State,
    requested: &DescribeConfigsResource,
) -> Result<Vec<ConfigDescription>, Rejection> {
    let (node, name) = (ctx.node().id, &requested.resource_name);
    let resource = resource::parse_describable(requested.resource_type, name, node)?;
    let overrides = state.image.config(&resource);
    Ok(match resource {
        Resource::Topic(name) => {
            check_topic_name(&name)
                .map_err(|error| (ErrorCode::InvalidTopic, error.to_string()))?;
            if state.image.topic(&name).is_none() {
                let reason = format!("topic {name} does not exist");
                return Err((ErrorCode::UnknownTopicOrPartition, reason));
            }
            state.settings.describe_topic(&overrides)
        }
        Resource::Broker(_) => state.settings.describe_broker(),
        Resource::AllBrokers => state.settings.describe_all_brokers(),
        Resource::Group(_) | Resource::GroupAuthors(_) => state.settings.describe_group(&overrides),
        Resource::ClientMetrics(_) => Settings::describe_subscription(&overrides),
    })
}

/// Tells a mirror in the other direction, if it asks, where this cluster's copy of a topic ended.
fn former_link(state: &State, requested: &DescribeConfigsResource) -> TaggedFields {
    let mut fields = TaggedFields::default();
    if requested.resource_type == Resource::TOPIC
        && requested.unknown.has(Tag::FormerLink)
        && let Some(topic) = state.image.topic(&requested.resource_name)
        && let Some(stored) = &topic.link
    {
        let mut link = stored.without_mirror();
        link.promotion.take_if(|_| stored.promotion.is_none());
        let mut record = Vec::new();
        engine::metadata::Record::MirrorLink { topic_id: topic.id, link: Some(link.into()) }
            .encode(&mut record);
        fields.add(Tag::FormerLink, record.into());
    }
    fields
}

/// Tells a redrive, if it asks, what else dead letters may call a topic, and where it has lost records.
fn provenance(state: &State, requested: &DescribeConfigsResource) -> Option<TaggedFields> {
    if requested.resource_type != Resource::TOPIC || !requested.unknown.has(Tag::Provenance) {
        return None;
    }
    let topic = state.image.topic(&requested.resource_name)?;
    let former = topic
        .history
        .iter()
        .flat_map(|history| &history.former_names)
        .filter(|former| former.name != topic.name);
    let mut provenance = Provenance {
        former_names: former.map(|former| former.name.to_string()).collect(),
        ..Provenance::default()
    };
    for partition in &topic.partitions {
        provenance.loss_mark +=
            partition.truncation_epoch().map_or(0, |epoch| i64::from(epoch.0) + 1);
        provenance.lost_from.push(partition.truncated_since(None).unwrap_or(i64::MAX));
    }
    if let Some(link) = &topic.link {
        provenance.is_read_only = link.promotion.is_none();
        provenance.source_id = link.source_id;
        provenance.copied_ends = match &link.promotion {
            Some(promotion) if !promotion.ends.is_empty() => promotion.ends.clone(),
            // A copy that was deleted and undeleted has no known ends.
            _ => vec![i64::MAX; topic.partitions.len()],
        };
        for (index, end) in (0..).zip(&mut provenance.copied_ends) {
            *end = link.history.diverged_at.get(&index).map_or(*end, |at| *at.min(end));
        }
    }
    Some(TaggedFields::with(Tag::Provenance, |w| provenance.write(w)))
}

/// Lets the operator tell a mirror's settings from drift.
fn mark_mirrored(
    state: &State,
    requested: &DescribeConfigsResource,
    settings: &mut [DescribeConfigsResourceResult],
) {
    let Ok(resource @ Resource::Topic(_)) =
        Resource::parse(requested.resource_type, &requested.resource_name)
    else {
        return;
    };
    let Some(link) = state.image.topic(&requested.resource_name).and_then(|it| it.link.as_ref())
    else {
        return;
    };
    let overrides = state.image.config(&resource);
    for setting in settings {
        if link
            .settings
            .get(&*setting.name)
            .is_some_and(|it| overrides.get(&*setting.name) == Some(it))
        {
            setting.unknown.add(Tag::Mirrored, bytes::Bytes::new());
        }
    }
}

fn resource_result(
    requested: DescribeConfigsResource,
    described: Result<Vec<DescribeConfigsResourceResult>, Rejection>,
) -> DescribeConfigsResult {
    let (code, error_message, settings) = match described {
        Ok(settings) => (ErrorCode::None, None, settings),
        Err((code, message)) => (code, Some(Str::from(message)), Vec::new()),
    };
    // An empty list of keys selects all settings, as a null list does.
    let keys = requested.configuration_keys.filter(|keys| !keys.is_empty());
    let is_requested = |setting: &DescribeConfigsResourceResult| {
        keys.as_ref().is_none_or(|keys| keys.contains(&setting.name))
    };
    let configs = settings.into_iter().filter(is_requested);
    DescribeConfigsResult {
        error_code: error_number(code),
        error_message,
        resource_type: requested.resource_type,
        resource_name: requested.resource_name,
        configs: configs.collect(),
        ..Default::default()
    }
}

fn describe_setting(
    setting: ConfigDescription,
    options: DescribeOptions,
) -> DescribeConfigsResourceResult {
    let synonyms = if options.synonyms { setting.synonyms } else { Vec::new() };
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
        is_default: setting.source == config::Source::Default,
        config_source: setting.source.code(),
        is_sensitive: setting.sensitive,
        synonyms: synonyms.collect(),
        config_type: setting.kind.code(),
        documentation: options.documentation.then(|| Str::from(setting.documentation)),
        ..Default::default()
    }
}
