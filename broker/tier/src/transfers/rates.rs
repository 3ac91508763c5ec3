//! Rate limits for a broker's uploads and remote reads (KIP-956). Each transfer is paid for by
//! delaying the next one. Without a configured limit, the disk's scheduler decides.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use broker_replicas::log_manager::DiskScheduler;
use config::BrokerConfig;
use engine::Now;
use engine::disk::Work;
use engine::replication::throttle::Throttle;
use tokio::sync::Mutex;
use world::clock::Clock;

/// The configured value that means no limit.
const UNLIMITED: u64 = i64::MAX.unsigned_abs();
/// How often a waiting transfer checks whether the rate has changed.
const RECHECK_INTERVAL: Duration = Duration::from_secs(1);

/// The upload and fetch limits.
pub(crate) struct Rates {
    pub(crate) upload: Rate,
    pub(crate) fetch: Rate,
}

impl Rates {
    pub(crate) fn new(scheduler: &Arc<DiskScheduler>) -> Self {
        let rate = |work| Rate {
            bytes_per_second: AtomicU64::new(UNLIMITED),
            throttle: Mutex::default(),
            scheduler: Arc::clone(scheduler),
            work,
        };
        Self { upload: rate(Work::Upload), fetch: rate(Work::RemoteRead) }
    }

    /// Applies the rates in the current settings.
    pub(crate) fn configure(&self, settings: &BrokerConfig) {
        self.upload
            .bytes_per_second
            .store(settings.tier_copy_rate.unsigned_abs(), Ordering::Relaxed);
        self.fetch
            .bytes_per_second
            .store(settings.tier_fetch_rate.unsigned_abs(), Ordering::Relaxed);
    }
}

/// The limit for one direction.
pub(crate) struct Rate {
    /// The configured rate.
    bytes_per_second: AtomicU64,
    /// Held during a wait, so that transfers start in the order in which their readers need them.
    throttle: Mutex<Throttle>,
    scheduler: Arc<DiskScheduler>,
    work: Work,
}

impl Rate {
    /// Waits until `bytes` may be transferred, and charges them.
    pub(crate) async fn acquire(&self, clock: &dyn Clock, bytes: u64) {
        let mut throttle = self.throttle.lock().await;
        while let Some(rate) = self.configured() {
            let now = Now { wall_ms: clock.wall_ms(), tick: clock.tick() };
            let Err(retry_at) = throttle.available(rate, now) else {
                return throttle.record(bytes, rate, now);
            };
            clock.sleep_until(retry_at.min(now.tick + RECHECK_INTERVAL)).await;
        }
        self.scheduler.admit(self.work, bytes).await;
    }

    fn configured(&self) -> Option<u64> {
        Some(self.bytes_per_second.load(Ordering::Relaxed)).filter(|rate| *rate != UNLIMITED)
    }

    /// Returns the current limit in bytes per second, if there is one.
    pub(crate) fn limit(&self) -> Option<u64> {
        self.configured().or_else(|| self.scheduler.limit(self.work))
    }
}
