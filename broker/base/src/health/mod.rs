//! What this node has measured of its own disk, shards and clock. `watchdog` runs the probes.
//!
//! Nothing here is locked during I/O, so it can be read while any of them hangs.

mod cluster_clock;

use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use engine::health::Waits;
use wire::private::health::Stall;
use world::sync::lock;

pub use self::cluster_clock::ClusterClock;

/// A disk or a shard is late if it takes this long to answer.
const LATE_AFTER: Duration = Duration::from_secs(1);

/// The recent waits of this node's probes.
pub struct Health {
    pub clock: Arc<ClusterClock>,
    disk: Mutex<Waits>,
    shards: Vec<Mutex<Waits>>,
}

impl Health {
    pub fn new(clock: Arc<ClusterClock>, shards: usize) -> Self {
        let waits = || Mutex::new(Waits::new(LATE_AFTER));
        Self { clock, disk: waits(), shards: (0..shards).map(|_| waits()).collect() }
    }

    pub fn disk(&self) -> MutexGuard<'_, Waits> {
        lock(&self.disk)
    }

    pub fn shard(&self, index: usize) -> MutexGuard<'_, Waits> {
        lock(&self.shards[index])
    }

    /// Returns the wait for the slowest shard.
    pub fn shard_stall(&self, now: Duration) -> Stall {
        self.shards.iter().map(|it| lock(it).stall(now)).fold(Stall::default(), Stall::max)
    }

    /// Whether a shard is late right now.
    pub fn has_blocked_shard(&self, now: Duration) -> bool {
        self.shards.iter().any(|it| lock(it).is_overdue(now))
    }
}
