//! Answers ApiKey 9, OffsetFetch: where groups go on.
//!
//! One group before version 8, many from there on (KIP-709); topics by name, and by id from version 10
//! on. All versions are answered by [`fetch`], group by group, and differ in how it is written down.
//! An offset is stable once its replicas have it: `require_stable` waits for that (KIP-447). With an offset
//! pending in a transaction, it gets `UNSTABLE_OFFSET_COMMIT`.

use std::collections::BTreeSet;
use std::sync::Arc;

use engine::TopicPartition;
use engine::group::{FetchedOffset, OffsetsWanted};
use wire::acl::{Operation::Describe, ResourceType};
use wire::offset_fetch::request::OffsetFetchRequestTopics;
use wire::offset_fetch::response::{
    OffsetFetchResponseGroup, OffsetFetchResponsePartition, OffsetFetchResponsePartitions,
    OffsetFetchResponseTopic, OffsetFetchResponseTopics,
};
use wire::{ErrorCode, OffsetFetchRequest, OffsetFetchResponse, Str, Uuid};

use super::super::context::RequestContext;
use super::super::number;
use super::commit_timeout;
use crate::coordinator::{Unavailable, within};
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
    call: RequestContext,
    request: OffsetFetchRequest,
) -> OffsetFetchResponse {
    if call.version < BATCHED_SINCE {
        return one_group(&call, request).await;
    }
    let mut groups = Vec::new();
    // A group that is named twice is answered once: its offsets may be many times as long as its name.
    let mut seen = BTreeSet::new();
    for group in request.groups {
        if !seen.insert(group.group_id.clone()) {
            continue;
        }
        let member = (group.member_id.unwrap_or_default(), group.member_epoch);
        let fetched = fetch(&call, &group.group_id, member, group.topics, request.require_stable);
        let (topics, error_code) = match fetched.await {
            Ok(topics) => (topics, 0),
            Err(code) => (Vec::new(), number(code)),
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

async fn one_group(call: &RequestContext, request: OffsetFetchRequest) -> OffsetFetchResponse {
    let asked: Option<Vec<OffsetFetchRequestTopics>> = request.topics.map(|topics| {
        let topics = topics.into_iter().map(|topic| OffsetFetchRequestTopics {
            name: topic.name,
            partition_indexes: topic.partition_indexes,
            ..Default::default()
        });
        topics.collect()
    });
    let fetched =
        fetch(call, &request.group_id, (Str::EMPTY, -1), asked.clone(), request.require_stable);
    let (topics, error_code) = match fetched.await {
        Ok(topics) => (topics, 0),
        Err(code) if call.version >= GROUP_ERROR_SINCE => (Vec::new(), number(code)),
        Err(code) => (refuse_each(asked.unwrap_or_default(), code), 0),
    };
    OffsetFetchResponse {
        topics: topics.into_iter().map(before_batches).collect(),
        error_code,
        ..Default::default()
    }
}

/// The topics of the answer, or what is wrong with the group.
async fn fetch(
    call: &RequestContext,
    group: &str,
    (member_id, epoch): (Str, i32),
    mut asked: Option<Vec<OffsetFetchRequestTopics>>,
    require_stable: bool,
) -> Result<Topics, ErrorCode> {
    if !call.allows(Describe, ResourceType::Group, group) {
        return Err(ErrorCode::GroupAuthorizationFailed);
    }
    let state = call.state();
    let is_denied = |topic: &mut OffsetFetchRequestTopics| {
        let name = match call.version {
            ..IDS_SINCE => Some(&*topic.name),
            _ => state.image.topic_by_id(topic.topic_id).map(|it| &*it.name),
        };
        name.is_some_and(|name| !call.allows(Describe, ResourceType::Topic, name))
    };
    let denied = asked.as_mut().map_or_else(Vec::new, |it| it.extract_if(.., is_denied).collect());
    let (wanted, unknown) = match asked {
        None => (OffsetsWanted::All, Vec::new()),
        Some(topics) => {
            let (known, unknown) = by_name(&state, topics, call.version);
            (OffsetsWanted::These(known), unknown)
        }
    };
    let id: Arc<str> = Arc::from(group);
    if require_stable {
        let settled = call.groups().wait_until_stable(&id, &wanted);
        within(&*call.node().world.clock, commit_timeout(call), settled).await.map_err(code)?;
    }
    let fetched = call.groups().read(group, move |groups| {
        groups.check_offset_fetch(&id, &member_id, epoch).map_err(|it| KafkaCode::code(&it))?;
        let unstable = if require_stable { groups.unstable_offsets(&id) } else { BTreeSet::new() };
        Ok::<_, ErrorCode>((groups.fetch_offsets(&id, &wanted), unstable))
    });
    let (fetched, unstable) = fetched.await.map_err(code)??;
    let mut topics = describe(&state, fetched, &unstable, call.version);
    topics.retain(|topic| call.would_allow(Describe, ResourceType::Topic, &topic.name));
    topics.extend(refuse_each(denied, ErrorCode::TopicAuthorizationFailed));
    topics.extend(refuse_each(unknown, ErrorCode::UnknownTopicId));
    Ok(topics)
}

/// As in Kafka: its consumers before 3.9 take `COORDINATOR_NOT_AVAILABLE` for fatal here.
fn code(unavailable: Unavailable) -> ErrorCode {
    match unavailable.code() {
        ErrorCode::CoordinatorNotAvailable => ErrorCode::NotCoordinator,
        other => other,
    }
}

/// Partitions with their topics' ids, so that nobody gets an offset of a topic that was deleted and
/// created again; and the topics whose ids nobody knows.
fn by_name(
    state: &State,
    topics: Vec<OffsetFetchRequestTopics>,
    version: i16,
) -> (Vec<(TopicPartition, Uuid)>, Vec<OffsetFetchRequestTopics>) {
    let mut known = Vec::new();
    let mut unknown = Vec::new();
    for topic in topics {
        let (name, id): (Arc<str>, Uuid) = if version >= IDS_SINCE {
            match state.image.topic_by_id(topic.topic_id) {
                Some(found) => (Arc::clone(&found.name), found.id),
                None => {
                    unknown.push(topic);
                    continue;
                }
            }
        } else {
            let id = state.image.topic(&topic.name).map_or(Uuid::ZERO, |found| found.id);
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
            failed(offset.partition.partition, ErrorCode::UnstableOffsetCommit)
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

fn failed(partition_index: i32, code: ErrorCode) -> OffsetFetchResponsePartitions {
    OffsetFetchResponsePartitions {
        partition_index,
        committed_offset: -1,
        committed_leader_epoch: -1,
        metadata: Some(Str::EMPTY),
        error_code: number(code),
        ..Default::default()
    }
}

fn refuse_each(topics: Vec<OffsetFetchRequestTopics>, code: ErrorCode) -> Topics {
    let refuse = |index| failed(index, code);
    let topics = topics.into_iter().map(|topic| OffsetFetchResponseTopics {
        name: topic.name,
        topic_id: topic.topic_id,
        partitions: topic.partition_indexes.into_iter().map(refuse).collect(),
        ..Default::default()
    });
    topics.collect()
}

/// The same topic as versions before [`BATCHED_SINCE`] have it.
fn before_batches(topic: OffsetFetchResponseTopics) -> OffsetFetchResponseTopic {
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

    use super::{Unavailable, code};

    #[test]
    fn no_consumer_takes_a_slow_coordinator_for_fatal() {
        assert_eq!(code(Unavailable::Slow), ErrorCode::NotCoordinator);
        assert_eq!(code(Unavailable::Loading), ErrorCode::CoordinatorLoadInProgress);
    }
}
