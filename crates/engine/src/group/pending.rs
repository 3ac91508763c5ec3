//! Offsets that belong to open transactions.
//!
//! As in compaction, the record with the highest log position wins, regardless of the order of the markers. A plain
//! commit, a reset or a deletion therefore discards the offsets that were pending before it.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::offset_store::offset_bytes;
use super::offsets::CommittedOffset;
use super::records::GroupRecord;
use crate::TopicPartition;

/// The pending offsets of one partition with their producer ids, in log order. Never empty.
type Queue = Vec<(i64, CommittedOffset)>;

/// The pending offsets of all groups in one partition of `__consumer_offsets`.
#[derive(Clone, Debug, Default)]
pub(super) struct PendingOffsets {
    by_group: BTreeMap<Arc<str>, BTreeMap<TopicPartition, Queue>>,
    /// Each producer's offsets, with their estimated memory. This may include discarded offsets.
    by_producer: BTreeMap<i64, BTreeMap<(Arc<str>, TopicPartition), usize>>,
    /// The sum of those estimates.
    pub(super) bytes: usize,
}

impl PendingOffsets {
    /// The newest pending offset of each partition.
    pub(super) fn group_offsets(
        &self,
        group: &str,
    ) -> impl Iterator<Item = (&TopicPartition, &CommittedOffset)> {
        let queues = self.by_group.get(group).into_iter().flatten();
        queues.filter_map(|(partition, queue)| Some((partition, &queue.last()?.1)))
    }

    pub(super) fn contains(&self, group: &str, partition: &TopicPartition) -> bool {
        self.by_group.get(group).is_some_and(|queues| queues.contains_key(partition))
    }

    pub(super) fn insert(
        &mut self,
        producer_id: i64,
        group: Arc<str>,
        partition: TopicPartition,
        offset: CommittedOffset,
    ) {
        let key = (Arc::clone(&group), partition.clone());
        // Count the offset twice: it is in both maps, and its queue is a separate allocation.
        let bytes = 2 * offset_bytes(&partition, &offset.metadata);
        self.bytes += bytes;
        self.bytes -=
            self.by_producer.entry(producer_id).or_default().insert(key, bytes).unwrap_or(0);
        let queue = self.by_group.entry(group).or_default().entry(partition).or_default();
        queue.retain(|(owner, _)| *owner != producer_id);
        queue.push((producer_id, offset));
    }

    pub(super) fn discard(&mut self, group: &str, partition: &TopicPartition) {
        self.update(group, partition, Vec::clear);
    }

    /// The offsets that take effect if a producer commits.
    pub(super) fn commit_records(&self, producer_id: i64) -> Vec<GroupRecord> {
        let keys = self.by_producer.get(&producer_id).into_iter().flat_map(BTreeMap::keys).cloned();
        let records = keys.filter_map(|(group, partition)| {
            let queue = self.by_group.get(&group)?.get(&partition)?;
            let (_, offset) = queue.iter().find(|(owner, _)| *owner == producer_id)?;
            Some(GroupRecord::Offset { group, partition, committed: Some(offset.clone()) })
        });
        records.collect()
    }

    /// Removes a producer's offsets. A commit also discards older offsets of other producers.
    pub(super) fn end(&mut self, producer_id: i64, commit: bool) {
        for ((group, partition), bytes) in self.by_producer.remove(&producer_id).unwrap_or_default()
        {
            self.bytes -= bytes;
            self.update(&group, &partition, |queue| {
                if let Some(index) = queue.iter().position(|(owner, _)| *owner == producer_id) {
                    let from = if commit { 0 } else { index };
                    queue.drain(from..=index);
                }
            });
        }
    }

    fn update(&mut self, group: &str, partition: &TopicPartition, change: impl FnOnce(&mut Queue)) {
        let Some(queues) = self.by_group.get_mut(group) else { return };
        let Some(queue) = queues.get_mut(partition) else { return };
        change(queue);
        if queue.is_empty() {
            queues.remove(partition);
        }
        if queues.is_empty() {
            self.by_group.remove(group);
        }
    }
}
