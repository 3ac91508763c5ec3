//! Reserves disk space for committed offsets and for startup. The storage limit stops producers, but replication
//! from other leaders could still fill the disk.
//!
//! ```text
//!   klamm.storage.limit.bytes          halfway                     full
//! ──────────────┼──────────────────────────┼────────────────────────┤
//! all is taken  │ no producers, but copies │ internal topics alone  │
//! ```
//!
//! Where the logs of others begin is asked for all the same (`replication/fetcher.rs`): what was deleted there makes
//! room here. Who asks for that alone does not get in sync by it (`log_reader/local.rs`).

use super::ReplicaManager;

impl ReplicaManager {
    /// Whether partitions that others lead are not copied for now, but for those of internal topics: beyond the limit, logs
    /// take as much as is left by now. Asks the disk only there.
    pub(crate) fn is_low_on_space(&self) -> bool {
        let storage = &self.logs.storage;
        let excess = storage.limit().and_then(|limit| storage.used().checked_sub(limit));
        let is_low_on_space = excess.is_some_and(|excess| {
            // Where that cannot be told, a write will.
            let space = self.node.world.disk.space(self.logs.log_dir.path());
            space.is_ok_and(|space| excess >= space.available)
        });
        if self.is_low_on_space.replace(is_low_on_space) != is_low_on_space {
            let (used, limit) = (storage.used(), storage.limit().unwrap_or(0));
            if is_low_on_space {
                tracing::warn!(
                    used,
                    limit,
                    "the disk is almost full: replicating only internal topics to this broker; \
                     hint: lower retention, or raise the Cluster's storage.size"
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
