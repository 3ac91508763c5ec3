//! Sends the requests of a plan.

use std::time::Duration;

use crds::connect::connector::DesiredConnectorState;

use super::plan::{Goal, Observed, Reset, Stage, Step};
use super::{Context, Problem, applying, config, restart};
use crate::connect::api::State;
use crate::connect::dependents;
use crate::connect::rest::{RestError, RestartScope};

/// How long a change of state is given to take effect. Each request to stop makes the workers rebalance.
const TRANSITION_TIMEOUT: Duration = Duration::from_secs(10);
/// The timeout doubles up to this while a failed connector does not follow.
const TRANSITION_TIMEOUT_MAX: Duration = Duration::from_secs(1800);

/// A change of state that the workers have accepted.
pub(super) struct Transition {
    from: State,
    to: DesiredConnectorState,
    sent_at: Duration,
    timeout: Duration,
}

impl Context<'_> {
    pub(super) async fn apply(&mut self, step: Step, observed: &Observed) -> Result<(), Problem> {
        let rest = self.rest.clone();
        let name = self.name().to_owned();
        match (step, observed.goal.clone()) {
            (Step::SetState(state), _) => {
                if state == DesiredConnectorState::Running {
                    self.await_rights()?;
                }
                self.set_state(state, observed.report.connector.state).await?;
            }
            (Step::RestartFailed, _) => {
                let result = rest.restart(&name, RestartScope::Failed).await;
                // A request without a response may have been carried out.
                if result != Err(RestError::Rebalancing) {
                    self.status.restarts += 1;
                    self.set_failure(
                        self.status
                            .failure
                            .clone()
                            .map(|failure| restart::restarted(failure, self.now)),
                    );
                }
                result.map_err(|error| self.problem(error))?;
            }
            (Step::RestartInstance, _) => {
                self.memory.unassigned_since = None;
                // The workers refuse this while they really wait for the instance's worker to return.
                if let Err(error) = rest.restart(&name, RestartScope::Instance).await {
                    return Err(applying(&format!(
                        "the connector has no worker: {}",
                        self.redactor.apply(&error.to_string())
                    )));
                }
            }
            (Step::Remove, _) => rest.remove(&name).await.map_err(|error| self.problem(error))?,
            (Step::DeleteOffsets, _) => {
                assert!(
                    observed.report.has_no_live_task(),
                    "a task would commit its offsets again"
                );
                let request = async move { rest.delete_offsets(&name).await.map(|()| Vec::new()) };
                self.memory.change.start(Stage::DeletingOffsets, request);
            }
            (Step::Validate, Goal::Configured { config, .. }) => {
                let class = self.connector.spec.class.clone();
                let request = async move {
                    Ok(config::validation_errors(&rest.validate(&class, &config).await?))
                };
                self.memory.change.start(Stage::Validating, request);
            }
            (Step::Submit, Goal::Configured { config, group, reset }) => {
                // The Connect adds the group in the status to the workers' User.
                self.status.group = group;
                self.await_rights()?;
                self.memory.change.submitted = Some(config.clone());
                let state = if reset == Reset::Later {
                    DesiredConnectorState::Stopped
                } else {
                    self.connector.spec.state
                };
                let initial_state = (!observed.exists).then_some(state);
                let request = async move {
                    match initial_state {
                        Some(state) => rest.create(&name, &config, state).await?,
                        None => rest.update(&name, &config).await?,
                    }
                    Ok(Vec::new())
                };
                self.memory.change.start(Stage::Submitting, request);
            }
            (Step::Validate | Step::Submit, _) => {
                unreachable!("only a configuration is validated or submitted")
            }
        }
        Ok(())
    }

    fn await_rights(&self) -> Result<(), Problem> {
        match &self.status.group {
            Some(group)
                if dependents::awaits_rule(self.connect, self.cluster, self.resources, group) =>
            {
                Err(applying(
                    "waiting for the workers' User to get the rights for the sink's group",
                ))
            }
            _ => Ok(()),
        }
    }

    pub(super) async fn set_state(
        &mut self,
        to: DesiredConnectorState,
        from: State,
    ) -> Result<(), Problem> {
        let mut timeout = TRANSITION_TIMEOUT;
        if let Some(last) = &self.memory.last_transition
            && last.from == from
            && last.to == to
        {
            let due_at = last.sent_at + last.timeout;
            if self.now.tick < due_at {
                return Ok(());
            }
            if from == State::Failed && self.now.tick < due_at + last.timeout {
                timeout = TRANSITION_TIMEOUT_MAX.min(last.timeout * 2);
            }
        }
        match self.rest.set_state(self.name(), to).await {
            // A connector's state can outlive its configuration.
            Err(RestError::NotFound) => return Ok(()),
            result => result.map_err(|error| self.problem(error))?,
        }
        // A failed instance takes on its new state only when it is created again.
        if from == State::Failed {
            self.rest
                .restart(self.name(), RestartScope::FailedInstance)
                .await
                .map_err(|error| self.problem(error))?;
        }
        self.memory.last_transition =
            Some(Transition { from, to, sent_at: self.now.tick, timeout });
        Ok(())
    }
}
