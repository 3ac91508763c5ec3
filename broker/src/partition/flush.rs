//! Makes a partition's records survive a power loss, one job at a time: while one runs, appends gather
//! for the next (group commit).

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use engine::Offset;
use storage::{FlushError, FlushJob, FlushTicket};
use tokio::sync::Notify;
use world::tasks::{Pool, Turns, blocking, spawn_local};

use super::{Partition, PartitionRef};
use crate::log_manager::LogManager;

/// So many logs are flushed in one go; fewer each by itself, with no more of the volume than is theirs.
pub(crate) const FLUSHED_TOGETHER_MIN: usize = 64;

/// So many flushes are begun, or taken note of, before the shard does something else.
const FLUSHES_AT_ONCE: u32 = 64;

/// What a flush that found no room waits before it is tried again.
const FULL_PAUSE: Duration = Duration::from_secs(1);

/// The jobs that run on a partition's files.
#[derive(Default)]
pub(super) struct Jobs {
    /// A flush or a truncation is running.
    pub(super) is_flushing: bool,
    /// The number of running jobs that delete or replace segments.
    pub(super) removing: u32,
    /// A timer will start a flush, for `flush.ms`.
    pub(super) is_flush_scheduled: bool,
    /// A follower waits until all records below this offset are on disk.
    flush_awaited: Offset,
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
    if let Some(job) = begin(partition) {
        carry_on(logs, partition, job);
    }
}

/// Goes on with a flush that was begun before the log was a partition's, and found no room.
pub(crate) fn resume_flush(logs: &Arc<LogManager>, partition: &PartitionRef, job: FlushJob) {
    partition.borrow_mut().jobs.is_flushing = true;
    carry_on(logs, partition, job);
}

/// Carries out a flush that was begun. Where there is no room for it, it waits for some.
fn carry_on(logs: &Arc<LogManager>, partition: &PartitionRef, mut job: FlushJob) {
    let logs = Arc::clone(logs);
    let partition = Rc::clone(partition);
    spawn_local(async move {
        let mut is_told = false;
        loop {
            let work = move || {
                let flushed = job.run();
                (job, flushed)
            };
            let (same_job, flushed) = run(&logs, work).await;
            job = same_job;
            match flushed {
                Ok(ticket) => {
                    if !ended(&partition, ticket) {
                        return;
                    }
                    match begin(&partition) {
                        Some(next) => job = next,
                        None => return,
                    }
                }
                Err(error) if error.is_full() && !logs.node.lifecycle.is_stopping() => {
                    if !partition.borrow().is_here() {
                        return not_wanted(&partition);
                    }
                    if !std::mem::replace(&mut is_told, true) {
                        let partition = partition.borrow();
                        tracing::warn!(
                            partition = %partition.name(),
                            %error,
                            "flush is waiting for free disk space or file descriptors"
                        );
                    }
                    logs.node.world.clock.sleep(FULL_PAUSE).await;
                }
                Err(error) => return failed(&logs, &partition, &error),
            }
        }
    });
}

/// Runs a flush, and takes note of how long that is.
async fn run<T: Send + 'static>(logs: &LogManager, work: impl FnOnce() -> T + Send + 'static) -> T {
    let clock = &logs.node.world.clock;
    let began = clock.tick();
    logs.metrics.flushes.began(began);
    let done = blocking(&*logs.node.world.tasks, Pool::Flush, work).await;
    logs.metrics.flushes.ended(began, clock.tick());
    done
}

/// Flushes partitions: a few each by itself, which this does not wait for; many in one go.
pub(crate) async fn flush_all(logs: &Arc<LogManager>, partitions: Vec<PartitionRef>) {
    if partitions.len() < FLUSHED_TOGETHER_MIN {
        partitions.iter().for_each(|partition| flush(logs, partition));
    } else {
        flush_together(logs, partitions).await;
    }
}

async fn flush_together(logs: &Arc<LogManager>, partitions: Vec<PartitionRef>) {
    let mut turns = Turns::after_each(FLUSHES_AT_ONCE);
    let (mut begun, mut jobs) = (Vec::new(), Vec::new());
    for partition in partitions {
        // From here on, and until it is taken note of, others take the flush for one that runs.
        if let Some(job) = begin(&partition) {
            begun.push(partition);
            jobs.push(job);
        }
        turns.step().await;
    }
    let root = logs.log_dir.path().to_owned();
    let work = move || {
        let flushed = FlushJob::run_all(&mut jobs, &root);
        (jobs, flushed)
    };
    match run(logs, work).await {
        (_, Ok(tickets)) => {
            for (partition, ticket) in begun.iter().zip(tickets) {
                if ended(partition, ticket) {
                    flush(logs, partition);
                }
                turns.step().await;
            }
        }
        (jobs, Err(error)) if error.is_full() => {
            for (partition, job) in begun.iter().zip(jobs) {
                carry_on(logs, partition, job);
            }
        }
        (_, Err(error)) => {
            // Without a turn for others: none of them may go on with a log that has failed.
            begun.iter().for_each(|partition| failed(logs, partition, &error));
        }
    }
}

/// Takes note of a flush; says whether another is wanted.
pub(super) fn ended(partition: &PartitionRef, ticket: FlushTicket) -> bool {
    let mut partition = partition.borrow_mut();
    partition.jobs.flush_ended();
    if !partition.is_here() {
        return false;
    }
    let flushed = partition.log.flushed(ticket);
    let acknowledges = partition.settings.durability == config::Durability::Fsync;
    if acknowledges {
        partition.advance();
    }
    // Also where no producer waits any more: whoever leads next has to vouch for it before it can be read.
    let has_grown = flushed < partition.log.state().end();
    (acknowledges && has_grown)
        || flushed < partition.jobs.flush_awaited
        || partition.is_flush_due()
}

/// A flush found no room, of a log that is to be removed.
fn not_wanted(partition: &PartitionRef) {
    let mut partition = partition.borrow_mut();
    partition.jobs.flush_ended();
}

fn failed(logs: &Arc<LogManager>, partition: &PartitionRef, error: &FlushError) {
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
pub(crate) async fn flushed(logs: &Arc<LogManager>, partition: &PartitionRef) {
    let (end, done) = {
        let mut partition = partition.borrow_mut();
        let end = partition.log.state().end();
        partition.jobs.flush_awaited = partition.jobs.flush_awaited.max(end);
        (end, Rc::clone(&partition.jobs.done))
    };
    loop {
        let ended = done.notified();
        {
            let partition = partition.borrow();
            let is_hopeless = !partition.is_here() || partition.log.failure().is_some();
            // A log that was cut meanwhile has less to flush.
            let end = end.min(partition.log.state().end());
            if is_hopeless || partition.log.flushed_offset() >= end {
                return;
            }
        }
        flush(logs, partition);
        ended.await;
    }
}

/// If a flush is running, waits for the partition's next job to end.
pub(crate) async fn current_flush_ended(partition: &PartitionRef) {
    let done = Rc::clone(&partition.borrow().jobs.done);
    if partition.borrow().jobs.is_flushing {
        done.notified().await;
    }
}

/// Completes when no flush runs, and nothing is compacted or removed. None begins until the caller next waits, and none ever of a
/// partition that is gone.
pub(crate) async fn jobs_ended(partition: &PartitionRef) {
    // Nobody waits for a pass over a whole log.
    partition.borrow().log.interrupt_compaction();
    let done = Rc::clone(&partition.borrow().jobs.done);
    loop {
        let ended = done.notified();
        {
            let partition = partition.borrow();
            if !partition.jobs.is_flushing && partition.jobs.removing == 0 {
                return;
            }
        }
        ended.await;
    }
}

pub(super) fn begin(partition: &PartitionRef) -> Option<FlushJob> {
    let mut partition = partition.borrow_mut();
    if partition.jobs.is_flushing || !partition.is_here() {
        return None;
    }
    let job = partition.log.flush_job()?;
    partition.jobs.is_flushing = true;
    Some(job)
}
