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
use engine::log::compact::CompactionPlan;
use engine::replication::replica::{Event, State, TruncationKind};
use engine::tier::{Manifest, ManifestPointer, overdue_ms};
use engine::{LeaderEpoch, Now, Offset};
use storage::{CopyJob, RemoteCompaction, RemoveJob, ResetState};

use engine::metadata::is_epoch_skip;

use super::{Partition, Settings};

/// The progress of a comparison of the log with remote storage.
#[derive(Default)]
pub(super) struct RemoteCheck {
    /// Whether a task is running the check.
    has_task: bool,
    /// The leader epoch in which the bucket had no manifest that could replace an outdated pointer.
    searched_in_epoch: Option<LeaderEpoch>,
    /// The state that the log continues from, while a reset to the remote end is planned.
    pub(super) reset: Option<Box<ResetState>>,
    /// The offset from which that reset keeps the local records, because the bucket has lost some of them.
    pub(super) keep_from: Option<Offset>,
}

/// Segments that should be uploaded, and exist only on local disks.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct UploadBacklog {
    pub(crate) bytes: u64,
    pub(crate) segments: usize,
    /// When the first record of these segments was written.
    pub(crate) since_ms: Option<i64>,
    /// How long the oldest segment is past the upload deadline that its topic's settings imply.
    pub(crate) overdue_ms: i64,
}

impl UploadBacklog {
    pub(crate) fn add(&mut self, other: Self) {
        self.bytes += other.bytes;
        self.segments += other.segments;
        self.since_ms = self.since_ms.into_iter().chain(other.since_ms).min();
        self.overdue_ms = self.overdue_ms.max(other.overdue_ms);
    }
}

impl Partition {
    /// Whether a new leader may lack some of the remote data. `previous` holds the settings before
    /// the election.
    pub(super) fn may_lack_remote_data(&self, previous: Option<&Settings>) -> bool {
        let Settings { broker_id, partition_state, tier, .. } = &self.settings;
        let Some(tier) = tier else { return self.may_have_stale_manifest_pointer() };
        // A replica that was neither in sync nor eligible was elected uncleanly.
        let was_candidate = |it: &Settings| it.partition_state.relies_on(*broker_id);
        let is_unclean = previous.is_some_and(|previous| !was_candidate(previous));
        let may_differ = partition_state.isr == [*broker_id]
            && (is_unclean || !self.is_known_to_match_remote(tier));
        may_differ || self.log.state().end() < tier.end || self.may_have_stale_manifest_pointer()
    }

    /// Whether this broker is the elected leader and a quorum recovery may have lost an update to
    /// the manifest pointer, or its creation.
    pub(crate) fn may_have_stale_manifest_pointer(&self) -> bool {
        let Settings { broker_id, partition_state, tier, is_read_only, log, .. } = &self.settings;
        let is_elected = partition_state.leader == Some(*broker_id) && !is_read_only;
        let was_searched =
            self.remote_check.searched_in_epoch == Some(partition_state.leader_epoch);
        // Without a pointer, the log's latest epoch shows whether there has been a leader since the
        // recovery.
        let latest_log_epoch =
            || self.log.epochs().latest().map_or(LeaderEpoch(0), |latest| latest.epoch);
        let known_epoch =
            tier.map(|tier| tier.epoch).or_else(|| log.tiering.is_some().then(latest_log_epoch));
        is_elected
            && !was_searched
            && known_epoch.is_some_and(|it| is_epoch_skip(it, partition_state.leader_epoch))
    }

    /// Records that, in `epoch`, the bucket had no intact manifest that covers at least as much as
    /// the pointer. Waiting would not produce one.
    pub(crate) fn on_no_manifest_found(&mut self, epoch: LeaderEpoch) {
        if self.may_have_stale_manifest_pointer()
            && self.settings.partition_state.leader_epoch == epoch
        {
            self.remote_check.searched_in_epoch = Some(epoch);
            self.step(Event::RemoteChecked);
        }
    }

    /// Whether the local log is known to match the remote data where they overlap. ISR membership
    /// does not prove this: an uncleanly elected replica is in the ISR from then on, and may have
    /// restarted before it compared the two.
    ///
    /// The log matches if it has committed the whole remote range, or has records from the epoch of
    /// the last manifest commit or later. With only one of these tests, partitions would wait for
    /// the bucket unnecessarily: an epoch may have no records, and a crash loses the latest high
    /// watermark.
    fn is_known_to_match_remote(&self, tier: &ManifestPointer) -> bool {
        let latest = self.log.epochs().latest();
        self.log.state().high_watermark() >= tier.end
            || latest.is_some_and(|latest| latest.epoch >= tier.epoch)
    }

    /// Whether the log must be compared with remote storage before it leads or fetches.
    pub(crate) fn needs_remote_check(&self) -> bool {
        self.replica.needs_remote_check() && self.log.failure().is_none()
    }

    /// Claims the remote check for the caller. Returns `false` if none is needed or another task
    /// runs it.
    pub(crate) fn try_claim_remote_check(&mut self) -> bool {
        let claimed = self.needs_remote_check() && !self.remote_check.has_task;
        self.remote_check.has_task |= claimed;
        claimed
    }

    /// Whether the task that claimed the check must continue. If not, the claim is released.
    pub(crate) fn continue_remote_check(&mut self) -> bool {
        self.remote_check.has_task = self.needs_remote_check();
        self.remote_check.has_task
    }

    /// Returns the offsets that should be both on this disk and in the bucket.
    pub(crate) fn uploaded_local_offsets(&self) -> Range<Offset> {
        let Some(tier) = self.settings.tier else { return 0..0 };
        self.log.local_start().max(tier.start)..self.log.state().end().min(tier.end)
    }

    /// Makes the next reset set the local records from this offset on aside.
    pub(crate) fn keep_on_reset(&mut self, from: Option<Offset>) {
        self.remote_check.keep_from = from;
    }

    /// Plans a reset of the log to the end of remote storage, once the manifest is loaded. An
    /// elected replica that already has all remote records leads instead.
    pub(crate) fn plan_remote_reset(
        &mut self,
        tier: &ManifestPointer,
        manifest: &Manifest,
        producers: Producers,
    ) {
        let is_pointer_current =
            self.settings.tier.as_ref() == Some(tier) && !self.may_have_stale_manifest_pointer();
        if *self.replica.state() != State::ResettingToRemote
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
        let epochs = manifest.epochs().clone();
        self.remote_check.reset =
            Some(Box::new(ResetState { start: tier.start, end: tier.end, epochs, producers }));
        self.plan_truncation(tier.start, TruncationKind::ToRemoteEnd, false);
    }

    /// The manifest pointer in the metadata that was applied last.
    pub(crate) fn tier(&self) -> Option<ManifestPointer> {
        self.settings.tier
    }

    /// Whether remote storage has segments of this partition, or may get some.
    pub(crate) fn is_tiered(&self) -> bool {
        self.settings.tier.is_some() || self.settings.log.tiering.is_some()
    }

    /// Whether the leader uploads segments.
    pub(super) fn is_upload_enabled(&self) -> bool {
        self.settings.log.tiering.is_some_and(|tiering| tiering.copy_enabled)
            && !self.settings.is_read_only
    }

    /// Returns the data that has not been uploaded yet, or `None` unless this replica is a leader
    /// that uploads segments.
    pub(crate) fn upload_backlog(&self, now: Now) -> Option<UploadBacklog> {
        let (log, lag_max_ms) = (&self.log, self.settings.copy_lag_max_ms);
        (self.is_leader() && self.is_upload_enabled()).then(|| {
            let since_ms = log.uploads().oldest_local_only_ms();
            UploadBacklog {
                bytes: log.uploads().local_only_bytes(),
                segments: log.uploads().local_only_segment_count(),
                since_ms,
                overdue_ms: since_ms
                    .map_or(0, |ms| overdue_ms(ms, lag_max_ms, log.config(), now.wall_ms)),
            }
        })
    }

    /// Returns a time before which all records are in the bucket, if this replica has any to upload.
    pub(crate) fn uploaded_until_ms(&self) -> Option<i64> {
        self.log
            .uploads()
            .uploaded_until_ms()
            .filter(|_| self.is_leader() && self.is_upload_enabled())
    }

    /// Makes the uploads of a replicated partition wait for local compaction, if `is_compacted`.
    pub(crate) fn compact_before_upload(&mut self, is_compacted: bool, now: Now) {
        let is_needed = is_compacted
            && self.is_upload_enabled()
            && self.settings.partition_state.replicas.len() > 1;
        self.log.compact_before_copy(is_needed, now);
    }

    /// Whether the active segment has reached the maximum upload lag. Followers roll too, because they can delete only closed
    /// segments.
    pub(crate) fn is_upload_roll_due(&self, now: Now) -> bool {
        self.is_upload_enabled()
            && self.log.segments().is_roll_due(self.settings.copy_lag_max_ms, now)
    }

    /// Whether a segment is ready for upload.
    pub(crate) fn is_upload_due(&self, now: Now) -> bool {
        !self.settings.may_be_rewound && self.log.uploads().is_copy_due(now)
    }

    /// The jobs that read the next segments to upload.
    pub(crate) fn upload_jobs(&self, now: Now) -> impl Iterator<Item = CopyJob> {
        self.log.uploads().copy_jobs(now).take_while(|_| !self.settings.may_be_rewound)
    }

    /// The job that reads local records to replace a corrupt remote segment. `remote_cleaned` is the offset up to which remote
    /// storage is compacted.
    pub(crate) fn reupload_job(
        &self,
        offsets: Range<Offset>,
        remote_cleaned: Offset,
    ) -> Option<CopyJob> {
        // Do not upload records that remote compaction has already removed, because their
        // tombstones may be gone.
        let is_less_compacted =
            self.log.compaction().cleaned_offset().is_some_and(|it| it < remote_cleaned);
        if is_less_compacted && offsets.start < remote_cleaned {
            return None;
        }
        self.log.uploads().recopy_job(offsets)
    }

    /// The job that compacts remote segments.
    pub(crate) fn remote_compaction_job(
        &self,
        plan: CompactionPlan,
        now: Now,
        offset_map_bytes_max: usize,
    ) -> RemoteCompaction {
        self.log.start_remote_compaction(plan, now, offset_map_bytes_max)
    }

    /// Returns the offset below which remote segments may be deleted. With
    /// `remote.log.delete.on.disable`, a remote segment is kept as long as its local copy exists,
    /// because tiering may be enabled again.
    pub(crate) fn remote_start(&self) -> Offset {
        if self.settings.delete_remote_data {
            self.log.local_start()
        } else {
            self.log.state().start()
        }
    }

    pub(crate) fn segment_bases(&self) -> Vec<Offset> {
        self.log.segments().bases().collect()
    }

    /// Returns, once per retention check, the offsets whose objects must be confirmed before their local copies go.
    pub(crate) fn take_unconfirmed(&mut self, now: Now) -> Option<Range<Offset>> {
        std::mem::take(&mut self.is_confirmation_due).then(|| self.log.unconfirmed_range(now))?
    }

    /// Lets local retention delete the uploaded segments up to `end`.
    pub(crate) fn confirm_remote_copies(&mut self, end: Offset) {
        self.log.tiering_mut().set_confirmed_end(end);
    }

    /// The bytes that are not in remote storage.
    pub(crate) fn local_only_bytes(&self) -> u64 {
        self.log.uploads().local_only_bytes()
    }

    /// The offsets that are neither on local disk nor in the manifest.
    pub(crate) fn missing_offsets(&self) -> Option<Range<Offset>> {
        self.log.uploads().missing_range()
    }

    /// Advances a leader's log start to the manifest pointer's, up to the high watermark. The
    /// returned job deletes the segments below it.
    pub(crate) fn follow_remote_start(&mut self) -> Option<RemoveJob> {
        let start = self.settings.tier.filter(|_| self.is_leader())?.start;
        if start > self.log.state().start() { self.advance_start(start) } else { None }
    }

    /// Returns the leader epoch if this replica is the active leader.
    pub(crate) fn active_leader_epoch(&self) -> Option<LeaderEpoch> {
        self.is_leader().then_some(self.settings.partition_state.leader_epoch)
    }
}
