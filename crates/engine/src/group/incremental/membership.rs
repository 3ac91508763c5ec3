//! The members, epochs and sessions of a consumer group (KIP-848) or streams group (KIP-1071). An
//! "assignable" is a partition in a consumer group, and a task in a streams group.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;
use std::sync::Arc;
use std::time::Duration;

use config::GroupSettings;
use wire::Message;

use super::HeartbeatError;
use super::records::StoredProtocol;
use crate::Now;
use crate::group::protocol::StepContext;
use crate::group::records::duration;
use crate::group::{EncodedRecord, GroupError, GroupState, OffsetToCommit};

/// The member epoch in a heartbeat that joins the group.
pub(super) const JOIN_EPOCH: i32 = 0;
/// The epoch of a static member that has left and keeps its assignment.
pub(super) const STATIC_LEAVE_EPOCH: i32 = -2;
/// Estimated memory of a member without its metadata and assignment.
pub(super) const MEMBER_BYTES: usize = 1024;
/// Estimated memory of one partition or task, including its entries in the target assignment, the
/// current assignment and the owner index.
const ASSIGNABLE_BYTES: usize = 160;
/// The maximum memory for the metadata of one group's members.
const MAX_GROUP_BYTES: usize = 32 << 20;

/// The behavior that differs between consumer and streams groups. The implementing type holds a
/// group's protocol-specific state.
pub(crate) trait Protocol: Debug + Default {
    /// What is assigned: a partition or a task.
    type Assignable: Clone + Debug + Ord;
    /// A member's metadata, in its stored form.
    type Metadata: Clone + Debug + Default + PartialEq + Message;

    fn instance_id(metadata: &Self::Metadata) -> Option<&str>;
    fn rebalance_timeout_ms(metadata: &Self::Metadata) -> i32;
    fn session_timeout_ms(metadata: &Self::Metadata, settings: &GroupSettings) -> i32;
    /// The memory of decoded metadata beyond its encoded size.
    fn metadata_overhead(metadata: &Self::Metadata) -> usize;
    /// Whether the member speaks the classic protocol.
    fn is_classic(_metadata: &Self::Metadata) -> bool {
        false
    }

    /// Whether the member can take the partition or task now, given its current owners.
    fn is_available(
        group: &Membership<Self>,
        member: &Member<Self>,
        assignable: &Self::Assignable,
    ) -> bool;
    /// Whether the group may be subscribed to a topic.
    fn reads(group: &Membership<Self>, topic: &str) -> bool;
    /// Returns the partition or task that a member must own to commit this offset.
    fn assignable_for_offset(&self, offset: &OffsetToCommit) -> Option<Self::Assignable>;
    /// Whether the group is ready for an assignment.
    fn is_ready(&self) -> bool {
        true
    }
    /// Drops the state that only members need.
    fn on_empty(&mut self);
    fn bytes(&self) -> usize;
}

/// Partitions or tasks, each with the member epoch at which it was assigned (KIP-1251).
pub(crate) type Assigned<U> = BTreeMap<U, i32>;

/// A member's epoch and current assignment, as stored in the log.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct CurrentAssignment<U> {
    pub(super) epoch: i32,
    pub(super) previous_epoch: i32,
    pub(super) assigned: Assigned<U>,
    /// The partitions or tasks pending revocation. The member owns them until it confirms that.
    pub(super) revoking: Assigned<U>,
}

impl<U> Default for CurrentAssignment<U> {
    fn default() -> Self {
        Self {
            epoch: JOIN_EPOCH,
            previous_epoch: -1,
            assigned: Assigned::new(),
            revoking: Assigned::new(),
        }
    }
}

impl<U: Ord> CurrentAssignment<U> {
    pub(super) fn assignables(&self) -> impl Iterator<Item = &U> {
        self.assigned.keys().chain(self.revoking.keys())
    }

    pub(super) fn assignment_epoch(&self, assignable: &U) -> Option<i32> {
        self.assigned.get(assignable).or_else(|| self.revoking.get(assignable)).copied()
    }
}

#[derive(Debug)]
pub(crate) struct Member<P: Protocol> {
    pub(super) metadata: P::Metadata,
    pub(super) current: CurrentAssignment<P::Assignable>,
    pub(super) target: BTreeSet<P::Assignable>,
    /// When the member's next heartbeat is expected; zero if unknown.
    pub(super) next_heartbeat: Duration,
    /// Whether the member has yet to acknowledge its current assignment.
    pub(super) is_unconfirmed: bool,
    pub(super) session_deadline: Duration,
    /// The deadline for the member to complete its revocation or, if it is classic, to join or
    /// sync.
    pub(super) rebalance_deadline: Option<Duration>,
    bytes: usize,
}

impl<P: Protocol> Member<P> {
    pub(super) fn deadline(&self) -> Duration {
        self.rebalance_deadline.map_or(self.session_deadline, |at| at.min(self.session_deadline))
    }

    pub(super) fn has_reached_target(&self) -> bool {
        self.current.revoking.is_empty() && self.current.assigned.keys().eq(&self.target)
    }
}

/// The limits on a new or growing member.
#[derive(Clone, Copy)]
pub(super) struct Capacity {
    pub(super) members: i32,
    pub(super) record_bytes: usize,
    pub(super) available_bytes: usize,
}

/// One consumer or streams group.
#[derive(Debug)]
pub(crate) struct Membership<P: Protocol> {
    pub(super) id: Arc<str>,
    pub(super) protocol: P,
    /// The group epoch. It increases whenever the input of the assignor changes.
    pub(super) epoch: i32,
    /// The group epoch that was last written to the log.
    pub(super) stored_epoch: i32,
    /// The group epoch for which the target assignment was computed.
    pub(super) assignment_epoch: i32,
    /// The earliest time of the next assignment.
    pub(super) next_assignment: Duration,
    /// Whether the assignor has yet to run since the group was loaded or converted. Target
    /// assignments are not stored, so until then they equal the current assignments.
    pub(super) is_restored: bool,
    pub(super) emptied_at_ms: i64,
    pub(super) members: BTreeMap<Arc<str>, Member<P>>,
    /// Changes whenever a member or its assignment does.
    pub(super) revision: i32,
    /// Records that the current step has produced.
    pub(super) records: Vec<EncodedRecord>,
    /// The earliest deadline that the current step has set.
    pub(super) wake: Option<Duration>,
    /// The owner index: each assigned or revoking partition or task, with its member's ID.
    owners: BTreeSet<(P::Assignable, Arc<str>)>,
    member_bytes: usize,
}

impl<P: StoredProtocol> Membership<P> {
    pub(super) fn new(id: &Arc<str>, epoch: i32) -> Self {
        // A member that waits for its first assignment needs an epoch above `JOIN_EPOCH`.
        let epoch = epoch.max(1);
        Self {
            id: Arc::clone(id),
            protocol: P::default(),
            epoch,
            stored_epoch: 0,
            assignment_epoch: epoch,
            next_assignment: Duration::ZERO,
            is_restored: false,
            emptied_at_ms: 0,
            members: BTreeMap::new(),
            revision: 0,
            records: Vec::new(),
            wake: None,
            owners: BTreeSet::new(),
            member_bytes: 0,
        }
    }

    pub(super) fn bytes(&self) -> usize {
        self.member_bytes + self.owners.len() * ASSIGNABLE_BYTES + self.protocol.bytes()
    }

    pub(super) fn state(&self) -> GroupState {
        if self.members.is_empty() {
            GroupState::Empty
        } else if !self.protocol.is_ready() {
            GroupState::NotReady
        } else if self.assignment_epoch < self.epoch {
            GroupState::Assigning
        } else if self
            .members
            .values()
            .all(|it| it.current.epoch == self.epoch && it.has_reached_target())
        {
            GroupState::Stable
        } else {
            GroupState::Reconciling
        }
    }

    /// Bumps the group epoch, which requests a new assignment. Repeated calls while handling one
    /// request bump it only once, unless the assignor runs in between.
    pub(super) fn bump_epoch(&mut self) {
        self.epoch = self.epoch.max(self.stored_epoch.max(self.assignment_epoch).saturating_add(1));
    }

    pub(super) fn owners(&self, assignable: P::Assignable) -> impl Iterator<Item = &Member<P>> {
        let from = self.owners.range((assignable.clone(), Arc::default())..);
        from.take_while(move |(it, _)| *it == assignable).map(|(_, id)| &self.members[id])
    }

    pub(super) fn static_member(&self, instance_id: Option<&str>) -> Option<Arc<str>> {
        instance_id?;
        let entry = self.members.iter().find(|(_, it)| P::instance_id(&it.metadata) == instance_id);
        entry.map(|(id, _)| Arc::clone(id))
    }

    /// Returns the member with this ID, after checking the instance ID if one is given.
    pub(super) fn validate_member(
        &self,
        id: &str,
        instance_id: Option<&str>,
    ) -> Result<&Member<P>, GroupError> {
        match self.members.get(id) {
            Some(it) if instance_id.is_none() || P::instance_id(&it.metadata) == instance_id => {
                Ok(it)
            }
            _ if self.static_member(instance_id).is_some() => Err(GroupError::FencedInstanceId),
            _ => Err(GroupError::UnknownMemberId),
        }
    }

    /// Returns the member, creating it if needed, because its records may be replayed in any order.
    pub(super) fn member_mut(&mut self, id: &Arc<str>) -> &mut Member<P> {
        self.members.entry(Arc::clone(id)).or_insert_with(|| Member {
            metadata: P::Metadata::default(),
            current: CurrentAssignment::default(),
            target: BTreeSet::new(),
            next_heartbeat: Duration::ZERO,
            is_unconfirmed: false,
            session_deadline: Duration::MAX,
            rebalance_deadline: None,
            bytes: 0,
        })
    }

    fn size_of(&self, id: &str, metadata: &P::Metadata, encoded_bytes: usize) -> usize {
        // Including the IDs in the record keys also limits the size of the tombstone batch that
        // removes all members.
        MEMBER_BYTES
            + 2 * (self.id.len() + id.len())
            + encoded_bytes
            + P::metadata_overhead(metadata)
    }

    /// Adds or updates member `id`. `replaced` is the ID of the static member that it replaces, or
    /// else `id`. Changes nothing on an error.
    pub(super) fn admit(
        &mut self,
        id: &Arc<str>,
        replaced: &Arc<str>,
        metadata: &P::Metadata,
        capacity: Capacity,
    ) -> Result<(), HeartbeatError> {
        let existing = self.members.get(replaced);
        if id == replaced && existing.is_some_and(|it| it.metadata == *metadata) {
            return Ok(());
        }
        let encoded = metadata.to_bytes(0).ok().filter(|it| it.len() <= capacity.record_bytes);
        let encoded = encoded.ok_or_else(|| {
            GroupError::InvalidRequest.with_message(format!(
                "the member's metadata exceeds {} bytes",
                capacity.record_bytes
            ))
        })?;
        let growth = self
            .size_of(id, metadata, encoded.len())
            .saturating_sub(existing.map_or(0, |it| it.bytes));
        if existing.is_none() && self.members.len() >= capacity.members as usize {
            let message =
                format!("the group has reached its limit of {} members", capacity.members);
            return Err(GroupError::GroupMaxSizeReached.with_message(message));
        }
        if growth > 0 && self.member_bytes + growth > MAX_GROUP_BYTES {
            let message =
                format!("the group's members would use more than {MAX_GROUP_BYTES} bytes");
            return Err(GroupError::GroupMaxSizeReached.with_message(message));
        }
        if growth > capacity.available_bytes {
            return Err(HeartbeatError::out_of_memory());
        }
        if existing.is_none() {
            self.bump_epoch();
        } else if id != replaced {
            let old = self.take_member(replaced).expect("the member exists");
            self.records.extend(self.member_tombstones(replaced));
            self.member_mut(id).target = old.target;
            self.set_current_assignment(id, CurrentAssignment { epoch: JOIN_EPOCH, ..old.current });
            self.write_current_assignment_record(id);
        }
        // The decoded copy does not keep the request's frame in memory.
        let copy =
            P::Metadata::decode_exact(encoded.clone(), 0).unwrap_or_else(|_| metadata.clone());
        self.set_metadata(id, copy, encoded.len());
        self.write_member_metadata_record(id);
        Ok(())
    }

    pub(super) fn set_metadata(
        &mut self,
        id: &Arc<str>,
        metadata: P::Metadata,
        encoded_bytes: usize,
    ) {
        let bytes = self.size_of(id, &metadata, encoded_bytes);
        let member = self.member_mut(id);
        member.metadata = metadata;
        let before = std::mem::replace(&mut member.bytes, bytes);
        self.member_bytes = self.member_bytes - before + bytes;
        self.revision = self.revision.wrapping_add(1);
    }

    pub(super) fn set_current_assignment(
        &mut self,
        id: &Arc<str>,
        current: CurrentAssignment<P::Assignable>,
    ) {
        let before = std::mem::replace(&mut self.member_mut(id).current, current);
        let (id, member) = self.members.get_key_value(id).expect("it was just updated");
        for assignable in before.assignables() {
            self.owners.remove(&(assignable.clone(), Arc::clone(id)));
        }
        self.owners.extend(
            member.current.assignables().map(|assignable| (assignable.clone(), Arc::clone(id))),
        );
        self.revision = self.revision.wrapping_add(1);
    }

    /// Removes a member from memory only.
    pub(super) fn take_member(&mut self, id: &Arc<str>) -> Option<Member<P>> {
        let member = self.members.remove(id)?;
        for assignable in member.current.assignables() {
            self.owners.remove(&(assignable.clone(), Arc::clone(id)));
        }
        self.member_bytes -= member.bytes;
        self.revision = self.revision.wrapping_add(1);
        Some(member)
    }

    pub(super) fn remove_member(&mut self, id: &Arc<str>, now: Now) {
        self.take_member(id);
        self.records.extend(self.member_tombstones(id));
        self.bump_epoch();
        if self.members.is_empty() {
            self.assignment_epoch = self.epoch;
            self.next_assignment = Duration::ZERO;
            self.is_restored = false;
            self.emptied_at_ms = now.wall_ms;
            self.protocol.on_empty();
            self.store_emptied_at();
        }
    }

    pub(super) fn remove_members(&mut self, now: Now, should_remove: impl Fn(&Member<P>) -> bool) {
        let removed = self.members.iter().filter(|(_, member)| should_remove(member));
        for id in removed.map(|(id, _)| Arc::clone(id)).collect::<Vec<_>>() {
            self.remove_member(&id, now);
        }
    }

    /// Renews a member's session. If `is_rebalancing`, its rebalance timeout starts or keeps
    /// running. Otherwise that timeout is cleared.
    pub(super) fn renew_session(
        &mut self,
        id: &Arc<str>,
        is_rebalancing: bool,
        settings: &GroupSettings,
        now: Now,
    ) {
        let member = self.member_mut(id);
        member.session_deadline =
            now.after(duration(P::session_timeout_ms(&member.metadata, settings)));
        let timeout = duration(P::rebalance_timeout_ms(&member.metadata));
        member.rebalance_deadline =
            is_rebalancing.then(|| member.rebalance_deadline.unwrap_or(now.after(timeout)));
        let deadline = member.deadline();
        self.wake = Some(self.wake.map_or(deadline, |at| at.min(deadline)));
    }

    /// Initializes the epochs, target assignments and session timers after loading or conversion.
    pub(super) fn start_timers(&mut self, step: &StepContext<'_>) {
        let settings = step.cluster.group_settings(&self.id);
        let newest = self.members.values().map(|it| it.current.epoch.max(1)).max();
        self.assignment_epoch = newest.unwrap_or(self.epoch);
        self.epoch = self.epoch.max(self.assignment_epoch);
        self.is_restored = newest.is_some();
        // Start from the time, so that members do not confuse this coordinator's revisions with
        // those of the previous one.
        self.revision = step.now.wall_ms as i32;
        for id in self.members.keys().cloned().collect::<Vec<_>>() {
            let member = self.member_mut(&id);
            member.target = member.current.assigned.keys().cloned().collect();
            let is_revoking = !member.current.revoking.is_empty();
            self.renew_session(&id, is_revoking, &settings, step.now);
        }
    }
}
