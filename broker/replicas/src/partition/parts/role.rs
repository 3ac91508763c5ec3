//! Whether a replica leads, follows or is between the two, and what it knows in that role.

use engine::replication::follower::FollowerState;
use engine::replication::leader::LeaderState;
use engine::replication::replica::{Effects, Event, Facts, Replica, State, Truncation};
use engine::{BrokerId, Offset};

/// The offsets in a leader's fetch response.
#[derive(Clone, Copy, Default)]
pub(in crate::partition) struct LeaderOffsets {
    pub start: Offset,
    pub high_watermark: Offset,
}

/// The engine's state machine of a replica, and the offsets that its leader reported last.
///
/// Those offsets are always from the current leader: each change of the role forgets them. After an unclean election,
/// the new leader's log may end below the previous high watermark.
pub struct Role {
    replica: Replica,
    leader_offsets: LeaderOffsets,
}

impl Role {
    pub(in crate::partition) fn new(broker_id: BrokerId) -> Self {
        Self { replica: Replica::new(broker_id), leader_offsets: LeaderOffsets::default() }
    }

    /// Runs the state machine. The caller executes the effects.
    pub(in crate::partition) fn step(&mut self, event: Event, facts: &Facts<'_>) -> Effects {
        let effects = self.replica.step(event, facts);
        if effects.role_changed {
            self.leader_offsets = LeaderOffsets::default();
        }
        effects
    }

    pub(in crate::partition) fn replica(&self) -> &Replica {
        &self.replica
    }

    /// Returns the progress of the followers, if this replica leads.
    pub(in crate::partition) fn progress_mut(&mut self) -> Option<&mut LeaderState> {
        self.replica.progress_mut()
    }

    /// Returns the state of fetching, if this replica follows and may append.
    pub(in crate::partition) fn fetching(&mut self) -> Option<&mut FollowerState> {
        self.replica.fetching()
    }

    pub(in crate::partition) fn leader_offsets(&self) -> LeaderOffsets {
        self.leader_offsets
    }

    pub(in crate::partition) fn on_leader_response(&mut self, offsets: LeaderOffsets) {
        self.leader_offsets = offsets;
    }

    /// Whether a write that started before the last leader or follower transition is still running.
    pub(crate) fn is_finishing_write(&self) -> bool {
        matches!(self.replica.state(), State::FinishingWrite)
    }

    /// Whether the log end offset may still change because of a truncation, or a write that started
    /// before the last leader or follower transition.
    pub(crate) fn is_end_changing(&self) -> bool {
        self.replica.is_end_changing()
    }

    /// Returns the planned truncation, if any. It starts once the checkpoint files allow it.
    pub fn planned_truncation(&self) -> Option<Truncation> {
        if let State::TruncationPlanned(plan) = self.replica.state() { Some(*plan) } else { None }
    }

    /// Whether a truncation job is running.
    pub fn is_truncating(&self) -> bool {
        matches!(self.replica.state(), State::Truncating(_))
    }

    /// Whether `plan` gave the log a new start offset that the checkpoint files have yet to record.
    pub(crate) fn needs_checkpoint(&self, plan: Truncation) -> bool {
        *self.replica.state() == State::Checkpointing(plan)
    }

    /// Whether the log has a corrupt range that must be refetched.
    pub fn needs_refetch(&self) -> bool {
        self.replica.corrupt_from().is_some()
    }

    /// Whether a follower is in sync.
    pub fn is_in_sync(&self, follower: BrokerId) -> bool {
        self.replica.progress().is_some_and(|progress| progress.is_in_sync(follower))
    }

    /// Whether this replica leads and its high watermark is known to be at least as high as any
    /// that earlier leaders reported (KIP-207).
    pub fn is_watermark_current(&self) -> bool {
        match self.replica.progress() {
            Some(progress) => progress.is_high_watermark_known(),
            None => false,
        }
    }
}
