//! What a log knows about its remote data.
//!
//! ```text
//! log start       local start           remote end          log end
//!     │ remote only    │ remote and local    │ local only      │
//! ```

use std::time::Duration;

use engine::log::LogConfig;
use engine::log::retain::RemoteRange;
use engine::tier::ManifestPointer;
use engine::{Now, Offset};

use crate::partition_log::SegmentList;

/// The offsets that tiered storage gives a log.
///
/// The remote end offset comes only from a committed manifest, never from an upload that may still fail. So every
/// record below it is committed and in remote storage, and may leave the local disk.
pub struct Tiering {
    remote_end: Offset,
    /// The offset up to which remote storage is compacted ([`ManifestPointer::cleaned_offset`]).
    remote_cleaned_offset: Offset,
    /// The offset below which local retention may delete uploaded segments.
    confirmed_end: Offset,
    /// Offsets below this one are uploaded regardless of the topic's upload lag.
    urgent_upload_end: Offset,
    /// See [`crate::PartitionLog::compact_before_copy`].
    compact_before_copy_to: Option<Offset>,
    /// The end and the latest timestamp of the segments that were deleted from this disk.
    deleted_range: Option<RemoteRange>,
    tombstone_bound: TombstoneBound,
}

/// The offset below which local compaction may drop tombstones, because remote storage no longer
/// has the values that they delete.
///
/// The bound trails remote compaction by `delete.retention.ms`. A consumer that read a value just
/// before its removal then has as long to reach the tombstone as on any other log.
#[derive(Default)]
struct TombstoneBound {
    offset: Offset,
    /// The next bound, and the monotonic time at which it takes effect.
    pending: Option<(Offset, Duration)>,
}

impl TombstoneBound {
    /// Records that remote storage is compacted up to `remote_cleaned`, and returns the current
    /// bound.
    fn update(&mut self, remote_cleaned: Offset, delay: Duration, now: Now) -> Offset {
        if remote_cleaned > self.offset && self.pending.is_none() {
            self.pending = Some((remote_cleaned, now.after(delay)));
        }
        if let Some((offset, _)) =
            self.pending.take_if(|(_, effective_at)| now.tick >= *effective_at)
        {
            self.offset = offset;
        }
        // The offset can go back after a quorum recovery.
        self.offset = self.offset.min(remote_cleaned);
        self.offset
    }
}

impl Tiering {
    pub(crate) fn new() -> Self {
        Self {
            remote_end: 0,
            remote_cleaned_offset: 0,
            confirmed_end: Offset::MAX,
            urgent_upload_end: 0,
            compact_before_copy_to: None,
            deleted_range: None,
            tombstone_bound: TombstoneBound::default(),
        }
    }

    /// Applies the quorum's record of the remote data, which makes that range subject to local
    /// retention. If a quorum recovery has moved the remote end offset back or cleared it, the
    /// forgotten range is uploaded again.
    pub fn set_remote_state(&mut self, tier: Option<&ManifestPointer>) {
        (self.remote_end, self.remote_cleaned_offset) =
            tier.map_or((0, 0), |tier| (tier.end, tier.cleaned_offset));
    }

    /// Records that the log continues at the end of a committed manifest, which the metadata may not show yet.
    pub(crate) fn on_reset_to_remote_end(&mut self, end: Offset) {
        self.remote_end = self.remote_end.max(end);
    }

    /// Returns the offset below which the log is in remote storage.
    pub(crate) fn remote_end(&self) -> Offset {
        self.remote_end
    }

    /// Whether tiering is enabled or a part of the log is in remote storage.
    pub(crate) fn is_tiered(&self, config: &LogConfig, log_start: Offset) -> bool {
        config.tiering.is_some() || log_start < self.remote_end
    }

    /// Makes local retention keep the uploaded segments that end after `end`. By default, it keeps none.
    pub fn set_confirmed_end(&mut self, end: Offset) {
        self.confirmed_end = end;
    }

    pub(crate) fn confirmed_end(&self) -> Offset {
        self.confirmed_end
    }

    /// Makes the records below `end` due for upload as soon as their segments are closed.
    pub fn skip_upload_lag(&mut self, end: Offset) {
        self.urgent_upload_end = end;
    }

    pub(crate) fn is_upload_urgent(&self, offset: Offset) -> bool {
        offset < self.urgent_upload_end
    }

    /// Returns the offset from which local compaction must retain tombstones. Remote storage may
    /// have the values that they delete, may be about to receive them, or had them recently.
    pub(crate) fn keep_tombstones_from(
        &mut self,
        config: &LogConfig,
        log_start: Offset,
        now: Now,
    ) -> Offset {
        if !self.is_tiered(config, log_start) {
            return Offset::MAX;
        }
        let delay = Duration::from_millis(config.tombstone_retention_ms.unsigned_abs());
        self.tombstone_bound.update(self.remote_cleaned_offset, delay, now)
    }

    /// Makes uploads wait for the compaction of the segments that are old enough to have lost a tombstone on another
    /// replica. Later calls do not extend that range.
    pub(crate) fn require_compaction(
        &mut self,
        segments: &SegmentList,
        config: &LogConfig,
        now: Now,
    ) {
        self.compact_before_copy_to.get_or_insert_with(|| {
            let age_ms = config.tombstone_retention_ms.saturating_add(config.compaction_lag_min_ms);
            let newest_old = segments.all().iter().rfind(|it| {
                let oldest_ms = it.summary().oldest_ms.min(it.created_ms);
                it.size > 0 && now.wall_ms.saturating_sub(oldest_ms) >= age_ms
            });
            newest_old.map_or(0, |it| it.end)
        });
    }

    pub(crate) fn require_no_compaction(&mut self) {
        self.compact_before_copy_to = None;
    }

    /// Returns the offset up to which the log must be compacted before the next upload.
    pub(crate) fn required_compaction(
        &self,
        segments: &SegmentList,
        cleaned_offset: Option<Offset>,
        log_end: Offset,
    ) -> Option<Offset> {
        let target = self.compact_before_copy_to?.min(log_end);
        // Within one segment, a value and its tombstone are uploaded together.
        let next = segments.all().iter().find(|segment| segment.end > self.remote_end)?;
        (next.end < target && cleaned_offset? < target).then_some(target)
    }

    /// Returns the remote end offset, and an upper bound on the timestamps of the records that are only in remote
    /// storage.
    pub(crate) fn remote_range(
        &self,
        segments: &SegmentList,
        config: &LogConfig,
        log_start: Offset,
    ) -> RemoteRange {
        let first = segments.all().front().filter(|it| it.base > log_start);
        let newest_ms = first.map_or(i64::MIN, |first| match self.deleted_range {
            Some(deleted) if deleted.end == first.base => deleted.newest_ms,
            // After a restart or a reset, the deleted records' timestamps are unknown. They were accepted
            // before this segment's records, so those give an upper bound. An empty segment gives none.
            _ if first.size == 0 => i64::MAX,
            _ => first.last_modified_ms.saturating_add(config.timestamp_after_max_ms),
        });
        RemoteRange { end: self.remote_end, newest_ms }
    }

    /// Remembers the timestamps of the oldest `count` segments, which are about to leave the disk.
    pub(crate) fn before_local_deletion(
        &mut self,
        segments: &SegmentList,
        count: usize,
        config: &LogConfig,
        log_start: Offset,
    ) {
        let remote_only = segments.all().range(..count).filter(|it| it.end > log_start);
        let timestamps = remote_only.map(|segment| segment.summary().newest_ms);
        let newest_ms =
            timestamps.fold(self.remote_range(segments, config, log_start).newest_ms, i64::max);
        self.deleted_range =
            segments.all().get(count).map(|next| RemoteRange { end: next.base, newest_ms });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tombstone_bound_trails_remote_compaction_and_follows_it_back_at_once() {
        let mut bound = TombstoneBound::default();
        let mut update = |remote_cleaned, seconds| {
            let now = Now { wall_ms: 0, tick: Duration::from_secs(seconds) };
            bound.update(remote_cleaned, Duration::from_secs(10), now)
        };
        assert_eq!([update(50, 0), update(80, 9), update(80, 10)], [0, 0, 50]);
        assert_eq!([update(80, 11), update(80, 20), update(80, 21)], [50, 50, 80]);
        assert_eq!(update(30, 22), 30);
    }
}
