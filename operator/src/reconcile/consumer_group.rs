//! Reconciles one ConsumerGroup: observe, plan, apply, and update its status.

use crds::{ConsumerGroup, Kind, Resource};

use super::kinds::{ParentState, ResourceState};
use super::status::{emit_events, write_status};
use super::{ReconcileResult, Requeue};
use crate::cluster::ClusterState;
use crate::consumer_group::{self, Progress};
use crate::now::{Now, parse_rfc3339, rfc3339};
use crate::platform::Platform;

pub(super) async fn reconcile(
    platform: &dyn Platform,
    group: &ConsumerGroup,
    (cluster, admin): ParentState,
    state: &mut ResourceState,
    now: Now,
) -> ReconcileResult {
    let lag_admin = admin.clone();
    let result = consumer_group::observe(group, cluster.clone(), admin.clone(), now).await;
    let mut observed = result.unwrap_or_else(|error| consumer_group::Observed::unreachable(&error));
    let mut plan = consumer_group::plan(group, &observed, now);
    if let Some(waiting) = consumer_group::plan_wait_for_topic(group, &observed, &plan)
        && state.siblings.waits_for_missing(now.tick)
    {
        plan = waiting;
    }
    let outcome = consumer_group::apply(group, &plan, admin.as_ref(), platform).await;
    if outcome.applied.contains(&consumer_group::Step::RemoveFinalizer) {
        return ReconcileResult {
            requeue: Requeue::Settled,
            steps: outcome.applied.len(),
            written: false,
            is_idle: false,
        };
    }
    if !outcome.applied.is_empty() {
        // If this fails, the next reconcile finds the result in the group's reset history.
        match consumer_group::observe(group, cluster, admin, now).await {
            Ok(after) => observed = after,
            Err(_) => {
                return ReconcileResult { steps: outcome.applied.len(), ..ReconcileResult::RETRY };
            }
        }
    }
    let progress = state.progress.get_or_insert_with(|| progress_from_status(group));
    let progressed_ms = match observed.cluster {
        ClusterState::Ready { .. } => progress.update(&observed.positions, now.wall_ms),
        ClusterState::NotFound | ClusterState::Denied(_) | ClusterState::NotReady(_) => {
            progress.progressed_ms()
        }
    };
    let mut status = consumer_group::status(group, &observed, &plan, &outcome, progressed_ms, now);
    let is_pending = matches!(plan.reset, Some(consumer_group::ResetPlan::Pending(_)));
    let requeue = match (&outcome.failure, &observed.cluster) {
        (Some(consumer_group::Failure::Retry(_)), _) | (None, ClusterState::NotReady(_)) => {
            Requeue::Retry
        }
        (Some(consumer_group::Failure::GroupNotEmpty), _) => Requeue::Soon,
        (Some(consumer_group::Failure::Rejected(_)) | None, _) if is_pending => Requeue::Soon,
        (Some(consumer_group::Failure::Rejected(_)) | None, _) => Requeue::Settled,
    };
    let old = group.status.clone().unwrap_or_default();
    let since = state.status_written_at.map(|written_at| now.tick.saturating_sub(written_at));
    let interval = platform.limits().lag_update_interval;
    let mut written = false;
    if group.status.is_none() || consumer_group::needs_update(&old, &status, since, interval) {
        let key = crds::resource::key(Kind::ConsumerGroup, &group.metadata);
        emit_events(platform, &key, &old.conditions, &status.conditions);
        if let (Some(lag), Some(admin)) = (&mut status.lag, &lag_admin) {
            let since = consumer_group::oldest_unread_timestamp(&observed.positions, admin).await;
            lag.behind_since = since.map(rfc3339);
        }
        let mut new = group.clone();
        new.status = Some(status);
        written = write_status(platform, Resource::ConsumerGroup(Box::new(new)), state, now).await;
    }
    ReconcileResult { requeue, steps: outcome.applied.len(), written, is_idle: false }
}

fn progress_from_status(group: &ConsumerGroup) -> Progress {
    let last = group.status.as_ref().and_then(|it| it.lag.as_ref());
    let progressed_ms = last.and_then(|lag| lag.progressed_at.as_deref()).and_then(parse_rfc3339);
    Progress::new(progressed_ms.unwrap_or(0))
}
