//! The result of reading one partition, including disk and remote reads that are still to be done.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use engine::log::compact::{Aborted, Aborts};
use engine::session::Outcome;
use engine::tier::Tier;
use engine::{BrokerId, LeaderEpoch};
use storage::FileRange;
use storage::{AbortedSearch, FileRead, ReadError, ReadRequest};
use wire::fetch::response::{AbortedTransaction, EpochEndOffset, PartitionData};
use wire::record::Batches;
use wire::{ErrorCode, Records};
use world::tasks::{Pool, blocking};

use crate::errors::KafkaCode;
use crate::ids::PartitionId;
use crate::log_manager::REPAIR_HINT;
use crate::metrics::{Counts, ReadFrom};
use crate::replica_manager::ReplicaManager;
use crate::tier::{self, Load, Tiers, Unread};

/// The reader waits for something else than the partition's end.
pub(crate) const NO_NEWS: i64 = i64::MAX;

/// What a partition's owner found.
pub(crate) struct LogReadResult {
    /// The partition's place in the plan.
    pub(crate) slot: usize,
    pub(crate) error: i16,
    pub(crate) high_watermark: i64,
    pub(crate) last_stable: i64,
    pub(crate) log_start: i64,
    /// The end of what the reader may see: when that moves, there is more; [`NO_NEWS`] if that changes nothing.
    pub(crate) visible: i64,
    /// What it may read, from where it asks.
    pub(crate) readable: Range<i64>,
    /// Nobody before it had taken the room, and it does not wait for the bucket.
    pub(crate) is_first: bool,
    pub(crate) records: Records,
    /// Replaces `records` in a zero-copy read.
    pub(crate) range: Option<FileRange>,
    /// The offset after that range.
    pub(super) range_end: Option<i64>,
    /// Set when records were read.
    pub(super) id: Option<PartitionId>,
    pub(crate) bytes: usize,
    /// Where they were.
    pub(crate) from: ReadFrom,
    /// The index of its topic's counters.
    pub(crate) counted_as: usize,
    /// Where the records are, if the disk has to be waited for.
    pub(crate) cold: Option<Box<FileRead>>,
    /// What to look for in the bucket.
    pub(crate) tiered: Option<(Tier, ReadRequest)>,
    /// What is on its way from there.
    pub(crate) load: Option<Arc<Load>>,
    pub(crate) diverging: Option<(LeaderEpoch, i64)>,
    /// Who should rather be asked.
    pub(crate) nearest: Option<BrokerId>,
    pub(super) aborted: Option<AbortedSearch>,
    /// Those that are known already.
    pub(super) known_aborted: Vec<storage::AbortedTransaction>,
    /// What the follower gets is throttled, and when it may get more, if nothing now.
    pub(crate) slowly: Option<Result<(), Duration>>,
    /// The follower has everything, and is in sync: it need not be looked at before there is more.
    pub(crate) is_quiet: bool,
    /// The error passes by itself soon.
    pub(crate) passes: bool,
}

impl LogReadResult {
    pub(crate) fn refused(slot: usize, code: ErrorCode) -> Self {
        Self {
            slot,
            error: code.number(),
            high_watermark: -1,
            last_stable: -1,
            log_start: -1,
            visible: -1,
            readable: 0..0,
            is_first: true,
            records: Records::EMPTY,
            range: None,
            range_end: None,
            id: None,
            bytes: 0,
            from: ReadFrom::Memory,
            counted_as: 0,
            cold: None,
            tiered: None,
            load: None,
            diverging: None,
            nearest: None,
            aborted: None,
            known_aborted: Vec::new(),
            slowly: None,
            is_quiet: false,
            passes: false,
        }
    }

    /// Whether there is something to tell that waiting does not change.
    pub(crate) fn is_final(&self) -> bool {
        self.diverging.is_some() || self.nearest.is_some() || (self.error != 0 && !self.passes)
    }

    /// Whether the reader is at the end, so that this result holds until the partition reports a change.
    pub(crate) fn is_caught_up(&self) -> bool {
        self.error == 0 && self.high_watermark >= 0 && self.readable.is_empty()
    }

    /// Whether there is more than was read: there was no room for it. What the bucket has yet to give is another
    /// matter.
    pub(crate) fn is_cut(&self) -> bool {
        self.visible != NO_NEWS && self.next() < self.readable.end
    }

    /// The offset behind what was read.
    pub(crate) fn next(&self) -> i64 {
        let last = self.records.chunks().last().and_then(|piece| Batches::new(piece).last());
        let next = last.and_then(Result::ok).map(|batch| batch.header().next_offset());
        next.or(self.range_end).unwrap_or(self.readable.start)
    }

    /// Counts what is about to be sent.
    pub(crate) fn count(&self, counts: &Counts, is_replica: bool) {
        if is_replica {
            counts.copied_from_here.add(self.bytes as u64);
        } else if self.bytes > 0 {
            let records = self.next().abs_diff(self.readable.start);
            counts.sent(self.counted_as, self.bytes as u64, records);
            counts.reads[self.from as usize].one();
        }
    }

    pub(super) fn take_range(&mut self, range: FileRange) {
        self.from = ReadFrom::PageCache;
        (self.bytes, self.range_end) = (range.remaining(), Some(range.next_offset()));
        self.range = Some(range);
    }

    /// Takes what a read gave.
    pub(crate) fn take(
        &mut self,
        replicas: &ReplicaManager,
        id: PartitionId,
        read: Result<Vec<Bytes>, ReadError>,
    ) {
        match read {
            Ok(pieces) => {
                for piece in pieces {
                    self.bytes += piece.len();
                    self.records.push(piece);
                }
                if self.slowly.is_some() {
                    replicas.throttles.leader.spend(&replicas.node, self.bytes);
                }
            }
            Err(error) => {
                // Whoever leads next has what is damaged here: clients find it in silence.
                let passes = error.damaged_from().is_some() && has_others_in_sync(replicas, id);
                let code = if passes { ErrorCode::KafkaStorageError } else { error.code() };
                self.error = code.number();
                if replicas.read_failed(id, &error) {
                    let hint = error.damaged_from().map(|_| REPAIR_HINT);
                    tracing::error!(%error, hint, "cannot read a partition");
                }
                // Kafka tells offsets with OFFSET_OUT_OF_RANGE as well; clients look at log_start only.
                (self.high_watermark, self.last_stable) = (-1, -1);
            }
        }
    }

    /// Reads what the disk has to be waited for.
    pub(crate) async fn read_cold(
        &mut self,
        replicas: &ReplicaManager,
        id: PartitionId,
        file: FileRead,
    ) {
        self.from = ReadFrom::Disk;
        let read = blocking(&*replicas.node.world.tasks, Pool::Read, move || file.run()).await;
        self.take(replicas, id, read);
    }

    /// Takes the result of a remote read. Remote records are committed and stable.
    pub(super) fn take_remote(
        &mut self,
        replicas: &ReplicaManager,
        tiers: &Tiers,
        id: PartitionId,
        read: Result<tier::Found, Unread>,
    ) {
        self.from = ReadFrom::Bucket;
        match read {
            Ok(tier::Found { pieces, aborted }) => {
                self.take(replicas, id, Ok(pieces));
                self.known_aborted = aborted;
            }
            Err(Unread::Loading(load)) => {
                self.load = Some(load);
                self.visible = NO_NEWS;
            }
            Err(Unread::Segment(error)) => self.take(replicas, id, Err(error)),
            Err(error @ (Unread::Bucket(_) | Unread::Late)) => {
                tiers.missed(&error);
                // It may pass. Until the Fetch is answered it is tried again.
                self.error = error.code().number();
                self.passes = true;
                self.visible = NO_NEWS;
            }
        }
    }

    /// What the session needs to know.
    pub(crate) fn outcome(&self) -> Outcome {
        Outcome {
            has_records: self.bytes > 0,
            had_turn: self.is_first || self.bytes > 0 || self.error != 0,
            error: self.error,
            high_watermark: self.high_watermark,
            last_stable_offset: self.last_stable,
            log_start_offset: self.log_start,
            preferred_read_replica: self.nearest.map_or(-1, |id| id.0),
            diverging: self.diverging.is_some(),
        }
    }

    /// Returns the error of the read, if it had one.
    pub(crate) fn check(&self) -> Result<(), ErrorCode> {
        match ErrorCode::from_number(self.error).unwrap_or(ErrorCode::UnknownServerError) {
            ErrorCode::None => Ok(()),
            code => Err(code),
        }
    }

    /// Takes the aborted transactions that overlap the records, reading the transaction index if needed.
    async fn aborted_transactions(
        &mut self,
        replicas: &ReplicaManager,
    ) -> Result<Vec<storage::AbortedTransaction>, ErrorCode> {
        let Some(search) = self.aborted.take().filter(|_| self.bytes > 0) else {
            return Ok(std::mem::take(&mut self.known_aborted));
        };
        let search = search.up_to(self.next());
        let result = if search.is_in_memory() {
            search.run()
        } else {
            blocking(&*replicas.node.world.tasks, Pool::Read, move || search.run()).await
        };
        result.map_err(|error| {
            if self.id.is_some_and(|id| replicas.read_failed(id, &error)) {
                tracing::error!(%error, "cannot read a transaction index");
            }
            // The records are intact, so the consumer should retry.
            error.damaged_from().map_or(error.code(), |_| ErrorCode::KafkaStorageError)
        })
    }

    /// Like [`Self::aborted_transactions`], for a reader that skips the aborted batches itself.
    pub(crate) async fn aborted_batches(
        &mut self,
        replicas: &ReplicaManager,
    ) -> Result<Aborts, ErrorCode> {
        let all = self.aborted_transactions(replicas).await?.into_iter();
        Ok(all
            .map(|it| Aborted {
                producer_id: it.producer_id,
                first: it.first_offset,
                last: it.last_offset,
            })
            .collect())
    }

    /// The answer, with the aborted transactions for who wants only what is committed.
    pub(crate) async fn describe(
        mut self,
        replicas: &ReplicaManager,
        index: i32,
        committed: bool,
    ) -> PartitionData {
        let aborted = self.aborted_transactions(replicas).await.unwrap_or_else(|code| {
            // Without them, the consumer would take what was aborted for committed.
            self.records = Records::EMPTY;
            self.error = code.number();
            Vec::new()
        });
        let mut partition = PartitionData {
            partition_index: index,
            error_code: self.error,
            high_watermark: self.high_watermark,
            last_stable_offset: self.last_stable,
            log_start_offset: self.log_start,
            preferred_read_replica: self.nearest.map_or(-1, |id| id.0),
            records: Some(self.records),
            aborted_transactions: committed.then(|| {
                aborted
                    .into_iter()
                    .map(|transaction| AbortedTransaction {
                        producer_id: transaction.producer_id,
                        first_offset: transaction.first_offset,
                        ..Default::default()
                    })
                    .collect()
            }),
            ..Default::default()
        };
        if let Some((epoch, end_offset)) = self.diverging {
            partition.diverging_epoch =
                EpochEndOffset { epoch: epoch.0, end_offset, ..Default::default() };
        }
        partition
    }
}

fn has_others_in_sync(replicas: &ReplicaManager, id: PartitionId) -> bool {
    let state = replicas.node.state();
    let topic = state.image.topic_by_id(id.topic);
    let partition = topic.and_then(|topic| topic.partition(id.index));
    partition.is_some_and(|partition| partition.isr.len() > 1)
}
