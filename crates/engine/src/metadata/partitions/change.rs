//! Computes a partition's next state: its ISR, ELR, leader and epochs. This corresponds to Kafka's
//! `PartitionChangeBuilder`.
//!
//! ```text
//! new(partition) ─ remove_from_isr, set_isr … ─► build ─► the next state, or None if unchanged
//!                                                  │
//!    complete a reassignment → elect a leader → keep the last complete replica → ELR → epochs
//! ```
//!
//! A replica is *complete* if it has every committed record. That holds for the ISR, and for the
//! ELR, whose members left the ISR when it became too small to commit (KIP-966). A member of either
//! may lead. Failures never leave both sets empty: the last member stays, even though it is fenced.
//! If that member may have lost records too, an unclean recovery compares the replicas' logs
//! ([`super::recovery`]).

use wire::private::health::DegradedReason;

use crate::ids::{BrokerId, LeaderEpoch, Offset};

use super::super::image::{Image, Partition};

/// A pending change to one partition.
pub(in crate::metadata) struct PartitionChangeBuilder<'a> {
    /// The metadata with the brokers' states after this decision.
    image: &'a Image,
    current: &'a Partition,
    /// The topic's `min.insync.replicas`.
    min_isr: usize,
    next: Partition,
    /// The replica whose log may lack committed records.
    incomplete_replica: Option<BrokerId>,
    bump_leader_epoch: bool,
    /// The replica that an unclean recovery chose as leader.
    recovered_leader: Option<BrokerId>,
    /// That replica's end offset, if it may lack committed records.
    truncated_at: Option<Offset>,
}

impl<'a> PartitionChangeBuilder<'a> {
    /// Starts an empty change. Building it still applies the broker states in `image`, for example
    /// by replacing a fenced leader.
    pub(in crate::metadata) fn new(
        image: &'a Image,
        current: &'a Partition,
        min_isr: usize,
    ) -> Self {
        let next = current.clone();
        Self {
            image,
            current,
            min_isr,
            next,
            incomplete_replica: None,
            bump_leader_epoch: false,
            recovered_leader: None,
            truncated_at: None,
        }
    }

    /// Removes a replica from the ISR. The leader epoch is bumped, so that the remaining replicas
    /// learn of it, even one with a Fetch in flight.
    pub(in crate::metadata) fn remove_from_isr(mut self, replica: BrokerId) -> Self {
        self.bump_leader_epoch |= self.next.isr.len() > 1 && self.next.isr.contains(&replica);
        self.next.isr.retain(|id| *id != replica);
        self
    }

    /// Records that a replica's log may lack committed records. The replica leaves the ISR and ELR,
    /// unless it is their only member.
    ///
    /// `is_log_empty` means that its disk is new or unreadable. It then leaves even as the only
    /// member, if the partition has other replicas. Their stale logs are better than an empty one,
    /// but only an administrator may elect them.
    pub(in crate::metadata) fn mark_log_incomplete(
        mut self,
        replica: BrokerId,
        is_log_empty: bool,
    ) -> Self {
        self.next.distrust(self.image, |id| id == replica);
        self.remove_from_isr_and_elr(replica, is_log_empty)
    }

    fn remove_from_isr_and_elr(mut self, replica: BrokerId, is_log_empty: bool) -> Self {
        self = self.remove_from_isr(replica);
        self.next.elr.retain(|id| *id != replica);
        self.incomplete_replica = Some(replica);
        let has_other_complete =
            self.current.isr.iter().chain(&self.current.elr).any(|id| *id != replica);
        let may_stay = !is_log_empty || self.current.replicas.len() == 1;
        if !has_other_complete && may_stay && self.current.isr.contains(&replica) {
            self.next.isr = vec![replica];
        }
        let was_last_member = !has_other_complete && self.current.isr.contains(&replica);
        if is_log_empty && was_last_member && !self.can_recover_without_loss() {
            // The only complete log may still be found or repaired, so an administrator decides.
            self.next.last_known_elr.clear();
        } else if is_log_empty || has_other_complete || self.current.last_known_elr.len() > 1 {
            self.next.last_known_elr.retain(|id| *id != replica);
        }
        self
    }

    /// Like [`Self::mark_log_incomplete`], for a broker that restarted and cannot show that its log
    /// is complete. The replica remains a candidate for an unclean recovery. The last ISR member
    /// stays in the ISR only if its disk alone is known to have all committed records.
    pub(in crate::metadata) fn restart_unverified(
        mut self,
        id: BrokerId,
        has_same_disk: bool,
        is_fsync: bool,
    ) -> Self {
        let has_synced_records = has_same_disk && is_fsync;
        if !has_synced_records {
            self.next.distrust(self.image, |other| other == id);
        }
        self = self.remove_from_isr_and_elr(id, !has_same_disk);
        let is_complete = has_synced_records && self.current.is_disk_complete(self.image, id);
        let is_candidate =
            self.current.relies_on(id) && (has_same_disk || self.current.replicas.len() == 1);
        if !is_candidate || (self.next.isr == [id] && is_complete) {
            return self;
        }
        self.next.isr.retain(|other| *other != id);
        self.next.last_known_elr.clone_from(&self.current.last_known_elr);
        if !self.next.last_known_elr.contains(&id) {
            self.next.last_known_elr.push(id);
        }
        self
    }

    /// Leaves the partition to an automatic unclean recovery if `id` had the last complete log. An
    /// administrator has replaced its disk with a snapshot, so nobody will look for that log.
    pub(in crate::metadata) fn recover_from_best_log(mut self, id: BrokerId) -> Self {
        let has_complete_log = !self.next.isr.is_empty() || !self.next.elr.is_empty();
        if self.current.relies_on(id) && !has_complete_log && !self.can_recover_without_loss() {
            self.next.distrust(self.image, |_| true);
            // The election waits for the last candidate.
            let rank = |other: &BrokerId| {
                (*other != id, self.current.last_known_elr.iter().position(|it| it == other))
            };
            self.next.last_known_elr.clone_from(&self.next.replicas);
            self.next.last_known_elr.sort_by_key(rank);
        }
        self
    }

    /// Whether the disks that are still trusted have all committed records between them.
    fn can_recover_without_loss(&self) -> bool {
        self.next.has_committed_records_on(self.image, |_| true)
    }

    /// Elects `leader`, which has the best available log. `truncated_at` is its end offset, if it
    /// may lack committed records.
    pub(in crate::metadata) fn elect_recovered(
        mut self,
        leader: BrokerId,
        truncated_at: Option<Offset>,
    ) -> Self {
        (self.recovered_leader, self.truncated_at) = (Some(leader), truncated_at);
        self
    }

    /// Moves the leadership from `stopping` to another active ISR member, if there is one. The old
    /// leader stays in the ISR until it follows the new one ([`super::isr_removal`]).
    pub(in crate::metadata) fn transfer_leadership(mut self, stopping: BrokerId) -> Self {
        if self.next.leader == Some(stopping) {
            let isr = self.next.isr.iter().copied();
            let may_lead = |id: &BrokerId| *id != stopping && self.image.is_active(*id);
            let successors: Vec<BrokerId> = isr.filter(may_lead).collect();
            self.next.leader = self.choose_leader(&successors).or(self.next.leader);
        }
        self
    }

    /// Replaces a degraded leader, if an active broker has all committed records.
    pub(in crate::metadata) fn replace_degraded_leader(self) -> Self {
        let Some(leader) = self.next.leader else { return self };
        let Some(degradation) = self.image.degradation(leader) else { return self };
        // Followers cannot rejoin a leader that they cannot reach. With any other leader they can,
        // and then keep the records that it acknowledged alone.
        let has_lost_followers = degradation.reason == DegradedReason::Unreachable
            && self.next.isr == [leader]
            && self.next.elr.iter().any(|id| self.image.is_active(*id));
        if has_lost_followers {
            self.remove_from_isr(leader)
        } else {
            self.transfer_leadership(leader)
        }
    }

    /// Moves the leadership from `draining` to another ISR member that accepts leaderships, if
    /// there is one. The old leader stays in the ISR.
    pub(in crate::metadata) fn drain_leadership(mut self, draining: BrokerId) -> Self {
        if self.next.leader == Some(draining) {
            let in_sync = self.next.replicas.iter().filter(|id| self.next.isr.contains(id));
            let successor =
                in_sync.copied().find(|id| *id != draining && accepts_leadership(self.image, *id));
            self.next.leader = successor.or(self.next.leader);
        }
        self
    }

    /// Makes `id` the leader if it is the preferred replica, is in the ISR and accepts leaderships.
    pub(in crate::metadata) fn restore_preferred_leader(mut self, id: BrokerId) -> Self {
        let is_preferred = self.next.replicas.first() == Some(&id);
        if is_preferred && self.next.isr.contains(&id) && accepts_leadership(self.image, id) {
            self.next.leader = Some(id);
        }
        self
    }

    /// Sets the ISR that the leader proposed, and whether it skips syncs.
    pub(in crate::metadata) fn set_isr(mut self, isr: Vec<BrokerId>, skips_syncs: bool) -> Self {
        self.next.isr = isr;
        self.next.on_proposal(self.image, skips_syncs);
        self
    }

    /// Sets the replica list, which includes the replicas that a reassignment is adding and
    /// removing.
    pub(in crate::metadata) fn set_replicas(
        mut self,
        replicas: Vec<BrokerId>,
        adding: Vec<BrokerId>,
        removing: Vec<BrokerId>,
    ) -> Self {
        (self.next.replicas, self.next.adding, self.next.removing) = (replicas, adding, removing);
        self.next.on_reassigned(self.image, self.current);
        self
    }

    /// Sets the leader, which must be in the ISR.
    pub(in crate::metadata) fn set_leader(mut self, leader: BrokerId) -> Self {
        self.next.leader = Some(leader);
        self
    }

    /// Returns the next state, or `None` if nothing changes.
    pub(in crate::metadata) fn build(mut self) -> Option<Partition> {
        self.maybe_complete_reassignment();
        let was_unclean = self.elect();
        self.update_elr(was_unclean);
        self.update_distrusted();
        if self.next == *self.current {
            return None;
        }
        let is_new_leader = self.next.leader != self.current.leader;
        let is_removed = |id: &BrokerId| !self.next.replicas.contains(id);
        let bump_leader_epoch =
            self.bump_leader_epoch || is_new_leader || self.current.replicas.iter().any(is_removed);
        if let Some(leader) = self.next.leader {
            assert!(self.next.isr.contains(&leader), "a leader is in the ISR");
            assert!(is_live(self.image, leader), "a leader is live");
        }
        self.next.leader_epoch =
            LeaderEpoch(self.current.leader_epoch.0 + i32::from(bump_leader_epoch));
        self.next.partition_epoch += 1;
        if let Some(end) = self.truncated_at {
            self.next.record_truncation(end);
        }
        Some(self.next)
    }

    /// Completes a reassignment once none of the replicas to remove is in the ISR. If one of them
    /// leads, moves the leadership first.
    fn maybe_complete_reassignment(&mut self) {
        if !self.next.is_reassigning() {
            return;
        }
        let mut projected = self.next.clone();
        // Replicas that leave the ISR in this change still have all committed records.
        let is_leaving =
            |id: &BrokerId| !projected.isr.contains(id) && self.incomplete_replica != Some(*id);
        let leaving: Vec<BrokerId> = self.current.isr.iter().copied().filter(is_leaving).collect();
        projected.elr.extend(leaving);
        if !projected.can_complete_reassignment(self.min_isr, |id| self.image.is_active(id)) {
            return;
        }
        let is_removing = |id: &BrokerId| self.next.removing.contains(id);
        if self.next.isr.iter().any(is_removing) {
            if self.next.leader.as_ref().is_some_and(is_removing) {
                let isr = self.next.isr.iter().copied();
                let retained: Vec<BrokerId> = isr.filter(|id| !is_removing(id)).collect();
                self.next.leader = self.choose_leader(&retained).or(self.next.leader);
            }
            return;
        }
        let removing = std::mem::take(&mut self.next.removing);
        self.next.replicas.retain(|id| !removing.contains(id));
        self.next.adding.clear();
    }

    /// Elects a leader if one is needed. Returns whether the election was unclean.
    fn elect(&mut self) -> bool {
        let can_keep_leading =
            |leader: &BrokerId| self.next.isr.contains(leader) && is_live(self.image, *leader);
        let from_isr = || self.choose_leader(&self.next.isr);
        self.next.leader = self.next.leader.filter(can_keep_leading).or_else(from_isr);
        if self.next.leader.is_some() {
            return false;
        }
        let is_assigned = |id: &BrokerId| self.next.replicas.contains(id);
        let eligible: Vec<BrokerId> = self.next.elr.iter().copied().filter(is_assigned).collect();
        let from_elr = self.choose_leader(&eligible);
        if let Some(leader) = from_elr.or(self.recovered_leader) {
            self.next.leader = Some(leader);
            self.next.isr = vec![leader];
            return from_elr.is_none() && self.truncated_at.is_some();
        }
        if self.next.isr.is_empty() {
            // Keep a replica that has all committed records in the ISR until it returns.
            let last = self.current.isr.iter().find(|id| self.incomplete_replica != Some(**id));
            self.next.isr = last.or(eligible.first()).copied().into_iter().collect();
        }
        false
    }

    /// Chooses the first live candidate in replica order. Brokers that are not draining, stopping or
    /// degraded are preferred.
    fn choose_leader(&self, candidates: &[BrokerId]) -> Option<BrokerId> {
        let live = |id: &BrokerId| candidates.contains(id) && is_live(self.image, *id);
        let live: Vec<BrokerId> = self.next.replicas.iter().copied().filter(live).collect();
        let first_where = |predicate: fn(&Image, BrokerId) -> bool| {
            live.iter().copied().find(|id| predicate(self.image, *id))
        };
        first_where(accepts_leadership)
            .or_else(|| first_where(Image::is_active))
            .or(live.first().copied())
    }

    /// Trusts the disks of a leader's ISR again, and forgets those of removed replicas.
    fn update_distrusted(&mut self) {
        let Partition { leader, replicas, isr, disks, .. } = &mut self.next;
        let is_in_sync = |id: &BrokerId| leader.is_some() && isr.contains(id);
        disks.distrusted.retain(|id| replicas.contains(id) && !is_in_sync(id));
    }

    /// Updates the ELR. While the ISR is too small to commit, former ISR members keep all committed
    /// records and so stay eligible.
    fn update_elr(&mut self, was_unclean: bool) {
        let (leader, replicas, isr) = (self.next.leader, &self.next.replicas, &self.next.isr);
        let can_commit = leader.is_some() && isr.len() >= self.next.effective_min_isr(self.min_isr);
        if can_commit || was_unclean {
            self.next.elr.clear();
            self.next.last_known_elr.clear();
            return;
        }
        let is_eligible = |id: &BrokerId| {
            (self.current.isr.contains(id) || self.current.elr.contains(id))
                && !isr.contains(id)
                && self.incomplete_replica != Some(*id)
        };
        self.next.elr = replicas.iter().copied().filter(is_eligible).collect();
        self.next.last_known_elr.retain(|id| replicas.contains(id) && !isr.contains(id));
    }
}

/// Whether a broker is unfenced, and so may remain a leader.
pub(in crate::metadata) fn is_live(image: &Image, id: BrokerId) -> bool {
    image.broker(id).is_some_and(|broker| !broker.fenced)
}

/// Whether a broker is active and not draining, so that leaderships may be moved to it.
pub(in crate::metadata) fn accepts_leadership(image: &Image, id: BrokerId) -> bool {
    image.is_active(id) && image.drain(id).is_none()
}

#[cfg(test)]
#[path = "change_test.rs"]
mod tests;
