//! Tracks flush durations, and the age of the oldest flush in progress.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use collectors::Histogram;

use super::LastMinute;

/// A flush that takes this long shows that the disk is congested.
const SLOW_THRESHOLD: Duration = Duration::from_millis(250);
/// For about this many seconds after a slow flush, the disk is assumed to be congested.
const CONGESTED_SECONDS: u64 = 3;

/// The durations of completed flushes, and the flushes in progress.
#[derive(Default)]
pub struct FlushMetrics {
    pub duration: Histogram,
    /// When syncs took longer than a disk with spare capacity needs.
    pub saturated: LastMinute,
    /// The start time of each flush in progress, oldest first. There are few: those on the pool's
    /// threads, and those queued for one.
    running: Mutex<Vec<Duration>>,
    /// The monotonic time, in seconds, until which the disk counts as congested.
    congested_until: AtomicU64,
}

impl FlushMetrics {
    /// Records that a flush has started or been queued.
    pub fn on_start(&self, now: Duration) {
        let mut running = self.running();
        running.push(now);
        self.mark_congested_if_slow(running[0], now);
    }

    /// Whether a flush was slow recently.
    pub fn is_congested(&self, now: Duration) -> bool {
        now.as_secs() < self.congested_until.load(Ordering::Relaxed)
    }

    fn mark_congested_if_slow(&self, started_at: Duration, now: Duration) {
        if now >= started_at + SLOW_THRESHOLD {
            self.congested_until.store(now.as_secs() + CONGESTED_SECONDS, Ordering::Relaxed);
        }
    }

    /// Records the end of the flush that started at `started_at`.
    pub fn on_end(&self, started_at: Duration, now: Duration) {
        self.mark_congested_if_slow(started_at, now);
        self.duration.observe(now.saturating_sub(started_at));
        let mut running = self.running();
        if let Some(index) = running.iter().position(|it| *it == started_at) {
            running.remove(index);
        }
    }

    /// Returns the age of the oldest flush in progress, or zero if there is none.
    pub fn oldest_age(&self, now: Duration) -> Duration {
        self.running()
            .iter()
            .min()
            .map_or(Duration::ZERO, |started_at| now.saturating_sub(*started_at))
    }

    fn running(&self) -> MutexGuard<'_, Vec<Duration>> {
        self.running.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn oldest_age_ignores_completed_flushes() {
        let seconds = Duration::from_secs;
        let flushes = FlushMetrics::default();
        flushes.on_start(seconds(1));
        flushes.on_start(seconds(5));
        flushes.on_start(seconds(5));
        assert_eq!(flushes.oldest_age(seconds(9)), seconds(8));
        flushes.on_end(seconds(1), seconds(9));
        flushes.on_end(seconds(5), seconds(9));
        assert_eq!(flushes.oldest_age(seconds(10)), seconds(5));
        flushes.on_end(seconds(5), seconds(10));
        assert_eq!(flushes.oldest_age(seconds(11)), Duration::ZERO);
    }
}
