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
pub(crate) struct Swaps(Arc<Counts>);

#[derive(Default)]
struct Counts {
    swaps: AtomicU64,
    /// Truncation changes a file in place, so it also affects readers that hold the file open.
    truncations: RwLock<u64>,
}

impl Swaps {
    /// From here on a name may stand for another file.
    pub(crate) fn begin(&self) {
        self.0.swaps.fetch_or(1, Ordering::AcqRel);
    }

    /// The owner knows which files there are. Nobody else begins or ends a swap meanwhile.
    pub(crate) fn end(&self) {
        let count = self.0.swaps.load(Ordering::Acquire);
        self.0.swaps.store((count | 1) + 1, Ordering::Release);
    }

    /// What a read that is made now goes by.
    pub(crate) fn look(&self) -> Look {
        Look {
            seen: self.0.swaps.load(Ordering::Acquire),
            truncations: *self.truncations(),
            swaps: self.clone(),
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
pub(crate) struct Look {
    seen: u64,
    truncations: u64,
    swaps: Swaps,
}

impl Look {
    /// Delays truncation until the guard is dropped; `None` if the log was truncated since the read was made.
    pub(crate) fn block_truncation(&self) -> Option<RwLockReadGuard<'_, u64>> {
        Some(self.swaps.truncations()).filter(|count| **count == self.truncations)
    }

    /// # Errors
    /// When a file that was opened by its name until now may be another one than was meant.
    pub(crate) fn check(&self, path: &Path) -> Result<(), ReadError> {
        let is_same =
            self.seen.is_multiple_of(2) && self.swaps.0.swaps.load(Ordering::Acquire) == self.seen;
        if is_same { Ok(()) } else { Err(ReadError::Gone(path.to_owned())) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_look_holds_until_files_are_swapped_and_again_once_the_owner_knows() {
        let swaps = Swaps::default();
        let holds = |look: &Look| look.check(Path::new("0.log")).is_ok();
        let before = swaps.look();
        assert!(holds(&before));
        swaps.begin();
        let meanwhile = swaps.look();
        assert!(!holds(&before) && !holds(&meanwhile));
        swaps.end();
        assert!(!holds(&before) && !holds(&meanwhile) && holds(&swaps.look()));
    }
}
