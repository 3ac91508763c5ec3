//! Executes the steps of a Cluster's plan against the platform and the brokers.

use std::collections::{BTreeMap, BTreeSet};

use client::Admin;
use client::admin::{ConfigResource, DrainMode, ImpactKind, RestartCheckResult, RestartImpact};
use crds::cluster::ClusterReason;
use crds::{Cluster, Key, Kind};
use error_report::ErrorReport;

use super::{Outcome, Plan, Rejection, Step};
use crate::kafka::{AdminError, RejectionKind, features, quorum, scale_down, voters};
use crate::platform::{Event, Platform, PlatformError, RunningNode};

/// The maximum number of partitions that a warning lists per kind of impact. An Event's message is
/// limited to 1,024 characters.
const MAX_LISTED_PARTITIONS: usize = 8;

/// Executes `plan`, stopping at the first step that fails.
pub async fn apply(cluster: &Cluster, plan: &Plan, platform: &dyn Platform) -> Outcome {
    let mut outcome = Outcome::default();
    for step in &plan.steps {
        match execute(cluster, step, platform).await {
            Ok(()) => outcome.applied.push(step.clone()),
            Err(StepError::Blocked(reason)) => {
                outcome.blocked = Some(reason);
                // Continue after a blocked `AddVoters`: the node may need a restart before it can
                // vote.
                if !matches!(step, Step::AddVoters(_)) {
                    break;
                }
            }
            Err(StepError::Draining(progress)) => {
                outcome.drain_progress = Some(progress);
                break;
            }
            Err(StepError::Rejected(rejection)) => {
                outcome.failure = Some(rejection);
                break;
            }
        }
    }
    outcome
}

/// The reason why a step did not complete.
enum StepError {
    /// No node can be disrupted now. This is not reported as a failure of the cluster.
    Blocked(String),
    /// The nodes that are being removed are not drained yet.
    Draining(String),
    Rejected(Rejection),
}

async fn execute(cluster: &Cluster, step: &Step, platform: &dyn Platform) -> Result<(), StepError> {
    let key: Key = crds::resource::key(Kind::Cluster, &cluster.metadata);
    let admin = || platform.admin(&key);
    match step {
        Step::RunBrokers(count) => platform.run_brokers(cluster, *count).await?,
        Step::StopBrokers => platform.stop_brokers(cluster).await?,
        Step::RemoveFinalizer => platform.remove_finalizer(&key).await?,
        Step::Restart(node) => {
            let warning = restart_warning(&key, node, platform).await;
            platform.restart_node(cluster, node).await?;
            warning.into_iter().for_each(|it| platform.emit(it));
        }
        Step::ValidateConfig(settings) => validate_config(&admin()?, settings).await?,
        Step::AlterDynamicConfig(changes) => {
            admin()?.alter_configs(&ConfigResource::Broker(None), changes, false).await?;
        }
        Step::SetStorageLimit(id, bytes) => {
            let change = [("klamm.storage.limit.bytes".to_owned(), Some(bytes.to_string()))];
            admin()?
                .alter_configs(&ConfigResource::Broker(Some(*id)), &change.into(), false)
                .await?;
        }
        Step::Drain(nodes, new_voters) => drain(&admin()?, nodes, new_voters).await?,
        Step::AddVoters(nodes) => voters::add_voters(&admin()?, nodes).await?,
        Step::RemoveNode(node) => platform.remove_node(cluster, node).await?,
        Step::RemoveVolume(id) => platform.remove_volume(cluster, *id).await?,
        Step::ReplaceVolume(node) => {
            let check = admin()?.restart_check(&[node.id]).await?;
            if let Some(reason) =
                describe_impacts(&check, |impact| impact.kind == ImpactKind::DataLoss)
            {
                let message = format!("{}: {reason}", node.pod);
                return Err(StepError::Rejected(Rejection {
                    reason: ClusterReason::NodeLost,
                    message,
                }));
            }
            platform.replace_volume(cluster, node).await?;
        }
        Step::Unregister(id, epoch) => quorum::unregister(&admin()?, *id, *epoch).await?,
        Step::CancelDrain(id) => admin()?.drain_broker(*id, DrainMode::None).await?,
        Step::Balance => drop(admin()?.balance(true).await?),
        Step::CheckRestart(id) => {
            let check = admin()?.restart_check(&[*id]).await?;
            // A restart keeps the disk, so data loss does not apply.
            let blocks_restart =
                |it: &RestartImpact| !it.is_accepted && it.kind != ImpactKind::DataLoss;
            if let Some(reason) = describe_impacts(&check, blocks_restart) {
                return Err(StepError::Blocked(format!(
                    "node {id} cannot be stopped safely: {reason}"
                )));
            }
        }
        Step::CheckDataLoss(id) => {
            let check = admin()?.restart_check(&[*id]).await?;
            let is_disk_loss = |it: &RestartImpact| {
                !matches!(it.kind, ImpactKind::Unavailable | ImpactKind::UnderMinIsr)
            };
            if let Some(reason) = describe_impacts(&check, is_disk_loss) {
                return Err(StepError::Blocked(format!(
                    "the volume of node {id} is ephemeral, deleted or of another class, and will be \
                     lost when its pod stops: {reason}; hint: move its replicas first with `kubectl klamm drain {id}`"
                )));
            }
        }
        Step::CheckReplacement(node) => {
            if let Some(reason) = platform.check_replacement(cluster, node).await? {
                let message = format!(
                    "{} keeps running, because Kubernetes would reject its replacement: {reason}",
                    node.pod
                );
                return Err(StepError::Rejected(Rejection {
                    reason: ClusterReason::PodRejected,
                    message,
                }));
            }
        }
        Step::AcquireLease(id) => quorum::acquire_lease(&admin()?, *id).await?,
        Step::ReleaseLease(id) => quorum::release_lease(&admin()?, *id).await?,
        Step::Finalize(level) => features::finalize(&admin()?, *level).await?,
    }
    Ok(())
}

/// Fails if brokers would not start with these settings.
async fn validate_config(
    admin: &Admin,
    settings: &BTreeMap<String, String>,
) -> Result<(), AdminError> {
    let settings = Vec::from_iter(settings.clone());
    let problems = match admin.validate_config(false, &settings).await.map_err(AdminError::from) {
        // Unreachable brokers do not block the change, because it may be the fix that they need.
        Err(AdminError::Unreachable(_)) => return Ok(()),
        problems => problems?,
    };
    let Some(problem) = problems.first() else { return Ok(()) };
    let report =
        ErrorReport { kind: (), message: problem.message.clone(), hint: problem.hint.clone() };
    Err(AdminError::rejected(RejectionKind::InvalidConfig, report.to_string()))
}

/// Drains the `leaving` brokers, and removes them as voters once they are empty and all `new_voters`
/// have joined the quorum. Succeeds once they can be stopped.
async fn drain(
    admin: &Admin,
    leaving: &BTreeSet<i32>,
    new_voters: &BTreeSet<i32>,
) -> Result<(), StepError> {
    let progress = match scale_down::add_replacement_voters(admin, leaving, new_voters).await? {
        None => scale_down::drain(admin, leaving).await?,
        waiting => waiting,
    };
    progress.map_or(Ok(()), |progress| Err(StepError::Draining(progress)))
}

/// Returns the warning Event for the restart of a ready node, if it has accepted risks. The result
/// never blocks the restart, which has already been approved.
async fn restart_warning(key: &Key, node: &RunningNode, platform: &dyn Platform) -> Option<Event> {
    if !node.is_ready() {
        return None;
    }
    let admin = platform.admin(key).ok()?;
    let risk = describe_accepted_risk(&admin.restart_check(&[node.id]).await.ok()?)?;
    Some(Event {
        regarding: key.clone(),
        is_warning: true,
        reason: ClusterReason::AcceptedRisk.as_str().to_owned(),
        message: format!(
            "while {} is restarted, {risk}; hint: give such topics more replicas than min.insync.replicas",
            node.pod
        ),
    })
}

/// Describes the partitions that become unavailable or reject writes whenever the node restarts;
/// `None` if there are none.
fn describe_accepted_risk(check: &RestartCheckResult) -> Option<String> {
    let impacts = check.impacts.iter().filter(|impact| impact.is_accepted).filter_map(|impact| {
        let effect = match impact.kind {
            ImpactKind::Unavailable => "there is no leader for",
            ImpactKind::UnderMinIsr => "writes with acks=all are rejected by",
            // A restart keeps the disk, and the risk to a quorum of one or two voters has no
            // partitions to list.
            ImpactKind::DataLoss | ImpactKind::Quorum | ImpactKind::Unknown => return None,
        };
        let listed: Vec<_> =
            impact.partitions.iter().take(MAX_LISTED_PARTITIONS).map(ToString::to_string).collect();
        Some(match impact.partitions.len() - listed.len() {
            0 => format!("{effect} {}", listed.join(", ")),
            more => format!("{effect} {} and {more} more", listed.join(", ")),
        })
    });
    let impacts: Vec<String> = impacts.collect();
    (!impacts.is_empty()).then(|| impacts.join("; "))
}

/// Describes the impacts that `is_relevant` selects; `None` if there are none.
fn describe_impacts(
    check: &RestartCheckResult,
    is_relevant: impl Fn(&RestartImpact) -> bool,
) -> Option<String> {
    let impacts = check.impacts.iter().filter(|impact| is_relevant(impact)).map(|impact| {
        let effect = match impact.kind {
            ImpactKind::DataLoss => "it has the only copy of",
            ImpactKind::Unavailable => "there would be no leader for",
            ImpactKind::UnderMinIsr => "there would be too few in-sync replicas for",
            ImpactKind::Quorum => "the quorum would have no majority",
            ImpactKind::Unknown => {
                "the brokers report a risk that this operator version does not recognize"
            }
        };
        match impact.partitions.as_slice() {
            [] => effect.to_owned(),
            [only] => format!("{effect} {only}"),
            [first, ..] => {
                format!("{effect} {} partitions, including {first}", impact.partitions.len())
            }
        }
    });
    let impacts: Vec<String> = impacts.collect();
    (!impacts.is_empty()).then(|| impacts.join("; "))
}

impl From<PlatformError> for StepError {
    fn from(error: PlatformError) -> Self {
        Self::Rejected(error.into())
    }
}

impl From<PlatformError> for Rejection {
    fn from(error: PlatformError) -> Self {
        let reason = match error {
            PlatformError::Forbidden(_) => ClusterReason::Forbidden,
            PlatformError::Invalid(_) => ClusterReason::InvalidSpec,
            PlatformError::Failed(_) => ClusterReason::BrokerDown,
        };
        Self { reason, message: error.to_string() }
    }
}

impl From<client::Error> for StepError {
    fn from(error: client::Error) -> Self {
        AdminError::from(error).into()
    }
}

impl From<AdminError> for StepError {
    fn from(error: AdminError) -> Self {
        if error.is(RejectionKind::InvalidConfig) {
            let reason = ClusterReason::InvalidConfig;
            return Self::Rejected(Rejection { reason, message: error.to_string() });
        }
        Self::Blocked(error.to_string())
    }
}

#[cfg(test)]
mod tests {
    use client::TopicPartition;

    use super::*;

    fn impact_of(kind: ImpactKind, is_accepted: bool, topic: &str, count: i32) -> RestartImpact {
        let partitions = (0..count).map(|index| TopicPartition::new(topic, index)).collect();
        RestartImpact { kind, is_accepted, partitions }
    }

    fn risk(impacts: Vec<RestartImpact>) -> Option<String> {
        describe_accepted_risk(&RestartCheckResult { is_ok: true, impacts })
    }

    #[test]
    fn warning_lists_partitions_without_a_spare_replica() {
        let impacts = vec![
            impact_of(ImpactKind::DataLoss, true, "alone", 2),
            impact_of(ImpactKind::Unavailable, true, "alone", 2),
            impact_of(ImpactKind::UnderMinIsr, true, "t", 11),
        ];
        let expected = "there is no leader for alone-0, alone-1; writes with acks=all are rejected by \
                    t-0, t-1, t-2, t-3, t-4, t-5, t-6, t-7 and 3 more";
        assert_eq!(risk(impacts).as_deref(), Some(expected));
    }

    #[test]
    fn no_warning_for_temporary_impacts_or_data_loss() {
        assert_eq!(risk(Vec::new()), None);
        assert_eq!(risk(vec![impact_of(ImpactKind::Unavailable, false, "orders", 1)]), None);
        assert_eq!(risk(vec![impact_of(ImpactKind::DataLoss, true, "alone", 1)]), None);
    }
}
