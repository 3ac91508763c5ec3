//! A partition as leader: follower progress, the high watermark and ISR proposals.
//!
//! The rules are those of [`leader::LeaderState`].

use std::time::Duration;

use engine::fetch_session::PartitionFetch;
use engine::metadata::Image;
use engine::replication::leader::{self, IsrProposal};
use engine::replication::replica_selector::select_read_replica;
use engine::replication::traffic::TrafficMeter;
use engine::replication::via_bucket::{Fallback, Staging};
use engine::{BrokerId, LeaderEpoch, Now, Offset};
use wire::report_syncs::request::SyncedPartition;

use super::{Partition, PartitionUnavailable};

impl Partition {
    /// Returns the leader epoch if this replica is the active leader.
    pub fn active_leader_epoch(&self) -> Option<LeaderEpoch> {
        self.is_leader().then_some(self.settings.partition_state.leader_epoch)
    }

    /// On the leader, recomputes the high watermark and sends due acknowledgements. Call it when
    /// the log or a follower's progress changes.
    pub(super) fn maybe_advance_high_watermark(&mut self) {
        let (log, rule) = (self.stored(), self.settings.commit_rule);
        let Some(progress) = self.role.progress_mut() else { return };
        let watermark = progress.high_watermark(log, rule, self.settings.min_isr());
        let ack_limit = match self.acks.is_stopping() {
            // Any replica that has the committed records may lead next.
            true => watermark,
            // If the leader has the slowest disk, a record is committed before the leader has synced it.
            false => progress.leader_ack_limit(rule.confirmed(log).max(watermark)),
        };
        self.acks.acknowledge_local(ack_limit, self.log.state().start());
        self.commit(watermark);
    }

    /// Records a follower's fetch, which confirms all records from its log start up to the fetch
    /// offset. `may_join` is whether the controller would accept the follower into the ISR.
    pub fn on_follower_fetch(
        &mut self,
        (follower, epoch): (BrokerId, i64),
        request: &PartitionFetch,
        may_join: bool,
        now: Now,
    ) {
        let end = self.log.state().end();
        if let Some(progress) = self.role.progress_mut() {
            let fetch = leader::FollowerFetch {
                follower,
                broker_epoch: epoch,
                offset: request.fetch_offset,
                synced: request
                    .unsynced_from
                    .unwrap_or(request.fetch_offset)
                    .min(request.fetch_offset),
                log_start: request.log_start_offset,
                leader_end: end,
                may_join,
                now,
            };
            if self.settings.replicates_via_bucket {
                progress.on_delayed_fetch(fetch);
            } else {
                progress.on_fetch(fetch);
            }
            self.maybe_advance_high_watermark();
        }
    }

    /// Records that a follower has synced more of its log, unless that log differs from this one. Returns whether it did.
    pub fn on_sync_report(
        &mut self,
        (follower, epoch): (BrokerId, i64),
        report: &SyncedPartition,
    ) -> bool {
        let synced = report.synced_offset;
        let is_same_log = report.leader_epoch == self.leader_epoch().0
            && (1..=self.log.state().end()).contains(&synced)
            && self.log.epochs().epoch_of(synced - 1)
                == Some(LeaderEpoch(report.last_synced_epoch));
        let is_recorded = is_same_log
            && self
                .role
                .progress_mut()
                .is_some_and(|it| it.on_sync_report(follower, epoch, synced));
        self.maybe_advance_high_watermark();
        is_recorded
    }

    /// Whether the controller would accept a follower into the ISR.
    pub fn may_join_isr(&self, follower: BrokerId, image: &Image) -> bool {
        image.may_join_isr(follower, self.assignment(), self.settings.min_isr())
    }

    /// Begins or continues a handover, and returns whether the controller may elect `successor`.
    pub fn prepare_handover(
        &mut self,
        successor: BrokerId,
        partition_epoch: i32,
        now: Now,
    ) -> bool {
        if self.assignment().partition_epoch != partition_epoch || self.role.is_end_changing() {
            return false;
        }
        // Waiting is pointless if this replica cannot serve the missing records.
        let is_damaged = self.log.failure().is_some() || self.role.needs_refetch();
        let end = self.log.state().end();
        let progress = self.role.progress_mut();
        progress.is_none_or(|it| it.prepare_handover(successor, end, now)) || is_damaged
    }

    /// Acknowledges only committed records from now on. Returns whether those that were acknowledged earlier are
    /// committed too, or cannot be.
    pub fn prepare_stop(&mut self) -> bool {
        self.log.mark_unreplicated(self.acks.leader_ack_end());
        let state = self.log.state();
        let stop_offset = self.acks.begin_stop(state.end());
        let can_commit = self.is_leader() && self.assignment().isr.len() >= self.settings.min_isr();
        !can_commit || state.high_watermark() >= stop_offset
    }

    /// Fails the writes that wait for followers, whose fetches a stopping broker no longer reads.
    pub fn give_up_on_followers(&mut self) {
        if self.assignment().replicas.len() > 1 {
            self.acks.fail_unavailable(&PartitionUnavailable::Stopping);
        }
    }

    /// Checks that this partition's followers should wait for uploads.
    pub fn check_staging(&self, now: Now) -> Result<(), Fallback> {
        if self.acks.is_stopping()
            || self.role.replica().progress().is_some_and(leader::LeaderState::is_handing_over)
        {
            return Err(Fallback::Handover);
        }
        if self.has_held_back_producer(now.tick) { Err(Fallback::Throttled) } else { Ok(()) }
    }

    /// Whether this leader replicates directly for the sake of a producer.
    pub(crate) fn has_held_back_producer(&self, now: Duration) -> bool {
        self.via_bucket.is_bypassed(now) && self.settings.replicates_via_bucket && self.is_leader()
    }

    /// Returns the staged records, if this replica still leads in their epoch.
    pub fn staging(&mut self) -> Option<&mut Staging> {
        let epoch =
            if self.settings.replicates_via_bucket { self.active_leader_epoch() } else { None };
        self.via_bucket.staging_in(epoch)
    }

    /// Starts staging at this offset, or stops it.
    pub fn set_staging(&mut self, from: Option<Offset>, now: Now) {
        let staging = from.map(|from| Staging::new(self.leader_epoch(), from, now.tick));
        self.via_bucket.set_staging(staging);
    }

    /// Records a write. Catching up is not traffic that leadership would bring.
    pub(crate) fn record_traffic(&mut self, bytes: u64, now: Now) {
        if self.settings.is_in_isr() {
            self.traffic.record(bytes, now.tick);
        }
    }

    pub fn traffic(&self) -> TrafficMeter {
        self.traffic
    }

    /// Whether replication from this leader to `follower` is throttled.
    pub fn is_leader_throttled(&self, follower: BrokerId) -> bool {
        self.settings.leader_throttled && !self.role.is_in_sync(follower)
    }

    /// Returns the follower from which a consumer in `rack` should read instead (KIP-392).
    pub fn preferred_read_replica<'r>(
        &self,
        rack: &str,
        offset: Offset,
        rack_of: impl Fn(BrokerId) -> Option<&'r str>,
    ) -> Option<BrokerId> {
        match self.role.replica().progress() {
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

    /// Returns an ISR change to propose, if one is due and none is in flight.
    pub fn isr_proposal(
        &mut self,
        now: Now,
        lag_max: Duration,
        image: &Image,
    ) -> Option<IsrProposal> {
        let log = self.stored();
        let progress = self.role.progress_mut()?;
        let was_waiting = progress.has_joining_follower();
        let settings = &self.settings;
        let may_join = |id| image.may_join_isr(id, &settings.partition_state, settings.min_isr());
        let proposal = progress.propose_isr(log, settings.commit_rule, now, lag_max, &may_join);
        if progress.expire_handover(now) || (was_waiting && !progress.has_joining_follower()) {
            // A successor or a joining follower no longer holds back acknowledgements.
            self.maybe_advance_high_watermark();
        }
        proposal
    }

    /// Handles the controller's response to the ISR proposal.
    pub fn on_proposal_response(&mut self, accepted: bool) {
        if let Some(progress) = self.role.progress_mut() {
            progress.on_proposal_response(accepted);
            self.maybe_advance_high_watermark();
        }
    }

    /// Handles an ISR proposal whose outcome is unknown. It will be sent again.
    pub fn on_proposal_outcome_unknown(&mut self) {
        if let Some(progress) = self.role.progress_mut() {
            progress.on_proposal_outcome_unknown();
        }
    }

    /// Whether this leader knows that the log of every in-sync replica starts at or after `to`.
    pub fn isr_log_start_reached(&self, to: Offset) -> bool {
        match self.role.replica().progress() {
            Some(progress) => self.log.state().start() >= to && progress.all_start_at_or_after(to),
            None => false,
        }
    }
}
