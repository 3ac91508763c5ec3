//! Throttles uploads and remote reads while they delay client requests. This applies only if no
//! rate limit is configured (ADR 0021).
//!
//! During large transfers, a shard measures how late its timers fire, which approximates how long
//! requests wait. The limit is lowered while timers are late, and raised otherwise. What lateness
//! remains at the lowest rate has other causes, and twice as much is tolerated.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use tokio::sync::Notify;

use super::Transfers;
use crate::log_manager::LogManager;

/// The minimum size of a transfer that starts a measurement.
const TRANSFER_BYTES_MIN: u64 = 1 << 20;
const PROBE_INTERVAL: Duration = Duration::from_millis(5);
const PROBES_PER_ROUND: usize = 40;
/// A timer that fires later than this counts as delayed. This includes the timer resolution of one
/// millisecond.
const DELAY_MAX: Duration = Duration::from_millis(3);
/// A shorter delay is not worth slowing transfers below [`MILD_RATE_MIN`]. A backlog would take several times as long.
const MILD_DELAY_MAX: Duration = Duration::from_millis(20);
const MILD_RATE_MIN: u64 = 384 << 20;
/// A longer delay is never taken for the normal one.
const BASE_DELAY_MAX: Duration = Duration::from_millis(20);
/// The range of the limit, in bytes per second. A limit that reaches the maximum is removed.
const RATE_MIN: u64 = 32 << 20;
const RATE_MAX: u64 = 16 << 30;

/// The adaptive rate limit for either uploads or remote reads.
#[derive(Default)]
pub(super) struct Pacing {
    /// Bytes per second; 0 means no limit.
    limit: AtomicU64,
    transferred: Notify,
    transferred_bytes: AtomicU64,
}

impl Pacing {
    pub(super) fn limit(&self) -> Option<u64> {
        Some(self.limit.load(Ordering::Relaxed)).filter(|limit| *limit > 0)
    }

    pub(super) fn note_transfer(&self, bytes: u64) {
        self.transferred_bytes.fetch_add(bytes, Ordering::Relaxed);
        if bytes >= TRANSFER_BYTES_MIN {
            self.transferred.notify_one();
        }
    }

    async fn run(&self, logs: &LogManager) {
        let clock = &logs.node.world.clock;
        let appended = || logs.appended_bytes.load(Ordering::Relaxed);
        let mut regulator = Regulator::default();
        let mut counted_at = clock.tick();
        loop {
            self.transferred.notified().await;
            let start = clock.tick();
            let appended_before = appended();
            let mut delay = Duration::ZERO;
            for _ in 0..PROBES_PER_ROUND {
                let due = clock.tick() + PROBE_INTERVAL;
                clock.sleep_until(due).await;
                delay = delay.max(clock.tick().saturating_sub(due));
            }
            let now = clock.tick();
            let rate = |bytes: u64, since: Duration| {
                (bytes as f64 / now.saturating_sub(since).as_secs_f64()) as u64
            };
            regulator.update(Round {
                live_rate: rate(appended() - appended_before, start),
                transfer_rate: rate(self.transferred_bytes.swap(0, Ordering::Relaxed), counted_at),
                delay,
            });
            counted_at = now;
            self.limit.store(regulator.limit.unwrap_or(0), Ordering::Relaxed);
        }
    }
}

/// Adapts both limits for as long as the shard runs.
pub(crate) async fn pace(transfers: &Transfers, logs: &LogManager) {
    futures_util::future::join(
        transfers.rates.upload.pacing.run(logs),
        transfers.rates.fetch.pacing.run(logs),
    )
    .await;
}

/// What one round has measured. Rates are in bytes per second.
#[derive(Clone, Copy)]
struct Round {
    live_rate: u64,
    transfer_rate: u64,
    /// How late the latest timer fired.
    delay: Duration,
}

#[derive(Default)]
struct Regulator {
    limit: Option<u64>,
    /// The recent peak of the transfer rate. Requests to a slow store come in bursts.
    peak_rate: u64,
    /// The average delay at the lowest limit.
    base_delay: Duration,
}

impl Regulator {
    fn update(&mut self, Round { live_rate, transfer_rate, delay }: Round) {
        // An upload backlog must still shrink.
        let lowest = RATE_MIN.max(2 * live_rate);
        self.peak_rate = transfer_rate.max(self.peak_rate - self.peak_rate / 16);
        let is_mild = delay <= MILD_DELAY_MAX;
        let floor = if is_mild { lowest.max(MILD_RATE_MIN) } else { lowest };
        if self.limit.is_some_and(|limit| limit <= floor + floor / 4) {
            self.base_delay = (self.base_delay * 3 + delay.min(BASE_DELAY_MAX)) / 4;
        } else {
            // The other cause may be gone.
            self.base_delay -= self.base_delay / 1024;
        }
        let is_above_floor = self.limit.is_none_or(|limit| limit >= floor);
        let next = if is_above_floor && delay > DELAY_MAX.max(2 * self.base_delay) {
            Some((self.limit.unwrap_or(u64::MAX).min(self.peak_rate) / 4 * 3).max(floor))
        } else {
            self.limit.map(|limit| limit + limit / 8)
        };
        self.limit =
            next.map(|limit| limit.max(lowest)).filter(|limit| live_rate > 0 && *limit < RATE_MAX);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LINK_RATE: u64 = 16 * RATE_MIN;

    /// Returns the transfer rate after 20 seconds. `delay_ms` gets the round and the rate.
    fn settle(live_rate: u64, delay_ms: impl Fn(u32, u64) -> u64) -> u64 {
        let mut regulator = Regulator::default();
        (0..100).fold(LINK_RATE, |transfer_rate, round| {
            let delay = Duration::from_millis(delay_ms(round, transfer_rate));
            regulator.update(Round { live_rate, transfer_rate, delay });
            regulator.limit.unwrap_or(u64::MAX).min(LINK_RATE)
        })
    }

    #[test]
    fn transfers_slow_down_if_they_delay_live_traffic_but_outpace_it() {
        let overloaded = |_, rate| if rate > 4 * RATE_MIN { 200 } else { 1 };
        assert!((3 * RATE_MIN..5 * RATE_MIN).contains(&settle(1000, overloaded)));
        assert_eq!(settle(0, overloaded), LINK_RATE);
        assert_eq!(settle(3 * RATE_MIN, overloaded), 6 * RATE_MIN);
    }

    #[test]
    fn few_milliseconds_of_delay_do_not_slow_transfers_to_a_crawl() {
        assert!(settle(1000, |_, rate| if rate > 2 * RATE_MIN { 6 } else { 1 }) >= MILD_RATE_MIN);
    }

    #[test]
    fn delays_with_another_cause_do_not_hold_transfers_back() {
        assert_eq!(settle(1000, |_, _| 6), LINK_RATE);
        assert_eq!(settle(1000, |round, _| if round % 5 == 0 { 6 } else { 1 }), LINK_RATE);
    }
}
