//! Broker-wide rate limits for replicas that are out of sync (KIP-73), built on [`engine::replication::throttle`].

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use broker_base::metrics::Counter;
use broker_cluster::node::Node;
use config::BrokerConfig;
use engine::replication::throttle::Throttle;

/// The leader and follower replication quotas.
pub struct Throttles {
    /// Limits the bytes that this broker sends as a leader.
    pub leader: ReplicationQuota,
    /// Limits the bytes that this broker fetches as a follower.
    pub follower: ReplicationQuota,
}

impl Default for Throttles {
    fn default() -> Self {
        Self {
            leader: ReplicationQuota::new(|broker| broker.leader_throttled_rate),
            follower: ReplicationQuota::new(|broker| broker.follower_throttled_rate),
        }
    }
}

/// The replication quota for one direction.
pub struct ReplicationQuota {
    rate: fn(&BrokerConfig) -> Option<i64>,
    throttle: Mutex<Throttle>,
    total_bytes: Counter,
}

impl ReplicationQuota {
    fn new(rate: fn(&BrokerConfig) -> Option<i64>) -> Self {
        Self { rate, throttle: Mutex::default(), total_bytes: Counter::default() }
    }

    /// Returns the bytes that may be replicated now, or else the time at which to retry.
    pub fn available(&self, node: &Node) -> Result<u64, Duration> {
        match self.rate(node) {
            Some(rate) => self.throttle().available(rate, node.now()),
            None => Ok(u64::MAX),
        }
    }

    /// Charges `bytes` of replicated data to the quota.
    pub fn record(&self, node: &Node, bytes: usize) {
        if let Some(rate) = self.rate(node) {
            self.throttle().record(bytes as u64, rate, node.now());
            self.total_bytes.add(bytes as u64);
        }
    }

    /// Returns the bytes that were replicated under this quota since startup.
    pub fn total_bytes(&self) -> u64 {
        self.total_bytes.get()
    }

    fn rate(&self, node: &Node) -> Option<u64> {
        (self.rate)(&node.state().settings.broker).map(i64::unsigned_abs)
    }

    fn throttle(&self) -> MutexGuard<'_, Throttle> {
        // Poisoning is harmless: a panic leaves the counter valid.
        self.throttle.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
