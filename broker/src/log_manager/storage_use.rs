//! The disk space that logs use, and its limit.

use std::sync::atomic::{AtomicU64, Ordering};

/// Bytes that all logs take, against `klamm.storage.limit.bytes`.
#[derive(Default)]
pub(crate) struct StorageUse {
    used: AtomicU64,
    /// What was set aside, and is of no log any more.
    stray_bytes: AtomicU64,
    /// 0 is none.
    limit: AtomicU64,
}

impl StorageUse {
    /// The limit that holds from now on: a volume may grow under a broker.
    pub(crate) fn set_limit(&self, bytes: i64) {
        self.limit.store(u64::try_from(bytes).unwrap_or(0), Ordering::Relaxed);
    }

    pub(crate) fn add(&self, bytes: u64) {
        self.used.fetch_add(bytes, Ordering::Relaxed);
    }

    pub(crate) fn remove(&self, bytes: u64) {
        // Never below zero, whatever was counted twice.
        let _ = self.used.fetch_update(Ordering::Relaxed, Ordering::Relaxed, |used| {
            Some(used.saturating_sub(bytes))
        });
    }

    /// So many bytes are in folders that were set aside.
    pub(crate) fn set_stray_bytes(&self, bytes: u64) {
        self.stray_bytes.store(bytes, Ordering::Relaxed);
    }

    pub(crate) fn is_full(&self) -> bool {
        self.limit().is_some_and(|limit| self.used() >= limit)
    }

    /// How much they may take, if there is a limit.
    pub(crate) fn limit(&self) -> Option<u64> {
        Some(self.limit.load(Ordering::Relaxed)).filter(|limit| *limit > 0)
    }

    pub(crate) fn used(&self) -> u64 {
        self.used.load(Ordering::Relaxed) + self.stray_bytes.load(Ordering::Relaxed)
    }
}
