//! The comparisons of a log with remote storage: before a replica leads or fetches, and before it deletes local copies.

use engine::metadata::is_epoch_skip;
use engine::tier::ManifestPointer;
use engine::{LeaderEpoch, Offset};
use storage::{PartitionLog, ResetState};

use crate::partition::Settings;

/// The progress of the comparisons.
///
/// At most one task compares the log with the manifest. The reset that it plans is used at most once, and never after
/// a change of the role.
#[derive(Default)]
pub struct RemoteCheck {
    has_task: bool,
    /// The leader epoch in which the bucket had no manifest that could replace an outdated pointer.
    searched_in_epoch: Option<LeaderEpoch>,
    /// The state that the log continues from, while a reset to the remote end is planned.
    reset: Option<Box<ResetState>>,
    /// The offset from which that reset keeps the local records, because the bucket has lost some of them.
    keep_from: Option<Offset>,
    /// Whether retention has run since the bucket was last asked for the objects of expired local copies.
    is_confirmation_due: bool,
}

impl RemoteCheck {
    /// Whether a new leader may lack some of the remote data. `previous` holds the settings before
    /// the election.
    pub(in crate::partition) fn may_lack_remote_data(
        &self,
        settings: &Settings,
        log: &PartitionLog,
        previous: Option<&Settings>,
    ) -> bool {
        let Settings { broker_id, partition_state, tier, .. } = settings;
        let Some(tier) = tier else { return self.may_have_stale_manifest_pointer(settings, log) };
        // A replica that was neither in sync nor eligible was elected uncleanly.
        let was_candidate = |it: &Settings| it.partition_state.relies_on(*broker_id);
        let is_unclean = previous.is_some_and(|previous| !was_candidate(previous));
        // A clone's logs are as old as its pointers, and it must start without the bucket.
        let may_differ = partition_state.isr == [*broker_id]
            && !settings.is_clone()
            && (is_unclean || !is_known_to_match_remote(log, tier));
        may_differ
            || log.state().end() < tier.end
            || self.may_have_stale_manifest_pointer(settings, log)
    }

    /// Whether this broker is the elected leader and a quorum recovery may have lost an update to
    /// the manifest pointer, or its creation.
    pub(in crate::partition) fn may_have_stale_manifest_pointer(
        &self,
        settings: &Settings,
        log: &PartitionLog,
    ) -> bool {
        let Settings { broker_id, partition_state, tier, only_reads_bucket, .. } = settings;
        let is_elected = partition_state.leader == Some(*broker_id) && !only_reads_bucket;
        let was_searched = self.searched_in_epoch == Some(partition_state.leader_epoch);
        // Without a pointer, the log's latest epoch shows whether there has been a leader since the
        // recovery.
        let latest_log_epoch =
            || log.epochs().latest().map_or(LeaderEpoch(0), |latest| latest.epoch);
        let known_epoch = tier
            .map(|tier| tier.epoch)
            .or_else(|| settings.log.tiering.is_some().then(latest_log_epoch));
        is_elected
            && !was_searched
            && known_epoch.is_some_and(|it| is_epoch_skip(it, partition_state.leader_epoch))
    }

    pub(in crate::partition) fn on_no_manifest_found(&mut self, epoch: LeaderEpoch) {
        self.searched_in_epoch = Some(epoch);
    }

    /// Claims the check for the caller. Returns `false` if another task runs it.
    pub(in crate::partition) fn try_claim(&mut self) -> bool {
        !std::mem::replace(&mut self.has_task, true)
    }

    pub(in crate::partition) fn release(&mut self) {
        assert!(self.has_task, "only the task that claimed the check ends it");
        self.has_task = false;
    }

    pub(in crate::partition) fn plan_reset(&mut self, reset: ResetState) {
        self.reset = Some(Box::new(reset));
    }

    pub(in crate::partition) fn take_reset(&mut self) -> Option<ResetState> {
        self.reset.take().map(|reset| *reset)
    }

    /// Makes the next reset set the local records from this offset on aside.
    pub fn keep_on_reset(&mut self, from: Option<Offset>) {
        self.keep_from = from;
    }

    pub(in crate::partition) fn keep_from(&self) -> Option<Offset> {
        self.keep_from
    }

    pub(in crate::partition) fn request_confirmation(&mut self) {
        self.is_confirmation_due = true;
    }

    /// Returns whether a confirmation was requested since the last call.
    pub(in crate::partition) fn take_confirmation(&mut self) -> bool {
        std::mem::take(&mut self.is_confirmation_due)
    }
}

/// Whether the local log is known to match the remote data where they overlap. ISR membership
/// does not prove this: an uncleanly elected replica is in the ISR from then on, and may have
/// restarted before it compared the two.
///
/// The log matches if it has committed the whole remote range, or has records from the epoch of
/// the last manifest commit or later. With only one of these tests, partitions would wait for
/// the bucket unnecessarily: an epoch may have no records, and a crash loses the latest high
/// watermark.
fn is_known_to_match_remote(log: &PartitionLog, tier: &ManifestPointer) -> bool {
    let latest = log.epochs().latest();
    log.state().high_watermark() >= tier.end
        || latest.is_some_and(|latest| latest.epoch >= tier.epoch)
}
