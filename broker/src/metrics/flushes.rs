//! How long flushes take, and how long the one that hangs has been taking.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use collectors::Histogram;

/// A flush that takes this long shows that the disk is congested.
const SLOW: Duration = Duration::from_millis(250);
/// For about this many seconds afterwards, it is assumed to stay so.
const CONGESTED_SECONDS: u64 = 3;

/// Flushes that have ended, and those that run.
#[derive(Default)]
pub(crate) struct Flushes {
    pub(crate) took: Histogram,
    /// When each that runs began, oldest first. They are few: the pool's threads bound them, and what waits for one.
    running: Mutex<Vec<Duration>>,
    /// In monotonic seconds.
    congested_until: AtomicU64,
}

impl Flushes {
    /// One begins at `tick`, or waits for its turn from then on.
    pub(crate) fn began(&self, tick: Duration) {
        let mut running = self.running();
        running.push(tick);
        self.note_duration(running[0], tick);
    }

    /// Whether a flush was slow recently.
    pub(crate) fn is_congested(&self, tick: Duration) -> bool {
        tick.as_secs() < self.congested_until.load(Ordering::Relaxed)
    }

    fn note_duration(&self, began: Duration, tick: Duration) {
        if tick >= began + SLOW {
            self.congested_until.store(tick.as_secs() + CONGESTED_SECONDS, Ordering::Relaxed);
        }
    }

    /// One that began at `began` ends at `tick`.
    pub(crate) fn ended(&self, began: Duration, tick: Duration) {
        self.note_duration(began, tick);
        self.took.observe(tick.saturating_sub(began));
        let mut running = self.running();
        if let Some(index) = running.iter().position(|it| *it == began) {
            running.remove(index);
        }
    }

    /// For how long the oldest that runs has been running; zero while none does.
    pub(crate) fn oldest(&self, tick: Duration) -> Duration {
        self.running().iter().min().map_or(Duration::ZERO, |began| tick.saturating_sub(*began))
    }

    fn running(&self) -> MutexGuard<'_, Vec<Duration>> {
        self.running.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_oldest_that_runs_counts_and_none_that_has_ended() {
        let seconds = Duration::from_secs;
        let flushes = Flushes::default();
        flushes.began(seconds(1));
        flushes.began(seconds(5));
        flushes.began(seconds(5));
        assert_eq!(flushes.oldest(seconds(9)), seconds(8));
        flushes.ended(seconds(1), seconds(9));
        flushes.ended(seconds(5), seconds(9));
        assert_eq!(flushes.oldest(seconds(10)), seconds(5));
        flushes.ended(seconds(5), seconds(10));
        assert_eq!(flushes.oldest(seconds(11)), Duration::ZERO);
    }
}
