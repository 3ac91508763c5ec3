//! What a kind's reconciler returns, and the Events that a change of its status causes.

use crds::cluster::ClusterReason;
use crds::conditions::Severity;
use crds::{Key, Resource};

use crate::now::Now;
use crate::platform::{Event, Platform, Requeue};

/// The result of a kind's reconciler. `kinds.rs` compares the status, and writes it.
pub(super) struct Reconciled {
    /// The resource with its new status; `None` keeps the stored one.
    pub(super) updated: Option<Resource>,
    pub(super) requeue: Requeue,
    /// The number of steps that were applied.
    pub(super) steps: usize,
    /// Whether the resource matches its spec, and the brokers would report a change of its counterpart.
    pub(super) may_idle: bool,
    /// Whether the new status is not worth an Event.
    pub(super) is_quiet: bool,
}

impl Reconciled {
    pub(super) fn new(updated: Resource, requeue: Requeue) -> Self {
        Self { updated: Some(updated), ..Self::without_status(requeue) }
    }

    pub(super) fn without_status(requeue: Requeue) -> Self {
        Self { updated: None, requeue, steps: 0, may_idle: false, is_quiet: false }
    }

    pub(super) fn after_steps(self, steps: usize) -> Self {
        Self { steps, ..self }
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
