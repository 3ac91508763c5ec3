//! Reads the log at a share partition's available offsets, and locks what it finds.

use std::rc::Rc;
use std::sync::Arc;

use engine::Offset;
use engine::log::compact::Aborted;
use engine::session::Wanted;
use engine::share::{Acquired, Demand, LogSlice, ShareError};
use wire::ErrorCode;
use wire::record::Batches;
use world::tasks::{Pool, blocking};

use super::partition::{LedPartition, Status};
use super::peers::check;
use crate::errors::KafkaCode;
use crate::ids::PartitionId;
use crate::log_reader::{LogReadResult, LogReader, PartitionRead, Reader};
use crate::partition::FetchWait;
use crate::shard::Shard;

/// Log reads per partition before other work gets a turn.
const READS_MAX: usize = 16;
/// Bytes per log read, unless one batch is larger.
pub(super) const READ_BYTES_MAX: usize = 1 << 20;

/// Sizes in the previous read. A fetch asks for records, and the log is read by bytes.
#[derive(Default)]
pub(super) struct SizeEstimate {
    record: usize,
    batch: usize,
}

impl SizeEstimate {
    fn bytes_for(&self, records: i64) -> usize {
        self.record.saturating_mul(records as usize).saturating_add(self.batch)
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
pub(crate) struct ShareRead {
    pub(crate) group: Arc<str>,
    pub(crate) demand: Demand,
    /// Less than this at the end of a log is left for a later pass.
    pub(crate) min_bytes: usize,
    /// Woken when another pass may find more.
    pub(crate) wait: Arc<FetchWait>,
}

impl ShareRead {
    /// Acquires records of a partition of `shard`. `is_new` is set if the session has just added the partition.
    pub(crate) async fn acquire(
        &mut self,
        shard: &Rc<Shard>,
        id: PartitionId,
        is_new: bool,
    ) -> Result<Acquired, ShareError> {
        let partition = shard.share_partition(id, &self.group)?;
        partition.fetched_at.set(shard.replicas.now().tick);
        if is_new
            && partition.status() == Status::Active
            && partition.state.borrow().deadline().is_none()
        {
            // The group may have been reset or deleted while it had no members.
            partition.set_status(Status::Paused);
        }
        let mut acquired = Acquired::default();
        if self.demand.is_met() {
            return Ok(acquired);
        }
        partition.fetches.borrow_mut().watch(&self.wait);
        let result = self.read_available(shard, &partition, &mut acquired).await;
        if acquired.ranges.is_empty() {
            return result.map(|()| acquired);
        }
        // An error in a later read is left to the next fetch.
        let (counts, count) = (shard.replicas.counts(), acquired.count());
        counts.sent(partition.log.borrow().counted_as, acquired.records.len() as u64, count);
        counts.share.delivered.add(count);
        Ok(acquired)
    }

    async fn read_available(
        &mut self,
        shard: &Shard,
        partition: &LedPartition,
        acquired: &mut Acquired,
    ) -> Result<(), ShareError> {
        let mut sizes = partition.reading.lock().await;
        match partition.status() {
            Status::Active => {}
            Status::Failed(error) => return Err(error),
            Status::Paused | Status::Closed => return Ok(()),
        }
        let committed = partition.refresh_policy().is_read_committed;
        let mut next = 0;
        for _ in 0..READS_MAX {
            let Some(available) = partition.state.borrow().next_available(next) else {
                return Ok(());
            };
            let (from, log_start) = (available.start, partition.log.borrow().log.state().start());
            if from < log_start {
                partition.change(|state| state.skip_deleted(log_start));
                continue;
            }
            partition.log.borrow_mut().readers.watch(&self.wait);
            if from >= partition.log.borrow().log.state().high_watermark() {
                return Ok(());
            }
            let bytes = sizes.bytes_for(self.demand.records.min(available.end - from));
            let mut found = read(
                shard,
                partition.id,
                from,
                bytes.max(self.min_bytes).min(self.demand.bytes),
                committed,
            )
            .await;
            found.load.iter().for_each(|load| load.watch(&self.wait));
            if found.error == ErrorCode::OffsetOutOfRange.number() {
                // Retention ran during the read.
                continue;
            }
            check(found.error, None)?;
            if found.bytes == 0
                || (found.bytes < self.min_bytes && !self.demand.has_records && !found.is_cut())
            {
                return Ok(());
            }
            shard.replicas.counts().reads[found.from as usize].one();
            sizes.update(&found.records);
            let aborted = if committed { aborted(shard, &mut found).await? } else { Vec::new() };
            // Leadership may have moved during the read.
            shard.led_log(partition.id)?;
            if partition.status() != Status::Active {
                return Ok(());
            }
            let slice =
                LogSlice { from, records: found.records, aborted: aborted.into_iter().collect() };
            let now = shard.replicas.now().tick;
            match partition.change(|state| state.acquire(&slice, &mut self.demand, acquired, now)) {
                Some(offset) => next = offset,
                None => return Ok(()),
            }
        }
        self.wait.wake();
        Ok(())
    }
}

/// Reads at least one batch as a consumer would, unless it has to be loaded from the bucket first.
pub(super) async fn read(
    shard: &Shard,
    id: PartitionId,
    from: Offset,
    max_bytes: usize,
    committed: bool,
) -> LogReadResult {
    let max_bytes = max_bytes.clamp(1, READ_BYTES_MAX);
    let wanted = Wanted {
        fetch_offset: from,
        max_bytes: max_bytes as i32,
        current_leader_epoch: -1,
        last_fetched_epoch: -1,
        log_start_offset: -1,
    };
    let reader = Reader::Consumer { committed, rack: None };
    let reader =
        LogReader { replicas: &shard.replicas, tiers: &shard.remote_log.tiers, reader: &reader };
    let mut found = Vec::new();
    reader.read(&[PartitionRead { slot: 0, id, wanted }], &mut found, max_bytes, None).await;
    found.pop().unwrap_or_else(|| LogReadResult::refused(0, ErrorCode::NotLeaderOrFollower))
}

async fn aborted(shard: &Shard, found: &mut LogReadResult) -> Result<Vec<Aborted>, ErrorCode> {
    let all = match found.aborted.take().map(|search| search.up_to(found.next())) {
        None => Ok(std::mem::take(&mut found.known_aborted)),
        Some(search) if search.is_in_memory() => search.run(),
        Some(search) => {
            blocking(&*shard.replicas.node.world.tasks, Pool::Read, move || search.run()).await
        }
    };
    let all = all.map_err(|error| error.code())?.into_iter();
    Ok(all
        .map(|it| Aborted {
            producer_id: it.producer_id,
            first: it.first_offset,
            last: it.last_offset,
        })
        .collect())
}
