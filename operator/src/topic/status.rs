//! Computes the status of a Topic. Performs no I/O.

use client::admin::ConfigSource;
use crds::conditions::{
    self, CONFIG_LEFTOVER, Condition, ConditionStatus, READY, RECONCILING, RECORDS_LOST, STALLED,
};
use crds::topic::{Drift, ExistingPolicy, TopicReason};
use crds::{Topic, TopicStatus};

use super::{Observed, Outcome, Plan, Rejection, Step};
use crate::cluster::ClusterState;
use crate::now::Now;
use crate::tenancy::helm_release;

/// The maximum number of keys in `status.drift`.
const MAX_DRIFT_KEYS: usize = 10;

/// The key in `status.drift` that stands for a deleted topic.
const DELETED: &str = "topic";

/// Returns the status after a reconcile. `observed` is the state after the steps were applied.
pub fn status(
    topic: &Topic,
    observed: &Observed,
    plan: &Plan,
    outcome: &Outcome,
    now: Now,
) -> TopicStatus {
    let old = topic.status.clone().unwrap_or_default();
    let mut status = old.clone();
    status.observed_generation = topic.metadata.generation;
    let cluster_id = match &observed.cluster {
        ClusterState::Ready { id, .. } => Some(id),
        ClusterState::NotFound | ClusterState::Denied(_) | ClusterState::NotReady(_) => None,
    };
    let is_new_cluster =
        old.cluster_id.as_ref().zip(cluster_id).is_some_and(|(old, new)| old != new);
    let rejection = outcome.failure.as_ref().or(plan.rejections.first());
    let is_owned = !rejection.is_some_and(|it| {
        matches!(it.reason, TopicReason::Conflict | TopicReason::RecreatedExternally)
    });
    // The recorded id lets a deletion delete the topic, so a resource that failed to adopt one must not get it.
    let is_managed = old.topic_id.is_some() || rejection.is_none() || has_created(outcome);
    if is_owned
        && is_managed
        && !topic.spec.paused
        && let Some(description) = &observed.topic
    {
        status.topic_id = Some(description.id.clone());
        status.cluster_id = cluster_id.cloned();
        status.creating = false;
        if old.topic_id.is_none() && !has_created(outcome) && !has_undeleted(outcome) {
            status.created_by = Some("Other".to_owned());
        } else if has_created(outcome) || old.created_by.is_none() {
            status.created_by = Some(helm_release(topic).unwrap_or_else(|| "Resource".to_owned()));
        }
        status.partitions = Some(description.partitions);
        status.replicas = Some(description.replicas);
        status.moving_partitions = (observed.reassigning > 0).then_some(observed.reassigning);
        record_leftover_config(&mut status, topic, observed, now);
        super::kept::update_status(&mut status, topic, observed, now);
    }
    if has_undeleted(outcome) {
        conditions::clear(&mut status.conditions, RECORDS_LOST);
    }
    let is_deleted = observed.topic.is_none()
        && old.topic_id.is_some()
        && rejection.is_none()
        && !topic.spec.paused
        && topic.metadata.deletion_timestamp.is_none();
    if is_deleted {
        status.topic_id = None;
        // The topic will be recreated. If it was only missing from stale metadata, it still belongs
        // to this resource.
        status.creating = topic.spec.existing == ExistingPolicy::Fail;
        status.partitions = None;
        status.replicas = None;
        status.moving_partitions = None;
        status.leftover_config.clear();
        conditions::clear(&mut status.conditions, CONFIG_LEFTOVER);
    }
    let is_absent =
        matches!(observed.cluster, ClusterState::Ready { .. }) && observed.topic.is_none();
    if is_absent && old.topic_id.is_none() && !topic.spec.paused {
        // A rejected topic was not created, so one that appears later is foreign.
        let is_creating = rejection.is_none() || outcome.may_have_created;
        status.creating = is_creating && topic.spec.existing == ExistingPolicy::Fail;
    }
    let mut drifted = drifted_keys(topic, &old, outcome);
    if is_deleted {
        drifted.push(DELETED.to_owned());
    }
    if !drifted.is_empty() {
        status.drift = Some(Drift {
            count: old.drift.as_ref().map_or(0, |it| it.count) + 1,
            last_at: now.rfc3339(),
            keys: drifted.into_iter().take(MAX_DRIFT_KEYS).collect(),
        });
    }
    let (reason, mut message) = ready_reason(topic, &old, &status, rejection, outcome);
    let was_deleted = old.drift.is_some_and(|drift| drift.keys.iter().any(|key| key == DELETED));
    if was_deleted && is_absent && rejection.is_some() {
        message =
            format!("the topic and its records are gone, and it cannot be recreated: {message}");
    }
    set_conditions(&mut status, topic, reason, &message, now);
    // Only a successful creation proves the deletion: a lagging broker may just have omitted the topic.
    if was_deleted && outcome.applied.iter().any(|step| matches!(step, Step::Create(_))) {
        conditions::clear(&mut status.conditions, RECORDS_LOST);
        conditions::set(&mut status.conditions, records_lost(topic, is_new_cluster, now));
    }
    status
}

/// Returns the status with which the next reconcile adopts an undeleted topic in place of the managed one.
pub(crate) fn before_adoption(topic: &Topic) -> TopicStatus {
    let mut status = topic.status.clone().unwrap_or_default();
    status.topic_id = None;
    status.creating = topic.spec.existing == ExistingPolicy::Fail;
    conditions::clear(&mut status.conditions, RECORDS_LOST);
    status
}

fn has_undeleted(outcome: &Outcome) -> bool {
    outcome.applied.iter().any(|step| matches!(step, Step::Undelete { .. }))
}

fn has_created(outcome: &Outcome) -> bool {
    outcome.created_earlier || outcome.applied.iter().any(|step| matches!(step, Step::Create(_)))
}

/// `Merge` does not reset a setting that was removed from the spec: a shorter default retention would delete records.
fn record_leftover_config(status: &mut TopicStatus, topic: &Topic, observed: &Observed, now: Now) {
    let Ok(declared) = super::settings(&topic.spec) else { return };
    let is_leftover = |key: &&String| {
        topic.spec.config_policy == crds::topic::ConfigPolicy::Merge
            && !declared.contains_key(*key)
            && !topic.spec.unmanaged_config.contains(key)
            && observed.config.get(*key).is_some_and(|it| it.source == ConfigSource::Topic)
    };
    status.leftover_config = status
        .leftover_config
        .iter()
        .chain(&status.managed_config)
        .filter(is_leftover)
        .cloned()
        .collect();
    status.managed_config = declared.into_keys().collect();
    if status.leftover_config.is_empty() {
        return conditions::clear(&mut status.conditions, CONFIG_LEFTOVER);
    }
    let condition = Condition {
        type_: CONFIG_LEFTOVER.to_owned(),
        status: ConditionStatus::True,
        reason: TopicReason::SettingsNotReset.as_str().to_owned(),
        message: format!(
            "removed from the spec but still in effect: {}; hint: set configPolicy: Strict to reset \
             all unlisted settings, or add these to unmanagedConfig to keep them",
            status.leftover_config.join(", ")
        ),
        observed_generation: topic.metadata.generation,
        last_transition_time: now.rfc3339(),
    };
    conditions::set(&mut status.conditions, condition);
}

fn records_lost(topic: &Topic, is_new_cluster: bool, now: Now) -> Condition {
    let (name, timestamp) = (topic.topic_name(), now.rfc3339());
    let (reason, message) = if is_new_cluster {
        let message = format!(
            "the Cluster was recreated without its data, so topic {name} was created empty at {timestamp}"
        );
        (TopicReason::ClusterRecreated, message)
    } else {
        let message = format!(
            "topic {name} was deleted outside of this resource and recreated empty at {timestamp}; hint: \
             search the broker logs for the client that deleted it; `klamm topic list --deleted` shows whether it was kept"
        );
        (TopicReason::DeletedExternally, message)
    };
    Condition {
        type_: RECORDS_LOST.to_owned(),
        status: ConditionStatus::True,
        reason: reason.as_str().to_owned(),
        message,
        observed_generation: topic.metadata.generation,
        last_transition_time: now.rfc3339(),
    }
}

fn ready_reason(
    topic: &Topic,
    old: &TopicStatus,
    new: &TopicStatus,
    rejection: Option<&Rejection>,
    outcome: &Outcome,
) -> (TopicReason, String) {
    if topic.spec.paused {
        return (TopicReason::Paused, "spec.paused is true".to_owned());
    }
    if let Some(rejection) = rejection {
        return (rejection.reason, rejection.message.clone());
    }
    if topic.metadata.deletion_timestamp.is_some() {
        return (TopicReason::Deleting, String::new());
    }
    if new.topic_id.is_none() {
        let message = match old.topic_id {
            Some(_) => "the topic no longer exists; recreating it empty",
            None => "the topic is not in the brokers' metadata yet",
        };
        return (TopicReason::Syncing, message.to_owned());
    }
    let has_started = outcome.applied.iter().any(|step| matches!(step, Step::SetReplicas { .. }));
    if let Some(reassigning) = new.moving_partitions {
        let message = format!(
            "{reassigning} partitions are being reassigned to change the replication factor"
        );
        return (TopicReason::MovingReplicas, message);
    }
    if has_started {
        return (TopicReason::MovingReplicas, "started changing the replication factor".to_owned());
    }
    let name = topic.topic_name();
    match (has_created(outcome), &old.topic_id) {
        _ if has_undeleted(outcome) => {
            (TopicReason::Undeleted, format!("{name} was undeleted with its records"))
        }
        (true, _) => (TopicReason::Created, format!("{name} was created")),
        (false, None) => (TopicReason::Adopted, format!("{name} existed and was adopted")),
        (false, Some(_)) if new.drift != old.drift => {
            let keys = new.drift.as_ref().map(|it| it.keys.join(", ")).unwrap_or_default();
            (TopicReason::DriftCorrected, format!("reverted external changes: {keys}"))
        }
        (false, Some(_)) => unchanged_reason(old, outcome),
    }
}

/// Returns the reason and message if nothing changed. The previous ones are kept, unless they
/// reported a problem.
fn unchanged_reason(old: &TopicStatus, outcome: &Outcome) -> (TopicReason, String) {
    let last = conditions::get(&old.conditions, READY);
    let sticky_reasons = [
        TopicReason::Created,
        TopicReason::Adopted,
        TopicReason::Undeleted,
        TopicReason::DriftCorrected,
    ];
    for reason in sticky_reasons {
        if let Some(last) =
            last.filter(|it| it.reason == reason.as_str() && outcome.applied.is_empty())
        {
            return (reason, last.message.clone());
        }
    }
    (TopicReason::InSync, String::new())
}

/// Returns the settings that were changed externally: those that had to be corrected although the
/// spec was already in sync.
fn drifted_keys(topic: &Topic, old: &TopicStatus, outcome: &Outcome) -> Vec<String> {
    // An undeleted topic returns with its former settings.
    let was_in_sync = old.observed_generation == topic.metadata.generation
        && conditions::get(&old.conditions, READY).is_some_and(|it| {
            it.status == ConditionStatus::True && it.reason != TopicReason::Undeleted.as_str()
        });
    if !was_in_sync {
        return Vec::new();
    }
    let keys = |step: &Step| match step {
        Step::SetConfig(changes) => changes.keys().cloned().collect(),
        Step::AddPartitions { .. } => vec!["partitions".to_owned()],
        Step::SetReplicas { .. } => vec!["replicas".to_owned()],
        Step::Create(_) | Step::Undelete { .. } | Step::Delete { .. } | Step::RemoveFinalizer => {
            Vec::new()
        }
    };
    outcome.applied.iter().flat_map(keys).collect()
}

fn set_conditions(
    status: &mut TopicStatus,
    topic: &Topic,
    reason: TopicReason,
    message: &str,
    now: Now,
) {
    use TopicReason as R;
    let (ready, reconciling, stalled) = match reason {
        R::Created
        | R::Adopted
        | R::Undeleted
        | R::NotUndeleted
        | R::InSync
        | R::DriftCorrected
        | R::DeletedExternally
        | R::ClusterRecreated
        | R::Retained
        | R::SettingsNotReset => (true, false, false),
        R::Syncing | R::MovingReplicas | R::ClusterNotReady | R::StepFailed | R::Deleting => {
            (false, true, false)
        }
        R::ClusterNotFound
        | R::PartitionsLower
        | R::NotEnoughBrokers
        | R::NamespaceNotAllowed
        | R::GrantExceeded
        | R::LimitExceeded
        | R::InvalidConfig
        | R::InvalidSpec
        | R::Conflict
        | R::RecreatedExternally => (false, false, true),
        R::Paused => (status.topic_id.is_some(), false, false),
    };
    let condition = |type_: &str, is_true: bool| Condition {
        type_: type_.to_owned(),
        status: is_true.into(),
        reason: reason.as_str().to_owned(),
        message: message.chars().take(1024).collect(),
        observed_generation: topic.metadata.generation,
        last_transition_time: now.rfc3339(),
    };
    conditions::set(&mut status.conditions, condition(READY, ready));
    for (type_, is_true) in [(RECONCILING, reconciling), (STALLED, stalled)] {
        if is_true {
            conditions::set(&mut status.conditions, condition(type_, true));
        } else {
            conditions::clear(&mut status.conditions, type_);
        }
    }
}
