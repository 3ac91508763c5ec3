//! Handles DescribeLogDirs (API key 35): returns partition sizes and disk space. A broker has one
//! log directory.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use broker_base::ids::PartitionId;
use broker_base::metadata::State;
use broker_cluster::controller::LocalSizes;
use wire::describe_log_dirs::request::DescribableLogDirTopic;
use wire::describe_log_dirs::response::{
    DescribeLogDirsPartition, DescribeLogDirsResult, DescribeLogDirsTopic,
};
use wire::{DescribeLogDirsRequest, DescribeLogDirsResponse, Str};
use world::tasks::{Pool, blocking};

use super::super::context::RequestContext;

pub(crate) async fn handle(
    ctx: RequestContext,
    request: DescribeLogDirsRequest,
) -> DescribeLogDirsResponse {
    let state = ctx.state();
    let sizes = ctx.replicas().router.partition_sizes().await;
    let filter = request.topics.as_deref().map(partition_filter);
    let (total_bytes, usable_bytes) = disk_space(&ctx).await;
    let result = DescribeLogDirsResult {
        log_dir: Str::from(&*ctx.logs().log_dir.path().to_string_lossy()),
        topics: describe(&ctx, &state, &sizes, filter.as_ref()),
        total_bytes,
        usable_bytes,
        // Cordoning of log directories (KIP-1066) is not supported.
        is_cordoned: false,
        ..Default::default()
    };
    DescribeLogDirsResponse { results: vec![result], ..Default::default() }
}

type Sizes = BTreeMap<PartitionId, u64>;
type PartitionFilter<'r> = BTreeSet<(&'r str, i32)>;

/// Returns the set of requested partitions.
fn partition_filter(topics: &[DescribableLogDirTopic]) -> PartitionFilter<'_> {
    topics
        .iter()
        .flat_map(|topic| topic.partitions.iter().map(|index| (&*topic.topic, *index)))
        .collect()
}

/// Returns the total and usable bytes of the volume, or -1 if they are unavailable.
async fn disk_space(ctx: &RequestContext) -> (i64, i64) {
    let (disk, path) = (Arc::clone(&ctx.node().world.disk), ctx.logs().log_dir.path().to_owned());
    let tasks = Arc::clone(&ctx.node().world.tasks);
    let bytes = |bytes: u64| i64::try_from(bytes).unwrap_or(i64::MAX);
    match blocking(&*tasks, Pool::Files, move || disk.space(&path)).await {
        Ok(space) => (bytes(space.total), bytes(space.available)),
        Err(error) => {
            tracing::warn!(%error, "cannot get the disk usage of the log directory");
            (-1, -1)
        }
    }
}

/// Describes the requested partitions that this broker hosts. A partition without a log has size 0.
fn describe(
    ctx: &RequestContext,
    state: &State,
    sizes: &Sizes,
    filter: Option<&PartitionFilter<'_>>,
) -> Vec<DescribeLogDirsTopic> {
    let mut topics = Vec::new();
    for topic in state.image.topics().filter(|it| filter.is_some() || !it.is_deleted()) {
        let hosted = (0..).zip(&topic.partitions).filter(|(index, partition)| {
            partition.replicas.contains(&ctx.node().id)
                && filter.is_none_or(|filter| filter.contains(&(&*topic.name, *index)))
        });
        let partitions: Vec<DescribeLogDirsPartition> = hosted
            .map(|(index, _)| {
                let size = sizes.get(&PartitionId { topic: topic.id, index });
                DescribeLogDirsPartition {
                    partition_index: index,
                    partition_size: size.map_or(0, |size| i64::try_from(*size).unwrap_or(i64::MAX)),
                    offset_lag: 0,
                    is_future_key: false,
                    ..Default::default()
                }
            })
            .collect();
        if !partitions.is_empty() {
            let name = Str::from(&*topic.name);
            topics.push(DescribeLogDirsTopic { name, partitions, ..Default::default() });
        }
    }
    topics
}
