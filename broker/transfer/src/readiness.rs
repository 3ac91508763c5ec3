//! The readiness check behind `/readyz`. Kubernetes uses it to decide whether another broker may be
//! disrupted.
//!
//! A broker is ready if it is unfenced, not degraded, and in sync for all its partitions. Short lapses
//! are ignored, because consumers of the check react with a delay anyway. While no controller responds
//! but some peer does, the last result stands: a controller outage makes no broker less healthy.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use broker_base::lifecycle::Phase;
use broker_cluster::controller_client::{BrokerLifecycle, lagging_partitions};
use broker_cluster::node::Node;
use broker_replicas::log_manager::DiskFailure;
use broker_tier::TieredStorage;

/// How long a broker stays ready after it was last healthy.
const GRACE_PERIOD: Duration = Duration::from_secs(10);

/// The broker's readiness check.
pub struct Readiness {
    pub node: Arc<Node>,
    membership: Arc<BrokerLifecycle>,
    disk_failure: DiskFailure,
    tiers: Arc<TieredStorage>,
    state: Mutex<ReadinessState>,
}

#[derive(Clone, Debug, Default)]
struct ReadinessState {
    last_healthy_at: Option<Duration>,
    /// The last reported result, if there has been one.
    last_result: Option<Result<(), String>>,
}

impl Readiness {
    pub fn new(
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

    /// Returns `Ok` if the broker is ready for clients, and otherwise the reason.
    pub fn is_ready(&self) -> Result<(), String> {
        if let Some(reason) = self.disk_failure.reason() {
            return Err(format!("the log dir has failed: {reason}"));
        }
        if let Some(reason) = self.node.lifecycle.not_ready.get() {
            return Err(reason);
        }
        match self.node.lifecycle.phase() {
            Phase::Ready => self.check_progress().and_then(|()| self.evaluate()),
            Phase::Starting => Err(self.node.lifecycle.startup_wait.describe()),
            phase @ Phase::Stopping => Err(phase.to_string()),
        }
    }

    /// Checks that this broker is neither degraded nor isolated.
    fn check_progress(&self) -> Result<(), String> {
        if let Some(reason) = self.membership.status().borrow().degraded {
            return Err(format!("degraded: {}", reason.description()));
        }
        let reaches_nobody =
            || !self.node.peers.reachability.peers_up().values().any(|is_up| *is_up);
        if self.membership.lease.is_cut_off(self.node.now()) && reaches_nobody() {
            return Err("isolated: neither a controller nor any other node responds".to_owned());
        }
        Ok(())
    }

    /// Checks in the metadata that this broker is unfenced, not blocked by a restore, and in sync.
    fn check_health(&self) -> Result<(), String> {
        if !self.membership.status().borrow().is_unfenced {
            return Err("fenced: waiting for the controller to unfence this broker".to_owned());
        }
        let state = self.node.state();
        let controller = state.controller();
        if controller.incarnations().awaits_restore()
            && let Some(reason) = self.tiers.last_error()
        {
            return Err(reason);
        }
        match lagging_partitions(&state.image, self.node.id) {
            (0, _) => Ok(()),
            (count, first) => Err(format!("not in sync: {count} partition(s), including {first}")),
        }
    }

    /// Checks the broker's health and applies the grace period.
    fn evaluate(&self) -> Result<(), String> {
        let now = self.node.now().tick;
        let health = self.membership.has_controller_contact(now).then(|| self.check_health());
        // Poisoning is harmless: a panic leaves the state valid.
        self.state.lock().unwrap_or_else(PoisonError::into_inner).update(now, health)
    }
}

impl ReadinessState {
    /// Returns the readiness for the current `health`, which is `None` if no controller has
    /// responded recently.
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

    /// Runs one check per second: `+` is healthy, `-` unhealthy and `?` no controller. Returns `y`
    /// or `n` for each.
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
