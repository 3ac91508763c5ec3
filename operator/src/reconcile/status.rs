//! Writes a resource's status and emits events for changed conditions.

use crds::cluster::ClusterReason;
use crds::conditions::Severity;
use crds::{Key, Resource};

use super::kinds::ResourceState;
use crate::now::Now;
use crate::platform::{Event, Platform};

pub(super) async fn write_status(
    platform: &dyn Platform,
    mut resource: Resource,
    state: &mut ResourceState,
    now: Now,
) -> bool {
    if !state.siblings.adjust(&mut resource, now.tick) {
        return false;
    }
    match platform.write_status(&resource).await {
        Ok(()) => {
            state.status_written_at = Some(now.tick);
            true
        }
        Err(error) => {
            // The next reconcile computes the same status and retries the write.
            tracing::warn!(resource = %resource.key(), %error, "cannot update the status");
            false
        }
    }
}

/// Sets `Ready` with a reason and message. `active` is the one of `Ready`, `Reconciling` and `Stalled` that is true.
pub(super) fn set_ready(
    conditions: &mut Vec<crds::Condition>,
    (reason, message): (&str, String),
    active: &str,
    observed_generation: Option<i64>,
    now: Now,
) {
    use crds::conditions::READY;
    let ready = crds::Condition {
        type_: READY.to_owned(),
        status: (active == READY).into(),
        reason: reason.to_owned(),
        message,
        observed_generation,
        last_transition_time: now.rfc3339(),
    };
    crds::conditions::set_ready(conditions, ready, active);
}

/// Emits an event when `Ready` changes its reason, and warnings for conditions that need attention.
pub(super) fn emit_events(
    platform: &dyn Platform,
    regarding: &Key,
    old: &[crds::Condition],
    new: &[crds::Condition],
) {
    use crds::conditions::{ConditionStatus, READY, STALLED, get};
    for condition in new.iter().filter(|it| is_warning(it)) {
        let previous = get(old, &condition.type_).filter(|it| is_warning(it));
        if previous.is_none_or(|it| it.message != condition.message) {
            let (reason, message) = (condition.reason.clone(), condition.message.clone());
            platform.emit(Event {
                regarding: regarding.clone(),
                is_warning: true,
                reason,
                message,
            });
        }
    }
    let Some(ready) = get(new, READY) else { return };
    if get(old, READY).is_some_and(|it| it.reason == ready.reason) {
        return;
    }
    platform.emit(Event {
        regarding: regarding.clone(),
        is_warning: get(new, STALLED).is_some_and(|it| it.status == ConditionStatus::True),
        reason: ready.reason.clone(),
        message: ready.message.clone(),
    });
}

/// Whether a condition gets a Warning Event of its own. A console that is only starting does not.
fn is_warning(condition: &crds::Condition) -> bool {
    let is_serious = condition.lasting_severity() >= Some(Severity::Warning);
    (is_serious && condition.definition().is_some_and(|it| !it.is_standard()))
        || (condition.type_ == crds::conditions::CONSOLE_READY
            && condition.reason == ClusterReason::ConsoleDown.as_str())
}

/// Reports data that goes with its resource. The Event is about the Cluster, so that it outlives both.
pub(super) fn emit_deleting(platform: &dyn Platform, resource: &Resource) {
    let (noun, name) = (resource.kind().noun(), resource.policy().managed_name());
    platform.emit(Event {
        regarding: resource.cluster_key(),
        is_warning: false,
        reason: crds::topic::TopicReason::Deleting.as_str().to_owned(),
        message: format!(
            "{} is being deleted, and its deletionPolicy deletes {noun} {}",
            resource.key(),
            name.unwrap_or_default()
        ),
    });
}

/// Reports data that outlived its resource. The Event is about the Cluster, because the resource is gone.
pub(super) fn emit_retained(platform: &dyn Platform, cluster: Key, message: String) {
    tracing::info!(resource = %cluster, "{message}");
    let reason = crds::topic::TopicReason::Retained.as_str().to_owned();
    platform.emit(Event { regarding: cluster, is_warning: true, reason, message });
}
