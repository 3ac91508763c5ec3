//! Records with a newer one for their key go (`cleanup.policy=compact`).
//!
//! A pass takes a while, and the log lives on beside it. What it has replaced is taken over step by step; until it is over no
//! segment is let go of, for its place may be taken by one that holds more.
//!
//! A pass and a flush must not meet: one would write the indexes of files that the other has replaced. So a pass takes only
//! segments that a flush is done with.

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
    /// Plans a pass; `None` if there is not enough to gain, if one is under way, or if a flush or retention has to come first.
    /// The keys may take so many bytes.
    pub fn compact_job(&mut self, now: Now, offset_map_bytes_max: usize) -> Option<CompactJob> {
        // Also when there is nothing to do: it counts from when on it was looked at.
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
            // A transaction may end behind what is compacted.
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

    /// Segments of this log that are written anew.
    pub(super) fn rewriter(
        &self,
        extensions: FileExtensions,
        is_cancelled: Arc<AtomicBool>,
        now: Now,
    ) -> SegmentRewriter {
        let (disk, dir, config) = (self.disk.clone(), self.dir.clone(), self.config.clone());
        SegmentRewriter { disk, dir, extensions, config, now_ms: now.wall_ms, is_cancelled }
    }

    /// Whether this pass may go on: the log was not cut meanwhile, and nobody waits for its files.
    pub fn is_compaction_active(&self, job: &CompactJob) -> bool {
        let is_same_job =
            |is_cancelled: &Arc<AtomicBool>| Arc::ptr_eq(is_cancelled, &job.rewriter.is_cancelled);
        self.compaction_cancelled.as_ref().is_some_and(is_same_job)
            && !job.rewriter.is_cancelled.load(Ordering::Acquire)
    }

    /// Somebody is about to cut, close or remove the log: a step that is under way ends soon, and none follows.
    pub fn interrupt_compaction(&self) {
        if let Some(is_cancelled) = &self.compaction_cancelled {
            is_cancelled.store(true, Ordering::Release);
        }
    }

    /// Takes over what a step has replaced. The log was not cut since the step began.
    pub fn apply_compaction(&mut self, replacement: SegmentReplacement) {
        let SegmentReplacement {
            segment: mut new_segment, last_replaced_base, cleaned_offset, ..
        } = replacement;
        let from = self.segments.partition_point(|segment| segment.base < new_segment.base);
        let to = self.segments.partition_point(|segment| segment.base <= last_replaced_base);
        assert!(from < to, "no segment is let go of during a pass");
        // What is left was written no later for that.
        new_segment.created_ms = self.segments[from].created_ms;
        // What is in memory is as it came, and which transactions were aborted is not known any more.
        self.tail.evict_before(new_segment.end);
        self.segments.drain(from..to);
        self.segments.insert(from, new_segment);
        self.swaps.end();
        if cleaned_offset.is_some() {
            self.cleaned_offset = self.cleaned_offset.max(cleaned_offset);
        }
    }

    /// The pass is over, or was given up.
    pub fn finish_compaction(&mut self, job: &CompactJob) {
        if self
            .compaction_cancelled
            .as_ref()
            .is_some_and(|is_cancelled| Arc::ptr_eq(is_cancelled, &job.rewriter.is_cancelled))
        {
            self.compaction_cancelled = None;
        }
    }

    /// The log is cut or emptied: what a pass that is under way knows is no longer true, nor what reads do.
    pub(super) fn abort_compaction(&mut self) {
        self.interrupt_compaction();
        self.compaction_cancelled = None;
        self.cleaned_offset = self.cleaned_offset.map(|offset| offset.min(self.state.end()));
        self.swaps.end();
    }
}
