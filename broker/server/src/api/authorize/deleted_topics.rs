//! The authorization rule for undeleting and purging a topic.

use wire::ErrorCode;
use wire::acl::Operation::{AlterConfigs, Delete, Read};
use wire::acl::ResourceType::Topic;
use wire::ownership::DeletedTopicOperation::{self, Purge, PurgeForSpace, Swap, Undelete};

use super::{AuthorizationResult, Rule, TOPIC_DENIED, require};
use crate::api::context::RequestContext;

/// Other settings can name another object, or are subject to rules that only AlterConfigs applies.
const RETENTION_SETTINGS: [&str; 3] = ["retention.ms", "retention.bytes", "cleanup.policy"];
const REQUIRED: &str = "purging needs Delete on the topic; undeleting also needs Read on it and Create on its new name, \
    and on that name Delete for a swap and AlterConfigs for retention settings";

impl Rule for wire::AlterDeletedTopicRequest {
    fn authorize(&mut self, ctx: &RequestContext) -> AuthorizationResult<Self::Response> {
        let operation = DeletedTopicOperation::parse(&self.operation);
        if operation == Some(PurgeForSpace) {
            return require(ctx.is_broker(), || Self::Response {
                error_code: TOPIC_DENIED,
                ..Default::default()
            });
        }
        let state = ctx.state();
        let Some(topic) = state.image.topic_by_id(self.topic_id) else {
            return Err(Self::Response {
                error_code: ErrorCode::ResourceNotFound.number(),
                ..Default::default()
            });
        };
        let may_configure = |key: &str| {
            RETENTION_SETTINGS.contains(&key) && ctx.allows(AlterConfigs, Topic, &self.name)
        };
        let may_undelete = || {
            ctx.allows(Read, Topic, &topic.name)
                && ctx.may_create_topic(&self.name)
                && self.settings.iter().all(|it| may_configure(&it.key))
        };
        let is_allowed = ctx.allows(Delete, Topic, &topic.name)
            && match operation {
                Some(Undelete) => may_undelete(),
                Some(Swap) => may_undelete() && ctx.allows(Delete, Topic, &self.name),
                Some(Purge | PurgeForSpace) | None => true,
            };
        require(is_allowed, || Self::Response {
            error_code: TOPIC_DENIED,
            error_message: Some(REQUIRED.into()),
            ..Default::default()
        })
    }

    fn audit_lines(&self, ctx: &RequestContext) -> Vec<String> {
        let state = ctx.state();
        let former = state.image.topic_by_id(self.topic_id).map_or("", |it| it.visible_name());
        let target =
            if self.name.is_empty() { String::new() } else { format!(" as {}", self.name) };
        vec![format!("{} {former} (id {}){target}", self.operation, self.topic_id)]
    }
}
