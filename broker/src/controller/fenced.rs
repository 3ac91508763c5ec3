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
pub(crate) struct Fenced(BTreeMap<BrokerId, Seen>);

/// A broker was seen fenced.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Seen {
    /// Its registration.
    epoch: i64,
    /// The term of this controller: in another somebody else may have let it in meanwhile.
    term: u64,
    /// The version of the metadata.
    version: u64,
}

impl Fenced {
    /// The version in which that was seen first.
    fn since(&mut self, id: BrokerId, seen: Seen) -> u64 {
        let first = self.0.entry(id).or_insert(seen);
        if (first.epoch, first.term) != (seen.epoch, seen.term) {
            *first = seen;
        }
        first.version
    }
}

/// Whether a broker is fenced, and has obeyed the metadata that did it. What is decided now is not known to anybody yet.
pub(super) fn knows_why(active: &ActiveController, id: BrokerId, obeyed: u64) -> bool {
    let (state, term) = (active.node.state(), active.node.leadership().term);
    let Some(broker) = state.image.broker(id).filter(|broker| broker.fenced) else {
        let_in(active, id);
        return false;
    };
    let seen = Seen { epoch: broker.epoch, term, version: state.version };
    obeyed >= active.fenced.lock().unwrap_or_else(PoisonError::into_inner).since(id, seen)
}

/// A broker is not fenced, or will not be: if it is later, that is another time.
pub(super) fn let_in(active: &ActiveController, id: BrokerId) {
    active.fenced.lock().unwrap_or_else(PoisonError::into_inner).0.remove(&id);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_counts_from_when_it_was_first_seen() {
        let mut fenced = Fenced::default();
        let mut since =
            |epoch, term, version| fenced.since(BrokerId(1), Seen { epoch, term, version });
        assert_eq!(since(5, 1, 10), 10);
        assert_eq!(since(5, 1, 20), 10, "what is decided meanwhile does not keep it out");
        assert_eq!(since(6, 1, 30), 30, "it has registered anew");
        assert_eq!(since(6, 3, 40), 40, "another controller may have let it in");
        assert_eq!(since(6, 3, 50), 40);
    }
}
