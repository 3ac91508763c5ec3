//! Handles DescribeTraffic (API key 10021): this broker's write rates and billable traffic, for the
//! balancer and `klamm cost`, or the missing topics that clients wait for.

use broker_base::ids::PartitionId;
use broker_cluster::controller::LocalSizes;
use engine::metadata::{Resource, is_internal};
use engine::replication::via_bucket::Fallback;
use wire::acl::{Operation, ResourceType};
use wire::describe_traffic::response::MissingTopic;
use wire::{DescribeTrafficRequest, DescribeTrafficResponse};

use super::super::context::RequestContext;

pub(crate) async fn handle(
    ctx: RequestContext,
    request: DescribeTrafficRequest,
) -> DescribeTrafficResponse {
    if request.only_missing_topics {
        return DescribeTrafficResponse {
            missing_topics: missing_topics(&ctx),
            ..Default::default()
        };
    }
    let mut response = ctx.replicas().router.traffic().await;
    if !request.include_partitions {
        response.partitions.clear();
        response.uploaded.clear();
    }
    response.uploaded.retain(|it| {
        ctx.tiers()
            .auditor
            .are_copies_reclaimable(PartitionId { topic: it.topic_id, index: it.index })
    });
    if ctx.tiers().replication.check_staging() == Err(Fallback::Throttled) {
        let state = ctx.state();
        for partitions in response.partitions.chunk_by_mut(|a, b| a.topic == b.topic) {
            let topic = &*partitions[0].topic;
            let overrides = state.image.config(&Resource::Topic(topic.into()));
            if !is_internal(topic)
                && state.settings.topic_lenient(&overrides).replication_path == "bucket"
            {
                partitions.iter_mut().for_each(|it| it.is_throttled = it.batches > 0);
            }
        }
    }
    let ((writes, reads), metrics) = (ctx.tiers().requests.billed_requests(), &ctx.logs().metrics);
    DescribeTrafficResponse {
        cross_rack_replication_bytes: metrics
            .sum(|shard| shard.cross_rack_replication_bytes.get())
            .cast_signed(),
        cross_rack_consumer_bytes: metrics
            .sum(|shard| shard.cross_rack_consumer_bytes.get())
            .cast_signed(),
        bucket_writes: writes.cast_signed(),
        bucket_reads: reads.cast_signed(),
        ..response
    }
}

fn missing_topics(ctx: &RequestContext) -> Vec<MissingTopic> {
    let state = ctx.state();
    let mut missing = Vec::new();
    for (host, lookup) in ctx.context.apis.missing_topics.awaited(ctx.now().tick) {
        if state.image.topic(&lookup.topic).is_none()
            && ctx.would_allow(Operation::Describe, ResourceType::Topic, &lookup.topic)
        {
            missing.push(MissingTopic {
                topic: lookup.topic.into(),
                client_id: lookup.client_id.into(),
                client_host: host.to_string().into(),
                ..Default::default()
            });
        }
    }
    missing
}
