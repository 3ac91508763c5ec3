//! The settings and the assignment that a partition runs with.

use std::sync::Arc;
use std::time::Duration;

use engine::commit_rule::CommitRule;
use engine::log::LogConfig;
use engine::metadata::is_internal;
use engine::tier::ManifestPointer;
use engine::{BrokerId, TopicPartition};

use super::{Acks, AppendRejection, MirrorRole};

/// A partition's configuration, resolved from its topic's settings and metadata.
#[derive(Clone, Debug, PartialEq)]
pub struct Settings {
    /// The topic's current name, and the index.
    pub name: TopicPartition,
    /// Whether the topic is deleted, and can come back. Retention and compaction then pause.
    pub is_deleted: bool,
    pub log: Arc<LogConfig>,
    pub(crate) commit_rule: CommitRule,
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
    pub replicates_via_bucket: bool,
    pub broker_id: BrokerId,
    /// The partition's leader, replicas and ISR.
    pub(crate) partition_state: engine::metadata::Partition,
    /// Whether an election may count on this replica's log, so that it must not be discarded yet.
    pub(crate) is_log_counted_on: bool,
    /// How long the files of a deleted segment are kept (`file.delete.delay.ms`).
    pub(crate) delete_delay: Duration,
    /// The committed pointer to the manifest that lists the partition's remote segments, if it has
    /// any.
    pub tier: Option<ManifestPointer>,
    /// The record age at which the active segment is rolled so that it can be uploaded.
    pub(crate) copy_lag_max_ms: i64,
    /// Whether tiering was disabled with `remote.log.delete.on.disable`, so that remote-only data
    /// is deleted.
    pub(crate) delete_remote_data: bool,
    /// Whether the cluster is a read-only copy of another cluster's bucket.
    pub is_read_only: bool,
    /// Whether it is that or a clone, and so uploads nothing.
    pub only_reads_bucket: bool,
    pub mirror: MirrorRole,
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

    /// Whether all records so far were committed only once they were synced.
    pub(crate) fn has_synced_commits(&self) -> bool {
        self.commit_rule.is_fsync() && !self.partition_state.disks.skips_syncs
    }

    /// Whether this replica is in the committed ISR.
    pub(crate) fn is_in_isr(&self) -> bool {
        self.partition_state.isr.contains(&self.broker_id)
    }

    /// Rejects an `acks=all` append if the ISR is smaller than `min.insync.replicas`.
    pub(crate) fn check_min_isr(&self, acks: Acks) -> Result<(), AppendRejection> {
        let (in_sync, min_isr) = (self.partition_state.isr.len(), self.min_insync_replicas);
        match acks {
            Acks::All if in_sync < self.min_isr() => {
                Err(AppendRejection::NotEnoughReplicas { in_sync, min_isr })
            }
            Acks::All | Acks::Leader => Ok(()),
        }
    }

    /// Whether remote storage has segments of this partition, or may get some.
    pub fn is_tiered(&self) -> bool {
        self.tier.is_some() || self.log.tiering.is_some()
    }

    /// Whether the cluster is a clone, whose manifests are those of its original.
    pub fn is_clone(&self) -> bool {
        self.only_reads_bucket && !self.is_read_only
    }

    /// Whether the leader uploads segments.
    pub(super) fn is_upload_enabled(&self) -> bool {
        self.log.tiering.is_some_and(|tiering| tiering.copy_enabled) && !self.only_reads_bucket
    }

    /// Whether uploaded segments may be deleted early. Once uploads are disabled, the bucket's copy
    /// may be deleted with the local one. Coordinators must be able to load without the bucket.
    pub(super) fn is_reclaimable(&self) -> bool {
        self.is_upload_enabled() && !is_internal(&self.name.topic)
    }

    /// Whether replication to this follower is throttled.
    pub fn is_follower_throttled(&self) -> bool {
        self.follower_throttled && !self.is_in_isr()
    }

    /// Whether to ask the controller to stop counting on this corrupt replica.
    /// A leader stays while no other in-sync replica could take over.
    pub fn should_resign(&self) -> bool {
        let partition_state = &self.partition_state;
        self.is_log_counted_on
            && (partition_state.leader != Some(self.broker_id) || partition_state.isr.len() > 1)
    }
}
