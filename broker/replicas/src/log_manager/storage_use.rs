//! The disk space that logs use, its limit, and the levels at which writes wait for space to be
//! freed. `tier/disk/reclaim.rs` sets those levels.

use std::sync::atomic::{AtomicU64, Ordering};

use broker_base::metrics::{Counter, LastMinute};
use engine::log::reclaim::{DiskUsage, ReclaimPlan};
use tokio::sync::Notify;

/// An optional number of bytes that threads share.
struct SharedBytes(AtomicU64);

impl Default for SharedBytes {
    fn default() -> Self {
        Self(AtomicU64::new(u64::MAX))
    }
}

impl SharedBytes {
    fn get(&self) -> Option<u64> {
        Some(self.0.load(Ordering::Relaxed)).filter(|bytes| *bytes < u64::MAX)
    }

    fn set(&self, bytes: Option<u64>) {
        self.0.store(bytes.unwrap_or(u64::MAX), Ordering::Relaxed);
    }

    fn is_reached(&self, used: u64) -> bool {
        self.get().is_some_and(|level| used >= level)
    }
}

/// The total size of all logs, and its limit (`klamm.storage.limit.bytes`).
#[derive(Default)]
pub struct StorageUse {
    used: AtomicU64,
    /// The part of `used` whose deletion is scheduled.
    deleting: AtomicU64,
    /// The size of stray directories, which belong to no log.
    stray_bytes: AtomicU64,
    limit: SharedBytes,
    /// The free space on the volume at the last plan.
    available: SharedBytes,
    /// The size of the uploaded segments that could be deleted at the last plan.
    uploaded: AtomicU64,
    /// The bytes that have left the admission queues since the last plan. `used` counts them only
    /// once they are written, and all waiting writes would be released before that.
    admitted: AtomicU64,
    throttle_at: SharedBytes,
    pause_at: SharedBytes,
    replan_at: SharedBytes,
    /// Notified when a new plan is needed.
    pub plan_due: Notify,
    /// Notified after each plan.
    pub(crate) planned: Notify,
    /// Notified when scheduled deletions must skip their delay.
    pub deletions_due: Notify,
    pub reclaimed_cache_bytes: Counter,
    pub reclaimed_segment_bytes: Counter,
    /// The number of batches that have waited for space.
    pub delayed_batches: Counter,
    /// When batches have waited for space.
    pub delayed: LastMinute,
}

/// Counts bytes as scheduled for deletion until it is dropped.
pub(crate) struct ScheduledDeletion<'a> {
    storage: &'a StorageUse,
    bytes: u64,
}

impl Drop for ScheduledDeletion<'_> {
    fn drop(&mut self) {
        self.storage.deleting.fetch_sub(self.bytes, Ordering::Relaxed);
    }
}

impl StorageUse {
    /// Sets the limit, or none for 0. It can change at runtime, because a volume may be expanded.
    pub(crate) fn set_limit(&self, bytes: i64) {
        let limit = u64::try_from(bytes).ok().filter(|bytes| *bytes > 0);
        if limit != self.limit() {
            // No write is rejected until a plan has shown that nothing can be freed.
            self.pause_at.set(limit);
            self.limit.set(limit);
            self.plan_due.notify_one();
        }
    }

    pub fn add(&self, bytes: u64) {
        self.used.fetch_add(bytes, Ordering::Relaxed);
        if self.replan_at.is_reached(self.used()) {
            self.plan_due.notify_one();
        }
    }

    pub fn remove(&self, bytes: u64) {
        // Saturate at zero, in case some bytes are subtracted twice.
        let _ = self.used.try_update(Ordering::Relaxed, Ordering::Relaxed, |used| {
            Some(used.saturating_sub(bytes))
        });
    }

    pub(crate) fn schedule_deletion(&self, bytes: u64) -> ScheduledDeletion<'_> {
        self.deleting.fetch_add(bytes, Ordering::Relaxed);
        ScheduledDeletion { storage: self, bytes }
    }

    /// Sets the total size of stray directories.
    pub(crate) fn set_stray_bytes(&self, bytes: u64) {
        self.stray_bytes.store(bytes, Ordering::Relaxed);
    }

    pub fn stray_bytes(&self) -> u64 {
        self.stray_bytes.load(Ordering::Relaxed)
    }

    pub fn is_full(&self) -> bool {
        self.limit.is_reached(self.used())
    }

    /// Returns the limit in bytes, if there is one.
    pub fn limit(&self) -> Option<u64> {
        self.limit.get()
    }

    pub fn used(&self) -> u64 {
        self.used.load(Ordering::Relaxed) + self.stray_bytes()
    }

    /// Returns the current usage, apart from the cache, on a volume with this much free space.
    pub fn usage(&self, available: Option<u64>) -> DiskUsage {
        let deleting = self.deleting.load(Ordering::Relaxed);
        DiskUsage {
            used: self.used(),
            deleting,
            cache: 0,
            purgeable: 0,
            limit: self.limit(),
            available,
        }
    }

    /// Returns the part of [`Self::used`] that the broker frees when it needs the space.
    pub fn reclaimable(&self) -> u64 {
        let bytes = self.uploaded.load(Ordering::Relaxed) + self.deleting.load(Ordering::Relaxed);
        bytes.min(self.used())
    }

    /// Returns the size that a temporary file of a compaction may have.
    pub fn scratch_bytes(&self) -> u64 {
        self.available.get().map_or(u64::MAX, |available| available / 4)
    }

    /// Publishes the levels of a plan, and the size of the uploaded segments that it leaves.
    pub fn set_plan(&self, disk: &DiskUsage, plan: &ReclaimPlan, uploaded: u64) {
        self.available.set(disk.available);
        self.uploaded.store(uploaded, Ordering::Relaxed);
        self.admitted.store(0, Ordering::Relaxed);
        self.throttle_at.set(plan.throttle_at);
        self.pause_at.set(plan.pause_at);
        self.replan_at.set(plan.replan_at);
        self.planned.notify_waiters();
    }

    pub(crate) fn record_admitted(&self, bytes: u64) {
        self.admitted.fetch_add(bytes, Ordering::Relaxed);
    }

    fn expected(&self) -> u64 {
        self.used() + self.admitted.load(Ordering::Relaxed)
    }

    /// Whether writes wait if their partition has a closed segment to upload.
    pub fn is_throttled(&self) -> bool {
        self.throttle_at.is_reached(self.expected())
    }

    /// Whether all writes wait.
    pub fn is_paused(&self) -> bool {
        self.pause_at.is_reached(self.expected())
    }

    /// Returns the usage from which producers' writes wait or are rejected.
    pub(crate) fn producer_limit(&self) -> Option<u64> {
        self.pause_at.get().or(self.limit())
    }
}
