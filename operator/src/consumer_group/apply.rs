//! Executes the steps of a ConsumerGroup's plan in order, stopping at the first failure.

use client::Admin;
use client::admin::ConfigResource;
use crds::consumer_group::GroupReason;
use crds::resource::cluster_key;
use crds::{ConsumerGroup, Key, Kind};

use super::{Failure, Outcome, Plan, Rejection, Step};
use crate::kafka::{AdminError, RejectionKind, unless_done};
use crate::platform::Platform;

/// Executes `plan`. `admin` may be `None` if no step needs it.
pub async fn apply(
    group: &ConsumerGroup,
    plan: &Plan,
    admin: Option<&Admin>,
    platform: &dyn Platform,
) -> Outcome {
    let mut outcome = Outcome::default();
    for step in &plan.steps {
        match execute(group, step, admin, platform, &mut outcome).await {
            Ok(()) => outcome.applied.push(step.clone()),
            Err(failure) => {
                outcome.failure = Some(failure);
                break;
            }
        }
    }
    outcome
}

async fn execute(
    group: &ConsumerGroup,
    step: &Step,
    admin: Option<&Admin>,
    platform: &dyn Platform,
    outcome: &mut Outcome,
) -> Result<(), Failure> {
    let retry =
        |message: String| Failure::Retry(Rejection { reason: GroupReason::StepFailed, message });
    if let Step::RemoveFinalizer = step {
        let key: Key = crds::resource::key(Kind::ConsumerGroup, &group.metadata);
        return platform.remove_finalizer(&key).await.map_err(|e| retry(e.to_string()));
    }
    let Some(admin) = admin else {
        let message = "the brokers are not responding".to_owned();
        return Err(Failure::Retry(Rejection { reason: GroupReason::ClusterNotReady, message }));
    };
    match step {
        Step::Configure(changes) => {
            let cluster = cluster_key(&group.spec.cluster_ref, &group.metadata);
            // A group that outlives its Cluster keeps its settings too.
            if group.metadata.deletion_timestamp.is_some()
                && !platform.cluster_exists(&cluster).await.map_err(|e| retry(e.to_string()))?
            {
                return Ok(());
            }
            let resource = ConfigResource::Group(group.group_id());
            admin.alter_configs(&resource, changes, false).await.map_err(|e| to_failure(&e.into()))
        }
        Step::CreateShareGroup(starts) => {
            let created = admin.initialize_share_offsets(&group.group_id(), starts).await;
            unless_done(created, RejectionKind::GroupNotEmpty).map_err(|e| retry(e.to_string()))
        }
        Step::Reset(reset) => {
            let result =
                admin.reset_group_offsets(reset).await.map_err(|e| to_failure(&e.into()))?;
            outcome.reset = Some(result);
            Ok(())
        }
        Step::DeleteGroup => {
            let cluster = cluster_key(&group.spec.cluster_ref, &group.metadata);
            // Like a topic, a group is not deleted if its Cluster is being deleted.
            match platform.cluster_exists(&cluster).await.map_err(|e| retry(e.to_string()))? {
                true => {
                    let deleted = admin.delete_group(&group.group_id()).await;
                    unless_done(deleted, RejectionKind::GroupNotFound).map_err(|e| to_failure(&e))
                }
                false => Ok(()),
            }
        }
        Step::RemoveFinalizer => Ok(()),
    }
}

fn to_failure(error: &AdminError) -> Failure {
    let retry = |reason| Failure::Retry(Rejection { reason, message: error.to_string() });
    match error {
        AdminError::Unreachable(_) => retry(GroupReason::ClusterNotReady),
        AdminError::Rejected { kind, message } => match kind {
            RejectionKind::GroupNotEmpty => Failure::GroupNotEmpty,
            RejectionKind::GroupNotFound | RejectionKind::UnknownTopic => {
                Failure::Rejected(message.clone())
            }
            RejectionKind::InvalidConfig => retry(GroupReason::InvalidSpec),
            RejectionKind::TopicExists
            | RejectionKind::InvalidTopic
            | RejectionKind::InvalidPartitions
            | RejectionKind::InvalidReplicas
            | RejectionKind::Forbidden
            | RejectionKind::QuorumLost
            | RejectionKind::DisruptionDenied
            | RejectionKind::Other(_) => retry(GroupReason::StepFailed),
        },
    }
}
