//! Tracks the metadata offset ([`super::State::version`]) that each shard has applied to its
//! partitions.

use std::sync::atomic::{AtomicU64, Ordering};

use tokio::sync::Notify;

/// The metadata offset that each shard has applied.
pub struct AppliedMetadataOffset {
    versions: Vec<AtomicU64>,
    advanced: Notify,
}

impl AppliedMetadataOffset {
    pub fn new(shards: usize) -> Self {
        Self { versions: (0..shards).map(|_| AtomicU64::new(0)).collect(), advanced: Notify::new() }
    }

    /// Records that a shard has applied `version`.
    pub fn set(&self, shard: usize, version: u64) {
        self.versions[shard].store(version, Ordering::Release);
        self.advanced.notify_waiters();
    }

    /// Returns the lowest version that any shard has applied.
    pub fn lowest(&self) -> u64 {
        let versions = self.versions.iter().map(|it| it.load(Ordering::Acquire));
        versions.min().unwrap_or(0)
    }

    /// Waits until every shard has applied at least `version`.
    pub async fn wait_for(&self, version: u64) {
        loop {
            let notified = self.advanced.notified();
            if self.lowest() >= version {
                return;
            }
            notified.await;
        }
    }
}
