//! Everything that the scheduler needs to know about resource kinds.

use std::time::Duration;

use client::Admin;
use client::admin::protection::Change;
use crds::{Key, Kind, Resource};

use super::status::{Reconciled, emit_deleting, emit_events, emit_retained};
use super::{ReconcileResult, Requeue};
use crate::cluster::{self, ClusterState};
use crate::consumer_group::Progress;
use crate::now::Now;
use crate::owners::{Standing, declared_object};
use crate::platform::{Platform, Resources};
use crate::tenancy::deletion::{self, Retention};
use crate::tenancy::{self, Denial, DenialReason};
use crate::topic::TopicChanges;

/// The observed state of a Cluster for its dependent resources, with a client if its brokers are
/// reachable.
pub(super) type ParentState = (ClusterState, Option<Admin>);

/// The state kept for a resource between reconciliations.
#[derive(Default)]
pub(super) struct ResourceState {
    /// When its status was last written.
    pub(super) status_written_at: Option<Duration>,
    /// When a ConsumerGroup's offsets last advanced.
    pub(super) progress: Option<Progress>,
    /// Whether a Topic's creation was sent, and its id is not recorded yet.
    pub(super) is_creating: bool,
    /// Whether an Event has said that its deletion deletes data.
    pub(super) has_announced_deletion: bool,
    /// When a Connect's plugins and connectors, or a Cluster's topics, were last listed.
    pub(super) listed_at: Option<Duration>,
    pub(super) siblings: super::siblings::SiblingWait,
    pub(super) connector: Option<Box<crate::connector::Memory>>,
    pub(super) user: Option<Box<super::user::UserState>>,
}

/// The changes that a cluster's brokers last reported.
#[derive(Default)]
pub(super) struct Changes {
    topics: TopicChanges,
}

impl Changes {
    pub(super) async fn refresh(&mut self, admin: Option<&Admin>, now: Now) {
        self.topics.refresh(admin, now).await;
    }

    /// Returns the names of the changed objects, or `None` if anything may have changed.
    pub(super) fn changed_keys(&self) -> Option<impl Iterator<Item = &String>> {
        self.topics.changed_keys()
    }

    /// Whether the resource's counterpart on the brokers may have changed.
    pub(super) fn may_affect(&self, resource: &Resource) -> bool {
        match resource {
            Resource::Topic(topic) => self.topics.may_affect(topic),
            _ => true,
        }
    }
}

/// Returns the entries of [`Changes::changed_keys`] that affect a resource. Only kinds that can be idle
/// have any.
pub(super) fn changed_keys(resource: &Resource) -> Vec<String> {
    let Resource::Topic(topic) = resource else { return Vec::new() };
    TopicChanges::keys_of(topic)
}

/// Whether other resources depend on this one, so that it is reconciled first.
pub(super) fn is_parent(key: &Key) -> bool {
    matches!(key.kind, Kind::Cluster | Kind::Connect)
}

/// Whether its reconcile calls Connect's workers, which can take minutes to respond.
pub(super) fn is_detached(key: &Key) -> bool {
    matches!(key.kind, Kind::Connect | Kind::Connector)
}

/// Observes a parent on behalf of its dependents.
pub(super) async fn observe_parent(
    key: &Key,
    resources: &Resources,
    platform: &dyn Platform,
) -> ParentState {
    cluster::observe_state(key, resources, platform).await
}

/// What a pass has learned from a resource's brokers.
#[derive(Clone, Copy)]
pub(super) struct BrokerView<'a> {
    pub(super) parent: Option<&'a ParentState>,
    pub(super) standing: Standing<'a>,
}

/// Returns why a deleted resource must leave its data.
async fn retention(
    resource: &Resource,
    resources: &Resources,
    parent: Option<&ParentState>,
) -> Option<Retention> {
    let known = deletion::retention(resource, resources);
    if known.is_some() || !deletion::is_about_to_delete(resource) {
        return known;
    }
    let admin = parent?.1.as_ref()?;
    // If this fails, the brokers still refuse the deletion itself, and the next reconcile asks again.
    admin
        .latest_refusal(&declared_object(resource)?, Change::Delete)
        .await
        .ok()?
        .map(Retention::Refused)
}

/// Ensures the resource's finalizer, applies the rules of [`tenancy`], runs the reconciler of its kind,
/// and writes the status that it returns.
pub(super) async fn reconcile(
    platform: &dyn Platform,
    resource: &Resource,
    resources: &Resources,
    view: BrokerView<'_>,
    state: &mut ResourceState,
    now: Now,
) -> ReconcileResult {
    let BrokerView { parent: parent_state, standing } = view;
    if resource.meta().deletion_timestamp.is_none()
        && let Err(error) = platform.ensure_finalizer(resource).await
    {
        tracing::warn!(resource = %resource.key(), %error, "cannot update the finalizer");
        return ReconcileResult::RETRY;
    }
    if standing == Standing::Restoring {
        return ReconcileResult { requeue: Requeue::Soon, ..ReconcileResult::RETRY };
    }
    if let Some(retention) = retention(resource, resources, parent_state).await {
        if let Err(error) = platform.remove_finalizer(&resource.key()).await {
            tracing::warn!(resource = %resource.key(), %error, "cannot remove the finalizer");
            return ReconcileResult::RETRY;
        }
        emit_retained(platform, resource.cluster_key(), retention.message(resource));
        return ReconcileResult { requeue: Requeue::Settled, steps: 1, ..ReconcileResult::RETRY };
    }
    if deletion::is_about_to_delete(resource) && !state.has_announced_deletion {
        state.has_announced_deletion = true;
        emit_deleting(platform, resource);
    }
    let parent_state = || match (tenancy::admit(resource, resources), standing) {
        (Err(denial), _) => (ClusterState::Denied(denial), None),
        (Ok(()), Standing::Refused(reason)) => {
            let hint = "delete this resource, or give it another name in Kafka";
            let message = reason.clone().or_hint(hint).to_string();
            (ClusterState::Denied(Denial { reason: DenialReason::Conflict, message }), None)
        }
        (Ok(()), Standing::Accepted | Standing::Unknown | Standing::Restoring) => {
            parent_state.cloned().unwrap_or((ClusterState::NotFound, None))
        }
    };
    state.siblings.begin(resource, resources, platform.sibling_delay());
    let reconciled = match resource {
        Resource::Cluster(it) => {
            Box::pin(super::cluster::reconcile(platform, it, resources, state, now)).await
        }
        Resource::User(it) => {
            Box::pin(super::user::reconcile(platform, it, resources, view, state, now)).await
        }
        Resource::Schema(it) => {
            let (cluster, _) = parent_state();
            Box::pin(super::schema::reconcile(platform, it, resources, &cluster, now)).await
        }
        Resource::Mirror(it) => {
            Box::pin(super::mirror::reconcile(platform, it, resources, standing, state, now)).await
        }
        Resource::Connect(it) => {
            Box::pin(super::connect::reconcile(platform, it, resources, state, now)).await
        }
        Resource::Connector(it) => {
            Box::pin(super::connector::reconcile(platform, it, resources, state, now)).await
        }
        Resource::Topic(it) => {
            super::topic::reconcile(platform, it, resources, parent_state(), state, now).await
        }
        Resource::ConsumerGroup(it) => {
            super::consumer_group::reconcile(platform, it, parent_state(), state, now).await
        }
    };
    finish(platform, resource, reconciled, state, now).await
}

/// Emits the Events of a changed status, and writes it.
async fn finish(
    platform: &dyn Platform,
    resource: &Resource,
    reconciled: Reconciled,
    state: &mut ResourceState,
    now: Now,
) -> ReconcileResult {
    let Reconciled { updated, requeue, steps, may_idle, is_quiet } = reconciled;
    let mut result = ReconcileResult { requeue, steps, written: false, is_idle: may_idle };
    if let Some(mut updated) = updated.filter(|updated| updated != resource) {
        result.is_idle = false;
        if !is_quiet {
            emit_events(platform, &resource.key(), resource.conditions(), updated.conditions());
        }
        if state.siblings.adjust(&mut updated, now.tick) {
            match platform.write_status(&updated).await {
                Ok(()) => {
                    state.status_written_at = Some(now.tick);
                    result.written = true;
                }
                // The next reconcile computes the same status and retries the write.
                Err(error) => {
                    tracing::warn!(resource = %resource.key(), %error, "cannot update the status");
                }
            }
        }
    }
    if state.siblings.is_waiting() {
        return ReconcileResult { requeue: Requeue::Soon, is_idle: false, ..result };
    }
    result
}
