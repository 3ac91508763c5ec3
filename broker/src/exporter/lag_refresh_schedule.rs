//! Schedules group lag measurements from the timing of scrapes.

use std::ops::Range;
use std::time::Duration;

/// Leaders are asked again after this time, unless a scrape is to come within as long again.
const INTERVAL: Duration = Duration::from_secs(10);
/// Nobody scrapes any more who has not for so long.
const IDLE_TIMEOUT: Duration = Duration::from_secs(300);
/// By so much a scrape may come early.
const MARGIN: Duration = Duration::from_millis(250);
/// However often somebody scrapes, there is a rest so many times as long as the asking took.
const IDLE_FACTOR: u32 = 10;

/// All times are those of [`world::Clock::tick`].
#[derive(Default)]
pub(super) struct LagRefreshSchedule {
    /// The last ones, the newest first.
    scrapes: [Option<Duration>; 3],
    /// From when to when leaders were asked last.
    pub(super) last_refresh: Option<Range<Duration>>,
}

impl LagRefreshSchedule {
    pub(super) fn record_scrape(&mut self, now: Duration) {
        self.scrapes = [Some(now), self.scrapes[0], self.scrapes[1]];
    }

    /// When to ask next, unless a scrape comes first; `None` while nobody wants to know.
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

    /// By the gap before the last one: that is right for two servers that take turns as well.
    fn next_scrape(&self) -> Option<Duration> {
        let [last, second, third] = self.scrapes;
        Some(last? + second?.saturating_sub(third?))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const REFRESH_DURATION: Duration = Duration::from_millis(200);

    /// How old at most what a hundred scrapes with these gaps are told is, from the fourth on; how often it is asked.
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
        assert!(simulate(&[100]).1 <= 5, "a tenth of ten seconds");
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
