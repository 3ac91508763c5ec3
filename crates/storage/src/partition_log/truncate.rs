//! Log truncation, with which a follower removes the records that its leader does not have. It blocks, so it runs as a
//! job on another thread (ADR 0021).
//!
//! The job truncates the files through a copy of the parts that it changes. Until the owner calls
//! [`PartitionLog::complete_truncation`], the log keeps its offsets and starts no other work. The
//! owner must not append to it, read from it or remove its files meanwhile.
//!
//! The checkpoints must be lowered first. With a recovery point beyond the log end offset, a crash
//! after the truncation or a torn tail would look like corruption.

use std::io;
use std::path::PathBuf;

use engine::Offset;
use engine::log::{Epochs, LogState, Producers, snapshot};

use super::{EpochCache, FlushProgress, PartitionLog, ProducerState, SegmentList};
use crate::error::AppendError;
use crate::log_dir::Checkpoint;
use crate::recover;
use crate::segment::name;

/// The kind and target of a truncation.
pub enum Truncation {
    /// Truncates the log to this offset, or to the start of the batch that contains it. The caller must first write
    /// [`PartitionLog::checkpoint_before_truncation`].
    To(Offset),
    /// Deletes all records, and continues the log at this offset.
    ///
    /// The caller must first write [`PartitionLog::checkpoint_before_start_at`], and must write the
    /// checkpoints again before appending. Otherwise, if older segments are still awaiting
    /// deletion, recovery would see a gap before the new segment.
    StartAt(Offset),
    /// Discards the local log and continues at the remote end offset. The caller must write the checkpoints as for
    /// [`Self::StartAt`] with the new start offset.
    ResetToRemoteEnd(ResetState),
}

/// The state of a log after a reset. It has no local records, and `start..end` is in remote
/// storage.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ResetState {
    /// The log start offset, unless the local log start offset is higher.
    pub start: Offset,
    /// The offset at which the local log continues. All records below it are committed and in
    /// remote storage.
    pub end: Offset,
    /// The leader epochs up to `end`.
    pub epochs: Epochs,
    /// The producer state at `end`.
    pub producers: Producers,
}

/// Truncates a log's files.
pub struct TruncateJob {
    log: Box<TruncatedLog>,
    truncation: Truncation,
    /// Where to keep the removed records, and from which offset on.
    stray_dir: Option<(PathBuf, Offset)>,
}

/// The result of a [`TruncateJob`], for [`PartitionLog::complete_truncation`].
pub struct TruncateOutcome {
    log: Box<TruncatedLog>,
    result: io::Result<()>,
    /// Why not all records are in the directory of [`TruncateJob::with_stray_dir`].
    pub set_aside_error: Option<io::Error>,
}

impl TruncateJob {
    /// Keeps the records from an offset on in `stray_dir`, for a truncation that removes committed records.
    #[must_use]
    pub fn with_stray_dir(self, stray_dir: PathBuf, from: Offset) -> Self {
        Self { stray_dir: Some((stray_dir, from)), ..self }
    }

    /// Runs the truncation. Performs blocking I/O.
    pub fn run(self) -> TruncateOutcome {
        let Self { mut log, truncation, stray_dir } = self;
        // The replica must follow its leader even if the records cannot be kept.
        let set_aside_error = stray_dir.and_then(|(dir, from)| {
            log.segments.set_aside_from(from, &dir, log.index_interval).err()
        });
        let result = match truncation {
            Truncation::To(offset) => log.truncate_to(offset),
            Truncation::StartAt(offset) => log.start_at(offset),
            Truncation::ResetToRemoteEnd(reset) => {
                // Deleted records must stay deleted, even if the quorum does not have the new start
                // offset yet.
                let start = reset.start.max(log.state.start()).min(reset.end);
                log.reset(ResetState { start, ..reset })
            }
        };
        TruncateOutcome { log, result, set_aside_error }
    }
}

/// A copy of the parts of a log that a truncation changes, and the two values that it only reads.
struct TruncatedLog {
    state: LogState,
    segments: SegmentList,
    flush_progress: FlushProgress,
    producers: ProducerState,
    epochs: EpochCache,
    index_interval: u32,
    last_append_ms: i64,
}

impl TruncatedLog {
    fn truncate_to(&mut self, to: Offset) -> io::Result<()> {
        let start = self.state.start();
        if to >= self.state.end() {
            return Ok(());
        }
        if to <= start {
            return self.start_at(start);
        }
        if to < self.segments.local_start(&self.state) {
            // All remaining records are in remote storage.
            let epochs = self.epochs.get().clone();
            return self.reset(ResetState { start, end: to, epochs, ..ResetState::default() });
        }
        let Some(end) = self.segments.truncate(to, start, self.index_interval)? else {
            return self.start_at(start);
        };
        self.state.truncate(end);
        self.segments.swaps().end();
        self.flush_progress.on_truncated(end);
        self.epochs.truncate_end(end);
        let (dir, segments) = (self.segments.dir(), self.segments.all());
        self.producers.reload(dir, segments, end, self.state.high_watermark(), self.last_append_ms)
    }

    /// Resets the log to an empty one that starts at `start`.
    fn start_at(&mut self, start: Offset) -> io::Result<()> {
        self.reset(ResetState { start, end: start, ..ResetState::default() })
    }

    /// Replaces all segments with an empty one, whose file name preserves the log end offset.
    fn reset(&mut self, reset: ResetState) -> io::Result<()> {
        let ResetState { start, end, mut epochs, producers } = reset;
        epochs.truncate_end(end);
        epochs.truncate_start(start);
        let dir = self.segments.dir().clone();
        let had_files = !self.segments.is_empty();
        self.segments.remove_all()?;
        if had_files {
            recover::remove_snapshots(&**dir.disk(), dir.path(), |_| true)?;
        } else {
            self.segments.create_dir()?;
            self.epochs.on_dir_created();
        }
        // Write the producer state and the epochs immediately, because recovery cannot rebuild them
        // from later batches.
        if !producers.is_empty() {
            let path = dir.file(end, name::SNAPSHOT);
            dir.disk().write_atomic(&path, &snapshot::encode(&producers))?;
        }
        if start < end {
            self.epochs.write_ahead(&dir, &epochs)?;
        }
        self.segments.roll(end, self.last_append_ms)?;
        dir.sync()?;
        self.state = LogState::new(start, end, end);
        self.segments.swaps().end();
        self.flush_progress.on_reset(end);
        self.epochs.replace(epochs);
        self.producers.reset(producers, end);
        Ok(())
    }
}

impl PartitionLog {
    /// Returns the checkpoint to write before [`Truncation::To`]. It is valid before the
    /// truncation, after it, after a crash at any point in between, and after further appends.
    pub fn checkpoint_before_truncation(&self, to: Offset) -> Checkpoint {
        let current = self.checkpoint();
        // `to` may lie inside a batch, so the log can end anywhere in the last retained segment.
        let last_kept = self.segments.all().iter().rfind(|segment| segment.base < to);
        Checkpoint {
            recovery_point: current
                .recovery_point
                .min(last_kept.map_or(to, |segment| segment.base)),
            high_watermark: current.high_watermark.min(to),
            cleaned_offset: current.cleaned_offset.map(|offset| offset.min(to)),
            ..current
        }
    }

    /// Returns the checkpoint to write before [`Truncation::StartAt`]. It is valid
    /// before the truncation, after it, and after a crash at any point in between.
    pub fn checkpoint_before_start_at(&self, start: Offset) -> Checkpoint {
        let start = start.min(self.state.start());
        Checkpoint { log_start: start, ..self.checkpoint_before_truncation(start) }
    }

    /// Starts a truncation. No other job of this log may be running.
    pub fn truncate_job(&mut self, truncation: Truncation) -> TruncateJob {
        assert!(self.queue.is_empty(), "queued batches must be written before truncation");
        let flush_progress = self.flush_progress.begin_truncation();
        self.compaction.abort(self.state.end());
        // End the swap of an aborted compaction step, and begin the truncation's own. Reads and uploads that are in
        // flight must not mistake a shortened file for a corrupt one.
        self.segments.swaps().end();
        self.segments.swaps().begin();
        if let Truncation::ResetToRemoteEnd(reset) = &truncation {
            self.tiering.on_reset_to_remote_end(reset.end);
        }
        let log = Box::new(TruncatedLog {
            state: self.state,
            segments: self.segments.clone(),
            flush_progress,
            producers: self.producers.copy_for_truncation(),
            epochs: self.epochs.clone(),
            index_interval: self.config.index_interval_bytes,
            last_append_ms: self.queue.last_append_ms(),
        });
        TruncateJob { log, truncation, stray_dir: None }
    }

    /// Applies the result of a truncation job.
    ///
    /// # Errors
    /// Returns the job's error, in which case the log is offline.
    pub fn complete_truncation(&mut self, outcome: TruncateOutcome) -> Result<(), AppendError> {
        let TruncateOutcome { log, result, .. } = outcome;
        assert!(
            self.flush_progress.is_truncating(),
            "an outcome comes from the running truncation"
        );
        self.state = log.state;
        self.segments.adopt(log.segments);
        self.flush_progress = log.flush_progress;
        self.producers.adopt(log.producers);
        self.epochs = log.epochs;
        self.unreplicated_end = self.unreplicated_end.min(self.state.end());
        self.tail.trim(0);
        self.compaction.abort(self.state.end());
        self.segments.swaps().end();
        result.map_err(|error| self.fail_truncation(&error))
    }

    pub(super) fn fail_truncation(&mut self, error: &io::Error) -> AppendError {
        self.fail(&format!("cannot truncate {}: {error}", self.dir().path().display()));
        AppendError::Failed(error.to_string())
    }
}
