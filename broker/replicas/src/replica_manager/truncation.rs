//! Truncates logs, after writing the checkpoints that make the truncation safe in a crash.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use engine::TopicPartition;
use engine::replication::replica::Truncation;
use storage::Checkpoint;
use world::tasks::{PeriodicYield, Pool, blocking, spawn_local};

use super::{ReplicaManager, WRITES_PER_YIELD};
use crate::log_manager::strays;
use crate::partition::{PartitionRef, wait_for_jobs};

/// The delay before retrying a failed checkpoint write.
const CHECKPOINT_RETRY_BACKOFF: Duration = Duration::from_secs(1);

/// Runs the pending truncations in the background, while other partitions keep replicating.
pub fn truncate_logs(replicas: &Rc<ReplicaManager>, partitions: Vec<PartitionRef>) {
    if !partitions.is_empty() {
        let supervisor = &replicas.node.supervisor;
        let replicas = Rc::clone(replicas);
        supervisor.spawn_essential("truncation", async move {
            run_truncations(&replicas, &partitions).await;
        });
    }
}

/// Truncates logs once no checkpoint refers to the removed range. After a crash, a recovery point
/// beyond the log end would look like corruption.
///
/// After most leader changes the checkpoints already allow the truncation. Otherwise one write
/// lowers them for all of these logs. The new start offsets of reset logs are written afterwards.
pub async fn run_truncations(replicas: &Rc<ReplicaManager>, partitions: &[PartitionRef]) {
    let mut planned = Vec::new();
    for partition in partitions {
        let plan = partition.borrow().role().planned_truncation();
        match plan {
            Some(plan) => planned.push((partition, plan)),
            None => replicas.resume(partition),
        }
    }
    if !planned.is_empty() && !checkpoints_allow_truncation(replicas, &planned).await {
        write_checkpoints(replicas).await;
    }
    let mut yielder = PeriodicYield::every(WRITES_PER_YIELD);
    let mut reset_logs = Vec::new();
    for (partition, plan) in planned {
        // A running flush would record truncated offsets, and a removal could delete files of a
        // reset log.
        wait_for_jobs(partition).await;
        truncate(replicas, partition, plan).await;
        if let Some(reason) = partition.borrow().log().failure() {
            replicas.logs.disk_failure.report(reason);
        }
        if partition.borrow().role().needs_checkpoint(plan) {
            reset_logs.push((partition, plan));
        } else {
            replicas.resume(partition);
        }
        yielder.step().await;
    }
    if !reset_logs.is_empty() {
        write_checkpoints(replicas).await;
    }
    for (partition, plan) in reset_logs {
        partition.borrow_mut().checkpointed(plan);
        replicas.resume(partition);
    }
}

impl ReplicaManager {
    /// Tells the shard's services that a replica no longer waits for a change to its log, and may lead or fetch.
    pub(super) fn resume(self: &Rc<Self>, partition: &PartitionRef) {
        // Skip a partition that was closed meanwhile, because its ID may belong to a new replica.
        if partition.borrow().is_attached() {
            self.announce_change(partition);
            // A truncation voids the sync of the journal that was running.
            self.sync_if_due(partition);
            let id = partition.borrow().id();
            self.notify(|listener| listener.on_truncated(id));
        }
    }
}

async fn truncate(replicas: &Rc<ReplicaManager>, partition: &PartitionRef, plan: Truncation) {
    let Some(mut job) = partition.borrow_mut().start_truncation(plan) else { return };
    let (logs, offsets) = (&replicas.logs, partition.borrow().offsets());
    let keep_from = partition.borrow().first_offset_to_keep(plan);
    let stray_dir = keep_from.map(|_| {
        let suffix = replicas.node.world.rng.next_u64("truncated-folder");
        logs.log_dir.stray_for_truncation(partition.borrow().log().dir().partition(), suffix)
    });
    if let Some((from, stray_dir)) = keep_from.zip(stray_dir.clone()) {
        job = job.with_stray_dir(stray_dir, from);
    }
    let mut receipt = blocking(&*replicas.node.world.tasks, Pool::Flush, move || job.run()).await;
    let set_aside_error = receipt.set_aside_error.take();
    let previous_size = partition.borrow().log().segments().size_bytes();
    partition.borrow_mut().complete_truncation(receipt);
    replicas
        .logs
        .storage
        .remove(previous_size.saturating_sub(partition.borrow().log().segments().size_bytes()));
    if let Some((from, stray_dir)) = keep_from.zip(stray_dir) {
        let count_until = |end: i64| u64::try_from(end - from.max(offsets.start)).unwrap_or(0);
        if plan.is_committed {
            logs.truncated_committed.add(count_until(offsets.high_watermark));
        }
        let records = count_until(offsets.end);
        let name = partition.borrow().name().clone();
        let path = stray_dir.display();
        if let Some(error) = set_aside_error {
            tracing::error!(partition = %name, records, %path, %error, "cannot keep all truncated records");
        } else {
            tracing::warn!(partition = %name, records, %path, "set truncated records aside for a week");
        }
        logs.log_dir.add_stray(stray_dir);
        let logs = Arc::clone(logs);
        // Ends after one pass.
        spawn_local(async move { strays::delete_expired(&logs).await });
    }
    // Flushes were skipped during the truncation.
    replicas.queue_for_flush(partition);
}

/// Whether the current checkpoint files allow all of these truncations. Any later write accounts
/// for them.
async fn checkpoints_allow_truncation(
    replicas: &ReplicaManager,
    planned: &[(&PartitionRef, Truncation)],
) -> bool {
    let by_name: BTreeMap<TopicPartition, _> = planned
        .iter()
        .map(|entry| (entry.0.borrow().log().dir().partition().clone(), entry))
        .collect();
    let written = replicas.checkpoints.last_written().await;
    let allows = |checkpoint: &&Checkpoint| {
        let entry = by_name.get(&checkpoint.partition);
        entry.is_some_and(|(partition, plan)| {
            partition.borrow().checkpoint_allows(checkpoint, *plan)
        })
    };
    written.iter().flatten().filter(allows).count() == planned.len()
}

pub async fn write_checkpoints(replicas: &ReplicaManager) {
    while let Err(error) = replicas.checkpoints.write().await {
        tracing::warn!(
            %error,
            "cannot write log checkpoints; replication is paused until they are written"
        );
        replicas.node.world.clock.sleep(CHECKPOINT_RETRY_BACKOFF).await;
    }
}
