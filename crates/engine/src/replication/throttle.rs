//! Throttles the replication of out-of-sync replicas (KIP-73). Each transfer adds its bytes to a
//! debt that shrinks at the configured rate, and the next transfer waits until the debt is zero.
//!
//! The debt is kept in bytes instead of time, so a change of the rate also changes the remaining
//! wait.

use std::time::Duration;

use crate::Now;

/// One transfer may carry the bytes that the rate allows in this time. It can exceed that by one
/// batch, because batches cannot be split.
const BURST_WINDOW: Duration = Duration::from_millis(100);
/// How long to wait before checking again if the rate is zero.
const ZERO_RATE_RETRY: Duration = Duration::from_secs(1);

const NANOS_PER_SECOND: u128 = 1_000_000_000;

/// A replication throttle, shared by all throttled partitions.
#[derive(Clone, Copy, Debug, Default)]
pub struct Throttle {
    /// The debt in bytes at `updated_at`.
    debt: u64,
    updated_at: Duration,
}

impl Throttle {
    /// Returns how many bytes may be transferred now, at `rate` bytes per second.
    ///
    /// # Errors
    /// The monotonic time until which nothing may be transferred.
    pub fn available(&self, rate: u64, now: Now) -> Result<u64, Duration> {
        match self.debt_at(rate, now) {
            _ if rate == 0 => Err(now.after(ZERO_RATE_RETRY)),
            0 => Ok(bytes_in(rate, BURST_WINDOW).max(1)),
            debt => Err(now.after(time_for(rate, debt))),
        }
    }

    /// Records a transfer of `bytes`.
    pub fn record(&mut self, bytes: u64, rate: u64, now: Now) {
        let debt = self.debt_at(rate, now).saturating_add(bytes);
        *self = Self { debt, updated_at: now.tick };
    }

    fn debt_at(&self, rate: u64, now: Now) -> u64 {
        self.debt.saturating_sub(bytes_in(rate, now.tick.saturating_sub(self.updated_at)))
    }
}

fn bytes_in(rate: u64, time: Duration) -> u64 {
    u64::try_from(u128::from(rate) * time.as_nanos() / NANOS_PER_SECOND).unwrap_or(u64::MAX)
}

/// Returns the time that `bytes` take at `rate`, rounded up so that the debt is fully paid after
/// that wait.
fn time_for(rate: u64, bytes: u64) -> Duration {
    let nanos = (u128::from(bytes) * NANOS_PER_SECOND).div_ceil(u128::from(rate));
    Duration::from_nanos(u64::try_from(nanos).unwrap_or(u64::MAX))
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use proptest::prelude::*;

    use super::Throttle;
    use crate::Now;

    fn time_at(tick: Duration) -> Now {
        Now { wall_ms: 0, tick }
    }

    #[test]
    fn changing_the_rate_changes_the_remaining_wait() {
        let mut throttle = Throttle::default();
        let start = time_at(Duration::from_secs(100));
        assert_eq!(throttle.available(1000, start), Ok(100));
        throttle.record(10_000, 1000, start);
        assert_eq!(throttle.available(1000, start), Err(Duration::from_secs(110)));
        assert_eq!(throttle.available(10_000, start), Err(Duration::from_secs(101)));
        assert_eq!(throttle.available(1000, time_at(Duration::from_secs(110))), Ok(100));
        assert_eq!(
            throttle.available(1, time_at(Duration::from_secs(110))),
            Err(Duration::from_secs(10_100))
        );
        assert_eq!(
            throttle.available(0, start),
            Err(Duration::from_secs(101)),
            "a rate of zero allows nothing"
        );
        assert_eq!(
            throttle.available(1, time_at(Duration::from_secs(20_000))),
            Ok(1),
            "a positive rate allows at least one byte"
        );
    }

    proptest! {
        #[test]
        fn transfer_time_matches_the_rate(rate in 1..1_000_000u64, batch in 1..100_000u64, n in 1..50u64) {
            let mut throttle = Throttle::default();
            let start = Duration::from_secs(7);
            let mut now = time_at(start);
            let (mut copied, mut largest) = (0, 0);
            for _ in 0..n {
                let bytes = match throttle.available(rate, now) {
                    Ok(bytes) => bytes,
                    Err(until) => {
                        prop_assert!(until > now.tick);
                        now = time_at(until);
                        throttle.available(rate, now).expect("the wait is over")
                    }
                };
                // A transfer consists of whole batches, and at least one.
                let bytes = (bytes / batch).max(1) * batch;
                throttle.record(bytes, rate, now);
                (copied, largest) = (copied + bytes, largest.max(bytes));
            }
            let elapsed = (now.tick - start).as_secs_f64();
            let (min, max) = ((copied - largest) as f64 / rate as f64, copied as f64 / rate as f64);
            prop_assert!((min..=max + 0.001).contains(&(elapsed + 1e-6)), "{elapsed} {min} {max}");
        }
    }
}
