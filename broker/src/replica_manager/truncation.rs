//! Truncates logs, after writing the checkpoints that make the truncation safe in a crash.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use engine::TopicPartition;
use engine::replication::replica::Truncation;
use storage::Checkpoint;
use world::tasks::{Pool, Turns, blocking, spawn_local};

use super::{ReplicaManager, WRITES_AT_ONCE};
use crate::log_manager::strays;
use crate::partition::{PartitionRef, jobs_ended};

/// Pause before checkpoints that could not be written are written again.
const CHECKPOINT_PAUSE: Duration = Duration::from_secs(1);

/// Has the logs that are due cut. Others are copied meanwhile.
pub(crate) fn truncate_logs(replicas: &Rc<ReplicaManager>, due: Vec<PartitionRef>) {
    if !due.is_empty() {
        let replicas = Rc::clone(replicas);
        spawn_local(async move { cut(&replicas, &due).await });
    }
}

/// Cuts logs, once the checkpoints claim nothing of what goes: a recovery point beyond its end would make a log that was
/// killed after its cut look damaged. After most changes of leaders they do not; else one write lowers what they say of
/// all of them. Where logs begin anew is written after it.
pub(crate) async fn cut(replicas: &Rc<ReplicaManager>, due: &[PartitionRef]) {
    let mut planned = Vec::new();
    for partition in due {
        let plan = partition.borrow().planned_truncation();
        match plan {
            Some(plan) => planned.push((partition, plan)),
            None => replicas.resume(partition),
        }
    }
    if !planned.is_empty() && !may_cut(replicas, &planned).await {
        checkpoints_written(replicas).await;
    }
    let mut turns = Turns::after_each(WRITES_AT_ONCE);
    let mut restarted = Vec::new();
    for (partition, plan) in planned {
        // A flush would write down what is cut, a removal meet files of a log that begins anew.
        jobs_ended(partition).await;
        truncate(replicas, partition, plan).await;
        if let Some(why) = partition.borrow().failure() {
            replicas.logs.disk_failure.tell(why);
        }
        if partition.borrow().needs_checkpoint(plan) {
            restarted.push((partition, plan));
        } else {
            replicas.resume(partition);
        }
        turns.step().await;
    }
    if !restarted.is_empty() {
        checkpoints_written(replicas).await;
    }
    for (partition, plan) in restarted {
        partition.borrow_mut().checkpointed(plan);
        replicas.resume(partition);
    }
}

impl ReplicaManager {
    /// Tells the shard's services that a replica no longer waits for a change to its log, and may lead or fetch.
    pub(super) fn resume(self: &Rc<Self>, partition: &PartitionRef) {
        // A closed partition's id may belong to a new replica.
        if partition.borrow().is_here() {
            self.settle_in(partition);
            let id = partition.borrow().id();
            self.notify(|listener| listener.on_truncated(id));
        }
    }
}

async fn truncate(replicas: &Rc<ReplicaManager>, partition: &PartitionRef, plan: Truncation) {
    let Some(mut job) = partition.borrow_mut().start_truncation(plan) else { return };
    let (logs, offsets) = (&replicas.logs, partition.borrow().offsets());
    let committed_from = plan.is_committed.then_some(if plan.is_full() { 0 } else { plan.to });
    let aside = committed_from.map(|_| {
        let unique = replicas.node.world.dice.next_u64("truncated-folder");
        logs.log_dir.stray_for_truncation(partition.borrow().name(), unique)
    });
    if let Some(aside) = &aside {
        job = job.setting_aside(aside.clone());
    }
    let ticket = blocking(&*replicas.node.world.tasks, Pool::Flush, move || job.run()).await;
    let before = partition.borrow().size_bytes();
    partition.borrow_mut().complete_truncation(ticket);
    replicas.logs.storage.remove(before.saturating_sub(partition.borrow().size_bytes()));
    if let Some((from, aside)) = committed_from.zip(aside) {
        let records = u64::try_from(offsets.high_watermark - from.max(offsets.start)).unwrap_or(0);
        logs.truncated_committed.add(records);
        let name = partition.borrow().name().clone();
        tracing::warn!(partition = %name, records, path = %aside.display(), "set truncated records aside for a week");
        logs.log_dir.add_stray(aside);
        let logs = Arc::clone(logs);
        spawn_local(async move { strays::look(&logs).await });
    }
    // Flushes were skipped meanwhile.
    replicas.list(partition);
}

/// Whether the checkpoint files allow for the cuts as they are. Who writes them from now on knows of these.
async fn may_cut(replicas: &ReplicaManager, planned: &[(&PartitionRef, Truncation)]) -> bool {
    let by_name: BTreeMap<TopicPartition, _> =
        planned.iter().map(|entry| (entry.0.borrow().name().clone(), entry)).collect();
    let written = replicas.checkpoints.last_written().await;
    let allows = |checkpoint: &&Checkpoint| {
        let entry = by_name.get(&checkpoint.partition);
        entry.is_some_and(|(partition, plan)| {
            partition.borrow().checkpoint_allows(checkpoint, *plan)
        })
    };
    written.iter().flatten().filter(allows).count() == planned.len()
}

pub(crate) async fn checkpoints_written(replicas: &ReplicaManager) {
    while let Err(error) = replicas.checkpoints.write().await {
        tracing::warn!(
            %error,
            "cannot write log checkpoints; replication is paused until they are written"
        );
        replicas.node.world.clock.sleep(CHECKPOINT_PAUSE).await;
    }
}
