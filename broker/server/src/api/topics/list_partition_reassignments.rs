//! Handles ListPartitionReassignments (API key 46): lists the reassignments in progress.

use broker_base::errors::KafkaCode;
use engine::BrokerId;
use engine::metadata::{Decision, Image, Partition};
use wire::list_partition_reassignments::request::ListPartitionReassignmentsTopics;
use wire::list_partition_reassignments::response::{
    OngoingPartitionReassignment, OngoingTopicReassignment,
};
use wire::{ListPartitionReassignmentsRequest, ListPartitionReassignmentsResponse};

use super::super::context::RequestContext;
use super::super::{error_message, error_number};
use super::by_topic::by_topic;

pub(crate) async fn handle(
    ctx: RequestContext,
    request: ListPartitionReassignmentsRequest,
) -> ListPartitionReassignmentsResponse {
    let empty = ListPartitionReassignmentsResponse { error_message: None, ..Default::default() };
    // Use the event queue, so that reassignments that were requested earlier are included.
    let decision = ctx.controller().control.decide(move |controller| {
        let reply = list(controller.image, request.topics.as_deref());
        Decision { records: Vec::new(), reply }
    });
    match decision.await {
        Ok(topics) => ListPartitionReassignmentsResponse { topics, ..empty },
        Err(error) => ListPartitionReassignmentsResponse {
            error_code: error_number(error.code()),
            error_message: error_message(&error),
            ..empty
        },
    }
}

/// Returns the reassignments of the `requested` partitions, or of all partitions.
fn list(
    image: &Image,
    requested: Option<&[ListPartitionReassignmentsTopics]>,
) -> Vec<OngoingTopicReassignment> {
    let is_requested = |name: &str, index: i32| {
        requested.is_none_or(|topics| {
            topics
                .iter()
                .any(|topic| topic.name == name && topic.partition_indexes.contains(&index))
        })
    };
    let ongoing = image
        .reassignments()
        .filter(|(topic, index, _)| !topic.is_deleted() && is_requested(&topic.name, *index));
    let ongoing = ongoing.map(|(topic, index, partition)| {
        ((topic.name.to_string(), index), describe(index, partition))
    });
    let topics = by_topic(ongoing).into_iter().map(|(name, partitions)| OngoingTopicReassignment {
        name,
        partitions: partitions.into_iter().map(|(_, partition)| partition).collect(),
        ..Default::default()
    });
    topics.collect()
}

fn describe(partition_index: i32, partition: &Partition) -> OngoingPartitionReassignment {
    let numbers = |ids: &[BrokerId]| ids.iter().map(|id| id.0).collect();
    OngoingPartitionReassignment {
        partition_index,
        replicas: numbers(&partition.replicas),
        adding_replicas: numbers(&partition.adding),
        removing_replicas: numbers(&partition.removing),
        ..Default::default()
    }
}
