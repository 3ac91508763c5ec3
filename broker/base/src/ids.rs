//! Identifies a partition and the shard that owns it.

use engine::TopicId;
use wire::private::tier::TierPartition;

/// Identifies a partition by topic ID and index, on every shard.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct PartitionId {
    pub topic: TopicId,
    pub index: i32,
}

impl PartitionId {
    /// Returns the index of the shard that owns this partition. Consecutive partitions go to
    /// consecutive shards.
    pub fn shard(self, shards: usize) -> usize {
        let low: [u8; 8] = self.topic.0[8..].try_into().expect("eight of sixteen bytes");
        let hash = u64::from_be_bytes(low).wrapping_add(u64::from(self.index.unsigned_abs()));
        usize::try_from(hash % shards as u64).expect("below the number of shards")
    }
}

impl From<TierPartition> for PartitionId {
    fn from(partition: TierPartition) -> Self {
        Self { topic: partition.topic_id, index: partition.index }
    }
}

impl From<PartitionId> for TierPartition {
    fn from(id: PartitionId) -> Self {
        Self { topic_id: id.topic, index: id.index }
    }
}
