//! Makes a partition's records survive a power loss, one job at a time: while one runs, appends gather
//! for the next (group commit).

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use engine::Offset;
use storage::{FlushError, FlushJob, FlushReceipt};
use tokio::sync::Notify;
use world::tasks::{PeriodicYield, Pool, blocking, spawn_local};

use super::{Partition, PartitionRef};
use crate::log_manager::LogManager;

/// So many logs are flushed in one go; fewer each by itself, with no more of the volume than is theirs.
pub(crate) const BULK_FLUSH_MIN_LOGS: usize = 64;

/// So many flushes are begun, or taken note of, before the shard does something else.
const FLUSHES_PER_YIELD: u32 = 64;

/// What a flush that found no room waits before it is tried again.
const DISK_FULL_BACKOFF: Duration = Duration::from_secs(1);

/// The jobs that run on a partition's files.
#[derive(Default)]
pub(super) struct Jobs {
    /// A flush or a truncation is running.
    pub(super) is_flushing: bool,
    /// The number of running jobs that delete or replace segments.
    pub(super) removal_jobs: u32,
    /// A timer will start a flush, for `flush.ms`.
    pub(super) is_flush_scheduled: bool,
    /// A follower waits until all records below this offset are on disk.
    awaited_flush_offset: Offset,
    /// Notified whenever a job ends.
    pub(super) done: Rc<Notify>,
}

impl Jobs {
    pub(super) fn flush_ended(&mut self) {
        self.is_flushing = false;
        self.done.notify_waiters();
    }
}

impl Partition {
    /// Whether a flush or a truncation is running.
    pub(crate) fn is_flushing(&self) -> bool {
        self.jobs.is_flushing
    }

    /// Whether a flush is running that may have much to write. An `fsync` partition is flushed all the time, but in small steps.
    pub(crate) fn is_flushing_in_bulk(&self) -> bool {
        self.jobs.is_flushing && self.settings.durability == config::Durability::Replicated
    }
}

/// Starts a flush unless one runs already, and goes on while the log has grown meanwhile and is not to
/// wait. A failed flush takes the whole log dir out of service: what is on disk is unknown.
pub(crate) fn flush(logs: &Arc<LogManager>, partition: &PartitionRef) {
    if let Some(job) = begin_flush(partition) {
        spawn_flush(logs, partition, job);
    }
}

/// Goes on with a flush that was begun before the log was a partition's, and found no room.
pub(crate) fn resume_flush(logs: &Arc<LogManager>, partition: &PartitionRef, job: FlushJob) {
    partition.borrow_mut().jobs.is_flushing = true;
    spawn_flush(logs, partition, job);
}

/// Carries out a flush that was begun. Where there is no room for it, it waits for some.
fn spawn_flush(logs: &Arc<LogManager>, partition: &PartitionRef, mut job: FlushJob) {
    let logs = Arc::clone(logs);
    let partition = Rc::clone(partition);
    spawn_local(async move {
        let mut warned = false;
        loop {
            let work = move || {
                let result = job.run();
                (job, result)
            };
            let (returned_job, result) = run_timed(&logs, work).await;
            job = returned_job;
            match result {
                Ok(ticket) => {
                    if !complete_flush(&partition, ticket) {
                        return;
                    }
                    match begin_flush(&partition) {
                        Some(next) => job = next,
                        None => return,
                    }
                }
                Err(error) if error.is_full() && !logs.node.lifecycle.is_stopping() => {
                    if !partition.borrow().is_attached() {
                        return cancel_flush(&partition);
                    }
                    if !std::mem::replace(&mut warned, true) {
                        let partition = partition.borrow();
                        tracing::warn!(
                            partition = %partition.name(),
                            %error,
                            "flush is waiting for free disk space or file descriptors"
                        );
                    }
                    logs.node.world.clock.sleep(DISK_FULL_BACKOFF).await;
                }
                Err(error) => return fail_flush(&logs, &partition, &error),
            }
        }
    });
}

/// Runs a flush, and takes note of how long that is.
async fn run_timed<T: Send + 'static>(
    logs: &LogManager,
    work: impl FnOnce() -> T + Send + 'static,
) -> T {
    let clock = &logs.node.world.clock;
    let started_at = clock.tick();
    logs.metrics.flushes.on_start(started_at);
    let jobs_done = blocking(&*logs.node.world.tasks, Pool::Flush, work).await;
    logs.metrics.flushes.on_end(started_at, clock.tick());
    jobs_done
}

/// Flushes partitions: a few each by itself, which this does not wait for; many in one go.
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
        // From here on, and until it is taken note of, others take the flush for one that runs.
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
    match run_timed(logs, work).await {
        (_, Ok(tickets)) => {
            for (partition, ticket) in started.iter().zip(tickets) {
                if complete_flush(partition, ticket) {
                    flush(logs, partition);
                }
                yielder.step().await;
            }
        }
        (jobs, Err(error)) if error.is_full() => {
            for (partition, job) in started.iter().zip(jobs) {
                spawn_flush(logs, partition, job);
            }
        }
        (_, Err(error)) => {
            // Without a turn for others: none of them may go on with a log that has failed.
            started.iter().for_each(|partition| fail_flush(logs, partition, &error));
        }
    }
}

/// Takes note of a flush; says whether another is wanted.
pub(super) fn complete_flush(partition: &PartitionRef, ticket: FlushReceipt) -> bool {
    let mut partition = partition.borrow_mut();
    partition.jobs.flush_ended();
    if !partition.is_attached() {
        return false;
    }
    let flushed_offset = partition.log.complete_flush(ticket);
    let is_fsync = partition.settings.durability == config::Durability::Fsync;
    if is_fsync {
        partition.advance();
    }
    // Also where no producer waits any more: whoever leads next has to vouch for it before it can be read.
    let has_unflushed = flushed_offset < partition.log.state().end();
    (is_fsync && has_unflushed)
        || flushed_offset < partition.jobs.awaited_flush_offset
        || partition.is_flush_due()
}

/// A flush found no room, of a log that is to be removed.
fn cancel_flush(partition: &PartitionRef) {
    let mut partition = partition.borrow_mut();
    partition.jobs.flush_ended();
}

fn fail_flush(logs: &Arc<LogManager>, partition: &PartitionRef, error: &FlushError) {
    let mut partition = partition.borrow_mut();
    partition.jobs.is_flushing = false;
    tracing::error!(
        partition = %partition.name(), %error,
        "flush failed; writes are disabled until the broker restarts"
    );
    partition.fail(&error.to_string());
    partition.jobs.done.notify_waiters();
    logs.report_disk_error(error, error.is_full());
}

/// Flushes after a while.
pub(crate) fn flush_after(logs: &Arc<LogManager>, partition: &PartitionRef, delay: Duration) {
    let (logs, partition) = (Arc::clone(logs), Rc::clone(partition));
    spawn_local(async move {
        logs.node.world.clock.sleep(delay).await;
        partition.borrow_mut().jobs.is_flush_scheduled = false;
        flush(&logs, &partition);
    });
}

/// Completes when all that was written until now is on disk, or never will be.
pub(crate) async fn wait_until_flushed(logs: &Arc<LogManager>, partition: &PartitionRef) {
    let (end, jobs_done) = {
        let mut partition = partition.borrow_mut();
        let end = partition.log.state().end();
        partition.jobs.awaited_flush_offset = partition.jobs.awaited_flush_offset.max(end);
        (end, Rc::clone(&partition.jobs.done))
    };
    loop {
        let notified = jobs_done.notified();
        {
            let partition = partition.borrow();
            let cannot_flush = !partition.is_attached() || partition.log.failure().is_some();
            // A log that was cut meanwhile has less to flush.
            let end = end.min(partition.log.state().end());
            if cannot_flush || partition.log.flushed_offset() >= end {
                return;
            }
        }
        flush(logs, partition);
        notified.await;
    }
}

/// If a flush is running, waits for the partition's next job to end.
pub(crate) async fn wait_for_current_flush(partition: &PartitionRef) {
    let jobs_done = Rc::clone(&partition.borrow().jobs.done);
    if partition.borrow().jobs.is_flushing {
        jobs_done.notified().await;
    }
}

/// Completes when no flush runs, and nothing is compacted or removed. None begins until the caller next waits, and none ever of a
/// partition that is gone.
pub(crate) async fn wait_for_jobs(partition: &PartitionRef) {
    // Nobody waits for a pass over a whole log.
    partition.borrow().log.interrupt_compaction();
    let jobs_done = Rc::clone(&partition.borrow().jobs.done);
    loop {
        let notified = jobs_done.notified();
        {
            let partition = partition.borrow();
            if !partition.jobs.is_flushing && partition.jobs.removal_jobs == 0 {
                return;
            }
        }
        notified.await;
    }
}

pub(super) fn begin_flush(partition: &PartitionRef) -> Option<FlushJob> {
    let mut partition = partition.borrow_mut();
    if partition.jobs.is_flushing || !partition.is_attached() {
        return None;
    }
    let job = partition.log.flush_job()?;
    partition.jobs.is_flushing = true;
    Some(job)
}
