//! Reconciles one Topic: observe, plan, apply, and compute its status.

use crds::topic::TopicReason;
use crds::{Resource, Topic};

use super::Requeue;
use super::kinds::{ParentState, ResourceState};
use super::status::Reconciled;
use crate::cluster::ClusterState;
use crate::now::Now;
use crate::platform::{Platform, Resources};
use crate::topic;

pub(super) async fn reconcile(
    platform: &dyn Platform,
    topic: &Topic,
    resources: &Resources,
    (cluster, admin): ParentState,
    state: &mut ResourceState,
    now: Now,
) -> Reconciled {
    let result = topic::observe(topic, cluster.clone(), resources, admin.clone()).await;
    let mut observed = result.unwrap_or_else(|error| topic::Observed::unreachable(&error));
    let plan = topic::plan(topic, &observed);
    let is_replaced =
        plan.rejections.iter().any(|it| it.reason == TopicReason::RecreatedExternally);
    if is_replaced
        && let Some(admin) = &admin
        && let Some(found) = &observed.topic
        && let Ok(id) = found.id.parse()
        && admin.was_undeleted(id).await == Ok(true)
    {
        let new = Topic { status: Some(topic::before_adoption(topic)), ..topic.clone() };
        state.is_creating = false;
        return Reconciled::new(Resource::Topic(Box::new(new)), Requeue::Soon);
    }
    let mut outcome = topic::apply(topic, &plan, admin.as_ref(), platform).await;
    outcome.created_earlier =
        state.is_creating && topic.status.as_ref().is_none_or(|it| it.topic_id.is_none());
    state.is_creating = outcome.created_earlier
        || outcome.may_have_created
        || matches!(outcome.applied.first(), Some(topic::Step::Create(_)));
    let steps = outcome.applied.len();
    if outcome.applied.contains(&topic::Step::RemoveFinalizer) {
        return Reconciled::without_status(Requeue::Settled).after_steps(steps);
    }
    if steps > 0 {
        match topic::observe(topic, cluster, resources, admin).await {
            Ok(after) => observed = after,
            Err(_) => return Reconciled::without_status(Requeue::Retry).after_steps(steps),
        }
    }
    let status = topic::status(topic, &observed, &plan, &outcome, now);
    let requeue = match (&outcome.failure, &observed.cluster) {
        (Some(_), _) | (None, ClusterState::NotReady(_)) => Requeue::Retry,
        // Each check lists the cluster's topics, so it backs off.
        (None, _) if observed.over_limit.is_some() => Requeue::Retry,
        (None, _) if observed.refusal.is_some() => Requeue::Retry,
        (None, ClusterState::NotFound | ClusterState::Denied(_)) => Requeue::Settled,
        (None, ClusterState::Ready { .. }) if is_in_progress(topic, &plan, &status) => {
            Requeue::Soon
        }
        (None, ClusterState::Ready { .. }) => Requeue::Settled,
    };
    let may_idle = requeue == Requeue::Settled && plan == topic::Plan::default();
    let updated = Topic { status: Some(status), ..topic.clone() };
    Reconciled { steps, may_idle, ..Reconciled::new(Resource::Topic(Box::new(updated)), requeue) }
}

/// Whether the next reconcile has follow-up work: recreating a deleted topic, recording the ID of a
/// topic that was not in the metadata yet, applying the spec to an undeleted one, or checking on a reassignment.
fn is_in_progress(topic: &Topic, plan: &topic::Plan, status: &crds::TopicStatus) -> bool {
    !topic.spec.paused
        && plan.rejections.is_empty()
        && (matches!(plan.steps[..], [topic::Step::Undelete { .. }])
            || status.topic_id.is_none()
            || status.moving_partitions.is_some())
}
