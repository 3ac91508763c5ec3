//! The active controller's tasks for partition balancing and preferred leader election. They
//! schedule the work and gather its inputs, and [`engine::metadata::balance::Balancer`] chooses the
//! changes. Balancing runs in rounds, each of which starts a limited number of partition moves.

use std::sync::Arc;
use std::time::Duration;

use broker_base::metadata::State;
use engine::metadata::balance::BalanceRound;
use world::watch;

use super::{ActiveController, LocalSizes, measure_loads};

/// The delay between rounds while balancing is in progress or blocked.
const ROUND_INTERVAL: Duration = Duration::from_secs(1);
const LEADER_RACK_DELAY: Duration = Duration::from_secs(2);

/// Runs the balancer forever, on request or automatically if that is enabled.
pub(crate) async fn run_balancer(active: &Arc<ActiveController>, local: &impl LocalSizes) {
    let (mut leaderships, mut states) = (active.node.leaderships(), active.node.states());
    loop {
        let is_active = leaderships.borrow_and_update().is_active;
        let state = Arc::clone(&states.borrow_and_update());
        let current_triggers = triggers(&state);
        let is_done =
            !is_active || current_triggers == (false, false) || run_round(active, local).await;
        let interval_ms = state.settings.broker.balance_interval_ms.unsigned_abs();
        let delay = if is_done { Duration::from_millis(interval_ms) } else { ROUND_INTERVAL };
        tokio::select! {
            biased;
            changed = leaderships.changed() => if changed.is_err() { return },
            () = triggers_changed(&mut states, current_triggers) => {}
            () = active.node.world.clock.sleep(delay) => {}
        }
    }
}

/// Returns whether balancing was requested, and whether automatic balancing is enabled.
fn triggers(state: &State) -> (bool, bool) {
    (state.image.is_balance_requested(), state.settings.broker.balance_enable)
}

/// Completes when the triggers differ from `previous`.
async fn triggers_changed(states: &mut watch::Receiver<Arc<State>>, previous: (bool, bool)) {
    while triggers(&states.borrow_and_update()) == previous {
        if states.changed().await.is_err() {
            return std::future::pending().await;
        }
    }
}

/// Starts the next moves. Returns whether nothing is left to do.
async fn run_round(active: &Arc<ActiveController>, local: &impl LocalSizes) -> bool {
    let state = active.node.state();
    let controller = state.controller();
    if let Some(blocker) = controller.balancer().balance_blocker() {
        // Check this first, to avoid requesting sizes that are not needed yet.
        tracing::debug!(hold = %blocker, "balancing is paused");
        return false;
    }
    let moves_max = state.settings.broker.balance_moves_max;
    let moves_max = usize::try_from(moves_max).expect("the setting is at least 2");
    let loads = measure_loads(active, local).await;
    let decision =
        active.decide_and_hand_over(move |c| c.balancer().advance_balance(&loads, moves_max)).await;
    match decision {
        Ok(BalanceRound { blocker: Some(blocker), .. }) => {
            tracing::debug!(hold = %blocker, "balancing is paused");
            false
        }
        Ok(BalanceRound { blocker: None, started: 0 }) => true,
        Ok(BalanceRound { blocker: None, started }) => {
            tracing::info!(partitions = started, "balancing");
            false
        }
        Err(error) => {
            tracing::debug!(%error, "balancing is waiting for the metadata quorum");
            false
        }
    }
}

/// Periodically elects preferred leaders (`auto.leader.rebalance.enable`). Runs forever.
pub(crate) async fn run_preferred_leader_election(active: &Arc<ActiveController>) {
    loop {
        let seconds = active.node.state().settings.broker.leader_imbalance_check_interval_seconds;
        active.node.world.clock.sleep(Duration::from_secs(seconds.unsigned_abs())).await;
        let state = active.node.state();
        let percentage = state.settings.broker.leader_imbalance_per_broker_percentage;
        let is_enabled = state.settings.broker.auto_leader_rebalance_enable;
        // Each call moves some of the leaderships. Repeat until a call moves none.
        while is_enabled && active.node.leadership().is_active {
            match active
                .decide_and_hand_over(move |c| c.balancer().restore_preferred_leaders(percentage))
                .await
            {
                Ok(0) => break,
                Ok(elected) => {
                    tracing::info!(partitions = elected, "elected preferred leaders");
                }
                Err(error) => {
                    tracing::debug!(%error, "preferred leader election failed; will retry");
                    break;
                }
            }
        }
    }
}

/// Moves leadership into each topic's `klamm.leader.rack`, whether or not balancing is enabled. Runs forever.
pub(crate) async fn run_leader_racks(active: &Arc<ActiveController>) {
    let mut states = active.node.states();
    while states.changed().await.is_ok() {
        // Waiting bounds the scans of all topics, and lets a broker that has just rejoined settle.
        active.node.world.clock.sleep(LEADER_RACK_DELAY).await;
        let state = Arc::clone(&states.borrow_and_update());
        if active.node.leadership().is_active
            && !state.controller().balancer().restore_leader_racks().records.is_empty()
        {
            let decision =
                active.decide_and_hand_over(|c| c.balancer().restore_leader_racks()).await;
            match decision {
                Ok(moved) => {
                    tracing::info!(partitions = moved, "moved leaders to their topics' racks");
                }
                Err(error) => tracing::debug!(%error, "cannot move leaders to their topics' racks"),
            }
        }
    }
}
