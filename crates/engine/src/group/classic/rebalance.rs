//! The classic rebalance: the join phase and the start of the next generation.
//!
//! ```text
//!            a member joins                  all joined, or timeout
//!   Empty ───────────────────► Preparing ─────────────────────────────► Completing ──► Stable
//!     ▲                        Rebalance ◄───────────────────────────── Rebalance        │
//!     │                          │  ▲        a member joins or leaves                    │
//!     └──── no members left ─────┘  └────────────────────────────────────────────────────┘
//! ```

use std::sync::Arc;
use std::time::Duration;

use super::{ClassicGroup, JoinTimer};
use crate::group::protocol::StepContext;
use crate::group::records::GroupRecord;
use crate::group::{GroupError, GroupState};

/// The minimum time before a join phase in which no member has rejoined is checked again.
const MIN_JOIN_RETRY_DELAY: Duration = Duration::from_millis(100);

impl ClassicGroup {
    /// Starts a rebalance, or completes the join phase of the current one if all members have
    /// joined.
    pub(in crate::group) fn rebalance_or_complete(&mut self, step: &mut StepContext<'_>) {
        if self.state == GroupState::PreparingRebalance {
            self.maybe_complete_join(step);
        } else {
            self.prepare_rebalance(step);
        }
    }

    /// Completes the join phase if all members have joined. An initial rebalance still waits for
    /// its delay.
    pub(in crate::group) fn maybe_complete_join(&mut self, step: &mut StepContext<'_>) {
        if self.state == GroupState::PreparingRebalance
            && !self.is_initial_rebalance
            && self.all_joined()
        {
            self.complete_join(step);
        }
    }

    pub(in crate::group) fn prepare_rebalance(&mut self, step: &mut StepContext<'_>) {
        if self.state == GroupState::CompletingRebalance {
            self.fail_pending_syncs(GroupError::RebalanceInProgress, step);
        }
        self.pending_sync_members.clear();
        self.sync_deadline = None;
        let is_initial = self.state == GroupState::Empty;
        self.transition(GroupState::PreparingRebalance, step.now);
        if is_initial {
            let delay = step.config.initial_rebalance_delay;
            let remaining = self.rebalance_timeout().saturating_sub(delay);
            self.new_member_added = false;
            let at = step.now.after(delay);
            self.set_join_timer(JoinTimer::Initial { at, delay, remaining });
        } else if self.all_joined() {
            self.complete_join(step);
        } else {
            let at = step.now.after(self.rebalance_timeout());
            self.set_join_timer(JoinTimer::Rejoin { at });
        }
    }

    fn set_join_timer(&mut self, timer: JoinTimer) {
        self.join_timer = Some(timer);
        self.header.schedule_wakeup(timer.at());
    }

    /// Handles the join timer: extends the initial delay if a member was added, and otherwise
    /// completes the join phase.
    pub(in crate::group) fn on_join_timer(&mut self, timer: JoinTimer, step: &mut StepContext<'_>) {
        self.join_timer = None;
        match timer {
            JoinTimer::Initial { delay, remaining, .. }
                if self.new_member_added && !remaining.is_zero() =>
            {
                self.new_member_added = false;
                let next_delay = step.config.initial_rebalance_delay.min(remaining);
                let at = step.now.after(next_delay);
                let remaining = remaining.saturating_sub(delay);
                self.set_join_timer(JoinTimer::Initial { at, delay: next_delay, remaining });
            }
            JoinTimer::Initial { .. } | JoinTimer::Rejoin { .. } => self.complete_join(step),
        }
    }

    /// Completes the join phase: removes the dynamic members that did not rejoin, and starts the
    /// next generation.
    pub(in crate::group) fn complete_join(&mut self, step: &mut StepContext<'_>) {
        assert_eq!(
            self.state,
            GroupState::PreparingRebalance,
            "the group must be in the join phase"
        );
        self.join_timer = None;
        let absent: Vec<_> = self
            .members
            .values()
            .filter(|member| member.awaiting_join.is_none() && member.instance_id.is_none())
            .map(|member| Arc::clone(&member.id))
            .collect();
        for id in absent {
            self.remove_member(&id);
        }
        if !self.members.is_empty() && !self.elect_joined_leader() {
            // Only absent static members remain. Wait until they rejoin or their sessions expire.
            let at = step.now.after(self.rebalance_timeout().max(MIN_JOIN_RETRY_DELAY));
            self.set_join_timer(JoinTimer::Rejoin { at });
            return;
        }
        self.header.generation = self.header.generation.checked_add(1).unwrap_or(0);
        self.is_restored = false;
        self.pending_sync_members.clear();
        if self.members.is_empty() {
            self.protocol = None;
            self.refresh_subscriptions();
            self.transition(GroupState::Empty, step.now);
            step.records.push(GroupRecord::from_group(self));
        } else {
            self.protocol = Some(self.select_protocol());
            self.refresh_subscriptions();
            self.transition(GroupState::CompletingRebalance, step.now);
            self.send_join_replies(step);
        }
    }

    /// Replaces a leader that did not rejoin with the oldest member that did. Returns `false` if no
    /// member has rejoined.
    fn elect_joined_leader(&mut self) -> bool {
        let leader = self.leader.as_ref().and_then(|leader| self.members.get(leader));
        if leader.is_some_and(|leader| leader.awaiting_join.is_some()) {
            return true;
        }
        let rejoined = self.members.values().filter(|member| member.awaiting_join.is_some());
        match rejoined.min_by_key(|member| member.join_order) {
            Some(member) => {
                self.leader = Some(Arc::clone(&member.id));
                true
            }
            None => false,
        }
    }

    /// Replies to all waiting JoinGroup requests. Members then have one rebalance timeout to sync.
    fn send_join_replies(&mut self, step: &mut StepContext<'_>) {
        let ids: Vec<_> = self.members.keys().cloned().collect();
        for id in &ids {
            let reply = self.join_reply(id);
            self.reply_to_join(id, reply, step);
            self.members.get_mut(id).expect("the ID was taken from the member map").is_new = false;
            self.renew_session(id, step.now);
        }
        self.pending_sync_members.extend(ids);
        let deadline = step.now.after(self.rebalance_timeout());
        self.sync_deadline = Some(deadline);
        self.header.schedule_wakeup(deadline);
    }
}
