//! Partitions follow `min.insync.replicas`. The setting and what follows from it are two decisions; whoever becomes the
//! active controller between them makes the second.

use std::sync::Arc;
use std::time::Duration;

use world::tasks::spawn_local;

use super::ActiveController;

/// Pause after it could not be decided.
const RETRY_BACKOFF: Duration = Duration::from_millis(500);

/// Has partitions go on that waited for more replicas than the setting now asks for.
pub(crate) async fn apply_min_isr(active: &Arc<ActiveController>) {
    let active = Arc::clone(active);
    // Whoever changed the setting may go before this is done.
    let task = spawn_local(async move {
        if !try_apply(&active).await {
            tracing::warn!(
                "the new min.insync.replicas has not been applied to all partitions yet"
            );
        }
    });
    // A panic of it has been told.
    let _ = task.await;
}

/// The same whenever this node becomes the active controller, for ever.
pub(crate) async fn apply_min_isr_on_election(active: Arc<ActiveController>) {
    let mut leaderships = active.node.leaderships();
    let mut applied_term = None;
    loop {
        let term = leaderships.borrow_and_update().active_term();
        let is_due = term.is_some() && term != applied_term;
        if is_due && try_apply(&active).await {
            applied_term = term;
            continue;
        }
        tokio::select! {
            biased;
            changed = leaderships.changed() => if changed.is_err() { return },
            () = active.node.world.clock.sleep(RETRY_BACKOFF), if is_due => {}
        }
    }
}

async fn try_apply(active: &ActiveController) -> bool {
    #[expect(
        clippy::redundant_closure_for_method_calls,
        reason = "the method alone is not general enough over the controller's lifetime"
    )]
    let outcome = active.control.decide(|controller| controller.reevaluate_partitions()).await;
    outcome.is_ok()
}
