//! The disk space that logs use, and its limit.

use std::sync::atomic::{AtomicU64, Ordering};

/// The total size of all logs, and its limit (`klamm.storage.limit.bytes`).
#[derive(Default)]
pub(crate) struct StorageUse {
    used: AtomicU64,
    /// The size of stray directories, which belong to no log.
    stray_bytes: AtomicU64,
    /// The limit in bytes, or 0 for none.
    limit: AtomicU64,
}

impl StorageUse {
    /// Sets the limit. It can change at runtime, because a volume may be expanded.
    pub(crate) fn set_limit(&self, bytes: i64) {
        self.limit.store(u64::try_from(bytes).unwrap_or(0), Ordering::Relaxed);
    }

    pub(crate) fn add(&self, bytes: u64) {
        self.used.fetch_add(bytes, Ordering::Relaxed);
    }

    pub(crate) fn remove(&self, bytes: u64) {
        // Saturate at zero, in case some bytes are subtracted twice.
        let _ = self.used.fetch_update(Ordering::Relaxed, Ordering::Relaxed, |used| {
            Some(used.saturating_sub(bytes))
        });
    }

    /// Sets the total size of stray directories.
    pub(crate) fn set_stray_bytes(&self, bytes: u64) {
        self.stray_bytes.store(bytes, Ordering::Relaxed);
    }

    pub(crate) fn is_full(&self) -> bool {
        self.limit().is_some_and(|limit| self.used() >= limit)
    }

    /// Returns the limit in bytes, if there is one.
    pub(crate) fn limit(&self) -> Option<u64> {
        Some(self.limit.load(Ordering::Relaxed)).filter(|limit| *limit > 0)
    }

    pub(crate) fn used(&self) -> u64 {
        self.used.load(Ordering::Relaxed) + self.stray_bytes.load(Ordering::Relaxed)
    }
}
