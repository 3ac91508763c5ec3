//! Executes the steps of a Topic's plan in order, stopping at the first failure.

use client::Admin;
use client::admin::ConfigResource;
use crds::resource::cluster_key;
use crds::topic::TopicReason;
use crds::{Key, Topic};

use super::{Outcome, Plan, Rejection, Step};
use crate::kafka::{AdminError, RejectionKind, topics, unless_done};
use crate::platform::Platform;

/// Executes `plan`. `admin` may be `None` if no step needs it.
pub async fn apply(
    topic: &Topic,
    plan: &Plan,
    admin: Option<&Admin>,
    platform: &dyn Platform,
) -> Outcome {
    let mut outcome = Outcome::default();
    for step in &plan.steps {
        match execute(topic, step, admin, platform).await {
            Ok(()) => outcome.applied.push(step.clone()),
            Err((failure, is_in_doubt)) => {
                outcome.may_have_created = is_in_doubt && matches!(step, Step::Create(_));
                outcome.failure = Some(failure);
                break;
            }
        }
    }
    outcome
}

/// Whether a failed step may have taken effect: its response was lost, or it was retried after
/// that.
fn is_in_doubt(error: &AdminError) -> bool {
    match error {
        AdminError::Unreachable(_) => true,
        AdminError::Rejected { kind, .. } => *kind == RejectionKind::TopicExists,
    }
}

/// Executes one step. On failure, also returns whether the step may have taken effect.
async fn execute(
    topic: &Topic,
    step: &Step,
    admin: Option<&Admin>,
    platform: &dyn Platform,
) -> Result<(), (Rejection, bool)> {
    let definite_failure = |reason, message| (Rejection { reason, message }, false);
    if let Step::RemoveFinalizer = step {
        let key: Key = crds::resource::key(crds::Kind::Topic, &topic.metadata);
        return platform
            .remove_finalizer(&key)
            .await
            .map_err(|error| definite_failure(TopicReason::StepFailed, error.to_string()));
    }
    let Some(admin) = admin else {
        return Err(definite_failure(
            TopicReason::ClusterNotReady,
            "the brokers are not responding".to_owned(),
        ));
    };
    let name = topic.topic_name();
    match step {
        Step::Create(new_topic) => {
            admin.create_topic(new_topic, false).await.map(drop).map_err(AdminError::from)
        }
        Step::Undelete { topic_id, may_swap } => {
            if *may_swap && let Err(error) = admin.check_swap(&name).await {
                return Err(definite_failure(TopicReason::StepFailed, error.to_string()));
            }
            let settings = std::collections::BTreeMap::new();
            admin
                .undelete_topic(*topic_id, &name, *may_swap, &settings)
                .await
                .map_err(AdminError::from)
        }
        Step::AddPartitions { to } => {
            admin.create_partitions(&name, *to, false).await.map_err(AdminError::from)
        }
        Step::SetReplicas { to } => topics::set_replicas(admin, name, *to).await,
        Step::SetConfig(changes) => admin
            .alter_configs(&ConfigResource::Topic(name), changes, false)
            .await
            .map_err(AdminError::from),
        Step::Delete { topic_id } => {
            let cluster = cluster_key(&topic.spec.cluster_ref, &topic.metadata);
            match platform.cluster_exists(&cluster).await {
                Ok(true) => delete(admin, topic_id).await,
                // A topic is not deleted if its Cluster is being deleted.
                Ok(false) => Ok(()),
                Err(error) => {
                    return Err(definite_failure(TopicReason::StepFailed, error.to_string()));
                }
            }
        }
        Step::RemoveFinalizer => Ok(()),
    }
    .map_err(|error| (to_rejection(&error), is_in_doubt(&error)))
}

/// Deletes the topic with this ID. Succeeds if it does not exist.
async fn delete(admin: &Admin, topic_id: &str) -> Result<(), AdminError> {
    let Ok(id) = topic_id.parse() else {
        let message = format!("{topic_id:?} is not a topic id");
        return Err(AdminError::rejected(RejectionKind::UnknownTopic, message));
    };
    unless_done(admin.delete_topic_by_id(id).await, RejectionKind::UnknownTopic)
}

pub(super) fn to_rejection(error: &AdminError) -> Rejection {
    const TOPIC_DELETION_DISABLED: i16 = 73;
    if error.is(RejectionKind::Other(TOPIC_DELETION_DISABLED)) {
        let message = "the Cluster has delete.topic.enable=false; hint: set deletionPolicy: Retain \
                       to delete only this resource";
        return Rejection { reason: TopicReason::InvalidConfig, message: message.to_owned() };
    }
    let reason = match error {
        AdminError::Unreachable(_) => TopicReason::ClusterNotReady,
        AdminError::Rejected { kind, .. } => match kind {
            RejectionKind::InvalidConfig => TopicReason::InvalidConfig,
            RejectionKind::InvalidReplicas => TopicReason::NotEnoughBrokers,
            RejectionKind::InvalidTopic => TopicReason::InvalidSpec,
            // The next reconcile retries from the current state, which another client may have
            // changed.
            RejectionKind::TopicExists
            | RejectionKind::UnknownTopic
            | RejectionKind::InvalidPartitions
            | RejectionKind::GroupNotEmpty
            | RejectionKind::GroupNotFound
            | RejectionKind::Forbidden
            | RejectionKind::QuorumLost
            | RejectionKind::DisruptionDenied
            | RejectionKind::Other(_) => TopicReason::StepFailed,
        },
    };
    Rejection { reason, message: error.to_string() }
}
