//! Authorization rules for the share group APIs.

use wire::acl::Operation::{Delete, Describe, Read};
use wire::acl::ResourceType::{Group, Topic};

use super::{AuthorizationResult, GROUP_DENIED, Rule, TOPIC_DENIED, map_to_vec, require};
use crate::api::context::RequestContext;

impl Rule for wire::ShareGroupHeartbeatRequest {
    fn authorize(&mut self, ctx: &RequestContext) -> AuthorizationResult<Self::Response> {
        let denied = |error_code| Self::Response { error_code, ..Default::default() };
        require(ctx.allows(Read, Group, &self.group_id), || denied(GROUP_DENIED))?;
        let mut topics = self.subscribed_topic_names.iter().flatten();
        require(topics.all(|name| ctx.allows(Describe, Topic, name)), || denied(TOPIC_DENIED))
    }
}

/// Implements the rule for the APIs that change share group offsets. Their handlers also require
/// Read on each topic.
macro_rules! impl_share_offsets_rule {
    ($($request:ident: $operation:ident),*) => {$(
        impl Rule for wire::$request {
            fn authorize(&mut self, ctx: &RequestContext) -> AuthorizationResult<Self::Response> {
                require(ctx.allows($operation, Group, &self.group_id), || Self::Response {
                    error_code: GROUP_DENIED,
                    ..Default::default()
                })
            }

            fn changes(&self) -> Vec<String> {
                map_to_vec(&self.topics, |it| format!("group {}, topic {}", self.group_id, it.topic_name))
            }
        }
    )*};
}

impl_share_offsets_rule!(AlterShareGroupOffsetsRequest: Read, DeleteShareGroupOffsetsRequest: Delete);
