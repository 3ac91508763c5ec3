//! Classic group membership: heartbeats, LeaveGroup and timeouts.

use std::sync::Arc;
use std::time::Duration;

use super::{ClassicGroup, JoinTimer};
use crate::Now;
use crate::group::protocol::StepContext;
use crate::group::{
    GroupError, GroupState, HeartbeatRequest, JoinReply, LeaveReply, LeaveRequest, LeavingMember,
    Reply,
};

/// A timeout that can expire in a group.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Timeout {
    PendingMember(Arc<str>),
    Session(Arc<str>),
    Join,
    Sync,
}

impl ClassicGroup {
    pub(in crate::group) fn heartbeat(
        &mut self,
        request: &HeartbeatRequest,
        now: Now,
    ) -> Result<(), GroupError> {
        let member = &request.member;
        self.check_member(
            &member.member_id,
            member.instance_id.as_deref(),
            Some(member.generation),
        )?;
        if member.generation != self.header.generation {
            return Err(GroupError::IllegalGeneration);
        }
        self.renew_session(&member.member_id, now);
        match self.state {
            GroupState::PreparingRebalance => Err(GroupError::RebalanceInProgress),
            GroupState::CompletingRebalance | GroupState::Stable => Ok(()),
            _ => unreachable!("an empty group has no members"),
        }
    }

    /// Restarts a member's session timeout.
    pub(in crate::group) fn renew_session(&mut self, id: &str, now: Now) {
        let member = self.members.get_mut(id).expect("the caller checked that the member exists");
        member.deadline = now.after(member.session_timeout);
        let deadline = member.deadline;
        self.header.schedule_wakeup(deadline);
    }

    pub(in crate::group) fn leave(
        &mut self,
        request: &LeaveRequest,
        step: &mut StepContext<'_>,
    ) -> LeaveReply {
        let mut members = Vec::with_capacity(request.members.len());
        let previous_count = self.members.len();
        for leaving in &request.members {
            let result = self.leave_member(leaving, step);
            members.push((leaving.clone(), result.err()));
        }
        let (any_left, member_left) = (
            members.iter().any(|(_, error)| error.is_none()),
            // A pending member has no assignment, so its departure needs no rebalance.
            self.members.len() < previous_count,
        );
        if any_left {
            match self.state {
                GroupState::Stable | GroupState::CompletingRebalance if member_left => {
                    self.prepare_rebalance(step);
                }
                GroupState::PreparingRebalance => self.maybe_complete_join(step),
                _ => {}
            }
        }
        LeaveReply { error: None, members }
    }

    fn leave_member(
        &mut self,
        leaving: &LeavingMember,
        step: &mut StepContext<'_>,
    ) -> Result<(), GroupError> {
        let instance_id = leaving.instance_id.as_deref();
        if leaving.member_id.is_empty() {
            // An administrator removes a static member by its instance ID.
            let static_member_id =
                instance_id.and_then(|instance_id| self.static_members.get(instance_id));
            let static_member_id = static_member_id.cloned().ok_or(GroupError::UnknownMemberId)?;
            self.evict_member(&static_member_id, step);
        } else if !self.header.remove_pending(&leaving.member_id) {
            self.check_member(&leaving.member_id, instance_id, None)?;
            self.evict_member(&leaving.member_id, step);
        }
        Ok(())
    }

    /// Removes a member. Its waiting requests fail with `UNKNOWN_MEMBER_ID`, so that a client that
    /// is still running rejoins.
    pub(in crate::group) fn evict_member(&mut self, id: &str, step: &mut StepContext<'_>) {
        let error = GroupError::UnknownMemberId;
        self.reply_to_join(id, JoinReply::error(error, Arc::from("")), step);
        let Some(mut member) = self.remove_member(id) else { return };
        if let Some(sync_token) = member.awaiting_sync.take() {
            step.reply(sync_token, Reply::Sync(Err(error)));
        }
    }

    /// Starts the timers of members that were restored from the log.
    pub(in crate::group) fn start_sessions(&mut self, step: &mut StepContext<'_>) {
        let ids: Vec<_> = self.members.keys().cloned().collect();
        for id in ids {
            self.renew_session(&id, step.now);
        }
        if self.members.len() > step.config.max_size {
            self.prepare_rebalance(step);
        }
    }

    /// Extends all deadlines by `pause`, during which requests could not be served. A session that
    /// was renewed meanwhile is not extended beyond one full session timeout.
    pub(in crate::group) fn extend_deadlines(&mut self, pause: Duration, now: Now) {
        for member in self.members.values_mut() {
            let extended = member.deadline.saturating_add(pause);
            let full_session = now.after(member.session_timeout);
            member.deadline = if member.is_new { extended } else { extended.min(full_session) };
        }
        let join_timer = self.join_timer.as_mut().map(JoinTimer::at_mut);
        let other_deadlines =
            self.header.pending.values_mut().chain(&mut self.sync_deadline).chain(join_timer);
        for deadline in other_deadlines {
            *deadline = deadline.saturating_add(pause);
        }
        self.header.wake = self.earliest_deadline();
    }

    /// Handles all expired timeouts in deadline order, then computes the next wakeup.
    pub(in crate::group) fn run_expired_timers(&mut self, step: &mut StepContext<'_>) {
        for (_, timeout) in self.expired_timeouts(step.now.tick) {
            match timeout {
                Timeout::PendingMember(id) => {
                    self.header.remove_pending(&id);
                    self.complete_if_all_joined(step);
                }
                Timeout::Session(id) => self.on_session_timeout(&id, step),
                Timeout::Join => {
                    if let Some(timer) = self.join_timer.filter(|t| t.at() <= step.now.tick) {
                        self.on_join_timer(timer, step);
                    }
                }
                Timeout::Sync => {
                    if self.sync_deadline.is_some_and(|at| at <= step.now.tick) {
                        self.on_sync_timeout(step);
                    }
                }
            }
        }
        self.header.wake = self.earliest_deadline();
    }

    fn expired_timeouts(&self, tick: Duration) -> Vec<(Duration, Timeout)> {
        let mut expired: Vec<(Duration, Timeout)> = Vec::new();
        expired.extend(
            self.header
                .pending
                .iter()
                .map(|(id, at)| (*at, Timeout::PendingMember(Arc::clone(id)))),
        );
        let expiring = self.members.values().filter(|member| member.may_expire());
        expired.extend(
            expiring.map(|member| (member.deadline, Timeout::Session(Arc::clone(&member.id)))),
        );
        expired.extend(self.join_timer.map(|timer| (timer.at(), Timeout::Join)));
        expired.extend(self.sync_deadline.map(|at| (at, Timeout::Sync)));
        expired.retain(|(at, _)| *at <= tick);
        expired.sort();
        expired
    }

    fn earliest_deadline(&self) -> Option<Duration> {
        let expiring = self.members.values().filter(|member| member.may_expire());
        expiring
            .map(|member| member.deadline)
            .chain(self.header.pending.values().copied())
            .chain(self.join_timer.map(JoinTimer::at))
            .chain(self.sync_deadline)
            .min()
    }

    fn on_session_timeout(&mut self, id: &Arc<str>, step: &mut StepContext<'_>) {
        let has_expired = self
            .members
            .get(id)
            .is_some_and(|member| member.may_expire() && member.deadline <= step.now.tick);
        if !has_expired {
            return;
        }
        self.evict_member(id, step);
        match self.state {
            GroupState::Stable | GroupState::CompletingRebalance => self.prepare_rebalance(step),
            GroupState::PreparingRebalance => self.complete_if_all_joined(step),
            _ => unreachable!("an empty group has no members"),
        }
    }

    /// Completes the join phase if all remaining members have joined. Unlike `maybe_complete_join`,
    /// this also ends an initial rebalance.
    fn complete_if_all_joined(&mut self, step: &mut StepContext<'_>) {
        if self.state == GroupState::PreparingRebalance && self.all_joined() {
            self.complete_join(step);
        }
    }

    /// Evicts the members that joined but did not sync, because they block the others, and
    /// rebalances.
    fn on_sync_timeout(&mut self, step: &mut StepContext<'_>) {
        self.sync_deadline = None;
        for id in std::mem::take(&mut self.pending_sync_members) {
            self.evict_member(&id, step);
        }
        self.prepare_rebalance(step);
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;
    use crate::group::{Effects, GroupConfig, Groups, JoinRequest, Request, Token};

    fn time_at(seconds: u64) -> Now {
        Now { wall_ms: 0, tick: Duration::from_secs(seconds) }
    }

    #[test]
    fn deadlines_are_extended_by_a_pause() {
        let delay = Duration::ZERO;
        let config = GroupConfig { initial_rebalance_delay: delay, ..GroupConfig::default() };
        let mut groups = Groups::new(config);
        // One member that has yet to sync, and one pending member.
        for (id, require_member_id) in [(0, false), (1, true)] {
            let request = JoinRequest {
                group: Arc::from("g"),
                member_id: Arc::from(""),
                instance_id: None,
                client_id: Arc::from("c"),
                client_host: Arc::from("/1"),
                session_timeout_ms: 10_000,
                rebalance_timeout_ms: 10_000,
                protocol_type: Arc::from("consumer"),
                protocols: vec![(Arc::from("range"), Bytes::new())],
                require_member_id,
                supports_skip_assignment: true,
                random_id: u128::from(id),
                available_bytes: usize::MAX,
            };
            let effects = groups.step(Token(id), Request::Join(request), time_at(0));
            assert_eq!(effects.replies.len(), 1);
        }
        groups.extend_deadlines(Duration::from_secs(100), time_at(104));
        assert_eq!(groups.tick(time_at(109)), Effects::default());
        assert_eq!(groups.next_deadline(), Some(time_at(110).tick));
        // A deadline is never more than one session timeout away.
        groups.extend_deadlines(Duration::from_secs(100), time_at(109));
        assert_eq!(groups.next_deadline(), Some(time_at(119).tick));
    }
}
