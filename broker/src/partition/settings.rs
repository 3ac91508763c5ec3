//! The settings and the assignment that a partition runs with.

use super::MirrorRole;
use std::sync::Arc;
use std::time::Duration;

use config::Durability;
use engine::log::LogConfig;
use engine::tier::ManifestPointer;
use engine::{BrokerId, TopicPartition};

/// A partition's configuration, resolved from its topic's settings and metadata.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Settings {
    /// The topic's current name, and the index.
    pub(crate) name: TopicPartition,
    /// Whether the topic is deleted but kept. Retention and compaction then pause.
    pub(crate) is_hidden: bool,
    pub(crate) log: Arc<LogConfig>,
    /// Whether acknowledgements wait for fsync.
    pub(crate) durability: Durability,
    /// The number of unflushed records that triggers a flush (`flush.messages`).
    pub(crate) flush_records: i64,
    /// The longest time a record may stay unflushed (`flush.ms`), if shorter than the shard's flush
    /// interval.
    pub(crate) flush_after: Option<Duration>,
    pub(crate) min_insync_replicas: i32,
    /// Whether replication from this leader to out-of-sync followers is throttled.
    pub(crate) leader_throttled: bool,
    /// Whether replication to this follower is throttled while it is out of sync.
    pub(crate) follower_throttled: bool,
    /// Whether consumers may fetch from followers (KIP-392).
    pub(crate) follower_fetch_enabled: bool,
    /// Whether followers in other racks may get new records through the bucket.
    pub(crate) replicates_via_bucket: bool,
    /// This broker's ID.
    pub(crate) broker_id: BrokerId,
    /// The partition's leader, replicas and ISR.
    pub(crate) partition_state: engine::metadata::Partition,
    /// How long the files of a deleted segment are kept (`file.delete.delay.ms`).
    pub(crate) delete_delay: Duration,
    /// The committed pointer to the manifest that lists the partition's remote segments, if it has
    /// any.
    pub(crate) tier: Option<ManifestPointer>,
    /// The record age at which the active segment is rolled so that it can be uploaded.
    pub(crate) copy_lag_max_ms: i64,
    /// Whether tiering was disabled with `remote.log.delete.on.disable`, so that remote-only data
    /// is deleted.
    pub(crate) delete_remote_data: bool,
    /// Whether the cluster is a read-only copy of another cluster's bucket.
    pub(crate) is_read_only: bool,
    pub(crate) mirror: MirrorRole,
    /// The last truncation that a mirror's repair has ordered.
    pub(crate) rewind: Option<engine::metadata::LogTruncation>,
    /// Whether uploads wait, because a repair cannot set aside what is in the bucket.
    pub(crate) may_be_rewound: bool,
}

impl Settings {
    /// Returns the ISR size that is required to commit records.
    pub(super) fn min_isr(&self) -> usize {
        self.partition_state
            .effective_min_isr(usize::try_from(self.min_insync_replicas).unwrap_or(0))
    }
}
