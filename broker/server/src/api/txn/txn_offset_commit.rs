//! Handles TxnOffsetCommit (API key 28): stores offsets that take effect when their transaction
//! commits.

use std::sync::Arc;

use broker_base::errors::KafkaCode;
use broker_base::metadata::State;
use broker_coordinators::transactions::Writer;
use engine::ProducerEpoch;
use engine::TopicPartition;
use engine::group::{CommitRequest, GroupError, MemberRef, OffsetToCommit};
use engine::metadata::Topic;
use wire::txn_offset_commit::request::TxnOffsetCommitRequestTopic;
use wire::txn_offset_commit::response::{
    TxnOffsetCommitResponsePartition, TxnOffsetCommitResponseTopic,
};
use wire::{ErrorCode, Str, TxnOffsetCommitRequest, TxnOffsetCommitResponse};

use super::super::context::RequestContext;
use super::super::offsets::commit_timeout;
use super::error_code_for_version;

/// From this version on, the client sends no AddOffsetsToTxn (KIP-890).
const IMPLICIT_ADD_SINCE: i16 = 5;
/// The first version with topic IDs and `GROUP_ID_NOT_FOUND` (KIP-1319).
const IDS_SINCE: i16 = 6;

pub(crate) async fn handle(
    ctx: RequestContext,
    request: TxnOffsetCommitRequest,
) -> TxnOffsetCommitResponse {
    let state = ctx.state();
    let mut offsets = Vec::new();
    for topic in &request.topics {
        offsets.extend(topic.partitions.iter().filter_map(|partition| {
            let metadata =
                find_topic(&state, topic, partition.partition_index, ctx.version).ok()?;
            Some(OffsetToCommit {
                partition: TopicPartition::new(
                    Arc::clone(&metadata.name),
                    partition.partition_index,
                ),
                topic_id: metadata.id,
                offset: partition.committed_offset,
                leader_epoch: partition.committed_leader_epoch,
                metadata: Arc::from(partition.committed_metadata.as_deref().unwrap_or_default()),
            })
        }));
    }
    let count = offsets.len();
    let codes = commit(&ctx, &request, offsets).await;
    let mut codes = codes.unwrap_or_else(|code| vec![code; count]).into_iter();
    let topics = request.topics.iter().map(|topic| {
        let partitions = topic.partitions.iter().map(|partition| {
            let unknown = find_topic(&state, topic, partition.partition_index, ctx.version).err();
            let code = unknown.or_else(|| codes.next()).expect("each offset has a result");
            TxnOffsetCommitResponsePartition {
                partition_index: partition.partition_index,
                error_code: error_code_for_version(&ctx, code.number()),
                ..Default::default()
            }
        });
        TxnOffsetCommitResponseTopic {
            name: topic.name.clone(),
            topic_id: topic.topic_id,
            partitions: partitions.collect(),
            ..Default::default()
        }
    });
    TxnOffsetCommitResponse { topics: topics.collect(), ..Default::default() }
}

fn find_topic<'s>(
    state: &'s State,
    topic: &TxnOffsetCommitRequestTopic,
    index: i32,
    version: i16,
) -> Result<&'s Arc<Topic>, ErrorCode> {
    let metadata = if version >= IDS_SINCE {
        Some(state.image.visible_topic_by_id(topic.topic_id).ok_or(ErrorCode::UnknownTopicId)?)
    } else {
        state.image.topic(&topic.name)
    };
    metadata.filter(|it| it.partition(index).is_some()).ok_or(ErrorCode::UnknownTopicOrPartition)
}

/// Returns a code for each offset, or one for all.
async fn commit(
    ctx: &RequestContext,
    request: &TxnOffsetCommitRequest,
    offsets: Vec<OffsetToCommit>,
) -> Result<Vec<ErrorCode>, ErrorCode> {
    if offsets.is_empty() {
        return Ok(Vec::new());
    }
    let writer = Writer {
        // Copied, so that a waiting write does not keep the frame in memory.
        transactional_id: Str::from(&*request.transactional_id),
        producer: ProducerEpoch { id: request.producer_id, epoch: request.producer_epoch },
        adds_partition: ctx.version >= IMPLICIT_ADD_SINCE,
    };
    let member = MemberRef {
        member_id: Arc::from(&*request.member_id),
        instance_id: request.group_instance_id.as_deref().map(Arc::from),
        generation: request.generation_id_or_member_epoch,
    };
    let commit =
        CommitRequest { group: Arc::from(&*request.group_id), member, retention_ms: None, offsets };
    let timeout = ctx.node().world.clock.sleep(commit_timeout(ctx));
    let reply = tokio::select! {
        biased;
        reply = ctx.shard().admission.commit_offsets(writer, commit) => reply?,
        () = timeout => return Err(ErrorCode::CoordinatorNotAvailable),
    };
    let codes = reply.partitions.iter().map(|(_, error)| match error {
        None => ErrorCode::None,
        Some(GroupError::GroupIdNotFound | GroupError::StaleMemberEpoch)
            if ctx.version < IDS_SINCE =>
        {
            ErrorCode::IllegalGeneration
        }
        Some(error) => KafkaCode::code(error),
    });
    Ok(codes.collect())
}
