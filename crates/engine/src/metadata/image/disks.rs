//! Which replicas' disks have a partition's committed records after a power loss (ADR 0059).
//!
//! With `fsync` durability, a committed record is on the disk of every ISR member, or on all of the partition's
//! disks but one. So one former ISR member and one other replica have them all between them, if both have kept
//! their disks.

use super::{Image, Partition};
use crate::ids::BrokerId;

/// The fewest replicas of which one may be late with its sync.
const SKIPPING_REPLICAS_MIN: usize = 3;

/// What the controller knows about the disks of a partition's replicas. A healthy partition has the default.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct ReplicaDisks {
    /// The replicas whose disks prove nothing, because they are new, damaged, or have lost power under `replicated`
    /// durability. A replica is trusted again once it is in the ISR of a leader.
    pub distrusted: Vec<BrokerId>,
    /// Whether a reassignment to fewer than three replicas waits for the leader to confirm that the whole ISR has
    /// synced all committed records. Until then, one of the remaining replicas may be the one that was late.
    pub awaits_sync: bool,
    /// Whether committed records may be on no disk, because of `replicated` durability. The leader has this set before
    /// it commits without a sync, and cleared once the ISR has synced those records. So recovery need not know any
    /// node's settings, which may differ or have changed during the outage.
    pub skips_syncs: bool,
}

impl Partition {
    /// Whether a record may be committed before the slowest replica has synced it.
    pub fn may_skip_slowest_sync(&self) -> bool {
        self.isr.len() == self.replicas.len()
            && self.min_replica_count() >= SKIPPING_REPLICAS_MIN
            && !self.disks.awaits_sync
            && !self.disks.skips_syncs
    }

    /// Whether an election may count on this replica's log, as a member or as the second log. Its broker must report
    /// damage to the controller, and see that this has changed, before it discards any of that log.
    pub fn counts_on_log(&self, image: &Image, id: BrokerId) -> bool {
        let is_trusted = self.replicas.contains(&id) && !self.disks.distrusted.contains(&id);
        self.relies_on(id) || (image.syncs_by_default() && is_trusted)
    }

    /// Whether an ISR member's disk may lack committed records, although the partition has `fsync` durability.
    fn may_have_skipped_sync(&self, image: &Image) -> bool {
        image.syncs_by_default()
            && (self.min_replica_count() >= SKIPPING_REPLICAS_MIN || self.disks.awaits_sync)
    }

    /// Whether this member of the ISR has all committed records on its own disk, if the partition has `fsync` durability.
    pub(in crate::metadata) fn is_disk_complete(&self, image: &Image, id: BrokerId) -> bool {
        !self.may_have_skipped_sync(image) && !self.disks.distrusted.contains(&id)
    }

    /// Whether the available replicas have all committed records between them, if the partition has `fsync` durability.
    pub(in crate::metadata) fn has_committed_records_on(
        &self,
        image: &Image,
        is_available: impl Fn(BrokerId) -> bool,
    ) -> bool {
        // Until disks are distrusted one by one, an empty ISR says that none can be trusted.
        if !image.syncs_by_default() && self.isr.is_empty() {
            return false;
        }
        let is_usable = |id: &&BrokerId| is_available(**id) && !self.disks.distrusted.contains(id);
        let has_member = self.last_known_elr.iter().any(|id| is_usable(&id));
        let logs_needed = if self.may_have_skipped_sync(image) { 2 } else { 1 };
        has_member && self.replicas.iter().filter(is_usable).count() >= logs_needed
    }

    /// Stops trusting the disks of the replicas for which `is_distrusted` is true.
    pub(in crate::metadata) fn distrust(
        &mut self,
        image: &Image,
        is_distrusted: impl Fn(BrokerId) -> bool,
    ) {
        if image.syncs_by_default() {
            let known = std::mem::take(&mut self.disks.distrusted);
            let replicas = self.replicas.iter().copied();
            self.disks.distrusted =
                replicas.filter(|id| known.contains(id) || is_distrusted(*id)).collect();
        }
    }

    /// Accounts for a reassignment that has just changed the replicas of `previous` to these.
    pub(in crate::metadata) fn on_reassigned(&mut self, image: &Image, previous: &Self) {
        self.distrust(image, |id| !previous.replicas.contains(&id));
        self.disks.awaits_sync = previous.may_have_skipped_sync(image)
            && self.min_replica_count() < SKIPPING_REPLICAS_MIN;
    }

    /// Accepts a leader's proposal, which says whether it skips syncs. It also confirms that the ISR has synced all
    /// committed records, if that is awaited or the leader has stopped skipping.
    pub(in crate::metadata) fn on_proposal(&mut self, image: &Image, skips_syncs: bool) {
        let confirms_sync = self.disks.awaits_sync || (self.disks.skips_syncs && !skips_syncs);
        self.disks.awaits_sync = false;
        self.disks.skips_syncs = skips_syncs && image.syncs_by_default();
        if confirms_sync {
            // The others may still have unsynced records.
            let isr = self.isr.clone();
            self.distrust(image, |id| !isr.contains(&id));
        }
    }
}
