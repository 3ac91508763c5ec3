//! One group: its members, what it is doing, and what is parked in it.
//!
//! The rules of who is in, who leads, which protocol wins and who is who. The moves between states are
//! in `join`, `rebalance`, `sync` and `membership`.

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

/// What a member costs beside what it brings, or an id that was given out.
pub(super) const MEMBER_BYTES: usize = 128;

/// A member of a group.
#[derive(Debug)]
pub(super) struct Member {
    pub(super) id: Arc<str>,
    pub(super) instance_id: Option<Arc<str>>,
    pub(super) client_id: Arc<str>,
    pub(super) client_host: Arc<str>,
    pub(super) session_timeout: Duration,
    pub(super) rebalance_timeout: Duration,
    /// Its favourite first; names differ.
    pub(super) protocols: Vec<(Arc<str>, Bytes)>,
    pub(super) assignment: Bytes,
    /// Its parked JoinGroup.
    pub(super) awaiting_join: Option<Token>,
    /// Its parked SyncGroup.
    pub(super) awaiting_sync: Option<Token>,
    /// It has not seen a JoinGroup answer yet, so it cannot send heartbeats.
    pub(super) is_new: bool,
    /// It has not joined since it came from the log, which keeps one of the protocols that it knows.
    pub(super) is_restored: bool,
    /// Nothing was heard of it since it came from the log.
    pub(super) awaiting_contact: bool,
    /// When it is taken for dead.
    pub(super) deadline: Duration,
    /// Counts members in the order they came: the oldest leads.
    pub(super) join_order: u64,
}

impl Member {
    /// A member that waits for an answer of ours is not expected to send heartbeats, except one that
    /// never got an answer: its client may be gone.
    pub(super) fn may_expire(&self) -> bool {
        self.is_new || (self.awaiting_join.is_none() && self.awaiting_sync.is_none())
    }

    /// What it takes in memory, about.
    pub(super) fn bytes(&self) -> usize {
        let instance_id_bytes = self.instance_id.as_deref().map_or(0, str::len);
        let string_bytes =
            self.id.len() + instance_id_bytes + self.client_id.len() + self.client_host.len();
        MEMBER_BYTES + string_bytes + protocols_bytes(&self.protocols) + self.assignment.len()
    }

    fn supports_protocol(&self, protocol: &str) -> bool {
        self.protocols.iter().any(|(name, _)| **name == *protocol)
    }

    /// Its metadata for `protocol`, empty if it does not know it.
    pub(super) fn metadata(&self, protocol: Option<&str>) -> Bytes {
        let entry = self.protocols.iter().find(|(name, _)| Some(&**name) == protocol);
        entry.map(|(_, metadata)| metadata.clone()).unwrap_or_default()
    }
}

/// How much a member offers.
pub(super) fn protocols_bytes(protocols: &[(Arc<str>, Bytes)]) -> usize {
    protocols.iter().map(|(name, metadata)| name.len() + metadata.len()).sum()
}

/// When the join phase ends by itself.
#[derive(Clone, Copy, Debug)]
pub(super) enum JoinTimer {
    /// The first rebalance of an empty group: extended by `remaining` as long as members come.
    Initial { at: Duration, delay: Duration, remaining: Duration },
    /// Members of the generation before are waited for.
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
    /// The state before; tells an initial rebalance from others.
    pub(super) is_initial_rebalance: bool,
    /// The generation is still the one that was loaded from the log.
    pub(super) is_restored: bool,
    /// `None` for a group that only stores offsets.
    pub(super) protocol_type: Option<Arc<str>>,
    /// Chosen when the generation began.
    pub(super) protocol: Option<Arc<str>>,
    pub(super) leader: Option<Arc<str>>,
    /// Wall clock of the last change of state, if known.
    pub(super) state_since_ms: Option<i64>,
    pub(super) members: BTreeMap<Arc<str>, Member>,
    /// Instance id to member id.
    pub(super) static_members: BTreeMap<Arc<str>, Arc<str>>,
    /// Members of this generation that have not synced yet.
    pub(super) pending_sync_members: BTreeSet<Arc<str>>,
    /// Until when they may.
    pub(super) sync_deadline: Option<Duration>,
    pub(super) join_timer: Option<JoinTimer>,
    /// A member came during the initial rebalance.
    pub(super) new_member_added: bool,
    /// What the members read; `None` if that cannot be known.
    pub(super) subscribed_topics: Option<BTreeSet<Arc<str>>>,
    /// Estimated memory of the members.
    member_bytes: usize,
    /// How many members have a parked join.
    joining: usize,
    /// How many members know a protocol.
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
            "a group goes from {} to {to} never",
            self.state
        );
        self.is_initial_rebalance = self.state == Empty;
        self.state = to;
        self.state_since_ms = Some(now.wall_ms);
    }

    // Members.

    /// Takes a member in. The first one gives the group its protocol type and leads it.
    pub(super) fn insert_member(&mut self, mut member: Member, protocol_type: &Arc<str>) {
        if self.members.is_empty() {
            self.protocol_type = Some(Arc::clone(protocol_type));
        }
        if let Some(instance) = &member.instance_id {
            let previous = self.static_members.insert(Arc::clone(instance), Arc::clone(&member.id));
            assert!(previous.is_none(), "an instance id names one member");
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
        assert!(previous.is_none(), "a member id names one member");
    }

    /// Takes a member out and returns it with what is parked; another leads if it led.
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

    /// Gives a static member another id, because another process joins in its place; all else stays.
    pub(super) fn replace_member_id(&mut self, old_id: &str, new_id: &Arc<str>) {
        let mut member = self.members.remove(old_id).expect("the instance id names a member");
        assert!(
            member.awaiting_join.is_none() && member.awaiting_sync.is_none(),
            "the old holder was answered"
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
        let instance = member.instance_id.clone().expect("only static members are renamed");
        self.static_members.insert(instance, Arc::clone(new_id));
        self.members.insert(Arc::clone(new_id), member);
    }

    pub(super) fn set_protocols(&mut self, id: &str, protocols: Vec<(Arc<str>, Bytes)>) {
        let member = self.members.get_mut(id).expect("the caller has looked it up");
        let old_protocols = std::mem::replace(&mut member.protocols, protocols);
        let new_protocols = member.protocols.clone();
        self.member_bytes =
            self.member_bytes - protocols_bytes(&old_protocols) + protocols_bytes(&new_protocols);
        self.count_protocols(&old_protocols, false);
        self.count_protocols(&new_protocols, true);
    }

    /// Gives each member its part of an assignment; nothing to those that are not named.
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

    /// Checks who asks (KIP-345): the instance id must name this member, and the member be known.
    /// A holder of an instance id that a reset has dropped (its generation is older) is only unknown:
    /// the error for a fenced instance would end the client. So is whoever comes while nothing was heard
    /// of a holder that the log names: that another one has taken its place may not have been stored.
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

    // Parked requests.

    /// How many joins are parked.
    pub(super) fn num_awaiting_join(&self) -> usize {
        self.joining
    }

    pub(super) fn all_joined(&self) -> bool {
        self.joining == self.members.len() && self.header.pending.is_empty()
    }

    /// Parks a join. A join of this member that was parked already is told to come again: its client
    /// has given up on it.
    pub(super) fn set_awaiting_join(&mut self, id: &str, token: Token, step: &mut StepContext<'_>) {
        self.reply_to_join(
            id,
            JoinReply::error(GroupError::RebalanceInProgress, Arc::from(id)),
            step,
        );
        let member = self.members.get_mut(id).expect("the caller has looked it up");
        member.awaiting_join = Some(token);
        self.joining += 1;
    }

    /// Answers a member's parked join, if there is one.
    pub(super) fn reply_to_join(&mut self, id: &str, reply: JoinReply, step: &mut StepContext<'_>) {
        let join_token = self.members.get_mut(id).and_then(|member| member.awaiting_join.take());
        if let Some(token) = join_token {
            self.joining -= 1;
            step.reply(token, Reply::Join(reply));
        }
    }

    // Protocols.

    /// Whether a member of this type and protocols fits in, at this place.
    pub(super) fn supports_protocols(
        &self,
        member_id: &str,
        protocol_type: &str,
        protocols: &[(Arc<str>, Bytes)],
    ) -> bool {
        if self.state == GroupState::Empty {
            return !protocol_type.is_empty() && !protocols.is_empty();
        }
        // The asker knows what it offers, whatever the log has kept of that.
        let restored = self.members.get(member_id).filter(|member| member.is_restored);
        let is_common = |name: &str| {
            let newly_supported = restored.is_some_and(|member| !member.supports_protocol(name));
            self.support_count(name) + usize::from(newly_supported) == self.members.len()
        };
        self.protocol_type.as_deref() == Some(protocol_type)
            && protocols.iter().any(|(name, _)| is_common(name))
    }

    /// Whether one of these protocols may be known to all: members that came from the log have yet to tell.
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

    /// How many members know a protocol.
    fn support_count(&self, protocol: &str) -> usize {
        self.protocol_counts.get(protocol).copied().unwrap_or_default()
    }

    fn is_supported_by_all(&self, protocol: &str) -> bool {
        self.support_count(protocol) == self.members.len()
    }

    /// The protocol that most members like best among those that all know. Among equals, the one that
    /// the oldest member likes better.
    pub(super) fn select_protocol(&self) -> Arc<str> {
        let mut votes: BTreeMap<&Arc<str>, usize> = BTreeMap::new();
        for member in self.members.values() {
            let preferred =
                member.protocols.iter().find(|(name, _)| self.is_supported_by_all(name));
            let (name, _) = preferred.expect("members were let in with a common protocol");
            *votes.entry(name).or_default() += 1;
        }
        let max_votes = votes.values().max().copied().unwrap_or_default();
        let oldest = self.members.values().min_by_key(|member| member.join_order);
        let oldest = oldest.expect("a protocol is chosen among members");
        let selected =
            oldest.protocols.iter().find(|(name, _)| votes.get(name) == Some(&max_votes));
        match selected {
            Some((name, _)) => Arc::clone(name),
            None => unreachable!("what all know, the oldest knows"),
        }
    }

    pub(super) fn uses_consumer_protocol(&self) -> bool {
        self.protocol_type.as_deref() == Some("consumer")
    }

    /// Reads the members' subscriptions for the chosen protocol.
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

    // What others see.

    /// The members as the leader gets them, oldest first.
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

    /// The answer to a member that is part of the current generation.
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

    /// The group as it is stored.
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
        let protocol = self.protocol.as_deref().filter(|_| is_stable);
        GroupDescription {
            state: self.state,
            generation: self.header.generation,
            protocol_type: self.protocol_type.clone().unwrap_or_default(),
            protocol_name: self.protocol.clone().filter(|_| is_stable).unwrap_or_default(),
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
