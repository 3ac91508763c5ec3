//! Handles OffsetCommit (API key 8). It checks only that the partitions exist; [`engine::group`]
//! decides whether the member may commit.

use std::sync::Arc;

use broker_base::errors::KafkaCode;
use broker_base::metadata::State;
use broker_coordinators::coordinator::with_timeout;
use engine::TopicPartition;
use engine::group::{CommitReply, CommitRequest, GroupError, MemberRef, OffsetToCommit};
use engine::metadata::Topic;
use wire::offset_commit::request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use wire::offset_commit::response::{OffsetCommitResponsePartition, OffsetCommitResponseTopic};
use wire::{ErrorCode, OffsetCommitRequest, OffsetCommitResponse};

use super::super::context::{RequestContext, topic_by_name_or_id};
use super::super::error_number;
use super::commit_timeout;

/// The first version that identifies topics by ID.
const IDS_SINCE: i16 = 10;
/// The first version with `GROUP_ID_NOT_FOUND`. Earlier versions get `ILLEGAL_GENERATION`.
const GROUP_NOT_FOUND_SINCE: i16 = 9;

pub(crate) async fn handle(
    ctx: RequestContext,
    request: OffsetCommitRequest,
) -> OffsetCommitResponse {
    let state = ctx.state();
    let mut offsets = Vec::new();
    let mut rejections = Vec::new();
    for topic in &request.topics {
        let metadata = find_topic(&state, topic, ctx.version);
        for partition in &topic.partitions {
            let checked = metadata.and_then(|metadata| {
                let index = partition.partition_index;
                metadata
                    .partition(index)
                    .map(|_| metadata)
                    .ok_or(ErrorCode::UnknownTopicOrPartition)
            });
            rejections.push(
                checked.map(|metadata| offsets.push(to_offset_commit(metadata, partition))).err(),
            );
        }
    }
    let result =
        if offsets.is_empty() { Ok(Vec::new()) } else { commit(&ctx, &request, offsets).await };
    let mut codes = match result {
        Ok(codes) => codes.into_iter(),
        Err(code) => vec![code; rejections.len()].into_iter(),
    };
    let mut rejections = rejections.into_iter();
    let topics = request.topics.iter().map(|topic| {
        let partitions = topic.partitions.iter().map(|partition| {
            let code = rejections.next().flatten().or_else(|| codes.next());
            OffsetCommitResponsePartition {
                partition_index: partition.partition_index,
                error_code: error_number(code.unwrap_or(ErrorCode::UnknownServerError)),
                ..Default::default()
            }
        });
        OffsetCommitResponseTopic {
            name: topic.name.clone(),
            topic_id: topic.topic_id,
            partitions: partitions.collect(),
            ..Default::default()
        }
    });
    OffsetCommitResponse { topics: topics.collect(), ..Default::default() }
}

fn find_topic<'s>(
    state: &'s State,
    topic: &OffsetCommitRequestTopic,
    version: i16,
) -> Result<&'s Arc<Topic>, ErrorCode> {
    if version >= IDS_SINCE {
        state.image.visible_topic_by_id(topic.topic_id).ok_or(ErrorCode::UnknownTopicId)
    } else {
        topic_by_name_or_id(state, &topic.name, topic.topic_id)
            .ok_or(ErrorCode::UnknownTopicOrPartition)
    }
}

fn to_offset_commit(topic: &Topic, requested: &OffsetCommitRequestPartition) -> OffsetToCommit {
    OffsetToCommit {
        partition: TopicPartition::new(Arc::clone(&topic.name), requested.partition_index),
        topic_id: topic.id,
        offset: requested.committed_offset,
        leader_epoch: requested.committed_leader_epoch,
        metadata: Arc::from(requested.committed_metadata.as_deref().unwrap_or_default()),
    }
}

/// Commits the offsets. Returns a code for each, in order, or one error for all.
async fn commit(
    ctx: &RequestContext,
    request: &OffsetCommitRequest,
    offsets: Vec<OffsetToCommit>,
) -> Result<Vec<ErrorCode>, ErrorCode> {
    let commit = CommitRequest {
        group: Arc::from(&*request.group_id),
        member: MemberRef {
            member_id: Arc::from(&*request.member_id),
            instance_id: request.group_instance_id.as_deref().map(Arc::from),
            generation: request.generation_id_or_member_epoch,
        },
        retention_ms: (request.retention_time_ms != -1).then_some(request.retention_time_ms),
        offsets,
    };
    let reply = ctx.groups().request(&request.group_id, commit);
    match with_timeout(&*ctx.node().world.clock, commit_timeout(ctx), reply).await {
        Ok(CommitReply { partitions }) => {
            Ok(partitions.into_iter().map(|(_, error)| error_code(error, ctx.version)).collect())
        }
        Err(unavailable) => Err(unavailable.code()),
    }
}

fn error_code(error: Option<GroupError>, version: i16) -> ErrorCode {
    match error {
        None => ErrorCode::None,
        Some(GroupError::GroupIdNotFound) if version < GROUP_NOT_FOUND_SINCE => {
            ErrorCode::IllegalGeneration
        }
        Some(error) => KafkaCode::code(&error),
    }
}

#[cfg(test)]
mod tests {
    use engine::group::GroupError;
    use wire::ErrorCode;

    use super::error_code;

    #[test]
    fn unknown_group_is_illegal_generation_before_version_9() {
        let error = Some(GroupError::GroupIdNotFound);
        assert_eq!(error_code(error, 8), ErrorCode::IllegalGeneration);
        assert_eq!(error_code(error, 9), ErrorCode::GroupIdNotFound);
        assert_eq!(error_code(None, 2), ErrorCode::None);
    }
}
