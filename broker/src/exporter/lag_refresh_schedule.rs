//! Schedules group lag measurements from the timing of scrapes.

use std::ops::Range;
use std::time::Duration;

/// Leaders are asked again after this time, unless a scrape is to come within as long again.
const INTERVAL: Duration = Duration::from_secs(10);
/// Nobody scrapes any more who has not for so long.
const SCRAPED_MAX: Duration = Duration::from_secs(300);
/// By so much a scrape may come early.
const MARGIN: Duration = Duration::from_millis(250);
/// However often somebody scrapes, there is a rest so many times as long as the asking took.
const REST: u32 = 10;

/// All times are those of [`world::Clock::tick`].
#[derive(Default)]
pub(super) struct LagRefreshSchedule {
    /// The last ones, the newest first.
    scrapes: [Option<Duration>; 3],
    /// From when to when leaders were asked last.
    pub(super) asked: Option<Range<Duration>>,
}

impl LagRefreshSchedule {
    pub(super) fn scraped(&mut self, now: Duration) {
        self.scrapes = [Some(now), self.scrapes[0], self.scrapes[1]];
    }

    /// When to ask next, unless a scrape comes first; `None` while nobody wants to know.
    pub(super) fn due(&self, now: Duration) -> Option<Duration> {
        self.scrapes[0].filter(|at| now.saturating_sub(*at) <= SCRAPED_MAX)?;
        let Some(asked) = &self.asked else { return Some(now) };
        let took = asked.end.saturating_sub(asked.start);
        let allowed = asked.end + (REST * took).clamp(MARGIN, INTERVAL)..asked.end + 2 * INTERVAL;
        let in_time = self.next_scrape().map(|at| at.saturating_sub(took * 3 / 2 + MARGIN));
        Some(in_time.filter(|at| allowed.contains(at)).unwrap_or(asked.end + INTERVAL))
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

    const TOOK: Duration = Duration::from_millis(200);

    /// How old at most what a hundred scrapes with these gaps are told is, from the fourth on; how often it is asked.
    fn scrape(gaps_ms: &[u64]) -> (Duration, usize) {
        let (mut schedule, mut next) = (LagRefreshSchedule::default(), Duration::ZERO);
        let (mut oldest, mut asked) = (Duration::ZERO, Vec::new());
        for (number, gap) in gaps_ms.iter().cycle().take(100).enumerate() {
            let now = next;
            if let Some(at) = asked.iter().rfind(|at| number >= 3 && **at + TOOK <= now) {
                oldest = oldest.max(now - *at);
            }
            schedule.scraped(now);
            next += Duration::from_millis(*gap);
            while let Some(at) = schedule.due(now).filter(|at| *at < next).map(|at| at.max(now)) {
                schedule.asked = Some(at..at + TOOK);
                asked.push(at);
            }
        }
        (oldest, asked.len())
    }

    #[test]
    fn who_scrapes_evenly_is_told_what_is_less_than_a_second_old() {
        let pairs: [&[u64]; 2] = [&[4000, 26_000], &[29_900, 30_100, 30_000]];
        let single = [3000, 10_000, 11_000, 15_000, 30_000, 60_000];
        for gaps in single.chunks(1).chain(pairs) {
            assert!(scrape(gaps).0 < Duration::from_secs(1), "{gaps:?}: {:?}", scrape(gaps));
        }
    }

    #[test]
    fn who_scrapes_otherwise_is_told_something_older_and_wears_nobody_out() {
        assert!(scrape(&[19_000, 700, 18_000, 45_000, 3000]).0 <= 2 * INTERVAL + TOOK);
        assert!(scrape(&[100]).1 <= 5, "a tenth of ten seconds");
    }

    #[test]
    fn nobody_is_asked_when_nobody_scrapes() {
        let mut schedule = LagRefreshSchedule::default();
        assert_eq!(schedule.due(TOOK), None);
        schedule.scraped(Duration::ZERO);
        assert_eq!(schedule.due(SCRAPED_MAX), Some(SCRAPED_MAX));
        assert_eq!(schedule.due(SCRAPED_MAX + TOOK), None);
    }
}
