//! Fences offset commits and fetches by member epoch.

use super::membership::Membership;
use super::records::StoredProtocol;
use crate::group::protocol::Group;
use crate::group::{CommitRequest, GroupError, Groups};

impl<P: StoredProtocol> Membership<P> {
    pub(in crate::group) fn check_commit(&self, request: &CommitRequest) -> Result<(), GroupError> {
        let epoch = request.member.generation;
        if epoch < 0 && self.members.is_empty() {
            return Ok(());
        }
        let member = self.validate_member(&request.member.member_id, None)?;
        // An older epoch is valid for partitions that the member has owned ever since (KIP-1251).
        let has_owned = |offset| {
            let since = self
                .protocol
                .assignable_for_offset(offset)
                .and_then(|it| member.current.assignment_epoch(&it));
            since.is_some_and(|since| since <= epoch)
        };
        if epoch == member.current.epoch
            || (epoch < member.current.epoch && request.offsets.iter().all(has_owned))
        {
            Ok(())
        } else if P::is_classic(&member.metadata) {
            Err(GroupError::IllegalGeneration)
        } else {
            Err(GroupError::StaleMemberEpoch)
        }
    }
}

impl Groups {
    /// Checks the member that an OffsetFetch names. A request without an epoch is always allowed.
    pub fn check_offset_fetch(
        &self,
        group: &str,
        member_id: &str,
        epoch: i32,
    ) -> Result<(), GroupError> {
        let group = if epoch >= 0 { self.groups.get(group) } else { None };
        let current = match group {
            Some(Group::Consumer(group)) => {
                group.membership.validate_member(member_id, None)?.current.epoch
            }
            Some(Group::Streams(group)) => {
                group.membership.validate_member(member_id, None)?.current.epoch
            }
            Some(Group::Classic(_) | Group::Share(_)) | None => return Ok(()),
        };
        if epoch == current { Ok(()) } else { Err(GroupError::StaleMemberEpoch) }
    }
}
