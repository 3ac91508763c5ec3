//! Reads partitions on the shard that owns them. Reads that would block are returned for the caller to complete.

use std::rc::Rc;

use engine::Now;

use super::partition::LocalRead;
use super::reader::Reader;
use super::{LogReadResult, PartitionRead};
use crate::errors::KafkaCode;
use crate::metrics::ReadOrigin;
use crate::replica_manager::ReplicaManager;

/// How many bytes a shard reads from files before it yields, even if they are in the page cache. A
/// consumer that is catching up requests 50 times as much.
const FILE_BYTES_PER_STEP: usize = 1 << 20;

/// A disk read reserves at least this much of the budget, which limits how many one Fetch starts.
const DISK_READ_BYTES_MIN: usize = 64 << 10;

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
}

/// Reads on the owning shard until all partitions are done or it must yield. Disk and remote reads
/// are left to the caller. Remote reads reserve at most half of the budget, so that other
/// partitions are still served if the bucket is unavailable.
pub(super) fn read_on_shard(replicas: &Rc<ReplicaManager>, mut shard_read: ShardRead) -> ShardRead {
    let (mut file_bytes, now) = (0, replicas.now());
    for request in &shard_read.reads[shard_read.results.len()..] {
        let result = read_one(replicas, request, &shard_read, now);
        let reserved = match (&result.disk_read, &result.remote_read) {
            (Some(file), _) => {
                file.available_bytes().max(DISK_READ_BYTES_MIN).min(request.max_bytes())
            }
            (None, Some(_)) => shard_read.remote_budget.min(request.max_bytes()),
            (None, None) => result.bytes,
        };
        if result.remote_read.is_some() {
            shard_read.remote_budget -= reserved;
        }
        if result.source == ReadOrigin::PageCache {
            file_bytes += result.records.len();
        }
        shard_read.at_least_one &= result.bytes == 0 && result.disk_read.is_none();
        shard_read.budget = shard_read.budget.saturating_sub(reserved);
        shard_read.results.push(result);
        if file_bytes >= FILE_BYTES_PER_STEP {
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
