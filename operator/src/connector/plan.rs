//! Decides when a connector changes its state, and when it is restarted. Performs no I/O.

use std::time::Duration;

use crds::connect::connector::DesiredConnectorState;

const MIN_BACKOFF: Duration = Duration::from_secs(1);
/// With the polling interval, this restarts a task within ten seconds after its cause has ended.
const MAX_BACKOFF: Duration = Duration::from_secs(5);
/// How long a restarted task must run to count as recovered. Many fail only at their first record.
const RECOVERY: Duration = Duration::from_secs(10);

/// The state as the REST API names it.
pub(super) fn state_name(state: DesiredConnectorState) -> &'static str {
    match state {
        DesiredConnectorState::Running => "RUNNING",
        DesiredConnectorState::Paused => "PAUSED",
        DesiredConnectorState::Stopped => "STOPPED",
    }
}

/// Returns the action that takes a connector from `observed` to `desired`, if one is needed.
pub(super) fn transition(observed: &str, desired: DesiredConnectorState) -> Option<&'static str> {
    match (desired, observed) {
        (_, "UNASSIGNED" | "RESTARTING" | "") => None,
        _ if observed == state_name(desired) => None,
        // A connector that fails to stop or pause hides its target state, so a failed one is resumed too.
        (DesiredConnectorState::Running, _) => Some("resume"),
        (DesiredConnectorState::Paused, _) => Some("pause"),
        (DesiredConnectorState::Stopped, _) => Some("stop"),
    }
}

/// The recent failures of a connector and its tasks.
#[derive(Default)]
pub(super) struct Failures {
    /// The last cause, and when it was last seen.
    last: Option<(String, Duration)>,
    backoff: Duration,
    restart_at: Duration,
}

impl Failures {
    /// Records what the workers report now, and returns whether to restart what has failed.
    pub(super) fn observe(&mut self, cause: Option<String>, now: Duration) -> bool {
        let Some(cause) = cause else {
            if self.last.as_ref().is_some_and(|(_, at)| now >= *at + RECOVERY) {
                *self = Self::default();
            }
            return false;
        };
        self.last = Some((cause, now));
        if now < self.restart_at {
            return false;
        }
        self.backoff = (self.backoff * 2).clamp(MIN_BACKOFF, MAX_BACKOFF);
        self.restart_at = now + self.backoff;
        true
    }

    /// The cause of a failure from which the connector has not recovered yet.
    pub(super) fn cause(&self) -> Option<&str> {
        self.last.as_ref().map(|(cause, _)| cause.as_str())
    }
}
