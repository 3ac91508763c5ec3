//! Background work on a partition's log: rolling, retention, compaction, caches, open files and statistics.

use std::time::Duration;

use engine::{Now, Offset};
use storage::{CompactJob, RemoveJob, SegmentReplacement};

use super::{Partition, WorkList};

/// The size of a log that this broker leads, and the lag of its followers.
pub struct LeaderStats {
    pub bytes: u64,
    pub segments: usize,
    /// How many records the slowest follower lacks.
    pub replica_lag: i64,
}

impl Partition {
    /// Returns the log size and follower lag, or `None` if this replica is not the leader.
    pub fn leader_stats(&self) -> Option<LeaderStats> {
        let replica_lag = self.role.replica().progress()?.lag(self.log.state().end());
        Some(LeaderStats {
            bytes: self.log.segments().size_bytes(),
            segments: self.log.segments().len(),
            replica_lag,
        })
    }

    /// Expires idle producers and applies retention. The job deletes the files.
    pub(crate) fn apply_retention(&mut self, now: Now) -> Option<RemoveJob> {
        let expiration_ms = self.log.config().producer_id_expiration_ms;
        self.log.producer_state_mut().expire(expiration_ms, now);
        self.remote_check.request_confirmation();
        let removal = self.log.apply_retention(now);
        if removal.is_some() {
            self.readers.wake_all();
        }
        removal
    }

    /// Moves the log start offset forward. The job deletes the segments below it.
    pub fn advance_start(&mut self, to: Offset) -> Option<RemoveJob> {
        let removal = self.log.advance_start(to);
        self.readers.wake_all();
        removal
    }

    /// Registers a job that deletes segments, and excludes any files that the log has started to
    /// use again. Returns `None` if the partition is closed. Otherwise, the caller must call
    /// [`super::Jobs::end_file_job`] afterwards.
    pub(crate) fn begin_removal(&mut self, job: RemoveJob) -> Option<RemoveJob> {
        if !self.is_attached() {
            return None;
        }
        self.jobs.begin_file_job();
        Some(job.excluding_live_segments(&self.log))
    }

    /// Registers the next step of a compaction. Returns `false` if the compaction was interrupted
    /// or the partition is closed. Otherwise, the caller must call [`super::Jobs::end_file_job`]
    /// afterwards.
    pub(crate) fn begin_compaction_step(&mut self, job: &CompactJob) -> bool {
        let may_run = self.log.compaction().is_active(job) && self.is_attached();
        if may_run {
            self.jobs.begin_file_job();
        }
        may_run
    }

    /// Whether the active segment has reached `max.compaction.lag.ms`.
    pub(crate) fn is_compaction_overdue(&self, now: Now) -> bool {
        self.log.segments().is_roll_due(self.settings.log.compaction_lag_max_ms, now)
    }

    /// Starts a compaction pass if the log is dirty enough. The offset map may use up to
    /// `offset_map_bytes_max`.
    pub(crate) fn compact_job(
        &mut self,
        now: Now,
        offset_map_bytes_max: usize,
    ) -> Option<CompactJob> {
        let job = self.log.compact_job(now, offset_map_bytes_max)?;
        let partition_state = &self.settings.partition_state;
        let all_in_sync =
            partition_state.replicas.iter().all(|id| partition_state.isr.contains(id));
        // A replica that is out of sync for longer than the tombstone retention would resurrect
        // deleted keys.
        Some(if all_in_sync { job } else { job.retaining_tombstones() })
    }

    /// Switches to the segments that a compaction step wrote.
    pub(crate) fn apply_compaction(&mut self, replaced: SegmentReplacement) {
        self.log.apply_compaction(replaced);
    }

    pub(crate) fn end_compaction(&mut self, job: &CompactJob) {
        self.log.compaction_mut().finish(job);
    }

    /// Expires the cached results of batch verification. A batch counts as verified until the
    /// second call after it was written or read.
    pub fn expire_read_caches(&mut self) {
        self.log.expire_read_caches();
    }

    /// Stops counting the partition against the open-file limit if it has no open file. Returns whether it still counts.
    pub(crate) fn refresh_open_files(&mut self) -> bool {
        let has_open_files = self.log.open_files() > 0;
        if has_open_files {
            self.work_lists.insert(WorkList::OpenFiles);
        } else {
            self.work_lists.remove(WorkList::OpenFiles);
        }
        has_open_files
    }

    /// Closes the partition's files if it has been unused for `idle_timeout`.
    pub(crate) fn close_files_if_idle(&mut self, now: Now, idle_timeout: Duration) {
        if !self.work_lists.contains(WorkList::Write)
            && !self.jobs.is_flushing()
            && now.tick.saturating_sub(self.last_used_at) >= idle_timeout
        {
            self.log.segments_mut().release_files();
        }
    }
}
