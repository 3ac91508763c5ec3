//! Carries out the steps of a Cluster's plan through the platform and the brokers.

use crds::cluster::ClusterReason;
use crds::{Cluster, Key, Kind};

use super::{Outcome, Plan, Refused, Step};
use crate::kafka::{AdminError, HarmFacts, HarmKind, Refusal, RestartVerdict};
use crate::platform::{Event, Platform, PlatformError, RunningNode};

/// How many partitions a warning names of each kind; an Event has 1,024 characters.
const NAMED_MAX: usize = 8;

/// Carries out `plan`, up to the first step that fails.
pub async fn apply(cluster: &Cluster, plan: &Plan, platform: &dyn Platform) -> Outcome {
    let mut outcome = Outcome::default();
    for step in &plan.steps {
        match carry_out(cluster, step, platform).await {
            Ok(()) => outcome.done.push(step.clone()),
            Err(Failed::NotNow(why)) => {
                outcome.blocked = Some(why);
                // A restart may be what lets a node vote.
                if !matches!(step, Step::GiveVotes(_)) {
                    break;
                }
            }
            Err(Failed::Left(left)) => {
                outcome.left = Some(left);
                break;
            }
            Err(Failed::Refused(refused)) => {
                outcome.failure = Some(refused);
                break;
            }
        }
    }
    outcome
}

/// Why a step was not done.
enum Failed {
    /// No node can be disturbed now, which is no failure of the cluster's.
    NotNow(String),
    /// Nodes that are to go still hold something.
    Left(String),
    Refused(Refused),
}

async fn carry_out(cluster: &Cluster, step: &Step, platform: &dyn Platform) -> Result<(), Failed> {
    let key: Key = crds::resource::key(Kind::Cluster, &cluster.metadata);
    let admin = || platform.admin(&key);
    match step {
        Step::Run(count) => platform.run_brokers(cluster, *count).await?,
        Step::Stop => platform.stop_brokers(cluster).await?,
        Step::Release => platform.release(&key).await?,
        Step::Restart(node) => {
            let warning = warning(&key, node, platform).await;
            platform.restart_node(cluster, node).await?;
            warning.into_iter().for_each(|it| platform.emit(it));
        }
        Step::CheckSettings(settings) => match admin()?.check_settings(settings.clone()).await {
            // Who cannot be asked may be in need of what is declared now.
            Ok(()) | Err(AdminError::Unreachable(_)) => {}
            Err(error) => return Err(error.into()),
        },
        Step::AlterLiveSettings(changes) => admin()?.alter_live_settings(changes.clone()).await?,
        Step::LimitStorage(id, bytes) => admin()?.limit_storage(*id, *bytes).await?,
        Step::Empty(nodes, heirs) => match admin()?.empty(nodes.clone(), heirs.clone()).await? {
            None => {}
            Some(left) => return Err(Failed::Left(left)),
        },
        Step::GiveVotes(nodes) => admin()?.give_votes(nodes.clone()).await?,
        Step::TakeAway(node) => platform.take_node_away(cluster, node).await?,
        Step::RemoveVolume(id) => platform.remove_volume(cluster, *id).await?,
        Step::ReplaceVolume(node) => {
            let verdict = admin()?.restart_check(node.id).await?;
            if let Some(why) = told(&verdict, |harm| harm.kind == HarmKind::DataLoss) {
                let message = format!("{}: {why}", node.pod);
                return Err(Failed::Refused(Refused { reason: ClusterReason::NodeLost, message }));
            }
            platform.replace_volume(cluster, node).await?;
        }
        Step::Forget(id, epoch) => admin()?.forget(*id, *epoch).await?,
        Step::Keep(id) => admin()?.keep(*id).await?,
        Step::Balance => admin()?.balance().await?,
        Step::AskWhyNot(id) => {
            let verdict = admin()?.restart_check(*id).await?;
            // A restart keeps the disk.
            let counts = |it: &HarmFacts| !it.is_accepted && it.kind != HarmKind::DataLoss;
            if let Some(why) = told(&verdict, counts) {
                return Err(Failed::NotNow(format!("node {id} cannot be stopped safely: {why}")));
            }
        }
        Step::CheckCopies(id) => {
            let verdict = admin()?.restart_check(*id).await?;
            let is_of_disk =
                |it: &HarmFacts| !matches!(it.kind, HarmKind::Unavailable | HarmKind::UnderMinIsr);
            if let Some(why) = told(&verdict, is_of_disk) {
                return Err(Failed::NotNow(format!(
                    "the volume of node {id} is ephemeral or marked for deletion, and will be lost \
                     when its pod stops: {why}; hint: move its replicas first with `kubectl klamm drain {id}`"
                )));
            }
        }
        Step::CheckReplacement(node) => {
            if let Some(why) = platform.check_replacement(cluster, node).await? {
                let message = format!(
                    "{} keeps running, because Kubernetes would reject its replacement: {why}",
                    node.pod
                );
                return Err(Failed::Refused(Refused {
                    reason: ClusterReason::PodRejected,
                    message,
                }));
            }
        }
        Step::TakeLease(id) => admin()?.take_lease(*id).await?,
        Step::GiveLeaseBack(id) => admin()?.give_lease_back(*id).await?,
        Step::Finalize(level) => admin()?.finalize(*level).await?,
    }
    Ok(())
}

/// What people are told when a node that serves is restarted. No restart waits for it: whether it may go was decided before.
async fn warning(about: &Key, node: &RunningNode, platform: &dyn Platform) -> Option<Event> {
    let admin = platform.admin(about).ok().filter(|_| node.is_ready)?;
    let risk = accepted(&admin.restart_check(node.id).await.ok()?)?;
    Some(Event {
        about: about.clone(),
        is_warning: true,
        reason: ClusterReason::AcceptedRisk.as_str().to_owned(),
        message: format!(
            "while {} is restarted, {risk}; hint: give such topics more replicas than min.insync.replicas",
            node.pod
        ),
    })
}

/// The partitions that go without a node at each of its restarts, by name; nothing if none does.
fn accepted(verdict: &RestartVerdict) -> Option<String> {
    let harms = verdict.harms.iter().filter(|harm| harm.is_accepted).filter_map(|harm| {
        let what = match harm.kind {
            HarmKind::Unavailable => "there is no leader for",
            HarmKind::UnderMinIsr => "writes with acks=all are rejected by",
            // A restart keeps the disk, and a quorum of one or two names no partition.
            HarmKind::DataLoss | HarmKind::Quorum | HarmKind::Unknown => return None,
        };
        let named: Vec<_> =
            harm.partitions.iter().take(NAMED_MAX).map(ToString::to_string).collect();
        Some(match harm.partitions.len() - named.len() {
            0 => format!("{what} {}", named.join(", ")),
            more => format!("{what} {} and {more} more", named.join(", ")),
        })
    });
    let harms: Vec<String> = harms.collect();
    (!harms.is_empty()).then(|| harms.join("; "))
}

/// What would follow, as far as it is asked for; nothing if nothing would.
fn told(verdict: &RestartVerdict, is_asked: impl Fn(&HarmFacts) -> bool) -> Option<String> {
    let harms = verdict.harms.iter().filter(|harm| is_asked(harm)).map(|harm| {
        let what = match harm.kind {
            HarmKind::DataLoss => "it has the only copy of",
            HarmKind::Unavailable => "there would be no leader for",
            HarmKind::UnderMinIsr => "there would be too few in-sync replicas for",
            HarmKind::Quorum => "the quorum would have no majority",
            HarmKind::Unknown => {
                "the brokers report a risk that this operator version does not recognize"
            }
        };
        match harm.partitions.as_slice() {
            [] => what.to_owned(),
            [one] => format!("{what} {one}"),
            [first, ..] => {
                format!("{what} {} partitions, including {first}", harm.partitions.len())
            }
        }
    });
    let harms: Vec<String> = harms.collect();
    (!harms.is_empty()).then(|| harms.join("; "))
}

impl From<PlatformError> for Failed {
    fn from(error: PlatformError) -> Self {
        Self::Refused(error.into())
    }
}

impl From<PlatformError> for Refused {
    fn from(error: PlatformError) -> Self {
        let reason = match error {
            PlatformError::Forbidden(_) => ClusterReason::Forbidden,
            PlatformError::Invalid(_) => ClusterReason::InvalidSpec,
            PlatformError::Failed(_) => ClusterReason::BrokerDown,
        };
        Self { reason, message: error.to_string() }
    }
}

impl From<AdminError> for Failed {
    fn from(error: AdminError) -> Self {
        if error.is(Refusal::InvalidConfig) {
            let reason = ClusterReason::InvalidConfig;
            return Self::Refused(Refused { reason, message: error.to_string() });
        }
        Self::NotNow(error.to_string())
    }
}

#[cfg(test)]
mod tests {
    use client::TopicPartition;

    use super::*;

    fn harm(kind: HarmKind, is_accepted: bool, topic: &str, count: i32) -> HarmFacts {
        let partitions = (0..count).map(|index| TopicPartition::new(topic, index)).collect();
        HarmFacts { kind, is_accepted, partitions }
    }

    fn risk(harms: Vec<HarmFacts>) -> Option<String> {
        accepted(&RestartVerdict { is_ok: true, harms })
    }

    #[test]
    fn a_warning_names_the_partitions_that_have_no_replica_to_spare() {
        let harms = vec![
            harm(HarmKind::DataLoss, true, "alone", 2),
            harm(HarmKind::Unavailable, true, "alone", 2),
            harm(HarmKind::UnderMinIsr, true, "t", 11),
        ];
        let told = "there is no leader for alone-0, alone-1; writes with acks=all are rejected by \
                    t-0, t-1, t-2, t-3, t-4, t-5, t-6, t-7 and 3 more";
        assert_eq!(risk(harms).as_deref(), Some(told));
    }

    #[test]
    fn nobody_is_warned_of_what_waiting_would_mend_or_a_restart_does_not_do() {
        assert_eq!(risk(Vec::new()), None);
        assert_eq!(risk(vec![harm(HarmKind::Unavailable, false, "orders", 1)]), None);
        assert_eq!(risk(vec![harm(HarmKind::DataLoss, true, "alone", 1)]), None);
    }
}
