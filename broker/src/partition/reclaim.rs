//! The part of a replica's disk space that tiered storage can free.

use engine::log::reclaim::TieredLog;
use engine::metadata::is_internal;
use engine::{BrokerId, Offset};
use storage::RemoveJob;

use super::Partition;
use crate::ids::PartitionId;

/// The position of a replica whose segments can leave the disk.
#[derive(Clone, Copy)]
pub(crate) struct TieredReplica {
    pub(crate) id: PartitionId,
    pub(crate) leader: Option<BrokerId>,
    pub(crate) remote_end: Offset,
    /// The end of the oldest closed segment that waits for an upload.
    pub(crate) next_upload_end: Option<Offset>,
    pub(crate) end: Offset,
}

impl Partition {
    /// Whether uploaded segments may be deleted early. Once uploads are disabled, the bucket's copy
    /// may be deleted with the local one. Coordinators must be able to load without the bucket.
    fn is_reclaimable(&self) -> bool {
        self.is_upload_enabled() && !is_internal(&self.name().topic)
    }

    /// Describes the segments that can leave the disk, or returns `None` if none ever can.
    pub(crate) fn tiered_space(&self) -> Option<(TieredReplica, TieredLog)> {
        self.is_reclaimable().then(|| {
            let replica = TieredReplica {
                id: self.id(),
                leader: self.settings.partition_state.leader,
                remote_end: self.tier().map_or(0, |tier| tier.end),
                next_upload_end: self.log.uploads().next_upload_end(),
                end: self.log.state().end(),
            };
            (replica, self.log.uploads().tiered_space())
        })
    }

    /// Whether uploading a closed segment would let the broker free space.
    pub(crate) fn awaits_upload(&self) -> bool {
        self.is_reclaimable() && self.log.uploads().next_upload_end().is_some()
    }

    /// Removes the uploaded segments that end at or below `to`. The job deletes their files.
    pub(crate) fn delete_uploaded(&mut self, to: Offset) -> Option<RemoveJob> {
        if !self.is_reclaimable() {
            return None;
        }
        let removal = self.log.delete_uploaded(to)?;
        self.wake_all();
        Some(removal)
    }

    pub(crate) fn skip_upload_lag(&mut self) {
        let end = self.log.state().end();
        self.log.tiering_mut().skip_upload_lag(end);
    }

    /// Whether the log must roll before the records below `offset` can leave the disk.
    pub(crate) fn must_roll_below(&self, offset: Offset) -> bool {
        self.is_reclaimable() && self.log.segments().is_active_below(offset)
    }

    /// Whether local compaction needs more than `scratch_bytes`, and the log shrinks without it.
    pub(crate) fn should_skip_compaction(&self, scratch_bytes: u64) -> bool {
        self.is_reclaimable() && self.log.is_compaction_too_large(scratch_bytes)
    }
}
