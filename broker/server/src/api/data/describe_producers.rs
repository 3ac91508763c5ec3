//! Handles DescribeProducers (API key 61): the idempotent producers that a replica knows (KIP-664).

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use broker_base::errors::KafkaCode;
use broker_base::ids::PartitionId;
use broker_replicas::replica_manager::ReplicaManager;
use wire::describe_producers::response::{PartitionResponse, ProducerState, TopicResponse};
use wire::{DescribeProducersRequest, DescribeProducersResponse, ErrorCode, Str, Uuid};

use super::super::context::RequestContext;
use super::super::error_number;
use super::fan_out::run_on_owners;

pub(crate) async fn handle(
    ctx: RequestContext,
    request: DescribeProducersRequest,
) -> DescribeProducersResponse {
    // A partition that is named repeatedly is described once, which bounds the response.
    let mut requested: BTreeMap<Str, BTreeSet<i32>> = BTreeMap::new();
    for topic in request.topics {
        requested.entry(topic.name).or_default().extend(topic.partition_indexes);
    }
    let (state, mut topics) = (ctx.state(), Vec::new());
    for (name, indexes) in requested {
        let topic = state.image.topic(&name).map_or(Uuid::ZERO, |topic| topic.id);
        let queries = indexes.iter().map(|&index| (PartitionId { topic, index }, ())).collect();
        let results =
            run_on_owners(&ctx, queries, |replicas, id, ()| producers(replicas, id)).await;
        let partitions = indexes.into_iter().zip(results).map(|(partition_index, result)| {
            let (error_code, active_producers) =
                match result.unwrap_or(Err(ErrorCode::NotLeaderOrFollower)) {
                    Ok(producers) => (0, producers),
                    Err(code) => (error_number(code), Vec::new()),
                };
            PartitionResponse {
                partition_index,
                error_code,
                active_producers,
                ..Default::default()
            }
        });
        topics.push(TopicResponse { name, partitions: partitions.collect(), ..Default::default() });
    }
    DescribeProducersResponse { topics, ..Default::default() }
}

fn producers(
    replicas: &Rc<ReplicaManager>,
    id: PartitionId,
) -> Result<Vec<ProducerState>, ErrorCode> {
    let partition = replicas.partition(id).map_err(|missing| missing.code())?;
    let partition = partition.borrow();
    let states = partition.log().producers().iter().filter_map(|(producer_id, producer)| {
        // A transaction marker that bumps the epoch clears the producer's batches, so fall back to
        // the time at which the producer was last seen.
        let marker_ms = (producer.coordinator_epoch >= 0).then_some(producer.last_seen_ms);
        Some(ProducerState {
            producer_id,
            producer_epoch: producer.epoch.into(),
            last_sequence: producer.last_sequence(),
            last_timestamp: producer.batches().last().map(|it| it.timestamp).or(marker_ms)?,
            coordinator_epoch: producer.coordinator_epoch,
            current_txn_start_offset: producer.transaction_first_offset.unwrap_or(-1),
            ..Default::default()
        })
    });
    Ok(states.collect())
}
