//! OffsetFetch: what a group has committed, also while newer commits are on their way to the replicas.
//!
//! ```text
//!   t-0    5 ─── 7 ─── 9      what is decided builds on the newest
//!          │     └─────┴── written, and not committed yet
//!          └── committed: what readers are told
//! ```

use std::collections::BTreeSet;
use std::sync::Arc;

use super::header::GroupHeader;
use super::offset_store::{GroupOffsets, Superseded};
use super::{FetchedOffset, Groups, OffsetSelection};
use crate::metadata::Image;
use crate::{TopicId, TopicPartition};

impl Groups {
    /// What a group has committed; one that does not exist has committed nothing.
    ///
    /// Changes nothing but the watch for a reset that is overwritten.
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

    /// Whether these offsets stay as they are until somebody commits anew: none is on its way (KIP-447).
    pub fn is_stable(&self, group: &str, selection: &OffsetSelection) -> bool {
        let superseded = self.offsets.superseded(group);
        match selection {
            OffsetSelection::All => superseded.is_empty(),
            OffsetSelection::Partitions(partitions) => {
                !partitions.iter().any(|(partition, _)| superseded.contains_key(partition))
            }
        }
    }

    /// The next batch of [`super::Effects::records`] is committed: from now on readers are told what it says.
    ///
    /// # Panics
    /// If there is none.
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
                let partitions = offsets.keys().chain(superseded.keys().copied());
                let partitions: BTreeSet<TopicPartition> = partitions.cloned().collect();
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

    /// What is committed for a partition, unless it was for another topic of that name.
    fn fetch_offset(
        &mut self,
        partition: &TopicPartition,
        topic_id: TopicId,
        offsets: &GroupOffsets,
        superseded: &Superseded<'_>,
        image: &Image,
    ) -> Option<FetchedOffset> {
        let committed = match superseded.get(partition) {
            Some(committed) => *committed,
            None => {
                self.record_fetch(partition);
                offsets.get(partition)
            }
        }?;
        let is_same_topic = |id: TopicId| id == topic_id || id.is_zero() || topic_id.is_zero();
        let (offset, leader_epoch) = committed.position(partition, image);
        is_same_topic(committed.topic_id).then(|| FetchedOffset {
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
    /// There is no commit.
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
