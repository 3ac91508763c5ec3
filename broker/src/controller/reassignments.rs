//! Advances broker drains and adds missing replicas to internal topics after each metadata change.
//! See [`Controller::advance_drains`] and [`Controller::expand_internal_topics`].

use std::sync::Arc;
use std::time::Duration;

use engine::metadata::internal_topics_need_replicas;

use super::ActiveController;
use crate::metadata::{CommitError, State};

#[cfg(doc)]
use engine::metadata::Controller;

/// The delay between steps, which lets changes accumulate.
const STEP_INTERVAL: Duration = Duration::from_millis(100);

/// Runs forever, taking a step whenever one is due on the active controller.
pub(crate) async fn run_reassignments(active: Arc<ActiveController>) {
    let (mut leaderships, mut states) = (active.node.leaderships(), active.node.states());
    loop {
        let is_active = leaderships.borrow_and_update().is_active;
        let state = Arc::clone(&states.borrow_and_update());
        if is_active && is_due(&state) {
            let result = step(&active, &state).await;
            active.node.world.clock.sleep(STEP_INTERVAL).await;
            if let Err(error) = result {
                tracing::debug!(%error, "reassignments are waiting for the metadata quorum");
                continue;
            }
        }
        tokio::select! {
            biased;
            changed = leaderships.changed() => if changed.is_err() { return },
            changed = states.changed() => if changed.is_err() { return },
        }
    }
}

fn is_due(state: &State) -> bool {
    state.image.drains().next().is_some()
        || internal_topics_need_replicas(&state.image, &state.settings.broker)
}

async fn step(active: &ActiveController, state: &State) -> Result<(), CommitError> {
    let moves_max = state.settings.broker.drain_partitions_max;
    let moves_max = usize::try_from(moves_max).expect("the setting is at least 1");
    active.control.decide(move |c| c.advance_drains(moves_max)).await?;
    #[expect(
        clippy::redundant_closure_for_method_calls,
        reason = "the method alone is not general enough over the controller's lifetime"
    )]
    let expanded = active.control.decide(|c| c.expand_internal_topics()).await;
    expanded
}
