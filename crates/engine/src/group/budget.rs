//! Limits the memory for state that remains after a group's members leave: the group itself, its
//! committed offsets and its journal of offset resets.
//!
//! Only requests that add state are rejected. A coordinator that loads more than the limit still
//! serves its existing groups.

use std::sync::Arc;

use super::header::GroupHeader;
use super::offset_store::offset_bytes;
use super::{CommitReply, GroupError, Groups, JoinReply, OffsetToCommit, Reply, Request};
use crate::TopicPartition;

/// Estimated memory of a group without members and offsets, besides its id.
const GROUP_BYTES: usize = 6656;

/// The memory for groups and offsets, which all coordinators of a broker share.
#[derive(Clone, Copy, Debug)]
pub struct RetainedMemory {
    /// Bytes in use.
    pub used: usize,
    /// New offsets are refused above this, and new groups above three quarters of it.
    pub limit: usize,
}

pub(super) fn group_bytes(id: &str) -> usize {
    GROUP_BYTES + id.len()
}

impl Groups {
    /// Estimated memory of the groups and their offsets, without members.
    pub fn retained_bytes(&self) -> usize {
        self.group_bytes + self.offsets.bytes()
    }

    /// Sets the broker-wide memory usage and limit that later requests are checked against.
    pub fn set_retained_memory(&mut self, memory: RetainedMemory) {
        self.retained = memory;
    }

    pub(super) fn change_journal(&mut self, id: &Arc<str>, change: impl FnOnce(&mut GroupHeader)) {
        let group = self.group_mut(id).header_mut();
        let before = group.journal_bytes();
        change(group);
        let after = group.journal_bytes();
        self.group_bytes = self.group_bytes - before + after;
    }

    /// Whether there is memory for an offset reset or a transactional commit. These add state even
    /// for existing offsets, so they may exceed the limit by a quarter and still work at the limit.
    pub(super) fn has_reserve_memory(&self) -> bool {
        self.retained.used < self.retained.limit.saturating_add(self.retained.limit / 4)
    }

    /// Returns an error reply if the request would exceed the memory limit.
    pub(super) fn reject_if_over_budget(&self, request: &Request) -> Option<Reply> {
        const FULL: GroupError = GroupError::CoordinatorNotAvailable;
        let explained =
            || FULL.with_message("the coordinator's memory for groups and offsets is exhausted");
        match request {
            Request::ConsumerHeartbeat(it, _)
                if it.member_epoch == 0 && !self.admits_group(&it.group_id) =>
            {
                Some(Reply::ConsumerHeartbeat(Err(explained())))
            }
            Request::StreamsHeartbeat(it, _)
                if it.member_epoch == 0 && !self.admits_group(&it.group_id) =>
            {
                Some(Reply::StreamsHeartbeat(Err(explained())))
            }
            Request::Join(it) if !self.admits_group(&it.group) => {
                Some(Reply::Join(JoinReply::error(FULL, Arc::clone(&it.member_id))))
            }
            Request::Commit(it) if !self.admits_commit(&it.group, &it.offsets) => {
                Some(Reply::Commit(CommitReply::error(it, FULL)))
            }
            Request::Import(it) if !self.admits_commit(&it.group, &it.offsets) => {
                Some(Reply::Import(Err(FULL)))
            }
            Request::Reset(it) => {
                let offsets = it.targets.iter().map(|it| (&it.partition, &*it.metadata));
                let is_admitted = self.is_share_group(&it.group)
                    || (self.has_reserve_memory() && self.admits_offsets(&it.group, offsets));
                (!is_admitted).then_some(Reply::Reset(Err(FULL)))
            }
            _ => None,
        }
    }

    pub(super) fn admits_commit(&self, group: &str, offsets: &[OffsetToCommit]) -> bool {
        self.admits_offsets(group, offsets.iter().map(|it| (&it.partition, &*it.metadata)))
    }

    /// Whether the group exists or may be created. New groups are rejected at three quarters of the
    /// limit, so that existing groups can still commit offsets for new partitions.
    fn admits_group(&self, id: &str) -> bool {
        self.retained.used < self.retained.limit / 4 * 3 || self.groups.contains_key(id)
    }

    fn admits_offsets<'a>(
        &self,
        group: &str,
        mut offsets: impl Iterator<Item = (&'a TopicPartition, &'a str)>,
    ) -> bool {
        let fits_in_place = |(partition, metadata): (&TopicPartition, &str)| {
            let stored = self.offsets.group_offsets(group).get(partition);
            stored.is_some_and(|it| {
                offset_bytes(partition, metadata) <= offset_bytes(partition, &it.metadata)
            })
        };
        self.admits_group(group)
            && (self.retained.used < self.retained.limit || offsets.all(fits_in_place))
    }
}
