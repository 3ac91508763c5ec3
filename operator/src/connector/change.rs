//! Follows the slow requests of a change. They run a connector's own code, so a reconcile only starts them.

use std::time::Duration;

use crds::connect::connector::ConnectorReason;

use super::plan::Stage;
use super::{Context, Problem, step_failed};
use crate::background::Background;
use crate::connect::rest::RestError;
use crate::security::secret::Data;

/// The waits after a rejection. The cause may be a database that is down, or that counts failed logins.
const BACKOFF_MIN: Duration = Duration::from_secs(5);
const BACKOFF_MAX: Duration = Duration::from_secs(120);
const ERRORS_SHOWN: usize = 3;

/// The errors of single settings, if the workers have handled the request.
type Response = Result<Vec<String>, RestError>;

#[derive(Default)]
pub(super) struct Change {
    /// Identifies the goal that `stage` and `rejection` are about.
    goal: String,
    pub(super) stage: Stage,
    request: Option<Background<Response>>,
    /// The stage in which the request was started.
    previous_stage: Stage,
    pub(super) rejection: Option<Problem>,
    backoff: Duration,
    retry_at: Duration,
    /// The last configuration that was sent, which the workers may still store.
    pub(super) submitted: Option<Data>,
}

impl Change {
    pub(super) fn start(
        &mut self,
        stage: Stage,
        request: impl Future<Output = Response> + 'static,
    ) {
        assert!(self.request.is_none(), "a connector has one slow request at a time");
        self.previous_stage = std::mem::replace(&mut self.stage, stage);
        self.request = Some(Background::start(request));
    }

    /// Starts over if the goal has changed, or if the backoff has ended.
    pub(super) fn pursue(&mut self, goal: String, now: Duration) {
        if goal != self.goal && !self.stage.is_writing() {
            *self = Self { goal, submitted: self.submitted.take(), ..Self::default() };
        } else if self.stage == Stage::BackingOff && now >= self.retry_at {
            self.stage = Stage::New;
        }
    }
}

impl Context<'_> {
    /// Takes the response to the running request, if it has arrived.
    pub(super) fn collect_response(&mut self) {
        let change = &mut self.memory.change;
        let Some(response) = Background::take_result(&mut change.request) else { return };
        let stage = change.stage;
        let rejection = match response {
            Ok(errors) if errors.is_empty() => {
                match stage {
                    Stage::Validating => change.stage = Stage::Validated,
                    Stage::DeletingOffsets => change.stage = Stage::OffsetsDeleted,
                    _ => {
                        change.stage = Stage::New;
                        change.rejection = None;
                        self.set_failure(None);
                        self.memory.reader = super::offsets::Reader::default();
                    }
                }
                return;
            }
            Err(RestError::Rebalancing | RestError::NotFound) => {
                change.stage = change.previous_stage;
                return;
            }
            Ok(errors) => {
                let shown: Vec<_> = errors
                    .iter()
                    .take(ERRORS_SHOWN)
                    .map(|error| self.redactor.apply(error))
                    .collect();
                (ConnectorReason::InvalidConfig, shown.join("; "))
            }
            Err(error) => self.rejection(stage, &error),
        };
        let change = &mut self.memory.change;
        change.stage = Stage::BackingOff;
        change.rejection = Some(rejection);
        change.backoff = (change.backoff * 2).clamp(BACKOFF_MIN, BACKOFF_MAX);
        change.retry_at = self.now.tick + change.backoff;
    }

    fn rejection(&self, stage: Stage, error: &RestError) -> Problem {
        let cause = self.redactor.apply(&error.to_string());
        match (stage, error) {
            (Stage::Validating, RestError::Unreachable(_)) => {
                step_failed(format!("the validation did not finish: {cause}"))
            }
            (_, RestError::Unreachable(_) | RestError::Unauthorized) => step_failed(cause),
            (Stage::DeletingOffsets, _) => {
                let hint = if self.connector.metadata.deletion_timestamp.is_some() {
                    "set deletionPolicy to Retain to delete the connector anyway"
                } else {
                    "a sink's group must have no other members, and the worker's log has the stack trace; remove \
                     spec.reset to go on without the reset"
                };
                (ConnectorReason::ResetFailed, format!("{cause}; hint: {hint}"))
            }
            // The API has no code for this, and its message lists every class.
            _ if error.to_string().contains("Failed to find any class") => (
                ConnectorReason::InvalidConfig,
                format!(
                    "spec.class: the workers have no connector {}; hint: the Connect's status.plugins lists the \
                     classes; add a plugin to its spec.plugins",
                    self.connector.spec.class
                ),
            ),
            // A connector's own validation may throw, which is reported as a server error.
            (Stage::Validating, _) | (_, RestError::Invalid(_)) => {
                (ConnectorReason::InvalidConfig, cause)
            }
            _ => step_failed(cause),
        }
    }
}
