//! Handles DescribeTraffic (API key 10021): this broker's write rates and billable traffic, for the
//! balancer and `klamm cost`.

use engine::metadata::{Resource, is_internal};
use engine::replication::via_bucket::Fallback;
use wire::{DescribeTrafficRequest, DescribeTrafficResponse};

use super::super::context::RequestContext;
use crate::controller::LocalSizes;
use crate::ids::PartitionId;

pub(crate) async fn handle(
    ctx: RequestContext,
    request: DescribeTrafficRequest,
) -> DescribeTrafficResponse {
    let mut response = ctx.replicas().router.traffic().await;
    if !request.include_partitions {
        response.partitions.clear();
        response.uploaded.clear();
    }
    response.uploaded.retain(|it| {
        ctx.tiers().are_copies_reclaimable(PartitionId { topic: it.topic_id, index: it.index })
    });
    if ctx.tiers().check_staging() == Err(Fallback::Throttled) {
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
    let ((writes, reads), metrics) = (ctx.tiers().billed_requests(), &ctx.logs().metrics);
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
