//! Broker-wide rate limits for replicas that are out of sync (KIP-73), built on [`engine::replication::throttle`].

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use config::BrokerConfig;
use engine::replication::throttle::Throttle;

use crate::metrics::Counter;
use crate::node::Node;

/// Both directions.
pub(crate) struct Throttles {
    /// What this broker sends.
    pub(crate) leader: ReplicationQuota,
    /// What it copies.
    pub(crate) follower: ReplicationQuota,
}

impl Default for Throttles {
    fn default() -> Self {
        Self {
            leader: ReplicationQuota::new(|broker| broker.leader_throttled_rate),
            follower: ReplicationQuota::new(|broker| broker.follower_throttled_rate),
        }
    }
}

/// One direction.
pub(crate) struct ReplicationQuota {
    rate: fn(&BrokerConfig) -> Option<i64>,
    throttle: Mutex<Throttle>,
    total_bytes: Counter,
}

impl ReplicationQuota {
    fn new(rate: fn(&BrokerConfig) -> Option<i64>) -> Self {
        Self { rate, throttle: Mutex::default(), total_bytes: Counter::default() }
    }

    /// How many bytes may be copied now; or when to look again.
    pub(crate) fn available(&self, node: &Node) -> Result<u64, Duration> {
        match self.rate(node) {
            Some(rate) => self.throttle().available(rate, node.now()),
            None => Ok(u64::MAX),
        }
    }

    /// So many were.
    pub(crate) fn record(&self, node: &Node, bytes: usize) {
        if let Some(rate) = self.rate(node) {
            self.throttle().record(bytes as u64, rate, node.now());
            self.total_bytes.add(bytes as u64);
        }
    }

    /// How many bytes were copied under it, since the start.
    pub(crate) fn total_bytes(&self) -> u64 {
        self.total_bytes.get()
    }

    fn rate(&self, node: &Node) -> Option<u64> {
        (self.rate)(&node.state().settings.broker).map(i64::unsigned_abs)
    }

    fn throttle(&self) -> MutexGuard<'_, Throttle> {
        // Whoever panicked in between left a count that is as good as before.
        self.throttle.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
