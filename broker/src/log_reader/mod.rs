//! The read path: reads a set of partitions within a byte budget, from memory, disk or remote storage, and
//! waits for new records. Request parsing and fetch sessions belong to the handlers.

mod empty_batches;
mod local;
mod reader;
mod result;

use std::rc::Rc;
use std::sync::Arc;

use engine::Offset;
use engine::session::Wanted;
use futures_util::future::join_all;
use storage::ReadRequest;
use wire::ErrorCode;
use world::tasks::Turns;

use self::empty_batches::has_only_empty_batches;
use self::local::{Reading, read_here};
use self::result::NO_NEWS;
use crate::ids::PartitionId;
use crate::partition::FetchWait;
use crate::replica_manager::ReplicaManager;
use crate::tier::Tiers;

pub(crate) use self::empty_batches::without_empty_batches;
pub(crate) use self::reader::{
    DEBUGGING_REPLICA_ID, Reader, far_refusal, is_readable_follower, refusal,
};
pub(crate) use self::result::LogReadResult;

/// So many partitions of one Fetch are looked for in the bucket at a time: what is loaded for more would make room for
/// itself.
const LOADS_MAX: usize = 8;

/// Reads of one Fetch that may follow ones that found only empty batches.
const EMPTY_READS_MAX: usize = 256;

/// One partition to read, sent to its owner.
#[derive(Clone)]
pub(crate) struct PartitionRead {
    /// Its place in the plan.
    pub(crate) slot: usize,
    pub(crate) id: PartitionId,
    pub(crate) wanted: Wanted,
}

impl PartitionRead {
    pub(crate) fn max_bytes(&self) -> usize {
        usize::try_from(self.wanted.max_bytes).unwrap_or(0)
    }
}

/// Reads for one consumer or follower.
pub(crate) struct LogReader<'a> {
    /// The replica manager of the calling shard.
    pub(crate) replicas: &'a Rc<ReplicaManager>,
    pub(crate) tiers: &'a Arc<Tiers>,
    pub(crate) reader: &'a Reader,
}

impl LogReader<'_> {
    /// Reads up to `max_bytes` without waiting for new records, and adds the results to `found`.
    /// A result of at least `zero_copy_min` bytes may be a file range.
    pub(crate) async fn read(
        &self,
        asks: &[PartitionRead],
        found: &mut Vec<LogReadResult>,
        max_bytes: usize,
        zero_copy_min: Option<usize>,
    ) {
        match self.read_shards_at_once(asks, max_bytes, zero_copy_min).await {
            Some(read) => found.extend(read),
            None => self.read_round(asks, found, max_bytes, zero_copy_min).await,
        }
        if matches!(self.reader, Reader::Consumer { .. } | Reader::Debugging) {
            self.skip_empty_segments(asks, found, max_bytes).await;
        }
    }

    /// Reads at least one batch of a single partition, unless it has none or a consumer has to wait for remote storage.
    pub(crate) async fn read_partition(
        &self,
        id: PartitionId,
        from: Offset,
        max_bytes: usize,
    ) -> LogReadResult {
        let wanted = Wanted {
            fetch_offset: from,
            max_bytes: i32::try_from(max_bytes).unwrap_or(i32::MAX),
            current_leader_epoch: -1,
            last_fetched_epoch: -1,
            log_start_offset: -1,
        };
        let mut results = Vec::new();
        self.read(&[PartitionRead { slot: 0, id, wanted }], &mut results, max_bytes, None).await;
        results.pop().unwrap_or_else(|| LogReadResult::refused(0, ErrorCode::NotLeaderOrFollower))
    }

    /// Asks all owners concurrently if the budget covers every partition. Returns `None` if they have to take turns,
    /// which is also the case for an oversized batch or a remote read.
    async fn read_shards_at_once(
        &self,
        asks: &[PartitionRead],
        max_bytes: usize,
        zero_copy_min: Option<usize>,
    ) -> Option<Vec<LogReadResult>> {
        let shards = self.replicas.router.len();
        if shards == 1
            || self.reader.is_replica()
            || asks.iter().map(PartitionRead::max_bytes).sum::<usize>() > max_bytes
        {
            return None;
        }
        let reads = (0..shards).filter_map(|owner| {
            let asks: Vec<_> =
                asks.iter().filter(|it| it.id.shard(shards) == owner).cloned().collect();
            let id = asks.first()?.id;
            let reading = Reading {
                found: Vec::with_capacity(asks.len()),
                asks,
                reader: self.reader.clone(),
                budget: max_bytes,
                for_tiered: 0,
                nothing_yet: false,
                zero_copy_min,
            };
            Some(self.read_on_owner(id, reading))
        });
        let mut found: Vec<_> = join_all(reads).await.into_iter().flatten().flatten().collect();
        for one in &mut found {
            one.is_first = true;
        }
        found.iter().all(|one| one.bytes > 0 || one.is_final() || !one.is_cut()).then_some(found)
    }

    /// Reads every partition once, each on its owner, within the request's bytes.
    async fn read_round(
        &self,
        asks: &[PartitionRead],
        found: &mut Vec<LogReadResult>,

        max_bytes: usize,
        zero_copy_min: Option<usize>,
    ) {
        let shards = self.replicas.router.len();
        let taken: usize = found.iter().map(|one| one.bytes).sum();
        let (mut budget, mut nothing_yet, mut loads) =
            (max_bytes.saturating_sub(taken), taken == 0, 0);
        // The owner of the partition that waited longest goes first.
        let first = asks.first().map_or(0, |ask| ask.id.shard(shards));
        for owner in (0..shards).map(|step| (first + step) % shards) {
            let mine: Vec<PartitionRead> =
                asks.iter().filter(|ask| ask.id.shard(shards) == owner).cloned().collect();
            let Some(id) = mine.first().map(|ask| ask.id) else { continue };
            let reading = Reading {
                found: Vec::with_capacity(mine.len()),
                asks: mine,
                reader: self.reader.clone(),
                budget,
                for_tiered: budget / 2,
                nothing_yet,
                zero_copy_min,
            };
            let Some(read) = self.read_on_owner(id, reading).await else { continue };
            let first_here = found.len();
            for one in read {
                budget = budget.saturating_sub(one.bytes);
                nothing_yet &= one.bytes == 0;
                found.push(one);
            }
            // These get what the others have left them.
            for one in &mut found[first_here..] {
                let Some((tier, request)) = one.tiered.take().filter(|_| loads < LOADS_MAX) else {
                    continue;
                };
                let ask = asks.iter().find(|ask| ask.slot == one.slot);
                let id = ask.expect("only what was asked for is found").id;
                let max_bytes = request.max_bytes.min(budget);
                let at_least_one = request.at_least_one || nothing_yet;
                if max_bytes == 0 && !at_least_one {
                    continue;
                }
                let request = ReadRequest { max_bytes, at_least_one, ..request };
                let read = match self.reader {
                    Reader::Loader { .. } => self.tiers.read(id, tier, request).await,
                    _ => self.tiers.fetch(id, tier, request).await,
                };
                one.take_remote(self.replicas, self.tiers, id, read);
                loads += usize::from(one.load.is_some());
                budget = budget.saturating_sub(one.bytes);
                nothing_yet &= one.bytes == 0;
            }
        }
    }

    /// Reads on in partitions that gave only empty batches. A read ends with its segment, and compaction can empty many in a row.
    async fn skip_empty_segments(
        &self,
        asks: &[PartitionRead],
        found: &mut Vec<LogReadResult>,

        max_bytes: usize,
    ) {
        for _ in 0..EMPTY_READS_MAX {
            let mut again = Vec::new();
            for empty in
                found.extract_if(.., |one| has_only_empty_batches(&one.records) && one.is_cut())
            {
                let ask = asks
                    .iter()
                    .find(|ask| ask.slot == empty.slot)
                    .expect("only what was asked for is found");
                // The first read has checked the epoch.
                let wanted =
                    Wanted { fetch_offset: empty.next(), last_fetched_epoch: -1, ..ask.wanted };
                again.push(PartitionRead { wanted, ..*ask });
            }
            if again.is_empty() {
                return;
            }
            self.read_round(&again, found, max_bytes, None).await;
        }
    }

    /// Reads all partitions of one owner, and gives others their turn in between. `None` if the broker is stopping.
    async fn read_on_owner(
        &self,
        id: PartitionId,
        mut reading: Reading,
    ) -> Option<Vec<LogReadResult>> {
        let mut turns = Turns::after_each(1);
        loop {
            let work = move |replicas: &Rc<ReplicaManager>| read_here(replicas, reading);
            reading = self.replicas.on_owner(id, work).await?;
            if reading.found.len() == reading.asks.len() {
                let cold = reading.found.iter_mut().zip(&reading.asks).filter_map(|(one, ask)| {
                    let file = one.cold.take()?;
                    Some(one.read_cold(self.replicas, ask.id, *file))
                });
                join_all(cold).await;
                return Some(reading.found);
            }
            turns.step().await;
        }
    }

    /// Has every partition wake `wait` when it grows. A partition that has grown since it was read does at
    /// once.
    pub(crate) fn watch(
        &self,
        asks: &[PartitionRead],
        found: &[LogReadResult],

        wait: &Arc<FetchWait>,
    ) {
        let view = self.reader.view();
        let shards = self.replicas.router.len();
        let mut seen = vec![-1; asks.last().map_or(0, |ask| ask.slot + 1)];
        for one in found {
            if let Some(seen) = seen.get_mut(one.slot) {
                *seen = one.visible;
            }
        }
        for owner in 0..shards {
            let mine: Vec<(PartitionId, usize, i64)> = asks
                .iter()
                .filter(|ask| ask.id.shard(shards) == owner && seen[ask.slot] != NO_NEWS)
                .map(|ask| (ask.id, ask.slot, seen[ask.slot]))
                .collect();
            if mine.is_empty() {
                continue;
            }
            let wait = Arc::clone(wait);
            let work = move |replicas: &Rc<ReplicaManager>| {
                for (id, slot, seen) in mine {
                    let Ok(partition) = replicas.partition(id) else {
                        wait.wake();
                        continue;
                    };
                    let mut partition = partition.borrow_mut();
                    if partition.offsets().watched(view) > seen {
                        wait.wake();
                    } else {
                        partition.watch(view, &wait, slot);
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
