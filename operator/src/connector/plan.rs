//! Decides the next requests for a connector. Performs no I/O.
//!
//! ```text
//! validate ─▶ for a reset: stop, delete the offsets ─▶ submit ─▶ resume
//! ```

use std::time::Duration;

use crds::connect::connector::DesiredConnectorState::{self, Paused, Running, Stopped};

use super::{Problem, applying};
use crate::connect::api::{Report, State};
use crate::security::secret::Data;

/// How long a connector may take to create new tasks, before the old ones are stopped.
const RECONFIGURATION_TIMEOUT: Duration = Duration::from_secs(20);

/// How long an instance may be unassigned before it is restarted. A worker that retries its writes to the status topic can
/// reorder them, and then reports a running instance as unassigned for good.
const ASSIGNMENT_TIMEOUT: Duration = Duration::from_secs(30);

/// What the resource asks for.
#[derive(Clone, Debug)]
pub(super) enum Goal {
    /// The workers have the declared configuration.
    Reached,
    /// They are to get this one.
    Configured { config: Data, group: Option<String>, reset: Reset },
    /// The declared configuration cannot be sent now.
    Blocked(Problem),
    Removed {
        deletes_offsets: bool,
        /// Whether there is still time to let the tasks commit.
        awaits_tasks: bool,
        retention: Option<String>,
    },
}

/// Whether the spec has a new reset token.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Reset {
    No,
    /// The connector first gets its other settings, which say where its offsets are, and stays stopped.
    Later,
    Now,
}

/// How far the requests for the goal have come.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Stage {
    #[default]
    New,
    Validating,
    Validated,
    DeletingOffsets,
    OffsetsDeleted,
    Submitting,
    /// A request has failed, and the next attempt is not due yet.
    BackingOff,
}

impl Stage {
    /// Whether the workers may carry out a request at any moment. It cannot be withdrawn.
    pub(super) fn is_writing(self) -> bool {
        matches!(self, Self::DeletingOffsets | Self::Submitting)
    }
}

#[derive(Clone, Debug)]
pub(super) struct Observed {
    pub(super) exists: bool,
    pub(super) report: Report,
    /// Whether the connector or a task has a reference that the workers cannot resolve.
    pub(super) has_unresolved_reference: bool,
    /// For how long the tasks have kept the configuration before the last change, if they have.
    pub(super) outdated_for: Option<Duration>,
    /// For how long the instance has been reported as unassigned or restarting.
    pub(super) unassigned_for: Duration,
    pub(super) goal: Goal,
    pub(super) stage: Stage,
    /// Why the last attempt to reach this goal failed.
    pub(super) rejection: Option<Problem>,
    pub(super) is_restart_due: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Step {
    SetState(DesiredConnectorState),
    RestartFailed,
    RestartInstance,
    Validate,
    DeleteOffsets,
    Submit,
    Remove,
}

#[derive(Debug, Default)]
pub(super) struct Plan {
    pub(super) steps: Vec<Step>,
    /// Why the goal is not reached.
    pub(super) unfinished: Option<Problem>,
}

/// Whether a request to stop or pause is to be sent. It depends on nothing else, so it precedes the observation.
pub(super) fn must_halt(report: &Report, desired: DesiredConnectorState) -> bool {
    match desired {
        Running => false,
        Paused => !matches!(report.connector.state, State::Paused | State::Stopped),
        Stopped => report.connector.state != State::Stopped,
    }
}

pub(super) fn plan(observed: &Observed, desired: DesiredConnectorState) -> Plan {
    let mut plan = Plan::default();
    // Stopping also discards the tasks' configurations, which pausing keeps.
    let is_safe = !observed.has_unresolved_reference;
    if !is_safe {
        plan.stop(observed);
    }
    let is_rejected = observed.rejection.is_some()
        && matches!(observed.stage, Stage::BackingOff | Stage::Validating);
    let keeps_config = match &observed.goal {
        Goal::Reached | Goal::Blocked(_) => !observed.stage.is_writing(),
        Goal::Configured { .. } => is_rejected,
        Goal::Removed { .. } => false,
    };
    if observed.exists && observed.is_restart_due && keeps_config && is_safe && desired == Running {
        plan.steps.push(Step::RestartFailed);
    }
    match &observed.goal {
        Goal::Blocked(problem) => {
            plan.unfinished = Some(problem.clone());
            return plan;
        }
        Goal::Removed { deletes_offsets, awaits_tasks, .. } => {
            plan.remove(observed, *deletes_offsets, *awaits_tasks);
        }
        _ if observed.stage.is_writing() => plan.wait("the workers are applying a change"),
        Goal::Configured { reset, .. } => plan.configure(observed, *reset, desired),
        Goal::Reached if !is_safe => plan.wait("stopping tasks that lack the value of a Secret"),
        Goal::Reached
            if observed.outdated_for.is_some()
                && observed.report.connector.state != State::Failed =>
        {
            plan.await_new_tasks(observed);
        }
        // Only the declared configuration is resumed: the previous one may be why the connector was stopped.
        Goal::Reached => match (observed.report.connector.state, desired) {
            (State::Stopped, Running | Paused) | (State::Paused, Running) => {
                plan.steps.push(Step::SetState(desired));
            }
            _ if observed.unassigned_for > ASSIGNMENT_TIMEOUT => {
                plan.steps.push(Step::RestartInstance);
            }
            _ => {}
        },
    }
    if plan.unfinished.is_some() && observed.rejection.is_some() {
        plan.unfinished.clone_from(&observed.rejection);
    }
    plan
}

impl Plan {
    fn wait(&mut self, message: &str) {
        self.unfinished = Some(applying(message));
    }

    /// Returns whether the connector has come to rest. A failed one does not report that it was told to stop.
    fn stop(&mut self, observed: &Observed) -> bool {
        let state = observed.report.connector.state;
        if state != State::Stopped && !self.steps.contains(&Step::SetState(Stopped)) {
            self.steps.push(Step::SetState(Stopped));
        }
        matches!(state, State::Stopped | State::Failed) && observed.report.has_no_live_task()
    }

    fn delete_offsets(&mut self, observed: &Observed) {
        if self.stop(observed) {
            self.steps.push(Step::DeleteOffsets);
        }
        self.wait("stopping the connector to delete its offsets");
    }

    fn configure(&mut self, observed: &Observed, reset: Reset, desired: DesiredConnectorState) {
        let keeps_running = reset == Reset::No
            && desired == Running
            && observed.report.connector.state != State::Paused;
        self.wait("the workers are validating the configuration");
        match observed.stage {
            Stage::New => self.steps.push(Step::Validate),
            // The connector stays stopped until the token is stored, so repeating the deletion loses nothing.
            Stage::Validated if reset == Reset::Now => self.delete_offsets(observed),
            // A paused connector creates no new tasks, and the old ones would be the first to resume.
            Stage::Validated
                if observed.exists
                    && !keeps_running
                    && observed.report.connector.state != State::Stopped =>
            {
                if self.stop(observed) {
                    self.steps.push(Step::Submit);
                }
            }
            Stage::Validated | Stage::OffsetsDeleted => self.steps.push(Step::Submit),
            Stage::Validating | Stage::BackingOff | Stage::DeletingOffsets | Stage::Submitting => {}
        }
    }

    fn await_new_tasks(&mut self, observed: &Observed) {
        self.wait("the tasks still have the previous configuration");
        if observed.report.connector.state == State::Paused
            || observed.outdated_for > Some(RECONFIGURATION_TIMEOUT)
        {
            self.stop(observed);
        }
    }

    fn remove(&mut self, observed: &Observed, deletes_offsets: bool, awaits_tasks: bool) {
        if observed.stage.is_writing() || observed.stage == Stage::BackingOff {
            // A configuration that arrived after the removal would create the connector again.
            if observed.exists {
                self.stop(observed);
            }
            self.wait("the workers are applying a change");
        } else if observed.exists && deletes_offsets && observed.stage != Stage::OffsetsDeleted {
            self.delete_offsets(observed);
        } else if observed.exists && awaits_tasks && !self.stop(observed) {
            self.wait("stopping the connector to delete it");
        } else if observed.exists {
            self.steps.push(Step::Remove);
        }
    }
}
