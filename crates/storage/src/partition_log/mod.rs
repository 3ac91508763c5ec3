//! A partition's log, owned by a single writer. [`crate::LogDir::load`] opens one.
//!
//! | Topic | Module |
//! | --- | --- |
//! | Validating, queueing and writing batches | `append` |
//! | Writes on another thread | `pooled_write` |
//! | Whether writes bypass the page cache | `write_mode` |
//! | Reads, from memory or as a job | `read` |
//! | Appends through the journal | `journaled` |
//! | Flushing and closing | `flush` |
//! | Truncation of a diverged follower | `truncate`, `truncate_job` |
//! | Compaction | `compact` |
//! | Retention, DeleteRecords and partition deletion | `remove` |
//! | Uploads, and resetting to the remote end offset | `tier` |

use std::collections::VecDeque;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use bytes::Bytes;
use engine::log::durable::DurableOffsets;
use engine::log::{Epochs, LogConfig, LogState, Producers};
use engine::{LeaderEpoch, Now, Offset, TopicId, TopicPartition};
use world::Disk;
use world::buffers::BufferPool;

use crate::job::FileRead;
use crate::journal::{APPEND_BYTES_MAX, Journal};
use crate::log_dir::Checkpoint;
use crate::partition_metadata::PartitionMetadataFile;
use crate::producer_budget::ProducerShare;
use crate::segment::Segment;
use crate::segment::cache::FileBudget;
use crate::segment::direct::DirectWrites;
use crate::swaps::SwapCounter;
use crate::tail_cache::TailCache;

mod append;
mod compact;
mod flush;
mod journaled;
mod mirrored;
mod pooled_write;
mod read;
mod reclaim;
mod remove;
mod set_aside;
mod tier;
mod truncate;
mod truncate_job;
pub(crate) mod unreplicated;
mod write_mode;

use append::QueuedBatch;
pub use append::detach_from_request;
pub use tier::ResetState;
pub use truncate_job::{TruncateJob, TruncateOutcome, Truncation};

/// The default capacity of a log's tail cache, in bytes.
pub const TAIL_CAP_DEFAULT: usize = 1 << 20;

/// A partition's log. It is `Send` but not shared: only its owner calls it.
pub struct PartitionLog {
    disk: Arc<dyn Disk>,
    journal: Arc<Journal>,
    /// See [`Self::set_journal_limit`].
    journal_bytes_max: usize,
    buffers: Arc<BufferPool>,
    metadata_file: Arc<PartitionMetadataFile>,
    file_budget: Arc<FileBudget>,
    direct_writes: Arc<DirectWrites>,
    traffic: write_mode::Traffic,
    dir: PathBuf,
    partition: TopicPartition,
    topic_id: TopicId,
    config: Arc<LogConfig>,
    state: LogState,
    epochs: Epochs,
    producers: Producers,
    /// This log's share of the memory budget for producer state.
    producer_share: ProducerShare,
    /// The segments in offset order; the last one is active. Empty until the first append.
    segments: VecDeque<Segment>,
    tail: TailCache,
    queue: Vec<QueuedBatch>,
    /// The concatenated bytes of the small batches in the queue.
    small_batches: Vec<u8>,
    /// The first batches of the queue, while a job writes them.
    pooled_write: Option<Box<pooled_write::PooledWrite>>,
    /// The base offset of a segment that the next write job seals.
    roll_requested: Option<Offset>,
    is_truncating: bool,
    /// See [`Self::set_has_readers`].
    has_readers: bool,
    /// See [`Self::set_catching_up`].
    is_catching_up: bool,
    flush_state: FlushState,
    /// The offset below which the segments are synced.
    recovery_point: Offset,
    durable: DurableOffsets,
    failure: Option<String>,
    /// The wall-clock time of the last append, or of loading the log.
    last_append_ms: i64,
    /// The offset below which the log is compacted to one record per key. `None` if the log cannot
    /// have offset gaps, because it was never compacted or replicated from a compacted log.
    cleaned_offset: Option<Offset>,
    /// The cancellation flag of the running compaction pass, if there is one.
    compaction_cancelled: Option<Arc<AtomicBool>>,
    /// Whether retention has segments to delete and is waiting for a compaction pass to end.
    is_retention_pending: bool,
    /// The end and the latest timestamp of the segments that were deleted from this disk.
    deleted_range: Option<engine::log::retain::RemoteRange>,
    /// Offsets below this one are uploaded regardless of the topic's upload lag.
    urgent_upload_end: Offset,
    /// The offset below which local retention may delete uploaded segments.
    confirmed_end: Offset,
    /// See [`Self::mark_unreplicated`].
    unreplicated_end: Offset,
    swaps: SwapCounter,
    /// The offset below which the log is in remote storage.
    remote_end: Offset,
    /// The offset up to which remote storage is compacted
    /// ([`engine::tier::ManifestPointer::cleaned_offset`]).
    remote_cleaned_offset: Offset,
    tombstone_bound: tier::TombstoneBound,
    /// See [`Self::compact_before_copy`].
    compact_before_copy_to: Option<Offset>,
}

/// The state of flushing, and the next flush's work apart from syncing segments.
#[derive(Clone, Default)]
struct FlushState {
    /// Whether the directory is new, so that its parent must be synced.
    parent_dirty: bool,
    /// Whether files were created, renamed or removed in the directory.
    dir_dirty: bool,
    /// Whether the leader epoch checkpoint is stale or missing.
    epochs_dirty: bool,
    /// Whether a leader epoch checkpoint exists. If so, it must be kept up to date.
    has_epochs_file: bool,
    /// The offset and content of each producer snapshot that was taken but not written yet.
    pending_snapshots: Vec<(Offset, Vec<u8>)>,
    /// Whether a flush job is running.
    in_flight: bool,
    /// The offset of the first producer snapshot that the running job writes.
    snapshot_in_flight: Option<Offset>,
    /// The log end offset when the last producer snapshot was taken.
    last_snapshot_offset: Offset,
    /// The number of bytes appended since the last producer snapshot.
    bytes_since_snapshot: u64,
}

/// The recovered state of a log; the input of [`PartitionLog::new`].
pub(crate) struct LoadedLog {
    pub dir: PathBuf,
    pub partition: TopicPartition,
    pub topic_id: TopicId,
    pub config: Arc<LogConfig>,
    pub state: LogState,
    pub epochs: Epochs,
    pub producers: Producers,
    pub segments: VecDeque<Segment>,
    pub recovery_point: Offset,
    pub cleaned_offset: Option<Offset>,
    pub last_snapshot_offset: Offset,
    /// The offset and content of each producer snapshot that is missing from the directory, in
    /// offset order.
    pub missing_snapshots: Vec<(Offset, Vec<u8>)>,
    /// Whether the leader epochs in memory differ from those on disk.
    pub epochs_changed: bool,
    pub has_epochs_file: bool,
    /// Whether the directory entries of the files and of the directory itself may not be synced.
    pub dir_dirty: bool,
    pub now_ms: i64,
}

/// The result of admitting a batch. The batch is in the log only after the next
/// [`PartitionLog::write`] succeeds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AppendInfo {
    /// The offset of the first record.
    pub base_offset: Offset,
    /// The offset of the last record.
    pub last_offset: Offset,
    /// The broker's timestamp with `LogAppendTime`; otherwise `None`, which is -1 in the response.
    pub append_time_ms: Option<i64>,
    /// Whether the batch was already appended at these offsets, so nothing was queued. The caller
    /// must still wait for the next write before acknowledging, because the original may be part of
    /// that write.
    pub is_duplicate: bool,
}

/// The result of [`PartitionLog::write`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct WriteSummary {
    /// The log end offset after the write.
    pub end: Offset,
    /// The number of bytes written.
    pub bytes: usize,
    /// The number of new segments.
    pub rolled: usize,
}

/// The parameters of a read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReadRequest {
    /// The first offset to read. The batch that contains it is returned in full.
    pub from: Offset,
    /// Batches that start at or after this offset are excluded. Depending on the reader, it is the
    /// high watermark, the last stable offset or the log end offset.
    pub limit: Offset,
    /// The size limit. Only complete batches are returned.
    pub max_bytes: usize,
    /// Whether to return the first batch even if it exceeds `max_bytes` (KIP-74).
    pub at_least_one: bool,
}

/// The location of the requested batches.
pub enum ReadSource {
    /// Zero or more complete batches, already in memory.
    Memory(Vec<Bytes>),
    /// A job that reads the batches from disk.
    File(FileRead),
    /// The offset is below [`PartitionLog::local_start`], so the batches are in remote storage.
    Remote,
}

/// A lookup for ListOffsets or ListTimestamps. The earliest and latest offsets come from
/// [`LogState`] instead.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TimestampQuery {
    /// The first record whose timestamp is at least the given one.
    AtOrAfter(i64),
    /// The first record with the largest timestamp (-3, KIP-734).
    Max,
    /// The first record at or after the given offset.
    From(Offset),
}

impl PartitionLog {
    pub(crate) fn new(
        journal: Arc<Journal>,
        (buffers, direct_writes): (Arc<BufferPool>, Arc<DirectWrites>),
        metadata_file: Arc<PartitionMetadataFile>,
        file_budget: Arc<FileBudget>,
        mut producer_share: ProducerShare,
        mut loaded: LoadedLog,
    ) -> Self {
        // Expire producers first, so that expired ones do not displace live ones from the budget.
        loaded.producers.expire(loaded.config.producer_id_expiration_ms, loaded.now_ms);
        producer_share.enforce_limit(&mut loaded.producers);
        Self {
            disk: journal.disk(),
            journal,
            journal_bytes_max: APPEND_BYTES_MAX,
            durable: DurableOffsets::new(loaded.recovery_point, loaded.state.end()),
            buffers,
            metadata_file,
            file_budget,
            direct_writes,
            traffic: write_mode::Traffic::default(),
            pooled_write: None,
            roll_requested: None,
            is_truncating: false,
            has_readers: true,
            is_catching_up: false,
            dir: loaded.dir,
            partition: loaded.partition,
            topic_id: loaded.topic_id,
            config: loaded.config,
            state: loaded.state,
            epochs: loaded.epochs,
            producers: loaded.producers,
            producer_share,
            segments: loaded.segments,
            tail: TailCache::new(TAIL_CAP_DEFAULT),
            queue: Vec::new(),
            small_batches: Vec::new(),
            flush_state: FlushState {
                epochs_dirty: loaded.epochs_changed,
                has_epochs_file: loaded.has_epochs_file,
                parent_dirty: loaded.dir_dirty,
                dir_dirty: loaded.dir_dirty,
                pending_snapshots: loaded.missing_snapshots,
                last_snapshot_offset: loaded.last_snapshot_offset,
                ..FlushState::default()
            },
            recovery_point: loaded.recovery_point,
            failure: None,
            last_append_ms: loaded.now_ms,
            cleaned_offset: loaded.cleaned_offset,
            remote_end: 0,
            remote_cleaned_offset: 0,
            compact_before_copy_to: None,
            tombstone_bound: tier::TombstoneBound::default(),
            compaction_cancelled: None,
            is_retention_pending: false,
            deleted_range: None,
            urgent_upload_end: 0,
            confirmed_end: Offset::MAX,
            unreplicated_end: 0,
            swaps: SwapCounter::default(),
        }
    }

    /// Returns the log's partition.
    pub fn partition(&self) -> &TopicPartition {
        &self.partition
    }

    /// Returns the topic ID.
    pub fn topic_id(&self) -> TopicId {
        self.topic_id
    }

    /// Returns the log's directory, which the first append creates.
    pub fn path(&self) -> &Path {
        &self.dir
    }

    /// Returns the current configuration.
    pub fn config(&self) -> &LogConfig {
        &self.config
    }

    /// Replaces the configuration. It takes effect with the next append or planned job.
    pub fn set_config(&mut self, config: Arc<LogConfig>) {
        if config.compact {
            self.allow_gaps();
        }
        if config.tiering.is_none() {
            self.compact_before_copy_to = None;
        }
        self.config = config;
    }

    /// Whether the log may have offset gaps between batches. This stays true after compaction is
    /// disabled.
    fn has_gaps(&self) -> bool {
        self.cleaned_offset.is_some()
    }

    fn allow_gaps(&mut self) {
        self.cleaned_offset.get_or_insert(self.state.start());
    }

    /// Returns the log start offset, the log end offset and the high watermark.
    pub fn state(&self) -> &LogState {
        &self.state
    }

    /// Returns the first offset of the oldest unstable transaction, or the high watermark if that
    /// is lower.
    pub fn last_stable_offset(&self) -> Offset {
        let high_watermark = self.state.high_watermark();
        self.producers
            .first_unstable_offset()
            .map_or(high_watermark, |first| first.clamp(self.state.start(), high_watermark))
    }

    /// Returns the offset below which all records survive a power loss.
    pub fn flushed_offset(&self) -> Offset {
        self.durable.offset()
    }

    /// Returns the total size of the local segments.
    pub fn size_bytes(&self) -> u64 {
        self.segments.iter().map(|segment| segment.size).sum()
    }

    /// Whether a segment has the base offset `base`, including one that a write job is creating.
    pub fn has_segment_at(&self, base: Offset) -> bool {
        self.segments.iter().any(|segment| segment.base == base)
            || self.pooled_write.as_ref().is_some_and(|it| it.new_base == Some(base))
    }

    /// Returns the number of local segments.
    pub fn segment_count(&self) -> usize {
        self.segments.len()
    }

    /// Returns the reason why the log is offline, if it is.
    pub fn failure(&self) -> Option<&str> {
        self.failure.as_deref()
    }

    /// Takes the log offline, so that all further appends fail.
    pub fn fail(&mut self, reason: &str) {
        if self.failure.is_none() {
            tracing::error!(partition = %self.partition, why = reason, "log is offline");
            self.failure = Some(reason.to_owned());
        }
    }

    /// Advances the high watermark, at most to the log end offset. Returns whether it moved.
    pub fn advance_high_watermark(&mut self, to: Offset) -> bool {
        let moved = self.state.commit(to);
        if moved {
            self.producers.commit(self.state.high_watermark());
            self.tail.commit(self.state.high_watermark());
        }
        moved
    }

    /// Returns the size of the tail cache.
    pub fn tail_bytes(&self) -> usize {
        self.tail.bytes()
    }

    /// Evicts the oldest batches from the tail cache until at most `max_bytes` remain, and returns
    /// the number of bytes freed. Later appends refill the cache up to its capacity.
    pub fn trim_tail(&mut self, max_bytes: usize) -> usize {
        self.tail.trim(max_bytes)
    }

    /// Sets the capacity to which appends trim the tail cache. 0 disables the cache.
    pub fn set_tail_cap(&mut self, cap: usize) {
        self.tail.set_cap(cap);
    }

    /// Sets whether this replica serves reads. If not, it keeps no tail cache and evicts flushed
    /// records from the page cache.
    pub fn set_has_readers(&mut self, has_readers: bool) {
        self.has_readers = has_readers;
    }

    /// Sets whether the next records were first written long ago. As in recovery, a new segment's age is then taken
    /// from their timestamps.
    pub fn set_catching_up(&mut self, is_catching_up: bool) {
        self.is_catching_up = is_catching_up;
    }

    /// Closes the files of an idle log. They are reopened on demand.
    pub fn release_files(&mut self) {
        for segment in &mut self.segments {
            // Keep a file with unflushed bytes open: the kernel reliably reports writeback errors
            // only to descriptors that stay open.
            if !segment.is_dirty() {
                segment.file = None;
            }
        }
    }

    /// Returns the number of open files, which the owner uses to enforce its limit.
    pub fn open_files(&self) -> usize {
        self.segments.iter().filter(|segment| segment.file.is_some()).count()
            + usize::from(self.pooled_write.is_some())
    }

    /// Returns this log's current entries for the checkpoint files.
    pub fn checkpoint(&self) -> Checkpoint {
        Checkpoint {
            partition: self.partition.clone(),
            recovery_point: self.recovery_point,
            log_start: self.state.start(),
            high_watermark: self.state.high_watermark(),
            cleaned_offset: self.cleaned_offset,
        }
    }

    /// Returns the leader epochs.
    pub fn epochs(&self) -> &Epochs {
        &self.epochs
    }

    /// Records the start offset of a new leader epoch, before its leader has written anything.
    pub fn assign_epoch(&mut self, epoch: LeaderEpoch, start: Offset) {
        self.flush_state.epochs_dirty |= self.epochs.assign(epoch, start);
    }

    /// Returns the leader epoch of the last record. A later epoch may have started without any
    /// records.
    pub fn latest_epoch(&self) -> Option<LeaderEpoch> {
        self.epochs.epoch_of(self.state.end() - 1)
    }

    /// Returns the largest epoch that is at most `epoch`, and its end offset, for
    /// OffsetForLeaderEpoch. `None` corresponds to (-1, -1).
    pub fn end_offset_for_epoch(&self, epoch: LeaderEpoch) -> Option<(LeaderEpoch, Offset)> {
        self.epochs.end_offset_for(epoch, self.state.end())
    }

    /// Returns the state of the idempotent producers.
    pub fn producers(&self) -> &Producers {
        &self.producers
    }

    /// Removes the producers that have expired or that exceed the memory budget.
    pub fn expire_producers(&mut self, now: Now) {
        self.producers.expire(self.config.producer_id_expiration_ms, now.wall_ms);
        self.producer_share.enforce_limit(&mut self.producers);
    }
}
