//! Scheduling of compaction passes (`cleanup.policy=compact`), and applying their results.
//!
//! A pass runs concurrently with appends and reads, and the log applies its replacements step by
//! step. No segment is deleted during a pass, because the pass may replace it with one that covers
//! more offsets.
//!
//! A pass and a flush must not work on the same segment, or the flush would write indexes for files
//! that the pass has replaced. A pass therefore takes only segments that are fully flushed.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use engine::Now;
use engine::log::producers::Producer;
use engine::log::{LogConfig, compact};

use super::PartitionLog;
use crate::job::{CompactJob, FileExtensions, SegmentReplacement, SegmentRewriter};
use crate::segment::{Segment, name};

const EXTENSIONS: FileExtensions = FileExtensions { input: name::LOG, output: name::LOG_CLEANED };

impl PartitionLog {
    /// Plans a compaction pass whose offset map uses at most `offset_map_bytes_max`. Returns `None`
    /// if too little of the log is dirty, a pass is already running, or a flush or retention must
    /// run first.
    pub fn compact_job(&mut self, now: Now, offset_map_bytes_max: usize) -> Option<CompactJob> {
        // Call this even if no pass starts, because the tombstone delay runs from the call that
        // first sees a remote compaction.
        let keep_tombstones_from = self.keep_tombstones_from(now);
        if self.compaction_cancelled.is_some()
            || self.is_retention_pending
            || self.is_truncating
            || self.failure.is_some()
        {
            return None;
        }
        let bound = self.last_stable_offset().min(self.recovery_point);
        let cleaned_offset = self.cleaned_offset.unwrap_or(self.state.start());
        let summaries = self.segment_summaries();
        let (_, sealed) = summaries.split_last()?;
        let dirty_ratio_min =
            self.required_compaction().map_or(self.config.dirty_ratio_min, |_| 0.0);
        let config = LogConfig { dirty_ratio_min, ..LogConfig::clone(&self.config) };
        let plan = compact::plan(sealed, cleaned_offset, bound, &config, now.wall_ms)?;
        let segments = self.segments.range(..plan.segments);
        if !segments.clone().all(Segment::is_fully_flushed) {
            self.flush_state.dir_dirty = true;
            return None;
        }
        let segments = segments.map(Segment::rewrite_source).collect();
        let is_cancelled = Arc::new(AtomicBool::new(false));
        self.compaction_cancelled = Some(Arc::clone(&is_cancelled));
        let last_offset_of =
            |(id, producer): (i64, &Producer)| Some((id, producer.batches().last()?.last_offset));
        Some(CompactJob {
            rewriter: self.rewriter(EXTENSIONS, is_cancelled, now),
            segments,
            // Use all indexes, because a transaction's marker may lie after the compacted range.
            aborted: self.aborted_indexes(0),
            producer_last_offsets: self.producers.iter().filter_map(last_offset_of).collect(),
            epochs: self.epochs.clone(),
            state: None,
            keep_tombstones_from,
            plan,
            offset_map_bytes_max,
            swaps: self.swaps.clone(),
        })
    }

    /// Returns a rewriter for this log's directory.
    pub(super) fn rewriter(
        &self,
        extensions: FileExtensions,
        is_cancelled: Arc<AtomicBool>,
        now: Now,
    ) -> SegmentRewriter {
        let (disk, dir, config) = (self.disk.clone(), self.dir.clone(), self.config.clone());
        SegmentRewriter { disk, dir, extensions, config, now_ms: now.wall_ms, is_cancelled }
    }

    /// Whether `job` may continue: the log has not been truncated, and no operation is waiting for
    /// its files.
    pub fn is_compaction_active(&self, job: &CompactJob) -> bool {
        let is_same_job =
            |is_cancelled: &Arc<AtomicBool>| Arc::ptr_eq(is_cancelled, &job.rewriter.is_cancelled);
        self.compaction_cancelled.as_ref().is_some_and(is_same_job)
            && !job.rewriter.is_cancelled.load(Ordering::Acquire)
    }

    /// Cancels the running pass before the log is truncated, closed or deleted. A step in progress
    /// ends soon, and no further step runs.
    pub fn interrupt_compaction(&self) {
        if let Some(is_cancelled) = &self.compaction_cancelled {
            is_cancelled.store(true, Ordering::Release);
        }
    }

    /// Applies the result of a step. The log must not have been truncated since the step started.
    pub fn apply_compaction(&mut self, replacement: SegmentReplacement) {
        let SegmentReplacement {
            segment: mut new_segment, last_replaced_base, cleaned_offset, ..
        } = replacement;
        let from = self.segments.partition_point(|segment| segment.base < new_segment.base);
        let to = self.segments.partition_point(|segment| segment.base <= last_replaced_base);
        assert!(from < to, "segments must not be deleted during compaction");
        // Compaction does not change the age of the retained records.
        new_segment.created_ms = self.segments[from].created_ms;
        // The tail cache holds the uncompacted batches, and the index of their aborted transactions
        // is gone.
        self.tail.evict_before(new_segment.end);
        self.segments.drain(from..to);
        self.segments.insert(from, new_segment);
        self.swaps.end();
        if cleaned_offset.is_some() {
            self.cleaned_offset = self.cleaned_offset.max(cleaned_offset);
        }
    }

    /// Records that a pass has completed or was abandoned.
    pub fn finish_compaction(&mut self, job: &CompactJob) {
        if self
            .compaction_cancelled
            .as_ref()
            .is_some_and(|is_cancelled| Arc::ptr_eq(is_cancelled, &job.rewriter.is_cancelled))
        {
            self.compaction_cancelled = None;
        }
    }

    /// Cancels the running pass and invalidates pending reads, because the log is being truncated
    /// or reset.
    pub(super) fn abort_compaction(&mut self) {
        self.interrupt_compaction();
        self.compaction_cancelled = None;
        self.cleaned_offset = self.cleaned_offset.map(|offset| offset.min(self.state.end()));
        self.swaps.end();
    }
}
