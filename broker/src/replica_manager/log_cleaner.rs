//! Compacts logs, one at a time per broker, which bounds the disk load and the memory for the offset map.

use std::rc::Rc;
use std::time::Duration;

use storage::{CompactError, Replaced};
use world::tasks::{Pool, blocking};

use super::ReplicaManager;
use crate::partition::{Partition, PartitionRef, flush};

impl ReplicaManager {
    /// Looks now and then which logs are worth it.
    pub(crate) async fn compact_now_and_then(self: Rc<Self>) {
        loop {
            let pause = self.node.state().settings.broker.cleaner_backoff_ms;
            let pause = Duration::from_millis(pause.unsigned_abs().max(1));
            self.node.world.clock.sleep(pause).await;
            if !self.node.state().settings.broker.cleaner_enable {
                continue;
            }
            for partition in self.open_partitions() {
                if partition.borrow().log_config().compact {
                    let Ok(_turn) = self.logs.cleaning.acquire().await else { return };
                    self.compact(&partition).await;
                }
            }
        }
    }

    async fn compact(self: &Rc<Self>, partition: &PartitionRef) {
        let keys_bytes_max = self.logs.cleaner_bytes_max();
        // The next append would roll too, but there may be none.
        if partition.borrow().is_compaction_overdue(self.now()) {
            self.roll(partition).await;
        }
        let job = partition.borrow_mut().compact_job(self.now(), keys_bytes_max);
        let Some(mut job) = job else {
            // That may be what it waits for.
            return flush(&self.logs, partition);
        };
        let (mut before, mut after) = (0, 0);
        while partition.borrow_mut().begin_compaction_step(&job) {
            let work = move || {
                let done = job.step();
                (job, done)
            };
            let (same, done) = blocking(&*self.node.world.tasks, Pool::Clean, work).await;
            job = same;
            let Some((had, has)) = self.take_compacted(partition, done) else { break };
            (before, after) = (before + had, after + has);
            let rate = self.node.state().settings.broker.cleaner_bytes_per_second;
            let pause = Duration::try_from_secs_f64((had + has) as f64 / rate);
            self.node.world.clock.sleep(pause.unwrap_or(Duration::ZERO)).await;
        }
        let mut partition = partition.borrow_mut();
        partition.end_compaction(&job);
        if before > 0 {
            tracing::info!(partition = %partition.name(), before, after, "compacted a log");
        }
    }

    /// Gives the bytes that a step has read and written; `None` if it was the last one.
    fn take_compacted(
        &self,
        partition: &PartitionRef,
        done: Result<Option<Replaced>, CompactError>,
    ) -> Option<(u64, u64)> {
        let mut partition = partition.borrow_mut();
        let bytes = match done {
            Ok(Some(replaced)) => {
                let (had, has) = replaced.bytes;
                self.logs.metrics.compaction.read_bytes.add(had);
                self.logs.metrics.compaction.written_bytes.add(has);
                // A log that was given away meanwhile counts as its folder is removed.
                if partition.is_here() {
                    partition.apply_compaction(replaced);
                    self.logs.storage.add(has);
                    self.logs.storage.remove(had);
                }
                Some((had, has))
            }
            Ok(None) | Err(CompactError::Interrupted) => None,
            Err(error) => {
                self.is_not_compacted(&mut partition, &error);
                None
            }
        };
        partition.file_job_ended();
        bytes
    }

    fn is_not_compacted(&self, partition: &mut Partition, error: &CompactError) {
        let is_news = match error {
            // Other replicas may have what is damaged here.
            CompactError::Read(error) => self.read_failed(partition.id(), error),
            CompactError::Swap { .. } => {
                // What is on disk is known to the next start only.
                partition.fail(&error.to_string());
                self.logs.report_disk_error(error, false);
                true
            }
            CompactError::Write { .. } | CompactError::Interrupted => true,
        };
        self.logs.metrics.compaction.failures.one();
        if is_news {
            tracing::warn!(partition = %partition.name(), %error, "log compaction failed");
        }
    }
}
