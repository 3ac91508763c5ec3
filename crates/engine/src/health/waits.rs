//! Measures how long the probes of one disk, shard or peer have to wait.

use std::collections::VecDeque;
use std::time::Duration;

use wire::private::health::Stall;

/// For how long a late answer counts toward [`Stall::current`].
const WINDOW: Duration = Duration::from_secs(10);
/// For how long it counts toward [`Stall::peak`].
const PEAK_WINDOW: Duration = Duration::from_secs(60);
/// A late answer counts as at least this long, so that frequent short delays add up. A lost packet
/// delays one probe only briefly, but slows a busy connection for much longer.
const LATE_COST_MIN: Duration = Duration::from_millis(500);

/// The recent waits of a prober that sends one probe at a time.
#[derive(Clone, Debug)]
pub struct Waits {
    /// An answer that takes this long is late.
    late_after: Duration,
    waiting_since: Option<Duration>,
    /// Oldest first. There are at most [`PEAK_WINDOW`] divided by `late_after`.
    late_answers: VecDeque<LateAnswer>,
}

#[derive(Clone, Copy, Debug)]
struct LateAnswer {
    at: Duration,
    cost: Duration,
    /// [`Stall::current`] at that time.
    stall: Duration,
}

impl Waits {
    /// Creates a record without waits.
    pub const fn new(late_after: Duration) -> Self {
        Self { late_after, waiting_since: None, late_answers: VecDeque::new() }
    }

    /// Starts a wait. A wait that has not ended is forgotten.
    pub fn begin(&mut self, now: Duration) {
        self.waiting_since = Some(now);
    }

    /// Forgets the wait that has not ended.
    pub fn cancel(&mut self) {
        self.waiting_since = None;
    }

    pub fn end(&mut self, now: Duration) {
        while self.late_answers.pop_front_if(|it| it.at + PEAK_WINDOW <= now).is_some() {}
        let cost = self.pending_cost(now);
        if !cost.is_zero() {
            let stall = self.stall(now).current;
            self.late_answers.push_back(LateAnswer { at: now, cost, stall });
        }
        self.waiting_since = None;
    }

    /// Whether a probe is waiting, and its answer is already late.
    pub fn is_overdue(&self, now: Duration) -> bool {
        !self.pending_cost(now).is_zero()
    }

    /// Sums up the waits.
    pub fn stall(&self, now: Duration) -> Stall {
        let within = |window| self.late_answers.iter().filter(move |it| now < it.at + window);
        let current = within(WINDOW).map(|it| it.cost).sum::<Duration>() + self.pending_cost(now);
        let peak = within(PEAK_WINDOW).map(|it| it.stall).fold(current, Duration::max);
        Stall { current, peak }
    }

    fn pending_cost(&self, now: Duration) -> Duration {
        let waited = self.waiting_since.map_or(Duration::ZERO, |since| now.saturating_sub(since));
        if waited < self.late_after { Duration::ZERO } else { waited.max(LATE_COST_MIN) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stall_sums_the_late_waits_of_the_window() {
        // The waits as (begin, end), the time of the question, and (current, peak).
        type Case = (&'static [(u64, Option<u64>)], u64, (u128, u128));
        let cases: [Case; 8] = [
            (&[(0, Some(199)), (500, None)], 699, (0, 0)),
            (&[(0, None)], 200, (500, 500)),
            (&[(0, None)], 90_000, (90_000, 90_000)),
            (&[(0, Some(250)), (500, Some(1400))], 2000, (1400, 1400)),
            (&[(0, Some(1000)), (2000, None)], 4000, (3000, 3000)),
            (&[(0, Some(1000)), (2000, Some(4000))], 11_000, (2000, 3000)),
            (&[(0, Some(1000)), (2000, Some(4000))], 14_000, (0, 3000)),
            (&[(0, Some(1000)), (2000, Some(4000))], 64_000, (0, 0)),
        ];
        let at = Duration::from_millis;
        for (probes, now, expected) in cases {
            let mut waits = Waits::new(at(200));
            for (begin, end) in probes {
                waits.begin(at(*begin));
                if let Some(end) = end {
                    waits.end(at(*end));
                }
            }
            let Stall { current, peak } = waits.stall(at(now));
            assert_eq!((current.as_millis(), peak.as_millis()), expected, "{probes:?} at {now}");
        }
    }

    #[test]
    fn old_answers_are_dropped() {
        let mut waits = Waits::new(Duration::from_secs(1));
        for second in 0..1000 {
            waits.begin(Duration::from_secs(second));
            waits.end(Duration::from_secs(second + 1));
        }
        assert_eq!(waits.late_answers.len(), 60);
    }
}
