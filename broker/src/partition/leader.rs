//! A partition as leader: follower progress, the high watermark and ISR proposals.
//!
//! The rules are those of [`leader::Progress`].

use std::time::Duration;

use config::Durability;
use engine::replication::leader::{self, Proposal};
use engine::replication::nearest::nearest;
use engine::session::Wanted;
use engine::{BrokerId, Now, Offset};

use super::Partition;

impl Partition {
    /// Up to where this replica vouches for its records.
    pub(super) fn vouched(&self) -> Offset {
        match self.settings.durability {
            Durability::Replicated => self.log.state().end(),
            Durability::Fsync => self.log.flushed_offset(),
        }
    }

    /// The leader's log, or what is known of its followers, has moved: acknowledge what may be.
    pub(super) fn advance(&mut self) {
        let vouched = self.vouched();
        let Some(progress) = self.replica.progress_mut() else { return };
        let watermark = progress.high_watermark(vouched, self.settings.enough());
        self.acknowledge_own(vouched);
        self.commit(watermark);
    }

    /// A follower asks from an offset on: it has everything below, down to where its log begins. `may_join`: the
    /// controller would let it join the in-sync replicas.
    pub(crate) fn fetched_by(
        &mut self,
        (follower, epoch): (BrokerId, i64),
        asked: &Wanted,
        may_join: bool,
        now: Now,
    ) {
        let end = self.log.state().end();
        if let Some(progress) = self.replica.progress_mut() {
            progress.fetched(leader::Fetched {
                follower,
                broker_epoch: epoch,
                offset: asked.fetch_offset,
                start: asked.log_start_offset,
                end,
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
    pub(crate) fn sends_slowly_to(&self, follower: BrokerId) -> bool {
        self.settings.sends_slowly && !self.is_in_sync(follower)
    }

    /// The follower that a consumer in `rack` should rather read from.
    pub(crate) fn nearest<'r>(
        &self,
        rack: &str,
        offset: Offset,
        rack_of: impl Fn(BrokerId) -> Option<&'r str>,
    ) -> Option<BrokerId> {
        match self.replica.progress() {
            Some(progress) if self.settings.has_far_readers => {
                nearest(rack, self.settings.me, progress.holders(), offset, rack_of)
            }
            Some(_) | None => None,
        }
    }

    /// Whether this replica leads, and its watermark is known to be at least what leaders before it have told
    /// (KIP-207).
    pub(crate) fn knows_watermark(&self) -> bool {
        match self.replica.progress() {
            Some(progress) => progress.knows_watermark(),
            None => false,
        }
    }

    /// A change of the in-sync replicas to propose, if one is due and none is on its way.
    pub(crate) fn proposal(
        &mut self,
        now: Now,
        lag_max: Duration,
        may_join: &dyn Fn(BrokerId) -> bool,
    ) -> Option<Proposal> {
        let end = self.log.state().end();
        let Some(progress) = self.replica.progress_mut() else { return None };
        let waited = progress.waits_for_joining();
        let proposal = progress.proposal(end, now, lag_max, may_join);
        if waited && !progress.waits_for_joining() {
            // Who was waited for does not join after all.
            self.advance();
        }
        proposal
    }

    /// The controller has answered the proposal.
    pub(crate) fn proposal_answered(&mut self, done: bool) {
        if let Some(progress) = self.replica.progress_mut() {
            progress.answered(done);
            self.advance();
        }
    }

    /// Nobody knows whether the proposal was taken: it is made again.
    pub(crate) fn proposal_unanswered(&mut self) {
        if let Some(progress) = self.replica.progress_mut() {
            progress.unanswered();
        }
    }

    /// Whether every replica in sync begins at `to` or later, as far as this leader knows.
    pub(crate) fn all_begin_at(&self, to: Offset) -> bool {
        match self.replica.progress() {
            Some(progress) => self.log.state().start() >= to && progress.all_begin_at(to),
            None => false,
        }
    }
}
