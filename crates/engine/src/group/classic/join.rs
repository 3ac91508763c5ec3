//! JoinGroup: who may come in, and under which id.

use std::fmt::Write as _;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

use super::{ClassicGroup, MEMBER_BYTES, Member, protocols_bytes};
use crate::group::protocol::{Group, StepContext};
use crate::group::records::GroupRecord;
use crate::group::{GroupConfig, GroupError, GroupState, JoinReply, JoinRequest, Reply, Token};

/// How long a parked join of a member without an id is kept: such a client cannot send heartbeats and
/// its going away is not seen. Kafka's constant.
const NEW_MEMBER_JOIN_TIMEOUT: Duration = Duration::from_secs(300);

/// The longest text of a join: records hold `i16::MAX` bytes, a member id is a text and 37 more.
const MAX_STRING_BYTES: usize = i16::MAX as usize - 37;

/// A member offers a few protocols, and one of them is stored: together they take at most so many batches.
const MAX_PROTOCOL_BATCHES: usize = 4;

/// So many batches all members of a group may take together. What one batch cannot hold of them is not stored anyway.
const MAX_GROUP_BATCHES: usize = 2 * MAX_PROTOCOL_BATCHES;

impl JoinReply {
    /// A join that failed.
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
    /// What can be refused before looking at the group.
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
            // Kafka's answer to a group that its log cannot hold.
            return Err(GroupError::UnknownServerError);
        }
        Ok(())
    }

    /// Why there is no room for what this member brings in addition to what it had brought to `group`, if there is
    /// none.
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
        // Whoever is in, and brings no more than before, stays.
        if additional_bytes > 0 && group_bytes > MAX_GROUP_BATCHES * config.max_batch_bytes {
            return Some(GroupError::GroupMaxSizeReached);
        }
        (additional_bytes > self.available_bytes).then_some(GroupError::CoordinatorNotAvailable)
    }

    /// Protocols by name, the first of each name.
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

    /// `client id or instance id`, dash, a random UUID.
    pub(in crate::group) fn new_member_id(&self) -> Arc<str> {
        let mut id = self.instance_id.as_ref().unwrap_or(&self.client_id).to_string();
        let hex = format!("{:032x}", self.random_id);
        for (index, digit) in hex.chars().enumerate() {
            if matches!(index, 0 | 8 | 12 | 16 | 20) {
                id.push('-');
            }
            write!(id, "{digit}").expect("a String takes all");
        }
        id.into()
    }
}

fn millis(ms: i32) -> Duration {
    Duration::from_millis(u64::try_from(ms).unwrap_or_default())
}

impl ClassicGroup {
    /// A join. `is_new_group`: the group was made for it and is stored even if nothing else is.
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
            assert!(!was_awaiting_join, "a member that waits has its place");
            // Nobody waits any more for it, nor for who was given this id and is no member yet.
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

    /// Why protocols that do not fit in are refused. Where members that came from the log may know one of them, all are
    /// to join again and tell, and the asker comes back after that. Nobody is disturbed twice for those that stay away.
    fn reject_protocols(
        &mut self,
        request: &JoinRequest,
        protocols: &[(Arc<str>, Bytes)],
        step: &mut StepContext<'_>,
    ) -> GroupError {
        if !self.may_support_protocols(&request.protocol_type, protocols) {
            return GroupError::InconsistentGroupProtocol;
        }
        // Whose id was not stored takes its place without one. Nobody has to join for that.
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

    /// The member whose place a join asks for: a static one that comes back without its id takes its own.
    fn target_member_id<'a>(&'a self, request: &'a JoinRequest) -> &'a Arc<str> {
        let instance = request.instance_id.as_ref().filter(|_| request.member_id.is_empty());
        let static_member_id = instance.and_then(|instance| self.static_members.get(instance));
        static_member_id.unwrap_or(&request.member_id)
    }

    /// While members gather, those that wait count, so that a group that has become too big sheds the
    /// last to come back. Otherwise members count.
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

    /// A join without a member id. Returns an answer, or parks the request.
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

    /// A join with a member id. Returns an answer, or parks the request.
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
                // An id that was given to a dynamic member.
                return Some(JoinReply::error(GroupError::UnknownServerError, Arc::clone(id)));
            }
            self.add_member(token, request, id, protocols, step);
            return None;
        }
        if let Err(error) = self.check_member(id, request.instance_id.as_deref(), None) {
            return Some(JoinReply::error(error, Arc::clone(id)));
        }
        let member = self.members.get_mut(id).expect("it was checked");
        let protocols_unchanged = member.protocols == protocols;
        // Now it has told all that it knows.
        member.is_restored = false;
        let skip_rebalance = match self.state {
            GroupState::PreparingRebalance => false,
            // It may have missed the answer to its join.
            GroupState::CompletingRebalance => protocols_unchanged,
            // A leader that joins again wants to assign again.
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
        let member = self.members.get_mut(id).expect("the caller has looked it up");
        member.session_timeout = millis(request.session_timeout_ms);
        member.rebalance_timeout = millis(request.rebalance_timeout_ms);
        self.set_awaiting_join(id, token, step);
    }

    /// A static member comes back without its id, or another process uses its instance id: the new
    /// one takes the place, whoever else waits in it is fenced.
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
        let old_member = self.members.get_mut(old_id).expect("the instance id names a member");
        if let Some(sync_token) = old_member.awaiting_sync.take() {
            step.reply(sync_token, Reply::Sync(Err(fenced)));
        }
        self.replace_member_id(old_id, new_id);
        self.renew_session(new_id, step.now);
        self.update_member(token, request, new_id, protocols, step);
        match self.state {
            GroupState::PreparingRebalance => self.maybe_complete_join(step),
            // The leader may be assigning to the old id right now.
            GroupState::CompletingRebalance => self.prepare_rebalance(step),
            GroupState::Stable
                if self.protocol.as_ref() != Some(&self.select_protocol())
                    || !GroupRecord::from_group(self).fits(step.config) =>
            {
                self.prepare_rebalance(step);
            }
            GroupState::Stable => {
                // Its assignment stays: the group is stored with the new id, nobody else notices.
                let mut reply = self.join_reply(new_id);
                if request.supports_skip_assignment {
                    reply.skip_assignment = self.is_leader(new_id);
                } else {
                    // Older clients would assign anew if told that they lead (KIP-814).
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
