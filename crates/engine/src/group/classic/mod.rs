//! The state of one classic group: its members, its rebalance state and its waiting requests.
//!
//! This file has the rules for membership, leadership, protocol selection and member identity. The
//! state transitions are in `join`, `rebalance`, `sync` and `membership`.

mod join;
mod membership;
mod protocol;
mod rebalance;
mod sync;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

use super::header::GroupHeader;
use super::protocol::StepContext;
use super::records::{GroupSnapshot, MemberSnapshot};
use super::reset::Reset;
use super::{
    GroupDescription, GroupError, GroupState, JoinReply, JoinedMember, MemberDescription, Reply,
    Token,
};
use crate::Now;

/// The estimated fixed memory of a member or pending member, excluding its strings and metadata.
pub(super) const MEMBER_BYTES: usize = 128;

/// A member of a classic group.
#[derive(Debug)]
pub(super) struct Member {
    pub(super) id: Arc<str>,
    pub(super) instance_id: Option<Arc<str>>,
    pub(super) client_id: Arc<str>,
    pub(super) client_host: Arc<str>,
    pub(super) session_timeout: Duration,
    pub(super) rebalance_timeout: Duration,
    /// The supported protocols in order of preference, without duplicate names.
    pub(super) protocols: Vec<(Arc<str>, Bytes)>,
    pub(super) assignment: Bytes,
    /// The member's waiting JoinGroup request.
    pub(super) awaiting_join: Option<Token>,
    /// The member's waiting SyncGroup request.
    pub(super) awaiting_sync: Option<Token>,
    /// Whether the member has yet to receive a JoinGroup response, and so cannot send heartbeats.
    pub(super) is_new: bool,
    /// Whether the member has not rejoined since it was restored from the log. The log stores only
    /// the selected protocol, so `protocols` may be incomplete.
    pub(super) is_restored: bool,
    /// Whether the member has sent no request since it was restored from the log.
    pub(super) awaiting_contact: bool,
    /// When the member's session expires.
    pub(super) deadline: Duration,
    /// The member's position in join order. The oldest member becomes the leader.
    pub(super) join_order: u64,
}

impl Member {
    /// Whether the session can expire. A member that is waiting for a response need not send
    /// heartbeats. A new member is the exception, because its client may have gone.
    pub(super) fn may_expire(&self) -> bool {
        self.is_new || (self.awaiting_join.is_none() && self.awaiting_sync.is_none())
    }

    /// Returns the member's estimated memory.
    pub(super) fn bytes(&self) -> usize {
        let instance_id_bytes = self.instance_id.as_deref().map_or(0, str::len);
        let string_bytes =
            self.id.len() + instance_id_bytes + self.client_id.len() + self.client_host.len();
        MEMBER_BYTES + string_bytes + protocols_bytes(&self.protocols) + self.assignment.len()
    }

    fn supports_protocol(&self, protocol: &str) -> bool {
        self.protocols.iter().any(|(name, _)| **name == *protocol)
    }

    /// Returns the member's metadata for `protocol`, which is empty if it is unsupported.
    pub(super) fn metadata(&self, protocol: Option<&str>) -> Bytes {
        let entry = self.protocols.iter().find(|(name, _)| Some(&**name) == protocol);
        entry.map(|(_, metadata)| metadata.clone()).unwrap_or_default()
    }
}

/// Returns the total size of the protocols' names and metadata.
pub(super) fn protocols_bytes(protocols: &[(Arc<str>, Bytes)]) -> usize {
    protocols.iter().map(|(name, metadata)| name.len() + metadata.len()).sum()
}

/// The timer that ends the join phase.
#[derive(Clone, Copy, Debug)]
pub(super) enum JoinTimer {
    /// The initial rebalance of an empty group. It is extended, by at most `remaining`, while new
    /// members keep joining.
    Initial { at: Duration, delay: Duration, remaining: Duration },
    /// A rebalance that waits for the members of the previous generation to rejoin.
    Rejoin { at: Duration },
}

impl JoinTimer {
    pub(super) fn at(self) -> Duration {
        match self {
            Self::Initial { at, .. } | Self::Rejoin { at } => at,
        }
    }

    pub(super) fn at_mut(&mut self) -> &mut Duration {
        match self {
            Self::Initial { at, .. } | Self::Rejoin { at } => at,
        }
    }
}

/// A group that uses JoinGroup and SyncGroup, or only stores offsets.
#[derive(Debug)]
pub(super) struct ClassicGroup {
    pub(super) header: GroupHeader,
    pub(super) state: GroupState,
    /// Whether the previous state was `Empty`.
    pub(super) is_initial_rebalance: bool,
    /// Whether the generation is still the one that was loaded from the log.
    pub(super) is_restored: bool,
    /// `None` for an offsets-only group.
    pub(super) protocol_type: Option<Arc<str>>,
    /// The protocol that was selected for this generation.
    pub(super) protocol: Option<Arc<str>>,
    pub(super) leader: Option<Arc<str>>,
    /// The wall-clock time of the last state change, if known.
    pub(super) state_since_ms: Option<i64>,
    pub(super) members: BTreeMap<Arc<str>, Member>,
    /// Maps instance IDs to member IDs.
    pub(super) static_members: BTreeMap<Arc<str>, Arc<str>>,
    /// Members of this generation that have not synced yet.
    pub(super) pending_sync_members: BTreeSet<Arc<str>>,
    /// The deadline for `pending_sync_members` to sync.
    pub(super) sync_deadline: Option<Duration>,
    pub(super) join_timer: Option<JoinTimer>,
    /// Whether a member joined during the current initial rebalance delay.
    pub(super) new_member_added: bool,
    /// The topics that the members subscribe to; `None` if unknown.
    pub(super) subscribed_topics: Option<BTreeSet<Arc<str>>>,
    /// Estimated memory of the members.
    member_bytes: usize,
    /// The number of members with a waiting JoinGroup.
    joining: usize,
    /// The number of members that support each protocol.
    protocol_counts: BTreeMap<Arc<str>, usize>,
    next_join_order: u64,
}

impl ClassicGroup {
    pub(super) fn new(header: GroupHeader) -> Self {
        Self {
            header,
            state: GroupState::Empty,
            is_initial_rebalance: false,
            is_restored: false,
            protocol_type: None,
            protocol: None,
            leader: None,
            state_since_ms: None,
            members: BTreeMap::new(),
            static_members: BTreeMap::new(),
            pending_sync_members: BTreeSet::new(),
            sync_deadline: None,
            join_timer: None,
            new_member_added: false,
            subscribed_topics: None,
            member_bytes: 0,
            joining: 0,
            protocol_counts: BTreeMap::new(),
            next_join_order: 0,
        }
    }

    pub(super) fn transition(&mut self, to: GroupState, now: Now) {
        use GroupState::{CompletingRebalance, Empty, PreparingRebalance, Stable};
        assert!(
            matches!(
                (self.state, to),
                (Empty | Stable | CompletingRebalance, PreparingRebalance)
                    | (PreparingRebalance, CompletingRebalance | Empty)
                    | (CompletingRebalance, Stable)
            ),
            "invalid group state transition from {} to {to}",
            self.state
        );
        self.is_initial_rebalance = self.state == Empty;
        self.state = to;
        self.state_since_ms = Some(now.wall_ms);
    }

    // Members.

    /// Adds a member. The first member sets the group's protocol type and becomes the leader.
    pub(super) fn insert_member(&mut self, mut member: Member, protocol_type: &Arc<str>) {
        if self.members.is_empty() {
            self.protocol_type = Some(Arc::clone(protocol_type));
        }
        if let Some(instance) = &member.instance_id {
            let previous = self.static_members.insert(Arc::clone(instance), Arc::clone(&member.id));
            assert!(previous.is_none(), "instance IDs are unique");
        }
        if self.leader.is_none() {
            self.leader = Some(Arc::clone(&member.id));
        }
        self.header.remove_pending(&member.id);
        self.member_bytes += member.bytes();
        self.count_protocols(&member.protocols, true);
        self.joining += usize::from(member.awaiting_join.is_some());
        member.join_order = self.next_join_order;
        self.next_join_order += 1;
        self.header.schedule_wakeup(member.deadline);
        let previous = self.members.insert(Arc::clone(&member.id), member);
        assert!(previous.is_none(), "member IDs are unique");
    }

    /// Removes a member and returns it, with any waiting requests. If it was the leader, the oldest
    /// remaining member takes over.
    pub(super) fn remove_member(&mut self, id: &str) -> Option<Member> {
        self.header.remove_pending(id);
        self.pending_sync_members.remove(id);
        let member = self.members.remove(id)?;
        self.member_bytes -= member.bytes();
        self.count_protocols(&member.protocols, false);
        self.joining -= usize::from(member.awaiting_join.is_some());
        if let Some(instance) = &member.instance_id {
            self.static_members.remove(instance);
        }
        if self.is_leader(id) {
            let oldest = self.members.values().min_by_key(|member| member.join_order);
            self.leader = oldest.map(|member| Arc::clone(&member.id));
        }
        Some(member)
    }

    /// Changes a static member's ID when another process replaces it. Its assignment and leadership
    /// are kept.
    pub(super) fn replace_member_id(&mut self, old_id: &str, new_id: &Arc<str>) {
        let mut member = self.members.remove(old_id).expect("the instance ID maps to a member");
        assert!(
            member.awaiting_join.is_none() && member.awaiting_sync.is_none(),
            "the old member has no waiting request"
        );
        self.member_bytes = self.member_bytes - old_id.len() + new_id.len();
        member.id = Arc::clone(new_id);
        member.is_new = false;
        member.is_restored = false;
        member.awaiting_contact = false;
        if self.is_leader(old_id) {
            self.leader = Some(Arc::clone(new_id));
        }
        if self.pending_sync_members.remove(old_id) {
            self.pending_sync_members.insert(Arc::clone(new_id));
        }
        let instance = member.instance_id.clone().expect("only static members are replaced");
        self.static_members.insert(instance, Arc::clone(new_id));
        self.members.insert(Arc::clone(new_id), member);
    }

    pub(super) fn set_protocols(&mut self, id: &str, protocols: Vec<(Arc<str>, Bytes)>) {
        let member = self.members.get_mut(id).expect("the caller checked that the member exists");
        let old_protocols = std::mem::replace(&mut member.protocols, protocols);
        let new_protocols = member.protocols.clone();
        self.member_bytes =
            self.member_bytes - protocols_bytes(&old_protocols) + protocols_bytes(&new_protocols);
        self.count_protocols(&old_protocols, false);
        self.count_protocols(&new_protocols, true);
    }

    /// Sets each member's assignment. Members missing from `assignments` get an empty one.
    pub(super) fn assign(&mut self, mut assignments: BTreeMap<Arc<str>, Bytes>) {
        for member in self.members.values_mut() {
            let assignment = assignments.remove(&member.id).unwrap_or_default();
            self.member_bytes = self.member_bytes - member.assignment.len() + assignment.len();
            member.assignment = assignment;
        }
    }

    fn count_protocols(&mut self, protocols: &[(Arc<str>, Bytes)], increment: bool) {
        for (name, _) in protocols {
            let count = self.protocol_counts.entry(Arc::clone(name)).or_default();
            if increment {
                *count += 1;
            } else {
                *count -= 1;
                if *count == 0 {
                    self.protocol_counts.remove(name);
                }
            }
        }
    }

    pub(super) fn is_leader(&self, id: &str) -> bool {
        self.leader.as_deref() == Some(id)
    }

    /// Checks that the member exists and that its instance ID, if any, maps to it (KIP-345).
    ///
    /// `FENCED_INSTANCE_ID` is fatal to the client, so a mismatch returns `UNKNOWN_MEMBER_ID`
    /// instead in two cases:
    /// - The sender's generation is older than a reset, which removed it.
    /// - The instance's member was restored from the log and has not made contact. The sender may
    ///   have replaced it without that being stored.
    pub(super) fn check_member(
        &mut self,
        id: &str,
        instance_id: Option<&str>,
        generation: Option<i32>,
    ) -> Result<(), GroupError> {
        if let Some(instance_id) = instance_id {
            let current_id =
                self.static_members.get(instance_id).ok_or(GroupError::UnknownMemberId)?;
            if **current_id != *id {
                let fenced_generation = self
                    .header
                    .resets
                    .last()
                    .map(|reset| reset.generation)
                    .max(self.header.fenced_below);
                let removed_by_reset = generation
                    .zip(fenced_generation)
                    .is_some_and(|(generation, fenced_generation)| generation < fenced_generation);
                return Err(if removed_by_reset || self.members[current_id].awaiting_contact {
                    GroupError::UnknownMemberId
                } else {
                    GroupError::FencedInstanceId
                });
            }
        }
        let member = self.members.get_mut(id).ok_or(GroupError::UnknownMemberId)?;
        member.awaiting_contact = false;
        Ok(())
    }

    pub(super) fn rebalance_timeout(&self) -> Duration {
        self.members.values().map(|member| member.rebalance_timeout).max().unwrap_or_default()
    }

    // Waiting requests.

    /// Returns the number of members with a waiting JoinGroup.
    pub(super) fn num_awaiting_join(&self) -> usize {
        self.joining
    }

    pub(super) fn all_joined(&self) -> bool {
        self.joining == self.members.len() && self.header.pending.is_empty()
    }

    /// Makes `token` the member's waiting JoinGroup. An earlier one, which the client has
    /// abandoned, fails with `REBALANCE_IN_PROGRESS`.
    pub(super) fn set_awaiting_join(&mut self, id: &str, token: Token, step: &mut StepContext<'_>) {
        self.reply_to_join(
            id,
            JoinReply::error(GroupError::RebalanceInProgress, Arc::from(id)),
            step,
        );
        let member = self.members.get_mut(id).expect("the caller checked that the member exists");
        member.awaiting_join = Some(token);
        self.joining += 1;
    }

    /// Replies to the member's waiting JoinGroup, if it has one.
    pub(super) fn reply_to_join(&mut self, id: &str, reply: JoinReply, step: &mut StepContext<'_>) {
        let join_token = self.members.get_mut(id).and_then(|member| member.awaiting_join.take());
        if let Some(token) = join_token {
            self.joining -= 1;
            step.reply(token, Reply::Join(reply));
        }
    }

    // Protocols.

    /// Whether a join as `member_id` with this protocol type and these protocols is compatible with
    /// the group.
    pub(super) fn supports_protocols(
        &self,
        member_id: &str,
        protocol_type: &str,
        protocols: &[(Arc<str>, Bytes)],
    ) -> bool {
        if self.state == GroupState::Empty {
            return !protocol_type.is_empty() && !protocols.is_empty();
        }
        // A restored member supports the protocols in its own request, even those that the log did
        // not store.
        let restored = self.members.get(member_id).filter(|member| member.is_restored);
        let is_common = |name: &str| {
            let newly_supported = restored.is_some_and(|member| !member.supports_protocol(name));
            self.support_count(name) + usize::from(newly_supported) == self.members.len()
        };
        self.protocol_type.as_deref() == Some(protocol_type)
            && protocols.iter().any(|(name, _)| is_common(name))
    }

    /// Whether all members might support one of the protocols. The full lists of restored members
    /// are not known yet.
    pub(super) fn may_support_protocols(
        &self,
        protocol_type: &str,
        protocols: &[(Arc<str>, Bytes)],
    ) -> bool {
        let may_support =
            |member: &Member, name: &str| member.is_restored || member.supports_protocol(name);
        let may_be_common =
            |name: &str| self.members.values().all(|member| may_support(member, name));
        self.protocol_type.as_deref() == Some(protocol_type)
            && protocols.iter().any(|(name, _)| may_be_common(name))
    }

    /// Returns the number of members that support the protocol.
    fn support_count(&self, protocol: &str) -> usize {
        self.protocol_counts.get(protocol).copied().unwrap_or_default()
    }

    fn is_supported_by_all(&self, protocol: &str) -> bool {
        self.support_count(protocol) == self.members.len()
    }

    /// Selects the protocol that most members prefer, among those that all support. The oldest
    /// member's preference breaks a tie.
    pub(super) fn select_protocol(&self) -> Arc<str> {
        let mut votes: BTreeMap<&Arc<str>, usize> = BTreeMap::new();
        for member in self.members.values() {
            let preferred =
                member.protocols.iter().find(|(name, _)| self.is_supported_by_all(name));
            let (name, _) = preferred.expect("all members share a protocol");
            *votes.entry(name).or_default() += 1;
        }
        let max_votes = votes.values().max().copied().unwrap_or_default();
        let oldest = self.members.values().min_by_key(|member| member.join_order);
        let oldest = oldest.expect("the group has members");
        let selected =
            oldest.protocols.iter().find(|(name, _)| votes.get(name) == Some(&max_votes));
        match selected {
            Some((name, _)) => Arc::clone(name),
            None => unreachable!("the oldest member supports every common protocol"),
        }
    }

    pub(super) fn uses_consumer_protocol(&self) -> bool {
        self.protocol_type.as_deref() == Some("consumer")
    }

    /// Recomputes the subscribed topics from the members' metadata for the selected protocol.
    pub(super) fn refresh_subscriptions(&mut self) {
        self.subscribed_topics = self.read_subscriptions();
    }

    fn read_subscriptions(&self) -> Option<BTreeSet<Arc<str>>> {
        if !self.uses_consumer_protocol() {
            return None;
        }
        let mut topics = BTreeSet::new();
        for member in self.members.values() {
            let metadata = member.metadata(Some(self.protocol.as_deref()?));
            topics.append(&mut super::records::subscribed_topics(&metadata)?);
        }
        Some(topics)
    }

    // Replies, snapshots and descriptions.

    /// Returns the member list for the leader's JoinGroup reply, oldest first.
    pub(super) fn joined_members(&self) -> Vec<JoinedMember> {
        let mut members: Vec<_> = self.members.values().collect();
        members.sort_by_key(|member| member.join_order);
        let protocol = self.protocol.as_deref();
        let joined = members.into_iter().map(|member| JoinedMember {
            member_id: Arc::clone(&member.id),
            instance_id: member.instance_id.clone(),
            metadata: member.metadata(protocol),
        });
        joined.collect()
    }

    /// Builds the JoinGroup reply for a member of the current generation.
    pub(super) fn join_reply(&self, id: &Arc<str>) -> JoinReply {
        JoinReply {
            error: None,
            generation: self.header.generation,
            protocol_type: self.protocol_type.clone(),
            protocol_name: self.protocol.clone(),
            leader: self.leader.clone().unwrap_or_default(),
            skip_assignment: false,
            member_id: Arc::clone(id),
            members: if self.is_leader(id) { self.joined_members() } else { Vec::new() },
        }
    }

    /// Returns the group's stored form.
    pub(super) fn snapshot(&self) -> GroupSnapshot {
        let mut members: Vec<_> = self.members.values().collect();
        members.sort_by_key(|member| member.join_order);
        let protocol = self.protocol.as_deref();
        GroupSnapshot {
            protocol_type: self.protocol_type.clone().unwrap_or_default(),
            generation: self.header.generation,
            protocol: self.protocol.clone(),
            leader: self.leader.clone(),
            state_since_ms: self.state_since_ms.unwrap_or(-1),
            members: members
                .into_iter()
                .map(|member| MemberSnapshot {
                    id: Arc::clone(&member.id),
                    instance_id: member.instance_id.clone(),
                    client_id: Arc::clone(&member.client_id),
                    client_host: Arc::clone(&member.client_host),
                    rebalance_timeout: member.rebalance_timeout,
                    session_timeout: member.session_timeout,
                    subscription: member.metadata(protocol),
                    assignment: member.assignment.clone(),
                })
                .collect(),
        }
    }

    /// Rebuilds a group from its record.
    pub(super) fn restore(header: GroupHeader, snapshot: GroupSnapshot) -> Self {
        let mut group = Self::new(header);
        group.header.generation = snapshot.generation;
        group.is_restored = true;
        for member in snapshot.members {
            let protocol = snapshot.protocol.clone().unwrap_or_default();
            let restored = Member {
                id: member.id,
                instance_id: member.instance_id,
                client_id: member.client_id,
                client_host: member.client_host,
                session_timeout: member.session_timeout,
                rebalance_timeout: member.rebalance_timeout,
                protocols: vec![(protocol, member.subscription)],
                assignment: member.assignment,
                awaiting_join: None,
                awaiting_sync: None,
                is_new: false,
                is_restored: true,
                awaiting_contact: true,
                deadline: Duration::MAX,
                join_order: 0,
            };
            group.state = GroupState::Stable;
            group.insert_member(restored, &snapshot.protocol_type);
        }
        group.protocol_type =
            Some(snapshot.protocol_type).filter(|protocol_type| !protocol_type.is_empty());
        group.protocol = snapshot.protocol;
        group.leader = snapshot.leader;
        group.state_since_ms = Some(snapshot.state_since_ms).filter(|since| *since >= 0);
        group.header.wake = None;
        group.refresh_subscriptions();
        group
    }

    pub(super) fn describe(&self) -> GroupDescription {
        let is_stable = self.state == GroupState::Stable;
        let protocol = if is_stable { self.protocol.as_deref() } else { None };
        GroupDescription {
            state: self.state,
            generation: self.header.generation,
            protocol_type: self.protocol_type.clone().unwrap_or_default(),
            protocol_name: if is_stable {
                self.protocol.clone().unwrap_or_default()
            } else {
                Default::default()
            },
            members: self
                .members
                .values()
                .map(|member| MemberDescription {
                    member_id: Arc::clone(&member.id),
                    instance_id: member.instance_id.clone(),
                    client_id: Arc::clone(&member.client_id),
                    client_host: Arc::clone(&member.client_host),
                    metadata: member.metadata(protocol),
                    assignment: if is_stable { member.assignment.clone() } else { Bytes::new() },
                })
                .collect(),
            last_reset: self.header.resets.last().map(Reset::describe),
        }
    }
}
