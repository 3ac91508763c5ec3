//! Handles AlterShareGroupOffsets (API key 91): sets start offsets of an empty group, and discards
//! its in-flight state. With [`Tag::Initialize`], it sets only those that are missing.

use std::collections::BTreeMap;

use engine::group::InitialStart;
use engine::share::ShareError;
use wire::acl::{Operation, ResourceType};
use wire::alter_share_group_offsets::request::AlterShareGroupOffsetsRequestPartition as PartitionRequest;
use wire::alter_share_group_offsets::response::{
    AlterShareGroupOffsetsResponsePartition as PartitionResponse,
    AlterShareGroupOffsetsResponseTopic as TopicResponse,
};
use wire::ownership::{Change, ObjectKind};
use wire::{AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsResponse, ErrorCode, Tag, Uuid};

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
        let topic = if is_allowed { state.image.topic(&requested.topic_name) } else { None };
        let topic_id = topic.map_or(Uuid::ZERO, |it| it.id);
        let partitions = requested.partitions.iter().map(|it| {
            let (_, error_code, error_message) = into_response_fields(
                match topic.and_then(|topic| topic.partition(it.partition_index)) {
                    None if is_allowed => Err(ErrorCode::UnknownTopicOrPartition.into()),
                    None => Err(ErrorCode::TopicAuthorizationFailed.into()),
                    Some(_) if it.start_offset < 0 => {
                        Err(ShareError::invalid("the start offset must not be negative"))
                    }
                    Some(_) => start_of(it)
                        .map(|start| offsets.insert((topic_id, it.partition_index), start)),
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
    let initializes = request.unknown.has(Tag::Initialize);
    let result = ctx.groups().share_step(&request.group_id, move |step| match initializes {
        true => step.initialize_offsets(offsets),
        false => {
            step.alter_offsets(&offsets.iter().map(|(key, start)| (*key, start.offset)).collect())
        }
    });
    let (responses, error_code, error_message) =
        into_response_fields(result.await.map(|()| responses));
    AlterShareGroupOffsetsResponse { error_code, error_message, responses, ..Default::default() }
}

fn start_of(partition: &PartitionRequest) -> Result<InitialStart, ShareError> {
    let offset = partition.start_offset;
    let log_end = partition.unknown.read(Tag::Initialize, wire::Reader::i64)?;
    Ok(InitialStart { offset, log_end: log_end.unwrap_or(offset) })
}
