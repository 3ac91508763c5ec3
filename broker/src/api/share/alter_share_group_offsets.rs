//! Handles AlterShareGroupOffsets (API key 91): sets start offsets of an empty group, and discards
//! its in-flight state.

use std::collections::BTreeMap;

use engine::share::ShareError;
use wire::acl::{Operation, ResourceType};
use wire::alter_share_group_offsets::response::{
    AlterShareGroupOffsetsResponsePartition as PartitionResponse,
    AlterShareGroupOffsetsResponseTopic as TopicResponse,
};
use wire::ownership::{Change, ObjectKind};
use wire::{AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsResponse, ErrorCode, Uuid};

use super::into_response_fields;
use crate::api::context::RequestContext;

pub(crate) async fn handle(
    ctx: RequestContext,
    request: AlterShareGroupOffsetsRequest,
) -> AlterShareGroupOffsetsResponse {
    if let Err(refusal) =
        ctx.check_change(ObjectKind::Group, &request.group_id, Change::ResetOffsets)
    {
        return AlterShareGroupOffsetsResponse {
            error_code: ErrorCode::PolicyViolation.number(),
            error_message: Some(refusal.to_string().into()),
            ..Default::default()
        };
    }
    let (state, mut offsets, mut responses) = (ctx.state(), BTreeMap::new(), Vec::new());
    for requested in request.topics {
        let is_allowed = ctx.allows(Operation::Read, ResourceType::Topic, &requested.topic_name);
        let topic = state.image.topic(&requested.topic_name).filter(|_| is_allowed);
        let topic_id = topic.map_or(Uuid::ZERO, |it| it.id);
        let partitions = requested.partitions.iter().map(|it| {
            let (_, error_code, error_message) = into_response_fields(
                match topic.and_then(|topic| topic.partition(it.partition_index)) {
                    None if is_allowed => Err(ErrorCode::UnknownTopicOrPartition.into()),
                    None => Err(ErrorCode::TopicAuthorizationFailed.into()),
                    Some(_) if it.start_offset < 0 => {
                        Err(ShareError::invalid("the start offset must not be negative"))
                    }
                    Some(_) => Ok(offsets.insert((topic_id, it.partition_index), it.start_offset)),
                },
            );
            PartitionResponse {
                partition_index: it.partition_index,
                error_code,
                error_message,
                ..Default::default()
            }
        });
        responses.push(TopicResponse {
            partitions: partitions.collect(),
            topic_name: requested.topic_name,
            topic_id,
            ..Default::default()
        });
    }
    let result =
        ctx.groups().share_step(&request.group_id, move |step| step.alter_offsets(&offsets));
    let (responses, error_code, error_message) =
        into_response_fields(result.await.map(|()| responses));
    AlterShareGroupOffsetsResponse { error_code, error_message, responses, ..Default::default() }
}
