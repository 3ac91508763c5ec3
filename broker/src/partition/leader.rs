//! A partition as leader: follower progress, the high watermark and ISR proposals.
//!
//! The rules are those of [`leader::Progress`].

use std::time::Duration;

use config::Durability;
use engine::fetch_session::PartitionFetch;
use engine::replication::leader::{self, IsrProposal};
use engine::replication::replica_selector::select_read_replica;
use engine::{BrokerId, Now, Offset};

use super::Partition;

impl Partition {
    /// Up to where this replica vouches for its records.
    pub(super) fn stored_offset(&self) -> Offset {
        match self.settings.durability {
            Durability::Replicated => self.log.state().end(),
            Durability::Fsync => self.log.flushed_offset(),
        }
    }

    /// The leader's log, or what is known of its followers, has moved: acknowledge what may be.
    pub(super) fn advance(&mut self) {
        let stored_offset = self.stored_offset();
        let Some(progress) = self.replica.progress_mut() else { return };
        let watermark = progress.high_watermark(stored_offset, self.settings.min_isr());
        self.acknowledge_local(stored_offset);
        self.commit(watermark);
    }

    /// A follower asks from an offset on: it has everything below, down to where its log begins. `may_join`: the
    /// controller would let it join the in-sync replicas.
    pub(crate) fn on_follower_fetch(
        &mut self,
        (follower, epoch): (BrokerId, i64),
        request: &PartitionFetch,
        may_join: bool,
        now: Now,
    ) {
        let end = self.log.state().end();
        if let Some(progress) = self.replica.progress_mut() {
            progress.on_fetch(leader::FollowerFetch {
                follower,
                broker_epoch: epoch,
                offset: request.fetch_offset,
                log_start: request.log_start_offset,
                leader_end: end,
                may_join,
                now,
            });
            self.advance();
        }
    }

    /// Whether a follower is in sync.
    pub(crate) fn is_in_sync(&self, follower: BrokerId) -> bool {
        self.replica.progress().is_some_and(|progress| progress.is_in_sync(follower))
    }

    /// Whether what a follower copies is throttled here.
    pub(crate) fn is_leader_throttled(&self, follower: BrokerId) -> bool {
        self.settings.leader_throttled && !self.is_in_sync(follower)
    }

    /// The follower that a consumer in `rack` should rather read from.
    pub(crate) fn preferred_read_replica<'r>(
        &self,
        rack: &str,
        offset: Offset,
        rack_of: impl Fn(BrokerId) -> Option<&'r str>,
    ) -> Option<BrokerId> {
        match self.replica.progress() {
            Some(progress) if self.settings.follower_fetch_enabled => select_read_replica(
                rack,
                self.settings.broker_id,
                progress.in_sync_followers(),
                offset,
                rack_of,
            ),
            Some(_) | None => None,
        }
    }

    /// Whether this replica leads, and its watermark is known to be at least what leaders before it have told
    /// (KIP-207).
    pub(crate) fn is_watermark_current(&self) -> bool {
        match self.replica.progress() {
            Some(progress) => progress.is_high_watermark_known(),
            None => false,
        }
    }

    /// A change of the in-sync replicas to propose, if one is due and none is on its way.
    pub(crate) fn isr_proposal(
        &mut self,
        now: Now,
        lag_max: Duration,
        may_join: &dyn Fn(BrokerId) -> bool,
    ) -> Option<IsrProposal> {
        let end = self.log.state().end();
        let Some(progress) = self.replica.progress_mut() else { return None };
        let was_waiting = progress.has_joining_follower();
        let proposal = progress.propose_isr(end, now, lag_max, may_join);
        if was_waiting && !progress.has_joining_follower() {
            // Who was waited for does not join after all.
            self.advance();
        }
        proposal
    }

    /// The controller has answered the proposal.
    pub(crate) fn on_proposal_response(&mut self, accepted: bool) {
        if let Some(progress) = self.replica.progress_mut() {
            progress.on_proposal_response(accepted);
            self.advance();
        }
    }

    /// Nobody knows whether the proposal was taken: it is made again.
    pub(crate) fn on_proposal_unknown(&mut self) {
        if let Some(progress) = self.replica.progress_mut() {
            progress.on_proposal_outcome_unknown();
        }
    }

    /// Whether every replica in sync begins at `to` or later, as far as this leader knows.
    pub(crate) fn isr_starts_at(&self, to: Offset) -> bool {
        match self.replica.progress() {
            Some(progress) => self.log.state().start() >= to && progress.all_start_at_or_after(to),
            None => false,
        }
    }
}
