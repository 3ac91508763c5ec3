//! Tracks the metadata version that a fenced broker must apply before it is unfenced. Heartbeats
//! report each broker's applied version.
//!
//! An isolated broker may still consider itself a leader until it applies the metadata that fenced
//! it and moved its leaderships. It need not apply later changes; otherwise no broker could be
//! unfenced while topics are created continuously.

use std::collections::BTreeMap;
use std::sync::PoisonError;

use engine::BrokerId;

use super::ActiveController;

/// The point at which each fenced broker was first observed as fenced.
#[derive(Debug, Default)]
pub(crate) struct FencedBrokers(BTreeMap<BrokerId, FencedAt>);

/// An observation of a fenced broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct FencedAt {
    /// The broker epoch.
    epoch: i64,
    /// This controller's term. In another term, a different controller may have unfenced the
    /// broker.
    term: u64,
    /// The metadata version.
    version: u64,
}

impl FencedBrokers {
    /// Returns the version at which this fencing was first observed.
    fn first_observed(&mut self, id: BrokerId, observed: FencedAt) -> u64 {
        let first = self.0.entry(id).or_insert(observed);
        if (first.epoch, first.term) != (observed.epoch, observed.term) {
            *first = observed;
        }
        first.version
    }
}

/// Whether the broker is fenced and has applied the metadata that fenced it. Uses the published
/// state, because no broker can have seen uncommitted records.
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

/// Forgets a broker that is unfenced or about to be, so that a later fencing is tracked afresh.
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
        assert_eq!(since(5, 1, 20), 10, "later decisions do not delay unfencing");
        assert_eq!(since(6, 1, 30), 30, "the broker has registered again");
        assert_eq!(since(6, 3, 40), 40, "another controller may have unfenced the broker");
        assert_eq!(since(6, 3, 50), 40);
    }
}
