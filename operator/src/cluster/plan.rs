//! Decides how the brokers of a Cluster should run. Pure.

use std::collections::BTreeMap;

use crds::Cluster;
use crds::cluster::ClusterReason;

use super::{KafkaState, Observed, Plan, Rejection, Step, node_loss, render, roll, scale, upgrade};
use crate::now::Now;
use crate::platform::RunningNode;

/// What to do so that the brokers run as declared.
pub fn plan(cluster: &Cluster, observed: &Observed, now: Now) -> Plan {
    let mut plan = Plan::default();
    if cluster.metadata.deletion_timestamp.is_some() {
        plan.steps = vec![Step::StopBrokers, Step::RemoveFinalizer];
        return plan;
    }
    if cluster.spec.paused {
        return plan;
    }
    if let Err(error) = cluster.spec.storage.size.bytes() {
        let message = format!("spec.storage.size: {error}");
        plan.rejections.push(Rejection { reason: ClusterReason::InvalidSpec, message });
        return plan;
    }
    // The admission policy that checks `config` may not be installed.
    let violation =
        crds::rules::rule_violations(None, cluster).into_iter().find(|it| it.path == "spec.config");
    if let Some(message) =
        violation.map(|it| it.to_string()).or_else(|| render::template_conflict(&cluster.spec))
    {
        plan.rejections.push(Rejection { reason: ClusterReason::InvalidSpec, message });
        return plan;
    }
    let (declared, max_brokers) = (cluster.spec.node_count(), observed.limits.max_brokers);
    if declared > max_brokers {
        plan.rejections.push(Rejection {
            reason: ClusterReason::NotEnoughBrokers,
            message: format!(
                "{declared} brokers are requested, but this platform supports at most {max_brokers}; \
                 running {max_brokers}"
            ),
        });
    }
    if !observed.running.as_ref().is_some_and(|it| it.is_synced) {
        if observed.running.is_some() && observed.kafka.is_ok() {
            plan.steps.push(Step::ValidateConfig(cluster.spec.config.clone()));
        }
        plan.steps.push(Step::RunBrokers(declared.min(max_brokers)));
        // Which nodes are outdated shows once what they are made from is there.
        return plan;
    }
    if cluster.spec.hibernated {
        return plan;
    }
    if let Some(recreate) = roll::recreate_stopped(observed) {
        plan.steps = recreate.steps;
        plan.progress = recreate.progress;
        return plan;
    }
    // Also while a machine is lost: the disks of the others may be filling.
    let changes = dynamic_config_changes(cluster, observed);
    if !changes.is_empty() {
        plan.steps.push(Step::AlterDynamicConfig(changes));
    }
    plan.steps.extend(storage_limit_steps(observed));
    if let Some((steps, rejection)) = node_loss::next_steps(cluster, observed) {
        plan.rejections.push(rejection);
        plan.steps.extend(steps);
        return plan;
    }
    // One thing at a time: who leaves first, since the others carry what it held.
    let next = match scale::next_steps(cluster, observed) {
        Ok(next) if next.progress.is_some() => next,
        Ok(_) => roll::next_steps(observed),
        Err(rejection) => {
            plan.rejections.push(rejection);
            roll::next_steps(observed)
        }
    };
    plan.rejections.extend(scale::undeclared_with_data(observed));
    // Before anybody else is restarted: as long as votes are missing, the quorum may let nobody go.
    plan.steps.extend(scale::missing_voters_step(cluster, observed));
    if let Some(Step::Restart(node)) = next.steps.last() {
        plan.steps.push(Step::CheckReplacement(node.clone()));
    }
    plan.steps.extend(next.steps);
    plan.progress = next.progress;
    if plan.progress.is_none() {
        plan.steps.extend(upgrade::level_to_finalize(cluster, observed, now).map(Step::Finalize));
    }
    plan
}

/// Which nodes may store something else than they were told: what their files say is read at the start only, and volumes
/// grow. Those of a version before are told by their next start.
fn storage_limit_steps(observed: &Observed) -> Vec<Step> {
    let (Some(running), Ok(kafka)) = (&observed.running, &observed.kafka) else {
        return Vec::new();
    };
    let limit = |node: &RunningNode| {
        let limit = node.storage_limit.filter(|_| node.is_broker)?;
        let current = kafka.quorum.broker(node.id)?.storage_limit?;
        (current != limit).then_some(Step::SetStorageLimit(node.id, limit))
    };
    running.nodes.iter().filter_map(limit).collect()
}

/// What brokers that run are to be given, or to give back: what somebody else gave them among it.
fn dynamic_config_changes(
    cluster: &Cluster,
    observed: &Observed,
) -> BTreeMap<String, Option<String>> {
    let has_pods = observed.running.as_ref().is_some_and(|it| !it.nodes.is_empty());
    let Some(KafkaState { dynamic_config: current, .. }) =
        observed.kafka.as_ref().ok().filter(|_| has_pods)
    else {
        return BTreeMap::new();
    };
    let declared = render::dynamic_config(cluster);
    let removed = current.keys().filter(|key| !declared.contains_key(*key));
    let removed: BTreeMap<_, _> = removed.map(|key| (key.clone(), None)).collect();
    let changed = declared.into_iter().filter(|(key, value)| current.get(key) != Some(value));
    changed.map(|(key, value)| (key, Some(value))).chain(removed).collect()
}
