//! Detects a log that may date from before its replica was removed from the assignment and added again.
//!
//! Compaction retains tombstones and transaction markers only for the replicas that are assigned. A
//! replica that was unassigned for a while may have missed some that were removed since, and would
//! bring deleted and aborted records back.

use engine::Offset;
use engine::metadata::Partition as Assignment;

use super::Partition;

impl Partition {
    /// Updates `may_be_readded`. `previous` is the last assignment that this process saw, if any.
    pub(super) fn check_readded(&mut self, previous: Option<&Assignment>) {
        let (current, broker_id) = (&self.settings.partition_state, self.settings.broker_id);
        // Removing a replica bumps the leader epoch. Removing it and adding it again bumps the
        // partition epoch at least twice.
        let may_have_missed_removal = previous.is_none_or(|previous| {
            !previous.adding.contains(&broker_id)
                || (current.leader_epoch != previous.leader_epoch
                    && current.partition_epoch > previous.partition_epoch + 1)
        });
        let has_records = self.log.state().end() > self.log.state().start();
        self.may_be_readded = current.adding.contains(&broker_id)
            && !current.relies_on(broker_id)
            && has_records
            && (self.may_be_readded || may_have_missed_removal);
    }

    /// Returns whether the log must be discarded and replicated again. Clears `may_be_readded` if
    /// the replica has caught up. Call it when the leader has confirmed that the logs do not
    /// diverge.
    pub(super) fn must_refetch_whole_log(&mut self, leader_watermark: Offset) -> bool {
        // A replica that has reached the high watermark has missed nothing, and may be joining the ISR.
        self.may_be_readded &= self.log.state().end() < leader_watermark;
        self.may_be_readded && self.settings.log.compact
    }
}
