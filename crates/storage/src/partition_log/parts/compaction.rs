//! How far a log is compacted, and the pass that is running.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use engine::Offset;

use crate::job::CompactJob;

/// The state of local compaction.
///
/// At most one pass runs. No segment is deleted during a pass, because the pass may replace it with one that covers
/// more offsets. Once a deletion has had to wait, no further pass starts before it is tried again.
pub struct Compaction {
    /// The offset below which the log is compacted to one record per key. `None` if the log cannot
    /// have offset gaps, because it was never compacted or replicated from a compacted log.
    cleaned_offset: Option<Offset>,
    /// The cancellation flag of the running pass, which also identifies it.
    pass: Option<Arc<AtomicBool>>,
    is_deletion_waiting: bool,
}

impl Compaction {
    pub(crate) fn new(cleaned_offset: Option<Offset>) -> Self {
        Self { cleaned_offset, pass: None, is_deletion_waiting: false }
    }

    /// Returns the offset below which the log is compacted, or `None` if it has never been a compacted log.
    pub fn cleaned_offset(&self) -> Option<Offset> {
        self.cleaned_offset
    }

    /// Whether the log may have offset gaps between batches. This stays true after compaction is
    /// disabled.
    pub(crate) fn has_gaps(&self) -> bool {
        self.cleaned_offset.is_some()
    }

    pub(crate) fn allow_gaps(&mut self, log_start: Offset) {
        self.cleaned_offset.get_or_insert(log_start);
    }

    pub(crate) fn is_running(&self) -> bool {
        self.pass.is_some()
    }

    pub(crate) fn can_begin(&self) -> bool {
        !self.is_running() && !self.is_deletion_waiting
    }

    /// Begins a pass, and returns its cancellation flag.
    pub(crate) fn begin(&mut self) -> Arc<AtomicBool> {
        assert!(self.can_begin(), "a pass waits for the previous pass and for deletions");
        Arc::clone(self.pass.insert(Arc::default()))
    }

    /// Records a step of the pass. Only the last one has a `cleaned_offset`.
    pub(crate) fn on_step(&mut self, cleaned_offset: Option<Offset>) {
        self.cleaned_offset = self.cleaned_offset.max(cleaned_offset);
    }

    /// Whether `job` may continue: the log has not been truncated, and no operation is waiting for
    /// its files.
    pub fn is_active(&self, job: &CompactJob) -> bool {
        self.is_pass_of(job) && !job.rewriter.is_cancelled.load(Ordering::Acquire)
    }

    fn is_pass_of(&self, job: &CompactJob) -> bool {
        self.pass.as_ref().is_some_and(|pass| Arc::ptr_eq(pass, &job.rewriter.is_cancelled))
    }

    /// Cancels the running pass before the log is truncated, closed or deleted. A step in progress
    /// ends soon, and no further step runs.
    pub fn interrupt(&self) {
        if let Some(is_cancelled) = &self.pass {
            is_cancelled.store(true, Ordering::Release);
        }
    }

    /// Records that a pass has completed or was abandoned.
    pub fn finish(&mut self, job: &CompactJob) {
        if self.is_pass_of(job) {
            self.pass = None;
        }
    }

    /// Cancels and forgets the running pass, because of a truncation. The log ends at `log_end`.
    pub(crate) fn abort(&mut self, log_end: Offset) {
        self.interrupt();
        self.pass = None;
        self.cleaned_offset = self.cleaned_offset.map(|offset| offset.min(log_end));
    }

    /// Returns whether segments may be deleted now. If not, the caller must ask again or withdraw its request.
    pub(crate) fn request_deletion(&mut self) -> bool {
        self.is_deletion_waiting = self.is_running();
        !self.is_deletion_waiting
    }

    pub(crate) fn withdraw_deletion(&mut self) {
        self.is_deletion_waiting = false;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn deletion_that_waited_for_a_pass_precedes_the_next_pass() {
        let mut compaction = Compaction::new(Some(0));
        compaction.begin();
        assert!(!compaction.request_deletion());
        compaction.abort(0);
        assert!(!compaction.can_begin());
        assert!(compaction.request_deletion());
        assert!(compaction.can_begin());
    }

    #[test]
    fn truncation_cancels_the_pass_and_lowers_the_cleaned_offset() {
        let mut compaction = Compaction::new(Some(50));
        let is_cancelled = compaction.begin();
        compaction.abort(20);
        assert!(is_cancelled.load(Ordering::Acquire));
        assert_eq!(compaction.cleaned_offset(), Some(20));
    }
}
