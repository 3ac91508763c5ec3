//! Plans how a broker frees disk space without losing records.
//!
//! The *capacity* is the storage limit, or all the space that logs can get on the volume if that is
//! less. Above 80% of it, the broker frees space down to 75%: first the remote read cache and the
//! files that only wait for `file.delete.delay.ms`, then the oldest local copies of uploaded
//! segments.
//!
//! Only closed segments are uploaded, and producers may be faster than the bucket. Further rules
//! therefore apply to the *buffer*, the part of the capacity that untiered data leaves:
//!
//! | Data | Share of the buffer | Action |
//! | --- | --- | --- |
//! | Active segments | 10% | The largest are rolled |
//! | Everything that is not uploaded | 40% | Closed segments are uploaded at once |
//! | The same | 65% | Writes wait if their partition has a closed segment to upload |
//! | Everything that can be freed | 90% | All writes wait |
//!
//! Deleted topics go last, shortly before writes would wait, and never below 90% of the capacity.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap};

use super::retain::SegmentInfo;
use crate::ids::Offset;

const PRESSURE_PERCENT: u64 = 80;
const TARGET_PERCENT: u64 = 75;
const ROLL_PERCENT: u64 = 10;
const URGENT_PERCENT: u64 = 40;
const THROTTLE_PERCENT: u64 = 65;
/// The share of the space that can be freed, deleted topics included, at which those are purged.
const PURGE_PERCENT: u64 = 80;
const PAUSE_PERCENT: u64 = 90;
/// No deleted topics are purged for a thousandth of the capacity.
const NEGLIGIBLE_DIVISOR: u64 = 1000;
/// The share of the buffer that may be written before the next plan.
const REPLAN_PERCENT: u64 = 3;
/// With a smaller share of the capacity as its buffer, a disk counts as full. Producers would
/// otherwise crawl on through ever smaller segments, instead of getting an error.
const BUFFER_MIN_PERCENT: u64 = 2;
/// The maximum number of rolls in one plan. Each creates files and needs a flush.
const ROLLS_MAX: usize = 64;

/// A broker's use of its disk, in bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DiskUsage {
    /// The size of all logs and stray directories.
    pub used: u64,
    /// The part of `used` whose deletion is already scheduled.
    pub deleting: u64,
    /// The part of `used` that belongs to deleted topics, and that only purging them frees.
    pub purgeable: u64,
    /// The size of the remote read cache, which is not part of `used`.
    pub cache: u64,
    /// `klamm.storage.limit.bytes`.
    pub limit: Option<u64>,
    /// The free space on the volume, if known.
    pub available: Option<u64>,
}

impl DiskUsage {
    /// Returns the size that the logs can reach, if known.
    pub fn capacity(&self) -> Option<u64> {
        let volume = self.available.map(|free| free.saturating_add(self.used + self.cache));
        volume.into_iter().chain(self.limit).min()
    }
}

/// The parts of a tiered log that can leave the disk, now or after an upload.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TieredLog {
    /// The segments that can be deleted now, from the first local one on.
    pub uploaded: Vec<SegmentInfo>,
    /// The size of the closed segments that wait for an upload.
    pub closed_bytes: u64,
    /// The size of the active segment.
    pub active_bytes: u64,
}

impl TieredLog {
    /// Returns the bytes that can be deleted now.
    pub fn uploaded_bytes(&self) -> u64 {
        self.uploaded.iter().map(|segment| segment.size).sum()
    }
}

/// What a broker does about its disk usage. Logs are identified by their index in the input.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ReclaimPlan {
    /// Whether to drop the cache, and to run the scheduled deletions at once.
    pub is_under_pressure: bool,
    /// The offset below which each log deletes its local segments.
    pub deletions: BTreeMap<usize, Offset>,
    /// How much to free by purging deleted topics.
    pub purge_bytes: u64,
    /// The logs that roll their active segment.
    pub rolls: Vec<usize>,
    /// Whether closed segments must be uploaded regardless of their topics' upload lag.
    pub is_upload_urgent: bool,
    /// The usage from which writes wait if their partition has a closed segment to upload.
    pub throttle_at: Option<u64>,
    /// The usage from which all writes wait.
    pub pause_at: Option<u64>,
    /// The usage at which a new plan is needed.
    pub replan_at: Option<u64>,
}

/// Plans the next actions. Unless `are_uploads_working`, no write waits for an upload.
pub fn plan(disk: &DiskUsage, logs: &[TieredLog], are_uploads_working: bool) -> ReclaimPlan {
    let Some(capacity) = disk.capacity() else { return ReclaimPlan::default() };
    let retained = disk.used.saturating_sub(disk.deleting);
    let uploaded: u64 = logs.iter().map(TieredLog::uploaded_bytes).sum();
    let backlog: u64 = logs.iter().map(|log| log.closed_bytes + log.active_bytes).sum();
    let buffer = capacity.saturating_sub(retained.saturating_sub(uploaded + backlog));
    let buffer_min = percent(capacity, BUFFER_MIN_PERCENT);
    let of_buffer = |share| percent(buffer.max(buffer_min), share);

    let pressure_at = percent(capacity, PRESSURE_PERCENT);
    let excess =
        if retained > pressure_at { retained - percent(capacity, TARGET_PERCENT) } else { 0 };
    // Writes wait only for space that is going to be freed.
    let reusable = if are_uploads_working { buffer } else { buffer.saturating_sub(backlog) };
    let may_throttle = are_uploads_working && reusable > buffer_min;
    let reusable = (reusable + disk.purgeable).min(capacity);
    let may_wait = reusable > buffer_min;
    let margin = percent(reusable, 100 - PURGE_PERCENT)
        .clamp(percent(capacity, 1), percent(capacity, 100 - PAUSE_PERCENT));
    let shortage = (retained.saturating_sub(uploaded) + 1).saturating_sub(capacity - margin);
    let throttle_at = match of_buffer(THROTTLE_PERCENT).checked_sub(backlog) {
        Some(remaining) => disk.used.saturating_add(remaining),
        None => 0,
    };
    ReclaimPlan {
        is_under_pressure: disk.used + disk.cache > pressure_at,
        deletions: oldest_uploaded(logs, excess),
        purge_bytes: shortage.min(disk.purgeable),
        rolls: largest_active(logs, of_buffer(ROLL_PERCENT)),
        is_upload_urgent: backlog > of_buffer(URGENT_PERCENT),
        throttle_at: may_throttle.then_some(throttle_at),
        pause_at: may_wait.then(|| capacity - percent(reusable, 100 - PAUSE_PERCENT)),
        replan_at: Some(disk.used.saturating_add(of_buffer(REPLAN_PERCENT))),
    }
}

/// Returns the size from which a deleted topic is worth its purge. The smaller ones together would free next to nothing.
pub fn purge_bytes_min(disk: &DiskUsage, mut sizes: Vec<u64>) -> u64 {
    let mut negligible = disk.capacity().unwrap_or(0) / NEGLIGIBLE_DIVISOR;
    sizes.sort_unstable();
    for size in sizes {
        match negligible.checked_sub(size) {
            Some(rest) => negligible = rest,
            None => return size,
        }
    }
    u64::MAX
}

/// Returns a share of `bytes`, rounded down.
pub(crate) fn percent(bytes: u64, share: u64) -> u64 {
    assert!(share <= 100, "a share is at most the whole");
    bytes / 100 * share + bytes % 100 * share / 100
}

/// Chooses the least recently written segments until they add up to `bytes`, without leaving a gap
/// in any log.
fn oldest_uploaded(logs: &[TieredLog], mut bytes: u64) -> BTreeMap<usize, Offset> {
    let entry = |log: usize, position: usize| {
        Some(Reverse((logs[log].uploaded.get(position)?.written_ms, log, position)))
    };
    let mut oldest: BinaryHeap<_> = (0..logs.len()).filter_map(|log| entry(log, 0)).collect();
    let mut deletions = BTreeMap::new();
    while bytes > 0
        && let Some(Reverse((_, log, position))) = oldest.pop()
    {
        let segment = &logs[log].uploaded[position];
        deletions.insert(log, segment.end);
        bytes = bytes.saturating_sub(segment.size);
        oldest.extend(entry(log, position + 1));
    }
    deletions
}

/// Chooses the largest active segments, until the others fit into `budget`.
fn largest_active(logs: &[TieredLog], budget: u64) -> Vec<usize> {
    let mut total: u64 = logs.iter().map(|log| log.active_bytes).sum();
    let mut largest: BinaryHeap<_> = logs.iter().map(|log| log.active_bytes).zip(0..).collect();
    let mut rolls = Vec::new();
    while total > budget
        && rolls.len() < ROLLS_MAX
        && let Some((bytes, log)) = largest.pop()
    {
        rolls.push(log);
        total -= bytes;
    }
    rolls
}

#[cfg(test)]
#[path = "reclaim_test.rs"]
mod tests;
