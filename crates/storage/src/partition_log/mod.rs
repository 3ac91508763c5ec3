//! A partition's log, owned by a single writer. [`crate::LogDir::load`] opens one.
//!
//! Its state is divided among parts, each with its own invariant:
//!
//! | Part | Holds |
//! | --- | --- |
//! | [`SegmentList`] | The segments, and the [`PartitionDir`] with their files |
//! | [`WriteQueue`] | The batches that wait to be written, and the running write job |
//! | [`WritePolicy`] | Whether writes use the journal and the page cache |
//! | [`FlushProgress`] | What is durable, and the running flush or truncation |
//! | [`ProducerState`] | The producers, their memory budget and their snapshots |
//! | [`EpochCache`] | The leader epochs and the state of their checkpoint |
//! | [`TailCache`] | The newest batches |
//! | [`Compaction`] | The cleaned offset and the running pass |
//! | [`Tiering`] | What is known about the remote data |
//!
//! The log's own methods are the operations that involve several parts:
//!
//! | Topic | Module |
//! | --- | --- |
//! | Validating and queueing batches | `admit`, `mirrored` |
//! | Writing them, inline or on another thread | `write`, `pooled_write` |
//! | Reads, from memory or as a job | `read` |
//! | Flushing and closing | `flush`, `unreplicated` |
//! | Truncation, and resetting to the remote end offset | `truncate` |
//! | Compaction | `compact` |
//! | Retention, DeleteRecords and partition deletion | `remove` |
//! | Planning uploads | `uploads` |

use std::collections::VecDeque;
use std::path::PathBuf;
use std::sync::Arc;

use bytes::Bytes;
use engine::log::{Epochs, LogConfig, LogState, Producers};
use engine::{LeaderEpoch, Offset, TopicId, TopicPartition};

use crate::job::FileRead;
use crate::log_dir::Checkpoint;
use crate::producer_budget::ProducerShare;
use crate::segment::Segment;

mod admit;
mod compact;
mod flush;
mod mirrored;
mod parts;
mod pooled_write;
mod read;
mod remove;
mod segments;
mod truncate;
pub(crate) mod unreplicated;
mod uploads;
mod write;

pub use parts::compaction::Compaction;
pub use parts::dir::PartitionDir;
pub(crate) use parts::dir::SharedResources;
pub use parts::epoch_cache::EpochCache;
pub use parts::flush_progress::FlushProgress;
pub use parts::producer_state::ProducerState;
pub use parts::queue::{WriteQueue, detach_from_request};
pub use parts::tiering::Tiering;
pub use parts::write_policy::WritePolicy;
pub use segments::SegmentList;
pub use truncate::{ResetState, TruncateJob, TruncateOutcome, Truncation};
pub use uploads::Uploads;

pub use crate::tail_cache::TailCache;

/// The default capacity of a log's tail cache, in bytes.
pub const TAIL_CAP_DEFAULT: usize = 1 << 20;

/// A partition's log. It is `Send` but not shared: only its owner calls it.
///
/// The owner calls a part directly for whatever changes no other part.
pub struct PartitionLog {
    config: Arc<LogConfig>,
    state: LogState,
    segments: SegmentList,
    queue: WriteQueue,
    write_policy: WritePolicy,
    flush_progress: FlushProgress,
    producers: ProducerState,
    epochs: EpochCache,
    tail: TailCache,
    compaction: Compaction,
    tiering: Tiering,
    /// See [`Self::mark_unreplicated`].
    unreplicated_end: Offset,
    failure: Option<String>,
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
        shared: Arc<SharedResources>,
        producer_share: ProducerShare,
        loaded: LoadedLog,
    ) -> Self {
        let dir = PartitionDir::new(shared, loaded.dir, loaded.partition, loaded.topic_id);
        Self {
            config: loaded.config,
            state: loaded.state,
            segments: SegmentList::new(dir, loaded.segments, loaded.dir_dirty),
            queue: WriteQueue::new(loaded.now_ms),
            write_policy: WritePolicy::new(),
            flush_progress: FlushProgress::new(loaded.recovery_point, loaded.state.end()),
            producers: ProducerState::new(
                loaded.producers,
                producer_share,
                loaded.last_snapshot_offset,
                loaded.missing_snapshots,
            ),
            epochs: EpochCache::new(loaded.epochs, loaded.has_epochs_file, loaded.epochs_changed),
            tail: TailCache::new(TAIL_CAP_DEFAULT),
            compaction: Compaction::new(loaded.cleaned_offset),
            tiering: Tiering::new(),
            unreplicated_end: 0,
            failure: None,
        }
    }

    /// Returns the log's directory, partition and topic ID.
    pub fn dir(&self) -> &PartitionDir {
        self.segments.dir()
    }

    /// Returns the current configuration.
    pub fn config(&self) -> &LogConfig {
        &self.config
    }

    /// Returns the log start offset, the log end offset and the high watermark.
    pub fn state(&self) -> &LogState {
        &self.state
    }

    /// Returns the leader epochs.
    pub fn epochs(&self) -> &Epochs {
        self.epochs.get()
    }

    /// Returns the state of the idempotent producers.
    pub fn producers(&self) -> &Producers {
        self.producers.get()
    }

    /// Returns the local segments.
    pub fn segments(&self) -> &SegmentList {
        &self.segments
    }

    /// Returns the local segments, to close their files or to request a roll.
    pub fn segments_mut(&mut self) -> &mut SegmentList {
        &mut self.segments
    }

    /// Returns the batches that wait to be written.
    pub fn queue(&self) -> &WriteQueue {
        &self.queue
    }

    /// Returns the settings that decide how the log writes.
    pub fn write_policy_mut(&mut self) -> &mut WritePolicy {
        &mut self.write_policy
    }

    /// Returns how much of the log is durable.
    pub fn flush_progress(&self) -> &FlushProgress {
        &self.flush_progress
    }

    /// Returns how much of the log is durable, to record a sync.
    pub fn flush_progress_mut(&mut self) -> &mut FlushProgress {
        &mut self.flush_progress
    }

    /// Returns the producers with their snapshots.
    pub fn producer_state(&self) -> &ProducerState {
        &self.producers
    }

    /// Returns the producers, to record rejections or to expire them.
    pub fn producer_state_mut(&mut self) -> &mut ProducerState {
        &mut self.producers
    }

    /// Returns the leader epochs, to begin a new one.
    pub fn epoch_cache_mut(&mut self) -> &mut EpochCache {
        &mut self.epochs
    }

    /// Returns the tail cache.
    pub fn tail(&self) -> &TailCache {
        &self.tail
    }

    /// Returns the tail cache, to change its size.
    pub fn tail_mut(&mut self) -> &mut TailCache {
        &mut self.tail
    }

    /// Returns the state of compaction.
    pub fn compaction(&self) -> &Compaction {
        &self.compaction
    }

    /// Returns the state of compaction, to finish a pass.
    pub fn compaction_mut(&mut self) -> &mut Compaction {
        &mut self.compaction
    }

    /// Returns what is known about the remote data, to update it.
    pub fn tiering_mut(&mut self) -> &mut Tiering {
        &mut self.tiering
    }

    /// Replaces the configuration. It takes effect with the next append or planned job.
    pub fn set_config(&mut self, config: Arc<LogConfig>) {
        if config.compact {
            self.compaction.allow_gaps(self.state.start());
        }
        if config.tiering.is_none() {
            self.tiering.require_no_compaction();
        }
        self.config = config;
    }

    /// Returns the first offset on local disk. Offsets between the log start offset and this one
    /// are in remote storage.
    pub fn local_start(&self) -> Offset {
        self.segments.local_start(&self.state)
    }

    /// Returns the first offset of the oldest unstable transaction, or the high watermark if that
    /// is lower.
    pub fn last_stable_offset(&self) -> Offset {
        let high_watermark = self.state.high_watermark();
        self.producers()
            .first_unstable_offset()
            .map_or(high_watermark, |first| first.clamp(self.state.start(), high_watermark))
    }

    /// Whether a segment has the base offset `base`, including one that a write job is creating.
    pub fn has_segment_at(&self, base: Offset) -> bool {
        self.segments.bases().chain(self.queue.new_segment_base()).any(|it| it == base)
    }

    /// Returns the number of open files, which the owner uses to enforce its limit.
    pub fn open_files(&self) -> usize {
        self.segments.open_files() + usize::from(self.queue.has_write_job())
    }

    /// Returns the reason why the log is offline, if it is.
    pub fn failure(&self) -> Option<&str> {
        self.failure.as_deref()
    }

    /// Takes the log offline, so that all further appends fail.
    pub fn fail(&mut self, reason: &str) {
        if self.failure.is_none() {
            tracing::error!(partition = %self.dir().partition(), why = reason, "log is offline");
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

    /// Returns this log's current entries for the checkpoint files.
    pub fn checkpoint(&self) -> Checkpoint {
        Checkpoint {
            partition: self.dir().partition().clone(),
            recovery_point: self.flush_progress.recovery_point(),
            log_start: self.state.start(),
            high_watermark: self.state.high_watermark(),
            cleaned_offset: self.compaction.cleaned_offset(),
        }
    }

    /// Returns the leader epoch of the last record. A later epoch may have started without any
    /// records.
    pub fn latest_epoch(&self) -> Option<LeaderEpoch> {
        self.epochs().epoch_of(self.state.end() - 1)
    }

    /// Returns the largest epoch that is at most `epoch`, and its end offset, for
    /// OffsetForLeaderEpoch. `None` corresponds to (-1, -1).
    pub fn end_offset_for_epoch(&self, epoch: LeaderEpoch) -> Option<(LeaderEpoch, Offset)> {
        self.epochs().end_offset_for(epoch, self.state.end())
    }
}
