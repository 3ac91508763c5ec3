//! The state of one share group, and how records change it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use wire::Str;
use wire::consumer_offsets::ShareGroupMemberMetadataValue;

use super::assignment::Assignment;
use super::records::ShareRecord;
use crate::group::GroupState;
use crate::group::header::GroupHeader;
use crate::group::reset::Reset;
use crate::share::{PartitionKey, PendingRange, Snapshot};
use crate::{LeaderEpoch, TopicId};

/// Estimated memory of a group, a member, and any other map entry.
const GROUP_BYTES: usize = 4096;
const MEMBER_BYTES: usize = 1024;
const ENTRY_BYTES: usize = 128;

#[derive(Debug)]
pub(super) struct Member {
    /// The member's metadata. Its topic names are sorted and distinct.
    pub(super) metadata: ShareGroupMemberMetadataValue,
    /// The epoch and assignment last sent to the member. They are not stored, so a new coordinator
    /// sends them again.
    pub(super) sent: Option<(i32, Assignment)>,
    pub(super) expires_at: Duration,
}

#[derive(Debug)]
pub(super) struct StoredPartition {
    /// The state epoch, which orders a leader's writes and fences other writers. It wraps around.
    pub(super) version: i32,
    /// When the snapshot last changed.
    pub(super) written_at_ms: i64,
    /// The start offset that a mirror stored last.
    pub(super) imported_start: Option<crate::Offset>,
    pub(super) snapshot: Snapshot,
    /// The leader epoch of the latest log truncation that the snapshot reflects.
    pub(super) truncation_epoch: Option<LeaderEpoch>,
}

#[derive(Debug, Default)]
pub struct ShareGroup {
    pub(super) header: GroupHeader,
    epoch: Option<i32>,
    pub(super) members: BTreeMap<Str, Member>,
    /// The sorted ids of each topic's subscribers.
    pub(super) subscribers: BTreeMap<Str, Vec<Str>>,
    /// The number of partitions that each topic had when the group first used it.
    pub(super) topics: BTreeMap<TopicId, i32>,
    pub(super) partitions: BTreeMap<PartitionKey, StoredPartition>,
    pub(super) resets: BTreeMap<Arc<str>, Reset>,
    pub(super) bytes: usize,
}

impl ShareGroup {
    pub(in crate::group) fn new(header: GroupHeader) -> Self {
        Self { header, ..Self::default() }
    }

    pub(super) fn epoch(&self) -> i32 {
        self.epoch.unwrap_or(0)
    }

    pub(super) fn exists(&self) -> bool {
        self.entries() > 0
    }

    /// Returns the number of keys that the group has in `__consumer_offsets`.
    pub(super) fn entries(&self) -> usize {
        usize::from(self.epoch.is_some())
            + self.members.len()
            + self.topics.len()
            + self.partitions.len()
            + self.resets.len()
    }

    pub(super) fn state(&self) -> GroupState {
        if self.members.is_empty() { GroupState::Empty } else { GroupState::Stable }
    }

    pub(super) fn deadline(&self) -> Option<Duration> {
        self.members.values().map(|it| it.expires_at).min()
    }

    /// Whether applying the record may increase the group's size.
    pub(super) fn may_grow_from(&self, record: &ShareRecord) -> bool {
        match record {
            ShareRecord::Epoch(Some(_)) => self.epoch.is_none(),
            ShareRecord::Partition(key, Some(_)) => !self.partitions.contains_key(key),
            ShareRecord::Member(_, Some(_))
            | ShareRecord::Topic(_, Some(_))
            | ShareRecord::Reset(_, Some(_)) => true,
            _ => false,
        }
    }

    pub(super) fn apply(&mut self, record: ShareRecord) {
        let bytes = &mut self.bytes;
        match record {
            ShareRecord::Epoch(epoch) => {
                *bytes += epoch.map_or(0, |_| GROUP_BYTES);
                *bytes -= std::mem::replace(&mut self.epoch, epoch).map_or(0, |_| GROUP_BYTES);
            }
            ShareRecord::Member(id, metadata) => self.set_member(id, metadata),
            ShareRecord::Topic(id, count) => set(&mut self.topics, id, count, bytes, |_| 0),
            ShareRecord::Partition(key, stored) => {
                set(&mut self.partitions, key, stored, bytes, |it| {
                    size_of::<Snapshot>() + it.snapshot.rows().len() * size_of::<PendingRange>()
                });
            }
            ShareRecord::Reset(token, reset) => {
                set(&mut self.resets, token, reset, bytes, |it| it.moves.len() * ENTRY_BYTES);
            }
        }
    }

    fn set_member(&mut self, id: Str, metadata: Option<ShareGroupMemberMetadataValue>) {
        for topic in self.members.get(&id).iter().flat_map(|it| &it.metadata.subscribed_topic_names)
        {
            let ids = self.subscribers.entry(topic.clone()).or_default();
            ids.retain(|other| *other != id);
            if ids.is_empty() {
                self.subscribers.remove(topic);
            }
        }
        for topic in metadata.iter().flat_map(|it| &it.subscribed_topic_names) {
            let ids = self.subscribers.entry(topic.clone()).or_default();
            ids.insert(ids.partition_point(|other| *other < id), id.clone());
        }
        let member =
            metadata.map(|metadata| Member { metadata, sent: None, expires_at: Duration::MAX });
        set(&mut self.members, id, member, &mut self.bytes, |it| {
            let topics = it.metadata.subscribed_topic_names.iter();
            MEMBER_BYTES + topics.map(|name| name.len() + ENTRY_BYTES).sum::<usize>()
        });
    }
}

/// Inserts or removes an entry, and keeps `bytes` current.
fn set<K: Ord, V>(
    map: &mut BTreeMap<K, V>,
    key: K,
    value: Option<V>,
    bytes: &mut usize,
    size: fn(&V) -> usize,
) {
    *bytes += value.as_ref().map_or(0, |it| ENTRY_BYTES + size(it));
    let old = match value {
        Some(value) => map.insert(key, value),
        None => map.remove(&key),
    };
    *bytes -= old.map_or(0, |it| ENTRY_BYTES + size(&it));
}
