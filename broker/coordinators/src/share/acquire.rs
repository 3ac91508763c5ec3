//! Serves ShareFetch: reads the log at a share partition's available offsets, and acquires those
//! records for the member.

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use broker_base::ids::PartitionId;
use broker_base::memory::MemoryBudget;
use broker_replicas::partition::FetchIsolation;
use broker_replicas::partition::FetchWait;
use broker_transfer::log_reader::{LogReadResult, LogReader, Reader};
use engine::Offset;
use engine::log::compact::AbortedTransactions;
use engine::share::{AcquireLimits, Acquired, LogSlice, ShareError};
use wire::ErrorCode;
use wire::queue::CachedBatch;
use wire::record::{Batches, Header};
use world::tasks::spawn_local;

use super::SharePartitions;
use super::partition::{LedPartition, Status};
use super::peers::check;

/// The maximum number of log reads per partition in one pass, so that other work can run.
const READS_MAX: usize = 16;
/// The maximum bytes per log read, unless one batch is larger.
pub(super) const READ_BYTES_MAX: usize = 1 << 20;
/// A read has room for a transaction marker after its records, so that the marker is skipped with them.
const MARKER_BYTES: usize = 78;
const MEMORY_POLL_INTERVAL: Duration = Duration::from_millis(20);

/// The average record and batch sizes of the previous read. They convert a ShareFetch's record
/// limit into a number of bytes to read.
#[derive(Default)]
pub(super) struct SizeEstimate {
    record: usize,
    batch: usize,
}

impl SizeEstimate {
    fn bytes_for(&self, records: i64) -> usize {
        self.record.saturating_mul(records as usize).saturating_add(self.batch + MARKER_BYTES)
    }

    fn update(&mut self, records: &wire::Records) {
        let batches = records.chunks().flat_map(|chunk| Batches::new(chunk).flatten());
        let (batches, count) = batches.fold((0, 0), |(batches, count), it| {
            (batches + 1, count + it.header().record_count.max(0) as usize)
        });
        *self =
            Self { record: records.len() / count.max(1), batch: records.len() / batches.max(1) };
    }
}

/// One pass of a ShareFetch over its partitions.
#[derive(Clone)]
pub struct ShareRead {
    pub group: Arc<str>,
    /// The acquiring member, and the remaining record and byte limits of its request.
    pub demand: AcquireLimits,
    /// If fewer bytes are available at the end of a log and nothing has been acquired yet, they are
    /// left for a later pass.
    pub min_bytes: usize,
    /// Woken when another pass may find more.
    pub wait: Arc<FetchWait>,
    /// The budget for responses.
    pub memory: MemoryBudget,
    /// The batches that the member need not be sent again.
    pub cached: Option<Arc<[CachedBatch]>>,
}

impl ShareRead {
    /// Acquires records of a partition of this shard. `is_new` is set if the session has just added the partition.
    pub async fn acquire(
        &mut self,
        share: &Rc<SharePartitions>,
        id: PartitionId,
        is_new: bool,
    ) -> Result<Acquired, ShareError> {
        let partition = share.share_partition(id, &self.group)?;
        partition.fetched_at.set(share.replicas.now().tick);
        if is_new && partition.status() == Status::Active && !partition.state.borrow().has_locks() {
            // The group may have been reset or deleted while it had no members.
            partition.set_status(Status::Paused);
        }
        let mut acquired = Acquired::default();
        if self.demand.is_met() {
            return Ok(acquired);
        }
        partition.fetches.borrow_mut().watch(&self.wait);
        let result = self.read_available(share, &partition, &mut acquired).await;
        if acquired.ranges.is_empty() {
            return result.map(|()| acquired);
        }
        if self.is_cached(id, &acquired.records) {
            acquired.records = wire::Records::EMPTY;
        }
        // Return the acquired records even if a later read failed. The next fetch reports that
        // error.
        let (counts, count) = (share.replicas.counters(), acquired.count());
        counts.record_sent(
            partition.replica.borrow().topic_metrics_index(),
            acquired.records.len() as u64,
            count,
        );
        counts.share.delivered.add(count);
        Ok(acquired)
    }

    fn is_cached(&self, id: PartitionId, records: &wire::Records) -> bool {
        let (Some(cached), Some(chunk)) = (&self.cached, records.chunks().next()) else {
            return false;
        };
        Header::parse(chunk).is_ok_and(|it| {
            it.size == records.len()
                && cached.contains(&CachedBatch::new((id.topic, id.index), &it))
        })
    }

    /// Whether the response may hold a read of this size. If not, the fetch is woken once it may.
    fn has_memory_for(&self, share: &SharePartitions, bytes: usize) -> bool {
        let excess = bytes.saturating_sub(self.demand.bytes);
        if self.memory.allows_excess(excess) {
            return true;
        }
        let clock = Arc::clone(&share.replicas.node.world.clock);
        let memory = self.memory.clone();
        let wait = Arc::downgrade(&self.wait);
        // Ends with the request, at the latest.
        spawn_local(async move {
            while wait.strong_count() > 0 && !memory.allows_excess(excess) {
                clock.sleep(MEMORY_POLL_INTERVAL).await;
            }
            if let Some(wait) = wait.upgrade() {
                wait.wake();
            }
        });
        false
    }

    async fn read_available(
        &mut self,
        share: &SharePartitions,
        partition: &LedPartition,
        acquired: &mut Acquired,
    ) -> Result<(), ShareError> {
        let mut sizes = partition.reading.lock().await;
        match partition.status() {
            Status::Active => {}
            Status::Failed(error) => return Err(error),
            Status::Paused | Status::Closed => return Ok(()),
        }
        let committed = partition.refresh().is_read_committed;
        let mut next = 0;
        for _ in 0..READS_MAX {
            let Some(available) = partition.state.borrow().next_available(next) else {
                return Ok(());
            };
            let (from, log_start) = (available.start, partition.replica.borrow().offsets().start);
            if from < log_start {
                partition.change(|state| state.skip_deleted(log_start));
                continue;
            }
            partition.replica.borrow_mut().readers_mut().watch(
                FetchIsolation::HighWatermark,
                &self.wait,
                0,
            );
            if from >= partition.replica.borrow().offsets().high_watermark {
                return Ok(());
            }
            let bytes = sizes.bytes_for(self.demand.wanted().min(available.end - from));
            let mut result = read(
                share,
                partition.id,
                from,
                bytes.max(self.min_bytes).min(self.demand.bytes),
                committed,
            )
            .await;
            result.pending_download.iter().for_each(|load| load.watch(&self.wait));
            if result.error == ErrorCode::OffsetOutOfRange.number() {
                // Retention ran during the read.
                continue;
            }
            check(result.error, None)?;
            if result.bytes == 0
                || (result.bytes < self.min_bytes
                    && self.demand.acquired == 0
                    && !result.has_more())
                || !self.has_memory_for(share, result.records.len())
            {
                return Ok(());
            }
            share.replicas.counters().reads[result.source as usize].inc();
            sizes.update(&result.records);
            let aborted = if committed {
                result.aborted_ranges(&share.replicas).await?
            } else {
                AbortedTransactions::default()
            };
            // Leadership may have moved during the read.
            share.led_log(partition.id)?;
            if partition.status() != Status::Active {
                return Ok(());
            }
            let slice = LogSlice { from, records: result.records, aborted };
            let now = share.replicas.now();
            match partition.change(|state| state.acquire(&slice, &mut self.demand, acquired, now)) {
                Some(offset) => next = offset,
                None => return Ok(()),
            }
        }
        self.wait.wake();
        Ok(())
    }
}

/// Reads the log as a consumer would. Returns at least one batch, unless it must first be
/// downloaded from remote storage.
pub(super) async fn read(
    share: &SharePartitions,
    id: PartitionId,
    from: Offset,
    max_bytes: usize,
    committed: bool,
) -> LogReadResult {
    let reader = Reader::Consumer { read_committed: committed, rack: None, dirty_partitions: None };
    let reader = LogReader { replicas: &share.replicas, tiers: &share.tiers, reader: &reader };
    reader.read_partition(id, from, max_bytes.clamp(1, READ_BYTES_MAX)).await
}
