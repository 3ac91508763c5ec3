//! Consumer groups (KIP-848) and streams groups (KIP-1071), which rebalance one member at a time.
//!
//! ```text
//! members or topics change ─► group epoch + 1 ─► target assignment ─► each member: revoke, then acquire
//! ```
//!
//! Both protocols share [`Membership`]. It lives inside a [`Group`], whose classic state stays empty meanwhile, so
//! offsets and reset journals survive a change of protocol. See ADR 0022.

/// Evaluates an expression for either variant of [`Incremental`].
macro_rules! either {
    ($group:expr, $it:ident => $body:expr) => {
        match $group {
            Incremental::Consumer($it) => $body,
            Incremental::Streams($it) => $body,
        }
    };
}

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

use self::consumer::Consumer;
use self::membership::{Membership, Protocol};
use self::streams::Streams;
use super::records::GroupRecord;
use super::state::{Group, Step};
use super::{GroupError, GroupState, GroupType, LeavingMember};
use crate::Now;

/// The membership of a group that does not use the classic protocol.
#[derive(Debug)]
pub(super) enum Incremental {
    Consumer(Box<Membership<Consumer>>),
    Streams(Box<Membership<Streams>>),
}

impl Incremental {
    fn new(kind: GroupType, id: &Arc<str>, epoch: i32) -> Self {
        match kind {
            GroupType::Streams => Self::Streams(Box::new(Membership::new(id, epoch))),
            _ => Self::Consumer(Box::new(Membership::new(id, epoch))),
        }
    }

    pub(super) fn bytes(&self) -> usize {
        either!(self, it => it.bytes())
    }

    pub(super) fn reads(&self, topic: &str) -> bool {
        either!(self, it => Protocol::reads(&**it, topic))
    }

    /// The wall clock at which the last member left, if the group is empty.
    pub(super) fn empty_since_ms(&self) -> Option<i64> {
        either!(self, it => it.members.is_empty().then_some(it.emptied_at_ms))
    }

    pub(super) fn tombstones(&self) -> Vec<GroupRecord> {
        either!(self, it => it.tombstones()).into_iter().map(GroupRecord::Encoded).collect()
    }

    pub(super) fn start_timers(&mut self, step: &Step<'_>) {
        either!(self, it => it.start_timers(step));
    }

    pub(super) fn earliest_deadline(&self) -> Option<Duration> {
        either!(self, it => it.members.values().map(membership::Member::deadline).min())
    }

    pub(super) fn extend_deadlines(&mut self, pause: Duration) {
        either!(self, it => for member in it.members.values_mut() {
            for at in member.rebalance_deadline.iter_mut().chain([&mut member.session_deadline]) {
                *at = at.saturating_add(pause);
            }
        });
    }

    pub(super) fn expire_members(&mut self, now: Now) {
        either!(self, it => it.remove_members(now, |member| member.deadline() <= now.tick));
    }

    /// Removes all members for an offset reset, and moves to `epoch`.
    pub(super) fn fence(&mut self, epoch: i32, now: Now) {
        either!(self, it => {
            it.remove_members(now, |_| true);
            (it.epoch, it.assignment_epoch) = (epoch, epoch);
        });
    }

    /// LeaveGroup, from a classic member or an administrator.
    pub(super) fn leave(&mut self, leaving: &LeavingMember, now: Now) -> Result<(), GroupError> {
        let instance_id = leaving.instance_id.as_deref();
        either!(self, it => {
            let holder = it.static_member(instance_id).filter(|_| leaving.member_id.is_empty());
            let id = holder.unwrap_or_else(|| Arc::clone(&leaving.member_id));
            it.identify(&id, instance_id)?;
            it.remove_member(&id, now);
        });
        Ok(())
    }
}

impl Group {
    pub(super) fn kind(&self) -> GroupType {
        match self.incremental {
            None => GroupType::Classic,
            Some(Incremental::Consumer(_)) => GroupType::Consumer,
            Some(Incremental::Streams(_)) => GroupType::Streams,
        }
    }

    /// The state under whichever protocol the group uses.
    pub(super) fn current_state(&self) -> GroupState {
        self.incremental.as_ref().map_or(self.state, |group| either!(group, it => it.state()))
    }

    pub(super) fn member_count(&self) -> usize {
        let count = |group: &Incremental| either!(group, it => it.members.len());
        self.incremental.as_ref().map_or(self.members.len(), count)
    }

    /// Collects the records and timers of the preceding changes.
    pub(super) fn flush_incremental(&mut self, step: &mut Step<'_>) {
        let Some(group) = &mut self.incremental else { return };
        let (records, epoch, wake) =
            either!(group, it => (it.take_records(), it.epoch, it.wake.take()));
        step.records.extend(records.into_iter().map(GroupRecord::Encoded));
        self.generation = epoch;
        if let Some(at) = wake {
            self.arm(at);
        }
    }
}
