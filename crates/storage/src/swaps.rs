//! Detects reads that race with the replacement of a log's files.
//!
//! Compaction and truncation put different files at the paths that a pending read will open. The
//! read would then apply stale positions to valid data, and could report false corruption or skip
//! records. A file that is gone although the log has neither replaced nor removed any is damage.

use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, PoisonError, RwLock, RwLockReadGuard, Weak};

use crate::error::ReadError;

/// A sequence counter for file swaps, as in a seqlock. It is odd from the start of a swap until the
/// log's owner has applied the result.
#[derive(Clone, Default)]
pub(crate) struct SwapCounter(Arc<Counters>);

#[derive(Default)]
struct Counters {
    sequence: AtomicU64,
    /// Truncation changes a file in place, so it also affects readers that hold the file open.
    truncations: RwLock<u64>,
}

impl SwapCounter {
    /// Starts a swap. From this point, a path may refer to a different file.
    pub(crate) fn begin(&self) {
        self.0.sequence.fetch_or(1, Ordering::AcqRel);
    }

    /// Ends a swap, once the log's owner has updated its segment list. No other thread may begin or
    /// end a swap concurrently.
    pub(crate) fn end(&self) {
        let sequence = self.0.sequence.load(Ordering::Acquire);
        self.0.sequence.store((sequence | 1) + 1, Ordering::Release);
    }

    /// Captures the counters for a new read.
    pub(crate) fn snapshot(&self) -> SwapSnapshot {
        SwapSnapshot {
            sequence: self.0.sequence.load(Ordering::Acquire),
            truncations: *self.truncations(),
            counter: self.clone(),
            retained: Weak::new(),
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

/// Lives until a log removes a segment or is closed. Both precede the removal of the files.
#[derive(Clone, Default)]
pub(crate) struct Retained(Arc<()>);

/// The counters at the time a read was planned.
#[derive(Clone)]
pub(crate) struct SwapSnapshot {
    sequence: u64,
    truncations: u64,
    counter: SwapCounter,
    retained: Weak<()>,
}

impl SwapSnapshot {
    /// Expects the files of the read to exist while `retained` does.
    pub(crate) fn with_retained(self, retained: &Retained) -> Self {
        Self { retained: Arc::downgrade(&retained.0), ..self }
    }

    /// Returns the error to report for a failed read. A change that the log has not made will not end with a retry.
    pub(crate) fn classify(&self, error: ReadError) -> ReadError {
        match error {
            ReadError::SegmentChanged(path)
                if self.check(&path).is_ok() && self.retained.upgrade().is_some() =>
            {
                ReadError::Missing(path)
            }
            error => error,
        }
    }

    /// Delays truncation until the guard is dropped. Returns `None` if the log was truncated since
    /// the snapshot.
    pub(crate) fn block_truncation(&self) -> Option<RwLockReadGuard<'_, u64>> {
        Some(self.counter.truncations()).filter(|count| **count == self.truncations)
    }

    /// Checks that no swap has overlapped with the read.
    ///
    /// # Errors
    /// Fails if a file opened by path since the snapshot may not be the intended one.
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
