//! A shard's part in freeing disk space: describing its tiered logs, carrying out the plan of
//! `tier/disk/reclaim.rs`, and making writes wait meanwhile.

use std::rc::Rc;
use std::time::Duration;

use broker_base::ids::PartitionId;
use engine::Offset;
use engine::log::reclaim::TieredLog;
use world::tasks::spawn_local;

use super::ReplicaManager;
use crate::partition::{PartitionRef, TieredReplica, flush};
use crate::router::Router;

/// How long a write waits for space. This is half of the clients' default request timeout.
const SPACE_WAIT_MAX: Duration = Duration::from_secs(15);
/// How long writes wait after a follower has asked for that. It repeats the request sooner.
const FOLLOWER_DELAY: Duration = Duration::from_secs(1);

/// A step toward freeing a replica's records below an offset.
#[derive(Clone, Copy)]
pub enum ReclaimAction {
    /// Close their segment.
    Roll(Offset),
    /// Close their segment, and upload it regardless of the topic's upload lag.
    Upload(Offset),
    /// Delete their local copies.
    Delete(Offset),
    /// Let the uploads catch up, because a follower has no room for the backlog.
    DelayWrites,
}

impl Router<ReplicaManager> {
    /// Describes the logs of all shards whose segments can leave the disk.
    pub async fn tiered_logs(&self) -> Vec<(TieredReplica, TieredLog)> {
        let mut logs = Vec::new();
        for index in 0..self.len() {
            let shard_logs = self.shard(index).call(|replicas| {
                if !replicas.can_reclaim() {
                    return Vec::new();
                }
                let partitions = replicas.partitions.borrow();
                partitions.values().filter_map(|it| it.borrow().uploads().tiered_space()).collect()
            });
            logs.extend(shard_logs.await.unwrap_or_default());
        }
        logs
    }

    /// Starts the actions on their partitions' shards.
    pub async fn reclaim(&self, mut actions: Vec<(PartitionId, ReclaimAction)>) {
        while let Some(index) = actions.first().map(|(id, _)| id.shard(self.len())) {
            let own: Vec<_> =
                actions.extract_if(.., |(id, _)| id.shard(self.len()) == index).collect();
            let start = move |replicas: &Rc<ReplicaManager>| {
                for (id, action) in own {
                    replicas.reclaim(id, action);
                }
            };
            self.shard(index).call(start).await;
        }
    }
}

impl ReplicaManager {
    /// Whether there is a bucket, and uploads are read back before they count.
    pub(super) fn can_reclaim(&self) -> bool {
        let broker = &self.node.state().settings.broker;
        broker.tier_bucket.is_some() && broker.tier_verify_interval_ms > 0
    }

    /// Starts an action.
    pub fn reclaim(self: &Rc<Self>, id: PartitionId, action: ReclaimAction) {
        let Some(partition) = self.partitions.borrow().get(&id).cloned() else { return };
        match action {
            ReclaimAction::Roll(offset) => self.roll_below(partition, offset),
            ReclaimAction::Upload(offset) => {
                partition.borrow_mut().skip_upload_lag();
                self.roll_below(partition, offset);
            }
            ReclaimAction::Delete(offset) => self.delete_uploaded(&partition, offset),
            ReclaimAction::DelayWrites => {
                self.delayed_for_followers
                    .borrow_mut()
                    .insert(id, self.now().after(FOLLOWER_DELAY));
            }
        }
    }

    fn roll_below(self: &Rc<Self>, partition: PartitionRef, offset: Offset) {
        let replicas = Rc::clone(self);
        // Ends with the roll.
        spawn_local(async move {
            if partition.borrow().uploads().must_roll_below(offset) {
                replicas.roll(&partition).await;
                flush(&replicas.logs, &partition);
            }
        });
    }

    fn delete_uploaded(self: &Rc<Self>, partition: &PartitionRef, to: Offset) {
        let Some(job) = partition.borrow_mut().delete_uploaded(to) else { return };
        let bytes = job.bytes();
        tracing::info!(
            partition = %partition.borrow().name(),
            bytes,
            local_start = partition.borrow().offsets().local_start,
            "freeing disk space: deleting local copies of segments that are in the bucket"
        );
        self.logs.storage.reclaimed_segment_bytes.add(bytes);
        self.queue_for_flush(partition);
        self.remove_files_after(partition, job, Duration::ZERO);
    }

    /// Whether a write to the partition should wait for space that is about to be freed.
    pub fn must_wait_for_space(self: &Rc<Self>, id: PartitionId) -> bool {
        let is_paused = self.logs.storage.is_paused();
        let is_throttled =
            self.logs.storage.is_throttled() || self.follower_delay_end(id).is_some();
        if !(is_paused || is_throttled) || self.node.lifecycle.is_stopping() {
            return false;
        }
        self.partition(id).is_ok_and(|partition| {
            let partition = partition.borrow();
            partition.is_leader() && (is_paused || partition.uploads().awaits_upload())
        })
    }

    fn follower_delay_end(&self, id: PartitionId) -> Option<Duration> {
        let mut delayed = self.delayed_for_followers.borrow_mut();
        if *delayed.get(&id)? <= self.now().tick {
            delayed.remove(&id);
        }
        delayed.get(&id).copied()
    }

    /// Waits until a write of this size, which arrived at `since`, may go on. If there is still no
    /// space by then, the append rejects it.
    pub async fn wait_for_space(self: &Rc<Self>, id: PartitionId, bytes: usize, since: Duration) {
        let storage = &self.logs.storage;
        if self.must_wait_for_space(id) {
            storage.delayed_batches.inc();
            storage.plan_due.notify_one();
        }
        loop {
            let planned = storage.planned.notified();
            if !self.must_wait_for_space(id) {
                break;
            }
            storage.delayed.mark(since, self.now().tick);
            let deadline = since + SPACE_WAIT_MAX;
            tokio::select! {
                biased;
                () = self.node.world.clock.sleep_until(deadline) => break,
                () = self.node.world.clock.sleep_until(self.follower_delay_end(id).unwrap_or(deadline)) => {}
                () = planned => {}
            }
        }
        storage.record_admitted(bytes as u64);
    }
}
