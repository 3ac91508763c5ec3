//! A partition leader's tracking of its followers, from which it derives the high watermark and ISR
//! changes.

use std::collections::BTreeMap;
use std::time::Duration;

use super::replica_selector::ReplicaView;
use crate::commit_rule::{CommitRule, Stored};
use crate::metadata::Partition;
use crate::{BrokerId, LeaderEpoch, Now, Offset};

/// How long the high watermark waits for a joining follower that has stopped fetching.
const JOINING_TIMEOUT: Duration = Duration::from_millis(500);
/// The backoff after a proposal that was rejected or got no response.
const PROPOSAL_BACKOFF: Duration = Duration::from_millis(250);
/// How long a handover lasts after the controller's last request. The election follows within
/// milliseconds, unless the controller has failed.
const HANDOVER_TIMEOUT: Duration = Duration::from_secs(30);
/// How long a successor may take to catch up before it leaves the ISR, if another follower could take its place, and if
/// none could. A stopping leader waits ten seconds, and after that any member of the ISR may be elected.
const SUCCESSOR_WAIT: Duration = Duration::from_secs(3);
const LAST_SUCCESSOR_WAIT: Duration = Duration::from_secs(8);

/// The state in which a broker starts a leader epoch.
#[derive(Clone, Copy, Debug)]
pub struct LeaderStart<'a> {
    pub leader_id: BrokerId,
    /// The partition's state in the metadata.
    pub partition: &'a Partition,
    /// The log end offset, which is the first offset of this leader epoch.
    pub epoch_start: Offset,
    /// The log's current high watermark.
    pub high_watermark: Offset,
    /// The previous leader state, if this process was already the leader.
    pub previous: Option<&'a LeaderState>,
}

/// A follower's Fetch that passed the divergence check, so both logs are identical below its
/// offset.
#[derive(Clone, Copy, Debug)]
pub struct FollowerFetch {
    pub follower: BrokerId,
    pub broker_epoch: i64,
    /// The fetch offset, below which the follower has written all records.
    pub offset: Offset,
    /// The offset below which it has also synced them.
    pub synced: Offset,
    pub log_start: Offset,
    /// The leader's log end offset.
    pub leader_end: Offset,
    /// Whether the controller would accept the follower into the ISR, which it does not for a
    /// stopping broker.
    pub may_join: bool,
    /// The time of the fetch.
    pub now: Now,
}

/// A proposed ISR change, like Kafka's AlterPartition request. The controller applies it by
/// compare-and-set.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct IsrProposal {
    /// The proposing leader's epoch.
    pub leader_epoch: LeaderEpoch,
    /// The partition epoch that the change is based on.
    pub partition_epoch: i32,
    /// The proposed ISR, with each member's broker epoch, or -1 for the leader.
    pub isr: Vec<(BrokerId, i64)>,
    /// Whether the leader commits without a sync, or asks to.
    pub skips_syncs: bool,
}

/// A leader's replication state for one partition in one leader epoch.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct LeaderState {
    leader_id: BrokerId,
    leader_epoch: LeaderEpoch,
    epoch_start: Offset,
    high_watermark: Offset,
    /// Whether this process also led the previous epoch and knew its high watermark. No other
    /// leader can have reported one since.
    continues_leadership: bool,
    partition_epoch: i32,
    isr: Vec<BrokerId>,
    /// Whether only ISR members can be elected. Otherwise a record that is committed now could be
    /// missing on a future leader.
    only_isr_may_lead: bool,
    /// As [`Partition::may_skip_slowest_sync`].
    may_skip_slowest_sync: bool,
    /// Whether the controller waits for a proposal whose members have synced all committed records.
    is_sync_awaited: bool,
    /// As [`ReplicaDisks::skips_syncs`](crate::metadata::ReplicaDisks::skips_syncs).
    skips_syncs: bool,
    /// Whether a proposal that clears `skips_syncs` may still be accepted.
    has_promised_syncs: bool,
    followers: BTreeMap<BrokerId, FollowerProgress>,
    /// The replicas that would join the ISR under a proposal that may still be accepted.
    proposed: Vec<BrokerId>,
    /// Whether a proposal is in flight, or was accepted and is not yet in the metadata.
    proposal_in_flight: bool,
    /// Whether a proposal got no response. It can still be accepted at any time until the partition
    /// epoch changes.
    proposal_unresolved: bool,
    needs_backoff: bool,
    next_proposal_at: Duration,
    successor: Option<Successor>,
}

/// The follower to which the leadership is about to move (ADR 0039).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Successor {
    id: BrokerId,
    /// The log end offset when the handover began. This leader or an earlier one may have
    /// acknowledged any record below it.
    required_offset: Offset,
    began_at: Duration,
    expires_at: Duration,
}

/// The leader's view of one follower. It is reset when the follower leaves the ISR or restarts.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
struct FollowerProgress {
    broker_epoch: Option<i64>,
    offset: Option<Offset>,
    /// The highest offset that it has reported as synced. A report can overtake the Fetch for the same records.
    synced: Offset,
    /// A time at which it had written up to this offset, and has not synced that far since.
    unsynced_since: Option<(Duration, Offset)>,
    log_start: Offset,
    /// The time of the follower's last Fetch, and the leader's log end offset at that time.
    last_fetch: Option<(Duration, Offset)>,
    /// The last time at which the follower had all of the leader's records.
    caught_up_at: Option<Duration>,
    /// Whether the follower has just caught up and is not in the ISR yet. The high watermark waits
    /// for it, because under load it would otherwise stay slightly behind and never join.
    is_joining: bool,
}

impl LeaderState {
    /// Creates the state for a new leadership, or for the same leader's next epoch.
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
            may_skip_slowest_sync: false,
            is_sync_awaited: false,
            skips_syncs: false,
            has_promised_syncs: false,
            followers: BTreeMap::new(),
            proposed: Vec::new(),
            proposal_in_flight: false,
            proposal_unresolved: false,
            needs_backoff: false,
            next_proposal_at: Duration::ZERO,
            successor: None,
        };
        state.apply_partition(init.partition);
        state
    }

    /// Applies a newer partition state from the metadata, within the same leader epoch. This
    /// resolves all earlier proposals.
    pub fn on_partition_change(&mut self, partition: &Partition) {
        if partition.partition_epoch <= self.partition_epoch {
            return;
        }
        self.partition_epoch = partition.partition_epoch;
        self.proposed.clear();
        self.has_promised_syncs = false;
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
        self.successor.take_if(|it| !partition.isr.contains(&it.id));
        self.only_isr_may_lead = partition.elr.is_empty() && partition.last_known_elr.is_empty();
        self.may_skip_slowest_sync = partition.may_skip_slowest_sync();
        self.is_sync_awaited = partition.disks.awaits_sync;
        self.skips_syncs = partition.disks.skips_syncs;
        self.assert_invariants();
    }

    /// Checks the invariants that hold after every transition, whatever followers and the
    /// controller send.
    fn assert_invariants(&self) {
        assert!(
            !self.followers.contains_key(&self.leader_id),
            "the leader is not its own follower"
        );
        assert!(
            self.proposed.is_empty() || self.proposal_in_flight || self.proposal_unresolved,
            "replicas are proposed only while a proposal is unresolved"
        );
        assert!(self.successor.is_none_or(|it| self.is_in_sync(it.id)), "a successor is in sync");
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

    /// Records a follower's Fetch.
    pub fn on_fetch(&mut self, fetch: FollowerFetch) {
        let FollowerFetch {
            follower: id,
            broker_epoch,
            offset,
            synced,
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
        let has_truncated = Some(offset) < follower.offset;
        follower.synced = if has_truncated { synced } else { synced.max(follower.synced) };
        follower.offset = Some(offset.min(end));
        follower.log_start = start;
        follower.last_fetch = Some((now.tick, end));
        self.assert_invariants();
    }

    /// Records that a follower has synced its log up to `synced`. The caller must have checked that both logs are
    /// identical below that offset. Returns `false` if that process has not fetched from this leader yet.
    pub fn on_sync_report(&mut self, id: BrokerId, broker_epoch: i64, synced: Offset) -> bool {
        let known = self.followers.get_mut(&id).filter(|it| it.broker_epoch == Some(broker_epoch));
        let Some(follower) = known else { return false };
        follower.synced = follower.synced.max(synced);
        true
    }

    /// Like [`Self::on_fetch`], for an in-sync follower whose records arrive with a delay. Under steady
    /// writes it never reaches the log end of its previous fetch, so it is measured against the oldest
    /// log end that it has yet to reach.
    pub fn on_delayed_fetch(&mut self, fetch: FollowerFetch) {
        let (id, offset, epoch) = (fetch.follower, fetch.offset, fetch.broker_epoch);
        let same_process = self.followers.get(&id).filter(|it| it.broker_epoch == Some(epoch));
        let unreached = same_process.and_then(|it| it.last_fetch).filter(|(_, end)| offset < *end);
        self.on_fetch(fetch);
        if let Some(follower) = self.followers.get_mut(&id)
            && unreached.is_some()
            && self.isr.contains(&id)
        {
            follower.last_fetch = unreached;
        }
    }

    /// Advances and returns the high watermark. `log` is what the leader itself has stored.
    ///
    /// The high watermark is what `rule` commits in the maximal ISR, which includes the proposed
    /// replicas (KIP-497). It advances only while the ISR has at least `min_isr` members
    /// ([`Partition::effective_min_isr`]) and no other replica can be elected (KIP-966). It never
    /// decreases.
    pub fn high_watermark(&mut self, log: Stored, rule: CommitRule, min_isr: usize) -> Offset {
        if self.isr.len() < min_isr || !self.only_isr_may_lead {
            return self.high_watermark;
        }
        let followers = self.followers.iter().filter(|it| self.is_in_maximal_isr(it));
        let followers = followers.map(|(_, follower)| follower.stored());
        // The topic may have returned to `replicated` since the promise.
        let rule = if self.has_promised_syncs { CommitRule::SyncedByAll } else { rule };
        let replicated = rule.committed(log, followers, self.may_skip_slowest_sync);
        // Records of earlier leaders are committed only once the whole ISR has reached the start of
        // this epoch.
        if replicated >= self.epoch_start {
            self.high_watermark = self.high_watermark.max(replicated);
        }
        self.high_watermark
    }

    /// Begins or continues a handover to `id`. Returns whether that follower has every acknowledged
    /// record, which [`Self::leader_ack_limit`] then keeps true.
    pub fn prepare_handover(&mut self, id: BrokerId, end: Offset, now: Now) -> bool {
        if id == self.leader_id || !self.is_in_sync(id) {
            return false;
        }
        let begun = self.successor.filter(|it| it.id == id);
        let required_offset = begun.map_or(end, |it| it.required_offset);
        let began_at = begun.map_or(now.tick, |it| it.began_at);
        self.successor = Some(Successor {
            id,
            required_offset,
            began_at,
            expires_at: now.after(HANDOVER_TIMEOUT),
        });
        self.in_sync_offset(id) >= required_offset
    }

    /// Returns the offset that followers need to stay in the ISR, if the successor is too slow to reach it.
    fn overdue_handover_offset(&self, now: Duration) -> Option<Offset> {
        let Successor { id, required_offset, began_at, .. } = self.successor?;
        let is_ready =
            |id: &BrokerId| *id != self.leader_id && self.in_sync_offset(*id) >= required_offset;
        let wait = if self.isr.iter().any(is_ready) { SUCCESSOR_WAIT } else { LAST_SUCCESSOR_WAIT };
        (!is_ready(&id) && now >= began_at + wait).then_some(required_offset)
    }

    /// Whether the leadership is about to move.
    pub fn is_handing_over(&self) -> bool {
        self.successor.is_some()
    }

    /// Ends a handover that the controller has abandoned. Returns whether there was one.
    pub fn expire_handover(&mut self, now: Now) -> bool {
        self.successor.take_if(|it| now.tick >= it.expires_at).is_some()
    }

    /// Returns the offset up to which writes with `acks=1` may be acknowledged, if the leader has
    /// stored them up to `leader_offset`.
    pub fn leader_ack_limit(&self, leader_offset: Offset) -> Offset {
        self.successor.map_or(leader_offset, |it| self.in_sync_offset(it.id).min(leader_offset))
    }

    /// Returns the offset below which an in-sync follower is known to have all records.
    fn in_sync_offset(&self, id: BrokerId) -> Offset {
        self.followers.get(&id).and_then(|it| it.offset).unwrap_or(0).max(self.high_watermark)
    }

    /// Whether the follower is in the ISR according to the metadata.
    pub fn is_in_sync(&self, follower: BrokerId) -> bool {
        self.isr.contains(&follower)
    }

    /// Returns the ISR followers that have fetched from this leader.
    pub fn in_sync_followers(&self) -> impl Iterator<Item = ReplicaView> {
        let in_sync = self.followers.iter().filter(|(id, _)| self.isr.contains(id));
        in_sync.filter_map(|(id, it)| {
            Some(ReplicaView { id: *id, start: it.log_start, end: it.offset? })
        })
    }

    /// Returns how many records the slowest follower is behind `end`. Followers that have not
    /// fetched yet are ignored.
    pub fn lag(&self, end: Offset) -> i64 {
        let min_offset = self.followers.values().filter_map(|follower| follower.offset).min();
        min_offset.map_or(0, |min_offset| (end - min_offset).max(0))
    }

    /// Whether every replica that could become leader has reported a log start offset of at least
    /// `to`.
    pub fn all_start_at_or_after(&self, to: Offset) -> bool {
        let has_advanced =
            |follower: &FollowerProgress| follower.offset.is_some() && follower.log_start >= to;
        let mut maximal_isr = self.followers.iter().filter(|it| self.is_in_maximal_isr(it));
        self.only_isr_may_lead && maximal_isr.all(|(_, follower)| has_advanced(follower))
    }

    /// Whether a follower is in the ISR, is in an unresolved proposal (KIP-497), or is about to
    /// join.
    fn is_in_maximal_isr(&self, (id, follower): &(&BrokerId, &FollowerProgress)) -> bool {
        self.isr.contains(id) || self.proposed.contains(id) || follower.is_joining
    }

    /// Whether the high watermark is known to be at least as high as any that earlier leaders
    /// reported (KIP-207).
    pub fn is_high_watermark_known(&self) -> bool {
        self.continues_leadership || self.high_watermark >= self.epoch_start
    }

    /// Whether the high watermark is waiting for a follower that is about to join the ISR.
    pub fn has_joining_follower(&self) -> bool {
        self.followers.values().any(|follower| follower.is_joining)
    }

    /// Returns the next ISR change to send to the controller (Kafka's AlterPartition). There is one
    /// if no proposal is in flight, and the ISR or the durability should change, or an earlier
    /// proposal is unresolved.
    ///
    /// A follower joins once it has synced all committed records. It leaves when it has not caught up for
    /// `max_lag`, or `rule` has waited as long for its sync. A follower that `may_join` excludes, such as a stopping one, is not proposed: the
    /// controller would reject it, and the high watermark would wait for it until then.
    pub fn propose_isr(
        &mut self,
        log: Stored,
        rule: CommitRule,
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
        let handover_offset = self.overdue_handover_offset(now);
        let belongs_in_isr = |id: BrokerId, follower: &mut FollowerProgress, is_in_sync: bool| {
            if is_in_sync {
                let is_sync_overdue = rule.is_fsync() && follower.is_sync_overdue(now, max_lag);
                !follower.is_lagging(log.written, now, max_lag)
                    && !is_sync_overdue
                    && follower.offset >= handover_offset
            } else {
                follower.stored().synced >= required_offset
                    && follower.has_fetched_within(max_lag, now)
                    && may_join(id)
            }
        };
        let (current_isr, mut followers) = (&self.isr, self.followers.iter_mut());
        // This runs many times per second for thousands of partitions, so avoid allocating when
        // nothing changes.
        let is_unchanged = followers.all(|(id, follower)| {
            let is_in_sync = current_isr.contains(id);
            belongs_in_isr(*id, follower, is_in_sync) == is_in_sync
        });
        let skips_syncs = match rule {
            CommitRule::SyncedUntilRecorded => true,
            CommitRule::Written => self.skips_syncs,
            CommitRule::SyncedByAll | CommitRule::SyncedByAllButOne => false,
        };
        let confirms_sync = self.is_sync_awaited || (self.skips_syncs && !skips_syncs);
        let has_news = !is_unchanged || confirms_sync || skips_syncs != self.skips_syncs;
        if !has_news && !self.proposal_unresolved {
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
        let stored_by =
            |id: &BrokerId| self.followers.get(id).map_or(log, FollowerProgress::stored);
        if confirms_sync && isr.iter().any(|id| rule.confirmed(stored_by(id)) < required_offset) {
            return None;
        }
        let with_epoch = |id: &BrokerId| match self.followers.get(id) {
            // The broker epoch of a follower that has not fetched from this leader is unknown, so
            // no proposal can include it.
            Some(follower) => follower.broker_epoch.map(|epoch| (*id, epoch)),
            None => Some((*id, -1)),
        };
        let with_epochs = isr.iter().map(with_epoch).collect::<Option<Vec<_>>>()?;
        self.proposal_in_flight = true;
        self.has_promised_syncs |= self.skips_syncs && !skips_syncs;
        self.proposed.extend(isr.into_iter().filter(|id| !self.isr.contains(id)));
        self.proposed.sort();
        self.proposed.dedup();
        self.assert_invariants();
        let (leader_epoch, partition_epoch) = (self.leader_epoch, self.partition_epoch);
        Some(IsrProposal { leader_epoch, partition_epoch, isr: with_epochs, skips_syncs })
    }

    /// Handles the controller's response to a proposal. An accepted proposal takes effect when it
    /// appears in the metadata.
    pub fn on_proposal_response(&mut self, accepted: bool) {
        if !self.proposal_in_flight || accepted {
            return;
        }
        self.proposal_in_flight = false;
        self.needs_backoff = true;
        // An earlier proposal without a response may still be accepted.
        if !self.proposal_unresolved {
            self.proposed.clear();
            self.has_promised_syncs = false;
        }
        for follower in self.followers.values_mut() {
            follower.is_joining = false;
        }
        self.assert_invariants();
    }

    /// Handles a proposal whose outcome is unknown. The leader keeps proposing until the partition
    /// epoch changes, and all proposed replicas count until then.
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
    fn stored(&self) -> Stored {
        let written = self.offset.unwrap_or(0);
        Stored { written, synced: self.synced.min(written) }
    }

    /// Whether records that the follower has written have been unsynced for longer than `max_lag`. The time starts at
    /// the first check.
    fn is_sync_overdue(&mut self, now: Duration, max_lag: Duration) -> bool {
        let Stored { written, synced } = self.stored();
        self.unsynced_since.take_if(|(_, offset)| synced >= written.min(*offset));
        if synced < written {
            self.unsynced_since.get_or_insert((now, written));
        }
        self.unsynced_since.is_some_and(|(since, _)| now.saturating_sub(since) > max_lag)
    }

    fn has_fetched_within(&self, window: Duration, now: Duration) -> bool {
        self.last_fetch.is_some_and(|(fetched_at, _)| now.saturating_sub(fetched_at) <= window)
    }

    /// Whether the follower has been behind for longer than `max_lag`. The time starts at the first
    /// check, and a follower that has all records counts as caught up without fetching.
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
