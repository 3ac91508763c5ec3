//! Handles DeleteTopics (API key 20): deletes topics by name or, from version 6, by ID (KIP-516).

use std::time::Duration;

use broker_base::errors::KafkaCode;
use engine::TopicId;
use engine::metadata::{DeletedTopic, TopicRef};
use wire::delete_topics::request::DeleteTopicState;
use wire::delete_topics::response::DeletableTopicResult;
use wire::{DeleteTopicsRequest, DeleteTopicsResponse, ErrorCode, Str};

use super::super::context::RequestContext;
use super::super::{error_message, error_number};

/// The first version that accepts topic IDs.
const IDS_SINCE: i16 = 6;
/// How long the response waits for the deleted topics' directories to be released. Large ones take
/// minutes, and a client that times out would retry and get an unknown topic error.
const RELEASE_TIME_MAX: Duration = Duration::from_secs(1);

pub(crate) async fn handle(
    ctx: RequestContext,
    request: DeleteTopicsRequest,
) -> DeleteTopicsResponse {
    let requested: Vec<DeleteTopicState> = if ctx.version >= IDS_SINCE {
        request.topics
    } else {
        let names = request.topic_names.into_iter();
        names.map(|name| DeleteTopicState { name: Some(name), ..Default::default() }).collect()
    };
    let mut refs = Vec::with_capacity(requested.len());
    let mut responses = Vec::with_capacity(requested.len());
    for topic in &requested {
        match parse(topic) {
            Ok(topic) => refs.push(topic),
            Err(reason) => responses.push(error_result(topic, ErrorCode::InvalidRequest, reason)),
        }
    }
    let actor = ctx.actor();
    let now_ms = ctx.now().wall_ms;
    match ctx
        .controller()
        .control
        .decide(move |c| c.acting_for(&actor).topic_deletion().delete_topics(refs, now_ms))
        .await
    {
        Ok(deleted) => {
            let succeeded: Vec<_> = deleted.iter().filter(|topic| topic.result.is_ok()).collect();
            let (client, client_id) = (ctx.context.peer.ip(), ctx.client_id.as_deref());
            for topic in &succeeded {
                tracing::info!(topic = topic.name.as_deref(), %client, client_id, "deleted a topic");
            }
            let mut ids: Vec<TopicId> = succeeded.iter().map(|topic| topic.id).collect();
            // A deleted topic keeps its directories until it is purged.
            ids.retain(|id| ctx.state().image.topic_by_id(*id).is_none());
            let requested = Duration::from_millis(u64::try_from(request.timeout_ms).unwrap_or(0));
            // Wait, so that a client can recreate the topic immediately.
            ctx.logs().wait_for_dirs_released(&ids, requested.min(RELEASE_TIME_MAX)).await;
            responses.extend(deleted.into_iter().map(describe));
        }
        Err(error) => {
            let valid = requested.iter().filter(|topic| parse(topic).is_ok());
            responses
                .extend(valid.map(|topic| error_result(topic, error.code(), &error.to_string())));
        }
    }
    DeleteTopicsResponse { responses, ..Default::default() }
}

fn parse(topic: &DeleteTopicState) -> Result<TopicRef, &'static str> {
    match (&topic.name, topic.topic_id.is_zero()) {
        (Some(name), true) => Ok(TopicRef::Name(name.to_string())),
        (None, false) => Ok(TopicRef::Id(topic.topic_id)),
        (Some(_), false) => Err("specify a topic name or a topic id, not both"),
        (None, true) => Err("a topic name or a topic id is required"),
    }
}

fn error_result(topic: &DeleteTopicState, code: ErrorCode, reason: &str) -> DeletableTopicResult {
    DeletableTopicResult {
        name: topic.name.clone(),
        topic_id: topic.topic_id,
        error_code: error_number(code),
        error_message: Some(Str::from(reason)),
        ..Default::default()
    }
}

fn describe(deleted: DeletedTopic) -> DeletableTopicResult {
    let DeletedTopic { name, id, result } = deleted;
    let name = name.as_deref().map(Str::from);
    match result {
        Ok(()) => {
            DeletableTopicResult { name, topic_id: id, error_message: None, ..Default::default() }
        }
        Err(error) => DeletableTopicResult {
            name,
            topic_id: id,
            error_code: error_number(error.code()),
            error_message: error_message(&error),
            ..Default::default()
        },
    }
}

#[cfg(test)]
mod tests {
    use wire::delete_topics::request::DeleteTopicState;
    use wire::{Str, Uuid};

    use super::parse;

    #[test]
    fn topic_needs_either_a_name_or_an_id() {
        let topic = |name: Option<&'static str>, id| DeleteTopicState {
            name: name.map(Str::from_static),
            topic_id: Uuid([id; 16]),
            ..Default::default()
        };
        assert!(parse(&topic(Some("a"), 0)).is_ok());
        assert!(parse(&topic(None, 1)).is_ok());
        assert!(parse(&topic(Some("a"), 1)).is_err());
        assert!(parse(&topic(None, 0)).is_err());
    }
}
