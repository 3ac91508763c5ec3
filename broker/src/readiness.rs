//! The readiness check behind `/readyz`. Kubernetes uses it to decide whether another broker may be disrupted.
//!
//! Ready is a broker that the controller has let in and that is in sync for each partition that it is to hold.
//! Small gaps do not count, for whatever reads this reacts with a delay itself. What the quorum cannot be asked for is
//! unknown, and stays as it was: when the controllers are away, no broker is worse than before.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use crate::controller_client::{BrokerLifecycle, behind};
use crate::lifecycle::Phase;
use crate::log_manager::DiskFailure;
use crate::node::Node;
use crate::tier::Tiers;

/// So long ago may a broker that is ready have been whole.
const GAP_MAX: Duration = Duration::from_secs(10);

/// What was seen of the broker so far.
pub(crate) struct Readiness {
    pub(crate) node: Arc<Node>,
    membership: Arc<BrokerLifecycle>,
    disk_failure: DiskFailure,
    tiers: Arc<Tiers>,
    seen: Mutex<Seen>,
}

#[derive(Clone, Debug, Default)]
struct Seen {
    whole_at: Option<Duration>,
    /// What was told last; before that, nothing is known.
    told: Option<Result<(), String>>,
}

impl Readiness {
    pub(crate) fn new(
        membership: Arc<BrokerLifecycle>,
        disk_failure: DiskFailure,
        tiers: Arc<Tiers>,
    ) -> Self {
        Self {
            node: Arc::clone(&membership.node),
            membership,
            disk_failure,
            tiers,
            seen: Mutex::default(),
        }
    }

    /// Whether clients are to come here; if not, why.
    pub(crate) fn is_ready(&self) -> Result<(), String> {
        if let Some(why) = self.disk_failure.why() {
            return Err(format!("the log dir has failed: {why}"));
        }
        if let Some(why) = self.node.lifecycle.not_ready.why() {
            return Err(why);
        }
        match self.node.lifecycle.phase() {
            Phase::Ready => self.look(),
            phase @ (Phase::Starting | Phase::Stopping) => Err(phase.to_string()),
        }
    }

    /// What the quorum says of this broker.
    fn whole(&self) -> Result<(), String> {
        if !self.membership.standing().borrow().is_unfenced {
            return Err("fenced: waiting for the controller to unfence this broker".to_owned());
        }
        let state = self.node.state();
        let controller = state.controller();
        if controller.awaits_restore()
            && let Some(why) = self.tiers.trouble()
        {
            return Err(why);
        }
        match behind(&state.image, self.node.id) {
            (0, _) => Ok(()),
            (count, first) => Err(format!("not in sync: {count} partition(s), including {first}")),
        }
    }

    /// Looks, and says what is missing if the broker is not ready.
    fn look(&self) -> Result<(), String> {
        let now = self.node.now().tick;
        let found = self.membership.is_heard(now).then(|| self.whole());
        // Whoever panicked in between left times that are whole.
        self.seen.lock().unwrap_or_else(PoisonError::into_inner).step(now, found)
    }
}

impl Seen {
    /// `found` is what the quorum says now, if it can be asked.
    fn step(&mut self, now: Duration, found: Option<Result<(), String>>) -> Result<(), String> {
        let told = match found {
            None => {
                let unknown = || Err("no response from a controller yet".to_owned());
                return self.told.clone().unwrap_or_else(unknown);
            }
            Some(Ok(())) => {
                self.whole_at = Some(now);
                Ok(())
            }
            Some(Err(_)) if self.whole_at.is_some_and(|at| now < at + GAP_MAX) => Ok(()),
            Some(missing) => missing,
        };
        self.told = Some(told.clone());
        told
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `+` whole, `-` not, `?` nobody can be asked: a character for each second, answered by `y` or `n`.
    fn told(found: &str) -> String {
        let mut seen = Seen::default();
        let answers = found.chars().enumerate().map(|(second, found)| {
            let now = Duration::from_secs(second as u64);
            let found = match found {
                '+' => Some(Ok(())),
                '-' => Some(Err("behind".to_owned())),
                _ => None,
            };
            if seen.step(now, found).is_ok() { 'y' } else { 'n' }
        });
        answers.collect()
    }

    #[test]
    fn a_young_broker_is_ready_when_it_is_whole() {
        assert_eq!(told("??--+"), "nnnny");
    }

    #[test]
    fn a_gap_of_less_than_ten_seconds_does_not_show() {
        assert_eq!(told("+---------+---"), "yyyyyyyyyyyyyy");
        assert_eq!(told("+-----------+"), "yyyyyyyyyynny");
    }

    #[test]
    fn nothing_changes_while_nobody_can_be_asked() {
        assert_eq!(told("+????????????????"), "yyyyyyyyyyyyyyyyy");
        assert_eq!(told("--????????????+"), "nnnnnnnnnnnnnny");
        assert_eq!(told("+??????????????-"), "yyyyyyyyyyyyyyyn");
    }
}
