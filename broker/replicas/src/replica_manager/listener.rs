//! The callbacks through which the replica manager reports changes to the services of its shard.

use std::ops::Range;
use std::sync::Arc;

use broker_base::ids::PartitionId;
use config::BrokerConfig;
use engine::{Offset, TopicId};
use world::clock::LocalFuture;

use super::ReplicaManager;
use crate::partition::PartitionRef;

/// Receives partition changes, synchronously on the shard's thread. No partition is borrowed during
/// an `on_` call.
pub trait PartitionListener {
    /// A partition was opened, or its role or settings changed.
    fn on_changed(&self, partition: &PartitionRef);
    /// A partition was removed from the table. Its log is still open.
    fn on_removed(&self, partition: &PartitionRef);
    /// A truncation has finished, or a write that began before the replica's role changed. Fetches
    /// in flight are therefore stale.
    fn on_truncated(&self, id: PartitionId);
    /// These topics were purged, or others were deleted or undeleted. They need not have partitions on this shard.
    fn on_topics_deleted(&self, topics: &[(Arc<str>, TopicId)]);
    /// A metadata image with these broker settings is being applied.
    fn on_settings(&self, broker: &BrokerConfig);
    /// Why segments cannot be uploaded. Reported to producers at the storage limit.
    fn upload_error(&self) -> Option<String>;
    /// Whether the bucket has lost any of these uploaded offsets.
    fn has_bucket_lost(&self, id: PartitionId, offsets: Range<Offset>) -> LocalFuture<bool>;
}

impl ReplicaManager {
    /// Calls the listener, unless the shard has stopped.
    pub(super) fn notify(&self, event: impl FnOnce(&dyn PartitionListener)) {
        if let Some(listener) = self.listener.upgrade() {
            event(&*listener);
        }
    }
}
