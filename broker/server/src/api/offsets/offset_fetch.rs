//! Handles OffsetFetch (API key 9): returns the committed offsets of groups.
//!
//! A request has one group before version 8, and several from then on (KIP-709). Topics are
//! identified by ID from version 10. [`fetch`] serves all versions, which differ only in encoding.
//! An offset is stable once it is replicated, and `require_stable` waits for that (KIP-447). Such a
//! request gets `UNSTABLE_OFFSET_COMMIT` for an offset that is pending in a transaction.

use std::collections::BTreeSet;
use std::sync::Arc;

use broker_base::errors::KafkaCode;
use broker_base::metadata::State;
use broker_coordinators::coordinator::{Unavailable, with_timeout};
use engine::TopicPartition;
use engine::group::{FetchedOffset, OffsetSelection};
use wire::acl::{Operation::Describe, ResourceType};
use wire::offset_fetch::request::OffsetFetchRequestTopics;
use wire::offset_fetch::response::{
    OffsetFetchResponseGroup, OffsetFetchResponsePartition, OffsetFetchResponsePartitions,
    OffsetFetchResponseTopic, OffsetFetchResponseTopics,
};
use wire::{ErrorCode, OffsetFetchRequest, OffsetFetchResponse, Str, Uuid};

use super::super::context::RequestContext;
use super::super::error_number;
use super::commit_timeout;

/// The first version with a group-level error code.
const GROUP_ERROR_SINCE: i16 = 2;
/// The first version with several groups in one request.
const BATCHED_SINCE: i16 = 8;
/// The first version that identifies topics by ID.
const IDS_SINCE: i16 = 10;

type Topics = Vec<OffsetFetchResponseTopics>;

pub(crate) async fn handle(
    ctx: RequestContext,
    request: OffsetFetchRequest,
) -> OffsetFetchResponse {
    if ctx.version < BATCHED_SINCE {
        return fetch_single_group(&ctx, request).await;
    }
    let mut groups = Vec::new();
    // A group that is listed twice gets one result, because its offsets can be far larger than its
    // name.
    let mut seen = BTreeSet::new();
    for group in request.groups {
        if !seen.insert(group.group_id.clone()) {
            continue;
        }
        let member = (group.member_id.unwrap_or_default(), group.member_epoch);
        let fetched = fetch(&ctx, &group.group_id, member, group.topics, request.require_stable);
        let (topics, error_code) = match fetched.await {
            Ok(topics) => (topics, 0),
            Err(code) => (Vec::new(), error_number(code)),
        };
        let group_id = group.group_id;
        groups.push(OffsetFetchResponseGroup {
            group_id,
            topics,
            error_code,
            ..Default::default()
        });
    }
    OffsetFetchResponse { groups, ..Default::default() }
}

async fn fetch_single_group(
    ctx: &RequestContext,
    request: OffsetFetchRequest,
) -> OffsetFetchResponse {
    let requested: Option<Vec<OffsetFetchRequestTopics>> = request.topics.map(|topics| {
        let topics = topics.into_iter().map(|topic| OffsetFetchRequestTopics {
            name: topic.name,
            partition_indexes: topic.partition_indexes,
            ..Default::default()
        });
        topics.collect()
    });
    let fetched =
        fetch(ctx, &request.group_id, (Str::EMPTY, -1), requested.clone(), request.require_stable);
    let (topics, error_code) = match fetched.await {
        Ok(topics) => (topics, 0),
        Err(code) if ctx.version >= GROUP_ERROR_SINCE => (Vec::new(), error_number(code)),
        Err(code) => (error_topics(requested.unwrap_or_default(), code), 0),
    };
    OffsetFetchResponse {
        topics: topics.into_iter().map(to_single_group_topic).collect(),
        error_code,
        ..Default::default()
    }
}

/// Returns one group's offsets by topic, or a group-level error.
async fn fetch(
    ctx: &RequestContext,
    group: &str,
    (member_id, epoch): (Str, i32),
    mut requested: Option<Vec<OffsetFetchRequestTopics>>,
    require_stable: bool,
) -> Result<Topics, ErrorCode> {
    if !ctx.allows(Describe, ResourceType::Group, group) {
        return Err(ErrorCode::GroupAuthorizationFailed);
    }
    let state = ctx.state();
    let is_denied = |topic: &mut OffsetFetchRequestTopics| {
        let name = match ctx.version {
            ..IDS_SINCE => Some(&*topic.name),
            _ => state.image.visible_topic_by_id(topic.topic_id).map(|it| &*it.name),
        };
        name.is_some_and(|name| !ctx.allows(Describe, ResourceType::Topic, name))
    };
    let denied =
        requested.as_mut().map_or_else(Vec::new, |it| it.extract_if(.., is_denied).collect());
    let (selection, unknown) = match requested {
        None => (OffsetSelection::All, Vec::new()),
        Some(topics) => {
            let (known, unknown) = resolve_topics(&state, topics, ctx.version);
            (OffsetSelection::Partitions(known), unknown)
        }
    };
    let id: Arc<str> = Arc::from(group);
    if require_stable {
        let stable = ctx.groups().wait_until_stable(&id, &selection);
        with_timeout(&*ctx.node().world.clock, commit_timeout(ctx), stable)
            .await
            .map_err(unavailable_code)?;
    }
    let fetched = ctx.groups().read(group, move |groups| {
        groups.check_offset_fetch(&id, &member_id, epoch).map_err(|it| KafkaCode::code(&it))?;
        let unstable = if require_stable { groups.unstable_offsets(&id) } else { BTreeSet::new() };
        Ok::<_, ErrorCode>((groups.fetch_offsets(&id, &selection), unstable))
    });
    let (fetched, unstable) = fetched.await.map_err(unavailable_code)??;
    let mut topics = describe(&state, fetched, &unstable, ctx.version);
    topics.retain(|topic| ctx.would_allow(Describe, ResourceType::Topic, &topic.name));
    topics.extend(error_topics(denied, ErrorCode::TopicAuthorizationFailed));
    topics.extend(error_topics(unknown, ErrorCode::UnknownTopicId));
    Ok(topics)
}

/// Maps an unavailable coordinator to an error code. As in Kafka, `COORDINATOR_NOT_AVAILABLE` is
/// avoided, because consumers before 3.9 treat it as fatal here.
fn unavailable_code(unavailable: Unavailable) -> ErrorCode {
    match unavailable.code() {
        ErrorCode::CoordinatorNotAvailable => ErrorCode::NotCoordinator,
        other => other,
    }
}

/// Returns the requested partitions with their topic IDs, so that a recreated topic does not
/// inherit offsets. Also returns the topics whose IDs are unknown.
fn resolve_topics(
    state: &State,
    topics: Vec<OffsetFetchRequestTopics>,
    version: i16,
) -> (Vec<(TopicPartition, Uuid)>, Vec<OffsetFetchRequestTopics>) {
    let mut known = Vec::new();
    let mut unknown = Vec::new();
    for topic in topics {
        let (name, id): (Arc<str>, Uuid) = if version >= IDS_SINCE {
            match state.image.visible_topic_by_id(topic.topic_id) {
                Some(metadata) => (Arc::clone(&metadata.name), metadata.id),
                None => {
                    unknown.push(topic);
                    continue;
                }
            }
        } else {
            let id = state.image.topic(&topic.name).map_or(Uuid::ZERO, |metadata| metadata.id);
            (Arc::from(&*topic.name), id)
        };
        let partitions = topic.partition_indexes.iter();
        known.extend(partitions.map(|index| (TopicPartition::new(Arc::clone(&name), *index), id)));
    }
    (known, unknown)
}

/// Groups the fetched offsets by topic. The offsets of one topic are consecutive.
fn describe(
    state: &State,
    fetched: Vec<FetchedOffset>,
    unstable: &BTreeSet<TopicPartition>,
    version: i16,
) -> Topics {
    let mut topics: Topics = Vec::new();
    for offset in fetched {
        let name = &*offset.partition.topic;
        let topic_id = state.image.topic(name).map_or(Uuid::ZERO, |topic| topic.id);
        if version >= IDS_SINCE && topic_id.is_zero() {
            // The topic has been deleted, so there is no ID to report it under.
            continue;
        }
        if !topic_id.is_zero() && !offset.topic_id.is_zero() && topic_id != offset.topic_id {
            // The offset belongs to a deleted topic with the same name.
            continue;
        }
        let partition = if unstable.contains(&offset.partition) {
            partition_error(offset.partition.partition, ErrorCode::UnstableOffsetCommit)
        } else {
            OffsetFetchResponsePartitions {
                partition_index: offset.partition.partition,
                committed_offset: offset.offset,
                committed_leader_epoch: offset.leader_epoch,
                metadata: Some(Str::from(&*offset.metadata)),
                ..Default::default()
            }
        };
        match topics.last_mut() {
            Some(topic) if topic.name == *name => topic.partitions.push(partition),
            _ => topics.push(OffsetFetchResponseTopics {
                name: Str::from(name),
                topic_id,
                partitions: vec![partition],
                ..Default::default()
            }),
        }
    }
    topics
}

fn partition_error(partition_index: i32, code: ErrorCode) -> OffsetFetchResponsePartitions {
    OffsetFetchResponsePartitions {
        partition_index,
        committed_offset: -1,
        committed_leader_epoch: -1,
        metadata: Some(Str::EMPTY),
        error_code: error_number(code),
        ..Default::default()
    }
}

fn error_topics(topics: Vec<OffsetFetchRequestTopics>, code: ErrorCode) -> Topics {
    let to_error = |index| partition_error(index, code);
    let topics = topics.into_iter().map(|topic| OffsetFetchResponseTopics {
        name: topic.name,
        topic_id: topic.topic_id,
        partitions: topic.partition_indexes.into_iter().map(to_error).collect(),
        ..Default::default()
    });
    topics.collect()
}

/// Converts a topic to the response format of versions before [`BATCHED_SINCE`].
fn to_single_group_topic(topic: OffsetFetchResponseTopics) -> OffsetFetchResponseTopic {
    let partitions = topic.partitions.into_iter().map(|partition| OffsetFetchResponsePartition {
        partition_index: partition.partition_index,
        committed_offset: partition.committed_offset,
        committed_leader_epoch: partition.committed_leader_epoch,
        metadata: partition.metadata,
        error_code: partition.error_code,
        ..Default::default()
    });
    OffsetFetchResponseTopic {
        name: topic.name,
        partitions: partitions.collect(),
        ..Default::default()
    }
}

#[cfg(test)]
mod tests {
    use wire::ErrorCode;

    use super::{Unavailable, unavailable_code};

    #[test]
    fn slow_coordinator_maps_to_a_retriable_error() {
        assert_eq!(unavailable_code(Unavailable::TimedOut), ErrorCode::NotCoordinator);
        assert_eq!(unavailable_code(Unavailable::Loading), ErrorCode::CoordinatorLoadInProgress);
    }
}
