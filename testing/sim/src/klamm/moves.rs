//! An administrator client that keeps reassigning replicas, electing leaders and adding partitions.

use std::rc::Rc;
use std::time::Duration;

use client::{Admin, Cluster, Error};
use wire::alter_partition_reassignments::request::{ReassignablePartition, ReassignableTopic};
use wire::elect_leaders::request::TopicPartitions;
use wire::{AlterPartitionReassignmentsRequest, ElectLeadersRequest, ErrorCode};
use world::World;

use super::{ClientContext, ORDERS, RETRY_BACKOFF, VIEWS, draw, draw_millis, partitions};
use crate::history::Partition;

/// The maximum interval between two changes, in milliseconds.
const MAX_INTERVAL_MS: u64 = 5000;
/// A topic that gains partitions during the run and is never written to.
const GROWING_TOPIC: &str = "plans";
/// The maximum partition count of that topic.
const MAX_PARTITIONS: u64 = 6;

/// Makes random changes at random intervals. Rejected changes are not retried.
pub(super) async fn reassign_randomly(world: World, ctx: Rc<ClientContext>) {
    reassign_randomly_among(world, ctx, [partitions(ORDERS), partitions(VIEWS)].concat()).await;
}

/// Like [`reassign_randomly`], for the given partitions.
pub(super) async fn reassign_randomly_among(
    world: World,
    ctx: Rc<ClientContext>,
    candidates: Vec<Partition>,
) {
    let mut count = 1;
    loop {
        world.clock.sleep(draw_millis(&world, "move-pace", MAX_INTERVAL_MS)).await;
        let cluster = ctx.cluster(&world, Duration::ZERO);
        if draw(&world, "grow", 5) == 0 && count < MAX_PARTITIONS {
            count += 1;
            grow(&cluster, &ctx, count).await;
            continue;
        }
        let index = draw(&world, "move", candidates.len() as u64);
        let partition = &candidates[usize::try_from(index).expect("the index is in range")];
        let brokers = i32::try_from(ctx.brokers).expect("the broker count fits in i32");
        let mut replicas: Vec<i32> = (0..brokers).collect();
        let first = draw(&world, "first", ctx.brokers as u64);
        replicas
            .rotate_left(usize::try_from(first).expect("the index is below the number of brokers"));
        if draw(&world, "fewer", 4) == 0 {
            replicas.truncate(2);
        }
        if reassign(&cluster, partition, &replicas).await {
            elect(&cluster, partition).await;
        }
    }
}

/// Assigns `replicas` to a partition and elects the first as its leader, retrying until both
/// succeed.
pub(super) async fn assign_replicas(
    world: &World,
    ctx: &ClientContext,
    partition: &Partition,
    replicas: &[i32],
) {
    loop {
        let cluster = ctx.cluster(world, Duration::ZERO);
        if reassign(&cluster, partition, replicas).await && elect(&cluster, partition).await {
            return;
        }
        world.clock.sleep(RETRY_BACKOFF).await;
    }
}

async fn grow(cluster: &Cluster, ctx: &ClientContext, count: u64) {
    let admin = Admin::new(cluster.clone());
    let count = i32::try_from(count).expect("the count fits in i32");
    let error = admin.create_partitions(GROWING_TOPIC, count, false).await.err();
    let is_missing = |error: Error| error.code() == Some(ErrorCode::UnknownTopicOrPartition);
    if error.is_some_and(is_missing) {
        // A failure is detected and retried on the next call.
        let _ = admin.create_topic(&ctx.topic(GROWING_TOPIC, 1), false).await;
    }
}

/// Requests a reassignment. Returns whether it was accepted.
pub(super) async fn reassign(cluster: &Cluster, target: &Partition, replicas: &[i32]) -> bool {
    let partition = ReassignablePartition {
        partition_index: target.index,
        replicas: Some(replicas.to_vec()),
        ..Default::default()
    };
    let request = AlterPartitionReassignmentsRequest {
        timeout_ms: 3000,
        allow_replication_factor_change: true,
        topics: vec![ReassignableTopic {
            name: (&target.topic).into(),
            partitions: vec![partition],
            ..Default::default()
        }],
        ..Default::default()
    };
    let Ok(response) = cluster.send_to_any(&request).await else { return false };
    let mut results = response.responses.iter().flat_map(|topic| &topic.partitions);
    response.error_code == 0 && results.all(|result| result.error_code == 0)
}

/// Elects the preferred leader. Returns whether it now leads.
async fn elect(cluster: &Cluster, target: &Partition) -> bool {
    let request = ElectLeadersRequest {
        topic_partitions: Some(vec![TopicPartitions {
            topic: (&target.topic).into(),
            partitions: vec![target.index],
            ..Default::default()
        }]),
        timeout_ms: 3000,
        ..Default::default()
    };
    let Ok(response) = cluster.send_to_any(&request).await else { return false };
    let success_codes = [0, ErrorCode::ElectionNotNeeded.number()];
    let results = &response.replica_election_results;
    let mut results = results.iter().flat_map(|topic| &topic.partition_result);
    response.error_code == 0 && results.all(|result| success_codes.contains(&result.error_code))
}
