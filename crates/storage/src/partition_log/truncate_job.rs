//! Truncation on another thread (ADR 0021).
//!
//! The job truncates the files through a copy of the log's state. Until the owner calls
//! [`PartitionLog::complete_truncation`], the original log keeps its offsets and starts no other
//! work. The owner must not append to it, read from it or remove its files meanwhile.

use std::path::PathBuf;
use std::sync::Arc;

use engine::Offset;

use super::tier::TombstoneBound;
use super::{PartitionLog, ResetState};
use crate::error::AppendError;
use crate::producer_budget::ProducerShare;
use crate::tail_cache::TailCache;

/// The kind and target of a truncation.
pub enum Truncation {
    /// See [`PartitionLog::truncate_to`].
    To(Offset),
    /// See [`PartitionLog::truncate_fully_and_start_at`].
    StartAt(Offset),
    /// See [`PartitionLog::reset_to_remote_end`].
    ResetToRemoteEnd(ResetState),
}

/// Truncates a log's files.
pub struct TruncateJob {
    log: Box<PartitionLog>,
    truncation: Truncation,
    /// Where to keep the removed records, and from which offset on.
    stray_dir: Option<(PathBuf, Offset)>,
}

/// The result of a [`TruncateJob`], for [`PartitionLog::complete_truncation`].
pub struct TruncateOutcome {
    log: Box<PartitionLog>,
    result: Result<(), AppendError>,
    /// Why not all records are in the directory of [`TruncateJob::with_stray_dir`].
    pub set_aside_error: Option<std::io::Error>,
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
        let set_aside_error =
            stray_dir.and_then(|(dir, from)| log.set_aside_from(from, &dir).err());
        let result = match truncation {
            Truncation::To(offset) => log.truncate_to(offset).map(drop),
            Truncation::StartAt(offset) => log.truncate_fully_and_start_at(offset),
            Truncation::ResetToRemoteEnd(reset) => log.reset_to_remote_end(reset),
        };
        TruncateOutcome { log, result, set_aside_error }
    }
}

impl PartitionLog {
    /// Starts a truncation. No other job of this log may be running.
    pub fn truncate_job(&mut self, truncation: Truncation) -> TruncateJob {
        assert!(!self.is_truncating, "one truncation runs at a time");
        self.prepare_truncation();
        self.abort_compaction();
        // Reads and uploads that are in flight must not mistake a shortened file for a corrupt one.
        self.swaps.begin();
        self.is_truncating = true;
        if let Truncation::ResetToRemoteEnd(reset) = &truncation {
            self.remote_end = self.remote_end.max(reset.end);
        }
        let log = Box::new(Self {
            disk: Arc::clone(&self.disk),
            journal: Arc::clone(&self.journal),
            buffers: Arc::clone(&self.buffers),
            metadata_file: Arc::clone(&self.metadata_file),
            file_budget: Arc::clone(&self.file_budget),
            direct_writes: Arc::clone(&self.direct_writes),
            dir: self.dir.clone(),
            partition: self.partition.clone(),
            config: Arc::clone(&self.config),
            epochs: self.epochs.clone(),
            producers: self.producers.clone(),
            producer_share: ProducerShare::new(Arc::default()),
            segments: self.segments.clone(),
            tail: TailCache::new(0),
            queue: Vec::new(),
            small_batches: Vec::new(),
            pooled_write: None,
            flush_state: self.flush_state.clone(),
            failure: None,
            compaction_cancelled: None,
            swaps: self.swaps.clone(),
            tombstone_bound: TombstoneBound::default(),
            ..*self
        });
        TruncateJob { log, truncation, stray_dir: None }
    }

    /// Whether a [`TruncateJob`] was started and its result has not been applied yet.
    pub fn is_truncating(&self) -> bool {
        self.is_truncating
    }

    /// Applies the result of a truncation job.
    ///
    /// # Errors
    /// Returns the job's error, in which case the log is offline.
    pub fn complete_truncation(&mut self, outcome: TruncateOutcome) -> Result<(), AppendError> {
        let TruncateOutcome { log, result, .. } = outcome;
        self.is_truncating = false;
        self.state = log.state;
        self.unreplicated_end = self.unreplicated_end.min(self.state.end());
        self.epochs = log.epochs;
        self.producers = log.producers;
        self.segments = log.segments;
        self.flush_state = log.flush_state;
        self.recovery_point = log.recovery_point;
        self.durable = log.durable;
        self.failure = self.failure.take().or(log.failure);
        self.producer_share.enforce_limit(&mut self.producers);
        self.tail.trim(0);
        self.abort_compaction();
        result
    }
}
