//! Re-evaluates partitions after `min.insync.replicas` changes. The config change and the resulting
//! partition changes are committed separately, so a newly elected controller repeats the
//! re-evaluation.

use std::sync::Arc;
use std::time::Duration;

use world::tasks::spawn_local;

use super::ActiveController;

/// The delay after a failed attempt.
const RETRY_BACKOFF: Duration = Duration::from_millis(500);

/// Unblocks partitions that were waiting for more replicas than the new setting requires.
pub async fn apply_min_isr(active: &Arc<ActiveController>) {
    let active = Arc::clone(active);
    // Ends after one attempt, even if the client disconnects before that.
    let task = spawn_local(async move {
        if !try_apply(&active).await {
            tracing::warn!(
                "the new min.insync.replicas has not been applied to all partitions yet"
            );
        }
    });
    // A panic in the task has already been reported.
    let _ = task.await;
}

/// Re-evaluates the partitions whenever this node becomes the active controller. Runs forever.
pub(crate) async fn apply_min_isr_on_election(active: &ActiveController) {
    let mut leaderships = active.node.leaderships();
    let mut applied_term = None;
    loop {
        let term = leaderships.borrow_and_update().active_term();
        let is_due = term.is_some() && term != applied_term;
        if is_due && try_apply(active).await {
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
    let outcome =
        active.control.decide(|controller| controller.replication().reevaluate_partitions()).await;
    outcome.is_ok()
}
