//! Handles OffsetDelete (API key 47): deletes the committed offsets of topics that the group no
//! longer subscribes to.

use std::sync::Arc;

use broker_base::errors::KafkaCode;
use engine::TopicPartition;
use engine::group::DeleteOffsetsRequest;
use wire::offset_delete::response::{OffsetDeleteResponsePartition, OffsetDeleteResponseTopic};
use wire::ownership::{Change, ObjectKind};
use wire::{ErrorCode, OffsetDeleteRequest, OffsetDeleteResponse};

use super::super::context::RequestContext;
use super::super::error_number;

pub(crate) async fn handle(
    ctx: RequestContext,
    request: OffsetDeleteRequest,
) -> OffsetDeleteResponse {
    let state = ctx.state();
    let mut partitions = Vec::new();
    let mut is_known = Vec::new();
    for topic in &request.topics {
        let metadata = state.image.topic(&topic.name);
        for partition in &topic.partitions {
            let index = partition.partition_index;
            let existing = metadata.filter(|topic| topic.partition(index).is_some());
            is_known.push(existing.is_some());
            partitions
                .extend(existing.map(|topic| TopicPartition::new(Arc::clone(&topic.name), index)));
        }
    }
    let mut codes = match delete(&ctx, &request, partitions).await {
        Ok(codes) => codes.into_iter(),
        Err(code) => {
            return OffsetDeleteResponse { error_code: error_number(code), ..Default::default() };
        }
    };
    let mut is_known = is_known.into_iter();
    let topics = request.topics.iter().map(|topic| {
        let partitions = topic.partitions.iter().map(|partition| {
            let code = match is_known.next() {
                Some(true) => codes.next().unwrap_or(ErrorCode::UnknownServerError),
                Some(false) | None => ErrorCode::UnknownTopicOrPartition,
            };
            OffsetDeleteResponsePartition {
                partition_index: partition.partition_index,
                error_code: error_number(code),
                ..Default::default()
            }
        });
        let partitions = partitions.collect();
        OffsetDeleteResponseTopic { name: topic.name.clone(), partitions, ..Default::default() }
    });
    OffsetDeleteResponse { topics: topics.collect(), ..Default::default() }
}

/// Deletes the offsets. Returns a code for each partition, in order, or a group-level error. The
/// coordinator is called even without partitions, because the group may not exist.
async fn delete(
    ctx: &RequestContext,
    request: &OffsetDeleteRequest,
    partitions: Vec<TopicPartition>,
) -> Result<Vec<ErrorCode>, ErrorCode> {
    if request.group_id.is_empty() {
        return Err(ErrorCode::InvalidGroupId);
    }
    ctx.check_change(ObjectKind::Group, &request.group_id, Change::RemoveOffsets)
        .map_err(|it| it.code())?;
    let group = Arc::from(&*request.group_id);
    let delete = DeleteOffsetsRequest { group, partitions };
    match ctx.groups().request(&request.group_id, delete).await {
        Ok(Ok(deleted)) => {
            let codes = deleted
                .partitions
                .iter()
                .map(|(_, error)| error.as_ref().map_or(ErrorCode::None, KafkaCode::code));
            Ok(codes.collect())
        }
        Ok(Err(error)) => Err(KafkaCode::code(&error)),
        Err(unavailable) => Err(unavailable.code()),
    }
}
