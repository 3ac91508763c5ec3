//! Advances broker drains and adds missing replicas to internal topics after each metadata change.
//! See [`engine::metadata::DrainControl::advance_drains`] and [`expand_internal_topics`].

use std::sync::Arc;
use std::time::Duration;

use broker_base::metadata::{CommitError, State};
use engine::metadata::{Capacities, expand_internal_topics, internal_topics_need_replicas};

use super::{ActiveController, LocalSizes, measure_loads};

/// The delay between steps, which lets changes accumulate.
const STEP_INTERVAL: Duration = Duration::from_millis(100);
/// How often a drain that waits for disk space measures it again.
const SPACE_INTERVAL: Duration = Duration::from_secs(2);

/// Runs forever, taking a step whenever one is due on the active controller.
pub(crate) async fn run_reassignments(active: &ActiveController, local: &impl LocalSizes) {
    let (mut leaderships, mut states) = (active.node.leaderships(), active.node.states());
    loop {
        let is_active = leaderships.borrow_and_update().is_active;
        let state = Arc::clone(&states.borrow_and_update());
        if is_active && is_due(&state) {
            let result = step(active, &state, local).await;
            active.node.world.clock.sleep(STEP_INTERVAL).await;
            if let Err(error) = result {
                tracing::debug!(%error, "reassignments are waiting for the metadata quorum");
                continue;
            }
        } else {
            active.set_drain_space(Arc::default());
        }
        let needs_space = is_active && can_start_moves(&state);
        tokio::select! {
            biased;
            changed = leaderships.changed() => if changed.is_err() { return },
            changed = states.changed() => if changed.is_err() { return },
            () = active.node.world.clock.sleep(SPACE_INTERVAL), if needs_space => {}
        }
    }
}

fn is_due(state: &State) -> bool {
    state.image.drains().next().is_some()
        || internal_topics_need_replicas(&state.image, &state.settings.broker)
}

fn moves_max(state: &State) -> usize {
    usize::try_from(state.settings.broker.drain_partitions_max).expect("the setting is at least 1")
}

/// Whether a drain would take a step if all brokers had room.
fn can_start_moves(state: &State) -> bool {
    let drains = state.controller().drains();
    !drains.advance_drains(moves_max(state), &Capacities::default()).records.is_empty()
}

async fn step(
    active: &ActiveController,
    state: &State,
    local: &impl LocalSizes,
) -> Result<(), CommitError> {
    // Leaderships need no space, so they do not wait for the measurement.
    active.control.decide(|c| c.drains().advance_drains(0, &Capacities::default())).await?;
    if can_start_moves(&active.node.state()) {
        let space = Arc::new(measure_loads(active, local).await.space);
        active.set_drain_space(Arc::clone(&space));
        let moves_max = moves_max(state);
        active.control.decide(move |c| c.drains().advance_drains(moves_max, &space)).await?;
    }
    active.control.decide(|c| expand_internal_topics(c.image, c.settings)).await
}
