//! A partition as follower: what it fetches, and how it applies the response.
//!
//! The rules are those of [`follower::FollowerState`].

use std::time::Duration;

use engine::commit_rule::{CommitRule, Stored};
use engine::fetch_session::PartitionFetch;
use engine::metadata::is_internal;
use engine::replication::follower;
use engine::replication::replica::{Event, TruncationKind};
use engine::{LeaderEpoch, Now};
use storage::RemoveJob;
use wire::ErrorCode;
use wire::fetch::response::PartitionData;
use wire::report_syncs::request::SyncedPartition;

use super::parts::role::LeaderOffsets;
use super::{FetcherKey, FetcherKind, Partition, Settings};

/// The result of processing the leader's fetch response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FetchOutcome {
    /// There is nothing to write.
    NoRecords,
    /// Records are queued for the next write.
    Records,
    /// The log must be truncated. Nothing is appended until the checkpoint files allow it and the
    /// truncation is done ([`Partition::start_truncation`]).
    Truncate,
    /// The next records exist only in remote storage, so the log must be reset to the remote end
    /// offset.
    ResetToRemoteEnd,
}

impl Partition {
    /// Returns the key of the fetcher that replicates this partition, if this replica is a
    /// follower.
    pub fn fetcher_key(&self) -> Option<FetcherKey> {
        let leader = self.role.replica().remote_leader()?;
        let kind = if !self.settings.is_in_isr() {
            FetcherKind::CatchUp
        } else if self.settings.replicates_via_bucket {
            FetcherKind::ViaBucket
        } else if is_internal(&self.name().topic) {
            FetcherKind::Coordinators
        } else {
            FetcherKind::Direct
        };
        Some(FetcherKey { leader, kind })
    }

    /// Whether consumers may fetch from this follower, which requires it to be in the committed
    /// ISR.
    pub fn serves_follower_fetch(&self) -> bool {
        let Settings { follower_fetch_enabled, partition_state, broker_id, .. } = &self.settings;
        *follower_fetch_enabled
            && !self.role.is_truncating()
            && self.role.replica().remote_leader().is_some()
            && partition_state.isr.contains(broker_id)
    }

    /// Returns the next fetch for this partition, or `None` while it is backing off or waiting for
    /// a sync or truncation. If `max_bytes` is 0, any records in the response are ignored.
    pub fn next_fetch(&mut self, now: Now, max_bytes: i32) -> Option<PartitionFetch> {
        let may_fetch = self.role.fetching()?.may_fetch(now) && !self.must_sync_before_fetch();
        let Stored { written, synced } = self.stored();
        may_fetch.then(|| PartitionFetch {
            fetch_offset: written,
            unsynced_from: (synced < written).then_some(synced),
            max_bytes,
            current_leader_epoch: self.leader_epoch().0,
            last_fetched_epoch: self.log.latest_epoch().map_or(-1, |epoch| epoch.0),
            log_start_offset: self.log.state().start(),
        })
    }

    /// Whether this follower fetches again only once its log is synced.
    pub fn must_sync_before_fetch(&self) -> bool {
        let Stored { written, synced } = self.stored();
        if synced == written || self.role.replica().remote_leader().is_none() {
            return false;
        }
        if self.settings.is_in_isr() {
            // A leader of 0.4.0 takes the fetch offset for the synced offset.
            return self.settings.commit_rule == CommitRule::SyncedByAll;
        }
        // Once it has caught up, the high watermark waits for it to join. That wait must not include the sync of all
        // that it has copied.
        written >= self.role.leader_offsets().high_watermark
    }

    /// Returns how far this follower has synced its log, if the leader waits for that.
    pub fn sync_report(&self) -> Option<SyncedPartition> {
        let is_awaited = matches!(
            self.settings.commit_rule,
            CommitRule::SyncedByAllButOne | CommitRule::SyncedUntilRecorded
        );
        if !is_awaited || !self.settings.is_in_isr() {
            return None;
        }
        let synced_offset = self.stored().synced;
        Some(SyncedPartition {
            topic_id: self.id.topic,
            index: self.id.index,
            leader_epoch: self.leader_epoch().0,
            synced_offset,
            last_synced_epoch: self.log.epochs().epoch_of(synced_offset - 1)?.0,
            ..Default::default()
        })
    }

    /// Returns the end of the backoff after a failed fetch, if this follower is backing off.
    pub fn fetch_backoff_until(&mut self, now: Now) -> Option<Duration> {
        let follower = self.role.fetching()?;
        (!follower.may_fetch(now)).then(|| follower.next_fetch_at())
    }

    /// Applies the leader's response to `request` (from [`Partition::next_fetch`]). The response is
    /// ignored if the request is stale, because the log was truncated or the leader changed in the
    /// meantime.
    pub fn append_as_follower(
        &mut self,
        request: &PartitionFetch,
        data: &PartitionData,
        now: Now,
    ) -> FetchOutcome {
        let is_current = request.fetch_offset == self.log.state().end()
            && !self.jobs.has_write_task()
            && request.current_leader_epoch == self.settings.partition_state.leader_epoch.0;
        if !is_current {
            return FetchOutcome::NoRecords;
        }
        let Some(follower_state) = self.role.fetching() else {
            return FetchOutcome::NoRecords;
        };
        self.last_used_at = now.tick;
        let diverging = (data.diverging_epoch.epoch >= 0 || data.diverging_epoch.end_offset >= 0)
            .then_some((LeaderEpoch(data.diverging_epoch.epoch), data.diverging_epoch.end_offset));
        let error =
            ErrorCode::from_number(data.error_code).unwrap_or(ErrorCode::UnknownServerError);
        let response =
            follower::PartitionResponse { error, diverging, log_start: data.log_start_offset };
        let mut action =
            follower_state.on_response(&response, self.log.state(), self.log.epochs(), now);
        if action == follower::FollowerAction::Append
            && response.log_start >= 0
            && self.readded.must_refetch(self.log.state(), data.high_watermark)
            && self.settings.log.compact
        {
            action = follower::FollowerAction::ResetLog {
                at: response.log_start,
                loses_committed: false,
            };
        }
        match action {
            follower::FollowerAction::Retry => {
                tracing::debug!(
                    partition = %self.name(),
                    error = error.name(),
                    "replica fetch failed; will retry"
                );
                FetchOutcome::NoRecords
            }
            follower::FollowerAction::Truncate { .. }
            | follower::FollowerAction::ResetLog { .. }
                if self.jobs.is_flushing() =>
            {
                // The running flush would record offsets that the truncation removes. Retry later.
                if let Some(follower_state) = self.role.fetching() {
                    follower_state.on_failure(now);
                }
                FetchOutcome::NoRecords
            }
            follower::FollowerAction::Truncate { to, loses_committed } => {
                self.plan_truncation(to, TruncationKind::Suffix, loses_committed);
                FetchOutcome::Truncate
            }
            follower::FollowerAction::ResetLog { at, loses_committed } => {
                self.plan_truncation(at, TruncationKind::Full, loses_committed);
                FetchOutcome::Truncate
            }
            follower::FollowerAction::ResetToRemoteEnd => {
                self.step(Event::MovedToRemote);
                FetchOutcome::ResetToRemoteEnd
            }
            follower::FollowerAction::Append => self.append_fetched(request, data, now),
        }
    }

    fn append_fetched(
        &mut self,
        request: &PartitionFetch,
        data: &PartitionData,
        now: Now,
    ) -> FetchOutcome {
        // A leader returns one batch even if `max_bytes` is 0 (KIP-74).
        let records = if request.max_bytes > 0 { data.records.as_ref() } else { None };
        self.log.write_policy_mut().set_has_readers(self.settings.follower_fetch_enabled);
        for chunk in records.into_iter().flat_map(wire::Records::chunks) {
            if let Err(error) = self.log.admit_fetched(chunk, now) {
                tracing::error!(
                    partition = %self.name(),
                    %error,
                    "cannot append records fetched from the leader"
                );
                if let Some(follower_state) = self.role.fetching() {
                    follower_state.on_failure(now);
                }
                break;
            }
        }
        self.role.on_leader_response(LeaderOffsets {
            start: data.log_start_offset,
            high_watermark: data.high_watermark,
        });
        self.commit(data.high_watermark);
        // Batches before a corrupt one are still written.
        if !self.log.queue().is_empty() { FetchOutcome::Records } else { FetchOutcome::NoRecords }
    }

    /// Advances the log start to the leader's, up to the high watermark. The returned job deletes
    /// the segments below it.
    pub fn follow_leader_start(&mut self) -> Option<RemoveJob> {
        let is_lagging = self.role.leader_offsets().start > self.log.state().start();
        (is_lagging && self.fetcher_key().is_some())
            .then(|| self.log.advance_start(self.role.leader_offsets().start))?
    }
}
