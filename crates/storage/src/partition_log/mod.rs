//! One partition's log: the single writer's view.
//!
//! | what | file |
//! | --- | --- |
//! | batches in: checked, queued, written | `append` |
//! | writes on another thread | `staged` |
//! | batches out: from memory, or as a job | `read` |
//! | what makes written bytes safe; the end of a log's use | `flush` |
//! | the end goes back (a follower that diverged) | `truncate`, `truncate_job` |
//! | records with a newer one for their key go | `compact` |
//! | the start goes forward (retention, DeleteRecords); deletion | `remove` |
//! | old segments go to a bucket; a log begins behind them | `tier` |
//!
//! Opening one is [`crate::LogDir::load`].

use std::collections::VecDeque;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use bytes::{Bytes, BytesMut};
use engine::log::{Epochs, LogConfig, LogState, Producers};
use engine::{LeaderEpoch, Now, Offset, TopicId, TopicPartition};
use world::Disk;
use world::buffers::BufferPool;

use crate::job::FileRead;
use crate::log_dir::Checkpoint;
use crate::partition_metadata::PartitionMetadataFile;
use crate::producer_budget::ProducerShare;
use crate::segment::Segment;
use crate::segment::cache::FileBudget;
use crate::swaps::SwapCounter;
use crate::tail_cache::TailCache;

mod append;
mod compact;
mod flush;
mod read;
mod remove;
mod set_aside;
mod staged;
mod tier;
mod truncate;
mod truncate_job;

use append::QueuedBatch;
pub use append::detach_from_request;
pub use tier::ResetState;
pub use truncate_job::{TruncateJob, TruncateOutcome, Truncation};

/// Bytes of recent records that a log keeps in memory unless its owner says otherwise.
pub const TAIL_CAP_DEFAULT: usize = 1 << 20;

/// A partition's log. `Send`, but not shared: its owner alone calls it.
pub struct PartitionLog {
    disk: Arc<dyn Disk>,
    buffers: Arc<BufferPool>,
    metadata_file: Arc<PartitionMetadataFile>,
    file_budget: Arc<FileBudget>,
    dir: PathBuf,
    partition: TopicPartition,
    topic_id: TopicId,
    config: Arc<LogConfig>,
    state: LogState,
    epochs: Epochs,
    producers: Producers,
    /// What of them may be remembered.
    producer_share: ProducerShare,
    /// Ascending; the last one is active. Empty until the first append.
    segments: VecDeque<Segment>,
    tail: TailCache,
    queue: Vec<QueuedBatch>,
    /// Small batches of the queue, one after the other.
    small_batches: BytesMut,
    /// The first batches of the queue, while a job writes them.
    staged: Option<Box<staged::Staged>>,
    /// The base offset of a segment that the next write job seals.
    roll_requested: Option<Offset>,
    is_truncating: bool,
    /// See [`Self::set_has_readers`].
    has_readers: bool,
    flush_state: FlushState,
    recovery_point: Offset,
    failure: Option<String>,
    /// The wall clock when the log last heard it.
    last_append_ms: i64,
    /// Up to here each key has one record. `None` if nothing can be missing between others: the log never was a
    /// compacted one, nor copied from one.
    cleaned_offset: Option<Offset>,
    /// The pass over the log that is under way, told by this that it is not wanted any more.
    compaction_cancelled: Option<Arc<AtomicBool>>,
    /// Retention has found something to let go of, and waits for a pass to end.
    is_retention_pending: bool,
    swaps: SwapCounter,
    /// Up to here it is in the bucket.
    remote_end: Offset,
    /// [`engine::tier::Tier::cleaned`].
    remote_cleaned_offset: Offset,
    tombstone_bound: tier::TombstoneBound,
    /// See [`Self::compact_before_copy`].
    compact_before_copy_to: Option<Offset>,
}

/// What the next flush has to do besides syncing segments.
#[derive(Clone, Default)]
struct FlushState {
    /// The folder is new: its parent must be synced.
    parent_dirty: bool,
    /// Files were created, renamed or removed in the folder.
    dir_dirty: bool,
    /// The epochs' file is not as it should be, or there is none.
    epochs_dirty: bool,
    /// There is one: it has to be right.
    has_epochs_file: bool,
    /// Taken at a roll, to be written: offset and content.
    pending_snapshots: Vec<(Offset, Vec<u8>)>,
    /// A job is out.
    in_flight: bool,
    /// The offset of the first producer snapshot that this job writes.
    snapshot_in_flight: Option<Offset>,
    /// The log's end when the last producer snapshot was taken.
    last_snapshot_offset: Offset,
    /// Bytes appended since.
    bytes_since_snapshot: u64,
}

/// What opening a log found out; see [`PartitionLog::assemble`].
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
    /// Producer snapshots that the folder lacks: offset and content, ascending.
    pub missing_snapshots: Vec<(Offset, Vec<u8>)>,
    /// The epochs on disk are not those in memory.
    pub epochs_changed: bool,
    pub has_epochs_file: bool,
    /// Nobody knows whether the names of files and folder were synced.
    pub dir_dirty: bool,
    pub now_ms: i64,
}

/// What became of a batch. It is in the log only after the next [`PartitionLog::write`] succeeded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AppendInfo {
    /// Offset of its first record.
    pub base_offset: Offset,
    /// Offset of its last record.
    pub last_offset: Offset,
    /// The broker's time, with `LogAppendTime`; else `None` (-1 in the response).
    pub append_time_ms: Option<i64>,
    /// It had been appended before, with these offsets: nothing was queued. Acknowledge after the next
    /// write all the same, as the first copy may be in that round.
    pub is_duplicate: bool,
}

/// What a write did.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct WriteSummary {
    /// The log's end after it.
    pub end: Offset,
    /// Bytes written.
    pub bytes: usize,
    /// Segments begun.
    pub rolled: usize,
}

/// What to read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReadRequest {
    /// From this offset; the batch that holds it is given whole.
    pub from: Offset,
    /// No batch that starts here or later: watermark, last stable offset or end, as the reader may see.
    pub limit: Offset,
    /// At most so many bytes, in whole batches.
    pub max_bytes: usize,
    /// One batch is given even if it is larger than `max_bytes` (KIP-74).
    pub at_least_one: bool,
}

/// Where the answer is.
pub enum ReadSource {
    /// Here: whole batches, maybe none.
    Memory(Vec<Bytes>),
    /// On disk.
    File(FileRead),
    /// In the bucket: it lies before [`PartitionLog::local_start`].
    Remote,
}

/// What ListOffsets and ListTimestamps ask a search for. (Earliest and latest are [`LogState`]'s.)
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TimestampQuery {
    /// The first record with this timestamp or a later one.
    AtOrAfter(i64),
    /// The record with the largest timestamp, the first such (-3, KIP-734).
    Max,
    /// The first record at this offset or behind it.
    From(Offset),
}

impl PartitionLog {
    pub(crate) fn new(
        disk: Arc<dyn Disk>,
        buffers: Arc<BufferPool>,
        metadata_file: Arc<PartitionMetadataFile>,
        file_budget: Arc<FileBudget>,
        mut producer_share: ProducerShare,
        mut loaded: LoadedLog,
    ) -> Self {
        // Who is forgotten soon anyway takes the place of nobody else.
        loaded.producers.expire(loaded.config.producer_id_expiration_ms, loaded.now_ms);
        producer_share.enforce_limit(&mut loaded.producers);
        Self {
            disk,
            buffers,
            metadata_file,
            file_budget,
            staged: None,
            roll_requested: None,
            is_truncating: false,
            has_readers: true,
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
            small_batches: BytesMut::new(),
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
            swaps: SwapCounter::default(),
        }
    }

    /// Whose log it is.
    pub fn partition(&self) -> &TopicPartition {
        &self.partition
    }

    /// The topic's id.
    pub fn topic_id(&self) -> TopicId {
        self.topic_id
    }

    /// Its folder, which exists from the first append on.
    pub fn path(&self) -> &Path {
        &self.dir
    }

    /// The settings in force.
    pub fn config(&self) -> &LogConfig {
        &self.config
    }

    /// Changes the settings, from the next append or plan on.
    pub fn set_config(&mut self, config: Arc<LogConfig>) {
        if config.compact {
            self.allow_gaps();
        }
        if config.tiering.is_none() {
            self.compact_before_copy_to = None;
        }
        self.config = config;
    }

    /// Whether batches may be missing between others. That outlives the setting which allowed for it.
    fn has_gaps(&self) -> bool {
        self.cleaned_offset.is_some()
    }

    fn allow_gaps(&mut self) {
        self.cleaned_offset.get_or_insert(self.state.start());
    }

    /// Start, end, high watermark.
    pub fn state(&self) -> &LogState {
        &self.state
    }

    /// The first offset that a transaction still holds back, at most the high watermark.
    pub fn last_stable_offset(&self) -> Offset {
        let high_watermark = self.state.high_watermark();
        self.producers
            .first_unstable_offset()
            .map_or(high_watermark, |first| first.clamp(self.state.start(), high_watermark))
    }

    /// Everything below survives a power loss.
    pub fn flushed_offset(&self) -> Offset {
        self.recovery_point
    }

    /// Bytes on disk, all segments.
    pub fn size_bytes(&self) -> u64 {
        self.segments.iter().map(|segment| segment.size).sum()
    }

    /// Whether a segment begins at `base`.
    pub fn has_segment_at(&self, base: Offset) -> bool {
        self.segments.iter().any(|segment| segment.base == base)
            || self.staged.as_ref().is_some_and(|it| it.new_base == Some(base))
    }

    /// How many segments there are.
    pub fn segment_count(&self) -> usize {
        self.segments.len()
    }

    /// Why the log is out of service, if it is.
    pub fn failure(&self) -> Option<&str> {
        self.failure.as_deref()
    }

    /// Takes the log out of service: appends fail from now on.
    pub fn fail(&mut self, reason: &str) {
        if self.failure.is_none() {
            tracing::error!(partition = %self.partition, why = reason, "log is offline");
            self.failure = Some(reason.to_owned());
        }
    }

    /// Moves the high watermark forward, at most to the end; says whether it moved.
    pub fn advance_high_watermark(&mut self, to: Offset) -> bool {
        let moved = self.state.commit(to);
        if moved {
            self.producers.commit(self.state.high_watermark());
            self.tail.commit(self.state.high_watermark());
        }
        moved
    }

    /// How many bytes of recent records are kept in memory.
    pub fn tail_bytes(&self) -> usize {
        self.tail.bytes()
    }

    /// Lets go of the oldest records in memory until at most `keep` bytes are left; returns what was
    /// freed. The next appends add to the tail, up to its cap.
    pub fn trim_tail(&mut self, max_bytes: usize) -> usize {
        if max_bytes == 0 && self.queue.is_empty() {
            self.small_batches = BytesMut::new();
        }
        self.tail.trim(max_bytes)
    }

    /// The tail's own bound: appends trim it to this. 0 keeps nothing.
    pub fn set_tail_cap(&mut self, cap: usize) {
        self.tail.set_cap(cap);
    }

    /// Sets whether this replica serves reads. If not, it keeps no tail and evicts flushed records from the page cache.
    pub fn set_has_readers(&mut self, has_readers: bool) {
        self.has_readers = has_readers;
    }

    /// Closes the files of an idle log; they are opened again when needed.
    pub fn release_files(&mut self) {
        for segment in &mut self.segments {
            // A file with unflushed bytes stays: a write error that the kernel has to tell is told to
            // those who hold it open.
            if !segment.is_dirty() {
                segment.file = None;
            }
        }
    }

    /// Open files, for the owner's bound.
    pub fn open_files(&self) -> usize {
        self.segments.iter().filter(|segment| segment.file.is_some()).count()
            + usize::from(self.staged.is_some())
    }

    /// What the checkpoint files are to say of this log.
    pub fn checkpoint(&self) -> Checkpoint {
        Checkpoint {
            partition: self.partition.clone(),
            recovery_point: self.recovery_point,
            log_start: self.state.start(),
            high_watermark: self.state.high_watermark(),
            cleaned_offset: self.cleaned_offset,
        }
    }

    /// The leader epochs.
    pub fn epochs(&self) -> &Epochs {
        &self.epochs
    }

    /// A new leader begins here, though it has not written yet.
    pub fn assign_epoch(&mut self, epoch: LeaderEpoch, start: Offset) {
        self.flush_state.epochs_dirty |= self.epochs.assign(epoch, start);
    }

    /// The epoch of the newest record. A newer one may have begun, whose leader has written nothing.
    pub fn latest_epoch(&self) -> Option<LeaderEpoch> {
        self.epochs.epoch_of(self.state.end() - 1)
    }

    /// Where the largest epoch that is at most `epoch` ends (OffsetForLeaderEpoch); `None` is (-1, -1).
    pub fn end_offset_for_epoch(&self, epoch: LeaderEpoch) -> Option<(LeaderEpoch, Offset)> {
        self.epochs.end_offset_for(epoch, self.state.end())
    }

    /// The idempotent producers.
    pub fn producers(&self) -> &Producers {
        &self.producers
    }

    /// Forgets producers that were silent for too long, and those that are too many by now.
    pub fn expire_producers(&mut self, now: Now) {
        self.producers.expire(self.config.producer_id_expiration_ms, now.wall_ms);
        self.producer_share.enforce_limit(&mut self.producers);
    }
}
