//! Flushes a partition's log with its indexes and snapshots, one job at a time. Acknowledgements do not wait for
//! that, but for [`super::sync`].

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use engine::disk::{Load, Work};
use storage::{FlushError, FlushJob, FlushReceipt};
use world::tasks::{PeriodicYield, Pool};

use super::{Jobs, Partition, PartitionRef};
use crate::log_manager::{DiskScheduler, LogManager};

/// The minimum number of logs that are flushed by syncing the whole volume. Fewer logs are flushed
/// individually, which syncs only their own files.
pub(crate) const BULK_FLUSH_MIN_LOGS: usize = 64;

/// A `replicated` log bypasses the journal if it gets this much between two periodic flushes. Those run together.
const JOURNAL_REPLICATED_BYTES_MAX: usize = 64 << 10;

/// A `replicated` log is a bulk load if it gets this much between two periodic flushes.
const BULK_REPLICATED_BYTES_MIN: usize = 2 << 20;

/// How an append yields to live traffic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum DiskWait {
    None,
    /// It keeps to the rate of bulk writes.
    Paced,
    /// Its producer does not wait for the disk, and so could fill the page cache faster than any limit adapts.
    WhileStalled,
}

/// The number of flushes to start or complete before yielding to the shard's other tasks.
const FLUSHES_PER_YIELD: u32 = 64;

/// The delay before retrying a flush that failed because the disk was full.
const DISK_FULL_BACKOFF: Duration = Duration::from_secs(1);

impl Partition {
    /// Sets how much the log may get between two syncs, and still use the journal.
    pub(crate) fn limit_journal_use(&mut self, scheduler: &DiskScheduler) {
        let bytes = if self.settings.commit_rule.is_fsync() {
            scheduler.journal_bytes_max()
        } else {
            JOURNAL_REPLICATED_BYTES_MAX
        };
        self.log.write_policy_mut().set_journal_limit(bytes);
    }

    /// Whether acknowledgements wait for large syncs.
    pub fn is_busy(&self, scheduler: &DiskScheduler) -> bool {
        self.settings.commit_rule.is_fsync()
            && self.log.flush_progress().bytes_per_sync() >= scheduler.cost.busy_bytes_min()
    }

    /// Classifies the writes of an `fsync` partition that is about to append `bytes`.
    pub(super) fn disk_load(&self, bytes: usize, scheduler: &DiskScheduler, now: Duration) -> Load {
        self.allowance.load(scheduler.cost, self.log.flush_progress().bytes_per_sync(), bytes, now)
    }

    /// Counts written `bytes` against the allowance, if the partition is busy.
    pub(crate) fn charge_allowance(
        &mut self,
        bytes: u64,
        scheduler: &DiskScheduler,
        now: Duration,
    ) {
        if self.is_busy(scheduler) {
            self.allowance.charge(usize::try_from(bytes).unwrap_or(usize::MAX), now);
        }
    }

    /// Decides how an append of `bytes` yields to live traffic. A quiet partition's large batch is only charged.
    pub(crate) fn disk_wait(
        &self,
        bytes: usize,
        scheduler: &DiskScheduler,
        now: Duration,
    ) -> DiskWait {
        if !self.settings.commit_rule.is_fsync() {
            let is_bulk = self.log.flush_progress().bytes_per_sync() >= BULK_REPLICATED_BYTES_MIN;
            return if is_bulk { DiskWait::WhileStalled } else { DiskWait::None };
        }
        match self.disk_load(bytes, scheduler, now) {
            Load::Live => DiskWait::None,
            Load::Neutral => {
                scheduler.settle(Work::BulkWrite, 0, bytes as u64);
                DiskWait::None
            }
            Load::Bulk => DiskWait::Paced,
        }
    }
}

/// Starts a flush unless one is running. A failed flush takes the whole log directory offline, because the state of the disk is
/// unknown.
pub fn flush(logs: &Arc<LogManager>, partition: &PartitionRef) {
    if let Some(job) = begin_flush(partition) {
        spawn_flush(logs, partition, job);
    }
}

/// Resumes a flush that was started while the log was being loaded and failed on a full disk.
pub(crate) fn resume_flush(logs: &Arc<LogManager>, partition: &PartitionRef, job: FlushJob) {
    partition.borrow_mut().jobs.begin_flush();
    spawn_flush(logs, partition, job);
}

/// Runs a started flush in the background.
fn spawn_flush(logs: &Arc<LogManager>, partition: &PartitionRef, job: FlushJob) {
    let (task_logs, partition) = (Arc::clone(logs), Rc::clone(partition));
    logs.node.supervisor.spawn_essential("flush", async move {
        match run_until_space_is_free(&task_logs, &partition, job, FlushJob::run).await.0 {
            Ok(receipt) => complete_flush(&partition, receipt),
            Err(error) => {
                fail_flush(&task_logs, &partition, &error);
                partition.borrow_mut().jobs.end_flush();
            }
        }
    });
}

/// Runs a sync or a flush, and repeats it while the disk is full. Returns the result and duration of the last attempt.
pub(super) async fn run_until_space_is_free<J: Send + 'static, T: Send + 'static>(
    logs: &LogManager,
    partition: &PartitionRef,
    mut job: J,
    run: fn(&mut J) -> Result<T, FlushError>,
) -> (Result<T, FlushError>, Duration) {
    let mut has_warned = false;
    loop {
        let work = move || (run(&mut job), job);
        let ((result, returned_job), duration) = logs.run_timed(Pool::Flush, work).await;
        let may_retry = !logs.node.lifecycle.is_stopping() && partition.borrow().is_attached();
        let error = match result {
            Err(error) if error.is_full() && may_retry => error,
            result => return (result, duration),
        };
        if !std::mem::replace(&mut has_warned, true) {
            let partition = partition.borrow();
            tracing::warn!(
                partition = %partition.name(),
                %error,
                "flush is waiting for free disk space or file descriptors"
            );
        }
        job = returned_job;
        logs.node.world.clock.sleep(DISK_FULL_BACKOFF).await;
    }
}

/// Flushes partitions: a few individually, without waiting, or many in bulk.
pub(crate) async fn flush_all(logs: &Arc<LogManager>, partitions: Vec<PartitionRef>) {
    if partitions.len() < BULK_FLUSH_MIN_LOGS {
        partitions.iter().for_each(|partition| flush(logs, partition));
    } else {
        flush_in_bulk(logs, partitions).await;
    }
}

async fn flush_in_bulk(logs: &Arc<LogManager>, partitions: Vec<PartitionRef>) {
    let mut yielder = PeriodicYield::every(FLUSHES_PER_YIELD);
    let (mut started, mut jobs) = (Vec::new(), Vec::new());
    for partition in partitions {
        // From here until `complete_flush`, other tasks see this flush as running.
        if let Some(job) = begin_flush(&partition) {
            started.push(partition);
            jobs.push(job);
        }
        yielder.step().await;
    }
    let root = logs.log_dir.path().to_owned();
    let work = move || {
        let result = FlushJob::run_all(&mut jobs, &root);
        (jobs, result)
    };
    match logs.run_timed(Pool::Flush, work).await.0 {
        (_, Ok(receipts)) => {
            for (partition, receipt) in started.iter().zip(receipts) {
                complete_flush(partition, receipt);
                yielder.step().await;
            }
        }
        (jobs, Err(error)) if error.is_full() => {
            for (partition, job) in started.iter().zip(jobs) {
                spawn_flush(logs, partition, job);
            }
        }
        (_, Err(error)) => {
            // Do not yield here: no other task may continue with a log whose flush has failed.
            for partition in &started {
                fail_flush(logs, partition, &error);
                partition.borrow_mut().jobs.end_flush();
            }
        }
    }
}

fn complete_flush(partition: &PartitionRef, receipt: FlushReceipt) {
    let mut partition = partition.borrow_mut();
    partition.jobs.end_flush();
    if partition.is_attached() {
        partition.log.complete_flush(receipt);
        partition.on_synced();
    }
}

/// Takes the log offline after a failed sync or flush.
pub(super) fn fail_flush(logs: &Arc<LogManager>, partition: &PartitionRef, error: &FlushError) {
    let mut partition = partition.borrow_mut();
    if error.is_full() && !partition.is_attached() && !logs.node.lifecycle.is_stopping() {
        // The log is being deleted.
        return;
    }
    tracing::error!(
        partition = %partition.name(), %error,
        "flush failed; writes are disabled until the broker restarts"
    );
    partition.fail(&error.to_string());
    logs.report_disk_error(error, error.is_full());
}

/// Waits until the running jobs no longer satisfy `is_busy`.
pub(crate) async fn wait_while(partition: &PartitionRef, is_busy: fn(&Jobs) -> bool) {
    let jobs_done = partition.borrow().jobs.done();
    loop {
        let notified = jobs_done.notified();
        if !is_busy(&partition.borrow().jobs) {
            return;
        }
        notified.await;
    }
}

/// Waits until no flush or truncation is running.
pub(crate) async fn wait_for_current_flush(partition: &PartitionRef) {
    wait_while(partition, Jobs::is_flushing).await;
}

/// Waits until no sync, flush, compaction or removal job is running. No job starts before the caller's
/// next await, and none ever starts on a detached partition.
pub(crate) async fn wait_for_jobs(partition: &PartitionRef) {
    // Interrupt compaction instead of waiting for a pass over the whole log.
    partition.borrow().log.compaction().interrupt();
    wait_while(partition, Jobs::is_busy).await;
}

fn begin_flush(partition: &PartitionRef) -> Option<FlushJob> {
    let mut partition = partition.borrow_mut();
    if partition.jobs.is_flushing() || !partition.is_attached() {
        return None;
    }
    let job = partition.log.flush_job()?;
    partition.jobs.begin_flush();
    Some(job)
}
