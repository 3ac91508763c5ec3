//! OffsetFetch: reads a group's committed offsets while newer commits are still being replicated.
//!
//! ```text
//!   t-0    5 ─── 7 ─── 9      decisions are based on the latest offset
//!          │     └─────┴── appended, but not yet replicated
//!          └── replicated: the offset that readers get
//! ```

use std::collections::BTreeSet;
use std::sync::Arc;

use super::header::GroupHeader;
use super::offset_store::{GroupOffsets, Superseded};
use super::renames::former_keys;
use super::{FetchedOffset, Groups, OffsetSelection};
use crate::metadata::Image;
use crate::{TopicId, TopicPartition};

impl Groups {
    /// Returns a group's committed offsets. A missing group has none. The only state that this
    /// changes is the detection of overwritten resets.
    pub fn fetch_offsets(
        &mut self,
        group: &str,
        selection: &OffsetSelection,
    ) -> Vec<FetchedOffset> {
        let superseded = self.offsets.superseded(group);
        let offsets = self.offsets.group_offsets(group);
        let mut empty_group = GroupHeader::new(Arc::from(group));
        let group = self.groups.get_mut(group).map_or(&mut empty_group, |group| group.header_mut());
        group.fetch_offsets(selection, offsets, &superseded, self.cluster.image())
    }

    /// Whether the selected offsets are stable, meaning that no commit for them is still being
    /// replicated (KIP-447).
    pub fn is_stable(&self, group: &str, selection: &OffsetSelection) -> bool {
        let superseded = self.offsets.superseded(group);
        match selection {
            OffsetSelection::All => superseded.is_empty(),
            OffsetSelection::Partitions(partitions) => {
                !partitions.iter().any(|(partition, _)| superseded.contains_key(partition))
            }
        }
    }

    /// Marks the oldest pending batch of [`super::Effects::records`] as committed, which makes its
    /// offsets visible to readers.
    ///
    /// # Panics
    /// If no batch is pending.
    pub fn mark_committed(&mut self) {
        self.offsets.commit_batch();
    }
}

impl GroupHeader {
    fn fetch_offsets(
        &mut self,
        selection: &OffsetSelection,
        offsets: &GroupOffsets,
        superseded: &Superseded<'_>,
        image: &Image,
    ) -> Vec<FetchedOffset> {
        match selection {
            OffsetSelection::All => {
                let replaced = superseded.iter().filter_map(|(key, it)| Some((*key, (*it)?)));
                let stored = offsets.iter().chain(replaced);
                let partitions: BTreeSet<TopicPartition> =
                    stored.filter_map(|(key, it)| it.visible_key(key, image)).collect();
                let fetched = partitions.iter().filter_map(|it| {
                    self.fetch_offset(it, TopicId::ZERO, offsets, superseded, image)
                });
                fetched.collect()
            }
            OffsetSelection::Partitions(partitions) => {
                let fetched = partitions.iter().map(|(partition, topic_id)| {
                    let fetched =
                        self.fetch_offset(partition, *topic_id, offsets, superseded, image);
                    fetched
                        .unwrap_or_else(|| FetchedOffset::no_offset(partition.clone(), *topic_id))
                });
                fetched.collect()
            }
        }
    }

    /// Returns a partition's committed offset, unless it belongs to another topic of the same name.
    fn fetch_offset(
        &mut self,
        partition: &TopicPartition,
        topic_id: TopicId,
        offsets: &GroupOffsets,
        superseded: &Superseded<'_>,
        image: &Image,
    ) -> Option<FetchedOffset> {
        if !superseded.contains_key(partition) {
            self.record_fetch(partition);
        }
        let stored_under = |key: &TopicPartition| {
            let replicated = superseded.get(key).copied().unwrap_or_else(|| offsets.get(key));
            replicated.filter(|it| it.visible_key(key, image).as_ref() == Some(partition))
        };
        let own = stored_under(partition);
        // An offset of an erased topic may still be in the way.
        let is_current = own.is_some_and(|it| it.topic(partition, image).is_some());
        let committed = match is_current {
            true => own,
            false => former_keys(partition, image).iter().find_map(stored_under).or(own),
        }?;
        let (offset, leader_epoch) = committed.position(partition, image);
        committed.stored().is_in_topic(topic_id).then(|| FetchedOffset {
            partition: partition.clone(),
            topic_id: committed.topic_id,
            offset,
            leader_epoch,
            metadata: Arc::clone(&committed.metadata),
            committed_at_ms: committed.committed_at_ms,
        })
    }
}

impl FetchedOffset {
    /// The result for a partition without a committed offset.
    fn no_offset(partition: TopicPartition, topic_id: TopicId) -> Self {
        Self {
            partition,
            topic_id,
            offset: -1,
            leader_epoch: -1,
            metadata: Arc::from(""),
            committed_at_ms: -1,
        }
    }
}
