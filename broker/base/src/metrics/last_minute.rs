//! Remembers in which seconds of the last minute a condition held, so that one scrape shows whether it lasts.

use std::sync::{Mutex, PoisonError};
use std::time::Duration;

const SECONDS: u32 = 60;

#[derive(Default)]
pub struct LastMinute(Mutex<Marks>);

#[derive(Default)]
struct Marks {
    latest_second: u64,
    /// One bit for each second, with the latest as the lowest.
    bits: u64,
}

impl LastMinute {
    /// Records that the condition has held since `from`.
    pub fn mark(&self, from: Duration, now: Duration) {
        let count = (now.as_secs().saturating_sub(from.as_secs()) + 1).min(SECONDS.into());
        self.update(now, (1 << count) - 1);
    }

    /// Returns the share of the seconds in which it held.
    pub fn ratio(&self, now: Duration) -> f64 {
        f64::from(self.update(now, 0).count_ones()) / f64::from(SECONDS)
    }

    fn update(&self, now: Duration, new_bits: u64) -> u64 {
        let mut marks = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let passed = now.as_secs().saturating_sub(marks.latest_second);
        marks.latest_second += passed;
        marks.bits = ((marks.bits << passed.min(SECONDS.into())) | new_bits) & ((1 << SECONDS) - 1);
        marks.bits
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn seconds_count_once_and_for_one_minute() {
        let at = Duration::from_secs;
        let minute = LastMinute::default();
        minute.mark(at(100), at(119));
        minute.mark(at(110), at(129));
        assert_eq!(
            [129, 174, 9999].map(|now| minute.ratio(at(now)).to_string()),
            ["0.5", "0.25", "0"]
        );
    }
}
