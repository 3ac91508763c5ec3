//! Handles DeleteShareGroupOffsets (API key 92): removes an empty group's state for some topics.

use engine::share::ShareError;
use wire::acl::{Operation, ResourceType};
use wire::delete_share_group_offsets::response::DeleteShareGroupOffsetsResponseTopic as TopicResponse;
use wire::ownership::{Change, ObjectKind};
use wire::{DeleteShareGroupOffsetsRequest, DeleteShareGroupOffsetsResponse, ErrorCode};

use super::into_response_fields;
use crate::api::context::RequestContext;

pub(crate) async fn handle(
    ctx: RequestContext,
    request: DeleteShareGroupOffsetsRequest,
) -> DeleteShareGroupOffsetsResponse {
    let (responses, error_code, error_message) = into_response_fields(delete(&ctx, request).await);
    DeleteShareGroupOffsetsResponse { error_code, error_message, responses, ..Default::default() }
}

async fn delete(
    ctx: &RequestContext,
    request: DeleteShareGroupOffsetsRequest,
) -> Result<Vec<TopicResponse>, ShareError> {
    ctx.check_change(ObjectKind::Group, &request.group_id, Change::RemoveOffsets)
        .map_err(|it| ShareError::new(ErrorCode::PolicyViolation, it.to_string()))?;
    let state = ctx.state();
    let resolve = |name: &str| match ctx.allows(Operation::Read, ResourceType::Topic, name) {
        true => state.image.topic(name).map(|it| it.id).ok_or(ErrorCode::UnknownTopicOrPartition),
        false => Err(ErrorCode::TopicAuthorizationFailed),
    };
    let resolved: Vec<_> = request.topics.iter().map(|it| resolve(&it.topic_name)).collect();
    let ids = resolved.iter().flatten().copied().collect();
    let deleted =
        ctx.groups().share_step(&request.group_id, move |step| step.delete_offsets(&ids)).await?;
    let topics = request.topics.into_iter().zip(resolved).map(|(topic, id)| {
        let (topic_id, error_code, error_message) = into_response_fields(match id {
            Ok(id) if deleted.contains(&id) => Ok(id),
            Ok(_) => Err(ShareError::new(
                ErrorCode::UnknownTopicOrPartition,
                "the group has no offsets for the topic",
            )),
            Err(code) => Err(code.into()),
        });
        TopicResponse {
            topic_name: topic.topic_name,
            topic_id,
            error_code,
            error_message,
            ..Default::default()
        }
    });
    Ok(topics.collect())
}
