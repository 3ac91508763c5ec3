//! A partition as follower: what it fetches, and how it applies the response.
//!
//! The rules are those of [`follower::Follow`].

use std::time::Duration;

use engine::replication::follower;
use engine::replication::replica::{Event, TruncationKind};
use engine::session::Wanted;
use engine::{LeaderEpoch, Now, Offset};
use storage::RemoveJob;
use wire::ErrorCode;
use wire::fetch::response::PartitionData;

use super::{Counts, FetcherKey, Partition, Settings};

/// The offsets in the current leader's last response.
#[derive(Default)]
pub(super) struct LeaderOffsets {
    start: Offset,
    pub(super) high_watermark: Offset,
}

/// What became of a leader's answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Copied {
    /// Nothing to write.
    Nothing,
    /// Records are queued for the next write.
    Records,
    /// The log is to be cut: nothing is added until the checkpoints allow for it and it is
    /// ([`Partition::start_truncation`]).
    Cut,
    /// What follows is in the bucket alone: the log is to begin behind that.
    Behind,
}

impl Partition {
    /// Where it is to be copied from, if it is.
    pub(crate) fn fetcher_key(&self) -> Option<FetcherKey> {
        let is_in_sync = self.settings.place.isr.contains(&self.settings.me);
        Some(FetcherKey::new(self.replica.remote_leader()?, self.settings.durability, is_in_sync))
    }

    /// Whether what is copied here is throttled.
    pub(crate) fn copies_slowly(&self) -> bool {
        self.settings.copies_slowly && !self.settings.place.isr.contains(&self.settings.me)
    }

    /// Whether consumers may read here although another leads: everybody knows that this replica is in sync.
    pub(crate) fn serves_far_readers(&self) -> bool {
        let Settings { has_far_readers, place, me, .. } = &self.settings;
        *has_far_readers
            && !self.is_truncating()
            && self.replica.remote_leader().is_some()
            && place.isr.contains(me)
    }

    /// What to ask the leader for; nothing while it refuses, or while a cut is due. For 0 bytes no records are taken of its
    /// answer.
    pub(crate) fn wants_copied(&mut self, now: Now, max_bytes: i32) -> Option<Wanted> {
        let may_fetch = self.replica.fetching()?.may_fetch(now) && !self.is_to_be_flushed();
        may_fetch.then(|| Wanted {
            fetch_offset: self.log.state().end(),
            max_bytes,
            current_leader_epoch: self.leader_epoch().0,
            last_fetched_epoch: self.log.latest_epoch().map_or(-1, |epoch| epoch.0),
            log_start_offset: self.log.state().start(),
        })
    }

    /// Whether the leader must not be asked before the log is on disk. Below its watermark nobody joins those in
    /// sync: until there a replica copies as fast as it can.
    pub(crate) fn is_to_be_flushed(&self) -> bool {
        let end = self.log.state().end();
        let counts_when_flushed = match self.fetcher_key().map(|key| key.counts) {
            None | Some(Counts::Written) => false,
            Some(Counts::Flushed) => true,
            Some(Counts::FlushedToJoin) => end >= self.leader_offsets.high_watermark,
        };
        counts_when_flushed && self.log.flushed_offset() < end
    }

    /// Until when nothing is asked for because the leader has refused.
    pub(crate) fn refused_until(&mut self, now: Now) -> Option<Duration> {
        let follower = self.replica.fetching()?;
        (!follower.may_fetch(now)).then(|| follower.not_before())
    }

    /// Takes the leader's answer to what was `asked` ([`Partition::wants_copied`]). One to another question than would be
    /// asked now is passed over: the log was cut meanwhile, or somebody else led.
    pub(crate) fn append_as_follower(
        &mut self,
        asked: &Wanted,
        data: &PartitionData,
        now: Now,
    ) -> Copied {
        let is_todays = asked.fetch_offset == self.log.state().end()
            && !self.scheduled.write_task
            && asked.current_leader_epoch == self.settings.place.leader_epoch.0;
        let Some(follow) = self.replica.fetching().filter(|_| is_todays) else {
            return Copied::Nothing;
        };
        self.used_at = now.tick;
        let diverging = (data.diverging_epoch.epoch >= 0 || data.diverging_epoch.end_offset >= 0)
            .then_some((LeaderEpoch(data.diverging_epoch.epoch), data.diverging_epoch.end_offset));
        let error =
            ErrorCode::from_number(data.error_code).unwrap_or(ErrorCode::UnknownServerError);
        let answer = follower::Answer { error, diverging, log_start: data.log_start_offset };
        let mut step = follow.answered(&answer, self.log.state(), self.log.epochs(), now);
        if step == follower::Step::Append
            && answer.log_start >= 0
            && self.must_restart(data.high_watermark)
        {
            step = follower::Step::StartAgain { at: answer.log_start, is_committed: false };
        }
        match step {
            follower::Step::Nothing => {
                tracing::debug!(
                    partition = %self.name(),
                    error = error.name(),
                    "replica fetch failed; will retry"
                );
                Copied::Nothing
            }
            follower::Step::Cut { .. } | follower::Step::StartAgain { .. }
                if self.jobs.is_flushing =>
            {
                // It would write down what is cut.
                if let Some(follow) = self.replica.fetching() {
                    follow.failed(now);
                }
                Copied::Nothing
            }
            follower::Step::Cut { to, is_committed } => {
                self.plan_truncation(to, TruncationKind::Suffix, is_committed);
                Copied::Cut
            }
            follower::Step::StartAgain { at, is_committed } => {
                self.plan_truncation(at, TruncationKind::Full, is_committed);
                Copied::Cut
            }
            follower::Step::BeginBehind => {
                self.step(Event::MovedToRemote);
                Copied::Behind
            }
            follower::Step::Append => self.append_copied(asked, data, now),
        }
    }

    fn append_copied(&mut self, asked: &Wanted, data: &PartitionData, now: Now) -> Copied {
        // A leader sends one batch although none was asked for (KIP-74).
        let records = data.records.iter().filter(|_| asked.max_bytes > 0);
        self.log.set_has_readers(self.settings.has_far_readers);
        for piece in records.flat_map(wire::Records::chunks) {
            if let Err(error) = self.log.admit_fetched(piece, now) {
                tracing::error!(
                    partition = %self.name(),
                    %error,
                    "cannot append records fetched from the leader"
                );
                if let Some(follow) = self.replica.fetching() {
                    follow.failed(now);
                }
                break;
            }
        }
        self.leader_offsets.high_watermark = data.high_watermark;
        self.commit(data.high_watermark);
        self.leader_offsets.start = data.log_start_offset;
        // Also what came before a damaged batch.
        if self.log.queued_bytes() > 0 { Copied::Records } else { Copied::Nothing }
    }

    /// Moves the start to the leader's, as far as is committed. The job removes what lies before it.
    pub(crate) fn follow_start(&mut self) -> Option<RemoveJob> {
        let is_behind = self.leader_offsets.start > self.log.state().start();
        (is_behind && self.fetcher_key().is_some())
            .then(|| self.log.advance_start(self.leader_offsets.start))?
    }
}
