//! Tracks which brokers are waiting to shut down, to detect that the whole cluster is stopping.

use std::sync::PoisonError;
use std::time::Duration;

use engine::BrokerId;

use super::ActiveController;

/// A broker that requested shutdown within this window counts as stopping.
const REQUEST_WINDOW: Duration = Duration::from_secs(3);

/// On the active controller: a broker has asked whether it may stop.
pub(super) fn note(active: &ActiveController, broker: BrokerId) {
    let mut stoppers = active.stoppers.lock().unwrap_or_else(PoisonError::into_inner);
    stoppers.insert(broker, active.node.world.clock.tick());
}

/// On the active controller: whether everybody who is there is told to stop.
pub(super) fn everybody_stops(active: &ActiveController) -> bool {
    let now = active.node.world.clock.tick();
    let stoppers = active.stoppers.lock().unwrap_or_else(PoisonError::into_inner);
    let asks = |id: &BrokerId| stoppers.get(id).is_some_and(|at| now <= *at + REQUEST_WINDOW);
    let state = active.node.state();
    let mut there = state.image.brokers().filter(|(_, broker)| !broker.fenced);
    there.all(|(id, broker)| broker.in_controlled_shutdown || asks(&id))
}

/// Under which name a broker holds the lease for its own restart.
pub(crate) fn holder(id: BrokerId) -> String {
    format!("broker-{id}")
}
