//! The result of reading one partition, including disk and remote reads that are still to be done.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use broker_base::errors::KafkaCode;
use broker_base::ids::PartitionId;
use broker_base::metrics::{ReadOrigin, ShardCounters};
use broker_replicas::log_manager::REPAIR_HINT;
use broker_replicas::replica_manager::ReplicaManager;
use broker_tier::{Load, RemoteReadError, TieredStorage};
use bytes::Bytes;
use engine::disk::Work;
use engine::fetch_session::ReadSummary;
use engine::log::compact::{AbortedRange, AbortedTransactions};
use engine::replication::via_bucket::{Download, ObjectRange, Route};
use engine::tier::ManifestPointer;
use engine::{BrokerId, LeaderEpoch};
use storage::FileRange;
use storage::{AbortedSearch, FileRead, ReadError, ReadRequest};
use wire::fetch::response::{AbortedTransaction, EpochEndOffset, PartitionData};
use wire::record::Batches;
use wire::{ErrorCode, Records, Tag};
use world::tasks::{Pool, blocking};

/// The `visible_end` of a read that waits for remote storage instead of for appends.
pub(crate) const IGNORE_APPENDS: i64 = i64::MAX;

/// A file read that may block.
pub(crate) struct DiskRead {
    pub(super) file: FileRead,
    /// The kind of work as which it waits for the disk's scheduler, unless it is too urgent for that.
    pub(super) work: Option<Work>,
}

/// The result of reading one partition on its owning shard.
pub struct LogReadResult {
    /// The partition's index in the fetch plan.
    pub plan_index: usize,
    pub error: i16,
    pub high_watermark: i64,
    pub last_stable: i64,
    pub log_start: i64,
    /// The high watermark or log end offset at the time of the read, depending on the reader. A
    /// waiting fetch reads again when that offset advances. It is [`IGNORE_APPENDS`] if appends
    /// make no difference.
    pub visible_end: i64,
    /// The offsets that the reader may read, starting at its fetch offset.
    pub readable: Range<i64>,
    /// False if the partition was skipped because the fetch had reached its byte limit, or if the
    /// read is waiting for remote storage.
    pub(crate) was_read: bool,
    pub records: Records,
    /// Replaces `records` in a zero-copy read.
    pub file_range: Option<FileRange>,
    /// The offset after the last record in `file_range`.
    pub(super) file_range_next_offset: Option<i64>,
    /// The partition, if its log was read.
    pub(super) id: Option<PartitionId>,
    pub bytes: usize,
    /// Where the records were read from.
    pub source: ReadOrigin,
    /// The index of the topic's metric counters.
    pub(crate) metrics_slot: usize,
    /// A file read that would block, for the caller to run.
    pub(crate) disk_read: Option<Box<DiskRead>>,
    /// A read from remote storage, for the caller to run.
    pub(crate) remote_read: Option<(ManifestPointer, ReadRequest)>,
    /// The download from remote storage that this read is waiting for, if any.
    pub pending_download: Option<Arc<Load>>,
    /// The epoch and end offset to which the fetcher must truncate.
    pub(crate) diverging: Option<(LeaderEpoch, i64)>,
    /// The follower that the consumer should fetch from instead.
    pub(crate) preferred_read_replica: Option<BrokerId>,
    /// The search for aborted transactions that overlap the records. It has not run yet.
    pub(super) aborted: Option<AbortedSearch>,
    /// The aborted transactions that a remote read returned with its records.
    pub(super) known_aborted: Vec<storage::AbortedTransaction>,
    /// Set if the follower is throttled. An error means that its quota is used up, and holds the
    /// time at which it may read again.
    pub throttle: Option<Result<(), Duration>>,
    /// Whether the follower is in sync and at the log end, so that the partition can be skipped
    /// until it changes.
    pub is_idle_follower: bool,
    /// Whether the error is expected to clear soon, so that the Fetch keeps waiting.
    pub(crate) is_transient: bool,
    /// Set if a follower could get these records through the bucket. `bytes` counts a download too.
    pub route: Option<Route>,
}

impl LogReadResult {
    pub fn with_error(plan_index: usize, code: ErrorCode) -> Self {
        Self {
            plan_index,
            error: code.number(),
            high_watermark: -1,
            last_stable: -1,
            log_start: -1,
            visible_end: -1,
            readable: 0..0,
            was_read: true,
            records: Records::EMPTY,
            file_range: None,
            file_range_next_offset: None,
            id: None,
            bytes: 0,
            source: ReadOrigin::Memory,
            metrics_slot: 0,
            disk_read: None,
            remote_read: None,
            pending_download: None,
            diverging: None,
            preferred_read_replica: None,
            aborted: None,
            known_aborted: Vec::new(),
            throttle: None,
            is_idle_follower: false,
            is_transient: false,
            route: None,
        }
    }

    /// Whether the result should be returned immediately, because waiting would not change it.
    pub fn is_final(&self) -> bool {
        self.diverging.is_some()
            || self.preferred_read_replica.is_some()
            || (self.error != 0 && !self.is_transient)
    }

    /// Drops the records that are in memory, as if the fetch had reached its byte limit before this partition.
    pub fn withhold_records(&mut self) {
        if !self.records.is_empty() {
            self.records = Records::EMPTY;
            self.bytes = 0;
            self.was_read = false;
            self.aborted = None;
            self.known_aborted.clear();
        }
    }

    /// Whether the reader is at the end, so that this result is valid until the partition changes.
    pub fn is_caught_up(&self) -> bool {
        self.error == 0 && self.high_watermark >= 0 && self.readable.is_empty()
    }

    /// Whether the byte budget left readable records out. Records that are still being downloaded
    /// from remote storage do not count.
    pub fn has_more(&self) -> bool {
        self.visible_end != IGNORE_APPENDS && self.next_offset() < self.readable.end
    }

    /// Returns the offset after the records that were read.
    pub fn next_offset(&self) -> i64 {
        let last = self.records.chunks().last().and_then(|chunk| Batches::new(chunk).last());
        let offset = last.and_then(Result::ok).map(|batch| batch.header().next_offset());
        offset.or(self.file_range_next_offset).unwrap_or(self.readable.start)
    }

    /// Records the metrics of a result that is about to be sent.
    pub fn record_metrics(&self, counters: &ShardCounters, is_replica: bool, is_cross_rack: bool) {
        match self.route {
            Some(Route::Download(_)) => return counters.via_bucket_bytes.add(self.bytes as u64),
            Some(Route::Direct(reason)) => {
                counters.fallback_bytes[reason as usize].add(self.bytes as u64);
            }
            Some(Route::Wait) | None => {}
        }
        if is_cross_rack {
            let counter = if is_replica {
                &counters.cross_rack_replication_bytes
            } else {
                &counters.cross_rack_consumer_bytes
            };
            counter.add(self.bytes as u64);
        }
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
        (self.bytes, self.file_range_next_offset) = (range.remaining(), Some(range.next_offset()));
        self.file_range = Some(range);
    }

    /// Stores the records or the error of a read.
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
                // The next leader has an intact copy, so use a code that clients retry silently.
                let is_transient =
                    error.corrupt_segment_base().is_some() && has_in_sync_followers(replicas, id);
                let code = if is_transient { ErrorCode::KafkaStorageError } else { error.code() };
                self.error = code.number();
                if replicas.report_read_error(id, &error) {
                    let hint = error.corrupt_segment_base().map(|_| REPAIR_HINT);
                    tracing::error!(%error, hint, "cannot read a partition");
                }
                // Kafka also returns offsets with `OFFSET_OUT_OF_RANGE`, but clients use only the
                // log start.
                (self.high_watermark, self.last_stable) = (-1, -1);
            }
        }
    }

    /// Runs a blocking file read in the read pool.
    pub(crate) async fn read_from_disk(
        &mut self,
        replicas: &ReplicaManager,
        id: PartitionId,
        DiskRead { file, work }: DiskRead,
    ) {
        self.source = ReadOrigin::Disk;
        let scheduler = &replicas.logs.scheduler;
        let expected_bytes = file.expected_bytes() as u64;
        if let Some(work) = work {
            scheduler.admit(work, expected_bytes).await;
        }
        let (read, disk_bytes) =
            blocking(&*replicas.node.world.tasks, Pool::Read, move || file.run_measured()).await;
        if let Some(work) = work {
            scheduler.settle(work, expected_bytes, disk_bytes);
        }
        self.set_records(replicas, id, read);
    }

    /// Stores the result of a remote read. Remote records are committed and stable.
    pub(super) fn set_remote_result(
        &mut self,
        replicas: &ReplicaManager,
        tiers: &TieredStorage,
        id: PartitionId,
        read: Result<broker_tier::RemoteRecords, RemoteReadError>,
    ) {
        self.source = ReadOrigin::Bucket;
        match read {
            Ok(broker_tier::RemoteRecords { chunks, aborted }) => {
                self.set_records(replicas, id, Ok(chunks));
                self.known_aborted = aborted;
            }
            Err(RemoteReadError::Loading(load)) => {
                self.pending_download = Some(load);
                self.visible_end = IGNORE_APPENDS;
            }
            Err(RemoteReadError::Segment(error)) => self.set_records(replicas, id, Err(error)),
            Err(error @ (RemoteReadError::Bucket(_) | RemoteReadError::TimedOut)) => {
                tiers.reader.report_missing(&error);
                // The error may be transient, so the read is retried until the Fetch completes.
                self.error = error.code().number();
                self.is_transient = true;
                self.visible_end = IGNORE_APPENDS;
            }
        }
    }

    /// Returns the summary that the fetch session needs.
    pub fn summary(&self) -> ReadSummary {
        ReadSummary {
            has_records: self.bytes > 0,
            was_read: self.was_read || self.bytes > 0 || self.error != 0,
            error: self.error,
            high_watermark: self.high_watermark,
            last_stable_offset: self.last_stable,
            log_start_offset: self.log_start,
            preferred_read_replica: self.preferred_read_replica.map_or(-1, |id| id.0),
            diverging: self.diverging.is_some(),
        }
    }

    /// Returns the error of the read, if it had one.
    pub fn check(&self) -> Result<(), ErrorCode> {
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
        let search = match self.aborted.take() {
            Some(search) if self.bytes > 0 => search,
            _ => return Ok(std::mem::take(&mut self.known_aborted)),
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
    pub async fn aborted_ranges(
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

    /// Converts the result to a response, with the aborted transactions if `read_committed` is set.
    pub async fn into_partition_data(
        mut self,
        replicas: &ReplicaManager,
        index: i32,
        read_committed: bool,
    ) -> PartitionData {
        let aborted = self.aborted_transactions(replicas).await.unwrap_or_else(|code| {
            // Without the aborted transactions, the consumer would treat aborted records as
            // committed.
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
        if let Some(Route::Download(downloads)) = &self.route {
            let ranges: Vec<_> = downloads.iter().map(|it| it.range).collect();
            partition.unknown.add(Tag::ObjectRanges, ObjectRange::encode(&ranges).into());
            partition.unknown.add(Tag::Downloads, Download::encode_requests(downloads).into());
        }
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
