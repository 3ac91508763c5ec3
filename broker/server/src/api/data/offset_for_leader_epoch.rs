//! Handles OffsetForLeaderEpoch (API key 23): returns the end offset of a leader epoch, so that a
//! client or follower can detect log divergence (KIP-101, KIP-320).

use std::rc::Rc;

use broker_base::errors::KafkaCode;
use broker_base::ids::PartitionId;
use broker_replicas::replica_manager::ReplicaManager;
use broker_transfer::log_reader::check_leader_read;
use engine::LeaderEpoch;
use wire::offset_for_leader_epoch::response::{EpochEndOffset, OffsetForLeaderTopicResult};
use wire::{ErrorCode, OffsetForLeaderEpochRequest, OffsetForLeaderEpochResponse};

use super::super::context::RequestContext;
use super::super::error_number;
use super::fan_out::run_on_owners;

#[derive(Clone, Copy)]
struct EpochQuery {
    current_leader_epoch: i32,
    leader_epoch: i32,
}

type EpochEndResult = Result<Option<(LeaderEpoch, i64)>, ErrorCode>;

pub(crate) async fn handle(
    ctx: RequestContext,
    request: OffsetForLeaderEpochRequest,
) -> OffsetForLeaderEpochResponse {
    let state = ctx.state();
    let mut queries = Vec::new();
    let mut is_known = Vec::new();
    for topic in &request.topics {
        let metadata = state.image.topic(&topic.topic);
        for requested in &topic.partitions {
            let metadata = metadata.filter(|topic| topic.partition(requested.partition).is_some());
            is_known.push(metadata.is_some());
            if let Some(topic) = metadata {
                let id = PartitionId { topic: topic.id, index: requested.partition };
                let current_leader_epoch = requested.current_leader_epoch;
                queries.push((
                    id,
                    EpochQuery { current_leader_epoch, leader_epoch: requested.leader_epoch },
                ));
            }
        }
    }
    let mut results = run_on_owners(&ctx, queries, lookup_on_shard).await.into_iter();
    let mut is_known = is_known.into_iter();
    let topics = request.topics.into_iter().map(|topic| {
        let partitions = topic.partitions.iter().map(|requested| {
            let result = if is_known.next() == Some(true) {
                results.next().flatten().unwrap_or(Err(ErrorCode::NotLeaderOrFollower))
            } else {
                Err(ErrorCode::UnknownTopicOrPartition)
            };
            describe(requested.partition, result)
        });
        let partitions = partitions.collect();
        OffsetForLeaderTopicResult { topic: topic.topic, partitions, ..Default::default() }
    });
    OffsetForLeaderEpochResponse { topics: topics.collect(), ..Default::default() }
}

/// Looks up the epoch on the shard that owns the partition.
fn lookup_on_shard(
    replicas: &Rc<ReplicaManager>,
    id: PartitionId,
    query: EpochQuery,
) -> EpochEndResult {
    let partition = replicas.partition(id).map_err(|error| error.code())?;
    let partition = partition.borrow();
    match check_leader_read(replicas, &partition, query.current_leader_epoch) {
        Some(code) => Err(code),
        None => Ok(partition.log().end_offset_for_epoch(LeaderEpoch(query.leader_epoch))),
    }
}

fn describe(partition: i32, result: EpochEndResult) -> EpochEndOffset {
    // An undefined result is -1 in both fields. The default of 0 would look like a real epoch.
    let (epoch, end_offset) = result.unwrap_or(None).unwrap_or((LeaderEpoch(-1), -1));
    EpochEndOffset {
        error_code: error_number(result.err().unwrap_or(ErrorCode::None)),
        partition,
        leader_epoch: epoch.0,
        end_offset,
        ..Default::default()
    }
}
