//! Reconciles one ConsumerGroup: observe, plan, apply, and compute its status.

use crds::{ConsumerGroup, Resource};

use super::Requeue;
use super::kinds::{ParentState, ResourceState};
use super::status::Reconciled;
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
) -> Reconciled {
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
    let steps = outcome.applied.len();
    if outcome.applied.contains(&consumer_group::Step::RemoveFinalizer) {
        return Reconciled::without_status(Requeue::Settled).after_steps(steps);
    }
    if steps > 0 {
        // If this fails, the next reconcile finds the result in the group's reset history.
        match consumer_group::observe(group, cluster, admin, now).await {
            Ok(after) => observed = after,
            Err(_) => return Reconciled::without_status(Requeue::Retry).after_steps(steps),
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
    let since = state.status_written_at.map(|written_at| now.tick.saturating_sub(written_at));
    let interval = platform.limits().lag_update_interval;
    if let Some(old) = &group.status
        && !consumer_group::needs_update(old, &status, since, interval)
    {
        return Reconciled::without_status(requeue).after_steps(steps);
    }
    if let (Some(lag), Some(admin)) = (&mut status.lag, &lag_admin) {
        let since = consumer_group::oldest_unread_timestamp(&observed.positions, admin).await;
        lag.behind_since = since.map(rfc3339);
    }
    let updated = ConsumerGroup { status: Some(status), ..group.clone() };
    Reconciled::new(Resource::ConsumerGroup(Box::new(updated)), requeue).after_steps(steps)
}

fn progress_from_status(group: &ConsumerGroup) -> Progress {
    let last = group.status.as_ref().and_then(|it| it.lag.as_ref());
    let progressed_ms = last.and_then(|lag| lag.progressed_at.as_deref()).and_then(parse_rfc3339);
    Progress::new(progressed_ms.unwrap_or(0))
}
