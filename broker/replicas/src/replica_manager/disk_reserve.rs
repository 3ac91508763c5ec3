//! Reserves disk space for committed offsets and for startup. The storage limit stops producers,
//! but replication from other leaders could still fill the disk.
//!
//! ```text
//!     klamm.storage.limit.bytes              halfway                  full
//! ────────────────┼─────────────────────────────┼──────────────────────┤
//! all writes      │ replication, no producers   │ internal topics only │
//! ```
//!
//! While space is being freed, the level at which all writes wait takes the place of the limit.
//!
//! Paused followers still fetch the leader's log start offset (`replication/fetcher.rs`), because
//! deletions on the leader free space here. Such a fetch does not bring a follower into the ISR
//! (`log_reader/local.rs`).

use super::ReplicaManager;

impl ReplicaManager {
    /// Whether replication is paused for all but internal topics, because the logs exceed the
    /// storage limit by at least the remaining free space. Queries the disk only above the limit.
    pub fn is_low_on_space(&self) -> bool {
        let storage = &self.logs.storage;
        let excess = storage.producer_limit().and_then(|limit| storage.used().checked_sub(limit));
        let is_low_on_space = excess.is_some_and(|excess| {
            // If the free space is unknown, a later write will report the problem.
            let space = self.node.world.disk.space(self.logs.log_dir.path());
            space.is_ok_and(|space| excess >= space.available)
        });
        if self.is_low_on_space.replace(is_low_on_space) != is_low_on_space {
            let (used, limit) = (storage.used(), storage.producer_limit().unwrap_or(0));
            if is_low_on_space {
                tracing::warn!(
                    used,
                    limit,
                    "the disk is almost full: replicating only internal topics to this broker; \
                     hint: raise the Cluster's storage.size; `klamm doctor` lists other remedies"
                );
            } else {
                tracing::info!(
                    used,
                    limit,
                    "disk space is available again; replicating all topics"
                );
            }
        }
        is_low_on_space
    }
}
