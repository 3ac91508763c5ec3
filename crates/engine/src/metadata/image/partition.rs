//! A partition's replicas, leader and ISR.

use wire::position::{Loss, Position, Validity};

use super::ReplicaDisks;
use crate::ids::{BrokerId, LeaderEpoch, Offset, TopicId};

/// The maximum number of truncations stored per partition. Older ones are merged.
const MAX_TRUNCATIONS: usize = 8;

/// A point at which an unclean election or a restore may have removed the end of the log. New
/// records reuse the removed offsets.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct LogTruncation {
    /// The first leader epoch after the loss.
    pub leader_epoch: LeaderEpoch,
    /// The end offset of the log that remained.
    pub end_offset: Offset,
}

/// The replication state of a partition.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Partition {
    /// The leader, or `None` while no eligible replica is live.
    pub leader: Option<BrokerId>,
    /// The leader epoch (KIP-101).
    pub leader_epoch: LeaderEpoch,
    /// The partition epoch, which increases with every change and is used for compare-and-set
    /// (KIP-497).
    pub partition_epoch: i32,
    /// The assigned replicas, preferred leader first.
    pub replicas: Vec<BrokerId>,
    /// The in-sync replicas, which have all committed records and are needed to commit new ones.
    /// Without a leader, the last member stays even though it is fenced. The ISR is empty only if
    /// no single log is known to be complete, for example after a power loss of all replicas.
    pub isr: Vec<BrokerId>,
    /// The eligible leader replicas (KIP-966). They left the ISR when it fell below the minimum, so
    /// they also have all committed records and may lead.
    pub elr: Vec<BrokerId>,
    /// The replicas that the current reassignment adds.
    pub adding: Vec<BrokerId>,
    /// The replicas that the current reassignment removes. A replica that is also in `adding`
    /// belongs to a canceled reassignment.
    pub removing: Vec<BrokerId>,
    /// The last known ELR (KIP-966): former ISR or ELR members that restarted after an unclean
    /// shutdown, in restart order. They have every committed record that they had flushed. The list
    /// is cleared once the partition can commit again.
    pub last_known_elr: Vec<BrokerId>,
    /// The points at which the log may have lost committed records, ascending in both epoch and
    /// offset.
    pub truncations: Vec<LogTruncation>,
    pub disks: ReplicaDisks,
}

impl Partition {
    /// Whether an election may rely on this replica to have committed records.
    pub fn relies_on(&self, id: BrokerId) -> bool {
        [&self.isr, &self.elr, &self.last_known_elr].iter().any(|ids| ids.contains(&id))
    }

    /// Returns the epoch of the latest truncation. Store it with an offset, as the epoch of its
    /// [`Position`].
    pub fn truncation_epoch(&self) -> Option<LeaderEpoch> {
        self.truncations.last().map(|it| it.leader_epoch)
    }

    /// Returns what has become of the records before a position in this partition, whose topic has
    /// the ID `topic_id`.
    pub fn check_position(&self, topic_id: TopicId, position: &Position) -> Validity {
        let loss =
            |it: &LogTruncation| Loss { epoch: it.leader_epoch.0, end_offset: it.end_offset };
        position.check(topic_id, Some(self.truncations.iter().map(loss)))
    }

    /// Returns the lowest offset that may have been reused since `epoch`.
    pub fn truncated_since(&self, epoch: Option<LeaderEpoch>) -> Option<Offset> {
        self.check_position(TopicId::ZERO, &Position::end_of(epoch.map(|it| it.0))).lost_from()
    }

    /// Records that the log continues from `end_offset` in the current leader epoch.
    pub(in crate::metadata) fn record_truncation(&mut self, end_offset: Offset) {
        self.truncations.retain(|it| it.end_offset < end_offset);
        self.truncations.push(LogTruncation { leader_epoch: self.leader_epoch, end_offset });
        if self.truncations.len() > MAX_TRUNCATIONS {
            // Merge the two oldest entries, keeping the later epoch and the lower offset. A
            // consumer may then read records again, but never skips any.
            let oldest = self.truncations.remove(0);
            self.truncations[0].end_offset = oldest.end_offset;
        }
    }

    /// Whether a reassignment is in progress.
    pub fn is_reassigning(&self) -> bool {
        !self.adding.is_empty() || !self.removing.is_empty()
    }

    /// Whether the broker has an assigned replica that is out of sync. This is false without a
    /// leader, because no replica can catch up then. It is also false for replicas being added or
    /// removed, because the other replicas still have the data.
    pub fn is_lagging(&self, id: BrokerId) -> bool {
        let is_moving = self.adding.contains(&id) || self.removing.contains(&id);
        let is_out_of_sync = self.replicas.contains(&id) && !self.isr.contains(&id);
        is_out_of_sync && self.leader.is_some() && !is_moving
    }

    /// Returns the ISR size needed to commit: `min_insync_replicas`, capped at the replica count.
    /// Replicas being added are not counted, or a reassignment would block producers until they
    /// have copied the whole log.
    pub fn effective_min_isr(&self, min_insync_replicas: usize) -> usize {
        min_insync_replicas.min(self.replicas.iter().filter(|id| !self.adding.contains(id)).count())
    }

    /// Returns the smaller of the replica counts before and after the current reassignment.
    pub fn min_replica_count(&self) -> usize {
        let count_without = |excluded: &[BrokerId]| {
            self.replicas.iter().filter(|id| !excluded.contains(id)).count()
        };
        count_without(&self.adding).min(count_without(&self.removing))
    }

    /// Whether a reassignment is in progress and its old replicas can be removed. All added
    /// replicas must be in sync. Enough of the remaining replicas must also be in sync and active
    /// to commit, unless no member of the ISR, the ELR or the last known ELR is being removed.
    /// Otherwise a committed record could end up on fewer disks than was guaranteed.
    /// See also [`ReplicaDisks::awaits_sync`].
    pub fn can_complete_reassignment(
        &self,
        min_insync_replicas: usize,
        is_active: impl Fn(BrokerId) -> bool,
    ) -> bool {
        if !self.is_reassigning() || self.disks.awaits_sync {
            return false;
        }
        let is_retained = |id: &&BrokerId| !self.removing.contains(id);
        let all_added_in_sync =
            self.adding.iter().filter(is_retained).all(|id| self.isr.contains(id));
        let retained_isr = || self.isr.iter().filter(is_retained);
        let active_isr_count = retained_isr().filter(|id| is_active(**id)).count();
        let required = min_insync_replicas.min(self.replicas.iter().filter(is_retained).count());
        let mut members = self.isr.iter().chain(&self.elr).chain(&self.last_known_elr);
        let keeps_all_complete_replicas = members.all(|id| is_retained(&id));
        all_added_in_sync
            && retained_isr().next().is_some()
            && (keeps_all_complete_replicas || active_isr_count >= required)
    }
}
