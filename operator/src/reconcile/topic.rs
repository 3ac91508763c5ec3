//! Reconciles one Topic: observe, plan, apply, and update its status.

use crds::topic::TopicReason;
use crds::{Kind, Resource, Topic};

use super::kinds::{ParentState, ResourceState};
use super::status::{emit_events, write_status};
use super::{ReconcileResult, Requeue};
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
) -> ReconcileResult {
    let result = topic::observe(topic, cluster.clone(), resources, admin.clone()).await;
    let mut observed = result.unwrap_or_else(|error| topic::Observed::unreachable(&error));
    let plan = topic::plan(topic, &observed);
    let is_replaced =
        plan.rejections.iter().any(|it| it.reason == TopicReason::RecreatedExternally);
    if let Some((admin, found)) =
        admin.as_ref().zip(observed.topic.as_ref()).filter(|_| is_replaced)
        && let Ok(id) = found.id.parse()
        && admin.was_undeleted(id).await == Ok(true)
    {
        let new = Topic { status: Some(topic::before_adoption(topic)), ..topic.clone() };
        state.is_creating = false;
        let written = write_status(platform, Resource::Topic(Box::new(new)), state, now).await;
        return ReconcileResult { requeue: Requeue::Soon, written, ..ReconcileResult::RETRY };
    }
    let mut outcome = topic::apply(topic, &plan, admin.as_ref(), platform).await;
    outcome.created_earlier =
        state.is_creating && topic.status.as_ref().is_none_or(|it| it.topic_id.is_none());
    state.is_creating = outcome.created_earlier
        || outcome.may_have_created
        || matches!(outcome.applied.first(), Some(topic::Step::Create(_)));
    if outcome.applied.contains(&topic::Step::RemoveFinalizer) {
        return ReconcileResult {
            requeue: Requeue::Settled,
            steps: outcome.applied.len(),
            written: false,
            is_idle: false,
        };
    }
    if !outcome.applied.is_empty() {
        match topic::observe(topic, cluster, resources, admin).await {
            Ok(after) => observed = after,
            Err(_) => {
                return ReconcileResult { steps: outcome.applied.len(), ..ReconcileResult::RETRY };
            }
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
    let mut written = false;
    let is_unchanged = topic.status.as_ref() == Some(&status);
    let is_idle = is_unchanged && requeue == Requeue::Settled && plan == topic::Plan::default();
    if !is_unchanged {
        let key = crds::resource::key(Kind::Topic, &topic.metadata);
        let old = topic.status.as_ref().map(|it| it.conditions.as_slice());
        emit_events(platform, &key, old.unwrap_or_default(), &status.conditions);
        let mut new = topic.clone();
        new.status = Some(status);
        written = write_status(platform, Resource::Topic(Box::new(new)), state, now).await;
    }
    ReconcileResult { requeue, steps: outcome.applied.len(), written, is_idle }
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
