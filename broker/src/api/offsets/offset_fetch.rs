//! Answers ApiKey 9, OffsetFetch: where groups go on.
//!
//! One group before version 8, many from there on (KIP-709); topics by name, and by id from version 10
//! on. All versions are answered by [`fetch`], group by group, and differ in how it is written down.
//! An offset is stable once its replicas have it: `require_stable` waits for that (KIP-447). With an offset
//! pending in a transaction, it gets `UNSTABLE_OFFSET_COMMIT`.

use std::collections::BTreeSet;
use std::sync::Arc;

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
use crate::coordinator::{Unavailable, with_timeout};
use crate::errors::KafkaCode;
use crate::metadata::State;

/// An error of the whole group has a place of its own, from here on.
const GROUP_ERROR_SINCE: i16 = 2;
/// Many groups in one request, from here on.
const BATCHED_SINCE: i16 = 8;
/// Topics are named by their ids, from here on.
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
    // A group that is named twice is answered once: its offsets may be many times as long as its name.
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

/// The topics of the answer, or what is wrong with the group.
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
            _ => state.image.topic_by_id(topic.topic_id).map(|it| &*it.name),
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

/// As in Kafka: its consumers before 3.9 take `COORDINATOR_NOT_AVAILABLE` for fatal here.
fn unavailable_code(unavailable: Unavailable) -> ErrorCode {
    match unavailable.code() {
        ErrorCode::CoordinatorNotAvailable => ErrorCode::NotCoordinator,
        other => other,
    }
}

/// Partitions with their topics' ids, so that nobody gets an offset of a topic that was deleted and
/// created again; and the topics whose ids nobody knows.
fn resolve_topics(
    state: &State,
    topics: Vec<OffsetFetchRequestTopics>,
    version: i16,
) -> (Vec<(TopicPartition, Uuid)>, Vec<OffsetFetchRequestTopics>) {
    let mut known = Vec::new();
    let mut unknown = Vec::new();
    for topic in topics {
        let (name, id): (Arc<str>, Uuid) = if version >= IDS_SINCE {
            match state.image.topic_by_id(topic.topic_id) {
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

/// Gathers what was found by topic, which follow each other.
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
            // It was deleted meanwhile: there is no way to name it.
            continue;
        }
        if !topic_id.is_zero() && !offset.topic_id.is_zero() && topic_id != offset.topic_id {
            // Of a topic that was deleted and created again.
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

/// The same topic as versions before [`BATCHED_SINCE`] have it.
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
