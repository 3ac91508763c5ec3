//! The state that a leader keeps for a partition between runs (cycles) of its tiered storage tasks:
//! upload, retention, compaction and orphan cleanup. An orphan is an object in the bucket that the
//! committed manifest does not reference.

use std::cell::{RefCell, RefMut};
use std::collections::BTreeMap;
use std::time::Duration;

use broker_base::ids::PartitionId;
use engine::LeaderEpoch;
use engine::tier::cycle::Schedule;
use tokio::sync::oneshot;

use super::compact::CompactionPass;

/// How often to check the partitions for due tasks.
pub(super) const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// The backoff after a failed cycle. It doubles with each failure, up to the maximum.
const BACKOFF_MIN: Duration = Duration::from_secs(1);
const BACKOFF_MAX: Duration = Duration::from_secs(60);

/// The number of deleted orphans, or the error message.
pub(crate) type OrphanCleanupResult = Result<usize, String>;

/// The states of the partitions that a shard leads.
#[derive(Default)]
pub(super) struct TaskStates(RefCell<BTreeMap<PartitionId, RemoteTaskState>>);

impl TaskStates {
    pub(super) fn all(&self) -> RefMut<'_, BTreeMap<PartitionId, RemoteTaskState>> {
        self.0.borrow_mut()
    }

    /// Applies `change` to a partition's state, if it has one.
    pub(super) fn update<T>(
        &self,
        id: PartitionId,
        change: impl FnOnce(&mut RemoteTaskState) -> T,
    ) -> Option<T> {
        self.all().get_mut(&id).map(change)
    }
}

/// The schedule and backoff of one partition's remote tasks.
pub(super) struct RemoteTaskState {
    pub(super) epoch: LeaderEpoch,
    pub(super) last_polled_at: Duration,
    pub(super) is_busy: bool,
    /// The end of the backoff after a failure.
    backoff_until: Duration,
    backoff: Duration,
    pub(super) schedule: Schedule,
    /// When the orphans of the most recent failure become old enough to delete.
    orphans_due_at: Duration,
    /// The callers that wait for the result of the next orphan cleanup.
    cleanup_waiters: Vec<oneshot::Sender<OrphanCleanupResult>>,
    /// The compaction pass in progress.
    pub(super) pass: Option<CompactionPass>,
    /// The last error, kept so that it is logged only once.
    last_error: String,
}

impl RemoteTaskState {
    /// Creates the state for a new leader epoch. The previous leader may have left orphans, so a
    /// cleanup is scheduled after `grace`.
    pub(super) fn new(epoch: LeaderEpoch, now: Duration, grace: Duration) -> Self {
        Self {
            epoch,
            last_polled_at: now,
            is_busy: false,
            backoff_until: now,
            backoff: BACKOFF_MIN,
            schedule: Schedule { expiry_at: now, cleanup_at: now + grace, compaction_at: now },
            orphans_due_at: now + grace,
            cleanup_waiters: Vec::new(),
            pass: None,
            last_error: String::new(),
        }
    }

    pub(super) fn is_backing_off(&self, now: Duration) -> bool {
        now < self.backoff_until
    }

    /// Makes an orphan cleanup due now. `reply_tx` receives its result.
    pub(super) fn request_cleanup(
        &mut self,
        now: Duration,
        reply_tx: oneshot::Sender<OrphanCleanupResult>,
    ) {
        self.schedule.cleanup_at = now;
        self.cleanup_waiters.push(reply_tx);
    }

    /// Schedules the next cleanup after `delay`, or earlier for a recent failure, whose orphans the
    /// store may not have listed yet.
    pub(super) fn on_cleanup_done(
        &mut self,
        result: &OrphanCleanupResult,
        now: Duration,
        delay: Duration,
    ) {
        let orphans_due_at = Some(self.orphans_due_at).filter(|at| *at > now);
        self.schedule.cleanup_at = (now + delay).min(orphans_due_at.unwrap_or(Duration::MAX));
        self.notify_waiters(result);
    }

    /// Schedules a cleanup after `grace` for objects that may just have been orphaned. An earlier
    /// scheduled cleanup is not delayed.
    pub(super) fn on_possible_orphans(&mut self, now: Duration, grace: Duration) {
        self.orphans_due_at = now + grace;
        self.schedule.cleanup_at = self.schedule.cleanup_at.min(self.orphans_due_at);
    }

    /// Postpones the cleanup after a commit with an unknown outcome: objects that appear to be
    /// orphans may be, or become, referenced.
    pub(super) fn postpone_cleanup(&mut self, now: Duration, grace: Duration) {
        self.schedule.cleanup_at = now + grace;
    }

    /// Records that the committed manifest contains all work of the compaction pass so far.
    pub(super) fn on_committed(&mut self) {
        if let Some(pass) = &mut self.pass {
            pass.has_uncommitted = false;
        }
    }

    fn notify_waiters(&mut self, result: &OrphanCleanupResult) {
        for reply_tx in self.cleanup_waiters.drain(..) {
            // The caller may have dropped the receiver.
            let _ = reply_tx.send(result.clone());
        }
    }

    /// Resets the backoff after a successful cycle.
    pub(super) fn on_success(&mut self) {
        self.backoff = BACKOFF_MIN;
        self.last_error.clear();
    }

    /// Backs off after a failed cycle. Returns whether the error differs from the last one.
    pub(super) fn on_failure(&mut self, now: Duration, grace: Duration, error: &str) -> bool {
        self.backoff_until = now + self.backoff;
        self.backoff = (self.backoff * 2).min(BACKOFF_MAX);
        self.on_possible_orphans(now, grace);
        self.notify_waiters(&Err(error.to_owned()));
        // A compaction pass may take hours, so keep it unless the failure lost some of its work.
        // Drop it at the maximum backoff, because other partitions are waiting for its permit.
        self.pass.take_if(|pass| pass.has_uncommitted || self.backoff == BACKOFF_MAX);
        let is_new_error = self.last_error != error;
        error.clone_into(&mut self.last_error);
        is_new_error
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cleanup_request_receives_the_next_result_or_error() {
        let (second, grace) = (Duration::from_secs(1), Duration::from_secs(60));
        let mut state = RemoteTaskState::new(LeaderEpoch(1), second, grace);
        state.schedule.expiry_at = Duration::MAX;
        assert!(!state.schedule.is_due(second, false) && state.schedule.is_due(second, true));
        let request = |state: &mut RemoteTaskState| {
            let (reply_tx, reply_rx) = oneshot::channel();
            state.request_cleanup(second, reply_tx);
            reply_rx
        };
        let mut reply_rx = request(&mut state);
        assert!(state.schedule.is_due(second, false));
        state.on_cleanup_done(&Ok(3), second, grace);
        assert_eq!((reply_rx.try_recv(), state.schedule.is_due(second, false)), (Ok(Ok(3)), false));
        let mut reply_rx = request(&mut state);
        assert!(
            state.on_failure(second, grace, "gone") && !state.on_failure(second, grace, "gone")
        );
        assert_eq!(reply_rx.try_recv(), Ok(Err("gone".to_owned())));
        assert!(state.is_backing_off(2 * second) && !state.is_backing_off(4 * second));
    }

    #[test]
    fn failure_schedules_a_cleanup_and_only_an_unknown_commit_postpones_it() {
        let (at, grace) = (Duration::from_secs, Duration::from_secs(60));
        let mut state = RemoteTaskState::new(LeaderEpoch(1), at(0), grace);
        state.on_failure(at(50), grace, "gone");
        assert_eq!(state.schedule.cleanup_at, at(60));
        state.on_cleanup_done(&Ok(0), at(60), at(1000));
        assert_eq!(state.schedule.cleanup_at, at(110));
        state.postpone_cleanup(at(100), grace);
        state.on_failure(at(100), grace, "no answer");
        assert_eq!(state.schedule.cleanup_at, at(160));
        state.on_cleanup_done(&Ok(0), at(160), at(1000));
        assert_eq!(state.schedule.cleanup_at, at(1160));
    }
}
