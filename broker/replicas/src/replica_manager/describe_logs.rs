//! Describes local logs for the controller's unclean recovery.

use broker_base::ids::PartitionId;
use broker_cluster::controller::LocalLogs;
use wire::describe_replica_logs::response::{ReplicaLog, ReplicaLogEpoch};
use wire::{DescribeReplicaLogsRequest, DescribeReplicaLogsResponse};

use super::ReplicaManager;
use crate::router::Router;

/// How many of a log's most recent leader epochs are reported.
const EPOCHS_MAX: usize = 32;

impl LocalLogs for Router<ReplicaManager> {
    async fn describe_logs(
        &self,
        request: &DescribeReplicaLogsRequest,
    ) -> DescribeReplicaLogsResponse {
        let mut response = DescribeReplicaLogsResponse::default();
        for shard in 0..self.len() {
            let ids = request
                .partitions
                .iter()
                .map(|it| PartitionId { topic: it.topic_id, index: it.index });
            let ids: Vec<_> = ids.filter(|id| id.shard(self.len()) == shard).collect();
            if ids.is_empty() {
                continue;
            }
            let logs = self.shard(shard).call(move |replicas| {
                ids.into_iter().filter_map(|id| replicas.describe_log(id)).collect::<Vec<_>>()
            });
            response.logs.extend(logs.await.unwrap_or_default());
        }
        response
    }
}

impl ReplicaManager {
    /// Describes a partition's log. Returns `None` while its end offset is unknown, so that a log
    /// that is not loaded yet, or is closed, is never reported as empty.
    fn describe_log(&self, id: PartitionId) -> Option<ReplicaLog> {
        if !self.node.lifecycle.is_serving() || self.closing.get() {
            return None;
        }
        let state = self.node.state();
        let empty = ReplicaLog {
            topic_id: id.topic,
            index: id.index,
            broker_epoch: self.membership.epoch(),
            leader_epoch: state.image.topic_by_id(id.topic)?.partition(id.index)?.leader_epoch.0,
            is_readable: !self.offline.borrow().contains_key(&id),
            ..Default::default()
        };
        let Some(partition) = self.partitions.borrow().get(&id).cloned() else {
            return Some(empty);
        };
        let partition = partition.borrow();
        let offsets = partition.offsets();
        let (start_offset, end_offset) = (offsets.start, offsets.end);
        let epochs = partition.log().epochs().starts();
        let epochs = &epochs[..epochs.partition_point(|it| it.start < end_offset)];
        let epochs = epochs[epochs.len().saturating_sub(EPOCHS_MAX)..].iter().map(|it| {
            ReplicaLogEpoch { epoch: it.epoch.0, start_offset: it.start, ..Default::default() }
        });
        (!partition.role().is_end_changing()).then(|| ReplicaLog {
            leader_epoch: partition.leader_epoch().0,
            start_offset,
            end_offset,
            epochs: epochs.collect(),
            ..empty
        })
    }
}
