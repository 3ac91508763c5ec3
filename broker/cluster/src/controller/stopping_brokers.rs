//! Tracks which brokers are waiting to shut down, to detect that the whole cluster is stopping.

use std::sync::PoisonError;
use std::time::Duration;

use engine::BrokerId;

use super::ActiveController;

/// A broker that requested shutdown within this window counts as stopping.
const REQUEST_WINDOW: Duration = Duration::from_secs(3);

/// Records that a broker has requested the disruption lease (the cluster-wide lock for stopping a
/// broker).
pub(super) fn record_request(active: &ActiveController, broker: BrokerId) {
    let mut requests = active.stopping_brokers.lock().unwrap_or_else(PoisonError::into_inner);
    requests.insert(broker, active.node.world.clock.tick());
}

/// Whether every unfenced broker is stopping or waiting to stop.
pub(super) fn all_are_stopping(active: &ActiveController) -> bool {
    let now = active.node.world.clock.tick();
    let requests = active.stopping_brokers.lock().unwrap_or_else(PoisonError::into_inner);
    let has_requested = |id: &BrokerId| {
        requests.get(id).is_some_and(|requested_at| now <= *requested_at + REQUEST_WINDOW)
    };
    let state = active.node.state();
    let mut unfenced = state.image.brokers().filter(|(_, broker)| !broker.fenced);
    unfenced.all(|(id, broker)| broker.in_controlled_shutdown || has_requested(&id))
}

/// Returns the holder name under which a broker acquires the lease for its own restart.
pub(crate) fn lease_holder(id: BrokerId) -> String {
    format!("broker-{id}")
}
