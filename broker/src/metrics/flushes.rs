//! How long flushes take, and how long the one that hangs has been taking.

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use collectors::Histogram;

/// Flushes that have ended, and those that run.
#[derive(Default)]
pub(crate) struct Flushes {
    pub(crate) took: Histogram,
    /// When each that runs began, in no order. They are few: the pool's threads bound them, and what waits for one.
    running: Mutex<Vec<Duration>>,
}

impl Flushes {
    /// One begins at `tick`, or waits for its turn from then on.
    pub(crate) fn began(&self, tick: Duration) {
        self.running().push(tick);
    }

    /// One that began at `began` ends at `tick`.
    pub(crate) fn ended(&self, began: Duration, tick: Duration) {
        self.took.observe(tick.saturating_sub(began));
        let mut running = self.running();
        if let Some(index) = running.iter().position(|it| *it == began) {
            running.swap_remove(index);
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
