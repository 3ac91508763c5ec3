//! Adapts the size of a partition's fetches to what its workers finish within their locks.

use std::time::Duration;

/// After this many lock durations without an expiry, a larger fetch is tried. A worker that runs its
/// jobs in parallel takes as long for few as for many, so its times alone never call for more.
const PROBE_AFTER_LOCKS: u32 = 20;

/// The most records for one fetch.
#[derive(Clone, Copy, Debug)]
pub(super) struct FetchLimit {
    pub(super) records: i64,
    shrunk_at: Duration,
}

/// A fetch whose records were all accepted.
pub(super) struct FinishedFetch {
    pub(super) records: i64,
    pub(super) elapsed: Duration,
}

impl FetchLimit {
    pub(super) const NONE: Self = Self { records: i64::MAX, shrunk_at: Duration::ZERO };

    /// Follows a fetch whose lock has expired. A single job says nothing about sizes.
    pub(super) fn shrink(&mut self, fetched: i64, is_retry: bool, now: Duration) {
        let divisor = if is_retry { 4 } else { 2 };
        if fetched > 1 {
            self.records = self.records.min((fetched + divisor - 1) / divisor);
            self.shrunk_at = now;
        }
    }

    /// Follows a fetch that was finished in time.
    pub(super) fn grow(&mut self, fetch: &FinishedFetch, lock: Duration, now: Duration) {
        let added = if fetch.elapsed <= lock / 3 {
            fetch.records
        } else if fetch.elapsed < lock / 2 {
            (fetch.records + 1) / 2
        } else if now >= self.shrunk_at + lock * PROBE_AFTER_LOCKS {
            (fetch.records + 7) / 8
        } else {
            return;
        };
        self.records = self.records.max(fetch.records + added);
    }
}
