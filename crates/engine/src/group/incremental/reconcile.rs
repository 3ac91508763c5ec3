//! Moves each member towards its target. A unit gets a new owner only after the old one has confirmed its revocation.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::HeartbeatError;
use super::membership::{JOIN_EPOCH, Membership, STATIC_LEAVE_EPOCH};
use super::records::Stored;
use crate::Now;
use crate::group::GroupError;
use crate::group::records::{duration, millis};

/// The time that a member is expected to need for a revocation.
const REVOCATION_MS: i32 = 100;

/// The heartbeat interval of a member that waits. It cannot be much shorter: librdkafka uses it as the request timeout.
pub(super) fn waiting_interval_ms(configured_ms: i32) -> i32 {
    configured_ms - configured_ms / 2
}

/// The fields that both kinds of heartbeat have.
pub(super) struct Sender<'a, U> {
    pub(super) id: Arc<str>,
    pub(super) instance_id: Option<&'a str>,
    pub(super) epoch: i32,
    /// `None` if unchanged since its last heartbeat.
    pub(super) owned: Option<BTreeSet<U>>,
}

impl<P: Stored> Membership<P> {
    /// Checks a heartbeat that does not leave. Returns the id of the member that the sender is or replaces.
    pub(super) fn check_sender(
        &self,
        sender: &Sender<'_, P::Unit>,
    ) -> Result<Arc<str>, HeartbeatError> {
        if sender.epoch == JOIN_EPOCH {
            let holder = self.static_member(sender.instance_id).filter(|it| *it != sender.id);
            let Some(holder) = holder else { return Ok(Arc::clone(&sender.id)) };
            let member = &self.members[&holder];
            let is_released =
                member.current.epoch == STATIC_LEAVE_EPOCH || P::is_classic(&member.metadata);
            if !is_released || self.members.contains_key(&sender.id) {
                return Err(GroupError::UnreleasedInstanceId
                    .with_message("another member uses this instance id"));
            }
            return Ok(holder);
        }
        let current = &self.identify(&sender.id, sender.instance_id)?.current;
        // The response that carried the current epoch may have been lost.
        let is_retry = sender.epoch == current.previous_epoch
            && sender.epoch < current.epoch
            && sender
                .owned
                .as_ref()
                .is_none_or(|owned| owned.iter().all(|it| current.assignment_epoch(it).is_some()));
        if sender.epoch != current.epoch && !is_retry {
            let message = format!("the member's epoch is {}, not {}", current.epoch, sender.epoch);
            return Err(GroupError::FencedMemberEpoch.with_message(message));
        }
        Ok(Arc::clone(&sender.id))
    }

    /// Handles a heartbeat with a negative epoch.
    pub(super) fn leave(
        &mut self,
        sender: &Sender<'_, P::Unit>,
        now: Now,
    ) -> Result<(), GroupError> {
        let mut current = self.identify(&sender.id, sender.instance_id)?.current.clone();
        if sender.epoch == STATIC_LEAVE_EPOCH {
            current.epoch = STATIC_LEAVE_EPOCH;
            current.revoking.clear();
            self.member_mut(&sender.id).rebalance_deadline = None;
            self.set_current(&sender.id, current);
            self.store_current(&sender.id);
        } else {
            self.remove_member(&sender.id, now);
        }
        Ok(())
    }

    pub(super) fn is_assignment_due(&self, now: Now) -> bool {
        self.is_restored || (self.assignment_epoch < self.epoch && now.tick >= self.next_assignment)
    }

    /// Installs the assignor's result, which is in the order of the members.
    pub(super) fn set_targets(
        &mut self,
        targets: Vec<BTreeSet<P::Unit>>,
        interval_ms: i32,
        now: Now,
    ) {
        let is_same = self.members.values().map(|it| &it.target).eq(&targets);
        if !is_same && self.assignment_epoch == self.epoch {
            self.bump_epoch();
        }
        for (member, target) in self.members.values_mut().zip(targets) {
            member.target = target;
        }
        self.assignment_epoch = self.epoch;
        self.next_assignment = now.after(duration(interval_ms));
        self.is_restored = false;
    }

    /// Advances a member, and returns whether to send its assignment. That is repeated until the member confirms it,
    /// because librdkafka does not ask again after a request has timed out.
    pub(super) fn reconcile(&mut self, id: &Arc<str>, owned: Option<&BTreeSet<P::Unit>>) -> bool {
        let has_changed = self.advance(id, owned);
        let member = self.member_mut(id);
        let differs = owned.map(|owned| !member.current.assigned.keys().eq(owned));
        member.is_unconfirmed = differs.unwrap_or(has_changed || member.is_unconfirmed);
        has_changed || member.is_unconfirmed || !member.current.revoking.is_empty()
    }

    /// Moves a member as far towards its target as possible. Returns whether its assigned units changed.
    fn advance(&mut self, id: &Arc<str>, owned: Option<&BTreeSet<P::Unit>>) -> bool {
        let member = &self.members[id];
        let may_own = |unit: &P::Unit| owned.is_none_or(|owned| owned.contains(unit));
        let is_done = member.current.epoch == self.assignment_epoch && member.has_target();
        if is_done || member.current.revoking.keys().any(may_own) {
            return false;
        }
        let mut next = member.current.clone();
        (next.assigned, next.revoking) =
            next.assigned.into_iter().partition(|(unit, _)| member.target.contains(unit));
        if !next.revoking.keys().any(may_own) {
            next.revoking.clear();
            if next.epoch != self.assignment_epoch {
                next.previous_epoch = std::mem::replace(&mut next.epoch, self.assignment_epoch);
            }
            for unit in &member.target {
                if !next.assigned.contains_key(unit) && P::is_available(self, member, unit) {
                    next.assigned.insert(unit.clone(), next.epoch);
                }
            }
        }
        let has_changed = next.assigned != member.current.assigned;
        if next != member.current {
            self.member_mut(id).rebalance_deadline = None;
            self.set_current(id, next);
            self.store_current(id);
        }
        has_changed
    }

    /// Returns a member's heartbeat interval. One that waits for units comes back just after their owners' next heartbeats.
    pub(super) fn schedule_heartbeat(
        &mut self,
        id: &Arc<str>,
        configured_ms: i32,
        now: Now,
    ) -> i32 {
        let member = &self.members[id];
        let is_waiting = self.assignment_epoch < self.epoch || !member.has_target();
        let mut interval_ms = configured_ms;
        if is_waiting && member.current.revoking.is_empty() {
            let awaited =
                member.target.iter().filter(|it| !member.current.assigned.contains_key(*it));
            let last =
                awaited.flat_map(|it| self.owners(it.clone())).map(|it| it.next_heartbeat).max();
            let released_ms = millis(last.unwrap_or_default().saturating_sub(now.tick))
                .saturating_add(REVOCATION_MS);
            interval_ms = released_ms.clamp(waiting_interval_ms(configured_ms), configured_ms);
        }
        self.member_mut(id).next_heartbeat = now.after(duration(interval_ms));
        interval_ms
    }
}
