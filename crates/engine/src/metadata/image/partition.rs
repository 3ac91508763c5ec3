//! A partition's replicas, leader and ISR.

use crate::ids::{BrokerId, LeaderEpoch, Offset};

/// The most truncations that a partition remembers. Older ones are merged.
const MAX_TRUNCATIONS: usize = 8;

/// An unclean election or a restore: the log may have lost its end, and new records reuse those offsets.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct LogTruncation {
    /// The first leader epoch after the loss.
    pub leader_epoch: LeaderEpoch,
    /// The end offset of the log that remained.
    pub end_offset: Offset,
}

/// A partition's place in the cluster.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Partition {
    /// Who leads; `None` while no eligible replica is live.
    pub leader: Option<BrokerId>,
    /// Counts leaders (KIP-101).
    pub leader_epoch: LeaderEpoch,
    /// Counts changes; compared and set by whoever changes the partition (KIP-497).
    pub partition_epoch: i32,
    /// Who holds it, preferred leader first.
    pub replicas: Vec<BrokerId>,
    /// Who has all committed records, and counts for the next. Without a leader the last of them stay
    /// in here though they are fenced. Empty only if their disks were lost, or cannot be read.
    pub isr: Vec<BrokerId>,
    /// Who left the in-sync replicas when these became too few to commit anything: they have all
    /// committed records as well, and may lead (KIP-966).
    pub elr: Vec<BrokerId>,
    /// Replicas that were none before the move under way.
    pub adding: Vec<BrokerId>,
    /// Replicas that are none after it. One that is in both comes no more: its move was cancelled.
    pub removing: Vec<BrokerId>,
    /// Former ISR or ELR members that restarted after an unclean shutdown, in that order, if nothing was committed
    /// since. They have every committed record that they had flushed (KIP-966).
    pub last_known_elr: Vec<BrokerId>,
    /// Where the log may have lost committed records, ascending in both epoch and offset.
    pub truncations: Vec<LogTruncation>,
}

impl Partition {
    /// Whether an election may rely on this replica to have committed records.
    pub fn relies_on(&self, id: BrokerId) -> bool {
        [&self.isr, &self.elr, &self.last_known_elr].iter().any(|ids| ids.contains(&id))
    }

    /// Identifies the log's current history. Store it with an offset, for [`Self::truncated_since`].
    pub fn truncation_epoch(&self) -> Option<LeaderEpoch> {
        self.truncations.last().map(|it| it.leader_epoch)
    }

    /// The lowest offset that may have been reused since [`Self::truncation_epoch`] returned `epoch`.
    pub fn truncated_since(&self, epoch: Option<LeaderEpoch>) -> Option<Offset> {
        self.truncations.iter().find(|it| Some(it.leader_epoch) > epoch).map(|it| it.end_offset)
    }

    /// Records that the log continues from `end_offset` in the current leader epoch.
    pub(in crate::metadata) fn record_truncation(&mut self, end_offset: Offset) {
        self.truncations.retain(|it| it.end_offset < end_offset);
        self.truncations.push(LogTruncation { leader_epoch: self.leader_epoch, end_offset });
        if self.truncations.len() > MAX_TRUNCATIONS {
            // The later epoch with the lower offset can repeat records, but skips none.
            let oldest = self.truncations.remove(0);
            self.truncations[0].end_offset = oldest.end_offset;
        }
    }

    /// Whether it has state that needs the feature level of unclean recovery.
    pub(in crate::metadata) fn has_recovery_state(&self) -> bool {
        !self.last_known_elr.is_empty() || !self.truncations.is_empty()
    }

    /// Whether its replicas are being moved.
    pub fn is_reassigning(&self) -> bool {
        !self.adding.is_empty() || !self.removing.is_empty()
    }

    /// Whether a broker is to hold it and has not caught up. Where nobody leads nobody counts, for nobody can catch up; nor
    /// do replicas that are being moved: whoever has them now is still there.
    pub fn is_lagging(&self, id: BrokerId) -> bool {
        let is_moving = self.adding.contains(&id) || self.removing.contains(&id);
        let is_out_of_sync = self.replicas.contains(&id) && !self.isr.contains(&id);
        is_out_of_sync && self.leader.is_some() && !is_moving
    }

    /// How many in-sync replicas may commit, where `min.insync.replicas` is `min`. No more can be in sync than there are;
    /// those that are yet to come do not count, or a move would stop whoever writes until it has copied all.
    pub fn effective_min_isr(&self, min_insync_replicas: usize) -> usize {
        min_insync_replicas.min(self.replicas.iter().filter(|id| !self.adding.contains(id)).count())
    }

    /// How many replicas it has at least: before the move under way, or after it.
    pub fn min_replica_count(&self) -> usize {
        let count_without = |excluded: &[BrokerId]| {
            self.replicas.iter().filter(|id| !excluded.contains(id)).count()
        };
        count_without(&self.adding).min(count_without(&self.removing))
    }

    /// Whether replicas are being moved, and those that go may: all that come are in sync, and so many of those that
    /// stay are in sync and `active` that they can commit; or nobody else has what is committed. Else a committed
    /// record could be left on fewer disks than it was promised.
    pub fn can_complete_reassignment(
        &self,
        min_insync_replicas: usize,
        is_active: impl Fn(BrokerId) -> bool,
    ) -> bool {
        if !self.is_reassigning() {
            return false;
        }
        let is_retained = |id: &&BrokerId| !self.removing.contains(id);
        let all_added_in_sync =
            self.adding.iter().filter(is_retained).all(|id| self.isr.contains(id));
        let retained_isr = || self.isr.iter().filter(is_retained);
        let active_isr_count = retained_isr().filter(|id| is_active(**id)).count();
        let required = min_insync_replicas.min(self.replicas.iter().filter(is_retained).count());
        let keeps_all_complete_replicas =
            self.isr.iter().chain(&self.elr).all(|id| is_retained(&id));
        all_added_in_sync
            && retained_isr().next().is_some()
            && (keeps_all_complete_replicas || active_isr_count >= required)
    }
}
