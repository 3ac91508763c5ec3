//! The settings and the assignment that a partition runs with.

use std::sync::Arc;
use std::time::Duration;

use config::Durability;
use engine::BrokerId;
use engine::log::LogConfig;
use engine::tier::ManifestPointer;

/// What a partition obeys, resolved from its topic's settings.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Settings {
    pub(crate) log: Arc<LogConfig>,
    /// Whether an acknowledgement waits for the disk.
    pub(crate) durability: Durability,
    /// Records that may wait for the disk (`flush.messages`).
    pub(crate) flush_records: i64,
    /// How long a record may wait for it (`flush.ms`), if less than the shard lets all wait.
    pub(crate) flush_after: Option<Duration>,
    pub(crate) min_insync_replicas: i32,
    /// Whether what followers copy that are not in sync is throttled.
    pub(crate) leader_throttled: bool,
    /// Whether what is copied here is throttled, while this replica is not in sync.
    pub(crate) follower_throttled: bool,
    /// Whether consumers may read from followers.
    pub(crate) follower_fetch_enabled: bool,
    /// This broker.
    pub(crate) broker_id: BrokerId,
    /// Who leads, who copies, who is in sync.
    pub(crate) partition_state: engine::metadata::Partition,
    /// How long the files of a dropped segment stay.
    pub(crate) delete_delay: Duration,
    /// What is in the bucket, as the quorum says.
    pub(crate) tier: Option<ManifestPointer>,
    /// How old a record may be that is not there: after so many milliseconds its segment ends.
    pub(crate) copy_lag_max_ms: i64,
    /// Somebody has switched tiering off, and wants what only the bucket has to go.
    pub(crate) delete_remote_data: bool,
    /// The cluster shows what another one has in the bucket: nobody writes here.
    pub(crate) is_read_only: bool,
}

impl Settings {
    /// How many replicas in sync may commit.
    pub(super) fn min_isr(&self) -> usize {
        self.partition_state
            .effective_min_isr(usize::try_from(self.min_insync_replicas).unwrap_or(0))
    }
}
