//! Flushes a partition's log, one job at a time. Appends made during a flush share the next one
//! (group commit).

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use config::Durability;
use engine::disk::{Load, Work};
use storage::{FlushError, FlushJob, FlushReceipt};
use world::tasks::{PeriodicYield, Pool, blocking};

use super::{Partition, PartitionRef, WorkList};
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

/// A sync that takes this long shows that the disk is saturated. A flush may have a second's records to write.
const SATURATED_JOURNAL_SYNC: Duration = Duration::from_millis(100);
const SATURATED_FLUSH: Duration = Duration::from_millis(800);

impl Partition {
    /// Whether a flush is running that may have much to write. This excludes `fsync` partitions,
    /// which are flushed constantly but in small amounts.
    pub(crate) fn is_flushing_in_bulk(&self) -> bool {
        self.jobs.is_flushing() && self.settings.durability == Durability::Replicated
    }

    /// Sets how much the log may get between two syncs, and still use the journal.
    pub(crate) fn limit_journal_use(&mut self, scheduler: &DiskScheduler) {
        let bytes = match self.settings.durability {
            Durability::Fsync => scheduler.journal_bytes_max(),
            Durability::Replicated => JOURNAL_REPLICATED_BYTES_MAX,
        };
        self.log.write_policy_mut().set_journal_limit(bytes);
    }

    /// Whether acknowledgements wait for large syncs.
    pub fn is_busy(&self, scheduler: &DiskScheduler) -> bool {
        self.settings.durability == Durability::Fsync
            && self.log.flush_progress().bytes_per_sync() >= scheduler.cost.busy_bytes_min()
    }

    /// Classifies the writes of an `fsync` partition that is about to append `bytes`.
    fn disk_load(&self, bytes: usize, scheduler: &DiskScheduler, now: Duration) -> Load {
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
        if self.settings.durability == Durability::Replicated {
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

/// Makes these partitions' appends to the journal durable, and sends the acknowledgements that waited for that.
pub async fn sync_journal(logs: &LogManager, partitions: &[PartitionRef]) {
    let waiting = partitions
        .iter()
        .filter(|partition| partition.borrow().log.flush_progress().needs_journal_sync());
    let points: Vec<_> = waiting
        .map(|it| (it, it.borrow_mut().log.flush_progress_mut().begin_journal_sync()))
        .collect();
    if points.is_empty() {
        return;
    }
    let journal = Arc::clone(logs.log_dir.journal());
    // A log that bypasses the journal is counted by its flush.
    let is_busy = |partition: &Partition| {
        partition.is_busy(&logs.scheduler) && !partition.log.flush_progress().has_bypassed_journal()
    };
    let busy_count = points.iter().filter(|(it, _)| is_busy(&it.borrow())).count();
    let _busy = logs.scheduler.count_busy_logs(busy_count);
    let now = logs.node.world.clock.tick();
    let is_live = |partition: &Partition| {
        partition.settings.durability == Durability::Fsync
            && partition.disk_load(0, &logs.scheduler, now) == Load::Live
    };
    let has_live_traffic = points.iter().any(|(it, _)| is_live(&it.borrow()));
    if has_live_traffic {
        logs.scheduler.begin_journal_sync();
    }
    let (result, duration) = run_timed(logs, Pool::Journal, move || journal.sync()).await;
    if has_live_traffic {
        logs.scheduler.record_journal_sync(duration);
    } else if busy_count > 0 {
        logs.scheduler.record_bulk_sync(duration);
    }
    if let Err(error) = result {
        let reason = format!("cannot sync {}: {error}", logs.log_dir.journal().path().display());
        points.iter().for_each(|(partition, _)| partition.borrow_mut().fail(&reason));
        return logs.disk_failure.report(&reason);
    }
    for (partition, point) in points {
        let mut partition = partition.borrow_mut();
        if partition.is_attached() {
            partition.log.flush_progress_mut().complete_journal_sync(point);
            if partition.settings.durability == Durability::Fsync {
                partition.maybe_advance_high_watermark();
            }
        }
    }
}

/// Starts a flush unless one is running, and repeats it while newer records also need an immediate
/// flush. A failed flush takes the whole log directory offline, because the state of the disk is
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

/// Runs a started flush in the background. On a full disk, it retries until there is space.
fn spawn_flush(logs: &Arc<LogManager>, partition: &PartitionRef, mut job: FlushJob) {
    let supervisor = &logs.node.supervisor;
    let logs = Arc::clone(logs);
    let partition = Rc::clone(partition);
    supervisor.spawn_essential("flush", async move {
        let mut warned = false;
        loop {
            let work = move || {
                let result = job.run();
                (job, result)
            };
            // Nobody waits for the flush of records that the journal has.
            let is_busy = partition.borrow().is_busy(&logs.scheduler)
                && partition.borrow().log.flush_progress().has_bypassed_journal();
            let busy = logs.scheduler.count_busy_logs(usize::from(is_busy));
            let ((returned_job, result), duration) = run_timed(&logs, Pool::Flush, work).await;
            drop(busy);
            if is_busy {
                logs.scheduler.record_bulk_sync(duration);
            }
            job = returned_job;
            match result {
                Ok(receipt) => {
                    if !complete_flush(&partition, receipt) {
                        return;
                    }
                    match begin_flush(&partition) {
                        Some(next) => job = next,
                        None => return,
                    }
                }
                Err(error) if error.is_full() && !logs.node.lifecycle.is_stopping() => {
                    if !partition.borrow().is_attached() {
                        return partition.borrow_mut().jobs.end_flush();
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

/// Runs flush work in a pool, and records and returns its duration.
async fn run_timed<T: Send + 'static>(
    logs: &LogManager,
    pool: Pool,
    work: impl FnOnce() -> T + Send + 'static,
) -> (T, Duration) {
    let clock = &logs.node.world.clock;
    let started_at = clock.tick();
    logs.metrics.flushes.on_start(started_at);
    let result = blocking(&*logs.node.world.tasks, pool, work).await;
    let now = clock.tick();
    logs.metrics.flushes.on_end(started_at, now);
    if now
        >= started_at + if pool == Pool::Journal { SATURATED_JOURNAL_SYNC } else { SATURATED_FLUSH }
    {
        logs.metrics.flushes.saturated.mark(started_at, now);
    }
    (result, now.saturating_sub(started_at))
}

/// Flushes partitions: a few individually, without waiting, or many in bulk.
pub async fn flush_all(logs: &Arc<LogManager>, partitions: Vec<PartitionRef>) {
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
    match run_timed(logs, Pool::Flush, work).await.0 {
        (_, Ok(receipts)) => {
            for (partition, receipt) in started.iter().zip(receipts) {
                if complete_flush(partition, receipt) {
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
            // Do not yield here: no other task may continue with a log whose flush has failed.
            started.iter().for_each(|partition| fail_flush(logs, partition, &error));
        }
    }
}

/// Applies the result of a flush. Returns whether another flush is needed.
pub(super) fn complete_flush(partition: &PartitionRef, receipt: FlushReceipt) -> bool {
    let mut partition = partition.borrow_mut();
    partition.jobs.end_flush();
    if !partition.is_attached() {
        return false;
    }
    let flushed_offset = partition.log.complete_flush(receipt);
    let is_fsync = partition.settings.durability == Durability::Fsync;
    if is_fsync {
        partition.maybe_advance_high_watermark();
    }
    // Flush even if no producer waits any more: the next leader cannot commit unflushed records.
    let has_unflushed = flushed_offset < partition.log.state().end();
    let is_awaited = (is_fsync && has_unflushed) || partition.is_flush_due();
    let is_queued = partition.work_lists.contains(WorkList::SegmentSync);
    (is_awaited && partition.log.needs_flush() && !is_queued)
        || partition.jobs.is_flush_awaited(flushed_offset)
}

fn fail_flush(logs: &Arc<LogManager>, partition: &PartitionRef, error: &FlushError) {
    let mut partition = partition.borrow_mut();
    tracing::error!(
        partition = %partition.name(), %error,
        "flush failed; writes are disabled until the broker restarts"
    );
    partition.fail(&error.to_string());
    partition.jobs.end_flush();
    logs.report_disk_error(error, error.is_full());
}

/// Waits until all records written so far are flushed, or the log is detached or has failed.
pub async fn wait_until_flushed(logs: &Arc<LogManager>, partition: &PartitionRef) {
    let (end, jobs_done) = {
        let mut partition = partition.borrow_mut();
        let end = partition.log.state().end();
        partition.jobs.await_flush(end);
        (end, partition.jobs.done())
    };
    loop {
        let notified = jobs_done.notified();
        {
            let partition = partition.borrow();
            let cannot_flush = !partition.is_attached() || partition.log.failure().is_some();
            // The log may have been truncated in the meantime.
            let end = end.min(partition.log.state().end());
            if cannot_flush || partition.log.flush_progress().flushed_offset() >= end {
                return;
            }
        }
        flush(logs, partition);
        notified.await;
    }
}

/// If a flush is running, waits for the partition's next job to end.
pub(crate) async fn wait_for_current_flush(partition: &PartitionRef) {
    let jobs_done = partition.borrow().jobs.done();
    if partition.borrow().jobs.is_flushing() {
        jobs_done.notified().await;
    }
}

/// Waits until no flush, compaction or removal job is running. No job starts before the caller's
/// next await, and none ever starts on a detached partition.
pub(crate) async fn wait_for_jobs(partition: &PartitionRef) {
    // Interrupt compaction instead of waiting for a pass over the whole log.
    partition.borrow().log.compaction().interrupt();
    let jobs_done = partition.borrow().jobs.done();
    loop {
        let notified = jobs_done.notified();
        if partition.borrow().jobs.is_idle() {
            return;
        }
        notified.await;
    }
}

pub(super) fn begin_flush(partition: &PartitionRef) -> Option<FlushJob> {
    let mut partition = partition.borrow_mut();
    if partition.jobs.is_flushing() || !partition.is_attached() {
        return None;
    }
    let job = partition.log.flush_job()?;
    partition.jobs.begin_flush();
    Some(job)
}
