//! Reconciliation (KIP-848): moves each member towards its target assignment. A partition or task
//! gets a new owner only after the old owner has confirmed its revocation.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::HeartbeatError;
use super::membership::{JOIN_EPOCH, Membership, STATIC_LEAVE_EPOCH};
use super::records::StoredProtocol;
use crate::Now;
use crate::group::GroupError;
use crate::group::records::{duration, millis};

/// The time that a member is expected to need for a revocation.
const REVOCATION_MS: i32 = 100;

/// Returns the minimum heartbeat interval for a member that is waiting for partitions or tasks. It
/// cannot be much shorter, because librdkafka uses it as the request timeout.
pub(super) fn waiting_interval_ms(configured_ms: i32) -> i32 {
    configured_ms - configured_ms / 2
}

/// The fields common to ConsumerGroupHeartbeat and StreamsGroupHeartbeat.
pub(super) struct HeartbeatFields<'a, U> {
    pub(super) id: Arc<str>,
    pub(super) instance_id: Option<&'a str>,
    pub(super) epoch: i32,
    /// The partitions or tasks that the member owns; `None` if unchanged since its last heartbeat.
    pub(super) owned: Option<BTreeSet<U>>,
}

impl<P: StoredProtocol> Membership<P> {
    /// Validates a join or regular heartbeat. Returns the member's ID, or the ID of the static
    /// member that it replaces.
    pub(super) fn validate_heartbeat(
        &self,
        heartbeat: &HeartbeatFields<'_, P::Assignable>,
    ) -> Result<Arc<str>, HeartbeatError> {
        if heartbeat.epoch == JOIN_EPOCH {
            let static_member_id =
                self.static_member(heartbeat.instance_id).filter(|it| *it != heartbeat.id);
            let Some(static_member_id) = static_member_id else {
                return Ok(Arc::clone(&heartbeat.id));
            };
            let member = &self.members[&static_member_id];
            let is_released =
                member.current.epoch == STATIC_LEAVE_EPOCH || P::is_classic(&member.metadata);
            if !is_released || self.members.contains_key(&heartbeat.id) {
                return Err(GroupError::UnreleasedInstanceId
                    .with_message("another member uses this instance id"));
            }
            return Ok(static_member_id);
        }
        let current = &self.validate_member(&heartbeat.id, heartbeat.instance_id)?.current;
        // The response that carried the current epoch may have been lost.
        let is_retry = heartbeat.epoch == current.previous_epoch
            && heartbeat.epoch < current.epoch
            && heartbeat
                .owned
                .as_ref()
                .is_none_or(|owned| owned.iter().all(|it| current.assignment_epoch(it).is_some()));
        if heartbeat.epoch != current.epoch && !is_retry {
            let message =
                format!("the member's epoch is {}, not {}", current.epoch, heartbeat.epoch);
            return Err(GroupError::FencedMemberEpoch.with_message(message));
        }
        Ok(Arc::clone(&heartbeat.id))
    }

    /// Handles a leave heartbeat: member epoch -1, or -2 for a static member that will return.
    pub(super) fn leave(
        &mut self,
        heartbeat: &HeartbeatFields<'_, P::Assignable>,
        now: Now,
    ) -> Result<(), GroupError> {
        let mut current =
            self.validate_member(&heartbeat.id, heartbeat.instance_id)?.current.clone();
        if heartbeat.epoch == STATIC_LEAVE_EPOCH {
            current.epoch = STATIC_LEAVE_EPOCH;
            current.revoking.clear();
            self.member_mut(&heartbeat.id).rebalance_deadline = None;
            self.set_current_assignment(&heartbeat.id, current);
            self.write_current_assignment_record(&heartbeat.id);
        } else {
            self.remove_member(&heartbeat.id, now);
        }
        Ok(())
    }

    pub(super) fn is_assignment_due(&self, now: Now) -> bool {
        self.is_restored || (self.assignment_epoch < self.epoch && now.tick >= self.next_assignment)
    }

    /// Sets the members' target assignments. `targets` is in member ID order.
    pub(super) fn set_targets(
        &mut self,
        targets: Vec<BTreeSet<P::Assignable>>,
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

    /// Reconciles a member's assignment and returns whether to send it. The assignment is resent
    /// until the member acknowledges it, because librdkafka does not ask again after a timeout.
    pub(super) fn reconcile(
        &mut self,
        id: &Arc<str>,
        owned: Option<&BTreeSet<P::Assignable>>,
    ) -> bool {
        let has_changed = self.advance(id, owned);
        let member = self.member_mut(id);
        let differs = owned.map(|owned| !member.current.assigned.keys().eq(owned));
        member.is_unconfirmed = differs.unwrap_or(has_changed || member.is_unconfirmed);
        has_changed || member.is_unconfirmed || !member.current.revoking.is_empty()
    }

    /// Moves a member as far towards its target assignment as possible. Returns whether its
    /// assigned partitions or tasks changed.
    fn advance(&mut self, id: &Arc<str>, owned: Option<&BTreeSet<P::Assignable>>) -> bool {
        let member = &self.members[id];
        let may_own =
            |assignable: &P::Assignable| owned.is_none_or(|owned| owned.contains(assignable));
        let is_done = member.current.epoch == self.assignment_epoch && member.has_reached_target();
        if is_done || member.current.revoking.keys().any(may_own) {
            return false;
        }
        let mut next = member.current.clone();
        (next.assigned, next.revoking) = next
            .assigned
            .into_iter()
            .partition(|(assignable, _)| member.target.contains(assignable));
        if !next.revoking.keys().any(may_own) {
            next.revoking.clear();
            if next.epoch != self.assignment_epoch {
                next.previous_epoch = std::mem::replace(&mut next.epoch, self.assignment_epoch);
            }
            for assignable in &member.target {
                if !next.assigned.contains_key(assignable)
                    && P::is_available(self, member, assignable)
                {
                    next.assigned.insert(assignable.clone(), next.epoch);
                }
            }
        }
        let has_changed = next.assigned != member.current.assigned;
        if next != member.current {
            self.member_mut(id).rebalance_deadline = None;
            self.set_current_assignment(id, next);
            self.write_current_assignment_record(id);
        }
        has_changed
    }

    /// Schedules a member's next heartbeat and returns the interval. If the member is waiting for
    /// partitions or tasks, that heartbeat comes just after those of their current owners.
    pub(super) fn schedule_heartbeat(
        &mut self,
        id: &Arc<str>,
        configured_ms: i32,
        now: Now,
    ) -> i32 {
        let member = &self.members[id];
        let is_waiting = self.assignment_epoch < self.epoch || !member.has_reached_target();
        let mut interval_ms = configured_ms;
        if is_waiting && member.current.revoking.is_empty() {
            let awaited =
                member.target.iter().filter(|it| !member.current.assigned.contains_key(*it));
            let latest_owner_heartbeat =
                awaited.flat_map(|it| self.owners(it.clone())).map(|it| it.next_heartbeat).max();
            let until_release_ms =
                millis(latest_owner_heartbeat.unwrap_or_default().saturating_sub(now.tick))
                    .saturating_add(REVOCATION_MS);
            interval_ms = until_release_ms.clamp(waiting_interval_ms(configured_ms), configured_ms);
        }
        self.member_mut(id).next_heartbeat = now.after(duration(interval_ms));
        interval_ms
    }
}
