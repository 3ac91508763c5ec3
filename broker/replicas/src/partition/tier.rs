//! Keeps a tiered partition's local log consistent with its remote data. A manifest in the bucket
//! (remote storage) lists the partition's remote segments, and the manifest pointer in the cluster
//! metadata identifies the current manifest.
//!
//! All remote data is committed. A leader whose log ends below the remote end offset would reuse
//! offsets, so it does not lead until its log is reset to that offset. A follower is reset when the
//! records it needs exist only in the bucket. No replica leads with a manifest pointer from before
//! a quorum recovery, because the bucket may hold more than that pointer covers.

use std::ops::Range;

use engine::log::Producers;
use engine::replication::replica::{Event, State, TruncationKind};
use engine::tier::{Manifest, ManifestPointer};
use engine::{LeaderEpoch, Now, Offset};
use storage::{RemoveJob, ResetState};

use super::Partition;

impl Partition {
    /// Whether this broker is the elected leader and a quorum recovery may have changed the manifest pointer.
    pub fn may_have_stale_manifest_pointer(&self) -> bool {
        self.remote_check.may_have_stale_manifest_pointer(&self.settings, &self.log)
    }

    /// Records that, in `epoch`, the bucket had no intact manifest that covers at least as much as
    /// the pointer. Waiting would not produce one.
    pub fn on_no_manifest_found(&mut self, epoch: LeaderEpoch) {
        if self.may_have_stale_manifest_pointer()
            && self.settings.partition_state.leader_epoch == epoch
        {
            self.remote_check.on_no_manifest_found(epoch);
            self.step(Event::RemoteChecked);
        }
    }

    /// Whether the log must be compared with remote storage before it leads or fetches.
    pub fn needs_remote_check(&self) -> bool {
        self.role.replica().needs_remote_check() && self.log.failure().is_none()
    }

    /// Claims the remote check for the caller. Returns `false` if none is needed or another task
    /// runs it.
    pub fn try_claim_remote_check(&mut self) -> bool {
        self.needs_remote_check() && self.remote_check.try_claim()
    }

    /// Whether the task that claimed the check must continue. If not, the claim is released.
    pub fn continue_remote_check(&mut self) -> bool {
        let is_needed = self.needs_remote_check();
        if !is_needed {
            self.remote_check.release();
        }
        is_needed
    }

    /// Plans a reset of the log to the end of remote storage, once the manifest is loaded. An
    /// elected replica that already has all remote records leads instead.
    pub fn plan_remote_reset(
        &mut self,
        tier: &ManifestPointer,
        manifest: &Manifest,
        producers: Producers,
    ) {
        let is_pointer_current =
            self.settings.tier.as_ref() == Some(tier) && !self.may_have_stale_manifest_pointer();
        if *self.role.replica().state() != State::ResettingToRemote
            || !self.needs_remote_check()
            || !is_pointer_current
        {
            return;
        }
        let (start, end) = (self.log.state().start(), self.log.state().end());
        let has_remote_range =
            end >= tier.end && manifest.agrees_with(self.log.epochs(), start, tier.end);
        if has_remote_range && self.fetcher_key().is_none() {
            // Advancing the high watermark lets later checks succeed without the bucket.
            self.commit(tier.end);
            return self.step(Event::RemoteChecked);
        }
        if self.fetcher_key().is_none() {
            // After a recovery, the elected log may have acknowledged records of another history.
            let differs_from =
                manifest.first_difference(self.log.epochs(), start, end.min(tier.end));
            let keep_from = differs_from.into_iter().chain(self.remote_check.keep_from()).min();
            self.remote_check.keep_on_reset(keep_from);
        }
        let epochs = manifest.epochs().clone();
        self.remote_check.plan_reset(ResetState {
            start: tier.start,
            end: tier.end,
            epochs,
            producers,
        });
        self.plan_truncation(tier.start, TruncationKind::ToRemoteEnd, false);
    }

    /// Makes the uploads of a replicated partition wait for local compaction, if `is_compacted`.
    pub fn compact_before_upload(&mut self, is_compacted: bool, now: Now) {
        let is_needed = is_compacted
            && self.settings.is_upload_enabled()
            && self.settings.partition_state.replicas.len() > 1;
        self.log.compact_before_copy(is_needed, now);
    }

    /// Returns, once per retention check, the offsets whose objects must be confirmed before their local copies go.
    pub fn take_unconfirmed(&mut self, now: Now) -> Option<Range<Offset>> {
        self.remote_check.take_confirmation().then(|| self.log.unconfirmed_range(now))?
    }

    /// Lets local retention delete the uploaded segments up to `end`.
    pub fn confirm_remote_copies(&mut self, end: Offset) {
        self.log.tiering_mut().set_confirmed_end(end);
    }

    /// Advances a leader's log start to the manifest pointer's, up to the high watermark. The
    /// returned job deletes the segments below it.
    pub fn follow_remote_start(&mut self) -> Option<RemoveJob> {
        if !self.is_leader() {
            return None;
        }
        let mut start = self.settings.tier?.start;
        if self.settings.is_clone() {
            // What the original has deleted stays on a clone's disks.
            start = start.min(self.log.local_start());
        }
        if start > self.log.state().start() { self.advance_start(start) } else { None }
    }

    /// Removes the uploaded segments that end at or below `to`. The job deletes their files.
    pub(crate) fn delete_uploaded(&mut self, to: Offset) -> Option<RemoveJob> {
        if !self.settings.is_reclaimable() {
            return None;
        }
        let removal = self.log.delete_uploaded(to)?;
        self.readers.wake_all();
        Some(removal)
    }

    pub(crate) fn skip_upload_lag(&mut self) {
        let end = self.log.state().end();
        self.log.tiering_mut().skip_upload_lag(end);
    }
}
