//! SyncGroup: the leader submits the assignment, and each member receives its part.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;

use super::ClassicGroup;
use crate::group::protocol::StepContext;
use crate::group::records::GroupRecord;
use crate::group::{GroupError, GroupState, Reply, SyncReply, SyncRequest, Token};

impl ClassicGroup {
    pub(in crate::group) fn sync(
        &mut self,
        token: Token,
        request: SyncRequest,
        step: &mut StepContext<'_>,
    ) {
        if let Err(error) = self.check_sync(&request) {
            step.reply(token, Reply::Sync(Err(error)));
            return;
        }
        let id = Arc::clone(&request.member.member_id);
        match self.state {
            GroupState::PreparingRebalance => {
                step.reply(token, Reply::Sync(Err(GroupError::RebalanceInProgress)));
            }
            GroupState::CompletingRebalance => {
                self.mark_synced(&id);
                let member = self.members.get_mut(&id).expect("the member was checked above");
                if let Some(stale_token) = member.awaiting_sync.replace(token) {
                    // The client has abandoned its earlier request.
                    step.reply(stale_token, Reply::Sync(Err(GroupError::RebalanceInProgress)));
                }
                if self.is_leader(&id) {
                    self.apply_assignment(request.assignments, step);
                }
            }
            GroupState::Stable => {
                self.mark_synced(&id);
                let reply = self.sync_reply(&id);
                step.reply(token, Reply::Sync(Ok(reply)));
            }
            _ => unreachable!("an empty group has no members"),
        }
    }

    fn check_sync(&mut self, request: &SyncRequest) -> Result<(), GroupError> {
        let member = &request.member;
        self.check_member(
            &member.member_id,
            member.instance_id.as_deref(),
            Some(member.generation),
        )?;
        if member.generation != self.header.generation {
            return Err(GroupError::IllegalGeneration);
        }
        let differs = |requested: &Option<Arc<str>>, actual: &Option<Arc<str>>| {
            requested
                .as_ref()
                .zip(actual.as_ref())
                .is_some_and(|(requested, actual)| requested != actual)
        };
        if differs(&request.protocol_type, &self.protocol_type)
            || differs(&request.protocol_name, &self.protocol)
        {
            return Err(GroupError::InconsistentGroupProtocol);
        }
        Ok(())
    }

    fn mark_synced(&mut self, id: &str) {
        self.pending_sync_members.remove(id);
        if self.pending_sync_members.is_empty() {
            self.sync_deadline = None;
        }
    }

    /// Stores the leader's assignment and makes the group stable. A member that the leader omitted
    /// gets an empty assignment.
    fn apply_assignment(
        &mut self,
        assignments: Vec<(Arc<str>, Bytes)>,
        step: &mut StepContext<'_>,
    ) {
        self.assign(assignments.into_iter().collect());
        let record = GroupRecord::from_group(self);
        if !record.fits(step.config) {
            // Kafka returns this error for a group that is too large for its log. All members
            // rejoin.
            self.fail_pending_syncs(GroupError::UnknownServerError, step);
            self.prepare_rebalance(step);
            return;
        }
        step.records.push(record);
        self.transition(GroupState::Stable, step.now);
        let ids: Vec<_> = self.members.keys().cloned().collect();
        for id in ids {
            let reply = self.sync_reply(&id);
            let member = self.members.get_mut(&id).expect("the ID was taken from the member map");
            if let Some(sync_token) = member.awaiting_sync.take() {
                step.reply(sync_token, Reply::Sync(Ok(reply)));
                self.renew_session(&id, step.now);
            }
        }
    }

    fn sync_reply(&self, id: &str) -> SyncReply {
        SyncReply {
            protocol_type: self.protocol_type.clone(),
            protocol_name: self.protocol.clone(),
            assignment: self.members[id].assignment.clone(),
        }
    }

    /// Fails all waiting SyncGroup requests and clears the assignments.
    pub(in crate::group) fn fail_pending_syncs(
        &mut self,
        error: GroupError,
        step: &mut StepContext<'_>,
    ) {
        assert_eq!(
            self.state,
            GroupState::CompletingRebalance,
            "SyncGroup requests wait only in this state"
        );
        self.assign(BTreeMap::new());
        let ids: Vec<_> = self.members.keys().cloned().collect();
        for id in ids {
            let member = self.members.get_mut(&id).expect("the ID was taken from the member map");
            if let Some(sync_token) = member.awaiting_sync.take() {
                step.reply(sync_token, Reply::Sync(Err(error)));
                self.renew_session(&id, step.now);
            }
        }
    }
}
