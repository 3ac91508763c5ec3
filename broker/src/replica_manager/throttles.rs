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
    pub(crate) leader: Pace,
    /// What it copies.
    pub(crate) follower: Pace,
}

impl Default for Throttles {
    fn default() -> Self {
        Self {
            leader: Pace::new(|broker| broker.leader_throttled_rate),
            follower: Pace::new(|broker| broker.follower_throttled_rate),
        }
    }
}

/// One direction.
pub(crate) struct Pace {
    rate: fn(&BrokerConfig) -> Option<i64>,
    owed: Mutex<Throttle>,
    spent: Counter,
}

impl Pace {
    fn new(rate: fn(&BrokerConfig) -> Option<i64>) -> Self {
        Self { rate, owed: Mutex::default(), spent: Counter::default() }
    }

    /// How many bytes may be copied now; or when to look again.
    pub(crate) fn ask(&self, node: &Node) -> Result<u64, Duration> {
        match self.rate(node) {
            Some(rate) => self.owed().ask(rate, node.now()),
            None => Ok(u64::MAX),
        }
    }

    /// So many were.
    pub(crate) fn spend(&self, node: &Node, bytes: usize) {
        if let Some(rate) = self.rate(node) {
            self.owed().spend(bytes as u64, rate, node.now());
            self.spent.add(bytes as u64);
        }
    }

    /// How many bytes were copied under it, since the start.
    pub(crate) fn spent(&self) -> u64 {
        self.spent.get()
    }

    fn rate(&self, node: &Node) -> Option<u64> {
        (self.rate)(&node.state().settings.broker).map(i64::unsigned_abs)
    }

    fn owed(&self) -> MutexGuard<'_, Throttle> {
        // Whoever panicked in between left a count that is as good as before.
        self.owed.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
