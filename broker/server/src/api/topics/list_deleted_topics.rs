//! Handles ListDeletedTopics (API key 10025): lists the topics that can still be undeleted.

use broker_base::metadata::State;
use engine::metadata::{Resource, Topic};
use wire::acl::{Operation, ResourceType};
use wire::list_deleted_topics::response::ListedDeletedTopic;
use wire::{ListDeletedTopicsRequest, ListDeletedTopicsResponse};

use crate::api::context::RequestContext;

pub(crate) async fn handle(
    ctx: RequestContext,
    request: ListDeletedTopicsRequest,
) -> ListDeletedTopicsResponse {
    let state = ctx.state();
    let mut topics = match request.topic_id.is_zero() {
        true => state.image.deleted_topics().collect(),
        false => Vec::from_iter(state.image.topic_by_id(request.topic_id)),
    };
    topics.retain(|it| ctx.would_allow(Operation::Describe, ResourceType::Topic, &it.name));
    ListDeletedTopicsResponse {
        deleted_topic_retention_ms: state.settings.broker.deleted_topic_retention_ms,
        topics: topics.into_iter().filter_map(|it| describe(&state, it)).collect(),
        ..Default::default()
    }
}

/// Returns `None` for a topic that was never deleted.
fn describe(state: &State, topic: &Topic) -> Option<ListedDeletedTopic> {
    let former = topic.former_names().last()?;
    let config =
        state.settings.topic_lenient(&state.image.config(&Resource::Topic(topic.name.clone())));
    let limit = |value: i64| if config.cleanup_policy.delete { value.max(-1) } else { -1 };
    let deletion = topic.deletion();
    Some(ListedDeletedTopic {
        topic_id: topic.id,
        name: (*former.name).into(),
        current_name: (*topic.name).into(),
        is_undeleted: deletion.is_none(),
        partitions: i32::try_from(topic.partitions.len()).expect("partition counts fit in 32 bits"),
        deleted_at_ms: former.until_ms,
        purge_at_ms: deletion.and_then(|it| it.purge_at_ms).unwrap_or(-1),
        owner: deletion.and_then(|it| it.ownership.as_ref()).map(|it| it.owner.to_string().into()),
        retention_ms: limit(config.retention_ms),
        retention_bytes: limit(config.retention_bytes),
        ..Default::default()
    })
}
