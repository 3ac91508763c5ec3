//! Detects a log that may date from before its replica was removed from the assignment and added again.
//!
//! Compaction retains tombstones and transaction markers only for the replicas that are assigned. A
//! replica that was unassigned for a while may have missed some that were removed since, and would
//! bring deleted and aborted records back.

use engine::Offset;
use engine::log::LogState;
use engine::metadata::Partition as Assignment;

use crate::partition::Settings;

/// Whether this replica may have been removed from the assignment and added again since its log was written.
///
/// The suspicion exists only for a replica that has records, is being added, and that the partition does not rely on.
#[derive(Default)]
pub(in crate::partition) struct Readded {
    is_suspected: bool,
}

impl Readded {
    /// Applies an assignment. `previous` is the last one that this process saw, if any.
    pub(in crate::partition) fn on_assigned(
        &mut self,
        settings: &Settings,
        previous: Option<&Assignment>,
        log: &LogState,
    ) {
        let (current, broker_id) = (&settings.partition_state, settings.broker_id);
        // Removing a replica bumps the leader epoch. Removing it and adding it again bumps the
        // partition epoch at least twice.
        let may_have_missed_removal = previous.is_none_or(|previous| {
            !previous.adding.contains(&broker_id)
                || (current.leader_epoch != previous.leader_epoch
                    && current.partition_epoch > previous.partition_epoch + 1)
        });
        let has_records = log.end() > log.start();
        self.is_suspected = current.adding.contains(&broker_id)
            && !current.relies_on(broker_id)
            && has_records
            && (self.is_suspected || may_have_missed_removal);
    }

    /// Returns whether a compacted log must be discarded and replicated again. Ends the suspicion if the replica has
    /// caught up. Call it when the leader has confirmed that the logs do not diverge.
    pub(in crate::partition) fn must_refetch(
        &mut self,
        log: &LogState,
        leader_watermark: Offset,
    ) -> bool {
        // A replica that has reached the high watermark has missed nothing, and may be joining the ISR.
        self.is_suspected &= log.end() < leader_watermark;
        self.is_suspected
    }

    pub(in crate::partition) fn on_log_discarded(&mut self) {
        self.is_suspected = false;
    }
}
