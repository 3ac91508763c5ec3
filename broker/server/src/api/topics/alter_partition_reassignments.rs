//! Handles AlterPartitionReassignments (API key 45): starts or cancels replica reassignments
//! (KIP-455).

use broker_base::errors::KafkaCode;
use broker_cluster::controller::measure_space;
use engine::BrokerId;
use engine::metadata::{Capacities, Image, ReassignError, Reassignment};
use wire::alter_partition_reassignments::response::{
    ReassignablePartitionResponse, ReassignableTopicResponse,
};
use wire::{AlterPartitionReassignmentsRequest, AlterPartitionReassignmentsResponse};

use super::super::context::RequestContext;
use super::super::{error_message, error_number};
use super::by_topic::by_topic;

pub(crate) async fn handle(
    ctx: RequestContext,
    request: AlterPartitionReassignmentsRequest,
) -> AlterPartitionReassignmentsResponse {
    let reassignments: Vec<Reassignment> = parse(&request);
    let allow_replication_factor_change = request.allow_replication_factor_change;
    let space = match reassignments.iter().any(|it| adds_replica(&ctx.state().image, it)) {
        true => measure_space(ctx.controller(), &ctx.replicas().router).await,
        false => Capacities::default(),
    };
    let pending_results = ctx.controller().control.decide(move |c| {
        c.replication().alter_reassignments_within(
            reassignments,
            allow_replication_factor_change,
            &space,
        )
    });
    let base_response = AlterPartitionReassignmentsResponse {
        allow_replication_factor_change,
        error_message: None,
        ..Default::default()
    };
    match pending_results.await {
        Ok(results) => {
            let topics = by_topic(results).into_iter();
            let responses = topics.map(|(name, partitions)| ReassignableTopicResponse {
                name,
                partitions: partitions.into_iter().map(to_partition_response).collect(),
                ..Default::default()
            });
            AlterPartitionReassignmentsResponse { responses: responses.collect(), ..base_response }
        }
        Err(error) => AlterPartitionReassignmentsResponse {
            error_code: error_number(error.code()),
            error_message: error_message(&error),
            ..base_response
        },
    }
}

/// Whether a reassignment needs space on another broker.
fn adds_replica(image: &Image, reassignment: &Reassignment) -> bool {
    let Reassignment { topic, index, replicas } = reassignment;
    image.topic_or_deleted(topic).and_then(|topic| topic.partition(*index)).is_some_and(
        |partition| {
            replicas.iter().flatten().any(|id| !partition.replicas.contains(&BrokerId(*id)))
        },
    )
}

fn parse(request: &AlterPartitionReassignmentsRequest) -> Vec<Reassignment> {
    let partitions = request.topics.iter().flat_map(|topic| {
        topic.partitions.iter().map(|partition| Reassignment {
            topic: topic.name.to_string(),
            index: partition.partition_index,
            replicas: partition.replicas.clone(),
        })
    });
    partitions.collect()
}

fn to_partition_response(
    (partition_index, result): (i32, Result<(), ReassignError>),
) -> ReassignablePartitionResponse {
    let error = result.err();
    ReassignablePartitionResponse {
        partition_index,
        error_code: error.as_ref().map_or(0, |error| error_number(error.code())),
        error_message: error.as_ref().and_then(error_message),
        ..Default::default()
    }
}
