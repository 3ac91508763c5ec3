//! JoinGroup: admission of members and assignment of member IDs.

use std::fmt::Write as _;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

use super::{ClassicGroup, MEMBER_BYTES, Member, protocols_bytes};
use crate::group::protocol::{Group, StepContext};
use crate::group::records::GroupRecord;
use crate::group::{GroupConfig, GroupError, GroupState, JoinReply, JoinRequest, Reply, Token};

/// How long a new member's JoinGroup may wait. Such a client cannot send heartbeats, so its failure
/// would otherwise go unnoticed. Kafka uses the same value.
const NEW_MEMBER_JOIN_TIMEOUT: Duration = Duration::from_secs(300);

/// The maximum length of a string in a JoinGroup. Records hold strings of up to `i16::MAX` bytes,
/// and a member ID is one of these strings plus 37 bytes.
const MAX_STRING_BYTES: usize = i16::MAX as usize - 37;

/// The maximum size of all of a member's protocols, in batches. Only the selected protocol is
/// stored.
const MAX_PROTOCOL_BATCHES: usize = 4;

/// The maximum size of all members of a group, in batches. A group whose record exceeds one batch
/// cannot be stored anyway.
const MAX_GROUP_BATCHES: usize = 2 * MAX_PROTOCOL_BATCHES;

impl JoinReply {
    pub(in crate::group) fn error(error: GroupError, member_id: Arc<str>) -> Self {
        Self {
            error: Some(error),
            generation: -1,
            protocol_type: None,
            protocol_name: None,
            leader: Arc::from(""),
            skip_assignment: false,
            member_id,
            members: Vec::new(),
        }
    }
}

impl JoinRequest {
    /// Validates the parts of the request that do not depend on the group.
    pub(in crate::group) fn check(&self, config: &GroupConfig) -> Result<(), GroupError> {
        if self.group.is_empty() || self.group.len() > MAX_STRING_BYTES {
            return Err(GroupError::InvalidGroupId);
        }
        let session_timeout = millis(self.session_timeout_ms);
        if self.session_timeout_ms < 0
            || session_timeout < config.min_session_timeout
            || session_timeout > config.max_session_timeout
        {
            return Err(GroupError::InvalidSessionTimeout);
        }
        let names = self.protocols.iter().map(|(name, _)| name);
        let mut strings = names
            .chain([&self.protocol_type, &self.client_id, &self.client_host])
            .chain(&self.instance_id);
        if strings.any(|string| string.len() > MAX_STRING_BYTES) {
            return Err(GroupError::InvalidRequest);
        }
        if protocols_bytes(&self.protocols) > MAX_PROTOCOL_BATCHES * config.max_batch_bytes {
            // Kafka returns this error for a group that is too large for its log.
            return Err(GroupError::UnknownServerError);
        }
        Ok(())
    }

    /// Returns an error if this join would exceed the size limit of `group` or the memory budget.
    /// An existing member is charged only for its growth.
    pub(in crate::group) fn check_capacity(
        &self,
        group: Option<&Group>,
        config: &GroupConfig,
    ) -> Option<GroupError> {
        let instance_id_bytes = self.instance_id.as_deref().map_or(0, str::len);
        let string_bytes = instance_id_bytes + self.client_id.len() + self.client_host.len();
        let member_bytes = MEMBER_BYTES + string_bytes + protocols_bytes(&self.protocols);
        let existing = group
            .and_then(Group::as_classic)
            .and_then(|group| group.members.get(group.target_member_id(self)));
        let additional_bytes = member_bytes.saturating_sub(existing.map_or(0, Member::bytes));
        let group_bytes = group.map_or(0, |group| group.member_bytes()) + additional_bytes;
        // An existing member that does not grow is always accepted.
        if additional_bytes > 0 && group_bytes > MAX_GROUP_BATCHES * config.max_batch_bytes {
            return Some(GroupError::GroupMaxSizeReached);
        }
        (additional_bytes > self.available_bytes).then_some(GroupError::CoordinatorNotAvailable)
    }

    /// Returns the protocols without duplicates, keeping the first of each name.
    pub(in crate::group) fn distinct_protocols(&self) -> Vec<(Arc<str>, Bytes)> {
        let mut protocols: Vec<(Arc<str>, Bytes)> = Vec::with_capacity(self.protocols.len());
        let mut seen = std::collections::BTreeSet::new();
        for (name, metadata) in &self.protocols {
            if seen.insert(name) {
                protocols.push((Arc::clone(name), metadata.clone()));
            }
        }
        protocols
    }

    /// Generates a member ID: the instance ID or else the client ID, a dash and a random UUID.
    pub(in crate::group) fn new_member_id(&self) -> Arc<str> {
        let mut id = self.instance_id.as_ref().unwrap_or(&self.client_id).to_string();
        let hex = format!("{:032x}", self.random_id);
        for (index, digit) in hex.chars().enumerate() {
            if matches!(index, 0 | 8 | 12 | 16 | 20) {
                id.push('-');
            }
            write!(id, "{digit}").expect("writing to a String cannot fail");
        }
        id.into()
    }
}

fn millis(ms: i32) -> Duration {
    Duration::from_millis(u64::try_from(ms).unwrap_or_default())
}

impl ClassicGroup {
    /// Handles a JoinGroup. If `is_new_group`, the group was created for this request, and is
    /// stored even if the join writes no other record.
    pub(in crate::group) fn join(
        &mut self,
        token: Token,
        request: &JoinRequest,
        is_new_group: bool,
        step: &mut StepContext<'_>,
    ) {
        let protocols = request.distinct_protocols();
        let is_new_member = request.member_id.is_empty();
        let target_id = Arc::clone(self.target_member_id(request));
        let immediate_reply = if !self.can_accept_member(&target_id, step.config) {
            let removed = self.remove_member(&target_id);
            let was_awaiting_join = removed.is_some_and(|member| member.awaiting_join.is_some());
            assert!(!was_awaiting_join, "a member that is awaiting a join is always accepted");
            // The rebalance no longer waits for this member, even if it was only pending.
            self.maybe_complete_join(step);
            Some(JoinReply::error(GroupError::GroupMaxSizeReached, Arc::from("")))
        } else if !self.supports_protocols(&target_id, &request.protocol_type, &protocols) {
            let error = self.reject_protocols(request, &protocols, step);
            Some(JoinReply::error(error, Arc::clone(&request.member_id)))
        } else if is_new_member {
            self.join_new_member(token, request, protocols, step)
        } else {
            self.join_existing_member(token, request, protocols, step)
        };
        if let Some(reply) = immediate_reply {
            step.reply(token, Reply::Join(reply));
        }
        if is_new_group && step.records.is_empty() {
            step.records.push(GroupRecord::empty_group(&self.header.id));
        }
    }

    /// Returns the error for protocols that the group does not support. If restored members might
    /// support one of them, starts a rebalance to collect their full lists, and returns a retriable
    /// error. This happens only in the restored generation, so absent members cannot cause repeated
    /// rebalances.
    fn reject_protocols(
        &mut self,
        request: &JoinRequest,
        protocols: &[(Arc<str>, Bytes)],
        step: &mut StepContext<'_>,
    ) -> GroupError {
        if !self.may_support_protocols(&request.protocol_type, protocols) {
            return GroupError::InconsistentGroupProtocol;
        }
        // A static member whose latest ID was not stored rejoins without an ID, which needs no
        // rebalance.
        let id = &request.member_id;
        if !id.is_empty()
            && !self.header.pending.contains_key(id)
            && let Err(error) = self.check_member(id, request.instance_id.as_deref(), None)
        {
            return error;
        }
        if self.state == GroupState::Stable && self.is_restored {
            self.prepare_rebalance(step);
        }
        GroupError::CoordinatorNotAvailable
    }

    /// Returns the ID of the member that this join would update or replace. For a static member
    /// that rejoins without an ID, that is the current ID of its instance.
    fn target_member_id<'a>(&'a self, request: &'a JoinRequest) -> &'a Arc<str> {
        let instance =
            if request.member_id.is_empty() { request.instance_id.as_ref() } else { None };
        let static_member_id = instance.and_then(|instance| self.static_members.get(instance));
        static_member_id.unwrap_or(&request.member_id)
    }

    /// Whether the group's size limit allows this member. During the join phase only members that
    /// have rejoined count, so an oversized group drops the last ones to rejoin. Otherwise all
    /// members count.
    fn can_accept_member(&self, member_id: &str, config: &GroupConfig) -> bool {
        let member = self.members.get(member_id);
        match self.state {
            GroupState::PreparingRebalance => {
                member.is_some_and(|member| member.awaiting_join.is_some())
                    || self.num_awaiting_join() < config.max_size
            }
            GroupState::CompletingRebalance | GroupState::Stable => {
                member.is_some() || self.members.len() < config.max_size
            }
            _ => true,
        }
    }

    /// Handles a JoinGroup without a member ID. Returns the reply if there is an immediate one.
    fn join_new_member(
        &mut self,
        token: Token,
        request: &JoinRequest,
        protocols: Vec<(Arc<str>, Bytes)>,
        step: &mut StepContext<'_>,
    ) -> Option<JoinReply> {
        let id = request.new_member_id();
        if let Some(instance) = &request.instance_id {
            if let Some(static_member_id) = self.static_members.get(instance).cloned() {
                self.replace_static_member(
                    token,
                    request,
                    (&static_member_id, &id),
                    protocols,
                    step,
                );
            } else {
                self.add_member(token, request, &id, protocols, step);
            }
            return None;
        }
        if !request.require_member_id {
            self.add_member(token, request, &id, protocols, step);
            return None;
        }
        if self.header.pending.len() >= step.config.max_pending_members {
            return Some(JoinReply::error(GroupError::GroupMaxSizeReached, Arc::from("")));
        }
        let deadline = step.now.after(millis(request.session_timeout_ms));
        self.header.add_pending(&id, deadline);
        Some(JoinReply::error(GroupError::MemberIdRequired, id))
    }

    /// Handles a JoinGroup with a member ID. Returns the reply if there is an immediate one.
    fn join_existing_member(
        &mut self,
        token: Token,
        request: &JoinRequest,
        protocols: Vec<(Arc<str>, Bytes)>,
        step: &mut StepContext<'_>,
    ) -> Option<JoinReply> {
        let id = &request.member_id;
        if self.header.pending.contains_key(id) {
            if request.instance_id.is_some() {
                // Pending IDs are only assigned to dynamic members.
                return Some(JoinReply::error(GroupError::UnknownServerError, Arc::clone(id)));
            }
            self.add_member(token, request, id, protocols, step);
            return None;
        }
        if let Err(error) = self.check_member(id, request.instance_id.as_deref(), None) {
            return Some(JoinReply::error(error, Arc::clone(id)));
        }
        let member = self.members.get_mut(id).expect("the member was checked above");
        let protocols_unchanged = member.protocols == protocols;
        // The request has the member's full list of protocols.
        member.is_restored = false;
        let skip_rebalance = match self.state {
            GroupState::PreparingRebalance => false,
            // The member may have missed its JoinGroup response.
            GroupState::CompletingRebalance => protocols_unchanged,
            // A leader rejoins in order to compute a new assignment.
            GroupState::Stable => protocols_unchanged && !self.is_leader(id),
            _ => unreachable!("an empty group has no members"),
        };
        if skip_rebalance {
            return Some(self.join_reply(id));
        }
        self.update_member(token, request, id, protocols, step);
        self.rebalance_or_complete(step);
        None
    }

    fn add_member(
        &mut self,
        token: Token,
        request: &JoinRequest,
        id: &Arc<str>,
        protocols: Vec<(Arc<str>, Bytes)>,
        step: &mut StepContext<'_>,
    ) {
        if self.state == GroupState::PreparingRebalance && self.is_initial_rebalance {
            self.new_member_added = true;
        }
        let member = Member {
            id: Arc::clone(id),
            instance_id: request.instance_id.clone(),
            client_id: Arc::clone(&request.client_id),
            client_host: Arc::clone(&request.client_host),
            session_timeout: millis(request.session_timeout_ms),
            rebalance_timeout: millis(request.rebalance_timeout_ms),
            protocols,
            assignment: Bytes::new(),
            awaiting_join: Some(token),
            awaiting_sync: None,
            is_new: true,
            is_restored: false,
            awaiting_contact: false,
            deadline: step.now.after(NEW_MEMBER_JOIN_TIMEOUT),
            join_order: 0,
        };
        self.insert_member(member, &request.protocol_type);
        self.rebalance_or_complete(step);
    }

    fn update_member(
        &mut self,
        token: Token,
        request: &JoinRequest,
        id: &str,
        protocols: Vec<(Arc<str>, Bytes)>,
        step: &mut StepContext<'_>,
    ) {
        self.set_protocols(id, protocols);
        let member = self.members.get_mut(id).expect("the caller checked that the member exists");
        member.session_timeout = millis(request.session_timeout_ms);
        member.rebalance_timeout = millis(request.rebalance_timeout_ms);
        self.set_awaiting_join(id, token, step);
    }

    /// Replaces a static member that rejoins without its ID, or whose instance ID another process
    /// has taken. The old member's waiting requests fail with `FENCED_INSTANCE_ID`.
    fn replace_static_member(
        &mut self,
        token: Token,
        request: &JoinRequest,
        (old_id, new_id): (&Arc<str>, &Arc<str>),
        protocols: Vec<(Arc<str>, Bytes)>,
        step: &mut StepContext<'_>,
    ) {
        let previous_leader = self.leader.clone();
        let fenced = GroupError::FencedInstanceId;
        self.reply_to_join(old_id, JoinReply::error(fenced, Arc::clone(old_id)), step);
        let old_member = self.members.get_mut(old_id).expect("the instance ID maps to a member");
        if let Some(sync_token) = old_member.awaiting_sync.take() {
            step.reply(sync_token, Reply::Sync(Err(fenced)));
        }
        self.replace_member_id(old_id, new_id);
        self.renew_session(new_id, step.now);
        self.update_member(token, request, new_id, protocols, step);
        match self.state {
            GroupState::PreparingRebalance => self.maybe_complete_join(step),
            // The leader may be computing an assignment for the old ID.
            GroupState::CompletingRebalance => self.prepare_rebalance(step),
            GroupState::Stable
                if self.protocol.as_ref() != Some(&self.select_protocol())
                    || !GroupRecord::from_group(self).fits(step.config) =>
            {
                self.prepare_rebalance(step);
            }
            GroupState::Stable => {
                // The assignment is unchanged. Store the group with the new ID, without a
                // rebalance.
                let mut reply = self.join_reply(new_id);
                if request.supports_skip_assignment {
                    reply.skip_assignment = self.is_leader(new_id);
                } else {
                    // An older client would compute a new assignment if it saw itself as the leader
                    // (KIP-814).
                    reply.leader = previous_leader.unwrap_or_default();
                    reply.members.clear();
                }
                self.reply_to_join(new_id, reply, step);
                step.records.push(GroupRecord::from_group(self));
            }
            _ => unreachable!("an empty group has no members"),
        }
    }
}
