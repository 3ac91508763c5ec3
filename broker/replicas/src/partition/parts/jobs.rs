//! The jobs that run on a partition's files.

use std::rc::Rc;

use tokio::sync::Notify;

/// The running jobs, and what waits for them.
///
/// At most one flush or truncation runs, one sync of records, and one write task. The end of every job other than a write wakes the
/// tasks that wait.
#[derive(Default)]
pub struct Jobs {
    /// A flush or a truncation is running.
    is_flushing: bool,
    /// A sync of records is running.
    is_syncing: bool,
    /// The number of running jobs that delete or replace segments.
    file_jobs: u32,
    /// A task is writing the queued batches on the write thread pool.
    has_write_task: bool,
    /// A timer will start a flush, for `flush.ms`.
    has_flush_timer: bool,
    done: Rc<Notify>,
}

impl Jobs {
    /// Whether a flush or a truncation is running.
    pub(crate) fn is_flushing(&self) -> bool {
        self.is_flushing
    }

    pub(crate) fn is_syncing(&self) -> bool {
        self.is_syncing
    }

    pub(in crate::partition) fn set_syncing(&mut self, is_running: bool) {
        assert_ne!(self.is_syncing, is_running, "one sync of records runs at a time");
        self.is_syncing = is_running;
        if !is_running {
            self.done.notify_waiters();
        }
    }

    /// Whether a sync, flush, truncation, compaction step or removal is running.
    pub(in crate::partition) fn is_busy(&self) -> bool {
        self.is_syncing || self.is_flushing || self.file_jobs > 0
    }

    /// Returns what is notified whenever a job ends.
    pub(in crate::partition) fn done(&self) -> Rc<Notify> {
        Rc::clone(&self.done)
    }

    /// Begins a flush or a truncation.
    pub(in crate::partition) fn begin_flush(&mut self) {
        assert!(!self.is_flushing, "a flush overlaps with no other flush or truncation");
        self.is_flushing = true;
    }

    pub(in crate::partition) fn end_flush(&mut self) {
        assert!(self.is_flushing, "a flush or a truncation is running");
        self.is_flushing = false;
        self.done.notify_waiters();
    }

    pub(in crate::partition) fn begin_file_job(&mut self) {
        self.file_jobs += 1;
    }

    /// Reports the end of a removal or a compaction step, whether or not it succeeded.
    pub(crate) fn end_file_job(&mut self) {
        assert!(self.file_jobs > 0, "a removal or a compaction step is running");
        self.file_jobs -= 1;
        self.done.notify_waiters();
    }

    pub(crate) fn has_write_task(&self) -> bool {
        self.has_write_task
    }

    pub(crate) fn set_write_task(&mut self, is_running: bool) {
        assert_ne!(self.has_write_task, is_running, "a partition has at most one write task");
        self.has_write_task = is_running;
    }

    /// Returns whether the caller must start the timer, because none is running.
    pub(in crate::partition) fn start_flush_timer(&mut self) -> bool {
        !std::mem::replace(&mut self.has_flush_timer, true)
    }

    /// Records that the delay of [`crate::partition::FlushSchedule::After`] has passed.
    pub(crate) fn on_flush_timer(&mut self) {
        self.has_flush_timer = false;
    }
}
