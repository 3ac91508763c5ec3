//! Schedules group lag measurements from the timing of scrapes.

use std::ops::Range;
use std::time::Duration;

/// The default time between refreshes. It can be up to twice as long, to align a refresh with the
/// next scrape.
const INTERVAL: Duration = Duration::from_secs(10);
/// Refreshes stop after this long without a scrape.
const IDLE_TIMEOUT: Duration = Duration::from_secs(300);
/// How much earlier than predicted a scrape may arrive.
const MARGIN: Duration = Duration::from_millis(250);
/// The minimum pause after a refresh, as a multiple of the time that the refresh took. This minimum
/// is capped at [`INTERVAL`].
const IDLE_FACTOR: u32 = 10;

/// The recent scrapes and the last refresh. All times come from [`world::Clock::tick`].
#[derive(Default)]
pub(super) struct LagRefreshSchedule {
    /// The times of the last scrapes, newest first.
    scrapes: [Option<Duration>; 3],
    /// The start and end of the last refresh.
    pub(super) last_refresh: Option<Range<Duration>>,
}

impl LagRefreshSchedule {
    pub(super) fn record_scrape(&mut self, now: Duration) {
        self.scrapes = [Some(now), self.scrapes[0], self.scrapes[1]];
    }

    /// Returns when to refresh next, unless a scrape changes that. Returns `None` if there has been
    /// no recent scrape.
    pub(super) fn due(&self, now: Duration) -> Option<Duration> {
        self.scrapes[0].filter(|at| now.saturating_sub(*at) <= IDLE_TIMEOUT)?;
        let Some(last) = &self.last_refresh else { return Some(now) };
        let elapsed = last.end.saturating_sub(last.start);
        let allowed =
            last.end + (IDLE_FACTOR * elapsed).clamp(MARGIN, INTERVAL)..last.end + 2 * INTERVAL;
        let before_scrape =
            self.next_scrape().map(|at| at.saturating_sub(elapsed * 3 / 2 + MARGIN));
        Some(before_scrape.filter(|at| allowed.contains(at)).unwrap_or(last.end + INTERVAL))
    }

    /// Predicts the next scrape from the gap before the previous one, which also works for two
    /// servers that scrape alternately.
    fn next_scrape(&self) -> Option<Duration> {
        let [last, second, third] = self.scrapes;
        Some(last? + second?.saturating_sub(third?))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const REFRESH_DURATION: Duration = Duration::from_millis(200);

    /// Simulates 100 scrapes with these gaps. Returns the maximum age of the data from the fourth
    /// scrape on, and the number of refreshes.
    fn simulate(gaps_ms: &[u64]) -> (Duration, usize) {
        let (mut schedule, mut next) = (LagRefreshSchedule::default(), Duration::ZERO);
        let (mut max_age, mut refreshes) = (Duration::ZERO, Vec::new());
        for (number, gap) in gaps_ms.iter().cycle().take(100).enumerate() {
            let now = next;
            if let Some(at) =
                refreshes.iter().rfind(|at| number >= 3 && **at + REFRESH_DURATION <= now)
            {
                max_age = max_age.max(now - *at);
            }
            schedule.record_scrape(now);
            next += Duration::from_millis(*gap);
            while let Some(at) = schedule.due(now).filter(|at| *at < next).map(|at| at.max(now)) {
                schedule.last_refresh = Some(at..at + REFRESH_DURATION);
                refreshes.push(at);
            }
        }
        (max_age, refreshes.len())
    }

    #[test]
    fn regular_scrapes_get_data_less_than_a_second_old() {
        let pairs: [&[u64]; 2] = [&[4000, 26_000], &[29_900, 30_100, 30_000]];
        let single = [3000, 10_000, 11_000, 15_000, 30_000, 60_000];
        for gaps in single.chunks(1).chain(pairs) {
            assert!(simulate(gaps).0 < Duration::from_secs(1), "{gaps:?}: {:?}", simulate(gaps));
        }
    }

    #[test]
    fn irregular_scrapes_get_bounded_age_and_bounded_refreshes() {
        assert!(
            simulate(&[19_000, 700, 18_000, 45_000, 3000]).0 <= 2 * INTERVAL + REFRESH_DURATION
        );
        assert!(simulate(&[100]).1 <= 5, "refreshes take at most a tenth of the ten seconds");
    }

    #[test]
    fn no_refresh_without_recent_scrapes() {
        let mut schedule = LagRefreshSchedule::default();
        assert_eq!(schedule.due(REFRESH_DURATION), None);
        schedule.record_scrape(Duration::ZERO);
        assert_eq!(schedule.due(IDLE_TIMEOUT), Some(IDLE_TIMEOUT));
        assert_eq!(schedule.due(IDLE_TIMEOUT + REFRESH_DURATION), None);
    }
}
