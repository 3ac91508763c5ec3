//! The clock that the whole broker reads: the machine's, unless that disagrees with the cluster's.
//!
//! The cluster's time is carried forward on the monotonic clock. A jump of the wall clock therefore
//! has no effect, not even until the next heartbeat.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use engine::health::trusted_wall_ms;
use world::Clock;
use world::clock::LocalFuture;

const UNKNOWN: i64 = i64::MIN;

/// A [`Clock`] whose wall-clock time is corrected while it is wrong.
pub struct ClusterClock {
    machine: Arc<dyn Clock>,
    /// The cluster's time when the monotonic clock was zero.
    origin_ms: AtomicI64,
}

impl ClusterClock {
    pub fn new(machine: Arc<dyn Clock>) -> Self {
        Self { machine, origin_ms: AtomicI64::new(UNKNOWN) }
    }

    /// Sets the cluster's current time. With `None`, the machine's clock counts.
    pub fn set_cluster_time(&self, wall_ms: Option<i64>) {
        let origin_ms = wall_ms.map_or(UNKNOWN, |it| it.saturating_sub(self.tick_ms()));
        self.origin_ms.store(origin_ms, Ordering::Relaxed);
    }

    /// Returns the uncorrected time.
    pub fn machine_wall_ms(&self) -> i64 {
        self.machine.wall_ms()
    }

    /// Returns how far the machine's clock is ahead of the cluster's, if that is known.
    pub fn offset_ms(&self) -> Option<i64> {
        Some(self.machine_wall_ms().saturating_sub(self.cluster_wall_ms()?))
    }

    /// Returns the cluster's time, if this process has been told it.
    pub fn cluster_wall_ms(&self) -> Option<i64> {
        let origin_ms = self.origin_ms.load(Ordering::Relaxed);
        (origin_ms != UNKNOWN).then(|| origin_ms.saturating_add(self.tick_ms()))
    }

    fn tick_ms(&self) -> i64 {
        i64::try_from(self.machine.tick().as_millis()).unwrap_or(i64::MAX)
    }
}

impl Clock for ClusterClock {
    fn wall_ms(&self) -> i64 {
        let own_ms = self.machine_wall_ms();
        self.cluster_wall_ms().map_or(own_ms, |cluster_ms| trusted_wall_ms(own_ms, cluster_ms))
    }

    fn tick(&self) -> Duration {
        self.machine.tick()
    }

    fn block_until(&self, tick: Duration) {
        self.machine.block_until(tick);
    }

    fn sleep_until(&self, tick: Duration) -> LocalFuture<()> {
        self.machine.sleep_until(tick)
    }
}
