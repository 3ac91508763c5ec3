//! Throttles uploads and remote reads while they delay client requests. This applies only if no
//! rate limit is configured (ADR 0021).
//!
//! During large transfers, a shard measures how late its timers fire, which approximates how long
//! requests wait. The limit is lowered while timers are late, and raised otherwise.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use tokio::sync::Notify;

use crate::log_manager::LogManager;
use crate::tier::TieredStorage;

/// The minimum size of a transfer that starts a measurement.
const TRANSFER_BYTES_MIN: u64 = 1 << 20;
const PROBE_INTERVAL: Duration = Duration::from_millis(5);
const PROBES_PER_ROUND: usize = 40;
/// A timer that fires later than this counts as delayed. This includes the timer resolution of one
/// millisecond.
const DELAY_MAX: Duration = Duration::from_millis(3);
/// The range of the limit, in bytes per second. A limit that reaches the maximum is removed.
const RATE_MIN: u64 = 32 << 20;
const RATE_MAX: u64 = 16 << 30;

/// The adaptive rate limit for either uploads or remote reads.
#[derive(Default)]
pub(super) struct Pacing {
    /// Bytes per second; 0 means no limit.
    limit: AtomicU64,
    transferred: Notify,
}

impl Pacing {
    pub(super) fn limit(&self) -> Option<u64> {
        Some(self.limit.load(Ordering::Relaxed)).filter(|limit| *limit > 0)
    }

    pub(super) fn note_transfer(&self, bytes: u64) {
        if bytes >= TRANSFER_BYTES_MIN {
            self.transferred.notify_one();
        }
    }

    async fn run(&self, logs: &LogManager) {
        let clock = &logs.node.world.clock;
        let appended = || logs.appended_bytes.load(Ordering::Relaxed);
        loop {
            self.transferred.notified().await;
            let (start, before, mut is_delayed) = (clock.tick(), appended(), false);
            for _ in 0..PROBES_PER_ROUND {
                let due = clock.tick() + PROBE_INTERVAL;
                clock.sleep_until(due).await;
                is_delayed |= clock.tick() > due + DELAY_MAX;
            }
            let live_rate =
                (appended() - before) as f64 / clock.tick().saturating_sub(start).as_secs_f64();
            let limit = next_limit(self.limit(), live_rate as u64, is_delayed);
            self.limit.store(limit.unwrap_or(0), Ordering::Relaxed);
        }
    }
}

/// Adapts both limits for as long as the shard runs.
pub(crate) async fn pace(tiers: Arc<TieredStorage>, logs: Arc<LogManager>) {
    futures_util::future::join(
        tiers.rates.upload.pacing.run(&logs),
        tiers.rates.fetch.pacing.run(&logs),
    )
    .await;
}

/// Returns the next limit, or `None` for no limit. `live_rate` is the append rate. The limit is at
/// least twice that rate, so that an upload backlog still shrinks.
fn next_limit(limit: Option<u64>, live_rate: u64, is_delayed: bool) -> Option<u64> {
    let next = match limit {
        _ if live_rate == 0 => return None,
        _ if is_delayed => limit.unwrap_or(0) / 2,
        _ => limit? + limit? / 8,
    };
    Some(next.max(RATE_MIN).max(2 * live_rate)).filter(|limit| *limit < RATE_MAX)
}

#[cfg(test)]
mod tests {
    use super::{RATE_MIN, next_limit};

    #[test]
    fn only_delayed_live_traffic_limits_transfers() {
        assert_eq!(next_limit(None, 1000, false), None);
        assert_eq!(next_limit(Some(RATE_MIN), 0, true), None);
        assert_eq!(next_limit(None, 1000, true), Some(RATE_MIN));
        assert_eq!(next_limit(Some(8 * RATE_MIN), 1000, true), Some(4 * RATE_MIN));
    }

    #[test]
    fn transfers_outpace_producers_and_recover_from_a_limit() {
        let limit = next_limit(Some(RATE_MIN), RATE_MIN, true);
        assert_eq!(limit, Some(2 * RATE_MIN));
        assert_eq!(
            (0..60).try_fold(2 * RATE_MIN, |limit, _| next_limit(Some(limit), 1, false)),
            None
        );
    }
}
