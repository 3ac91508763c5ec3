//! Computes the steps that reconcile a Cluster's brokers. Performs no I/O.

use std::collections::BTreeMap;

use crds::Cluster;
use crds::cluster::ClusterReason;

use super::{
    KafkaState, Observed, Plan, Rejection, Step, bucket_change, image_change, node_loss, render,
    roll, scale, upgrade,
};
use crate::now::Now;
use crate::platform::RunningNode;

/// Returns the steps that bring the brokers in line with the spec.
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
    let violation = crds::rules::config_violations(cluster).into_iter().next();
    if let Some(message) =
        violation.map(|it| it.to_string()).or_else(|| render::template_conflict(&cluster.spec))
    {
        plan.rejections.push(Rejection { reason: ClusterReason::InvalidSpec, message });
        return plan;
    }
    if let Some(rejection) = bucket_change::refusal(cluster, observed) {
        plan.rejections.push(rejection);
        return plan;
    }
    if let Some(rejection) = image_change::refusal(cluster, observed) {
        plan.rejections.push(rejection);
        // The end of an earlier upgrade's soak time lifts the refusal.
        plan.steps.extend(upgrade::level_to_finalize(cluster, observed, now).map(Step::Finalize));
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
            plan.steps.push(Step::ValidateConfig(cluster.spec.broker_config()));
        }
        plan.steps.push(Step::RunBrokers(declared.min(max_brokers)));
        // Outdated pods can be identified only after the new StatefulSets have been applied.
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
    // Apply these even while a Kubernetes node is lost: the other brokers' disks may be filling up.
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
    // One operation at a time. Scale-down comes first, because the remaining brokers take over the
    // replicas.
    let next = match scale::next_steps(cluster, observed) {
        Ok(next) if next.progress.is_some() => next,
        Ok(_) => roll::next_steps(observed),
        Err(rejection) => {
            plan.rejections.push(rejection);
            roll::next_steps(observed)
        }
    };
    plan.rejections.extend(scale::undeclared_with_data(observed));
    // Add voters before any restart: while voters are missing, the restart check may reject every
    // restart.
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

/// Returns steps for the brokers whose storage limit does not match their volume. Properties files
/// are read only at startup, but volumes can be expanded.
fn storage_limit_steps(observed: &Observed) -> Vec<Step> {
    let (Some(running), Ok(kafka)) = (&observed.running, &observed.kafka) else {
        return Vec::new();
    };
    let limit = |node: &RunningNode| {
        let limit = node.storage_limit?;
        let current = kafka.quorum.broker(node.id)?.storage_limit?;
        (current != limit).then_some(Step::SetStorageLimit(node.id, limit))
    };
    running.nodes.iter().filter(|node| node.is_broker).filter_map(limit).collect()
}

/// Returns the changes that make the dynamic configuration match the spec. Settings that are not in
/// the spec are deleted, even if another client set them.
fn dynamic_config_changes(
    cluster: &Cluster,
    observed: &Observed,
) -> BTreeMap<String, Option<String>> {
    if observed.running.as_ref().is_none_or(|it| it.nodes.is_empty()) {
        return BTreeMap::new();
    }
    let Ok(KafkaState { dynamic_config: current, .. }) = &observed.kafka else {
        return BTreeMap::new();
    };
    let declared = render::dynamic_config(cluster);
    let removed = current.keys().filter(|key| !declared.contains_key(*key));
    let removed: BTreeMap<_, _> = removed.map(|key| (key.clone(), None)).collect();
    let changed = declared.into_iter().filter(|(key, value)| current.get(key) != Some(value));
    changed.map(|(key, value)| (key, Some(value))).chain(removed).collect()
}
