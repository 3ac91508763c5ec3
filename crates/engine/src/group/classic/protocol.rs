//! Implements [`GroupProtocol`], the interface of all group types, for classic groups.

use std::sync::Arc;
use std::time::Duration;

use super::ClassicGroup;
use crate::Now;
use crate::group::header::GroupHeader;
use crate::group::protocol::{GroupProtocol, StepContext};
use crate::group::{CommitRequest, GroupError, GroupState, GroupType, HeartbeatRequest};

impl GroupProtocol for ClassicGroup {
    fn header(&self) -> &GroupHeader {
        &self.header
    }

    fn header_mut(&mut self) -> &mut GroupHeader {
        &mut self.header
    }

    fn kind(&self) -> GroupType {
        GroupType::Classic
    }

    fn protocol_type(&self) -> Arc<str> {
        self.protocol_type.clone().unwrap_or_default()
    }

    fn current_state(&self) -> GroupState {
        self.state
    }

    fn member_count(&self) -> usize {
        self.members.len()
    }

    fn member_bytes(&self) -> usize {
        self.member_bytes + self.header.pending_bytes()
    }

    fn start_timers(&mut self, step: &mut StepContext<'_>) {
        self.start_sessions(step);
    }

    fn extend_timers(&mut self, pause: Duration, step: &StepContext<'_>) {
        self.extend_deadlines(pause, step.now);
    }

    fn run_timers(&mut self, step: &mut StepContext<'_>) {
        self.run_expired_timers(step);
    }

    fn classic_heartbeat(
        &mut self,
        request: &HeartbeatRequest,
        step: &StepContext<'_>,
    ) -> Result<(), GroupError> {
        self.heartbeat(request, step.now)
    }

    /// A member's commit also renews its session.
    fn check_commit(&mut self, request: &CommitRequest, now: Now) -> Result<(), GroupError> {
        let member = &request.member;
        let (id, instance_id) = (&member.member_id, member.instance_id.as_deref());
        if member.generation < 0 && self.state == GroupState::Empty {
            return Ok(());
        }
        if member.generation < 0 && id.is_empty() && instance_id.is_none() {
            // A non-member may commit only while the group is empty.
            return Err(GroupError::UnknownMemberId);
        }
        self.check_member(id, instance_id, Some(member.generation))?;
        if member.generation != self.header.generation {
            return Err(GroupError::IllegalGeneration);
        }
        if self.state == GroupState::CompletingRebalance {
            return Err(GroupError::RebalanceInProgress);
        }
        self.renew_session(id, now);
        Ok(())
    }

    /// If the consumers' subscriptions cannot be decoded, the group counts as subscribed to every
    /// topic.
    fn reads(&self, topic: &str) -> bool {
        match &self.subscribed_topics {
            Some(topics) => topics.contains(topic),
            None => self.uses_consumer_protocol(),
        }
    }

    fn retention_start_ms(&self) -> Option<i64> {
        match (&self.protocol_type, self.state) {
            // The group only stores offsets, so each offset's retention starts at its commit.
            (None, _) => Some(i64::MIN),
            (Some(_), GroupState::Empty) => Some(self.state_since_ms.unwrap_or(i64::MIN)),
            // Offsets of topics that are no longer subscribed expire by their commit time.
            (Some(_), GroupState::Stable)
                if self.uses_consumer_protocol() && self.subscribed_topics.is_some() =>
            {
                Some(i64::MIN)
            }
            (Some(_), _) => None,
        }
    }

    /// Pending member ids stay valid.
    fn remove_members(&mut self, generation: i32, step: &mut StepContext<'_>) {
        let ids: Vec<_> = self.members.keys().cloned().collect();
        for id in ids {
            self.evict_member(&id, step);
        }
        self.pending_sync_members.clear();
        self.sync_deadline = None;
        self.join_timer = None;
        self.header.generation = generation;
        self.protocol = None;
        self.leader = None;
        self.state = GroupState::Empty;
        self.is_initial_rebalance = false;
        self.state_since_ms = Some(step.now.wall_ms);
        self.refresh_subscriptions();
    }
}
