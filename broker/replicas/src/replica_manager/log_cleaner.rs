//! Compacts logs, one at a time per broker, which bounds the disk load and the memory for the offset map.

use std::rc::Rc;
use std::time::Duration;

use storage::{CompactError, SegmentReplacement};
use world::tasks::{Pool, blocking};

use super::ReplicaManager;
use crate::partition::{Partition, PartitionRef, flush};

impl ReplicaManager {
    /// Periodically compacts the logs that are dirty enough.
    pub async fn run_log_cleaner(self: Rc<Self>) {
        loop {
            let delay = self.node.state().settings.broker.cleaner_backoff_ms;
            let delay = Duration::from_millis(delay.unsigned_abs().max(1));
            self.node.world.clock.sleep(delay).await;
            if !self.node.may_compact() {
                continue;
            }
            for partition in self.open_partitions() {
                if partition.borrow().settings().log.compact
                    && !partition.borrow().settings().is_deleted
                {
                    let Ok(_permit) = self.logs.cleaner_permit.acquire().await else { return };
                    self.compact(&partition).await;
                }
            }
        }
    }

    async fn compact(self: &Rc<Self>, partition: &PartitionRef) {
        let keys_bytes_max = self.logs.cleaner_bytes_max();
        // Roll the active segment so that it can be compacted. An idle partition has no append that
        // would roll it.
        if partition.borrow().is_compaction_overdue(self.now()) {
            self.roll(partition).await;
        }
        // A tiered log may fill most of the volume, and is also compacted in the bucket.
        let scratch_bytes = self.logs.storage.scratch_bytes();
        if self.can_reclaim() && partition.borrow().uploads().should_skip_compaction(scratch_bytes)
        {
            return;
        }
        let job = partition.borrow_mut().compact_job(self.now(), keys_bytes_max);
        let Some(mut job) = job else {
            // Compaction may be waiting for segments to be flushed.
            if !partition.borrow().log().can_defer_flush() {
                flush(&self.logs, partition);
            }
            return;
        };
        let (mut before, mut after) = (0, 0);
        while partition.borrow_mut().begin_compaction_step(&job) {
            let work = move || {
                let result = job.step();
                (job, result)
            };
            let (returned_job, result) = blocking(&*self.node.world.tasks, Pool::Clean, work).await;
            job = returned_job;
            let Some((bytes_read, bytes_written)) =
                self.complete_compaction_step(partition, result)
            else {
                break;
            };
            (before, after) = (before + bytes_read, after + bytes_written);
            let rate = self.node.state().settings.broker.cleaner_bytes_per_second;
            let delay = Duration::try_from_secs_f64((bytes_read + bytes_written) as f64 / rate);
            self.node.world.clock.sleep(delay.unwrap_or(Duration::ZERO)).await;
        }
        let mut partition = partition.borrow_mut();
        partition.end_compaction(&job);
        if before > 0 {
            tracing::info!(partition = %partition.name(), before, after, "compacted a log");
        }
    }

    /// Applies the result of a step. Returns the bytes read and written, or `None` if the pass has
    /// ended.
    fn complete_compaction_step(
        &self,
        partition: &PartitionRef,
        result: Result<Option<SegmentReplacement>, CompactError>,
    ) -> Option<(u64, u64)> {
        let mut partition = partition.borrow_mut();
        let bytes = match result {
            Ok(Some(replaced)) => {
                let (bytes_read, bytes_written) = replaced.bytes;
                self.logs.metrics.compaction.read_bytes.add(bytes_read);
                self.logs.metrics.compaction.written_bytes.add(bytes_written);
                // The size of a log that was detached meanwhile is released when its directory is
                // removed.
                if partition.is_attached() {
                    partition.apply_compaction(replaced);
                    self.logs.storage.add(bytes_written);
                    self.logs.storage.remove(bytes_read);
                }
                Some((bytes_read, bytes_written))
            }
            Ok(None) | Err(CompactError::Interrupted) => None,
            Err(error) => {
                self.on_compaction_error(&mut partition, &error);
                None
            }
        };
        partition.jobs_mut().end_file_job();
        bytes
    }

    fn on_compaction_error(&self, partition: &mut Partition, error: &CompactError) {
        let should_log = match error {
            // Other replicas may have an intact copy.
            CompactError::Read(error) => self.report_read_error(partition.id(), error),
            CompactError::Swap { .. } => {
                // The state on disk is unknown until recovery at the next start.
                partition.fail(&error.to_string());
                self.logs.report_disk_error(error, false);
                true
            }
            CompactError::Write { .. } | CompactError::Interrupted => true,
        };
        self.logs.metrics.compaction.failures.inc();
        if should_log {
            tracing::warn!(partition = %partition.name(), %error, "log compaction failed");
        }
    }
}
