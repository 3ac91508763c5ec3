//! The result of reading one partition, including disk and remote reads that are still to be done.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use engine::fetch_session::ReadSummary;
use engine::log::compact::{AbortedRange, AbortedTransactions};
use engine::tier::ManifestPointer;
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
use crate::metrics::{ReadOrigin, ShardCounters};
use crate::replica_manager::ReplicaManager;
use crate::tier::{self, Load, RemoteReadError, TieredStorage};

/// The reader waits for something else than the partition's end.
pub(crate) const NOT_WATCHED: i64 = i64::MAX;

/// What a partition's owner found.
pub(crate) struct LogReadResult {
    /// The partition's place in the plan.
    pub(crate) slot: usize,
    pub(crate) error: i16,
    pub(crate) high_watermark: i64,
    pub(crate) last_stable: i64,
    pub(crate) log_start: i64,
    /// The end of what the reader may see: when that moves, there is more; [`NO_NEWS`] if that changes nothing.
    pub(crate) visible_end: i64,
    /// What it may read, from where it asks.
    pub(crate) readable: Range<i64>,
    /// Nobody before it had taken the room, and it does not wait for the bucket.
    pub(crate) had_turn: bool,
    pub(crate) records: Records,
    /// Replaces `records` in a zero-copy read.
    pub(crate) range: Option<FileRange>,
    /// The offset after that range.
    pub(super) range_end: Option<i64>,
    /// Set when records were read.
    pub(super) id: Option<PartitionId>,
    pub(crate) bytes: usize,
    /// Where they were.
    pub(crate) source: ReadOrigin,
    /// The index of its topic's counters.
    pub(crate) metrics_slot: usize,
    /// Where the records are, if the disk has to be waited for.
    pub(crate) disk_read: Option<Box<FileRead>>,
    /// What to look for in the bucket.
    pub(crate) remote_read: Option<(ManifestPointer, ReadRequest)>,
    /// What is on its way from there.
    pub(crate) load: Option<Arc<Load>>,
    pub(crate) diverging: Option<(LeaderEpoch, i64)>,
    /// Who should rather be asked.
    pub(crate) preferred_read_replica: Option<BrokerId>,
    pub(super) aborted: Option<AbortedSearch>,
    /// Those that are known already.
    pub(super) known_aborted: Vec<storage::AbortedTransaction>,
    /// What the follower gets is throttled, and when it may get more, if nothing now.
    pub(crate) throttle: Option<Result<(), Duration>>,
    /// The follower has everything, and is in sync: it need not be looked at before there is more.
    pub(crate) is_quiet: bool,
    /// The error passes by itself soon.
    pub(crate) is_transient: bool,
}

impl LogReadResult {
    pub(crate) fn with_error(slot: usize, code: ErrorCode) -> Self {
        Self {
            slot,
            error: code.number(),
            high_watermark: -1,
            last_stable: -1,
            log_start: -1,
            visible_end: -1,
            readable: 0..0,
            had_turn: true,
            records: Records::EMPTY,
            range: None,
            range_end: None,
            id: None,
            bytes: 0,
            source: ReadOrigin::Memory,
            metrics_slot: 0,
            disk_read: None,
            remote_read: None,
            load: None,
            diverging: None,
            preferred_read_replica: None,
            aborted: None,
            known_aborted: Vec::new(),
            throttle: None,
            is_quiet: false,
            is_transient: false,
        }
    }

    /// Whether there is something to tell that waiting does not change.
    pub(crate) fn is_final(&self) -> bool {
        self.diverging.is_some()
            || self.preferred_read_replica.is_some()
            || (self.error != 0 && !self.is_transient)
    }

    /// Whether the reader is at the end, so that this result holds until the partition reports a change.
    pub(crate) fn is_caught_up(&self) -> bool {
        self.error == 0 && self.high_watermark >= 0 && self.readable.is_empty()
    }

    /// Whether there is more than was read: there was no room for it. What the bucket has yet to give is another
    /// matter.
    pub(crate) fn has_more(&self) -> bool {
        self.visible_end != NOT_WATCHED && self.next_offset() < self.readable.end
    }

    /// The offset behind what was read.
    pub(crate) fn next_offset(&self) -> i64 {
        let last = self.records.chunks().last().and_then(|chunk| Batches::new(chunk).last());
        let offset = last.and_then(Result::ok).map(|batch| batch.header().next_offset());
        offset.or(self.range_end).unwrap_or(self.readable.start)
    }

    /// Counts what is about to be sent.
    pub(crate) fn record_metrics(&self, counters: &ShardCounters, is_replica: bool) {
        if is_replica {
            counters.replication_sent_bytes.add(self.bytes as u64);
        } else if self.bytes > 0 {
            let records = self.next_offset().abs_diff(self.readable.start);
            counters.record_sent(self.metrics_slot, self.bytes as u64, records);
            counters.reads[self.source as usize].inc();
        }
    }

    pub(super) fn set_range(&mut self, range: FileRange) {
        self.source = ReadOrigin::PageCache;
        (self.bytes, self.range_end) = (range.remaining(), Some(range.next_offset()));
        self.range = Some(range);
    }

    /// Takes what a read gave.
    pub(crate) fn set_records(
        &mut self,
        replicas: &ReplicaManager,
        id: PartitionId,
        read: Result<Vec<Bytes>, ReadError>,
    ) {
        match read {
            Ok(chunks) => {
                for chunk in chunks {
                    self.bytes += chunk.len();
                    self.records.push(chunk);
                }
                if self.throttle.is_some() {
                    replicas.throttles.leader.record(&replicas.node, self.bytes);
                }
            }
            Err(error) => {
                // Whoever leads next has what is damaged here: clients find it in silence.
                let is_transient =
                    error.corrupt_segment_base().is_some() && has_in_sync_followers(replicas, id);
                let code = if is_transient { ErrorCode::KafkaStorageError } else { error.code() };
                self.error = code.number();
                if replicas.report_read_error(id, &error) {
                    let hint = error.corrupt_segment_base().map(|_| REPAIR_HINT);
                    tracing::error!(%error, hint, "cannot read a partition");
                }
                // Kafka tells offsets with OFFSET_OUT_OF_RANGE as well; clients look at log_start only.
                (self.high_watermark, self.last_stable) = (-1, -1);
            }
        }
    }

    /// Reads what the disk has to be waited for.
    pub(crate) async fn read_from_disk(
        &mut self,
        replicas: &ReplicaManager,
        id: PartitionId,
        file: FileRead,
    ) {
        self.source = ReadOrigin::Disk;
        let read = blocking(&*replicas.node.world.tasks, Pool::Read, move || file.run()).await;
        self.set_records(replicas, id, read);
    }

    /// Takes the result of a remote read. Remote records are committed and stable.
    pub(super) fn take_remote(
        &mut self,
        replicas: &ReplicaManager,
        tiers: &TieredStorage,
        id: PartitionId,
        read: Result<tier::RemoteRecords, RemoteReadError>,
    ) {
        self.source = ReadOrigin::Bucket;
        match read {
            Ok(tier::RemoteRecords { chunks, aborted }) => {
                self.set_records(replicas, id, Ok(chunks));
                self.known_aborted = aborted;
            }
            Err(RemoteReadError::Loading(load)) => {
                self.load = Some(load);
                self.visible_end = NOT_WATCHED;
            }
            Err(RemoteReadError::Segment(error)) => self.set_records(replicas, id, Err(error)),
            Err(error @ (RemoteReadError::Bucket(_) | RemoteReadError::TimedOut)) => {
                tiers.report_missing(&error);
                // It may pass. Until the Fetch is answered it is tried again.
                self.error = error.code().number();
                self.is_transient = true;
                self.visible_end = NOT_WATCHED;
            }
        }
    }

    /// What the session needs to know.
    pub(crate) fn outcome(&self) -> ReadSummary {
        ReadSummary {
            has_records: self.bytes > 0,
            had_turn: self.had_turn || self.bytes > 0 || self.error != 0,
            error: self.error,
            high_watermark: self.high_watermark,
            last_stable_offset: self.last_stable,
            log_start_offset: self.log_start,
            preferred_read_replica: self.preferred_read_replica.map_or(-1, |id| id.0),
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
        let search = search.up_to(self.next_offset());
        let result = if search.is_in_memory() {
            search.run()
        } else {
            blocking(&*replicas.node.world.tasks, Pool::Read, move || search.run()).await
        };
        result.map_err(|error| {
            if self.id.is_some_and(|id| replicas.report_read_error(id, &error)) {
                tracing::error!(%error, "cannot read a transaction index");
            }
            // The records are intact, so the consumer should retry.
            error.corrupt_segment_base().map_or(error.code(), |_| ErrorCode::KafkaStorageError)
        })
    }

    /// Like [`Self::aborted_transactions`], for a reader that skips the aborted batches itself.
    pub(crate) async fn aborted_batches(
        &mut self,
        replicas: &ReplicaManager,
    ) -> Result<AbortedTransactions, ErrorCode> {
        let all = self.aborted_transactions(replicas).await?.into_iter();
        Ok(all
            .map(|it| AbortedRange {
                producer_id: it.producer_id,
                first_offset: it.first_offset,
                last_offset: it.last_offset,
            })
            .collect())
    }

    /// The answer, with the aborted transactions for who wants only what is committed.
    pub(crate) async fn into_partition_data(
        mut self,
        replicas: &ReplicaManager,
        index: i32,
        read_committed: bool,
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
            preferred_read_replica: self.preferred_read_replica.map_or(-1, |id| id.0),
            records: Some(self.records),
            aborted_transactions: read_committed.then(|| {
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

fn has_in_sync_followers(replicas: &ReplicaManager, id: PartitionId) -> bool {
    let state = replicas.node.state();
    let topic = state.image.topic_by_id(id.topic);
    let partition = topic.and_then(|topic| topic.partition(id.index));
    partition.is_some_and(|partition| partition.isr.len() > 1)
}
