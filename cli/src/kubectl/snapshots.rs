//! `kubectl klamm recover --from-snapshot`: fences all nodes, runs `klamm cluster recover` on the
//! volume of the newest voter, and starts that one before the others.
//!
//! The command stores no progress. If it is interrupted, it can be run again.

use std::time::Duration;

use k8s_openapi::api::core::v1::Pod;
use operator::cluster::render::RECOVERY_ANNOTATION;
use operator::kubernetes::objects::{ContainerExt as _, Object as _, PodExt as _};
use serde::Deserialize;
use serde_json::Value;

use super::fence::{annotate, fenced_broker, is_recovering};
use super::recover::{
    self, RecoverArgs, check_access, condition, failure_in_pod, run_in_pod, wait_for_pods,
    wait_for_settings,
};
use super::restart::pods_of;
use super::runner::{Kubectl, name_of};
use crate::failure::Failure;
use crate::options::Wait;
use crate::output;

/// The nodes need not wait until it is safe to stop, and being killed loses no record.
const GRACE_PERIOD: &str = "--grace-period=10";
/// How long the operator may take to change the settings.
const SETTINGS_TIMEOUT: Duration = Duration::from_secs(120);
/// How long the other nodes wait for the recovered voter to start.
const HEAD_START: Duration = Duration::from_secs(60);
/// In the last words of a node that has seen later states of the other disks.
const NEWER_DISK: &str = "is newer than the running cluster";
/// In the error of `klamm cluster recover`, if the node has not stopped.
const STILL_RUNNING: &str = "is in use by another klamm";
/// In kubectl's output, if the command in the pod did run.
const COMMAND_FAILED: &str = "command terminated with exit code";

struct Node {
    id: i64,
    pod: String,
    /// Whether it has stopped because the others formed a quorum on older disks.
    is_ahead: bool,
}

/// The output of `klamm cluster recover -o json`.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Metadata {
    broker: i64,
    recoveries: u32,
    metadata_offset: u64,
    term: u64,
    voters: Vec<i64>,
}

pub(super) fn recover(
    kubectl: &Kubectl,
    cluster: &Value,
    args: &RecoverArgs,
) -> Result<(), Failure> {
    check_state(cluster)?;
    pods_of(cluster, args.broker.as_slice())?;
    let nodes = find_nodes(kubectl, cluster)?;
    nodes.iter().try_for_each(|node| check_access(kubectl, cluster, &node.pod))?;
    if !args.accept_data_loss && !confirm(cluster)? {
        return Err(Failure::new("nothing was changed").hint(
            "if the original cluster is gone, use --accept-data-loss: what is neither in the \
             snapshots nor in the bucket is lost",
        ));
    }
    let all: Vec<&Node> = nodes.iter().collect();
    let result = stop(kubectl, cluster, &all, &args.wait).and_then(|()| {
        let first = match nodes.iter().find(|it| Some(it.id) == args.broker) {
            Some(node) => node,
            None => select_voter(kubectl, &nodes)?,
        };
        output::note(format_args!("recovering {}", first.pod));
        kubectl.reload(cluster)?;
        recover::recover(kubectl, &first.pod, &["--from-snapshot", "--accept-data-loss"])?;
        Ok(first)
    });
    let first = result.inspect_err(|_| {
        output::note(
            "the nodes stay stopped; run this command again, or start them with `kubectl klamm unfence`",
        );
    })?;
    // The others could form a quorum on their old metadata.
    let others: Vec<&Node> = nodes.iter().filter(|it| it.id != first.id).collect();
    start(kubectl, cluster, &[first], &others, &args.wait)?;
    if others.is_empty() {
        return Ok(());
    }
    let has_started = |pod: &Pod| pod.broker_status().is_some_and(|it| it.started == Some(true));
    if wait_for_pods(kubectl, &[&first.pod], &at_most(&args.wait, HEAD_START), has_started).is_err()
    {
        output::warning(format!("{} has not started yet", first.pod));
    }
    start(kubectl, cluster, &others, &[], &args.wait)
}

fn check_state(cluster: &Value) -> Result<(), Failure> {
    if let Some(id) = fenced_broker(cluster) {
        return Err(Failure::new(format!("broker {id} is fenced"))
            .hint("run `kubectl klamm unfence` first"));
    }
    // After a second restore of the same snapshots, the brokers serve but cannot use the bucket.
    let is_healthy = condition(cluster, "Ready")["status"] == "True"
        && condition(cluster, "TieredStorageReady")["status"] != "False";
    if is_healthy && !is_recovering(cluster) {
        return Err(Failure::new(format!("Cluster {} is ready", name_of(cluster)))
            .hint("its brokers have accepted their volumes, so it needs no recovery"));
    }
    Ok(())
}

fn find_nodes(kubectl: &Kubectl, cluster: &Value) -> Result<Vec<Node>, Failure> {
    let brokers = cluster["status"]["brokers"].as_array().into_iter().flatten();
    let mut nodes = Vec::new();
    for id in brokers.filter_map(|it| it["id"].as_i64()) {
        let pod = pods_of(cluster, &[id])?.concat();
        let found = kubectl.get_as::<Pod>(&["pod", &pod, "--ignore-not-found"])?;
        let last_words =
            found.first().and_then(|it| it.broker_status()?.latest_exit()?.message.as_deref());
        nodes.push(Node {
            id,
            is_ahead: last_words.is_some_and(|it| it.contains(NEWER_DISK)),
            pod,
        });
    }
    Ok(nodes)
}

/// Prompts the user for confirmation. Returns `false` if there is no terminal.
fn confirm(cluster: &Value) -> Result<bool, Failure> {
    let answer = output::prompt(
        "All nodes will restart and take over the bucket. What is neither in the snapshots nor in \
         the bucket is lost.\nType the Cluster's name to confirm that the original is gone: ",
    )?;
    Ok(answer.is_some_and(|answer| answer == name_of(cluster)))
}

/// Replaces the pods with idle ones. That also ends a crash loop.
fn stop(kubectl: &Kubectl, cluster: &Value, nodes: &[&Node], wait: &Wait) -> Result<(), Failure> {
    let pods = pod_names(nodes);
    output::note(format_args!("stopping {}", pods.join(", ")));
    set_fence(kubectl, cluster, nodes)?;
    wait_for_settings(kubectl, cluster, &pods, true, &at_most(wait, SETTINGS_TIMEOUT))
        .map_err(|it| it.hint("this command needs a running operator"))?;
    delete_pods(kubectl, &pods)?;
    wait_for_pods(kubectl, &pods, wait, |pod| pod.is_broker_running() && !pod.is_terminating())
}

/// Starts `nodes` and keeps `others` stopped.
fn start(
    kubectl: &Kubectl,
    cluster: &Value,
    nodes: &[&Node],
    others: &[&Node],
    wait: &Wait,
) -> Result<(), Failure> {
    let pods = pod_names(nodes);
    output::note(format_args!("starting {}", pods.join(", ")));
    set_fence(kubectl, cluster, others)?;
    wait_for_settings(kubectl, cluster, &pods, false, wait)?;
    delete_pods(kubectl, &pods)
}

fn set_fence(kubectl: &Kubectl, cluster: &Value, nodes: &[&Node]) -> Result<(), Failure> {
    let ids: Vec<String> = nodes.iter().map(|it| it.id.to_string()).collect();
    let change = if ids.is_empty() { "-".to_owned() } else { format!("={}", ids.join(",")) };
    annotate(kubectl, cluster, &format!("{RECOVERY_ANNOTATION}{change}"))
}

fn delete_pods(kubectl: &Kubectl, pods: &[&str]) -> Result<(), Failure> {
    kubectl.run(&[&["delete", "pod", "--ignore-not-found", GRACE_PERIOD], pods].concat()).map(drop)
}

fn pod_names<'a>(nodes: &[&'a Node]) -> Vec<&'a str> {
    nodes.iter().map(|it| it.pod.as_str()).collect()
}

fn at_most(wait: &Wait, limit: Duration) -> Wait {
    Wait { is_wanted: wait.is_wanted, within: wait.within.min(limit) }
}

/// Reads the metadata of all nodes, and returns the one to recover.
fn select_voter<'a>(kubectl: &Kubectl, nodes: &'a [Node]) -> Result<&'a Node, Failure> {
    let mut found = Vec::new();
    for node in nodes {
        let finished = run_in_pod(kubectl, &node.pod, &["--from-snapshot", "-o", "json"])?;
        let stderr = String::from_utf8_lossy(&finished.stderr);
        let error = || format!("{}: {}", node.pod, failure_in_pod(&stderr).message());
        match serde_json::from_slice::<Metadata>(&finished.stdout) {
            Ok(metadata) => {
                let Metadata { metadata_offset, term, .. } = metadata;
                output::line(format_args!(
                    "{} has metadata offset {metadata_offset}, in term {term}",
                    node.pod
                ))?;
                found.push((node, metadata));
            }
            // Its disk is new, or its metadata is corrupt.
            Err(_) if stderr.contains(COMMAND_FAILED) && !stderr.contains(STILL_RUNNING) => {
                output::warning(error());
            }
            Err(_) => return Err(Failure::new(error())),
        }
    }
    newest_voter(&found).ok_or_else(|| {
        Failure::new("no volume has the metadata of a voter")
            .hint("restore the voters' volumes, or restore the Cluster from its bucket")
    })
}

fn newest_voter<'a>(found: &[(&'a Node, Metadata)]) -> Option<&'a Node> {
    let voters = found.iter().filter(|(_, it)| it.voters.contains(&it.broker));
    // Each attempt to start on the snapshots raises the term, so the offset counts first.
    let newest = voters.max_by_key(|(node, it)| {
        (it.recoveries, node.is_ahead, it.metadata_offset, it.term, -node.id)
    });
    newest.map(|(node, _)| *node)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_newest_voter_is_recovered() {
        // Each node has its number of recoveries, whether it is ahead, its offset and its term.
        for (states, expected) in [
            ([(0, false, 7, 2), (0, false, 7, 2), (0, false, 7, 2)], 0),
            ([(0, false, 7, 9), (0, false, 8, 2), (0, false, 7, 9)], 1),
            ([(0, false, 20, 9), (0, false, 20, 9), (0, true, 8, 2)], 2),
            ([(0, true, 20, 9), (1, false, 0, 3), (0, false, 20, 9)], 1),
        ] {
            let mut states = states.to_vec();
            // This one is no voter.
            states.push((5, true, 99, 99));
            let nodes = (0..).zip(&states);
            let nodes: Vec<Node> =
                nodes.map(|(id, it)| Node { id, pod: String::new(), is_ahead: it.1 }).collect();
            let found = nodes.iter().zip(states).map(|(node, state)| {
                let (recoveries, _, metadata_offset, term) = state;
                let voters = vec![0, 1, 2];
                (node, Metadata { broker: node.id, recoveries, metadata_offset, term, voters })
            });
            assert_eq!(newest_voter(&found.collect::<Vec<_>>()).unwrap().id, expected);
        }
    }
}
