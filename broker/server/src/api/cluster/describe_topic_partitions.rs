//! Handles DescribeTopicPartitions (API key 75): partitions with their eligible leader replicas, in
//! pages (KIP-966).

use std::collections::BTreeSet;

use engine::BrokerId;
use engine::metadata::{Partition, check_topic_name, is_internal};
use wire::acl::{Operation, ResourceType};
use wire::describe_topic_partitions::response::{
    Cursor, DescribeTopicPartitionsResponsePartition as PartitionResult,
    DescribeTopicPartitionsResponseTopic as TopicResult,
};
use wire::{DescribeTopicPartitionsRequest, DescribeTopicPartitionsResponse, ErrorCode, Str};

use super::super::context::RequestContext;
use super::super::error_number;

pub(crate) async fn handle(
    ctx: RequestContext,
    request: DescribeTopicPartitionsRequest,
) -> DescribeTopicPartitionsResponse {
    let state = ctx.state();
    let mut response = DescribeTopicPartitionsResponse { next_cursor: None, ..Default::default() };
    let mut names: BTreeSet<&str> = request.topics.iter().map(|topic| &*topic.name).collect();
    let (first_name, first_index) =
        request.cursor.as_ref().map_or(("", 0), |it| (&*it.topic_name, it.partition_index));
    if first_index < 0
        || (request.cursor.is_some() && !names.is_empty() && !names.contains(first_name))
    {
        response.topics =
            names.iter().map(|name| topic_result(&ctx, name, ErrorCode::InvalidRequest)).collect();
        return response;
    }
    if names.is_empty() {
        names.extend(
            state
                .image
                .visible_topics()
                .map(|topic| &*topic.name)
                .filter(|name| ctx.would_allow(Operation::Describe, ResourceType::Topic, name)),
        );
    }
    let reachable =
        state.image.brokers_for_clients().filter(|(_, it)| ctx.address_of(it).is_some());
    let reachable: BTreeSet<BrokerId> = reachable.map(|(id, _)| id).collect();
    let mut remaining = request
        .response_partition_limit
        .clamp(1, state.settings.broker.max_request_partition_size_limit);
    for name in names.split_off(first_name) {
        if !ctx.allows(Operation::Describe, ResourceType::Topic, name) {
            response.topics.push(topic_result(&ctx, name, ErrorCode::TopicAuthorizationFailed));
            continue;
        }
        let Some(topic) = state.image.topic(name) else {
            let code = check_topic_name(name)
                .map_or(ErrorCode::InvalidTopic, |()| ErrorCode::UnknownTopicOrPartition);
            response.topics.push(topic_result(&ctx, name, code));
            continue;
        };
        let (first, mut partitions) =
            (if name == first_name { first_index } else { 0 }, Vec::new());
        for (partition_index, partition) in
            (0..).zip(&topic.partitions).skip_while(|(index, _)| *index < first)
        {
            if remaining == 0 {
                response.next_cursor = Some(Cursor {
                    topic_name: Str::from(name),
                    partition_index,
                    ..Default::default()
                });
                break;
            }
            remaining -= 1;
            partitions.push(describe(partition_index, partition, &reachable));
        }
        if !partitions.is_empty() || response.next_cursor.is_none() {
            response.topics.push(TopicResult {
                topic_id: topic.id,
                partitions,
                ..topic_result(&ctx, name, ErrorCode::None)
            });
        }
        if response.next_cursor.is_some() {
            break;
        }
    }
    response
}

fn topic_result(ctx: &RequestContext, name: &str, code: ErrorCode) -> TopicResult {
    TopicResult {
        error_code: error_number(code),
        name: Some(Str::from(name)),
        is_internal: is_internal(name),
        topic_authorized_operations: ctx.authorized_operations(
            code != ErrorCode::TopicAuthorizationFailed,
            ResourceType::Topic,
            name,
        ),
        ..Default::default()
    }
}

fn describe(
    partition_index: i32,
    partition: &Partition,
    reachable: &BTreeSet<BrokerId>,
) -> PartitionResult {
    let ids = |brokers: &[BrokerId]| brokers.iter().map(|id| id.0).collect();
    let offline = partition.replicas.iter().filter(|id| !reachable.contains(id));
    PartitionResult {
        partition_index,
        leader_id: partition.leader.filter(|id| reachable.contains(id)).map_or(-1, |id| id.0),
        leader_epoch: partition.leader_epoch.0,
        replica_nodes: ids(&partition.replicas),
        isr_nodes: ids(&partition.isr),
        eligible_leader_replicas: Some(ids(&partition.elr)),
        last_known_elr: Some(ids(&partition.last_known_elr)),
        offline_replicas: offline.map(|id| id.0).collect(),
        ..Default::default()
    }
}
