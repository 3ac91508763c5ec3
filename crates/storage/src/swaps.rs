//! Whether a log's files are still those that somebody was told of.
//!
//! Compaction and cuts put other files at names where reads look for what they were told of. What such a read finds is
//! whole and was written, but where it lies says nothing any more: damage may be seen where there is none, and records
//! passed over that are there.

use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, PoisonError, RwLock, RwLockReadGuard};

use crate::error::ReadError;

/// Counts how often a log's files took the place of others: odd while they do, until the log's owner knows of it.
#[derive(Clone, Default)]
pub(crate) struct SwapCounter(Arc<Counters>);

#[derive(Default)]
struct Counters {
    sequence: AtomicU64,
    /// Truncation changes a file in place, so it also affects readers that hold the file open.
    truncations: RwLock<u64>,
}

impl SwapCounter {
    /// From here on a name may stand for another file.
    pub(crate) fn begin(&self) {
        self.0.sequence.fetch_or(1, Ordering::AcqRel);
    }

    /// The owner knows which files there are. Nobody else begins or ends a swap meanwhile.
    pub(crate) fn end(&self) {
        let sequence = self.0.sequence.load(Ordering::Acquire);
        self.0.sequence.store((sequence | 1) + 1, Ordering::Release);
    }

    /// What a read that is made now goes by.
    pub(crate) fn snapshot(&self) -> SwapSnapshot {
        SwapSnapshot {
            sequence: self.0.sequence.load(Ordering::Acquire),
            truncations: *self.truncations(),
            counter: self.clone(),
        }
    }

    /// Invalidates the pending zero-copy sends. Must precede a truncation.
    pub(crate) fn begin_truncation(&self) {
        *self.0.truncations.write().unwrap_or_else(PoisonError::into_inner) += 1;
    }

    fn truncations(&self) -> RwLockReadGuard<'_, u64> {
        self.0.truncations.read().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The count when a read was made.
#[derive(Clone)]
pub(crate) struct SwapSnapshot {
    sequence: u64,
    truncations: u64,
    counter: SwapCounter,
}

impl SwapSnapshot {
    /// Delays truncation until the guard is dropped; `None` if the log was truncated since the read was made.
    pub(crate) fn block_truncation(&self) -> Option<RwLockReadGuard<'_, u64>> {
        Some(self.counter.truncations()).filter(|count| **count == self.truncations)
    }

    /// # Errors
    /// When a file that was opened by its name until now may be another one than was meant.
    pub(crate) fn check(&self, path: &Path) -> Result<(), ReadError> {
        let is_unchanged = self.sequence.is_multiple_of(2)
            && self.counter.0.sequence.load(Ordering::Acquire) == self.sequence;
        if is_unchanged { Ok(()) } else { Err(ReadError::SegmentChanged(path.to_owned())) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn snapshot_is_invalid_if_taken_before_or_during_a_swap() {
        let counter = SwapCounter::default();
        let is_valid = |snapshot: &SwapSnapshot| snapshot.check(Path::new("0.log")).is_ok();
        let before = counter.snapshot();
        assert!(is_valid(&before));
        counter.begin();
        let during = counter.snapshot();
        assert!(!is_valid(&before) && !is_valid(&during));
        counter.end();
        assert!(!is_valid(&before) && !is_valid(&during) && is_valid(&counter.snapshot()));
    }
}
