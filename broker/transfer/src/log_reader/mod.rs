//! The read path: reads a set of partitions within a byte budget, from memory, disk or remote storage, and
//! waits for new records. Request parsing and fetch sessions belong to the handlers.

mod empty_batches;
mod local;
mod partition;
mod reader;
mod result;
mod via_bucket;

use std::rc::Rc;
use std::sync::Arc;

use broker_base::ids::PartitionId;
use broker_replicas::partition::FetchWait;
use broker_replicas::replica_manager::ReplicaManager;
use broker_tier::TieredStorage;
use engine::Offset;
use engine::fetch_session::PartitionFetch;
use futures_util::future::join_all;
use storage::ReadRequest;
use wire::ErrorCode;
use world::tasks::PeriodicYield;

use self::empty_batches::has_only_empty_batches;
pub use self::empty_batches::without_empty_batches;
use self::local::{ShardRead, read_on_shard};
pub use self::reader::{
    DEBUGGING_REPLICA_ID, Reader, check_follower_read, check_leader_read, is_readable_follower,
};
use self::result::IGNORE_APPENDS;
pub use self::result::LogReadResult;

/// The maximum number of downloads from remote storage that one Fetch starts at a time. With more,
/// they would evict each other from the cache.
const REMOTE_DOWNLOADS_MAX: usize = 8;

/// The maximum number of times that one Fetch reads again after getting only empty batches.
const EMPTY_READ_RETRIES_MAX: usize = 256;

/// The read of one partition, which is sent to its owning shard.
#[derive(Clone)]
pub struct PartitionRead {
    /// The partition's index in the fetch plan.
    pub plan_index: usize,
    pub id: PartitionId,
    pub params: PartitionFetch,
}

impl PartitionRead {
    pub fn max_bytes(&self) -> usize {
        usize::try_from(self.params.max_bytes).unwrap_or(0)
    }
}

/// Reads partitions on behalf of one consumer, follower or internal reader.
pub struct LogReader<'a> {
    /// The replica manager of the calling shard.
    pub replicas: &'a Rc<ReplicaManager>,
    pub tiers: &'a Arc<TieredStorage>,
    /// Who requests the records.
    pub reader: &'a Reader,
}

impl LogReader<'_> {
    /// Reads up to `max_bytes` without waiting for new records, and appends to `results`. A result
    /// of at least `zero_copy_min` bytes may be a file range.
    pub async fn read(
        &self,
        reads: &[PartitionRead],
        results: &mut Vec<LogReadResult>,
        max_bytes: usize,
        zero_copy_min: Option<usize>,
    ) {
        match self.read_shards_concurrently(reads, max_bytes, zero_copy_min).await {
            Some(shard_results) => results.extend(shard_results),
            None => self.read_shards_in_sequence(reads, results, max_bytes, zero_copy_min).await,
        }
        if matches!(self.reader, Reader::Consumer { .. } | Reader::Debugging) {
            self.skip_empty_segments(reads, results, max_bytes).await;
        }
    }

    /// Reads one partition. Returns at least one batch, unless there are no records at `from` or a
    /// consumer's read is waiting for remote storage.
    pub async fn read_partition(
        &self,
        id: PartitionId,
        from: Offset,
        max_bytes: usize,
    ) -> LogReadResult {
        let params = PartitionFetch {
            fetch_offset: from,
            max_bytes: i32::try_from(max_bytes).unwrap_or(i32::MAX),
            current_leader_epoch: -1,
            last_fetched_epoch: -1,
            log_start_offset: -1,
            unsynced_from: None,
        };
        let mut results = Vec::new();
        self.read(&[PartitionRead { plan_index: 0, id, params }], &mut results, max_bytes, None)
            .await;
        results
            .pop()
            .unwrap_or_else(|| LogReadResult::with_error(0, ErrorCode::NotLeaderOrFollower))
    }

    /// Reads on all owning shards concurrently if the budget covers every partition. Returns `None`
    /// if they must be read in sequence, which is also the case for an oversized batch or a remote
    /// read.
    async fn read_shards_concurrently(
        &self,
        reads: &[PartitionRead],
        max_bytes: usize,
        zero_copy_min: Option<usize>,
    ) -> Option<Vec<LogReadResult>> {
        let shards = self.replicas.router.len();
        if shards == 1
            || self.reader.is_replica()
            || reads.iter().map(PartitionRead::max_bytes).sum::<usize>() > max_bytes
        {
            return None;
        }
        let shard_reads = (0..shards).filter_map(|owner| {
            let reads: Vec<_> =
                reads.iter().filter(|it| it.id.shard(shards) == owner).cloned().collect();
            let id = reads.first()?.id;
            let shard_read = ShardRead {
                results: Vec::with_capacity(reads.len()),
                reads,
                reader: self.reader.clone(),
                budget: max_bytes,
                remote_budget: 0,
                at_least_one: false,
                zero_copy_min,
                reservations: Vec::new(),
                disk_rounds: 0,
            };
            Some(self.read_on_owner(id, shard_read))
        });
        let mut results: Vec<_> =
            join_all(shard_reads).await.into_iter().flatten().flatten().collect();
        for result in &mut results {
            result.was_read = true;
        }
        results
            .iter()
            .all(|result| result.bytes > 0 || result.is_final() || !result.has_more())
            .then_some(results)
    }

    /// Reads every partition once, shard by shard, within the request's byte budget.
    async fn read_shards_in_sequence(
        &self,
        reads: &[PartitionRead],
        results: &mut Vec<LogReadResult>,

        max_bytes: usize,
        zero_copy_min: Option<usize>,
    ) {
        let shards = self.replicas.router.len();
        let used: usize = results.iter().map(|result| result.bytes).sum();
        let (mut budget, mut is_empty, mut downloads) =
            (max_bytes.saturating_sub(used), used == 0, 0);
        // The first partition in `reads` has waited longest, so start with its shard.
        let first = reads.first().map_or(0, |request| request.id.shard(shards));
        for owner in (0..shards).map(|step| (first + step) % shards) {
            let owned: Vec<PartitionRead> =
                reads.iter().filter(|request| request.id.shard(shards) == owner).cloned().collect();
            let Some(id) = owned.first().map(|request| request.id) else { continue };
            let shard_read = ShardRead {
                results: Vec::with_capacity(owned.len()),
                reads: owned,
                reader: self.reader.clone(),
                budget,
                remote_budget: budget / 2,
                at_least_one: is_empty,
                zero_copy_min,
                reservations: Vec::new(),
                disk_rounds: 0,
            };
            let Some(shard_results) = self.read_on_owner(id, shard_read).await else { continue };
            let first_new = results.len();
            for result in shard_results {
                budget = budget.saturating_sub(result.bytes);
                is_empty &= result.bytes == 0;
                results.push(result);
            }
            // Remote reads get the budget that the local reads have left.
            let ids = reads.iter().map(|request| request.id).filter(|id| id.shard(shards) == owner);
            for (result, id) in results[first_new..].iter_mut().zip(ids) {
                let Some((tier, remote_request)) = result.remote_read.take() else { continue };
                // A partition that has a turn must use it, or its downloads are wasted.
                if downloads >= REMOTE_DOWNLOADS_MAX && !self.tiers.reader.has_turn(id) {
                    continue;
                }
                let max_bytes = remote_request.max_bytes.min(budget);
                let at_least_one = remote_request.at_least_one || is_empty;
                if max_bytes == 0 && !at_least_one {
                    continue;
                }
                let remote_request = ReadRequest { max_bytes, at_least_one, ..remote_request };
                // An internal reader waits for the download. A Fetch may return while it is pending.
                let remote_result = match self.reader {
                    Reader::Loader { .. } => self.tiers.reader.read(id, tier, remote_request).await,
                    _ => self.tiers.reader.fetch(id, tier, remote_request).await,
                };
                result.set_remote_result(self.replicas, self.tiers, id, remote_result);
                downloads += usize::from(result.pending_download.is_some());
                budget = budget.saturating_sub(result.bytes);
                is_empty &= result.bytes == 0;
            }
        }
    }

    /// Continues reading in partitions that returned only empty batches. A read stops at the end of
    /// its segment, and compaction can empty many consecutive segments.
    async fn skip_empty_segments(
        &self,
        reads: &[PartitionRead],
        results: &mut Vec<LogReadResult>,

        max_bytes: usize,
    ) {
        for _ in 0..EMPTY_READ_RETRIES_MAX {
            let mut retries = Vec::new();
            for empty in results.extract_if(.., |result| {
                has_only_empty_batches(&result.records) && result.has_more()
            }) {
                let request = reads
                    .iter()
                    .find(|request| request.plan_index == empty.plan_index)
                    .expect("every result belongs to a requested partition");
                // The first read has checked the epoch.
                let params = PartitionFetch {
                    fetch_offset: empty.next_offset(),
                    last_fetched_epoch: -1,
                    ..request.params
                };
                retries.push(PartitionRead { params, ..*request });
            }
            if retries.is_empty() {
                return;
            }
            self.read_shards_in_sequence(&retries, results, max_bytes, None).await;
        }
    }

    /// Reads all requested partitions of one shard, yielding between steps. Returns `None` if the
    /// broker is stopping.
    async fn read_on_owner(
        &self,
        id: PartitionId,
        mut shard_read: ShardRead,
    ) -> Option<Vec<LogReadResult>> {
        let mut yielder = PeriodicYield::every(1);
        loop {
            let work = move |replicas: &Rc<ReplicaManager>| read_on_shard(replicas, shard_read);
            shard_read = self.replicas.on_owner(id, work).await?;
            if shard_read.results.len() == shard_read.reads.len() {
                shard_read.finish_disk_reads(self.replicas).await;
                return Some(shard_read.results);
            }
            if shard_read.is_waiting_for_disk() {
                shard_read.finish_disk_reads(self.replicas).await;
                shard_read.release_reservations();
            }
            yielder.step().await;
        }
    }

    /// Registers `wait` with each partition. It is woken when a partition has new records, or at
    /// once if some have arrived since the read.
    pub fn watch(&self, reads: &[PartitionRead], results: &[LogReadResult], wait: &Arc<FetchWait>) {
        let isolation = self.reader.isolation();
        let shards = self.replicas.router.len();
        let mut visible_ends = vec![-1; reads.last().map_or(0, |request| request.plan_index + 1)];
        for result in results {
            if let Some(visible_end) = visible_ends.get_mut(result.plan_index) {
                *visible_end = result.visible_end;
            }
        }
        for owner in 0..shards {
            let owned: Vec<(PartitionId, usize, i64)> = reads
                .iter()
                .filter(|request| {
                    request.id.shard(shards) == owner
                        && visible_ends[request.plan_index] != IGNORE_APPENDS
                })
                .map(|request| (request.id, request.plan_index, visible_ends[request.plan_index]))
                .collect();
            if owned.is_empty() {
                continue;
            }
            let wait = Arc::clone(wait);
            let work = move |replicas: &Rc<ReplicaManager>| {
                for (id, plan_index, visible_end) in owned {
                    let Ok(partition) = replicas.partition(id) else {
                        wait.wake();
                        continue;
                    };
                    let mut partition = partition.borrow_mut();
                    if partition.offsets().wakeup_offset(isolation) > visible_end {
                        wait.wake();
                    } else {
                        partition.readers_mut().watch(isolation, &wait, plan_index);
                    }
                }
            };
            if owner == self.replicas.index {
                work(self.replicas);
            } else {
                self.replicas.router.shard(owner).send(Box::new(work));
            }
        }
    }
}
