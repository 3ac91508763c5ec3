//! One partition from one state to the next: in-sync replicas, eligible leaders, leader, epochs.
//!
//! ```text
//! Change::of(partition) ─ leaves, loses, sets … ─► decide ─► the next state, or None if nothing changes
//!                                                    │
//!      reassignment done? → somebody keeps the records → who leads → who is eligible → epochs
//! ```
//!
//! Two sets hold every committed record: the in-sync replicas, and those that left them when these became
//! too few to commit any more (KIP-966). Whoever is in one of them may lead. A set of both never gets
//! empty by failures: the last one stays, though it is fenced. If it may have lost records too, the logs are compared
//! ([`super::recovery`]).

use crate::ids::{BrokerId, LeaderEpoch, Offset};

use super::super::image::{Image, Partition};

/// What shall become of a partition.
pub(in crate::metadata) struct PartitionChangeBuilder<'a> {
    /// The brokers as they will be.
    image: &'a Image,
    current: &'a Partition,
    /// `min.insync.replicas` of the topic.
    min_isr: usize,
    next: Partition,
    /// Whose log may lack committed records.
    incomplete_replica: Option<BrokerId>,
    /// Whether that one has none at all.
    is_log_empty: bool,
    allow_unclean: bool,
    bump_leader_epoch: bool,
    /// The replica that a comparison of the logs chose.
    recovered_leader: Option<BrokerId>,
    /// Its end offset, if it may lack committed records.
    truncated_at: Option<Offset>,
}

impl<'a> PartitionChangeBuilder<'a> {
    /// Nothing but what follows from the brokers as `image` has them.
    pub(in crate::metadata) fn new(
        image: &'a Image,
        current: &'a Partition,
        min_isr: usize,
    ) -> Self {
        let next = current.clone();
        let (incomplete_replica, is_log_empty, allow_unclean, bump_leader_epoch) =
            (None, false, false, false);
        Self {
            image,
            current,
            min_isr,
            next,
            incomplete_replica,
            is_log_empty,
            allow_unclean,
            bump_leader_epoch,
            recovered_leader: None,
            truncated_at: None,
        }
    }

    /// `gone` leaves the in-sync replicas. Those that stay, also one whose Fetch is still under way, learn
    /// of it by a new leader epoch.
    pub(in crate::metadata) fn remove_from_isr(mut self, replica: BrokerId) -> Self {
        self.bump_leader_epoch |= self.next.isr.len() > 1 && self.next.isr.contains(&replica);
        self.next.isr.retain(|id| *id != replica);
        self
    }

    /// The log of `lost` may lack committed records: it has no standing any more, unless nobody else has.
    /// If it has nothing, for its disk is new or its log cannot be read, and other replicas exist, it has none
    /// even then: an old log is better than none, and only a person can choose it.
    pub(in crate::metadata) fn mark_log_incomplete(
        mut self,
        replica: BrokerId,
        is_log_empty: bool,
    ) -> Self {
        self = self.remove_from_isr(replica);
        self.next.elr.retain(|id| *id != replica);
        (self.incomplete_replica, self.is_log_empty) = (Some(replica), is_log_empty);
        let has_other_complete =
            self.current.isr.iter().chain(&self.current.elr).any(|id| *id != replica);
        let may_stay = !is_log_empty || self.current.replicas.len() == 1;
        if !has_other_complete && may_stay && self.current.isr.contains(&replica) {
            self.next.isr = vec![replica];
        }
        if is_log_empty && !has_other_complete && self.current.isr.contains(&replica) {
            // The only complete log may still be found or repaired, so an administrator decides.
            self.next.last_known_elr.clear();
        } else if is_log_empty || has_other_complete || self.current.last_known_elr.len() > 1 {
            self.next.last_known_elr.retain(|id| *id != replica);
        }
        self
    }

    /// As [`Self::loses`], for a broker that registers without proof of a complete log. It remains a candidate for a
    /// recovery. The last ISR member stays in the ISR only if `is_fsync` shows that it lost nothing.
    pub(in crate::metadata) fn restart_unverified(
        mut self,
        id: BrokerId,
        has_same_disk: bool,
        is_fsync: bool,
    ) -> Self {
        self = self.mark_log_incomplete(id, !has_same_disk);
        let is_candidate =
            self.current.relies_on(id) && (has_same_disk || self.current.replicas.len() == 1);
        if !is_candidate || (self.next.isr == [id] && has_same_disk && is_fsync) {
            return self;
        }
        self.next.isr.retain(|other| *other != id);
        self.next.last_known_elr.clone_from(&self.current.last_known_elr);
        if !self.next.last_known_elr.contains(&id) {
            self.next.last_known_elr.push(id);
        }
        self
    }

    /// `leader` has the best available log. `truncated_at` is its end offset, if it may lack committed records.
    pub(in crate::metadata) fn elect_recovered(
        mut self,
        leader: BrokerId,
        truncated_at: Option<Offset>,
    ) -> Self {
        (self.recovered_leader, self.truncated_at) = (Some(leader), truncated_at);
        self
    }

    /// `going` leads no more, if somebody else can. It stays in sync until it follows that one
    /// ([`super::departures`]).
    pub(in crate::metadata) fn transfer_leadership(mut self, stopping: BrokerId) -> Self {
        if self.next.leader == Some(stopping) {
            let isr = self.next.isr.iter().copied();
            let may_lead = |id: &BrokerId| *id != stopping && is_active(self.image, *id);
            let successors: Vec<BrokerId> = isr.filter(may_lead).collect();
            self.next.leader = self.choose_leader(&successors).or(self.next.leader);
        }
        self
    }

    /// `draining` leads no more, if somebody else in sync can begin to. It stays in sync itself.
    pub(in crate::metadata) fn drain_leadership(mut self, draining: BrokerId) -> Self {
        if self.next.leader == Some(draining) {
            let in_sync = self.next.replicas.iter().filter(|id| self.next.isr.contains(id));
            let successor =
                in_sync.copied().find(|id| *id != draining && accepts_leadership(self.image, *id));
            self.next.leader = successor.or(self.next.leader);
        }
        self
    }

    /// `id` leads if it is the preferred leader and can begin to.
    pub(in crate::metadata) fn restore_preferred_leader(mut self, id: BrokerId) -> Self {
        let is_preferred = self.next.replicas.first() == Some(&id);
        if is_preferred && self.next.isr.contains(&id) && accepts_leadership(self.image, id) {
            self.next.leader = Some(id);
        }
        self
    }

    /// These are in sync, says the leader.
    pub(in crate::metadata) fn set_isr(mut self, isr: Vec<BrokerId>) -> Self {
        self.next.isr = isr;
        self
    }

    /// These are its replicas from now on, some of them only until the move ends.
    pub(in crate::metadata) fn set_replicas(
        mut self,
        replicas: Vec<BrokerId>,
        adding: Vec<BrokerId>,
        removing: Vec<BrokerId>,
    ) -> Self {
        (self.next.replicas, self.next.adding, self.next.removing) = (replicas, adding, removing);
        self
    }

    /// This in-sync replica leads.
    pub(in crate::metadata) fn set_leader(mut self, leader: BrokerId) -> Self {
        self.next.leader = Some(leader);
        self
    }

    /// If nobody with all committed records can lead, anybody does. Records are lost.
    pub(in crate::metadata) fn allow_unclean_election(mut self) -> Self {
        self.allow_unclean = true;
        self
    }

    /// The next state.
    pub(in crate::metadata) fn build(mut self) -> Option<Partition> {
        self.maybe_complete_reassignment();
        let was_unclean = self.elect();
        self.demote_empty_replica();
        self.update_elr(was_unclean);
        if self.next == *self.current {
            return None;
        }
        let is_new_leader = self.next.leader != self.current.leader;
        let is_removed = |id: &BrokerId| !self.next.replicas.contains(id);
        let bump_leader_epoch =
            self.bump_leader_epoch || is_new_leader || self.current.replicas.iter().any(is_removed);
        assert!(self.next.leader.is_none_or(|leader| self.next.isr.contains(&leader)));
        self.next.leader_epoch =
            LeaderEpoch(self.current.leader_epoch.0 + i32::from(bump_leader_epoch));
        self.next.partition_epoch += 1;
        if let Some(end) = self.truncated_at.filter(|_| self.image.has_unclean_recovery()) {
            self.next.record_truncation(end);
        }
        Some(self.next)
    }

    /// Replicas are let go once nobody who goes leads, or is in sync.
    fn maybe_complete_reassignment(&mut self) {
        if !self.next.is_reassigning() {
            return;
        }
        let mut projected = self.next.clone();
        // Who leaves now has what is committed all the same.
        let is_leaving =
            |id: &BrokerId| !projected.isr.contains(id) && self.incomplete_replica != Some(*id);
        let leaving: Vec<BrokerId> = self.current.isr.iter().copied().filter(is_leaving).collect();
        projected.elr.extend(leaving);
        if !projected.can_complete_reassignment(self.min_isr, |id| is_active(self.image, id)) {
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

    /// Says whether the leader lacks committed records.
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
        let unclean_choice =
            || self.choose_leader(&self.next.replicas).filter(|_| self.allow_unclean);
        if let Some(leader) = from_elr.or(self.recovered_leader).or_else(unclean_choice) {
            self.next.leader = Some(leader);
            self.next.isr = vec![leader];
            return from_elr.is_none() && (self.allow_unclean || self.truncated_at.is_some());
        }
        if self.next.isr.is_empty() {
            // Who has all committed records stays on record until it is back.
            let last = self.current.isr.iter().find(|id| self.incomplete_replica != Some(**id));
            self.next.isr = last.or(eligible.first()).copied().into_iter().collect();
        }
        false
    }

    /// Where nobody leads, who has nothing becomes the last replica. If a person has anybody lead, that is the first
    /// one that is there, and all others cut off what it lacks.
    fn demote_empty_replica(&mut self) {
        let empty =
            self.incomplete_replica.filter(|_| self.is_log_empty && self.next.leader.is_none());
        // One that is yet to come is passed over as it is, and comes in the order that was asked for.
        if let Some(empty) = empty.filter(|id| !self.next.adding.contains(id)) {
            self.next.replicas.sort_by_key(|id| *id == empty);
        }
    }

    /// Who of these leads: the preferred one that is there, and rather one that does not give its
    /// leaderships away, or is about to stop, unless that may cost records.
    fn choose_leader(&self, candidates: &[BrokerId]) -> Option<BrokerId> {
        let live = |id: &BrokerId| candidates.contains(id) && is_live(self.image, *id);
        let mut live: Vec<BrokerId> = self.next.replicas.iter().copied().filter(live).collect();
        if self.allow_unclean {
            // Nothing but the order tells who has records; who is yet to come may have copied next to none.
            live.sort_by_key(|id| self.next.adding.contains(id));
            return live.first().copied();
        }
        let first_where = |predicate: fn(&Image, BrokerId) -> bool| {
            live.iter().copied().find(|id| predicate(self.image, *id))
        };
        first_where(accepts_leadership).or_else(|| first_where(is_active)).or(live.first().copied())
    }

    /// While too few are in sync to commit anything, whoever was in sync keeps all that is committed.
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

/// Whether a broker may go on leading.
pub(in crate::metadata) fn is_live(image: &Image, id: BrokerId) -> bool {
    image.broker(id).is_some_and(|broker| !broker.fenced)
}

/// Whether a broker may begin to lead, and join the in-sync replicas.
pub(in crate::metadata) fn is_active(image: &Image, id: BrokerId) -> bool {
    image.is_active(id)
}

/// Whether a broker is one that leaderships are given to.
pub(in crate::metadata) fn accepts_leadership(image: &Image, id: BrokerId) -> bool {
    is_active(image, id) && image.drain(id).is_none()
}

#[cfg(test)]
#[path = "change_test.rs"]
mod tests;
