//! Authorization rules for the APIs that manage topics and configs.

use engine::metadata::{ConfigOperation, Resource};
use wire::acl::CLUSTER_NAME;
use wire::acl::Operation::{self, Alter, AlterConfigs, Delete, Describe, DescribeConfigs};
use wire::acl::ResourceType::{Cluster, Group, Topic};
use wire::create_partitions::response::CreatePartitionsTopicResult;
use wire::create_topics::response::CreatableTopicResult;
use wire::delete_topics::response::DeletableTopicResult;
use wire::describe_configs::request::DescribeConfigsResource;
use wire::describe_configs::response::DescribeConfigsResult;
use wire::{ErrorCode, Str, Tag, TaggedFields, Uuid};

use super::{
    AuthorizationResult, Rule, TOPIC_DENIED, amend, denied_code, map_to_vec, remove_denied,
};
use crate::api::context::{RequestContext, topic_by_name_or_id};

impl Rule for wire::CreateTopicsRequest {
    fn authorize(&mut self, ctx: &RequestContext) -> AuthorizationResult<Self::Response> {
        let denied = remove_denied(&mut self.topics, |topic| {
            let error_message = match ctx.may_create_topic(&topic.name) {
                true => Some(ctx.check_new_topic(topic).err()?.1.into()),
                false => None,
            };
            Some(CreatableTopicResult {
                name: topic.name.clone(),
                error_code: TOPIC_DENIED,
                error_message,
                ..Default::default()
            })
        });
        amend(|response: &mut Self::Response, ctx| {
            for topic in &mut response.topics {
                if topic.error_code == 0 && !ctx.would_allow(DescribeConfigs, Topic, &topic.name) {
                    *topic = CreatableTopicResult {
                        name: topic.name.clone(),
                        topic_id: topic.topic_id,
                        error_message: None,
                        topic_config_error_code: TOPIC_DENIED,
                        ..Default::default()
                    };
                }
            }
            response.topics.extend(denied);
        })
    }

    fn changes(&self) -> Vec<String> {
        if self.validate_only {
            return Vec::new();
        }
        self.topics.iter().map(|topic| topic.name.to_string()).collect()
    }
}

impl Rule for wire::DeleteTopicsRequest {
    fn authorize(&mut self, ctx: &RequestContext) -> AuthorizationResult<Self::Response> {
        if ctx.would_allow_on_cluster(Delete) {
            return Ok(None);
        }
        let mut denied =
            remove_denied(&mut self.topic_names, |name| deny_deletion(ctx, Some(name), Uuid::ZERO));
        denied.extend(remove_denied(&mut self.topics, |topic| {
            deny_deletion(ctx, topic.name.as_ref(), topic.topic_id)
        }));
        amend(|response: &mut Self::Response, _| response.responses.extend(denied))
    }

    fn audit_lines(&self, ctx: &RequestContext) -> Vec<String> {
        let state = ctx.state();
        let topics = map_to_vec(&self.topics, |it| {
            match (&it.name, state.image.visible_topic_by_id(it.topic_id)) {
                (Some(name), _) => name.to_string(),
                (None, Some(topic)) => format!("{} (id {})", topic.name, it.topic_id),
                (None, None) => format!("id {}", it.topic_id),
            }
        });
        [topics, map_to_vec(&self.topic_names, ToString::to_string)].concat()
    }
}

fn deny_deletion(
    ctx: &RequestContext,
    name: Option<&Str>,
    topic_id: Uuid,
) -> Option<DeletableTopicResult> {
    let state = ctx.state();
    let existing = topic_by_name_or_id(&state, name.map_or("", Str::as_str), topic_id)
        .map(|topic| &*topic.name);
    let code = match name.map(Str::as_str).or(existing) {
        _ if name.is_some() != topic_id.is_zero() => ErrorCode::InvalidRequest,
        None => ErrorCode::UnknownTopicId,
        Some(name) if ctx.allows(Delete, Topic, name) => return None,
        Some(name) if existing.is_none() && ctx.would_allow(Describe, Topic, name) => {
            ErrorCode::UnknownTopicOrPartition
        }
        Some(_) => ErrorCode::TopicAuthorizationFailed,
    };
    Some(DeletableTopicResult {
        name: name.cloned(),
        topic_id,
        error_code: code.number(),
        ..Default::default()
    })
}

impl Rule for wire::CreatePartitionsRequest {
    fn authorize(&mut self, ctx: &RequestContext) -> AuthorizationResult<Self::Response> {
        let denied = remove_denied(&mut self.topics, |topic| {
            (!ctx.allows(Alter, Topic, &topic.name)).then(|| CreatePartitionsTopicResult {
                name: topic.name.clone(),
                error_code: TOPIC_DENIED,
                ..Default::default()
            })
        });
        amend(|response: &mut Self::Response, _| response.results.extend(denied))
    }

    fn changes(&self) -> Vec<String> {
        if self.validate_only {
            return Vec::new();
        }
        self.topics.iter().map(|it| format!("{} to {} partitions", it.name, it.count)).collect()
    }
}

/// Producers and consumers need these settings to encode and decode a topic's records, and to know what a key means.
const ENCODING_SETTINGS: [&str; 5] = [
    "cleanup.policy",
    "klamm.schema.key.subject",
    "klamm.schema.key.validation",
    "klamm.schema.value.subject",
    "klamm.schema.value.validation",
];

fn asks_for_encoding(resource: &DescribeConfigsResource) -> bool {
    resource.resource_type == Resource::TOPIC && resource.unknown.has(Tag::Encoding)
}

impl Rule for wire::DescribeConfigsRequest {
    fn authorize(&mut self, ctx: &RequestContext) -> AuthorizationResult<Self::Response> {
        for resource in self.resources.iter_mut().filter(|it| asks_for_encoding(it)) {
            resource.configuration_keys = Some(ENCODING_SETTINGS.map(Str::from_static).into());
            // Other tagged fields ask for what needs DescribeConfigs.
            resource.unknown = TaggedFields::flag(Tag::Encoding);
        }
        let denied = remove_denied(&mut self.resources, |it| {
            if asks_for_encoding(it) && ctx.would_allow(Describe, Topic, &it.resource_name) {
                return None;
            }
            Some(DescribeConfigsResult {
                error_code: deny_config(ctx, DescribeConfigs, it.resource_type, &it.resource_name)?,
                error_message: None,
                resource_type: it.resource_type,
                resource_name: it.resource_name.clone(),
                ..Default::default()
            })
        });
        amend(|response: &mut Self::Response, _| response.results.extend(denied))
    }
}

macro_rules! alter_configs {
    ($request:ident, $module:ident, |$config:ident| $operation:expr) => {
        impl Rule for wire::$request {
            fn authorize(&mut self, ctx: &RequestContext) -> AuthorizationResult<Self::Response> {
                let denied = remove_denied(&mut self.resources, |it| {
                    let (resource_type, name) = (it.resource_type, &it.resource_name);
                    let settings = it.configs.iter().map(|it| (&*it.name, it.value.as_deref()));
                    let (error_code, error_message) =
                        match deny_config(ctx, AlterConfigs, resource_type, name) {
                            Some(code) => (code, None),
                            None => {
                                let (code, message) =
                                    ctx.check_references(resource_type, name, settings).err()?;
                                (code, Some(message.into()))
                            }
                        };
                    Some(wire::$module::response::AlterConfigsResourceResponse {
                        error_code,
                        error_message,
                        resource_type,
                        resource_name: name.clone(),
                        ..Default::default()
                    })
                });
                amend(|response: &mut Self::Response, _| response.responses.extend(denied))
            }

            fn changes(&self) -> Vec<String> {
                map_to_vec(if self.validate_only { &[] } else { &self.resources[..] }, |it| {
                    let is_logger = it.resource_type == Resource::BROKER_LOGGER;
                    let settings = map_to_vec(&it.configs, |$config| {
                        format_config_change(
                            &$config.name,
                            $operation,
                            $config.value.as_deref(),
                            is_logger,
                        )
                    });
                    let resource = match Resource::parse(it.resource_type, &it.resource_name) {
                        Ok(resource) => format!("{resource:?}"),
                        Err(_) if is_logger => format!("BrokerLogger({:?})", &*it.resource_name),
                        Err(_) => String::new(),
                    };
                    format!("{resource}: {}", settings.join(", "))
                })
            }
        }
    };
}

alter_configs!(AlterConfigsRequest, alter_configs, |config| ConfigOperation::Set);
alter_configs!(IncrementalAlterConfigsRequest, incremental_alter_configs, |config| {
    ConfigOperation::from_code(config.config_operation).unwrap_or(ConfigOperation::Set)
});

/// The error code, if the operation on a resource's settings is denied.
fn deny_config(
    ctx: &RequestContext,
    operation: Operation,
    resource_type: i8,
    name: &str,
) -> Option<i16> {
    let (kind, name) = match resource_type {
        Resource::TOPIC => (Topic, name),
        Resource::GROUP => (Group, name),
        _ => (Cluster, CLUSTER_NAME),
    };
    (!ctx.allows(operation, kind, name)).then(|| denied_code(kind))
}

/// Formats a config change for the audit log. Shows the value only if the key is known not to hold
/// a secret.
fn format_config_change(
    key: &str,
    operation: ConfigOperation,
    value: Option<&str>,
    is_logger: bool,
) -> String {
    let mut public = config::rows::topic::rows()
        .chain(config::rows::group::rows())
        .chain(config::rows::client_metrics::rows())
        .chain(config::rows::broker::rows().filter(|definition| !definition.is_read_only()));
    let (operator, value) = match (operation, value) {
        (ConfigOperation::Delete, _) | (_, None) => return format!("{key} removed"),
        (ConfigOperation::Set, Some(value)) => ("=", value),
        (ConfigOperation::Append, Some(value)) => ("+=", value),
        (ConfigOperation::Subtract, Some(value)) => ("-=", value),
    };
    let is_public =
        is_logger || public.any(|definition| definition.key == key && !definition.is_sensitive());
    format!("{key}{operator}{}", if is_public { value } else { "[hidden]" })
}
