//! When a request is made a second time though the first may be answered yet. The slowest of many answers is often so
//! by chance, and who reads waits for each of them.

use std::time::Duration;

/// One in so many requests may be made twice.
const REQUESTS_PER_HEDGE: i32 = 20;
/// So many at once, after a time in which none was.
const MAX_BURST: i32 = 10;
/// How long a store may take that nobody knows yet.
const INITIAL_DELAY: Duration = Duration::from_millis(500);
/// Who is answered within this time has not waited, and after the longest nobody waits any more.
const MIN_DELAY: Duration = Duration::from_millis(20);
const MAX_DELAY: Duration = Duration::from_secs(10);

/// How long answers take, and how many requests may be made twice.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Hedge {
    /// About nineteen of twenty answers come within this time.
    p95_latency: Duration,
    /// Grows by one with each request; one that is made twice takes [`SHARE`].
    budget: i32,
}

impl Default for Hedge {
    fn default() -> Self {
        Self { p95_latency: INITIAL_DELAY, budget: 0 }
    }
}

impl Hedge {
    /// How long to wait for the answer to a request that is made now, before it is made again; `None` if it is not to
    /// be.
    pub fn delay(&self) -> Option<Duration> {
        (self.budget >= REQUESTS_PER_HEDGE).then_some(self.p95_latency)
    }

    /// A request was answered after `took`; by then it had been made twice, if it `was_repeated`.
    pub fn on_response(&mut self, latency: Duration, was_hedged: bool) {
        // In balance when one of twenty takes longer.
        let step = self.p95_latency / 64;
        let p95_latency = if latency > self.p95_latency {
            self.p95_latency + step * 19
        } else {
            self.p95_latency - step
        };
        self.p95_latency = p95_latency.clamp(MIN_DELAY, MAX_DELAY);
        self.budget = (self.budget + 1).min(MAX_BURST * REQUESTS_PER_HEDGE);
        if was_hedged {
            self.budget -= REQUESTS_PER_HEDGE;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn delay_converges_to_the_95th_percentile() {
        for max_latency_ms in [100, 2000] {
            let (mut hedge, mut late) = (Hedge::default(), 0);
            for number in 0..20_000u64 {
                // Evenly spread up to the slowest one.
                let latency = Duration::from_millis(number * 7919 % max_latency_ms);
                late += u32::from(number >= 10_000 && Some(latency) > hedge.delay());
                hedge.on_response(latency, false);
            }
            assert!((200..1000).contains(&late), "{late} of 10,000, up to {max_latency_ms} ms");
        }
    }

    #[test]
    fn hedging_stays_within_its_budget_however_slow_the_store_is() {
        let (mut hedge, mut hedged) = (Hedge::default(), 0);
        for _ in 0..1000 {
            let is_hedged = hedge.delay().is_some();
            hedged += u32::from(is_hedged);
            hedge.on_response(MAX_DELAY, is_hedged);
        }
        assert!((40..=50).contains(&hedged), "{hedged}");
        (0..1000).for_each(|_| hedge.on_response(Duration::ZERO, false));
        assert_eq!(hedge.delay(), Some(MIN_DELAY));
        let burst = (0..100).take_while(|_| {
            let is_hedged = hedge.delay().is_some();
            hedge.on_response(MAX_DELAY, is_hedged);
            is_hedged
        });
        assert_eq!(burst.count(), 10);
    }
}
