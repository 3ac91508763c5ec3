//! Tracks replicas that leave the ISR once their heartbeats show that they know the new leader.
//! [`engine::metadata::Controller::departures`] decides which removals are due.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, PoisonError};

use engine::metadata::{Departure, Image, TopicChange};
use engine::{BrokerId, TopicId};

use super::ActiveController;
use crate::metadata::State;

/// Departures that are due, each with the version of the metadata in which that was first seen: whoever has obeyed
/// that one does not lead. A new controller has seen nothing, and counts from its first look.
#[derive(Default)]
pub(crate) struct PendingIsrRemovals {
    /// What was looked at last.
    version: u64,
    image: Image,
    /// The topics in that image from which a replica is being removed.
    moving: BTreeSet<TopicId>,
    due_since: BTreeMap<Departure, u64>,
}

impl PendingIsrRemovals {
    /// Looks at the newest state. Nothing is done where nothing has changed.
    fn look(&mut self, state: &State) {
        if state.version == self.version {
            return;
        }
        self.version = state.version;
        if !self.may_have_departures(&state.image) {
            return self.due_since.clear();
        }
        let controller = state.controller();
        let before = std::mem::take(&mut self.due_since);
        let since = |departure| before.get(&departure).copied().unwrap_or(state.version);
        self.due_since = controller.departures().into_iter().map(|it| (it, since(it))).collect();
    }

    /// Whether a broker is stopping or a replica is moving. Unlike finding the departures, this costs what has changed.
    fn may_have_departures(&mut self, image: &Image) -> bool {
        for change in image.changed_topics(&self.image) {
            match change {
                TopicChange::Set(topic)
                    if topic.partitions.iter().any(|it| !it.removing.is_empty()) =>
                {
                    self.moving.insert(topic.id)
                }
                TopicChange::Set(topic) | TopicChange::Removed(topic) => {
                    self.moving.remove(&topic.id)
                }
            };
        }
        self.image = image.clone();
        !self.moving.is_empty() || image.live_brokers().any(|(id, _)| !image.is_active(id))
    }

    /// Those of all who have obeyed them, where `broker` is among them; up to which version, that is `obeyed`.
    fn with(&self, broker: BrokerId, obeyed: &BTreeMap<BrokerId, u64>) -> Vec<Departure> {
        let is_due = |(it, since): &(&Departure, &u64)| obeyed.get(&it.broker) >= Some(*since);
        let due: Vec<Departure> = self.due_since.iter().filter(is_due).map(|(it, _)| *it).collect();
        let place = |it: &Departure| (it.topic_id, it.index);
        let same = due.chunk_by(|a, b| place(a) == place(b));
        same.filter(|same| same.iter().any(|it| it.broker == broker)).flatten().copied().collect()
    }
}

/// A broker has obeyed the metadata up to `obeyed`: lets it go where it is to, and those that were to wait for it.
pub(super) async fn let_go(active: Arc<ActiveController>, broker: BrokerId, obeyed: u64) {
    let departures = {
        let mut broker_offsets =
            active.broker_offsets.lock().unwrap_or_else(PoisonError::into_inner);
        broker_offsets.insert(broker, obeyed);
        let mut noted = active.departures.lock().unwrap_or_else(PoisonError::into_inner);
        noted.look(&active.node.state());
        noted.with(broker, &broker_offsets)
    };
    if departures.is_empty() {
        return;
    }
    let decided = active.control.decide(move |controller| controller.let_go(&departures)).await;
    if let Err(error) = decided {
        tracing::debug!(
            %broker,
            %error,
            "cannot remove the stopping broker from the ISR; will retry on its next heartbeat"
        );
    }
}

/// Notes what became due, so that the next heartbeat finds it.
pub(super) fn look(active: &ActiveController) {
    active.departures.lock().unwrap_or_else(PoisonError::into_inner).look(&active.node.state());
}
