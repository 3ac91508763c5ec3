//! Sizes a worker's fetches, so that it finishes them within their locks.
//!
//! The size starts at one record, grows while the worker keeps up, and starts anew after a crash or a pause.

use std::time::Duration;

/// A fetch should take this fraction of the lock duration. A Java worker holds one from each of several brokers.
const LOCK_FRACTION: u32 = 3;
/// The first jobs may be quicker than the rest, so a fetch is at most this many times as large as the last.
const GROWTH_MAX: i64 = 4;
/// After this long without jobs, the pace of the earlier ones says little about the next.
const IDLE_MAX: Duration = Duration::from_secs(5);

/// The most records for one fetch of a share session.
#[derive(Clone, Copy, Debug)]
pub struct FetchSize {
    records: i64,
    /// When the size was last set to one.
    started_at: Duration,
    /// When the worker got the records that it is working on, or renewed their locks.
    working_since: Option<Duration>,
    /// How many of them it has acknowledged.
    finished: i64,
}

impl FetchSize {
    /// The size for a new worker.
    pub fn new(now: Duration) -> Self {
        Self { records: 1, started_at: now, working_since: None, finished: 0 }
    }

    /// Returns the most records for the next fetch.
    pub fn records(&self) -> i64 {
        self.records
    }

    /// Starts anew, unless it has done so since a worker crashed at this time.
    pub(super) fn follow_crash(&mut self, crashed_at: Duration, now: Duration) {
        if crashed_at > self.started_at {
            *self = Self::new(now);
        }
    }

    /// Notes that the worker has got records.
    pub fn fetched(&mut self, now: Duration) {
        if self.finished > 0 || self.working_since.is_none() {
            self.renewed(now);
        }
    }

    /// Notes that there were no records for the worker.
    pub fn found_nothing(&mut self, now: Duration) {
        if self.working_since.is_some_and(|since| now.saturating_sub(since) >= IDLE_MAX) {
            self.records = 1;
        }
    }

    /// Notes that the worker has renewed its locks.
    pub(super) fn renewed(&mut self, now: Duration) {
        self.working_since = Some(now);
        self.finished = 0;
    }

    /// Notes that the worker has accepted, released or rejected this many records.
    pub(super) fn finished(&mut self, count: i64, lock: Duration, now: Duration) {
        if count <= 0 {
            return;
        }
        let Some(since) = self.working_since else { return };
        self.finished = self.finished.saturating_add(count);
        let (target, elapsed) = (lock / LOCK_FRACTION, now.saturating_sub(since));
        let in_target = self.finished as f64 * target.as_secs_f64() / elapsed.as_secs_f64();
        self.records = if elapsed < target {
            let grown = (in_target.ceil() as i64).min(self.finished.saturating_mul(GROWTH_MAX));
            self.records.max(grown)
        } else {
            (in_target as i64).max(1)
        };
    }

    /// A size that limits nothing until a worker crashes.
    #[cfg(test)]
    pub(super) fn unlimited(now: Duration) -> Self {
        Self { records: i64::MAX, ..Self::new(now) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LOCK: Duration = Duration::from_secs(30);

    #[test]
    fn a_fetch_grows_until_it_takes_a_third_of_the_lock() {
        // The milliseconds for each job and for each fetch, and the sizes of successive fetches.
        for (job_ms, fetch_ms, sizes) in [
            (0, 0, [1, 4, 16, 64, 256, 1024]),
            (1000, 0, [1, 4, 10, 10, 10, 10]),
            (7000, 0, [1, 2, 1, 2, 1, 2]),
            (25_000, 0, [1, 1, 1, 1, 1, 1]),
            (0, 5000, [1, 2, 4, 8, 16, 32]),
        ] {
            let mut now = Duration::ZERO;
            let mut size = FetchSize::new(now);
            for expected in sizes {
                assert_eq!(size.records(), expected, "{job_ms} {fetch_ms}");
                size.fetched(now);
                now += Duration::from_millis(job_ms * expected.unsigned_abs() + fetch_ms);
                size.finished(expected, LOCK, now);
            }
        }
    }

    #[test]
    fn a_pause_starts_the_size_anew() {
        let mut size = FetchSize::new(Duration::ZERO);
        size.fetched(Duration::ZERO);
        size.finished(1, LOCK, Duration::ZERO);
        size.found_nothing(Duration::from_secs(4));
        assert_eq!(size.records(), 4);
        size.found_nothing(Duration::from_secs(5));
        assert_eq!(size.records(), 1);
    }

    #[test]
    fn a_renewal_counts_as_keeping_up() {
        let mut size = FetchSize::new(Duration::ZERO);
        size.fetched(Duration::ZERO);
        size.renewed(Duration::from_secs(598));
        size.finished(1, LOCK, Duration::from_secs(600));
        assert_eq!(size.records(), 4);
    }
}
