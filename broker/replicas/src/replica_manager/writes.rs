//! Runs each log write either on the shard's thread or, if it is large or may block, in the write
//! thread pool. Also checkpoints after a fixed number of written bytes, which bounds log recovery
//! after a crash (ADR 0021).

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use storage::WriteJob;
use tokio::sync::Notify;
use world::tasks::{PeriodicYield, TaskHandle, blocking};

use super::ReplicaManager;
use crate::partition::{PartitionRef, flush_all, wait_for_current_flush};

/// A write on the shard's thread that takes this long counts as a stall. It has probably waited for
/// the file system's journal or for writeback.
const STALL_THRESHOLD: Duration = Duration::from_millis(10);
/// How long all writes use the pool after a stall.
const STALL_BACKOFF: Duration = Duration::from_secs(1);
/// How long a background task waits for a new segment.
const ROLL_TIMEOUT: Duration = Duration::from_secs(1);
/// After this many bytes, a shard flushes and checkpoints without waiting for the timers.
const CHECKPOINT_BYTES: u64 = 256 << 20;
/// How often the logs' read caches expire. A batch counts as verified for one to two of these
/// intervals after it was written or read.
const READ_CACHE_INTERVAL: Duration = Duration::from_secs(30);

#[derive(Default)]
pub(super) struct Writes {
    stalled_until: Cell<Duration>,
    since_checkpoint: Cell<u64>,
    checkpoint_due: Notify,
}

/// The running writes of one Fetch response. A queued batch takes about 300 bytes besides its content,
/// so a response of tiny batches would take several times its size if all of it were queued at once.
#[derive(Default)]
pub struct FetchedWrites {
    tasks: Vec<TaskHandle>,
    batches: usize,
}

impl FetchedWrites {
    pub const BATCHES_MAX: usize = 1024;

    /// Adds a partition's write. If too many batches are queued, waits until they are written.
    pub async fn add(&mut self, task: TaskHandle, partition: &PartitionRef) {
        self.tasks.push(task);
        self.batches += partition.borrow().log().queue().len();
        if self.batches > Self::BATCHES_MAX {
            std::mem::take(self).finish().await;
        }
    }

    pub async fn finish(self) {
        for task in self.tasks {
            task.await.expect("a write does not panic");
        }
    }
}

impl ReplicaManager {
    /// Writes a partition's queued batches. If that needs the thread pool, returns the task that
    /// was started for it.
    pub fn start_write(self: &Rc<Self>, partition: &PartitionRef) -> Option<TaskHandle> {
        if partition.borrow().jobs().has_write_task() {
            return None;
        }
        let mut next = Some(self.write_or_offload(partition)?);
        partition.borrow_mut().jobs_mut().set_write_task(true);
        self.track_files(partition);
        let (replicas, partition) = (Rc::clone(self), Rc::clone(partition));
        Some(self.node.supervisor.spawn_essential("write", async move {
            while let Some(job) = next.take() {
                blocking(&*replicas.node.world.tasks, job.pool(), move || job.run()).await;
                let is_outdated = partition.borrow().role().is_finishing_write();
                replicas.write(&partition);
                if is_outdated {
                    replicas.resume(&partition);
                }
                if !partition.borrow().log().queue().is_empty() {
                    next = replicas.write_or_offload(&partition);
                }
                replicas.trim_tails();
            }
            partition.borrow_mut().jobs_mut().set_write_task(false);
        }))
    }

    /// Starts a new segment in the write pool. If a write is running, the next one does so instead.
    pub async fn roll(self: &Rc<Self>, partition: &PartitionRef) {
        partition.borrow_mut().segments_mut().request_roll();
        if let Some(write) = self.start_write(partition) {
            // Limit the wait: under steady traffic, the task continues with further writes.
            self.node.world.clock.timeout(ROLL_TIMEOUT, write).await;
        }
    }

    /// Whether even a small write may wait for the disk. Writeback locks a file while it allocates blocks, which can take
    /// seconds on a congested disk. A shard that waits so long delays heartbeats, and brokers lose their leader leases.
    fn may_stall(&self, partition: &PartitionRef, tick: Duration) -> bool {
        partition.borrow().jobs().is_flushing()
            || tick < self.writes.stalled_until.get()
            || self.logs.metrics.flushes.is_congested(tick)
    }

    /// Writes the queued batches on this thread, or returns a job for the write thread pool.
    fn write_or_offload(self: &Rc<Self>, partition: &PartitionRef) -> Option<WriteJob> {
        let start = self.now();
        let min_bytes = if self.may_stall(partition, start.tick) {
            0
        } else {
            self.logs.write_offload_min_bytes
        };
        partition.borrow_mut().limit_journal_use(&self.logs.scheduler);
        let job = partition.borrow_mut().write_job(min_bytes, start);
        if job.is_none() {
            self.write(partition);
            let end = self.node.world.clock.tick();
            if end >= start.after(STALL_THRESHOLD) {
                self.writes.stalled_until.set(end + STALL_BACKOFF);
            }
        }
        job
    }

    pub(super) fn count_written(&self, bytes: u64) {
        let mut total = self.writes.since_checkpoint.get() + bytes;
        if total >= CHECKPOINT_BYTES {
            self.writes.checkpoint_due.notify_one();
            total = 0;
        }
        self.writes.since_checkpoint.set(total);
    }

    /// Flushes and checkpoints after every [`CHECKPOINT_BYTES`] written. This limits what log
    /// recovery must scan after a crash, as long as the disk keeps up.
    pub async fn checkpoint_by_bytes(self: Rc<Self>) {
        loop {
            self.writes.checkpoint_due.notified().await;
            let mut due = self.flushes.periodic.borrow().clone();
            due.retain(|partition| partition.borrow().log().needs_flush());
            flush_all(&self.logs, due.clone()).await;
            for partition in &due {
                wait_for_current_flush(partition).await;
            }
            // The periodic checkpoint reports failures.
            let _ = self.checkpoints.write().await;
        }
    }

    pub async fn expire_read_caches(self: Rc<Self>) {
        let mut yielder = PeriodicYield::every(1024);
        loop {
            self.node.world.clock.sleep(READ_CACHE_INTERVAL).await;
            for partition in self.open_partitions() {
                partition.borrow_mut().expire_read_caches();
                yielder.step().await;
            }
        }
    }
}
