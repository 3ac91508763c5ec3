//! Publishes metadata states on a node. The quorum's state machine and the observer both publish
//! here, and they produce the same state for a given version.

use std::rc::Rc;
use std::sync::Arc;

use world::watch;

use super::{RecentChanges, State};

/// Publishes states in increasing version order.
#[derive(Clone)]
pub struct Publisher {
    states: Rc<watch::Sender<Arc<State>>>,
    recent: Arc<RecentChanges>,
}

impl Publisher {
    /// Creates a publisher whose initial state is `state`.
    pub fn new(state: State) -> (Self, watch::Receiver<Arc<State>>, Arc<RecentChanges>) {
        let (states, receiver) = watch::channel(Arc::new(state));
        let recent = Arc::new(RecentChanges::default());
        (Self { states: Rc::new(states), recent: Arc::clone(&recent) }, receiver, recent)
    }

    /// Returns the latest published state.
    pub fn latest(&self) -> Arc<State> {
        Arc::clone(&self.states.borrow())
    }

    /// Retains the records that produced `version`, for observers that fetch from this node.
    pub fn retain_records(&self, version: u64, records: &[u8]) {
        self.recent.push(version, records);
    }

    /// Publishes a state, unless it is no newer than the current one.
    pub fn publish(&self, state: &Arc<State>) {
        self.states.send_if_modified(|latest| {
            let is_newer = state.version > latest.version;
            if is_newer {
                *latest = Arc::clone(state);
            }
            is_newer
        });
    }
}
