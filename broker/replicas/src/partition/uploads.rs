//! What a replica has to upload, and the part of its disk space that tiered storage can free.

use std::ops::Range;

use broker_base::ids::PartitionId;
use engine::log::reclaim::TieredLog;
use engine::tier::overdue_ms;
use engine::{BrokerId, Now, Offset};
use storage::{CopyJob, PartitionLog};

use super::{Partition, Settings};

/// Segments that should be uploaded, and exist only on local disks.
#[derive(Clone, Copy, Debug, Default)]
pub struct UploadBacklog {
    pub bytes: u64,
    pub segments: usize,
    /// When the first record of these segments was written.
    pub since_ms: Option<i64>,
    /// How long the oldest segment is past the upload deadline that its topic's settings imply.
    pub overdue_ms: i64,
}

impl UploadBacklog {
    pub fn add(&mut self, other: Self) {
        self.bytes += other.bytes;
        self.segments += other.segments;
        self.since_ms = self.since_ms.into_iter().chain(other.since_ms).min();
        self.overdue_ms = self.overdue_ms.max(other.overdue_ms);
    }
}

/// The position of a replica whose segments can leave the disk.
#[derive(Clone, Copy)]
pub struct TieredReplica {
    pub id: PartitionId,
    pub leader: Option<BrokerId>,
    pub remote_end: Offset,
    /// The end of the oldest closed segment that waits for an upload.
    pub next_upload_end: Option<Offset>,
    pub end: Offset,
}

/// A read-only view of a replica that applies its topic's settings to the uploads that its log plans.
#[derive(Clone, Copy)]
pub struct ReplicaUploads<'a> {
    id: PartitionId,
    log: &'a PartitionLog,
    settings: &'a Settings,
    is_leader: bool,
}

impl Partition {
    pub fn uploads(&self) -> ReplicaUploads<'_> {
        let Self { id, log, settings, .. } = self;
        ReplicaUploads { id: *id, log, settings, is_leader: self.is_leader() }
    }
}

impl ReplicaUploads<'_> {
    /// Returns the data that has not been uploaded yet, or `None` unless this replica is a leader
    /// that uploads segments.
    pub fn upload_backlog(&self, now: Now) -> Option<UploadBacklog> {
        let (log, lag_max_ms) = (self.log, self.settings.copy_lag_max_ms);
        (self.is_leader && self.settings.is_upload_enabled()).then(|| {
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
    pub fn uploaded_until_ms(&self) -> Option<i64> {
        let uploads = self.is_leader && self.settings.is_upload_enabled();
        if uploads { self.log.uploads().uploaded_until_ms() } else { None }
    }

    /// Whether the active segment has reached the maximum upload lag. Followers roll too, because they can delete only closed
    /// segments.
    pub fn is_upload_roll_due(&self, now: Now) -> bool {
        self.settings.is_upload_enabled()
            && self.log.segments().is_roll_due(self.settings.copy_lag_max_ms, now)
    }

    /// Whether a segment is ready for upload.
    pub fn is_upload_due(&self, now: Now) -> bool {
        !self.settings.may_be_rewound && self.log.uploads().is_copy_due(now)
    }

    /// The jobs that read the next segments to upload.
    pub fn upload_jobs(self, now: Now) -> impl Iterator<Item = CopyJob> {
        self.log.uploads().copy_jobs(now).take_while(move |_| !self.settings.may_be_rewound)
    }

    /// The job that reads local records to replace a corrupt remote segment. `remote_cleaned` is the offset up to which remote
    /// storage is compacted.
    pub fn reupload_job(&self, offsets: Range<Offset>, remote_cleaned: Offset) -> Option<CopyJob> {
        // Do not upload records that remote compaction has already removed, because their
        // tombstones may be gone.
        let is_less_compacted =
            self.log.compaction().cleaned_offset().is_some_and(|it| it < remote_cleaned);
        if is_less_compacted && offsets.start < remote_cleaned {
            return None;
        }
        self.log.uploads().recopy_job(offsets)
    }

    /// Returns the offset below which remote segments may be deleted. With
    /// `remote.log.delete.on.disable`, a remote segment is kept as long as its local copy exists,
    /// because tiering may be enabled again.
    pub fn remote_start(&self) -> Offset {
        if self.settings.delete_remote_data {
            self.log.local_start()
        } else {
            self.log.state().start()
        }
    }

    /// Returns the offsets that should be both on this disk and in the bucket.
    pub fn uploaded_local_offsets(&self) -> Range<Offset> {
        let Some(tier) = self.settings.tier else { return 0..0 };
        self.log.local_start().max(tier.start)..self.log.state().end().min(tier.end)
    }

    /// Describes the segments that can leave the disk, or returns `None` if none ever can.
    pub(crate) fn tiered_space(&self) -> Option<(TieredReplica, TieredLog)> {
        self.settings.is_reclaimable().then(|| {
            let replica = TieredReplica {
                id: self.id,
                leader: self.settings.partition_state.leader,
                remote_end: self.settings.tier.map_or(0, |tier| tier.end),
                next_upload_end: self.log.uploads().next_upload_end(),
                end: self.log.state().end(),
            };
            (replica, self.log.uploads().tiered_space())
        })
    }

    /// Whether uploading a closed segment would let the broker free space.
    pub(crate) fn awaits_upload(&self) -> bool {
        self.settings.is_reclaimable() && self.log.uploads().next_upload_end().is_some()
    }

    /// Whether the log must roll before the records below `offset` can leave the disk.
    pub(crate) fn must_roll_below(&self, offset: Offset) -> bool {
        self.settings.is_reclaimable() && self.log.segments().is_active_below(offset)
    }

    /// Whether local compaction needs more than `scratch_bytes`, and the log shrinks without it.
    pub(crate) fn should_skip_compaction(&self, scratch_bytes: u64) -> bool {
        self.settings.is_reclaimable() && self.log.is_compaction_too_large(scratch_bytes)
    }
}
