//! Records which of the shard's work lists contain a partition, so that none contains it twice.

use super::Partition;

/// The work that is scheduled for a partition.
#[derive(Default)]
pub(super) struct Scheduled {
    /// The queued batches will be written at the end of this event loop iteration.
    pub(super) write: bool,
    /// A task is writing the queued batches on the write thread pool.
    pub(super) write_task: bool,
    /// The next periodic flush includes the partition.
    flush: bool,
    /// It waits for the next sync of the journal.
    journal: bool,
    /// It waits for the flush that frees its space in the journal.
    writeback: bool,
    /// The partition counts against the open-file limit.
    open_files: bool,
}

impl Partition {
    pub(crate) fn has_write_task(&self) -> bool {
        self.scheduled.write_task
    }

    pub(crate) fn set_write_task(&mut self, is_running: bool) {
        assert_ne!(self.scheduled.write_task, is_running, "a partition has at most one write task");
        self.scheduled.write_task = is_running;
    }

    /// Records whether the next periodic flush includes the partition, and returns whether it did before.
    pub(crate) fn set_flush_listed(&mut self, is_listed: bool) -> bool {
        std::mem::replace(&mut self.scheduled.flush, is_listed)
    }

    /// Like [`Self::set_flush_listed`], for the next sync of the journal.
    pub(crate) fn set_journal_listed(&mut self, is_listed: bool) -> bool {
        std::mem::replace(&mut self.scheduled.journal, is_listed)
    }

    /// Like [`Self::set_flush_listed`], for the paced flushes.
    pub(crate) fn set_writeback_listed(&mut self, is_listed: bool) -> bool {
        std::mem::replace(&mut self.scheduled.writeback, is_listed)
    }

    /// Counts the partition against the open-file limit. Returns `false` if it was counted already.
    pub(crate) fn track_open_files(&mut self) -> bool {
        !std::mem::replace(&mut self.scheduled.open_files, true)
    }

    /// Stops counting the partition if it has no open file. Returns whether it still counts.
    pub(crate) fn refresh_open_files(&mut self) -> bool {
        self.scheduled.open_files = self.log.open_files() > 0;
        self.scheduled.open_files
    }
}
