//! Prepares this broker's leaders for planned leader changes (ADR 0039).

use std::rc::Rc;
use std::time::Duration;

use broker_base::ids::PartitionId;
use broker_cluster::controller::LocalLeaders;
use engine::BrokerId;
use wire::prepare_handover::request::HandoverPartition;
use wire::{PrepareHandoverRequest, PrepareHandoverResponse};
use world::Clock;

use super::ReplicaManager;
use crate::partition::PartitionUnavailable;
use crate::router::Router;

/// How long the partitions that are ready wait for the others, so that they share one election.
const WAIT_MAX: Duration = Duration::from_millis(250);
const POLL_INTERVAL: Duration = Duration::from_millis(5);
/// How long a stopping broker waits for its followers before it asks the controller for successors.
const STOP_WAIT_MAX: Duration = Duration::from_secs(2);
/// How long it goes on following through the bucket, in case the leader stops too.
const BUCKET_FOLLOWER_WAIT: Duration = Duration::from_secs(1);

fn id_of(partition: &HandoverPartition) -> PartitionId {
    PartitionId { topic: partition.topic_id, index: partition.index }
}

impl LocalLeaders for Router<ReplicaManager> {
    async fn prepare_handover(
        &self,
        request: &PrepareHandoverRequest,
        clock: &dyn Clock,
    ) -> PrepareHandoverResponse {
        let deadline = clock.tick() + WAIT_MAX;
        let mut by_shard = vec![Vec::new(); self.len()];
        for (position, partition) in (0_i32..).zip(&request.partitions) {
            by_shard[id_of(partition).shard(self.len())].push((position, partition.clone()));
        }
        let mut response = PrepareHandoverResponse::default();
        loop {
            for (shard, waiting) in by_shard.iter_mut().enumerate().filter(|(_, it)| !it.is_empty())
            {
                let partitions = std::mem::take(waiting).into_iter();
                let checked = self.shard(shard).call(move |replicas| {
                    partitions.partition::<Vec<_>, _>(|(_, it)| replicas.prepare_handover(it))
                });
                let (ready, behind) = checked.await.unwrap_or_default();
                response.ready.extend(ready.into_iter().map(|(position, _)| position));
                *waiting = behind;
            }
            if response.ready.len() == request.partitions.len() || clock.tick() >= deadline {
                return response;
            }
            clock.sleep(POLL_INTERVAL).await;
        }
    }
}

impl Router<ReplicaManager> {
    /// Lets the followers get every acknowledged record. If all brokers stop at once, no handover does that.
    pub async fn prepare_stop(&self, clock: &dyn Clock) {
        let started_at = clock.tick();
        let wait = async {
            loop {
                let waited = clock.tick().saturating_sub(started_at);
                let mut is_ready = true;
                for shard in 0..self.len() {
                    is_ready &= self
                        .shard(shard)
                        .call(move |it| it.prepare_stop(waited))
                        .await
                        .unwrap_or(true);
                }
                if is_ready {
                    return;
                }
                clock.sleep(POLL_INTERVAL).await;
            }
        };
        clock.timeout(STOP_WAIT_MAX, wait).await;
    }
}

impl ReplicaManager {
    fn prepare_stop(&self, waited: Duration) -> bool {
        let mut is_ready = true;
        for partition in self.open_partitions() {
            let mut partition = partition.borrow_mut();
            is_ready &= partition.prepare_stop();
            is_ready &= partition.is_leader()
                || !partition.settings().replicates_via_bucket
                || waited >= BUCKET_FOLLOWER_WAIT;
        }
        is_ready
    }

    /// Returns whether the controller may elect the successor.
    fn prepare_handover(self: &Rc<Self>, request: &HandoverPartition) -> bool {
        if !self.node.lifecycle.is_serving() {
            // The logs may not be loaded yet.
            return false;
        }
        let successor = BrokerId(request.successor);
        match self.partition(id_of(request)) {
            Ok(partition) => partition.borrow_mut().prepare_handover(
                successor,
                request.partition_epoch,
                self.now(),
            ),
            // This broker's metadata is behind.
            Err(PartitionUnavailable::Unknown | PartitionUnavailable::NotLeader) => false,
            // There is no log to copy from.
            Err(
                PartitionUnavailable::Offline(_)
                | PartitionUnavailable::BeingRemoved
                | PartitionUnavailable::Stopping,
            ) => true,
        }
    }
}
