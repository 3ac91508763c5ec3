//! Delays a `Stalled` status whose cause another resource may be about to remove. Performs no I/O.
//!
//! Helm and Flux apply a release's resources one by one, in their own order, and take `Stalled` for a final failure. So
//! a resource that is in progress stays so for a while if it lacks a sibling. Only that condition differs: the rest of a
//! status is the operator's memory, and is never delayed.

use std::time::Duration;

use crds::conditions::{READY, RECONCILING, SECURITY_PENDING, STALLED, get, set_ready};
use crds::connect::connector::ConnectorReason;
use crds::consumer_group::GroupReason;
use crds::mirror::MirrorReason;
use crds::topic::TopicReason;
use crds::user::UserReason;
use crds::{Kind, Resource};

use crate::platform::Resources;

/// How long a resource waits for a change to its Cluster, such as a new broker or listener.
const CLUSTER_WAIT: Duration = Duration::from_secs(300);

/// One resource's wait for its siblings.
#[derive(Default)]
pub(super) struct SiblingWait {
    /// How long it may wait for a missing resource, and for its Cluster to change.
    for_missing: Duration,
    for_cluster: Duration,
    since: Option<Duration>,
    is_waiting: bool,
    /// The status as of this reconcile, during a wait.
    stored_status: Option<serde_json::Value>,
}

impl SiblingWait {
    /// Prepares a reconcile. `limit` is how long siblings may take to arrive.
    pub(super) fn begin(&mut self, resource: &Resource, resources: &Resources, limit: Duration) {
        let may_wait = !limit.is_zero() && is_in_progress(resource);
        let is_cluster_changing = resource.kind() != Kind::Cluster
            && resources
                .get(&resource.cluster_key())
                .is_some_and(|it| it.kind() == Kind::Cluster && is_in_progress(it));
        *self = Self {
            for_missing: if may_wait { limit } else { Duration::ZERO },
            for_cluster: if may_wait && is_cluster_changing {
                CLUSTER_WAIT
            } else {
                Duration::ZERO
            },
            since: if self.is_waiting { self.since } else { None },
            stored_status: self.is_waiting.then(|| resource.status_json()),
            is_waiting: false,
        };
    }

    /// Reports `Reconciling` instead of `Stalled` while the wait lasts. Returns whether the status still needs writing.
    pub(super) fn adjust(&mut self, resource: &mut Resource, now: Duration) -> bool {
        if !self.delays(resource, now) {
            return true;
        }
        let conditions = resource.conditions_mut();
        let ready =
            get(conditions, READY).expect("a stalled resource has a Ready condition").clone();
        set_ready(conditions, ready, RECONCILING);
        self.stored_status.as_ref() != Some(&resource.status_json())
    }

    /// Whether a decision that cannot be undone is to wait for a missing resource.
    pub(super) fn waits_for_missing(&mut self, now: Duration) -> bool {
        self.waits(self.for_missing, now)
    }

    fn delays(&mut self, resource: &Resource, now: Duration) -> bool {
        let Some(stalled) = get(resource.conditions(), STALLED) else { return false };
        // Other kinds use the same names for the same causes.
        let missing = [
            TopicReason::ClusterNotFound.as_str(),
            ConnectorReason::ConnectNotFound.as_str(),
            ConnectorReason::TopicNotFound.as_str(),
            GroupReason::DeadLetterTopicNotReady.as_str(),
            MirrorReason::InvalidSecret.as_str(),
        ];
        let of_cluster = [
            TopicReason::NotEnoughBrokers.as_str(),
            TopicReason::InvalidConfig.as_str(),
            UserReason::ListenerNotFound.as_str(),
        ];
        // A certificate's Secret is often made by another controller.
        let lacks_secret = get(resource.conditions(), SECURITY_PENDING)
            .is_some_and(|it| it.message == stalled.message);
        let limit = match stalled.reason.as_str() {
            _ if lacks_secret => self.for_missing,
            _ if resource.kind() == Kind::Cluster => return false,
            // Helm deletes a renamed resource after it has created the new one.
            reason if reason == TopicReason::Conflict.as_str() => self.for_missing,
            reason if missing.contains(&reason) => self.for_missing.max(self.for_cluster),
            reason if of_cluster.contains(&reason) => self.for_cluster,
            _ => return false,
        };
        self.waits(limit, now)
    }

    fn waits(&mut self, limit: Duration, now: Duration) -> bool {
        self.is_waiting = now < *self.since.get_or_insert(now) + limit;
        self.is_waiting
    }

    /// Whether the latest reconcile waited.
    pub(super) fn is_waiting(&self) -> bool {
        self.is_waiting
    }
}

/// Whether the stored status tells Helm to keep waiting.
fn is_in_progress(resource: &Resource) -> bool {
    let conditions = resource.conditions();
    get(conditions, READY)
        .is_none_or(|ready| ready.observed_generation != resource.meta().generation)
        || get(conditions, RECONCILING).is_some()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn conflict_and_missing_certificate_are_stalled_only_after_a_wait() {
        let status = |reason: &str, types: &[&str]| {
            let condition = |it| json!({ "type": it, "status": "True", "reason": reason, "message": "m", "lastTransitionTime": "" });
            json!({ "conditions": types.iter().map(condition).collect::<Vec<_>>() })
        };
        let topic = json!({ "metadata": {}, "spec": { "clusterRef": { "name": "c" } }, "status": status("Conflict", &[STALLED]) });
        let cluster = |types| {
            let value = json!({ "metadata": {}, "spec": { "storage": { "size": "1Gi" } }, "status": status("InvalidSpec", types) });
            Resource::Cluster(serde_json::from_value(value).unwrap())
        };
        for (resource, is_delayed) in [
            (Resource::Topic(serde_json::from_value(topic).unwrap()), true),
            (cluster(&[STALLED, SECURITY_PENDING]), true),
            (cluster(&[STALLED]), false),
        ] {
            let mut wait = SiblingWait { for_missing: CLUSTER_WAIT, ..SiblingWait::default() };
            assert_eq!(wait.delays(&resource, Duration::ZERO), is_delayed);
            assert!(!wait.delays(&resource, CLUSTER_WAIT));
        }
    }
}
