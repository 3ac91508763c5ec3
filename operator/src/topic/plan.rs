//! Computes the steps that reconcile a topic. Performs no I/O.
//!
//! A part of the spec that cannot be applied becomes a rejection, and the rest proceeds. For
//! example, a topic whose partition count cannot be lowered still gets its configuration.

use std::collections::BTreeMap;

use client::admin::{ConfigSource, NewTopic};
use crds::Topic;
use crds::connect::CONNECT_LABEL;
use crds::topic::{ConfigPolicy, ExistingPolicy, TopicDeletionPolicy, TopicReason};

use super::observe::replicas_differ;
use super::{Observed, Plan, Rejection, Step, kept, settings};
use crate::cluster::ClusterState;
use crate::kafka::TopicDescription;
use crate::tenancy::DenialReason;

/// Returns the steps that bring the topic in line with the spec.
pub fn plan(topic: &Topic, observed: &Observed) -> Plan {
    let is_deleting = topic.metadata.deletion_timestamp.is_some();
    if topic.spec.paused {
        // Deleting a paused resource leaves the topic unchanged.
        let steps = if is_deleting { vec![Step::RemoveFinalizer] } else { Vec::new() };
        return Plan { steps, ..Plan::default() };
    }
    if is_deleting {
        return plan_deletion(topic, observed);
    }
    let brokers = match &observed.cluster {
        ClusterState::NotFound => {
            let key = crds::resource::cluster_key(&topic.spec.cluster_ref, &topic.metadata);
            return reject(TopicReason::ClusterNotFound, crate::cluster::not_found(&key));
        }
        ClusterState::Denied(denial) => {
            let reason = match denial.reason {
                DenialReason::NamespaceNotAllowed => TopicReason::NamespaceNotAllowed,
                DenialReason::GrantExceeded => TopicReason::GrantExceeded,
                DenialReason::Conflict => TopicReason::Conflict,
            };
            return reject(reason, denial.message.clone());
        }
        ClusterState::NotReady(message) => {
            return reject(TopicReason::ClusterNotReady, message.clone());
        }
        ClusterState::Ready { brokers, .. } => i32::try_from(brokers.len()).unwrap_or(i32::MAX),
    };
    if let Some(message) = &observed.over_limit {
        return reject(TopicReason::LimitExceeded, message.clone());
    }
    let is_foreign = |it| ownership_conflict(topic, observed, it).is_some();
    if let Some(step) = kept::step(topic, observed)
        && !observed.topic.as_ref().is_some_and(is_foreign)
    {
        return Plan { steps: vec![step], rejections: Vec::new() };
    }
    match &observed.topic {
        // The managed topic was deleted. Clear its ID from the status first, so that after a crash
        // between recreating it and recording the new ID, it does not look like a foreign topic.
        None if recorded_id(topic).is_some() => Plan::default(),
        None => {
            let creation = plan_creation(topic, brokers);
            if may_create(topic) || !creation.rejections.is_empty() {
                return creation;
            }
            // Record in the status first that the topic does not exist, so that one found after a
            // crash is known to be this resource's. That holds only if the creation follows at once.
            Plan { steps: Vec::new(), rejections: observed.refusal.iter().cloned().collect() }
        }
        Some(description) => match ownership_conflict(topic, observed, description) {
            Some(rejection) => Plan { steps: Vec::new(), rejections: vec![rejection] },
            None => {
                let mut plan = plan_update(topic, observed, description, brokers);
                // A topic is adopted completely or not at all, so that deleting a rejected resource
                // undoes everything.
                if recorded_id(topic).is_none() && !plan.rejections.is_empty() {
                    plan.steps.clear();
                }
                plan
            }
        },
    }
}

/// Returns the topic that the next reconcile creates, if this one only records `creating` in the status.
pub(super) fn upcoming_creation(topic: &Topic, observed: &Observed) -> Option<NewTopic> {
    let is_upcoming = observed.topic.is_none()
        && recorded_id(topic).is_none()
        && !topic.spec.paused
        && plan(topic, observed) == Plan::default();
    if !is_upcoming {
        return None;
    }
    let config = settings(&topic.spec).ok()?;
    Some(new_topic(topic, config))
}

/// Whether the plan would create or undelete the topic, add partitions or change its retention by size.
pub(super) fn may_grow(topic: &Topic, observed: &Observed) -> bool {
    plan(topic, observed).steps.iter().any(|step| match step {
        Step::Create(_) | Step::Undelete { .. } | Step::AddPartitions { .. } => true,
        Step::SetConfig(changes) => changes.contains_key("retention.bytes"),
        Step::SetReplicas { .. } | Step::Delete { .. } | Step::RemoveFinalizer => false,
    })
}

fn plan_creation(topic: &Topic, brokers: i32) -> Plan {
    let settings = match settings(&topic.spec) {
        Ok(settings) => settings,
        Err(rejection) => return Plan { steps: Vec::new(), rejections: vec![rejection] },
    };
    if let Some(rejection) = too_many_replicas(topic, brokers) {
        return Plan { steps: Vec::new(), rejections: vec![rejection] };
    }
    Plan { steps: vec![Step::Create(new_topic(topic, settings))], rejections: Vec::new() }
}

fn new_topic(topic: &Topic, config: BTreeMap<String, String>) -> NewTopic {
    NewTopic {
        name: topic.topic_name(),
        partitions: topic.spec.partitions,
        // The CRD schema allows at most 15. A value that overflows could not be satisfied either.
        replicas: topic.spec.replicas.map(|it| i16::try_from(it).unwrap_or(i16::MAX)),
        configs: config,
    }
}

fn plan_update(
    topic: &Topic,
    observed: &Observed,
    description: &TopicDescription,
    brokers: i32,
) -> Plan {
    let mut plan = Plan::default();
    match topic.spec.partitions {
        Some(desired) if desired > description.partitions => {
            plan.steps.push(Step::AddPartitions { to: desired });
        }
        Some(desired) if desired < description.partitions => plan.rejections.push(Rejection {
            reason: TopicReason::PartitionsLower,
            message: format!(
                "the spec has {desired} partitions, but the topic has {}, and partitions cannot be \
                 removed; hint: set partitions to {}",
                description.partitions, description.partitions
            ),
        }),
        Some(_) | None => {}
    }
    if let Some(to) = topic.spec.replicas
        && replicas_differ(topic, description)
        && observed.reassigning == 0
    {
        match too_many_replicas(topic, brokers) {
            Some(rejection) => plan.rejections.push(rejection),
            None => plan.steps.push(Step::SetReplicas { to }),
        }
    }
    match settings(&topic.spec) {
        Ok(settings) => {
            let changes = config_changes(topic, observed, &settings);
            if !changes.is_empty() {
                plan.steps.push(Step::SetConfig(changes));
            }
            plan.rejections.extend(missing_registry(observed, &settings));
        }
        Err(rejection) => plan.rejections.push(rejection),
    }
    plan
}

/// Returns a rejection if validation lacks a registry. Brokers reject that for a new topic, but
/// silently stop validating an existing one.
fn missing_registry(observed: &Observed, settings: &BTreeMap<String, String>) -> Option<Rejection> {
    let validates = |key: &str| settings.get(key).is_some_and(|level| level != "none");
    let is_needed =
        validates("klamm.schema.key.validation") || validates("klamm.schema.value.validation");
    (is_needed && !observed.has_registry).then(|| Rejection {
        reason: TopicReason::InvalidConfig,
        message:
            "records are not validated, because the Cluster has no schema registry; hint: set \
                  the Cluster's spec.schemaRegistry"
                .to_owned(),
    })
}

/// Returns the configuration changes. A declared setting must be an override on the topic even if
/// it equals the default, because defaults can change.
fn config_changes(
    topic: &Topic,
    observed: &Observed,
    settings: &BTreeMap<String, String>,
) -> BTreeMap<String, Option<String>> {
    let mut changes: BTreeMap<String, Option<String>> = settings
        .iter()
        .filter(|(key, value)| {
            !observed.config.get(*key).is_some_and(|it| {
                it.source == ConfigSource::Topic
                    && it.value.as_deref().unwrap_or_default() == *value
            })
        })
        .map(|(key, value)| (key.clone(), Some(value.clone())))
        .collect();
    match topic.spec.config_policy {
        ConfigPolicy::Merge => {}
        ConfigPolicy::Strict => {
            let unlisted = observed.config.iter().filter(|(key, setting)| {
                // A mirror's retention and compaction protect the copied records, so they are not drift.
                setting.source == ConfigSource::Topic
                    && !setting.is_mirrored
                    && *key != "klamm.deletion.protection"
                    && !settings.contains_key(*key)
                    && !topic.spec.unmanaged_config.contains(*key)
            });
            changes.extend(unlisted.map(|(key, _)| (key.clone(), None)));
        }
    }
    changes
}

/// Returns a rejection if this resource must not manage the existing topic.
fn ownership_conflict(
    topic: &Topic,
    observed: &Observed,
    description: &TopicDescription,
) -> Option<Rejection> {
    match recorded_id(topic) {
        Some(recorded) if recorded != description.id => Some(Rejection {
            reason: TopicReason::RecreatedExternally,
            message: format!(
                "the topic was deleted and recreated externally: its id changed from {recorded} \
                 to {}; hint: to adopt the new topic, delete this resource and apply it again; the \
                 new topic is kept",
                description.id
            ),
        }),
        Some(_) => None,
        None if would_compact_foreign_records(topic, observed) => Some(Rejection {
            reason: TopicReason::Conflict,
            message: format!(
                "the topic {} exists and is not compacted, so it is not one of Kafka Connect's",
                topic.topic_name()
            ),
        }),
        None => match topic.spec.existing {
            ExistingPolicy::Adopt => None,
            ExistingPolicy::Fail if may_create(topic) => None,
            ExistingPolicy::Fail => Some(Rejection {
                reason: TopicReason::Conflict,
                message: "the topic already exists; hint: set existing: Adopt to manage it"
                    .to_owned(),
            }),
        },
    }
}

/// A Connect's Topics are compacted. Adopting another topic by mistake would delete its records.
fn would_compact_foreign_records(topic: &Topic, observed: &Observed) -> bool {
    topic.metadata.labels.as_ref().is_some_and(|it| it.contains_key(CONNECT_LABEL))
        && observed
            .config
            .get("cleanup.policy")
            .is_none_or(|it| it.value.as_deref() != Some("compact"))
}

/// Plans the deletion. The topic is deleted only if its ID is the one that this resource recorded.
fn plan_deletion(topic: &Topic, observed: &Observed) -> Plan {
    let remove_finalizer = Plan { steps: vec![Step::RemoveFinalizer], rejections: Vec::new() };
    match topic.spec.deletion_policy {
        TopicDeletionPolicy::Retain => return remove_finalizer,
        TopicDeletionPolicy::Delete => {}
    }
    match &observed.cluster {
        ClusterState::NotFound | ClusterState::Denied(_) => return remove_finalizer,
        ClusterState::NotReady(_) if recorded_id(topic).is_none() => return remove_finalizer,
        ClusterState::NotReady(message) => {
            return reject(TopicReason::ClusterNotReady, message.clone());
        }
        ClusterState::Ready { .. } => {}
    }
    match (&observed.topic, recorded_id(topic)) {
        (Some(description), Some(recorded)) if description.id == recorded => Plan {
            steps: vec![Step::Delete { topic_id: description.id.clone() }, Step::RemoveFinalizer],
            rejections: Vec::new(),
        },
        (Some(_) | None, _) => remove_finalizer,
    }
}

fn too_many_replicas(topic: &Topic, brokers: i32) -> Option<Rejection> {
    let desired = topic.spec.replicas.filter(|desired| *desired > brokers)?;
    Some(Rejection {
        reason: TopicReason::NotEnoughBrokers,
        message: format!(
            "{desired} replicas are requested, but only {brokers} broker{} run{}; hint: omit \
             replicas, or add brokers to the Cluster",
            if brokers == 1 { "" } else { "s" },
            if brokers == 1 { "s" } else { "" },
        ),
    })
}

/// Whether the topic may be created. With `existing: Fail`, the status must first record that it
/// did not exist.
fn may_create(topic: &Topic) -> bool {
    match topic.spec.existing {
        ExistingPolicy::Adopt => true,
        ExistingPolicy::Fail => topic.status.as_ref().is_some_and(|status| status.creating),
    }
}

/// Returns the ID of the topic that the resource last managed.
pub(super) fn recorded_id(topic: &Topic) -> Option<&str> {
    topic.status.as_ref().and_then(|status| status.topic_id.as_deref())
}

fn reject(reason: TopicReason, message: String) -> Plan {
    Plan { steps: Vec::new(), rejections: vec![Rejection { reason, message }] }
}
