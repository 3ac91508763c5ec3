//! Background work on a partition's log: rolling, retention, compaction, caches, open files and statistics.

use std::time::Duration;

use engine::{Now, Offset};
use storage::{CompactJob, RemoveJob, SegmentReplacement, SizeSearch};

use super::Partition;

/// The size of a log that this broker leads, and the lag of its followers.
pub(crate) struct LeaderStats {
    pub(crate) bytes: u64,
    pub(crate) segments: usize,
    /// How many records the slowest follower lacks.
    pub(crate) replica_lag: i64,
}

impl Partition {
    /// Returns the log size and follower lag, or `None` if this replica is not the leader.
    pub(crate) fn leader_stats(&self) -> Option<LeaderStats> {
        let replica_lag = self.replica.progress()?.lag(self.log.state().end());
        Some(LeaderStats {
            bytes: self.log.segments().size_bytes(),
            segments: self.log.segments().len(),
            replica_lag,
        })
    }

    /// The bytes on local disk.
    pub(crate) fn size_bytes(&self) -> u64 {
        self.log.segments().size_bytes()
    }

    /// Returns a job that measures the bytes on local disk from an offset on.
    pub(crate) fn search_size(&self, from: Offset) -> Option<SizeSearch> {
        self.log.segments().search_size(from)
    }

    /// Makes the next write start a new segment.
    pub(crate) fn request_roll(&mut self) {
        self.log.segments_mut().request_roll();
    }

    /// Whether the active segment must be rolled so that retention can delete it.
    pub(crate) fn has_expired(&self, now: Now) -> bool {
        self.log.all_segments_expired(now)
    }

    /// Expires idle producers and applies retention. The job deletes the files.
    pub(crate) fn apply_retention(&mut self, now: Now) -> Option<RemoveJob> {
        let expiration_ms = self.log.config().producer_id_expiration_ms;
        self.log.producer_state_mut().expire(expiration_ms, now);
        self.is_confirmation_due = true;
        let removal = self.log.apply_retention(now);
        if removal.is_some() {
            self.wake_all();
        }
        removal
    }

    /// Moves the log start offset forward. The job deletes the segments below it.
    pub(crate) fn advance_start(&mut self, to: Offset) -> Option<RemoveJob> {
        let removal = self.log.advance_start(to);
        self.wake_all();
        removal
    }

    /// Whether a producer snapshot waits for the next flush.
    pub(crate) fn has_unwritten_snapshots(&self) -> bool {
        self.log.producer_state().has_pending_snapshots()
    }

    /// How long the files of a deleted segment stay, so that reads in progress can finish.
    pub(crate) fn delete_delay(&self) -> Duration {
        self.settings.delete_delay
    }

    /// Registers a job that deletes segments, and excludes any files that the log has started to
    /// use again. Returns `None` if the partition is closed. Otherwise, the caller must call
    /// [`Self::file_job_ended`] afterwards.
    pub(crate) fn begin_removal(&mut self, job: RemoveJob) -> Option<RemoveJob> {
        self.begin_file_job().then(|| job.excluding_live_segments(&self.log))
    }

    /// Registers the next step of a compaction. Returns `false` if the compaction was interrupted
    /// or the partition is closed. Otherwise, the caller must call [`Self::file_job_ended`]
    /// afterwards.
    pub(crate) fn begin_compaction_step(&mut self, job: &CompactJob) -> bool {
        self.log.compaction().is_active(job) && self.begin_file_job()
    }

    fn begin_file_job(&mut self) -> bool {
        self.jobs.removal_jobs += u32::from(self.is_attached());
        self.is_attached()
    }

    /// Reports the end of a removal or a compaction step, whether or not it succeeded.
    pub(crate) fn file_job_ended(&mut self) {
        self.jobs.removal_jobs -= 1;
        self.jobs.done.notify_waiters();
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

    /// The size of the tail cache, which holds the most recently appended batches.
    pub(crate) fn tail_bytes(&self) -> usize {
        self.log.tail().bytes()
    }

    /// Shrinks the tail cache to at most `keep` bytes, and returns the bytes freed.
    pub(crate) fn trim_tail(&mut self, keep: usize) -> usize {
        self.log.tail_mut().trim(keep)
    }

    /// Expires the cached results of batch verification. A batch counts as verified until the
    /// second call after it was written or read.
    pub(crate) fn expire_read_caches(&mut self) {
        self.log.expire_read_caches();
    }

    /// Closes the files that have no unflushed data.
    pub(crate) fn release_files(&mut self) {
        self.log.segments_mut().release_files();
    }

    /// Closes the partition's files if it has been unused for `idle_timeout`.
    pub(crate) fn close_files_if_idle(&mut self, now: Now, idle_timeout: Duration) {
        if !self.scheduled.write
            && !self.jobs.is_flushing
            && now.tick.saturating_sub(self.last_used_at) >= idle_timeout
        {
            self.log.segments_mut().release_files();
        }
    }
}
