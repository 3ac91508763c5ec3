//! Demotes the nodes that [`engine::health`] finds degraded, and lets them return (ADR 0052).
//!
//! Reviewing and committing are separate tasks, because a controller whose disk hangs has to notice
//! that while its proposal waits.

use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use broker_base::metadata::CommitError;
use engine::BrokerId;
use engine::health::HealthTracker;
use engine::metadata::DegradedBroker;
use tokio::sync::Notify;
use wire::private::health::{DegradedReason, HealthReport};
use world::sync::lock;

use super::ActiveController;

/// How often the reports are reviewed.
pub(super) const REVIEW_INTERVAL: Duration = Duration::from_millis(250);
/// How long a degraded leader has to hand over its partitions, which keeps writes with `acks=1`.
/// After that, it is replaced as if it had failed.
const HANDOVER_WAIT: Duration = Duration::from_secs(1);

/// The health of all nodes, while this one is the active controller.
#[derive(Default)]
pub(super) struct ClusterHealth {
    state: Mutex<State>,
    reviewed: Notify,
}

#[derive(Default)]
struct State {
    /// The term in which this node last took over.
    term: Option<u64>,
    tracker: HealthTracker,
    /// The degraded nodes whose leaderships have been moved.
    demoted: Vec<DegradedBroker>,
}

/// Returns the state, if this node is the active controller.
fn state(active: &ActiveController) -> Option<MutexGuard<'_, State>> {
    let term = active.node.leadership().active_term()?;
    let mut state = lock(&active.health.state);
    if state.term.replace(term) != Some(term) {
        state.tracker.take_over(&active.node.state().image, active.node.world.clock.tick());
        // The previous controller may have marked a node, and not yet moved its leaderships.
        let marked = state.tracker.degraded();
        state.demoted = if is_committed(active, &marked) { marked } else { Vec::new() };
    }
    Some(state)
}

/// Whether exactly these nodes are marked as degraded, and lead nothing that can be moved.
fn is_committed(active: &ActiveController, degraded: &[DegradedBroker]) -> bool {
    active.node.state().controller().brokers().set_degraded(degraded).records.is_empty()
}

/// Records the report of a registered node.
pub(super) fn on_report(active: &ActiveController, id: BrokerId, epoch: i64, report: HealthReport) {
    if let Some(mut state) = state(active) {
        state.tracker.on_report(id, epoch, report, active.node.world.clock.tick());
    }
}

/// Returns the time on which a majority of the nodes agrees, or last agreed as far as this one knows.
pub(super) fn cluster_wall_ms(active: &ActiveController) -> Option<i64> {
    let (node, metadata) = (&active.node, active.node.state());
    let agreed = state(active)?.tracker.cluster_wall_ms(&metadata.image, node.world.clock.tick());
    if metadata.image.compares_clocks() {
        agreed.or(node.health.clock.cluster_wall_ms())
    } else {
        None
    }
}

/// Whether node `from` has just reported that `to` answers its probes.
pub(super) fn reaches(active: &ActiveController, from: BrokerId, to: BrokerId) -> bool {
    state(active).is_some_and(|it| it.tracker.reaches(from, to, active.node.world.clock.tick()))
}

impl ActiveController {
    /// Returns why a node is degraded. Unlike the metadata, this also knows it during an upgrade.
    pub fn degraded_reason(&self, id: BrokerId, epoch: i64) -> Option<DegradedReason> {
        let state = state(self)?;
        let demoted = state.demoted.iter().find(|it| (it.id, it.epoch) == (id, epoch))?;
        Some(demoted.degradation.reason)
    }
}

/// Decides which nodes are degraded. If this one is, it passes the quorum's leadership on.
pub(super) async fn review(active: &ActiveController) {
    let node = &active.node;
    let metadata = node.state();
    let degraded = {
        let Some(mut state) = state(active) else { return };
        let now = node.world.clock.tick();
        // This node's own heartbeat may be waiting for its disk.
        if let Some(own) = metadata.image.broker(node.id) {
            state.tracker.on_report(node.id, own.epoch, node.health_report(), now);
        }
        let timeout = metadata.settings.broker.broker_demotion_enable.then(|| node.stall_timeout());
        state.tracker.review(&metadata.image, timeout, now);
        state.tracker.degraded()
    };
    active.health.reviewed.notify_one();
    if let Some(own) = degraded.iter().find(|it| it.id == node.id) {
        active.quorum.step_down(own.degradation.reason.description()).await;
    }
}

/// Commits the result of each review. Runs forever.
pub(super) async fn run_demotions(active: &Arc<ActiveController>) {
    loop {
        active.health.reviewed.notified().await;
        let Some(degraded) = state(active).map(|it| it.tracker.degraded()) else { continue };
        if let Err(error) = commit(active, &degraded).await {
            tracing::debug!(%error, "demotions are waiting for the metadata quorum");
        } else if let Some(mut state) = state(active) {
            log_changes(&state.demoted, &degraded);
            state.demoted = degraded;
        }
    }
}

async fn commit(active: &ActiveController, degraded: &[DegradedBroker]) -> Result<(), CommitError> {
    if is_committed(active, degraded) {
        return Ok(());
    }
    let wanted = degraded.to_vec();
    let decision =
        active.control.decide_with_handovers(move |it| it.brokers().set_degraded(&wanted));
    let ((), handovers) = decision.await?;
    let handed_over = active.control.handovers.wait_for(&handovers);
    active.node.world.clock.timeout(HANDOVER_WAIT, handed_over).await;
    let wanted = degraded.to_vec();
    active.control.decide_at_once(move |it| it.brokers().set_degraded(&wanted)).await
}

fn log_changes(before: &[DegradedBroker], after: &[DegradedBroker]) {
    for DegradedBroker { id, degradation, .. } in after.iter().filter(|it| !before.contains(it)) {
        tracing::warn!(
            broker = id.0,
            reason = degradation.reason.label(),
            relapses = degradation.relapses,
            "broker degraded and demoted: {}",
            degradation.reason.description()
        );
    }
    for returned in before.iter().filter(|it| after.iter().all(|other| other.id != it.id)) {
        tracing::info!(broker = returned.id.0, "broker is no longer degraded");
    }
}
