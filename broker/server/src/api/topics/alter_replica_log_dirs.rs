//! Handles AlterReplicaLogDirs (API key 34). A broker has one log directory, so the only valid move
//! changes nothing.

use std::path::Path;

use wire::alter_replica_log_dirs::response::{
    AlterReplicaLogDirPartitionResult, AlterReplicaLogDirTopicResult,
};
use wire::{AlterReplicaLogDirsRequest, AlterReplicaLogDirsResponse, ErrorCode};

use super::super::context::RequestContext;
use super::super::error_number;

pub(crate) async fn handle(
    ctx: RequestContext,
    request: AlterReplicaLogDirsRequest,
) -> AlterReplicaLogDirsResponse {
    let (state, mut results) = (ctx.state(), Vec::new());
    for dir in request.dirs {
        let exists = Path::new(&*dir.path) == ctx.logs().log_dir.path();
        for topic in dir.topics {
            let metadata = state.image.topic(&topic.name);
            let partitions = topic.partitions.iter().map(|&partition_index| {
                let code = match metadata.and_then(|topic| topic.partition(partition_index)) {
                    _ if !exists => ErrorCode::LogDirNotFound,
                    None => ErrorCode::UnknownTopicOrPartition,
                    Some(partition) if partition.replicas.contains(&ctx.node().id) => {
                        ErrorCode::None
                    }
                    Some(_) => ErrorCode::ReplicaNotAvailable,
                };
                AlterReplicaLogDirPartitionResult {
                    partition_index,
                    error_code: error_number(code),
                    ..Default::default()
                }
            });
            results.push(AlterReplicaLogDirTopicResult {
                partitions: partitions.collect(),
                topic_name: topic.name,
                ..Default::default()
            });
        }
    }
    AlterReplicaLogDirsResponse { results, ..Default::default() }
}
