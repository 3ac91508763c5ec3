//! The life cycle of one replica: whether it leads, follows, or waits for a change to its log.
//!
//! ```text
//!            FinishingWrite ──────────────────────────────────────────┐
//!                                                                     │
//!   Follower ──► TruncationPlanned ──► Truncating ──► Checkpointing ──┼──► Leader, Follower
//!      │                ▲                  └──────────────────────────┤    or Offline
//!      ▼                │                                             │
//!   ResettingToRemote ──┴─────────────────────────────────────────────┘
//! ```
//!
//! The assignment is the partition's leader, leader epoch and ISR in the metadata. A job is a
//! background write or truncation of the log. A replica leads or fetches only while no job can move
//! the end of its log. A new assignment takes effect at once, or when such a job ends.

use super::follower::FollowerState;
use super::leader::{LeaderStart, LeaderState};
use crate::metadata::Partition;
use crate::{BrokerId, LeaderEpoch, Offset};

/// What a replica is doing.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum State {
    /// The partition has no leader.
    Offline,
    /// Accepts appends and tracks its followers.
    Leader(LeaderState),
    /// Fetches from the leader, unless its log is corrupt.
    Follower(FollowerState),
    /// A write that started in an earlier role is still running, so the log's end is unknown.
    FinishingWrite,
    /// Compares the log with remote storage, which may have committed records that the log lacks.
    ResettingToRemote,
    /// Waits until the checkpoint files no longer cover any of the records to be removed.
    TruncationPlanned(Truncation),
    /// The truncation job is running.
    Truncating(Truncation),
    /// The log has a new start offset, which the checkpoint files must record before it is used.
    Checkpointing(Truncation),
    /// The log was handed over to be closed or deleted. This state is final.
    Closed,
}

/// A planned change to the end of a log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Truncation {
    /// The leader epoch in which the truncation was planned. It cannot start in another epoch.
    pub leader_epoch: LeaderEpoch,
    /// The first offset to remove, or the new start offset if the whole log is removed.
    pub to: Offset,
    /// How much is removed.
    pub kind: TruncationKind,
    /// Whether committed records are removed.
    pub is_committed: bool,
}

/// How much of a log a truncation removes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum TruncationKind {
    /// The records from an offset on.
    Suffix,
    /// All records. The log restarts at the leader's start offset.
    Full,
    /// All local records. The log continues at the end of remote storage.
    ToRemoteEnd,
    /// The records from an offset on, because a mirror's repair sets them aside on every replica.
    Rewind {
        /// Whether none remains, so that the log restarts at that offset.
        is_full: bool,
    },
}

impl Truncation {
    /// Whether the log gets a new start offset.
    pub fn is_full(&self) -> bool {
        !matches!(self.kind, TruncationKind::Suffix | TruncationKind::Rewind { is_full: false })
    }

    /// Whether the controller has ordered it. It then also applies to the elected leader.
    pub fn is_rewind(&self) -> bool {
        matches!(self.kind, TruncationKind::Rewind { .. })
    }
}

/// An input of [`Replica::step`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Event {
    /// [`Facts::assignment`] may have changed.
    Assigned,
    /// The running write has ended, successfully or not.
    WriteFinished,
    /// The leader has the next records only in remote storage.
    MovedToRemote,
    /// The comparison with remote storage found no reason to reset the log.
    RemoteChecked,
    /// A segment with this base offset has a corrupt batch, and other replicas exist.
    CorruptionFound(Offset),
    /// Plans to truncate the corrupt records, unless the controller still counts on this replica's
    /// log ([`Facts::is_log_counted_on`]).
    DiscardCorruption,
    /// Plans a truncation. `ToRemoteEnd` requires the state `ResettingToRemote`, and the other
    /// kinds require `Follower`.
    PlanTruncation(Truncation),
    /// The checkpoint files allow this truncation, and no other job runs on the log.
    StartTruncation(Truncation),
    /// The truncation job has succeeded.
    Truncated,
    /// The truncation job has failed, and taken the log offline.
    TruncationFailed,
    /// The checkpoint files record the result of this truncation.
    Checkpointed(Truncation),
    /// The log is being closed or deleted.
    Close,
}

/// The assignment and the log at the time of an event.
#[derive(Clone, Copy, Debug)]
pub struct Facts<'a> {
    /// The partition's leader, ISR and replicas.
    pub assignment: &'a Partition,
    /// As [`Partition::counts_on_log`].
    pub is_log_counted_on: bool,
    /// The log end offset.
    pub end: Offset,
    /// The log's high watermark.
    pub high_watermark: Offset,
    /// Whether a write job is running.
    pub is_writing: bool,
    /// Whether an I/O error has taken the log offline.
    pub has_failed: bool,
    /// Whether remote storage may have records that the local log lacks. If so, the replica must
    /// check before it becomes leader.
    pub may_lack_remote: bool,
    /// A rewind that the log has yet to apply. The replica neither leads nor fetches before it.
    pub rewind: Option<Truncation>,
}

/// What the broker must do after [`Replica::step`], in the order of the fields.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[must_use]
pub struct Effects {
    /// Drop the queued batches that are not being written yet, and fail the waiting Produce
    /// requests.
    pub discard_appends: bool,
    /// Record that the leader epoch starts at [`Facts::end`].
    pub begin_epoch: bool,
    /// Forget the previous leader's offsets and wake all fetches.
    pub role_changed: bool,
}

/// The state machine of one replica.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Replica {
    me: BrokerId,
    /// The leader and the leader epoch of the last assignment.
    term: Option<(Option<BrokerId>, LeaderEpoch)>,
    state: State,
    /// Whether the log must be compared with remote storage before it is used. This stays set while
    /// jobs run and while the partition has no leader.
    needs_remote_check: bool,
    /// The offset from which the log is corrupt and must be fetched again. A leader keeps serving
    /// the intact records.
    corrupt_from: Option<Offset>,
}

impl Replica {
    /// Creates an offline replica. Its first event should be [`Event::Assigned`].
    pub fn new(me: BrokerId) -> Self {
        Self {
            me,
            term: None,
            state: State::Offline,
            needs_remote_check: false,
            corrupt_from: None,
        }
    }

    /// The current state.
    pub fn state(&self) -> &State {
        &self.state
    }

    /// The followers' progress, if this replica leads.
    pub fn progress(&self) -> Option<&LeaderState> {
        if let State::Leader(progress) = &self.state { Some(progress) } else { None }
    }

    /// Like [`Self::progress`], for updates.
    pub fn progress_mut(&mut self) -> Option<&mut LeaderState> {
        if let State::Leader(progress) = &mut self.state { Some(progress) } else { None }
    }

    /// The fetch state, if this replica may append records from its leader.
    pub fn fetching(&mut self) -> Option<&mut FollowerState> {
        match &mut self.state {
            State::Follower(follower) if self.corrupt_from.is_none() => Some(follower),
            _ => None,
        }
    }

    /// Returns the leader, if it is another broker. This replica may not be ready to fetch yet.
    pub fn remote_leader(&self) -> Option<BrokerId> {
        self.leader().filter(|leader| *leader != self.me && self.state != State::Closed)
    }

    /// Whether a running job makes the end of the log unknown.
    pub fn is_end_changing(&self) -> bool {
        matches!(self.phase(), Phase::FinishingWrite | Phase::Truncating | Phase::Checkpointing)
    }

    /// Whether the log must be compared with remote storage, now or after the running job.
    pub fn needs_remote_check(&self) -> bool {
        self.needs_remote_check
    }

    /// The offset from which the log must be fetched again, if it is corrupt.
    pub fn corrupt_from(&self) -> Option<Offset> {
        self.corrupt_from
    }

    /// Applies an event. Events that a change of leader has made obsolete are ignored.
    ///
    /// # Panics
    /// If a truncation is planned or ends in a state that does not allow it.
    pub fn step(&mut self, event: Event, facts: &Facts<'_>) -> Effects {
        let before = self.phase();
        let effects = self.transition(event, facts);
        let after = self.phase();
        // A rewind takes the place of the assigned state.
        let is_rewinding = matches!(self.state, State::TruncationPlanned(plan) if plan.is_rewind());
        let is_legal = before.may_become(after, event)
            || (is_rewinding && before.may_become(Phase::Offline, event));
        assert!(is_legal, "{event:?} moved {before:?} to {after:?}");
        self.assert_invariants();
        effects
    }

    fn transition(&mut self, event: Event, facts: &Facts<'_>) -> Effects {
        match (event, &self.state) {
            (_, State::Closed) => {}
            (Event::Close, _) => (self.state, self.needs_remote_check) = (State::Closed, false),
            (Event::Assigned, _) => return self.assign(facts),
            (Event::WriteFinished, State::FinishingWrite) => {
                return self.resume(&Facts { is_writing: false, ..*facts });
            }
            (Event::MovedToRemote, State::Follower(_)) => {
                (self.state, self.needs_remote_check) = (State::ResettingToRemote, true);
            }
            (Event::RemoteChecked, State::ResettingToRemote) => {
                self.needs_remote_check = false;
                return self.resume(facts);
            }
            (Event::CorruptionFound(from), _) => {
                self.corrupt_from = Some(self.corrupt_from.map_or(from, |known| known.min(from)));
            }
            (Event::DiscardCorruption, State::Follower(follower)) => {
                if let Some(to) = self.corrupt_from
                    && !facts.is_log_counted_on
                {
                    let (leader_epoch, kind) = (follower.leader_epoch(), TruncationKind::Suffix);
                    let plan = Truncation { leader_epoch, to, kind, is_committed: false };
                    self.state = State::TruncationPlanned(plan);
                }
            }
            (Event::PlanTruncation(plan), _) => self.plan(plan),
            (Event::StartTruncation(plan), State::TruncationPlanned(own)) if plan == *own => {
                // Cancel the truncation of a corrupt log if the controller counts on it again, for
                // example because the replica has rejoined the ISR.
                let is_needed = plan.kind != TruncationKind::ToRemoteEnd
                    && !plan.is_rewind()
                    && self.corrupt_from.is_some()
                    && facts.is_log_counted_on;
                if is_needed || facts.has_failed {
                    return self.resume(facts);
                }
                self.state = State::Truncating(plan);
            }
            (Event::Truncated, &State::Truncating(plan)) => return self.truncated(plan, facts),
            (Event::TruncationFailed, State::Truncating(_)) => return self.resume(facts),
            (Event::Truncated | Event::TruncationFailed, state) => {
                panic!("no truncation is running in {state:?}")
            }
            (Event::Checkpointed(plan), State::Checkpointing(own)) if plan == *own => {
                return self.resume(facts);
            }
            (
                Event::WriteFinished
                | Event::MovedToRemote
                | Event::RemoteChecked
                | Event::DiscardCorruption
                | Event::StartTruncation(_)
                | Event::Checkpointed(_),
                _,
            ) => {}
        }
        Effects::default()
    }

    fn assign(&mut self, facts: &Facts<'_>) -> Effects {
        let term = Some((facts.assignment.leader, facts.assignment.leader_epoch));
        if std::mem::replace(&mut self.term, term) == term {
            if let State::Leader(progress) = &mut self.state {
                progress.on_partition_change(facts.assignment);
            }
            return Effects::default();
        }
        let was_leader = self.phase() == Phase::Leader;
        // A follower needs no check, because its leader tells it when it lacks remote records.
        self.needs_remote_check &= self.remote_leader().is_none();
        self.needs_remote_check |= self.is_elected() && facts.may_lack_remote;
        if !self.is_end_changing() {
            self.enter_assigned_state(facts);
        }
        let is_leader = self.phase() == Phase::Leader;
        Effects {
            // Unwritten batches are unknown to the next leader, and the log may be truncated first.
            discard_appends: !(was_leader && is_leader),
            begin_epoch: is_leader,
            role_changed: true,
        }
    }

    fn plan(&mut self, plan: Truncation) {
        let required = match plan.kind {
            TruncationKind::ToRemoteEnd => Phase::ResettingToRemote,
            TruncationKind::Suffix | TruncationKind::Full => Phase::Follower,
            TruncationKind::Rewind { .. } => panic!("a rewind comes with the assignment"),
        };
        assert_eq!(self.phase(), required, "cannot plan {plan:?}");
        self.state = State::TruncationPlanned(plan);
    }

    fn truncated(&mut self, plan: Truncation, facts: &Facts<'_>) -> Effects {
        self.corrupt_from = self.corrupt_from.filter(|from| *from < plan.to && !plan.is_full());
        // If the leader changed during the job, `assign` has already updated `needs_remote_check`.
        if plan.kind == TruncationKind::ToRemoteEnd && self.epoch() == Some(plan.leader_epoch) {
            self.needs_remote_check = false;
        }
        if !plan.is_full() {
            return self.resume(facts);
        }
        self.state = State::Checkpointing(plan);
        Effects::default()
    }

    /// Returns to the assigned role after a wait, during which the log may have changed.
    fn resume(&mut self, facts: &Facts<'_>) -> Effects {
        self.needs_remote_check |= self.is_elected() && facts.may_lack_remote;
        self.enter_assigned_state(facts);
        let is_leader = self.phase() == Phase::Leader;
        Effects { discard_appends: is_leader, begin_epoch: is_leader, role_changed: is_leader }
    }

    fn enter_assigned_state(&mut self, facts: &Facts<'_>) {
        let before = self.progress();
        let rewind = if facts.has_failed { None } else { facts.rewind };
        let may_lead = self.is_elected() && !self.needs_remote_check && rewind.is_none();
        // A leader that continues in a new epoch keeps its running write.
        self.state = if may_lead && (before.is_some() || !facts.is_writing) {
            let Facts { assignment, end: start, high_watermark, .. } = *facts;
            State::Leader(LeaderState::new(LeaderStart {
                leader_id: self.me,
                partition: assignment,
                epoch_start: start,
                high_watermark,
                previous: before,
            }))
        } else if facts.is_writing {
            State::FinishingWrite
        } else if self.needs_remote_check {
            State::ResettingToRemote
        } else if let Some(plan) = rewind {
            State::TruncationPlanned(plan)
        } else if self.leader().is_some() {
            State::Follower(FollowerState::new(facts.assignment.leader_epoch))
        } else {
            State::Offline
        };
    }

    fn assert_invariants(&self) {
        let holds = match &self.state {
            State::Offline => self.leader().is_none() && !self.needs_remote_check,
            State::Leader(_) => self.is_elected() && !self.needs_remote_check,
            State::Follower(follower) => {
                self.remote_leader().is_some()
                    && self.epoch() == Some(follower.leader_epoch())
                    && !self.needs_remote_check
            }
            State::ResettingToRemote => self.needs_remote_check,
            State::TruncationPlanned(plan) => {
                self.epoch() == Some(plan.leader_epoch)
                    && self.needs_remote_check == (plan.kind == TruncationKind::ToRemoteEnd)
                    && (self.needs_remote_check
                        || plan.is_rewind()
                        || self.remote_leader().is_some())
            }
            State::Checkpointing(plan) => plan.is_full(),
            State::FinishingWrite | State::Truncating(_) | State::Closed => true,
        };
        assert!(holds, "inconsistent replica: {self:?}");
    }

    fn leader(&self) -> Option<BrokerId> {
        self.term?.0
    }

    fn epoch(&self) -> Option<LeaderEpoch> {
        Some(self.term?.1)
    }

    fn is_elected(&self) -> bool {
        self.leader() == Some(self.me)
    }

    fn phase(&self) -> Phase {
        match self.state {
            State::Offline => Phase::Offline,
            State::Leader(_) => Phase::Leader,
            State::Follower(_) => Phase::Follower,
            State::FinishingWrite => Phase::FinishingWrite,
            State::ResettingToRemote => Phase::ResettingToRemote,
            State::TruncationPlanned(_) => Phase::TruncationPlanned,
            State::Truncating(_) => Phase::Truncating,
            State::Checkpointing(_) => Phase::Checkpointing,
            State::Closed => Phase::Closed,
        }
    }
}

/// A [`State`] without its data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    Offline,
    Leader,
    Follower,
    FinishingWrite,
    ResettingToRemote,
    TruncationPlanned,
    Truncating,
    Checkpointing,
    Closed,
}

impl Phase {
    /// The table of legal transitions.
    fn may_become(self, next: Self, event: Event) -> bool {
        let is_assigned_state = !matches!(
            next,
            Self::TruncationPlanned | Self::Truncating | Self::Checkpointing | Self::Closed
        );
        match (self, event) {
            _ if self == next => true,
            (Self::Closed, _) => false,
            (_, Event::Close) => next == Self::Closed,
            (Self::Truncating, Event::Truncated) => {
                is_assigned_state || next == Self::Checkpointing
            }
            (Self::Truncating, Event::TruncationFailed)
            | (Self::Checkpointing, Event::Checkpointed(_))
            | (Self::FinishingWrite, Event::WriteFinished)
            | (Self::ResettingToRemote, Event::RemoteChecked) => is_assigned_state,
            // Only the end of the running job leaves these states.
            (Self::Truncating | Self::Checkpointing | Self::FinishingWrite, _) => false,
            (_, Event::Assigned) => is_assigned_state,
            (Self::TruncationPlanned, Event::StartTruncation(_)) => {
                is_assigned_state || next == Self::Truncating
            }
            (Self::Follower, Event::MovedToRemote) => next == Self::ResettingToRemote,
            (Self::Follower, Event::PlanTruncation(_) | Event::DiscardCorruption)
            | (Self::ResettingToRemote, Event::PlanTruncation(_)) => {
                next == Self::TruncationPlanned
            }
            _ => false,
        }
    }
}

#[cfg(test)]
#[path = "replica_test.rs"]
mod tests;
