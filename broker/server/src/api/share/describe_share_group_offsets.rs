//! Handles DescribeShareGroupOffsets (API key 90): returns start offsets, and the lag (KIP-1226) if
//! the leader can be reached. With [`Tag::Jobs`], it also counts the jobs by state.

use std::collections::{BTreeMap, BTreeSet};

use broker_base::errors::KafkaCode;
use broker_base::ids::PartitionId;
use engine::Offset;
use engine::group::Position;
use engine::share::ShareError;
use futures_util::future::join_all;
use wire::acl::Operation::Describe;
use wire::acl::ResourceType::{Group, Topic};
use wire::describe_share_group_offsets::request::DescribeShareGroupOffsetsRequestGroup as GroupRequest;
use wire::describe_share_group_offsets::response::{
    DescribeShareGroupOffsetsResponseGroup as GroupResponse,
    DescribeShareGroupOffsetsResponsePartition as PartitionResponse,
    DescribeShareGroupOffsetsResponseTopic as TopicResponse,
};
use wire::list_offsets::request::{ListOffsetsPartition, ListOffsetsTopic};
use wire::{
    DescribeShareGroupOffsetsRequest, DescribeShareGroupOffsetsResponse, ErrorCode,
    ListOffsetsRequest, Str, Tag, Uuid,
};

use super::into_response_fields;
use crate::api::context::RequestContext;

pub(crate) async fn handle(
    ctx: RequestContext,
    request: DescribeShareGroupOffsetsRequest,
) -> DescribeShareGroupOffsetsResponse {
    let (mut groups, mut seen) = (Vec::new(), BTreeSet::new());
    for group in request.groups.into_iter().filter(|it| seen.insert(it.group_id.clone())) {
        let ((topics, pending), error_code, error_message) =
            into_response_fields(describe_with_jobs(&ctx, &group).await);
        groups.push(GroupResponse {
            group_id: group.group_id,
            topics,
            error_code,
            error_message,
            unknown: dead_letter_tagged_fields(pending),
        });
    }
    DescribeShareGroupOffsetsResponse { groups, ..Default::default() }
}

/// Encodes the number of pending dead letters as a tagged field, which is omitted for 0.
fn dead_letter_tagged_fields(pending_dead_letters: u64) -> wire::TaggedFields {
    let mut fields = wire::TaggedFields::default();
    if pending_dead_letters > 0 {
        fields.add(Tag::PendingDeadLetters, pending_dead_letters.to_be_bytes().to_vec().into());
    }
    fields
}

/// Adds the job counts to the result of [`describe`], if the client asks for them.
async fn describe_with_jobs(
    ctx: &RequestContext,
    request: &GroupRequest,
) -> Result<(Vec<TopicResponse>, u64), ShareError> {
    let (mut topics, pending) = describe(ctx, request).await?;
    if request.unknown.has(Tag::Jobs) {
        let mut counted = ctx.shard().share.count_group(&request.group_id).await?;
        for topic in &mut topics {
            for partition in topic.partitions.iter_mut().filter(|it| it.error_code == 0) {
                let id = PartitionId { topic: topic.topic_id, index: partition.partition_index };
                if let Some(counts) = counted.remove(&id).flatten() {
                    let mut content = wire::Writer::new();
                    counts.write(&mut content);
                    partition.unknown.add(Tag::Jobs, content.into_bytes());
                }
            }
        }
    }
    Ok((topics, pending))
}

/// Returns a group's offsets by topic, and the number of records waiting for its dead-letter topic.
/// That number includes topics that the client may not describe.
async fn describe(
    ctx: &RequestContext,
    request: &GroupRequest,
) -> Result<(Vec<TopicResponse>, u64), ShareError> {
    if !ctx.allows(Describe, Group, &request.group_id) {
        return Err(ErrorCode::GroupAuthorizationFailed.into());
    }
    let (state, id) = (ctx.state(), request.group_id.clone());
    // As in Kafka, a missing group has no offsets.
    let positions = ctx.groups().read(&request.group_id, move |groups| {
        let Ok(group) = groups.share_group(&id) else { return Default::default() };
        let pending =
            |it: &Position| group.pending_dead_letters((it.topic_id, it.partition.partition));
        group.positions(&state.image).map(|it| ((id_of(&it), pending(&it)), it)).unzip()
    });
    let (pending, positions): (BTreeMap<PartitionId, u64>, Vec<Position>) =
        positions.await.map_err(|it| it.code())?;
    let by_topic: BTreeMap<&str, &[Position]> = positions
        .chunk_by(|a, b| a.topic_id == b.topic_id)
        .map(|chunk| (&*chunk[0].partition.topic, chunk))
        .collect();
    let requested: Vec<(&str, Vec<i32>)> = match &request.topics {
        Some(topics) => topics.iter().map(|it| (&*it.topic_name, it.partitions.clone())).collect(),
        None => {
            let visible =
                by_topic.iter().filter(|(name, _)| ctx.would_allow(Describe, Topic, name));
            visible.map(|(name, chunk)| (*name, (0..chunk.len() as i32).collect())).collect()
        }
    };
    let ends = if ctx.version >= 1 { end_offsets(ctx, &positions).await } else { BTreeMap::new() };
    let state = ctx.state();
    let topics = requested.into_iter().map(|(name, indexes)| {
        let is_allowed = ctx.allows(Describe, Topic, name);
        let topic = if is_allowed { state.image.topic(name) } else { None };
        let partitions = indexes.into_iter().map(|index| {
            let position =
                topic.and_then(|_| by_topic.get(name)?.get(usize::try_from(index).ok()?));
            let lag = position
                .and_then(|it| Some((ends.get(&id_of(it))? - it.offset - it.completed).max(0)));
            PartitionResponse {
                unknown: dead_letter_tagged_fields(position.map_or(0, |it| pending[&id_of(it)])),
                partition_index: index,
                start_offset: position.map_or(-1, |it| it.offset),
                leader_epoch: topic
                    .and_then(|it| it.partition(index))
                    .map_or(-1, |it| it.leader_epoch.0),
                lag: lag.unwrap_or(-1),
                error_code: if is_allowed {
                    0
                } else {
                    ErrorCode::TopicAuthorizationFailed.number()
                },
                ..Default::default()
            }
        });
        TopicResponse {
            topic_name: Str::from(name),
            topic_id: topic.map_or(Uuid::ZERO, |it| it.id),
            partitions: partitions.collect(),
            ..Default::default()
        }
    });
    Ok((topics.collect(), pending.values().sum()))
}

fn id_of(position: &Position) -> PartitionId {
    PartitionId { topic: position.topic_id, index: position.partition.partition }
}

/// The high watermarks of the partitions that have a start offset.
async fn end_offsets(
    ctx: &RequestContext,
    positions: &[Position],
) -> BTreeMap<PartitionId, Offset> {
    let (state, mut ends) = (ctx.state(), BTreeMap::new());
    let mut by_leader: BTreeMap<_, Vec<&Position>> = BTreeMap::new();
    for position in positions.iter().filter(|it| it.offset >= 0) {
        let partition =
            state.image.partition(&position.partition.topic, position.partition.partition);
        by_leader.entry(partition.and_then(|it| it.leader)).or_default().push(position);
    }
    for id in by_leader.remove(&Some(ctx.node().id)).into_iter().flatten().map(id_of) {
        let end = ctx.shard().on_owner(id, move |shard| {
            let replica = shard.share.led_log(id).ok()?;
            let replica = replica.borrow();
            replica.role().is_watermark_current().then(|| (id, replica.offsets().high_watermark))
        });
        ends.extend(end.await.flatten());
    }
    ends.extend(
        join_all(by_leader.values().map(|positions| fetch_end_offsets(ctx, positions)))
            .await
            .concat(),
    );
    ends
}

async fn fetch_end_offsets(
    ctx: &RequestContext,
    positions: &[&Position],
) -> Vec<(PartitionId, Offset)> {
    let latest = |it: &&Position| ListOffsetsPartition {
        partition_index: it.partition.partition,
        timestamp: -1,
        ..Default::default()
    };
    let topics =
        positions.chunk_by(|a, b| a.topic_id == b.topic_id).map(|chunk| ListOffsetsTopic {
            name: Str::from(&*chunk[0].partition.topic),
            partitions: chunk.iter().map(latest).collect(),
            ..Default::default()
        });
    let request =
        ListOffsetsRequest { replica_id: -1, topics: topics.collect(), ..Default::default() };
    let response =
        ctx.shard().share.send_to_leader(id_of(positions[0]), &request).await.unwrap_or_default();
    let state = ctx.state();
    let topics = response
        .topics
        .iter()
        .filter_map(|it| Some((state.image.topic(&it.name)?.id, &it.partitions)));
    let ends = topics.flat_map(|(topic, partitions)| {
        partitions
            .iter()
            .filter(|it| it.error_code == 0)
            .map(move |it| (PartitionId { topic, index: it.partition_index }, it.offset))
    });
    ends.collect()
}
