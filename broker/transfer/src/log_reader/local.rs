//! Reads partitions on the shard that owns them. Reads that would block are returned for the caller to complete.

use std::rc::Rc;

use broker_base::errors::KafkaCode;
use broker_base::metrics::ReadOrigin;
use broker_replicas::replica_manager::ReplicaManager;
use engine::Now;
use futures_util::future::join_all;

use super::partition::LocalRead;
use super::reader::Reader;
use super::{LogReadResult, PartitionRead};

/// How many bytes a shard reads from files before it yields, even if they are in the page cache. A
/// consumer that is catching up requests 50 times as much.
const FILE_BYTES_PER_STEP: usize = 1 << 20;

/// A disk read reserves at least this much of the budget, which limits how many one Fetch starts.
const DISK_READ_BYTES_MIN: usize = 64 << 10;

/// How often a Fetch waits for the disk on one shard to learn how much of its budget is left.
const DISK_ROUNDS_MAX: usize = 16;

/// The partitions to read on one shard, and the progress so far.
pub(super) struct ShardRead {
    pub(super) reads: Vec<PartitionRead>,
    pub(super) reader: Reader,
    /// The results for the leading elements of `reads`.
    pub(super) results: Vec<LogReadResult>,
    /// The remaining byte budget.
    pub(super) budget: usize,
    /// The part of the budget that remote reads may still reserve.
    pub(super) remote_budget: usize,
    /// Whether to return the first batch even if it exceeds the byte limit (KIP-74).
    pub(super) at_least_one: bool,
    /// The minimum size of a read that may be returned as a file range, for a zero-copy send.
    pub(super) zero_copy_min: Option<usize>,
    /// The parts of the budget that unfinished disk reads hold.
    pub(super) reservations: Vec<Reservation>,
    /// How often the read has waited for the disk.
    pub(super) disk_rounds: usize,
}

/// The part of the budget that is set aside for one disk read.
pub(super) struct Reservation {
    result_index: usize,
    bytes: usize,
}

impl ShardRead {
    /// Whether the disk reads must finish before the budget of the next partition is known.
    pub(super) fn is_waiting_for_disk(&self) -> bool {
        let may_continue = self.disk_rounds < DISK_ROUNDS_MAX && !self.reader.is_replica();
        self.budget == 0 && !self.reservations.is_empty() && may_continue
    }

    /// Runs the disk reads concurrently.
    pub(super) async fn finish_disk_reads(&mut self, replicas: &ReplicaManager) {
        let Some(first) = self.reservations.first().map(|it| it.result_index) else { return };
        let partitions = self.results[first..].iter_mut().zip(&self.reads[first..]);
        let disk_reads = partitions.filter_map(|(result, request)| {
            let file = result.disk_read.take()?;
            Some(result.read_from_disk(replicas, request.id, *file))
        });
        join_all(disk_reads).await;
        self.disk_rounds += 1;
    }

    /// Returns to the budget what short disk reads did not use. What the others leave is usually
    /// too small for another batch.
    pub(super) fn release_reservations(&mut self) {
        for reservation in self.reservations.drain(..) {
            let result = &self.results[reservation.result_index];
            assert!(result.disk_read.is_none(), "the disk read has finished");
            if !result.has_more() || (1..reservation.bytes / 2).contains(&result.bytes) {
                let used = result.bytes.max(DISK_READ_BYTES_MIN);
                self.budget += reservation.bytes.saturating_sub(used);
            }
        }
    }
}

/// Reads on the owning shard until all partitions are done or it must yield. Disk and remote reads
/// are left to the caller. Remote reads reserve at most half of the budget, so that other
/// partitions are still served if the bucket is unavailable.
pub(super) fn read_on_shard(replicas: &Rc<ReplicaManager>, mut shard_read: ShardRead) -> ShardRead {
    let (mut file_bytes, now) = (0, replicas.now());
    for request in &shard_read.reads[shard_read.results.len()..] {
        let result = read_one(replicas, request, &shard_read, now);
        let reserved = match (&result.disk_read, &result.remote_read) {
            // A follower gets few disk reads at a time, because producers wait for its other
            // partitions, and a throttle counts a read only when it has finished.
            (Some(_), _) if shard_read.reader.is_replica() => request.max_bytes(),
            (Some(read), _) => {
                read.file.available_bytes().max(DISK_READ_BYTES_MIN).min(request.max_bytes())
            }
            (None, Some(_)) => shard_read.remote_budget.min(request.max_bytes()),
            (None, None) => result.bytes,
        };
        if result.disk_read.is_some() {
            shard_read.reservations.push(Reservation {
                result_index: shard_read.results.len(),
                bytes: reserved.min(shard_read.budget),
            });
        }
        if result.remote_read.is_some() {
            shard_read.remote_budget -= reserved;
        }
        if result.source == ReadOrigin::PageCache {
            file_bytes += result.records.len();
        }
        shard_read.at_least_one &= result.bytes == 0 && result.disk_read.is_none();
        shard_read.budget = shard_read.budget.saturating_sub(reserved);
        shard_read.results.push(result);
        if file_bytes >= FILE_BYTES_PER_STEP || shard_read.is_waiting_for_disk() {
            break;
        }
    }
    shard_read
}

fn read_one(
    replicas: &Rc<ReplicaManager>,
    request: &PartitionRead,
    shard_read: &ShardRead,
    now: Now,
) -> LogReadResult {
    let read = || {
        let partition = replicas.partition(request.id).map_err(|error| error.code())?;
        let partition = &mut *partition.borrow_mut();
        LocalRead::new(replicas, partition, request, shard_read, now).run()
    };
    read().unwrap_or_else(|code| LogReadResult::with_error(request.plan_index, code))
}
