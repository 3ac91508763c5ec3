//! Decides when a cloud volume completes each request. The limits are those of AWS gp3, and reads and writes share them.

use std::time::Duration;

use super::BYTES_PER_SECOND;

const REQUESTS_PER_SECOND: u32 = 3000;
/// A larger request counts as several.
const REQUEST_BYTES_MAX: u32 = 256 << 10;
/// An idle volume saves up the budget of this time.
const BURST: Duration = Duration::from_millis(10);
const SECOND: Duration = Duration::from_secs(1);

/// Returns the number of requests that a transfer counts as.
pub(super) fn requests(bytes: u32) -> u32 {
    bytes.div_ceil(REQUEST_BYTES_MAX)
}

/// The budget of one volume. Times count from its creation.
#[derive(Default)]
pub(super) struct Limits {
    latency: Duration,
    /// If set, the whole budget of each such period is available from its start.
    time_slice: Option<Duration>,
    /// Earlier requests have used up the budget of requests until this time.
    requests_until: Duration,
    bytes_until: Duration,
    stalled_until: Duration,
}

impl Limits {
    pub(super) fn new(latency: Duration, time_slice: Option<Duration>) -> Self {
        Self { latency, time_slice, ..Self::default() }
    }

    /// Holds new requests back until `end`.
    pub(super) fn stall_until(&mut self, end: Duration) {
        self.stalled_until = self.stalled_until.max(end);
    }

    /// Charges a request that arrives `now`, and returns when it completes. Requests complete in order.
    pub(super) fn admit(&mut self, now: Duration, bytes: u32) -> Duration {
        let now = now.max(self.stalled_until);
        let unused_since = match self.time_slice {
            Some(slice) => round_down(now, slice),
            None => now.saturating_sub(BURST),
        };
        self.requests_until =
            self.requests_until.max(unused_since) + SECOND * requests(bytes) / REQUESTS_PER_SECOND;
        self.bytes_until = self.bytes_until.max(unused_since) + SECOND * bytes / BYTES_PER_SECOND;
        let paid_at = self.requests_until.max(self.bytes_until);
        let starts_at = self.time_slice.map_or(paid_at, |slice| round_down(paid_at, slice));
        starts_at.max(now) + self.latency
    }
}

fn round_down(time: Duration, unit: Duration) -> Duration {
    Duration::from_nanos_u128(time.as_nanos() / unit.as_nanos() * unit.as_nanos())
}

#[cfg(test)]
mod tests {
    use super::*;

    const LATENCY: Duration = Duration::from_millis(1);

    /// Returns the whole milliseconds that each of `count` simultaneous requests takes.
    fn waits_ms(limits: &mut Limits, count: usize, bytes: u32) -> Vec<u128> {
        let now = 10 * SECOND;
        (0..count).map(|_| (limits.admit(now, bytes) - now).as_millis()).collect()
    }

    #[test]
    fn a_burst_takes_one_latency_and_the_rest_follows_at_the_request_limit() {
        let waits = waits_ms(&mut Limits::new(LATENCY, None), 3031, 4096);
        assert_eq!(waits[..30], [1; 30]);
        assert_eq!(waits.last(), Some(&1001));
        assert!(waits.windows(2).all(|pair| (0..=1).contains(&(pair[1] - pair[0]))));
    }

    #[test]
    fn large_requests_are_limited_by_their_bytes() {
        let waits = waits_ms(&mut Limits::new(LATENCY, None), 125, 1 << 20);
        assert_eq!(waits.last(), Some(&991));
        assert_eq!([4096, 256 << 10, 257 << 10, 1 << 20].map(requests), [1, 1, 2, 4]);
    }

    #[test]
    fn with_time_slices_a_request_over_the_budget_waits_for_the_next_slice() {
        let mut limits = Limits::new(LATENCY, Some(Duration::from_millis(100)));
        assert_eq!(waits_ms(&mut limits, 600, 4096), [[1; 300], [101; 300]].concat());
    }

    #[test]
    fn a_stall_delays_requests_and_earns_no_budget() {
        let mut limits = Limits::new(LATENCY, None);
        limits.stall_until(11 * SECOND);
        let waits = waits_ms(&mut limits, 61, 4096);
        assert_eq!((waits[0], waits[60]), (1001, 1011));
    }
}
