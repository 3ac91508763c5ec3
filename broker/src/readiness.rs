//! The readiness check behind `/readyz`. Kubernetes uses it to decide whether another broker may be disrupted.
//!
//! Ready is a broker that the controller has let in and that is in sync for each partition that it is to hold.
//! Small gaps do not count, for whatever reads this reacts with a delay itself. What the quorum cannot be asked for is
//! unknown, and stays as it was: when the controllers are away, no broker is worse than before.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use crate::controller_client::{BrokerLifecycle, lagging_partitions};
use crate::lifecycle::Phase;
use crate::log_manager::DiskFailure;
use crate::node::Node;
use crate::tier::TieredStorage;

/// So long ago may a broker that is ready have been whole.
const GRACE_PERIOD: Duration = Duration::from_secs(10);

/// What was seen of the broker so far.
pub(crate) struct Readiness {
    pub(crate) node: Arc<Node>,
    membership: Arc<BrokerLifecycle>,
    disk_failure: DiskFailure,
    tiers: Arc<TieredStorage>,
    state: Mutex<ReadinessState>,
}

#[derive(Clone, Debug, Default)]
struct ReadinessState {
    last_healthy_at: Option<Duration>,
    /// What was told last; before that, nothing is known.
    last_result: Option<Result<(), String>>,
}

impl Readiness {
    pub(crate) fn new(
        membership: Arc<BrokerLifecycle>,
        disk_failure: DiskFailure,
        tiers: Arc<TieredStorage>,
    ) -> Self {
        Self {
            node: Arc::clone(&membership.node),
            membership,
            disk_failure,
            tiers,
            state: Mutex::default(),
        }
    }

    /// Whether clients are to come here; if not, why.
    pub(crate) fn is_ready(&self) -> Result<(), String> {
        if let Some(reason) = self.disk_failure.reason() {
            return Err(format!("the log dir has failed: {reason}"));
        }
        if let Some(reason) = self.node.lifecycle.not_ready.get() {
            return Err(reason);
        }
        match self.node.lifecycle.phase() {
            Phase::Ready => self.evaluate(),
            phase @ (Phase::Starting | Phase::Stopping) => Err(phase.to_string()),
        }
    }

    /// What the quorum says of this broker.
    fn check_health(&self) -> Result<(), String> {
        if !self.membership.status().borrow().is_unfenced {
            return Err("fenced: waiting for the controller to unfence this broker".to_owned());
        }
        let state = self.node.state();
        let controller = state.controller();
        if controller.awaits_restore()
            && let Some(reason) = self.tiers.last_error()
        {
            return Err(reason);
        }
        match lagging_partitions(&state.image, self.node.id) {
            (0, _) => Ok(()),
            (count, first) => Err(format!("not in sync: {count} partition(s), including {first}")),
        }
    }

    /// Looks, and says what is missing if the broker is not ready.
    fn evaluate(&self) -> Result<(), String> {
        let now = self.node.now().tick;
        let health = self.membership.has_controller_contact(now).then(|| self.check_health());
        // Whoever panicked in between left times that are whole.
        self.state.lock().unwrap_or_else(PoisonError::into_inner).update(now, health)
    }
}

impl ReadinessState {
    /// `found` is what the quorum says now, if it can be asked.
    fn update(&mut self, now: Duration, health: Option<Result<(), String>>) -> Result<(), String> {
        let result = match health {
            None => {
                let unknown = || Err("no response from a controller yet".to_owned());
                return self.last_result.clone().unwrap_or_else(unknown);
            }
            Some(Ok(())) => {
                self.last_healthy_at = Some(now);
                Ok(())
            }
            Some(Err(_)) if self.last_healthy_at.is_some_and(|at| now < at + GRACE_PERIOD) => {
                Ok(())
            }
            Some(error) => error,
        };
        self.last_result = Some(result.clone());
        result
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `+` whole, `-` not, `?` nobody can be asked: a character for each second, answered by `y` or `n`.
    fn run_checks(health: &str) -> String {
        let mut state = ReadinessState::default();
        let results = health.chars().enumerate().map(|(second, health)| {
            let now = Duration::from_secs(second as u64);
            let health = match health {
                '+' => Some(Ok(())),
                '-' => Some(Err("behind".to_owned())),
                _ => None,
            };
            if state.update(now, health).is_ok() { 'y' } else { 'n' }
        });
        results.collect()
    }

    #[test]
    fn new_broker_is_ready_once_it_is_healthy() {
        assert_eq!(run_checks("??--+"), "nnnny");
    }

    #[test]
    fn lapse_shorter_than_ten_seconds_is_ignored() {
        assert_eq!(run_checks("+---------+---"), "yyyyyyyyyyyyyy");
        assert_eq!(run_checks("+-----------+"), "yyyyyyyyyynny");
    }

    #[test]
    fn readiness_is_unchanged_without_a_controller() {
        assert_eq!(run_checks("+????????????????"), "yyyyyyyyyyyyyyyyy");
        assert_eq!(run_checks("--????????????+"), "nnnnnnnnnnnnnny");
        assert_eq!(run_checks("+??????????????-"), "yyyyyyyyyyyyyyyn");
    }
}
