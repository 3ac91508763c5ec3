//! Decides how the brokers of a Cluster should run. Pure.

use std::collections::BTreeMap;

use crds::Cluster;
use crds::cluster::ClusterReason;

use super::{Inside, Observed, Plan, Refused, Step, lost, render, roll, scale, upgrade};
use crate::now::Now;
use crate::platform::RunningNode;

/// What to do so that the brokers run as declared.
pub fn plan(cluster: &Cluster, seen: &Observed, now: Now) -> Plan {
    let mut plan = Plan::default();
    if cluster.metadata.deletion_timestamp.is_some() {
        plan.steps = vec![Step::Stop, Step::Release];
        return plan;
    }
    if cluster.spec.paused {
        return plan;
    }
    if let Err(error) = cluster.spec.storage.size.bytes() {
        let message = format!("spec.storage.size: {error}");
        plan.refusals.push(Refused { reason: ClusterReason::InvalidSpec, message });
        return plan;
    }
    // The admission policy that checks `config` may not be installed.
    let broken =
        crds::rules::broken_rules(None, cluster).into_iter().find(|it| it.path == "spec.config");
    if let Some(message) =
        broken.map(|it| it.to_string()).or_else(|| render::template_conflict(&cluster.spec))
    {
        plan.refusals.push(Refused { reason: ClusterReason::InvalidSpec, message });
        return plan;
    }
    let (declared, can) = (cluster.spec.node_count(), seen.limits.max_brokers);
    if declared > can {
        plan.refusals.push(Refused {
            reason: ClusterReason::NotEnoughBrokers,
            message: format!(
                "{declared} brokers are requested, but this platform supports at most {can}; \
                 running {can}"
            ),
        });
    }
    if !seen.running.as_ref().is_some_and(|it| it.is_as_wanted) {
        if seen.running.is_some() && seen.inside.is_ok() {
            plan.steps.push(Step::CheckSettings(cluster.spec.config.clone()));
        }
        plan.steps.push(Step::Run(declared.min(can)));
        // Which nodes are outdated shows once what they are made from is there.
        return plan;
    }
    if cluster.spec.hibernated {
        return plan;
    }
    if let Some(idle) = roll::idle(seen) {
        plan.steps = idle.steps;
        plan.progress = idle.progress;
        return plan;
    }
    // Also while a machine is lost: the disks of the others may be filling.
    let changes = live_changes(cluster, seen);
    if !changes.is_empty() {
        plan.steps.push(Step::AlterLiveSettings(changes));
    }
    plan.steps.extend(new_limits(seen));
    if let Some((steps, refused)) = lost::turn(cluster, seen) {
        plan.refusals.push(refused);
        plan.steps.extend(steps);
        return plan;
    }
    // One thing at a time: who leaves first, since the others carry what it held.
    let turn = match scale::turn(cluster, seen) {
        Ok(turn) if turn.progress.is_some() => turn,
        Ok(_) => roll::turn(seen),
        Err(refused) => {
            plan.refusals.push(refused);
            roll::turn(seen)
        }
    };
    plan.refusals.extend(scale::missed(seen));
    // Before anybody else is restarted: as long as votes are missing, the quorum may let nobody go.
    plan.steps.extend(scale::votes(cluster, seen));
    if let Some(Step::Restart(node)) = turn.steps.last() {
        plan.steps.push(Step::CheckReplacement(node.clone()));
    }
    plan.steps.extend(turn.steps);
    plan.progress = turn.progress;
    if plan.progress.is_none() {
        plan.steps.extend(upgrade::due(cluster, seen, now).map(Step::Finalize));
    }
    plan
}

/// Which nodes may store something else than they were told: what their files say is read at the start only, and volumes
/// grow. Those of a version before are told by their next start.
fn new_limits(seen: &Observed) -> Vec<Step> {
    let (Some(running), Ok(inside)) = (&seen.running, &seen.inside) else { return Vec::new() };
    let limit = |node: &RunningNode| {
        let limit = node.storage_limit.filter(|_| node.is_broker)?;
        let told = inside.standing.of(node.id)?.storage_limit?;
        (told != limit).then_some(Step::LimitStorage(node.id, limit))
    };
    running.nodes.iter().filter_map(limit).collect()
}

/// What brokers that run are to be given, or to give back: what somebody else gave them among it.
fn live_changes(cluster: &Cluster, seen: &Observed) -> BTreeMap<String, Option<String>> {
    let has_pods = seen.running.as_ref().is_some_and(|it| !it.nodes.is_empty());
    let Some(Inside { live_settings: live, .. }) = seen.inside.as_ref().ok().filter(|_| has_pods)
    else {
        return BTreeMap::new();
    };
    let declared = render::live(cluster);
    let gone = live.keys().filter(|key| !declared.contains_key(*key));
    let gone: BTreeMap<_, _> = gone.map(|key| (key.clone(), None)).collect();
    let new = declared.into_iter().filter(|(key, value)| live.get(key) != Some(value));
    new.map(|(key, value)| (key, Some(value))).chain(gone).collect()
}
