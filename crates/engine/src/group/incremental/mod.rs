//! Consumer groups (KIP-848) and streams groups (KIP-1071), which rebalance one member at a time.
//!
//! ```text
//! members or topics change ─► group epoch + 1 ─► target assignment ─► each member: revoke, then acquire
//! ```
//!
//! Both protocols share [`Membership`]. See ADR 0022.

mod assignor;
mod classic_members;
mod commits;
mod consumer;
mod conversion;
mod describe;
mod heartbeat;
mod membership;
mod pattern;
mod reconcile;
mod records;
mod streams;
mod task_assignor;
mod topology;

use std::sync::Arc;
use std::time::Duration;

pub use self::heartbeat::{Caller, HeartbeatError, Principal};
pub use self::streams::StreamsReply;

pub(super) use self::consumer::Consumer;
pub(super) use self::streams::Streams;

use self::membership::{Member, Membership};
use self::records::StoredProtocol;
use super::header::GroupHeader;
use super::protocol::{GroupProtocol, StepContext};
use super::records::GroupRecord;
use super::{
    CommitRequest, GroupError, GroupState, GroupType, HeartbeatRequest, LeaveReply, LeaveRequest,
    LeavingMember,
};
use crate::Now;

/// The differences between consumer and streams groups, other than their heartbeat APIs.
pub(super) trait IncrementalType: StoredProtocol {
    const KIND: GroupType;
    const PROTOCOL_TYPE: &str;

    /// Handles a Heartbeat of the classic protocol.
    fn classic_heartbeat(
        _group: &mut Membership<Self>,
        _request: &HeartbeatRequest,
        _step: &StepContext<'_>,
    ) -> Result<(), GroupError> {
        Err(GroupError::UnknownMemberId)
    }
}

impl IncrementalType for Consumer {
    const KIND: GroupType = GroupType::Consumer;
    const PROTOCOL_TYPE: &str = classic_members::PROTOCOL_TYPE;

    fn classic_heartbeat(
        group: &mut Membership<Self>,
        request: &HeartbeatRequest,
        step: &StepContext<'_>,
    ) -> Result<(), GroupError> {
        group.classic_heartbeat(&request.member, step)
    }
}

impl IncrementalType for Streams {
    const KIND: GroupType = GroupType::Streams;
    const PROTOCOL_TYPE: &str = "streams";
}

/// A consumer or streams group.
#[derive(Debug)]
pub(super) struct IncrementalGroup<P: IncrementalType> {
    header: GroupHeader,
    pub(super) membership: Membership<P>,
}

impl<P: IncrementalType> IncrementalGroup<P> {
    pub(super) fn new(header: GroupHeader) -> Box<Self> {
        Box::new(Self { membership: Membership::new(&header.id, header.generation), header })
    }

    /// Handles a LeaveGroup, from a classic member or an administrator.
    pub(super) fn leave(&mut self, request: &LeaveRequest, now: Now) -> LeaveReply {
        let members = request
            .members
            .iter()
            .map(|member| (member.clone(), self.remove_leaving(member, now).err()));
        LeaveReply { error: None, members: members.collect() }
    }

    fn remove_leaving(&mut self, leaving: &LeavingMember, now: Now) -> Result<(), GroupError> {
        if self.header.remove_pending(&leaving.member_id) {
            return Ok(());
        }
        let (group, instance_id) = (&mut self.membership, leaving.instance_id.as_deref());
        let static_member_id =
            if leaving.member_id.is_empty() { group.static_member(instance_id) } else { None };
        let id = static_member_id.unwrap_or_else(|| Arc::clone(&leaving.member_id));
        group.validate_member(&id, instance_id)?;
        group.remove_member(&id, now);
        Ok(())
    }

    /// The wall-clock time at which the last member left, if the group is empty.
    fn empty_since_ms(&self) -> Option<i64> {
        self.membership.members.is_empty().then_some(self.membership.emptied_at_ms)
    }

    fn update_wake(&mut self) {
        let members = self.membership.members.values().map(Member::deadline);
        self.header.wake = members.chain(self.header.pending.values().copied()).min();
    }
}

impl<P: IncrementalType> GroupProtocol for IncrementalGroup<P> {
    fn header(&self) -> &GroupHeader {
        &self.header
    }

    fn header_mut(&mut self) -> &mut GroupHeader {
        &mut self.header
    }

    fn kind(&self) -> GroupType {
        P::KIND
    }

    fn protocol_type(&self) -> Arc<str> {
        P::PROTOCOL_TYPE.into()
    }

    fn current_state(&self) -> GroupState {
        self.membership.state()
    }

    fn member_count(&self) -> usize {
        self.membership.members.len()
    }

    fn member_bytes(&self) -> usize {
        self.membership.bytes() + self.header.pending_bytes()
    }

    fn start_timers(&mut self, step: &mut StepContext<'_>) {
        self.membership.start_timers(step);
    }

    fn extend_timers(&mut self, pause: Duration, _: &StepContext<'_>) {
        let members = self.membership.members.values_mut().flat_map(|member| {
            member.rebalance_deadline.iter_mut().chain([&mut member.session_deadline])
        });
        for deadline in members.chain(self.header.pending.values_mut()) {
            *deadline = deadline.saturating_add(pause);
        }
        self.update_wake();
    }

    fn run_timers(&mut self, step: &mut StepContext<'_>) {
        let now = step.now;
        self.membership.remove_members(now, |member| member.deadline() <= now.tick);
        let expired = self.header.pending.iter().filter(|(_, deadline)| **deadline <= now.tick);
        for id in expired.map(|(id, _)| Arc::clone(id)).collect::<Vec<_>>() {
            self.header.remove_pending(&id);
        }
        self.update_wake();
    }

    fn flush(&mut self, step: &mut StepContext<'_>) {
        step.records.extend(self.membership.take_records().into_iter().map(GroupRecord::Encoded));
        self.header.generation = self.membership.epoch;
        if let Some(at) = self.membership.wake.take() {
            self.header.schedule_wakeup(at);
        }
    }

    fn classic_heartbeat(
        &mut self,
        request: &HeartbeatRequest,
        step: &StepContext<'_>,
    ) -> Result<(), GroupError> {
        P::classic_heartbeat(&mut self.membership, request, step)
    }

    fn check_commit(&mut self, request: &CommitRequest, _: Now) -> Result<(), GroupError> {
        self.membership.check_commit(request)
    }

    fn reads(&self, topic: &str) -> bool {
        P::reads(&self.membership, topic)
    }

    fn retention_start_ms(&self) -> Option<i64> {
        Some(self.empty_since_ms().unwrap_or(i64::MIN))
    }

    fn remove_members(&mut self, generation: i32, step: &mut StepContext<'_>) {
        self.membership.remove_members(step.now, |_| true);
        (self.membership.epoch, self.membership.assignment_epoch) = (generation, generation);
    }

    fn tombstones(&self) -> Vec<GroupRecord> {
        self.membership.tombstones().into_iter().map(GroupRecord::Encoded).collect()
    }
}
