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
use crate::job::{CompactJob, Kinds, Replaced, Rewrite};
use crate::segment::{Segment, name};

const KINDS: Kinds = Kinds { read: name::LOG, written: name::LOG_CLEANED };

impl PartitionLog {
    /// Plans a pass; `None` if there is not enough to gain, if one is under way, or if a flush or retention has to come first.
    /// The keys may take so many bytes.
    pub fn compact_job(&mut self, now: Now, keys_bytes_max: usize) -> Option<CompactJob> {
        // Also when there is nothing to do: it counts from when on it was looked at.
        let covers_from = self.covers_from(now);
        if self.compaction.is_some() || self.is_due || self.is_truncating || self.failure.is_some()
        {
            return None;
        }
        let bound = self.last_stable_offset().min(self.recovery_point);
        let cleaned = self.cleaned.unwrap_or(self.state.start());
        let facts = self.facts();
        let (_, sealed) = facts.split_last()?;
        let dirty_ratio_min = self.compaction_owed().map_or(self.config.dirty_ratio_min, |_| 0.0);
        let config = LogConfig { dirty_ratio_min, ..LogConfig::clone(&self.config) };
        let plan = compact::plan(sealed, cleaned, bound, &config, now.wall_ms)?;
        let segments = self.segments.range(..plan.segments);
        if !segments.clone().all(Segment::is_settled) {
            self.unsynced.names = true;
            return None;
        }
        let segments = segments.map(Segment::old).collect();
        let is_over = Arc::new(AtomicBool::new(false));
        self.compaction = Some(Arc::clone(&is_over));
        let newest =
            |(id, producer): (i64, &Producer)| Some((id, producer.batches().last()?.last_offset));
        Some(CompactJob {
            rewrite: self.rewrite(KINDS, is_over, now),
            segments,
            // A transaction may end behind what is compacted.
            aborted: self.aborted_indexes(0),
            producers: self.producers.iter().filter_map(newest).collect(),
            epochs: self.epochs.clone(),
            begun: None,
            covers_from,
            plan,
            keys_bytes_max,
            swaps: self.swaps.clone(),
        })
    }

    /// Segments of this log that are written anew.
    pub(super) fn rewrite(&self, kinds: Kinds, is_over: Arc<AtomicBool>, now: Now) -> Rewrite {
        let (disk, dir, config) = (self.disk.clone(), self.dir.clone(), self.config.clone());
        Rewrite { disk, dir, kinds, config, now_ms: now.wall_ms, is_over }
    }

    /// Whether this pass may go on: the log was not cut meanwhile, and nobody waits for its files.
    pub fn is_compacted_by(&self, job: &CompactJob) -> bool {
        let is_its = |is_over: &Arc<AtomicBool>| Arc::ptr_eq(is_over, &job.rewrite.is_over);
        self.compaction.as_ref().is_some_and(is_its) && !job.rewrite.is_over.load(Ordering::Acquire)
    }

    /// Somebody is about to cut, close or remove the log: a step that is under way ends soon, and none follows.
    pub fn interrupt_compaction(&self) {
        if let Some(is_over) = &self.compaction {
            is_over.store(true, Ordering::Release);
        }
    }

    /// Takes over what a step has replaced. The log was not cut since the step began.
    pub fn compacted(&mut self, done: Replaced) {
        let Replaced { mut by, last, cleaned, .. } = done;
        let from = self.segments.partition_point(|segment| segment.base < by.base);
        let upto = self.segments.partition_point(|segment| segment.base <= last);
        assert!(from < upto, "no segment is let go of during a pass");
        // What is left was written no later for that.
        by.created_ms = self.segments[from].created_ms;
        // What is in memory is as it came, and which transactions were aborted is not known any more.
        self.tail.forget_before(by.end);
        self.segments.drain(from..upto);
        self.segments.insert(from, by);
        self.swaps.end();
        if cleaned.is_some() {
            self.cleaned = self.cleaned.max(cleaned);
        }
    }

    /// The pass is over, or was given up.
    pub fn compaction_ended(&mut self, job: &CompactJob) {
        if self
            .compaction
            .as_ref()
            .is_some_and(|is_over| Arc::ptr_eq(is_over, &job.rewrite.is_over))
        {
            self.compaction = None;
        }
    }

    /// The log is cut or emptied: what a pass that is under way knows is no longer true, nor what reads do.
    pub(super) fn give_compaction_up(&mut self) {
        self.interrupt_compaction();
        self.compaction = None;
        self.cleaned = self.cleaned.map(|cleaned| cleaned.min(self.state.end()));
        self.swaps.end();
    }
}
