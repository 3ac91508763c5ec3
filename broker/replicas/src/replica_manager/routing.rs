//! Operations on partitions that may belong to another shard.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;

use broker_base::ids::PartitionId;
use broker_cluster::controller::LocalSizes;
use bytes::BytesMut;
use engine::log::admit::Origin;
use engine::metadata::BrokerSpace;
use storage::ReadError;
use tokio::sync::oneshot;
use wire::describe_traffic::response::{PartitionTraffic, UploadedCopy};
use wire::{DescribeTrafficResponse, Str};

use super::ReplicaManager;
use crate::partition::Partition;
use crate::partition::{Acks, AppendOutcome};
use crate::router::Router;

impl ReplicaManager {
    /// Runs `work` on the shard that owns `partition`: inline if that is this shard, otherwise as a
    /// job.
    ///
    /// Returns `None` if the broker is stopping.
    pub async fn on_owner<R: Send + 'static>(
        self: &Rc<Self>,
        partition: PartitionId,
        work: impl FnOnce(&Rc<Self>) -> R + Send + 'static,
    ) -> Option<R> {
        self.call_owner(self, &self.router, partition, work).await
    }

    /// Like [`Self::on_owner`], for any service that every shard has. `local` is this shard's instance.
    pub async fn call_owner<T: 'static, R: Send + 'static>(
        &self,
        local: &Rc<T>,
        router: &Router<T>,
        partition: PartitionId,
        work: impl FnOnce(&Rc<T>) -> R + Send + 'static,
    ) -> Option<R> {
        let owner = partition.shard(router.len());
        if owner == self.index { Some(work(local)) } else { router.shard(owner).call(work).await }
    }

    /// Like [`Self::call_owner`], without waiting. Jobs for one partition run in call order.
    pub fn send_to_owner<T: 'static>(
        &self,
        local: &Rc<T>,
        router: &Router<T>,
        partition: PartitionId,
        work: impl FnOnce(&Rc<T>) + Send + 'static,
    ) {
        let owner = partition.shard(router.len());
        if owner == self.index { work(local) } else { router.shard(owner).send(Box::new(work)) }
    }

    /// Appends a batch that the broker itself has built to a partition of this shard, and replicates it to the whole ISR.
    pub fn append_internal(
        self: &Rc<Self>,
        id: PartitionId,
        batch: BytesMut,
    ) -> oneshot::Receiver<AppendOutcome> {
        let (sender, receiver) = oneshot::channel();
        self.append(id, batch, Origin::Coordinator, Acks::All, sender);
        receiver
    }

    /// Reports a failed read, so that a corrupt log is replaced. Returns whether the caller should log the error.
    pub fn report_read_error(&self, id: PartitionId, error: &ReadError) -> bool {
        if let Some(from) = error.corrupt_segment_base() {
            let report = move |replicas: &Rc<Self>| replicas.mark_corrupt(id, from);
            self.router.shard(id.shard(self.router.len())).send(Box::new(report));
        }
        if let Some(base) = error.missing_segment_base() {
            let report = move |replicas: &Rc<Self>| {
                if let Ok(partition) = replicas.partition(id) {
                    partition.borrow_mut().mark_missing(base);
                }
            };
            self.router.shard(id.shard(self.router.len())).send(Box::new(report));
        }
        match error {
            ReadError::Io { .. } => self.read_failures.try_acquire(self.now().tick).is_some(),
            _ => self.logs.corrupt_reads.record(error),
        }
    }
}

impl LocalSizes for Router<ReplicaManager> {
    /// Returns the size in bytes of every open partition.
    async fn partition_sizes(&self) -> BTreeMap<PartitionId, u64> {
        let mut sizes = BTreeMap::new();
        for index in 0..self.len() {
            let shard_sizes = self.shard(index).call(|replicas| {
                let open = replicas.open_partitions();
                let sizes = open
                    .iter()
                    .map(|it| (it.borrow().id(), it.borrow().log().segments().size_bytes()));
                sizes.collect::<Vec<_>>()
            });
            // A stopped shard has no partitions.
            sizes.extend(shard_sizes.await.unwrap_or_default());
        }
        sizes
    }

    async fn traffic(&self) -> DescribeTrafficResponse {
        let mut response = DescribeTrafficResponse::default();
        for index in 0..self.len() {
            let partitions = self.shard(index).call(|replicas| {
                let now = replicas.now().tick;
                let describe = |partition: &Partition| {
                    let traffic = partition.traffic();
                    (traffic.total() > 0).then(|| PartitionTraffic {
                        topic: Str::from(&*partition.name().topic),
                        index: partition.id().index,
                        bytes: traffic.total().cast_signed(),
                        bytes_per_second: traffic.bytes_per_second(now).cast_signed(),
                        batches: traffic.batches().cast_signed(),
                        is_throttled: partition.has_held_back_producer(now),
                        ..Default::default()
                    })
                };
                replicas
                    .open_partitions()
                    .iter()
                    .filter_map(|it| describe(&it.borrow()))
                    .collect::<Vec<_>>()
            });
            response.partitions.extend(partitions.await.unwrap_or_default());
        }
        if let Some(logs) = self.shard(0).call(|replicas| Arc::clone(&replicas.logs)).await {
            let mut uploaded = 0;
            for (replica, log) in self.tiered_logs().await {
                let bytes = log.uploaded_bytes();
                uploaded += bytes;
                response.uploaded.extend((bytes > 0).then(|| UploadedCopy {
                    topic_id: replica.id.topic,
                    index: replica.id.index,
                    bytes: bytes.cast_signed(),
                    ..Default::default()
                }));
            }
            let volume = logs.volume_space().await;
            let usage = logs.storage.usage(volume.map(|it| it.available));
            if let Some(space) = BrokerSpace::of(&usage, uploaded) {
                response.usable_bytes = space.capacity.try_into().unwrap_or(i64::MAX);
                response.required_bytes = space.required.cast_signed();
            }
            let capacity = volume.map(|it| it.total).into_iter().chain(logs.storage.limit()).min();
            response.capacity_bytes = capacity.and_then(|it| it.try_into().ok()).unwrap_or(0);
        }
        response
    }
}
