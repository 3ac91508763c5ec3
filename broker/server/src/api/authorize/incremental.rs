//! Authorization rules for the consumer group (KIP-848) and streams group (KIP-1071) APIs. For a
//! regex subscription, the coordinator authorizes the matching topics itself.

use wire::acl::Operation::{Describe, Read};
use wire::acl::ResourceType::{Group, Topic};

use super::{AuthorizationResult, GROUP_DENIED, Rule, TOPIC_DENIED, amend, remove_denied, require};
use crate::api::context::RequestContext;

/// The names of all topics in a subtopology.
macro_rules! topics_of {
    ($it:expr) => {{
        let internal = $it.repartition_source_topics.iter().chain(&$it.state_changelog_topics);
        let named = $it.source_topics.iter().chain(&$it.repartition_sink_topics);
        named.chain(internal.map(|topic| &topic.name))
    }};
}

impl Rule for wire::ConsumerGroupHeartbeatRequest {
    fn authorize(&mut self, ctx: &RequestContext) -> AuthorizationResult<Self::Response> {
        let denied = |error_code| Self::Response { error_code, ..Default::default() };
        require(ctx.allows(Read, Group, &self.group_id), || denied(GROUP_DENIED))?;
        let mut topics = self.subscribed_topic_names.iter().flatten();
        require(topics.all(|it| ctx.allows(Describe, Topic, it)), || denied(TOPIC_DENIED))
    }
}

impl Rule for wire::StreamsGroupHeartbeatRequest {
    fn authorize(&mut self, ctx: &RequestContext) -> AuthorizationResult<Self::Response> {
        let denied = |error_code| Self::Response { error_code, ..Default::default() };
        require(ctx.allows(Read, Group, &self.group_id), || denied(GROUP_DENIED))?;
        let mut topics =
            self.topology.iter().flat_map(|it| &it.subtopologies).flat_map(|it| topics_of!(it));
        require(topics.all(|it| ctx.allows(Describe, Topic, it)), || denied(TOPIC_DENIED))
    }
}

/// A group is described only to a client that may also describe all of its topics.
macro_rules! impl_describe_group_rule {
    ($request:ident, $module:ident, |$group:ident| $topics:expr) => {
        impl Rule for wire::$request {
            fn authorize(&mut self, ctx: &RequestContext) -> AuthorizationResult<Self::Response> {
                let failed = |id: &wire::Str, error_code| wire::$module::response::DescribedGroup {
                    group_id: id.clone(),
                    error_code,
                    ..Default::default()
                };
                let denied = remove_denied(&mut self.group_ids, |id| {
                    (!ctx.allows(Describe, Group, id)).then(|| failed(id, GROUP_DENIED))
                });
                amend(move |response: &mut Self::Response, ctx| {
                    for $group in &mut response.groups {
                        if !$topics.all(|it| ctx.allows(Describe, Topic, it)) {
                            *$group = failed(&$group.group_id, TOPIC_DENIED);
                        }
                    }
                    response.groups.extend(denied);
                })
            }
        }
    };
}

impl_describe_group_rule!(ConsumerGroupDescribeRequest, consumer_group_describe, |group| {
    let assignments = group.members.iter().flat_map(|it| [&it.assignment, &it.target_assignment]);
    assignments.flat_map(|it| &it.topic_partitions).map(|it| &it.topic_name)
});

impl_describe_group_rule!(StreamsGroupDescribeRequest, streams_group_describe, |group| {
    group
        .topology
        .iter()
        .flat_map(|it| it.subtopologies.iter().flatten())
        .flat_map(|it| topics_of!(it))
});
