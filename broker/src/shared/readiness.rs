//! Whether others may count on this broker: what `/readyz` tells, and by which Kubernetes decides whether
//! another one may be taken away (design D11).
//!
//! Ready is a broker that the controller has let in and that is in sync for each partition that it is to hold.
//! Small gaps do not count, for whatever reads this reacts with a delay itself. What the quorum cannot be asked for is
//! unknown, and stays as it was: when the controllers are away, no broker is worse than before.

use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use engine::BrokerId;
use engine::metadata::Image;

use super::{Phase, Shared};

/// So long ago may a broker that is ready have been whole.
const GAP_MAX: Duration = Duration::from_secs(10);

/// What was seen of the broker so far.
#[derive(Default)]
pub(crate) struct Readiness(Mutex<Seen>);

#[derive(Clone, Debug, Default)]
struct Seen {
    whole_at: Option<Duration>,
    /// What was told last; before that, nothing is known.
    told: Option<Result<(), String>>,
}

/// Whether clients are to come here; if not, why.
pub(crate) fn is_ready(shared: &Shared) -> Result<(), String> {
    if let Some(why) = shared.disk_failure.why() {
        return Err(format!("the log dir has failed: {why}"));
    }
    if let Some(why) = shared.hindrance.why() {
        return Err(why);
    }
    match shared.phase() {
        Phase::Ready => shared.readiness.look(shared),
        phase @ (Phase::Starting | Phase::Stopping) => Err(phase.to_string()),
    }
}

impl Readiness {
    /// Looks, and says what is missing if the broker is not ready.
    fn look(&self, shared: &Shared) -> Result<(), String> {
        let now = shared.now().tick;
        let found = shared.membership.is_heard(now).then(|| whole(shared));
        // Whoever panicked in between left times that are whole.
        self.0.lock().unwrap_or_else(PoisonError::into_inner).step(now, found)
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

/// What the quorum says of this broker.
fn whole(shared: &Shared) -> Result<(), String> {
    if !shared.membership.standing().borrow().is_unfenced {
        return Err("fenced: waiting for the controller to unfence this broker".to_owned());
    }
    let state = shared.state();
    let controller = state.controller();
    if controller.awaits_restore()
        && let Some(why) = shared.tiers.trouble()
    {
        return Err(why);
    }
    match behind(&state.image, shared.node) {
        (0, _) => Ok(()),
        (count, first) => Err(format!("not in sync: {count} partition(s), including {first}")),
    }
}

/// How many partitions the broker is behind in, and the first of them. If those that nobody leads counted, one lost
/// partition would make all its brokers unready, and with them the way in for everybody.
pub(crate) fn behind(image: &Image, id: BrokerId) -> (usize, String) {
    let (mut count, mut first) = (0, String::new());
    for topic in image.topics() {
        for (index, partition) in topic.partitions.iter().enumerate() {
            if partition.is_behind(id) {
                if count == 0 {
                    first = format!("{}-{index}", topic.name);
                }
                count += 1;
            }
        }
    }
    (count, first)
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
