//! What the leader of a partition knows of its followers: the watermark, and who is in sync.

use std::collections::BTreeMap;
use std::time::Duration;

use super::replica_selector::ReplicaView;
use crate::metadata::Partition;
use crate::{BrokerId, LeaderEpoch, Now, Offset};

/// How long the watermark waits for a follower that is about to be in sync and stopped fetching.
const JOINING_TIMEOUT: Duration = Duration::from_millis(500);
/// Pause after a proposal that was not taken.
const PROPOSAL_BACKOFF: Duration = Duration::from_millis(250);

/// A leader's first moment.
#[derive(Clone, Copy, Debug)]
pub struct LeaderStart<'a> {
    /// The broker that leads.
    pub leader_id: BrokerId,
    /// The partition's place in the cluster.
    pub partition: &'a Partition,
    /// Where the log ends: the first offset of this leader epoch.
    pub epoch_start: Offset,
    /// What the log knew to be committed.
    pub high_watermark: Offset,
    /// What this process knew until now, if it led already.
    pub previous: Option<&'a LeaderState>,
}

/// A follower's Fetch, after it was found not to diverge: all below its offset is the same on both sides.
#[derive(Clone, Copy, Debug)]
pub struct FollowerFetch {
    /// Who fetches.
    pub follower: BrokerId,
    /// Its registration.
    pub broker_epoch: i64,
    /// Up to where it vouches for its records; with `durability=fsync` they are on its disk.
    pub offset: Offset,
    /// Where its log begins.
    pub log_start: Offset,
    /// Where the leader's log ends.
    pub leader_end: Offset,
    /// Whether the controller would let it join the in-sync replicas: it is not about to stop.
    pub may_join: bool,
    /// When.
    pub now: Now,
}

/// A change of the in-sync replicas for the controller to compare and set.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct IsrProposal {
    /// The epoch of this leader.
    pub leader_epoch: LeaderEpoch,
    /// The state that it would change.
    pub partition_epoch: i32,
    /// Who shall be in sync, each with its broker epoch; -1 for the leader itself.
    pub isr: Vec<(BrokerId, i64)>,
}

/// The progress of a partition, seen by its leader in one leader epoch.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct LeaderState {
    leader_id: BrokerId,
    leader_epoch: LeaderEpoch,
    epoch_start: Offset,
    high_watermark: Offset,
    /// Whether it led in the epoch before as well, and knew the watermark: nobody else has told one since.
    continues_leadership: bool,
    partition_epoch: i32,
    isr: Vec<BrokerId>,
    /// Whether nobody outside of the in-sync replicas may be elected. While somebody may, a record that
    /// is committed now could be missing there.
    only_isr_may_lead: bool,
    followers: BTreeMap<BrokerId, FollowerProgress>,
    /// Who would be in sync if a proposal is taken that may still be.
    proposed: Vec<BrokerId>,
    /// Whether a proposal is under way, or taken and not yet in the metadata.
    proposal_in_flight: bool,
    /// Whether a proposal had no answer: it may be taken any time until the partition epoch moves.
    proposal_unresolved: bool,
    needs_backoff: bool,
    next_proposal_at: Duration,
}

/// What is known of one follower. All is forgotten when it leaves the in-sync replicas or starts anew.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
struct FollowerProgress {
    broker_epoch: Option<i64>,
    offset: Option<Offset>,
    /// Its first offset.
    log_start: Offset,
    /// Its last Fetch, and where the leader's log ended then.
    last_fetch: Option<(Duration, Offset)>,
    /// When it last had all that the leader had.
    caught_up_at: Option<Duration>,
    /// Whether it has just caught up and is not in sync yet. The watermark waits for it: else, under load,
    /// it would always be a little behind and could never join.
    is_joining: bool,
}

impl LeaderState {
    /// Begins to lead, or goes on under another epoch.
    pub fn new(init: LeaderStart<'_>) -> Self {
        let leader_epoch = init.partition.leader_epoch;
        let had_known_watermark =
            |it: &Self| it.leader_epoch.0 + 1 == leader_epoch.0 && it.is_high_watermark_known();
        let mut state = Self {
            leader_id: init.leader_id,
            leader_epoch,
            epoch_start: init.epoch_start,
            high_watermark: init.high_watermark,
            continues_leadership: init.previous.is_some_and(had_known_watermark),
            partition_epoch: init.partition.partition_epoch,
            isr: Vec::new(),
            only_isr_may_lead: false,
            followers: BTreeMap::new(),
            proposed: Vec::new(),
            proposal_in_flight: false,
            proposal_unresolved: false,
            needs_backoff: false,
            next_proposal_at: Duration::ZERO,
        };
        state.apply_partition(init.partition);
        state
    }

    /// The metadata have another state of the partition, under the same leader epoch. Whatever was proposed
    /// before is settled by it.
    pub fn on_partition_change(&mut self, partition: &Partition) {
        if partition.partition_epoch <= self.partition_epoch {
            return;
        }
        self.partition_epoch = partition.partition_epoch;
        self.proposed.clear();
        self.proposal_in_flight = false;
        self.proposal_unresolved = false;
        self.apply_partition(partition);
    }

    fn apply_partition(&mut self, partition: &Partition) {
        self.followers.retain(|id, _| partition.replicas.contains(id));
        for id in partition.replicas.iter().filter(|id| **id != self.leader_id) {
            let follower = self.followers.entry(*id).or_default();
            if self.isr.contains(id) && !partition.isr.contains(id) {
                *follower = FollowerProgress::default();
            }
            follower.is_joining &= !partition.isr.contains(id);
        }
        self.isr.clone_from(&partition.isr);
        self.only_isr_may_lead = partition.elr.is_empty() && partition.last_known_elr.is_empty();
        self.assert_invariants();
    }

    /// Checks the invariants that hold after every transition, whatever followers and the controller send.
    fn assert_invariants(&self) {
        assert!(
            !self.followers.contains_key(&self.leader_id),
            "the leader is not its own follower"
        );
        assert!(
            self.proposed.is_empty() || self.proposal_in_flight || self.proposal_unresolved,
            "replicas are proposed only while a proposal is unresolved"
        );
        for id in &self.proposed {
            assert!(self.followers.contains_key(id), "a proposed replica is a follower");
            assert!(!self.isr.contains(id), "a proposed replica is not in the ISR yet");
        }
        for (id, follower) in &self.followers {
            assert_eq!(
                follower.offset.is_some(),
                follower.broker_epoch.is_some(),
                "a follower's offset belongs to a broker epoch"
            );
            if follower.is_joining {
                assert!(follower.offset.is_some(), "a joining follower has fetched");
                assert!(!self.isr.contains(id), "a joining follower is not in the ISR yet");
            }
        }
    }

    /// A follower has fetched.
    pub fn on_fetch(&mut self, fetch: FollowerFetch) {
        let FollowerFetch {
            follower: id,
            broker_epoch,
            offset,
            log_start: start,
            leader_end: end,
            may_join,
            now,
        } = fetch;
        let Some(follower) = self.followers.get_mut(&id) else { return };
        if follower.broker_epoch.is_some_and(|known_epoch| known_epoch > broker_epoch) {
            return;
        }
        if follower.broker_epoch.is_some_and(|known_epoch| known_epoch < broker_epoch) {
            *follower = FollowerProgress::default();
        }
        let reached_previous_end =
            follower.last_fetch.filter(|(_, previous_end)| offset >= *previous_end);
        let caught_up_at = if offset >= end {
            Some(now.tick)
        } else {
            reached_previous_end.map(|(fetched_at, _)| fetched_at)
        };
        let is_joining =
            caught_up_at.is_some() && offset >= self.epoch_start && !self.isr.contains(&id);
        follower.is_joining = may_join && (follower.is_joining || is_joining);
        follower.caught_up_at = caught_up_at.max(follower.caught_up_at);
        follower.broker_epoch = Some(broker_epoch);
        follower.offset = Some(offset.min(end));
        follower.log_start = start;
        follower.last_fetch = Some((now.tick, end));
        self.assert_invariants();
    }

    /// The first offset that is not committed, where the leader itself vouches for all below `own`.
    ///
    /// All that are in sync have what is below, and all that would be if a proposal was taken (KIP-497).
    /// It moves only while `enough` are in sync ([`Partition::enough`], KIP-966), and never back.
    pub fn high_watermark(&mut self, leader_offset: Offset, min_isr: usize) -> Offset {
        if self.isr.len() < min_isr || !self.only_isr_may_lead {
            return self.high_watermark;
        }
        let follower_offsets = self.followers.iter().filter(|it| self.is_in_maximal_isr(it));
        let follower_offsets = follower_offsets.map(|(_, follower)| follower.offset.unwrap_or(0));
        let replicated = follower_offsets
            .min()
            .map_or(leader_offset, |follower_offsets| follower_offsets.min(leader_offset));
        // What earlier leaders wrote is committed together with what this one does.
        if replicated >= self.epoch_start {
            self.high_watermark = self.high_watermark.max(replicated);
        }
        self.high_watermark
    }

    /// Whether it is in sync, as the metadata have it.
    pub fn is_in_sync(&self, follower: BrokerId) -> bool {
        self.isr.contains(&follower)
    }

    /// The followers that are in sync and have fetched from this leader.
    pub fn in_sync_followers(&self) -> impl Iterator<Item = ReplicaView> {
        let in_sync = self.followers.iter().filter(|(id, _)| self.isr.contains(id));
        in_sync.filter_map(|(id, it)| {
            Some(ReplicaView { id: *id, start: it.log_start, end: it.offset? })
        })
    }

    /// How many records the follower that is furthest behind lacks of a log that ends at `end`; one that has yet to fetch
    /// does not count.
    pub fn lag(&self, end: Offset) -> i64 {
        let min_offset = self.followers.values().filter_map(|follower| follower.offset).min();
        min_offset.map_or(0, |min_offset| (end - min_offset).max(0))
    }

    /// Whether whoever may lead next has told that it begins at `to` or later.
    pub fn all_start_at_or_after(&self, to: Offset) -> bool {
        let has_advanced =
            |follower: &FollowerProgress| follower.offset.is_some() && follower.log_start >= to;
        let mut maximal_isr = self.followers.iter().filter(|it| self.is_in_maximal_isr(it));
        self.only_isr_may_lead && maximal_isr.all(|(_, follower)| has_advanced(follower))
    }

    /// Whether a follower is in sync, or would be if a proposal was taken (KIP-497), or is about to join.
    fn is_in_maximal_isr(&self, (id, follower): &(&BrokerId, &FollowerProgress)) -> bool {
        self.isr.contains(id) || self.proposed.contains(id) || follower.is_joining
    }

    /// Whether the watermark is known to be at least what earlier leaders have told (KIP-207).
    pub fn is_high_watermark_known(&self) -> bool {
        self.continues_leadership || self.high_watermark >= self.epoch_start
    }

    /// Whether the watermark waits for somebody who is about to join.
    pub fn has_joining_follower(&self) -> bool {
        self.followers.values().any(|follower| follower.is_joining)
    }

    /// Who should be in sync, if that is news and no proposal is under way. A follower joins with all that
    /// is committed, and leaves when it has not caught up for `lag_max`. Whoever `may_join` excludes, as one that
    /// is about to stop, is not proposed: it would be refused, and until then the watermark would wait for it.
    pub fn propose_isr(
        &mut self,
        end: Offset,
        now: Now,
        max_lag: Duration,
        may_join: &dyn Fn(BrokerId) -> bool,
    ) -> Option<IsrProposal> {
        let now = now.tick;
        for (id, follower) in &mut self.followers {
            follower.is_joining &=
                may_join(*id) && follower.has_fetched_within(JOINING_TIMEOUT, now);
        }
        if std::mem::take(&mut self.needs_backoff) {
            self.next_proposal_at = now + PROPOSAL_BACKOFF;
        }
        if self.proposal_in_flight || now < self.next_proposal_at {
            return None;
        }
        let required_offset = self.high_watermark.max(self.epoch_start);
        let belongs_in_isr = |id: BrokerId, follower: &mut FollowerProgress, is_in_sync: bool| {
            if is_in_sync {
                !follower.is_lagging(end, now, max_lag)
            } else {
                follower.offset.is_some_and(|offset| offset >= required_offset)
                    && follower.has_fetched_within(max_lag, now)
                    && may_join(id)
            }
        };
        let (current_isr, mut followers) = (&self.isr, self.followers.iter_mut());
        // Thousands of leaders are asked many times a second: nothing is bought where nothing changes.
        let is_unchanged = followers.all(|(id, follower)| {
            let is_in_sync = current_isr.contains(id);
            belongs_in_isr(*id, follower, is_in_sync) == is_in_sync
        });
        if is_unchanged && !self.proposal_unresolved {
            return None;
        }
        let mut isr = current_isr.clone();
        isr.retain(|id| self.followers.get_mut(id).is_none_or(|it| belongs_in_isr(*id, it, true)));
        let others = self.followers.iter_mut().filter(|(id, _)| !current_isr.contains(id));
        isr.extend(others.filter_map(|(id, it)| belongs_in_isr(*id, it, false).then_some(*id)));
        assert_eq!(
            isr.contains(&self.leader_id),
            current_isr.contains(&self.leader_id),
            "a proposal neither adds nor removes the leader"
        );
        let with_epoch = |id: &BrokerId| match self.followers.get(id) {
            // One that has not fetched yet under this leader is not vouched for.
            Some(follower) => follower.broker_epoch.map(|epoch| (*id, epoch)),
            None => Some((*id, -1)),
        };
        let with_epochs = isr.iter().map(with_epoch).collect::<Option<Vec<_>>>()?;
        self.proposal_in_flight = true;
        self.proposed.extend(isr.into_iter().filter(|id| !self.isr.contains(id)));
        self.proposed.sort();
        self.proposed.dedup();
        self.assert_invariants();
        let (leader_epoch, partition_epoch) = (self.leader_epoch, self.partition_epoch);
        Some(IsrProposal { leader_epoch, partition_epoch, isr: with_epochs })
    }

    /// The controller has answered the proposal: it was taken, and the metadata will have it; or refused.
    pub fn on_proposal_response(&mut self, accepted: bool) {
        if !self.proposal_in_flight || accepted {
            return;
        }
        self.proposal_in_flight = false;
        self.needs_backoff = true;
        // One before it may still be under way.
        if !self.proposal_unresolved {
            self.proposed.clear();
        }
        for follower in self.followers.values_mut() {
            follower.is_joining = false;
        }
        self.assert_invariants();
    }

    /// Nobody knows whether the proposal was taken, or will be. Another is made until the partition epoch
    /// moves; all that were made count until then.
    pub fn on_proposal_outcome_unknown(&mut self) {
        if self.proposal_in_flight {
            self.proposal_in_flight = false;
            self.proposal_unresolved = true;
            self.needs_backoff = true;
        }
        self.assert_invariants();
    }
}

impl FollowerProgress {
    fn has_fetched_within(&self, window: Duration, now: Duration) -> bool {
        self.last_fetch.is_some_and(|(fetched_at, _)| now.saturating_sub(fetched_at) <= window)
    }

    /// Whether it has been behind for too long. One that nobody looked at yet begins now; one that has
    /// everything need not fetch to be told so.
    fn is_lagging(&mut self, end: Offset, now: Duration, max_lag: Duration) -> bool {
        if self.offset == Some(end) {
            self.caught_up_at = Some(now);
        }
        let caught_up_at = *self.caught_up_at.get_or_insert(now);
        now.saturating_sub(caught_up_at) > max_lag
    }
}

#[cfg(test)]
#[path = "leader_test.rs"]
mod tests;
