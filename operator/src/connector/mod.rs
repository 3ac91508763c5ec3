//! Keeps one connector in a Connect's workers as its Connector declares it (ADR 0037).
//!
//! | Module | Purpose |
//! | --- | --- |
//! | `observe`, `plan`, `apply` | read the workers and brokers; decide; send the requests |
//! | `config`, `group`, `values` | the settings; a sink's consumer group; the values of Secrets |
//! | `change` | the slow requests of a change, which go on between reconciles |
//! | `restart` | the backoff after a failure |
//! | `offsets`, `progress`, `status` | read the offsets; judge them; report the state |
//!
//! Each reconcile starts from what the workers report, so the operator can stop between any two requests.

use std::time::Duration;

use crds::connect::connector::{ConnectorFailure, ConnectorReason, DesiredConnectorState};
use crds::{Cluster, Connect, Connector, ConnectorStatus, Key, Kind};

use crate::connect::api::State;
use crate::connect::references::Redactor;
use crate::connect::rest::{Rest, RestError};
use crate::now::Now;
use crate::platform::{ConnectPlatform, Platform, PlatformError, Resources};
use crate::security::SecurityPlatform;
use crate::tenancy::Scope;

mod apply;
mod change;
mod config;
mod group;
mod observe;
mod offsets;
mod plan;
mod progress;
mod restart;
mod status;
#[cfg(test)]
mod tests;
mod values;

pub(crate) use group::sink_group;

/// The reason and message of a condition.
pub(crate) type Problem = (ConnectorReason, String);

/// What is remembered between reconciles. Losing it only repeats a request.
#[derive(Default)]
pub(crate) struct Memory {
    /// The last spec that the workers have applied or rejected, or for which the connector was paused without them.
    pub(crate) handled: Option<SpecVersion>,
    change: change::Change,
    /// A copy of the status field, so that a failed write of the status cannot end a backoff.
    failure: Option<ConnectorFailure>,
    /// The generation of the workers' User at the last reconcile.
    user_generation: Option<i64>,
    last_transition: Option<apply::Transition>,
    /// The marker of the values that the workers lack, and since when.
    undelivered_since: Option<(String, Duration)>,
    unassigned_since: Option<Duration>,
    outdated_tasks: Option<observe::OutdatedTasks>,
    /// Whether the tasks matched the connector and its spec, so that their configurations need not be read.
    are_tasks_current: bool,
    reader: offsets::Reader,
    tracker: progress::Tracker,
}

/// Identifies what a Connector asks for.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) struct SpecVersion {
    pub(crate) generation: Option<i64>,
    pub(crate) is_deleted: bool,
}

/// The result of a reconcile.
pub(crate) enum Outcome {
    /// The reason and message of `Ready`.
    Status(Problem),
    /// The resource can be removed.
    Deleted {
        /// Why the offsets were kept despite its policy, if they were.
        retention: Option<String>,
    },
}

/// One reconcile of a connector.
pub(crate) struct Context<'a> {
    pub(crate) platform: &'a dyn Platform,
    pub(crate) workers: &'a dyn ConnectPlatform,
    pub(crate) security: &'a dyn SecurityPlatform,
    pub(crate) resources: &'a Resources,
    pub(crate) cluster: &'a Cluster,
    pub(crate) connect: &'a Connect,
    pub(crate) connector: &'a Connector,
    pub(crate) rest: Rest,
    pub(crate) memory: &'a mut Memory,
    pub(crate) status: &'a mut ConnectorStatus,
    pub(crate) redactor: Redactor,
    pub(crate) now: Now,
}

impl<'a> Context<'a> {
    pub(crate) async fn reconcile(&mut self) -> Result<Outcome, Problem> {
        let state = self.connector.spec.state;
        let values = self.open_values().await;
        let report = self.rest.report(self.name()).await.map_err(|error| self.problem(error))?;
        if let Some(report) = report.as_ref().filter(|report| plan::must_halt(report, state)) {
            self.set_state(state, report.connector.state).await?;
        }
        let observed = self.observe(report, values?).await?;
        let plan = plan::plan(&observed, state);
        for step in &plan.steps {
            self.apply(*step, &observed).await?;
        }
        let is_held = state == DesiredConnectorState::Running
            && matches!(observed.report.connector.state, State::Paused | State::Stopped);
        Ok(match (plan.unfinished, observed.goal) {
            (Some((reason, message)), _) if is_held && reason != ConnectorReason::Applying => {
                Outcome::Status((
                    reason,
                    format!("the connector does not run until this is resolved: {message}"),
                ))
            }
            (Some(problem), _) => Outcome::Status(problem),
            (None, plan::Goal::Removed { retention, .. }) => {
                self.open_values().await?.store(&[]).await.map_err(platform_problem)?;
                Outcome::Deleted { retention }
            }
            (None, _)
                if state != DesiredConnectorState::Running
                    && observed.report.connector.state == State::Failed =>
            {
                let cause = status::failure(&observed.report, &self.redactor).unwrap_or_default();
                let hint = "the worker's log has the stack trace; remove the cause, or delete the Connector";
                Outcome::Status((ConnectorReason::TaskFailed, format!("{cause}; hint: {hint}")))
            }
            (None, _) => {
                let missing = &self.memory.reader.missing;
                Outcome::Status(status::readiness(
                    self.connector,
                    &observed.report,
                    self.status.failure.as_ref(),
                    missing,
                    self.now,
                ))
            }
        })
    }

    fn name(&self) -> &'a str {
        self.connector.connector_name()
    }

    fn cluster_key(&self) -> Key {
        crds::resource::key(Kind::Cluster, &self.cluster.metadata)
    }

    fn scope(&self) -> Scope<'a> {
        Scope::for_namespace(&self.connector.connect_key().namespace, self.cluster)
    }

    fn problem(&self, error: RestError) -> Problem {
        match error {
            RestError::Unreachable(_) | RestError::Unauthorized => {
                (ConnectorReason::ConnectNotReady, error.to_string())
            }
            RestError::Rebalancing | RestError::NotFound => applying("the workers are rebalancing"),
            RestError::Invalid(message) | RestError::Failed(message) => {
                step_failed(self.redactor.apply(&message))
            }
        }
    }
}

fn applying(message: &str) -> Problem {
    (ConnectorReason::Applying, message.to_owned())
}

fn step_failed(cause: impl std::fmt::Display) -> Problem {
    (ConnectorReason::StepFailed, cause.to_string())
}

fn platform_problem(error: PlatformError) -> Problem {
    match error {
        PlatformError::Invalid(report) => (ConnectorReason::InvalidSecret, report.to_string()),
        error => step_failed(error),
    }
}
