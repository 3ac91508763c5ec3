//! Removal of offsets and groups: retention (KIP-211), topic deletion and DeleteGroups.

use std::sync::Arc;

use super::offset_store::GroupOffsets;
use super::offsets::CommittedOffset;
use super::protocol::Group;
use super::records::GroupRecord;
use super::{GroupConfig, GroupError, GroupState};
use crate::metadata::Image;
use crate::{Now, TopicId, TopicPartition};

/// Collects tombstones, up to the size of one batch.
pub(super) struct Tombstones {
    pub(super) records: Vec<GroupRecord>,
    remaining_bytes: usize,
    /// Whether a tombstone was left out because the batch is full.
    pub(super) full: bool,
}

impl Tombstones {
    pub(super) fn new(config: &GroupConfig) -> Self {
        Self { records: Vec::new(), remaining_bytes: config.max_batch_bytes, full: false }
    }

    fn push(&mut self, record: GroupRecord) {
        let size = record.size();
        // Always accept the first record, or a very small limit would block expiry forever.
        if size > self.remaining_bytes && !self.records.is_empty() {
            self.full = true;
        }
        if !self.full {
            self.remaining_bytes = self.remaining_bytes.saturating_sub(size);
            self.records.push(record);
        }
    }
}

impl Group {
    /// Adds tombstones for expired offsets. Offsets of subscribed or deleted topics do not expire. The group
    /// itself is removed once it has neither offsets nor members.
    pub(super) fn expire(
        &self,
        offsets: &GroupOffsets,
        image: &Image,
        now: Now,
        config: &GroupConfig,
        tombstones: &mut Tombstones,
    ) {
        let mut all_expired = true;
        for (partition, offset) in offsets {
            let has_just_returned = || {
                let returned_at_ms = image
                    .topic(&partition.topic)
                    .and_then(|it| it.history.as_ref()?.returned_at_ms);
                returned_at_ms.is_some_and(|at| {
                    u128::from(now.wall_ms.abs_diff(at)) < config.offsets_retention.as_millis()
                })
            };
            if self.is_expired(partition, offset, now, config)
                && !has_just_returned()
                && !offset.is_set_aside(partition, image)
            {
                tombstones.push(GroupRecord::offset_tombstone(self.id(), partition));
            } else {
                all_expired = false;
            }
        }
        if all_expired
            && self.current_state() == GroupState::Empty
            && self.header().pending.is_empty()
        {
            self.push_group_tombstones(tombstones);
        }
    }

    fn is_expired(
        &self,
        partition: &TopicPartition,
        offset: &CommittedOffset,
        now: Now,
        config: &GroupConfig,
    ) -> bool {
        let Some(start_ms) = self.retention_start_ms() else { return false };
        // Retention starts no earlier than the commit, so that the offsets from a reset of a
        // long-idle group do not expire at once.
        let since = offset.committed_at_ms.max(start_ms);
        // A redrive commits without expiry, which a mirror or a reset does not preserve.
        if self.reads(&partition.topic) || self.id().starts_with(wire::queue::REDRIVE_PREFIX) {
            return false;
        }
        match offset.expires_at_ms {
            Some(at) => now.wall_ms >= at,
            None => {
                let age = u128::try_from(now.wall_ms.saturating_sub(since)).unwrap_or_default();
                age >= config.offsets_retention.as_millis()
            }
        }
    }

    fn push_group_tombstones(&self, tombstones: &mut Tombstones) {
        for reset in &self.header().resets {
            tombstones.push(GroupRecord::reset_tombstone(self.id(), &reset.token));
        }
        for record in self.tombstones() {
            tombstones.push(record);
        }
        tombstones.push(GroupRecord::group_tombstone(self.id()));
    }

    /// Adds tombstones for the offsets of a deleted topic. Offsets committed for a recreated topic
    /// of the same name, which has another ID, are kept.
    pub(super) fn delete_topic_offsets(
        &self,
        offsets: &GroupOffsets,
        topic: &Arc<str>,
        id: TopicId,
        tombstones: &mut Tombstones,
    ) {
        let from = TopicPartition::new(Arc::clone(topic), i32::MIN);
        let to = TopicPartition::new(Arc::clone(topic), i32::MAX);
        for (partition, offset) in offsets.range(from..=to) {
            if offset.stored().is_in_topic(id) {
                tombstones.push(GroupRecord::offset_tombstone(self.id(), partition));
            }
        }
    }

    /// Returns the tombstones for the group and all its offsets. Fails if the group has members.
    pub(super) fn delete(&self, offsets: &GroupOffsets) -> Result<Vec<GroupRecord>, GroupError> {
        if self.current_state() != GroupState::Empty {
            return Err(GroupError::NonEmptyGroup);
        }
        let mut tombstones =
            Tombstones { records: Vec::new(), remaining_bytes: usize::MAX, full: false };
        for partition in offsets.keys() {
            tombstones.push(GroupRecord::offset_tombstone(self.id(), partition));
        }
        self.push_group_tombstones(&mut tombstones);
        Ok(tombstones.records)
    }
}
