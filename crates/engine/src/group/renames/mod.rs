//! Keeps offsets with their topic when it is deleted or undeleted (ADR 0044).
//!
//! An offset's key has the topic's name, and its value has the topic's ID. The offset is *misplaced* while that topic has
//! another name. The coordinator then moves it. Until it has, readers find the offset by the ID, and writes to either
//! key get a retriable error. A move waits for the transactions that have an offset pending under either key.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::offsets::CommittedOffset;
use super::records::GroupRecord;
use super::{CommitReply, Effects, GroupError, Groups, Reply, Request};
use crate::TopicPartition;
use crate::metadata::{Image, Topic, deleted_name, visible_name};

/// Whether there may be misplaced offsets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Moves {
    None,
    Due,
    AwaitingTransaction,
}

/// After a restore, a key can have a deleted name that the older metadata knows nothing of.
fn may_be_renamed(key: &TopicPartition, image: &Image) -> bool {
    image.has_name_histories() || is_deleted(key)
}

fn is_deleted(key: &TopicPartition) -> bool {
    visible_name(&key.topic) != &*key.topic
}

impl CommittedOffset {
    /// Returns the topic of an offset that is stored under `key`, unless that topic is erased.
    pub(super) fn topic<'a>(
        &self,
        key: &TopicPartition,
        image: &'a Image,
    ) -> Option<&'a Arc<Topic>> {
        if !self.topic_id.is_zero() {
            return image.topic_by_id(self.topic_id);
        }
        let candidates = image.formerly_named(&key.topic).into_iter();
        let named_then = candidates
            .filter(|(_, until_ms)| self.committed_at_ms <= *until_ms)
            .min_by_key(|(_, until_ms)| *until_ms);
        named_then.map(|(topic, _)| topic).or_else(|| image.topic(&key.topic))
    }

    /// Returns the offset's topic if the offset is misplaced.
    fn misplaced<'a>(&self, key: &TopicPartition, image: &'a Image) -> Option<&'a Arc<Topic>> {
        if !may_be_renamed(key, image) {
            return None;
        }
        self.topic(key, image).filter(|topic| topic.name != key.topic)
    }

    /// Returns the partition under which clients see the offset, or `None` if its topic was deleted.
    pub(super) fn visible_key(
        &self,
        key: &TopicPartition,
        image: &Image,
    ) -> Option<TopicPartition> {
        let name = self.misplaced(key, image).map_or(&key.topic, |topic| &topic.name);
        (visible_name(name) == &**name)
            .then(|| TopicPartition::new(Arc::clone(name), key.partition))
    }

    /// Whether the offset waits for a move, or for its topic's return, and so must stay as it is.
    pub(super) fn is_set_aside(&self, key: &TopicPartition, image: &Image) -> bool {
        may_be_renamed(key, image)
            && self.topic(key, image).is_some_and(|it| it.is_deleted() || it.name != key.topic)
    }
}

/// Returns the other keys under which a partition's offset may still be stored, most recent first.
pub(super) fn former_keys(partition: &TopicPartition, image: &Image) -> Vec<TopicPartition> {
    let Some(topic) = image.topic(&partition.topic) else { return Vec::new() };
    let former = topic.former_names().iter().rev();
    let names = former.flat_map(|it| [Arc::clone(&it.name), deleted_name(&it.name, topic.id)]);
    let names = names.chain([deleted_name(&topic.name, topic.id)]);
    names.map(|name| TopicPartition::new(name, partition.partition)).collect()
}

impl Groups {
    /// Schedules the moves that a log needs if it is more recent than the metadata.
    pub(super) fn check_loaded_keys(&mut self) {
        if self.groups.keys().any(|group| self.offsets.group_offsets(group).keys().any(is_deleted))
        {
            self.moves = Moves::Due;
        }
    }

    /// Whether a misplaced offset is under one of these keys, or on its way there.
    pub(super) fn is_any_occupied<'a>(
        &self,
        group: &str,
        mut keys: impl Iterator<Item = &'a TopicPartition>,
    ) -> bool {
        if self.moves == Moves::None {
            return false;
        }
        let image = self.cluster.image();
        let stored = self
            .offsets
            .group_offsets(group)
            .iter()
            .chain(self.offsets.pending.group_offsets(group));
        let mut occupied = BTreeSet::new();
        for (key, offset) in stored {
            if let Some(topic) = offset.misplaced(key, image) {
                occupied.extend([
                    key.clone(),
                    TopicPartition::new(Arc::clone(&topic.name), key.partition),
                ]);
            }
        }
        keys.any(|key| occupied.contains(key))
    }

    /// Returns a retriable error for a request that has to wait for a move.
    pub(super) fn reject_if_occupied(&self, request: &Request) -> Option<Reply> {
        const RETRY: GroupError = GroupError::CoordinatorNotAvailable;
        match request {
            Request::Commit(it) if self.must_wait(&it.group, &it.offsets) => {
                Some(Reply::Commit(CommitReply::error(it, RETRY)))
            }
            Request::Import(it) if self.must_wait(&it.group, &it.offsets) => {
                Some(Reply::Import(Err(RETRY)))
            }
            Request::Reset(it)
                if self.is_any_occupied(&it.group, it.targets.iter().map(|it| &it.partition))
                    || it.targets.iter().any(|it| self.is_outdated(&it.partition, it.topic_id)) =>
            {
                Some(Reply::Reset(Err(RETRY)))
            }
            Request::DeleteOffsets(it) if self.is_any_occupied(&it.group, it.partitions.iter()) => {
                Some(Reply::DeleteOffsets(Err(RETRY)))
            }
            _ => None,
        }
    }

    /// Whether these offsets would overwrite a misplaced one, or would be misplaced themselves.
    pub(super) fn must_wait(&self, group: &str, offsets: &[super::OffsetToCommit]) -> bool {
        self.is_any_occupied(group, offsets.iter().map(|it| &it.partition))
            || offsets.iter().any(|it| self.is_outdated(&it.partition, it.topic_id))
    }

    /// Whether the topic was renamed after the request's handler had looked it up.
    fn is_outdated(&self, key: &TopicPartition, id: crate::TopicId) -> bool {
        let image = self.cluster.image();
        image.has_name_histories() && image.topic_by_id(id).is_some_and(|it| it.name != key.topic)
    }

    /// Moves up to one batch of misplaced offsets.
    pub(super) fn move_offsets(&mut self) -> Effects {
        let image = self.cluster.image();
        let mut records = Vec::new();
        let mut size = 0;
        let mut is_waiting = false;
        'groups: for group in self.groups.keys() {
            is_waiting |= self
                .offsets
                .pending
                .group_offsets(group)
                .any(|(key, it)| it.misplaced(key, image).is_some());
            for (key, offset) in self.offsets.group_offsets(group) {
                let Some(topic) = offset.misplaced(key, image) else { continue };
                let Some(planned) = self.move_records(group, key, offset, topic) else {
                    is_waiting = true;
                    continue;
                };
                size += GroupRecord::total_size(&planned);
                records.extend(planned);
                if size > self.config.max_batch_bytes / 2 {
                    break 'groups;
                }
            }
        }
        if records.is_empty() {
            self.moves = if is_waiting { Moves::AwaitingTransaction } else { Moves::None };
        }
        self.finish(records, Vec::new())
    }

    /// Returns the records that move an offset toward its topic's name, or `None` if it has to wait.
    fn move_records(
        &self,
        group: &Arc<str>,
        key: &TopicPartition,
        offset: &CommittedOffset,
        topic: &Topic,
    ) -> Option<[GroupRecord; 2]> {
        let image = self.cluster.image();
        let stored = self.offsets.group_offsets(group);
        let mut target = TopicPartition::new(Arc::clone(&topic.name), key.partition);
        if self.offsets.pending.contains(group, key)
            || self.offsets.pending.contains(group, &target)
        {
            return None;
        }
        // Two topics may have exchanged their names, so this offset steps aside first.
        if stored.get(&target).is_some_and(|it| it.misplaced(&target, image).is_some()) {
            target.topic = deleted_name(&key.topic, topic.id);
            if target == *key {
                return None;
            }
        }
        let tombstone = GroupRecord::offset_tombstone(group, key);
        let committed = Some(CommittedOffset { topic_id: topic.id, ..offset.clone() });
        Some([
            GroupRecord::Offset { group: Arc::clone(group), partition: target, committed },
            tombstone,
        ])
    }
}

#[cfg(test)]
mod tests;
