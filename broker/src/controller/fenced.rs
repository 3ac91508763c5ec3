//! What a fenced broker has to know before it is let in: noted by the active controller, which hears in heartbeats how far
//! each broker is.
//!
//! One that was cut off may still take itself for a leader, until it obeys the metadata that fenced it and gave what it led
//! to others. What has changed since is no matter: else nobody came in while topics are created one after the other.

use std::collections::BTreeMap;
use std::sync::PoisonError;

use engine::BrokerId;

use super::ActiveController;

/// Since when brokers are fenced.
#[derive(Debug, Default)]
pub(crate) struct FencedBrokers(BTreeMap<BrokerId, FencedAt>);

/// A broker was seen fenced.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct FencedAt {
    /// Its registration.
    epoch: i64,
    /// The term of this controller: in another somebody else may have let it in meanwhile.
    term: u64,
    /// The version of the metadata.
    version: u64,
}

impl FencedBrokers {
    /// The version in which that was seen first.
    fn first_observed(&mut self, id: BrokerId, observed: FencedAt) -> u64 {
        let first = self.0.entry(id).or_insert(observed);
        if (first.epoch, first.term) != (observed.epoch, observed.term) {
            *first = observed;
        }
        first.version
    }
}

/// Whether a broker is fenced, and has obeyed the metadata that did it. What is decided now is not known to anybody yet.
pub(super) fn has_applied_fencing(
    active: &ActiveController,
    id: BrokerId,
    applied_version: u64,
) -> bool {
    let (state, term) = (active.node.state(), active.node.leadership().term);
    let Some(broker) = state.image.broker(id).filter(|broker| broker.fenced) else {
        clear(active, id);
        return false;
    };
    let observed = FencedAt { epoch: broker.epoch, term, version: state.version };
    applied_version
        >= active.fenced.lock().unwrap_or_else(PoisonError::into_inner).first_observed(id, observed)
}

/// A broker is not fenced, or will not be: if it is later, that is another time.
pub(super) fn clear(active: &ActiveController, id: BrokerId) {
    active.fenced.lock().unwrap_or_else(PoisonError::into_inner).0.remove(&id);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn required_version_is_that_of_the_first_observation() {
        let mut fenced = FencedBrokers::default();
        let mut since = |epoch, term, version| {
            fenced.first_observed(BrokerId(1), FencedAt { epoch, term, version })
        };
        assert_eq!(since(5, 1, 10), 10);
        assert_eq!(since(5, 1, 20), 10, "what is decided meanwhile does not keep it out");
        assert_eq!(since(6, 1, 30), 30, "it has registered anew");
        assert_eq!(since(6, 3, 40), 40, "another controller may have let it in");
        assert_eq!(since(6, 3, 50), 40);
    }
}
