//! Failures of processes, pods, volumes, nodes and networks under a continuous workload.

pub(super) mod degraded;

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use serde_json::Value;

use super::super::context::wait_until;
use super::super::diagnostics::OPERATOR_NAMESPACE;
use super::super::workload::{self, Workload};
use super::super::{Scenario, TestContext};
use super::runbooks::KubectlSession;
use super::{active_controller, brokers, cluster, topic, wait_until_healthy};
use crate::process::send_signal;

pub(super) const ALL: &[Scenario] = &[
    Scenario {
        number: 13,
        name: "a broker is killed: leadership fails over immediately, and the broker recovers",
        time_limit: Duration::from_secs(180),
        is_smoke: false,
        needs_testbed: true,
        run: kill_one_broker,
    },
    Scenario {
        number: 14,
        name: "the active controller's pod is force-deleted",
        time_limit: Duration::from_secs(180),
        is_smoke: false,
        needs_testbed: true,
        run: force_delete_controller,
    },
    Scenario {
        number: 15,
        name: "all brokers are killed at once, and recover every acknowledged record",
        time_limit: Duration::from_secs(240),
        is_smoke: false,
        needs_testbed: true,
        run: kill_all_brokers,
    },
    Scenario {
        number: 27,
        name: "a broker's volume and pod are deleted, and it replicates its data from the others",
        time_limit: Duration::from_secs(240),
        is_smoke: false,
        needs_testbed: true,
        run: delete_volume,
    },
    Scenario {
        number: 28,
        name: "a node loses power: its broker moves once the node is tainted, or gets a new volume if the old one was local",
        time_limit: Duration::from_secs(600),
        is_smoke: false,
        needs_testbed: true,
        run: node_power_loss,
    },
    Scenario {
        number: 29,
        name: "two nodes are drained at once without disrupting clients",
        time_limit: Duration::from_secs(400),
        is_smoke: false,
        needs_testbed: true,
        run: drain_two_nodes,
    },
    Scenario {
        number: 30,
        name: "a node is partitioned and healed: no log diverges, and no two brokers share a disk",
        time_limit: Duration::from_secs(300),
        is_smoke: false,
        needs_testbed: true,
        run: partition_node,
    },
    Scenario {
        number: 42,
        name: "the API server is down for five minutes and etcd is compacted: brokers keep serving, and the operator needs no restart",
        time_limit: Duration::from_secs(600),
        is_smoke: false,
        needs_testbed: true,
        run: api_server_outage,
    },
    Scenario {
        number: 44,
        name: "replicas are spread over three zones, and all partitions survive the loss of one",
        time_limit: Duration::from_secs(300),
        is_smoke: false,
        needs_testbed: true,
        run: zone_outage,
    },
];

const KIND: &str = "cluster.klamm.io";
const READY_TIMEOUT: Duration = Duration::from_secs(90);
const SHORT_TIMEOUT: Duration = Duration::from_secs(30);
/// The longest allowed gap in acknowledgements after a process dies. The next constant applies when
/// a node stops responding.
const CRASH_PAUSE_MAX: Duration = Duration::from_secs(5);
const UNRESPONSIVE_PAUSE_MAX: Duration = Duration::from_secs(10);

/// Kills the brokers of these pods at once, and returns the time until each has a new process.
/// Until then the cluster may still look healthy, because the other brokers notice with a delay.
pub(super) fn kill(ctx: &TestContext<'_>, pods: &[&str]) -> Result<Duration> {
    let pids = pods.iter().map(|pod| ctx.pid(ctx.namespace(), pod));
    let (pids, started_at) = (pids.collect::<Result<Vec<_>>>()?, Instant::now());
    pids.iter().try_for_each(|pid| send_signal(*pid, "KILL"))?;
    pods.iter().zip(pids).try_for_each(|(pod, pid)| wait_for_new_process(ctx, pod, pid))?;
    Ok(started_at.elapsed())
}

/// Waits until a pod has a process other than `before`.
pub(super) fn wait_for_new_process(ctx: &TestContext<'_>, pod: &str, before: u32) -> Result<()> {
    wait_until(&format!("the broker of {pod} is restarted"), READY_TIMEOUT, || {
        Ok(ctx.pid(ctx.namespace(), pod).ok().filter(|current| *current != before).map(drop))
    })
}

fn kill_one_broker(ctx: &mut TestContext<'_>) -> Result<()> {
    workload::prepare(ctx, 3)?;
    let workload = Workload::start(ctx)?;
    std::thread::sleep(Duration::from_secs(3));
    let elapsed = kill(ctx, &["demo-1"])? + wait_until_healthy(ctx, 3)?;
    ctx.record("whole_s", elapsed.as_secs_f64());
    workload.finish_within(ctx, CRASH_PAUSE_MAX)
}

fn force_delete_controller(ctx: &mut TestContext<'_>) -> Result<()> {
    workload::prepare(ctx, 3)?;
    let workload = Workload::start(ctx)?;
    std::thread::sleep(Duration::from_secs(3));
    let pod = active_controller(ctx)?;
    ctx.kubectl(&["delete", "pod", &pod, "--force", "--grace-period=0"])?;
    wait_until("an Event reports the forced deletion", SHORT_TIMEOUT, || {
        let events = ctx.events("demo")?;
        Ok(events.iter().any(|it| it.starts_with(&format!("ForcedDelete: {pod}"))).then_some(()))
    })?;
    ctx.apply(&topic("meanwhile", "partitions: 3, replicas: 2"))?;
    ctx.wait_for_ready("topic.klamm.io", "meanwhile", "True", SHORT_TIMEOUT)?;
    let elapsed = wait_until_healthy(ctx, 3)?;
    ctx.record("whole_s", elapsed.as_secs_f64());
    workload.finish_within(ctx, CRASH_PAUSE_MAX)
}

fn kill_all_brokers(ctx: &mut TestContext<'_>) -> Result<()> {
    workload::prepare(ctx, 3)?;
    let workload = Workload::start(ctx)?;
    std::thread::sleep(Duration::from_secs(3));
    let elapsed = kill(ctx, &["demo-0", "demo-1", "demo-2"])? + wait_until_healthy(ctx, 3)?;
    ctx.record("whole_s", elapsed.as_secs_f64());
    ensure!(elapsed <= Duration::from_secs(60), "too slow: {elapsed:?}");
    workload.finish_within(ctx, READY_TIMEOUT)
}

fn delete_volume(ctx: &mut TestContext<'_>) -> Result<()> {
    workload::prepare(ctx, 3)?;
    let workload = Workload::start(ctx)?;
    lose_disk(ctx, "demo-1")?;
    let elapsed = wait_until_healthy(ctx, 3)?;
    ctx.record("filled_s", elapsed.as_secs_f64());
    workload.finish_within(ctx, CRASH_PAUSE_MAX)
}

/// Deletes a broker's pod and volume, and waits for a new volume.
pub(super) fn lose_disk(ctx: &TestContext<'_>, pod: &str) -> Result<()> {
    let claim = format!("data-{pod}");
    let uid = || ctx.get("pvc", &claim).map(|it| it["metadata"]["uid"].clone());
    let before = uid()?;
    ctx.kubectl(&["delete", &format!("pvc/{claim}"), &format!("pod/{pod}"), "--wait=false"])?;
    wait_until("the broker has a new volume", READY_TIMEOUT, || {
        Ok(uid().ok().filter(|it| *it != before))
    })
    .map(drop)
}

/// Returns the node number of each broker pod.
pub(super) fn pod_nodes(ctx: &TestContext<'_>) -> Result<BTreeMap<String, String>> {
    let pods = ctx.pods("demo")?;
    let pod_node = |pod: &Value| {
        let name = pod["metadata"]["name"].as_str()?.to_owned();
        let node = pod["spec"]["nodeName"].as_str()?;
        Some((name, node.trim_start_matches(|letter: char| !letter.is_ascii_digit()).to_owned()))
    };
    Ok(pods.iter().filter_map(pod_node).collect())
}

/// Picks a broker pod and its node to fail. It avoids the operator's node, whose recovery would add
/// a delay, and the first node, whose network the control plane and the clients use.
pub(super) fn pick_victim(ctx: &TestContext<'_>) -> Result<(String, String)> {
    let holder = ctx.lease_holder()?;
    let operator = ctx.env().json(&["-n", OPERATOR_NAMESPACE, "get", "pod", &holder])?;
    let operator_node = operator["spec"]["nodeName"].as_str().unwrap_or_default().to_owned();
    let all = pod_nodes(ctx)?;
    let is_eligible =
        |node_number: &str| node_number != "0" && !operator_node.ends_with(node_number);
    let candidate = all.into_iter().find(|(_, node_number)| is_eligible(node_number));
    candidate.context("every broker shares a node with the operator or the control plane")
}

const OUT_OF_SERVICE: &str = "node.kubernetes.io/out-of-service=nodeshutdown:NoExecute";

fn node_power_loss(ctx: &mut TestContext<'_>) -> Result<()> {
    let local = ctx.sibling("local")?;
    check_broker_moves(ctx)?;
    let result = check_volume_replaced(&local);
    local.close()?;
    let lost_pod = result.context("with a node-local volume")?;
    ctx.expect_claim_deletions(&[&format!("data-{lost_pod}")]);
    Ok(())
}

/// Fails a node whose broker has a volume that every node can mount.
fn check_broker_moves(ctx: &mut TestContext<'_>) -> Result<()> {
    workload::prepare(ctx, 3)?;
    let workload = Workload::start(ctx)?;
    let (pod, node_number) = pick_victim(ctx)?;
    let node = format!("n{node_number}");
    ctx.env().run_testbed(&["node", &node_number, "cut"])?;
    let result = check_node_named(ctx, &pod, &node).and_then(|()| {
        // Kubernetes first evicts the pod, and then its grace period must pass.
        wait_until("the Cluster reports the lost node", READY_TIMEOUT * 2, || {
            Ok((ctx.condition(KIND, "demo", "Stalled")? == "True NodeLost").then_some(()))
        })?;
        ctx.env().kubectl(&["taint", "nodes", &node, OUT_OF_SERVICE])?;
        wait_until("the broker runs on another node", READY_TIMEOUT * 2, || {
            let current = pod_nodes(ctx)?;
            Ok(current.get(&pod).filter(|it| **it != node_number).map(drop))
        })?;
        wait_until_healthy(ctx, 3)
    });
    ctx.env().run_testbed(&["node", &node_number, "boot"])?;
    let _ = ctx.env().kubectl(&["taint", "nodes", &node, &format!("{OUT_OF_SERVICE}-")]);
    ctx.env().kubectl(&[
        "wait",
        "--for=condition=Ready",
        &format!("node/{node}"),
        "--timeout=60s",
    ])?;
    ctx.record("whole_s", result?.as_secs_f64());
    workload.finish_within(ctx, UNRESPONSIVE_PAUSE_MAX)
}

/// Checks that the status and `doctor` name a dead node before its pod is evicted.
fn check_node_named(ctx: &TestContext<'_>, pod: &str, node: &str) -> Result<()> {
    let cause = format!("BrokerDown {pod}: its node {node} is not ready");
    wait_until("the Cluster names the node", READY_TIMEOUT, || {
        Ok(ctx.condition_with_message(KIND, "demo", "Ready")?.contains(&cause).then_some(()))
    })?;
    let status = &ctx.get(KIND, "demo")?["status"];
    let mut brokers = status["brokers"].as_array().into_iter().flatten();
    ensure!(brokers.any(|it| it["pod"] == pod && it["state"] == "Down"), "{status}");
    let findings = KubectlSession::new(ctx)?.run("! kubectl klamm doctor --watch 0s")?;
    ensure!(findings.contains(&format!("its node {node} is")), "{findings}");
    Ok(())
}

/// Fails a node whose broker has a node-local volume. Without any taint, the broker gets a new
/// volume after a timeout. Returns the broker's pod.
fn check_volume_replaced(ctx: &TestContext<'_>) -> Result<String> {
    let local = "size: 1Gi, storageClassName: local-path}, disruption: {nodeLossTimeout: 40s";
    let cluster_yaml = cluster("demo", 3).replace("size: 1Gi", local);
    ctx.apply(&(cluster_yaml + &topic(workload::TOPIC, "partitions: 12, replicas: 3")))?;
    ctx.wait_for_ready(KIND, "demo", "True", READY_TIMEOUT)?;
    ctx.wait_for_ready("topic.klamm.io", workload::TOPIC, "True", SHORT_TIMEOUT)?;
    let workload = Workload::start(ctx)?;
    let (pod, node_number) = pick_victim(ctx)?;
    ctx.env().run_testbed(&["node", &node_number, "cut"])?;
    let result = wait_until("the broker runs on another node", READY_TIMEOUT * 3, || {
        let current = pod_nodes(ctx)?;
        Ok(current.get(&pod).filter(|it| **it != node_number).map(drop))
    });
    let result = result.and_then(|()| wait_until_healthy(ctx, 3));
    ctx.env().run_testbed(&["node", &node_number, "boot"])?;
    let node = format!("node/n{node_number}");
    ctx.env().kubectl(&["wait", "--for=condition=Ready", &node, "--timeout=60s"])?;
    result?;
    let pause = workload.finish()?.longest_pause;
    ensure!(pause <= UNRESPONSIVE_PAUSE_MAX, "a partition acknowledged nothing for {pause:?}");
    Ok(pod)
}

fn drain_two_nodes(ctx: &mut TestContext<'_>) -> Result<()> {
    workload::prepare(ctx, 3)?;
    let workload = Workload::start(ctx)?;
    let drain = |node: &str| {
        let mut command = ctx.env().command("kubectl");
        command.args(["drain", node, "--ignore-daemonsets", "--delete-emptydir-data", "--force"]);
        command.arg("--timeout=240s");
        command.stdout(std::process::Stdio::null()).spawn()
    };
    let mut drains = [drain("n1")?, drain("n2")?];
    let results: Vec<_> = drains.iter_mut().map(std::process::Child::wait).collect();
    ctx.env().kubectl(&["uncordon", "n1", "n2"])?;
    for result in results {
        let status = result?;
        ensure!(status.success(), "a drain exited with {status}");
    }
    let elapsed = wait_until_healthy(ctx, 3)?;
    ctx.record("whole_s", elapsed.as_secs_f64());
    workload.finish_within(ctx, Duration::from_secs(2))
}

fn partition_node(ctx: &mut TestContext<'_>) -> Result<()> {
    workload::prepare(ctx, 3)?;
    let workload = Workload::start(ctx)?;
    let (pod, node_number) = pick_victim(ctx)?;
    let before = ctx.get("pod", &pod)?["metadata"]["uid"].clone();
    ctx.env().run_testbed(&["node", &node_number, "partition"])?;
    // Wait until Kubernetes evicts the node's pods. The node is not marked as out of service.
    std::thread::sleep(Duration::from_secs(60));
    let current = ctx.get("pod", &pod).map(|it| it["metadata"]["uid"].clone());
    ctx.env().run_testbed(&["node", &node_number, "heal"])?;
    ensure!(current? == before, "another broker used a disk that was in use");
    let elapsed = wait_until_healthy(ctx, 3)?;
    ctx.record("whole_s", elapsed.as_secs_f64());
    workload.finish_within(ctx, UNRESPONSIVE_PAUSE_MAX)
}

fn api_server_outage(ctx: &mut TestContext<'_>) -> Result<()> {
    workload::prepare(ctx, 3)?;
    let before = ctx.pod_uids("demo")?;
    let operator = || ctx.pid(OPERATOR_NAMESPACE, &ctx.lease_holder()?);
    let (first, workload) = (operator()?, Workload::start(ctx)?);
    ctx.env().run_testbed(&["control-plane", "cut"])?;
    std::thread::sleep(Duration::from_secs(300));
    ctx.env().run_testbed(&["control-plane", "boot"])?;
    ctx.env().run_testbed(&["control-plane", "compact"])?;
    wait_until("the API server responds", READY_TIMEOUT, || Ok(ctx.pod_uids("demo").ok()))?;
    ctx.apply(&topic("later", "partitions: 3, replicas: 3"))?;
    ctx.wait_for_ready("topic.klamm.io", "later", "True", READY_TIMEOUT)?;
    wait_until_healthy(ctx, 3)?;
    let after = ctx.pod_uids("demo")?;
    ensure!(before == after, "pods were recreated: {before:?}, {after:?}");
    ensure!(operator()? == first, "the operator was restarted");
    // Otherwise the scenario did not exercise an expired watch.
    let log = ctx.env().kubectl(&["-n", OPERATOR_NAMESPACE, "logs", &ctx.lease_holder()?])?;
    ensure!(log.contains("too old resource version"), "no watch was answered with 410 Gone");
    workload.finish_within(ctx, Duration::from_secs(2))
}

fn zone_outage(ctx: &mut TestContext<'_>) -> Result<()> {
    let racked = cluster("demo", 3).replace("spec: {", "spec: {rack: {}, ");
    let topic_spec = "partitions: 12, replicas: 3, config: {min.insync.replicas: \"2\"}";
    ctx.apply(&(racked + &topic(workload::TOPIC, topic_spec)))?;
    ctx.wait_for_ready(KIND, "demo", "True", READY_TIMEOUT)?;
    ctx.wait_for_ready("topic.klamm.io", workload::TOPIC, "True", SHORT_TIMEOUT)?;
    let mut racks: Vec<String> = brokers(ctx)?.iter().map(|it| it["rack"].to_string()).collect();
    racks.sort();
    racks.dedup();
    ensure!(racks.len() == 3, "the brokers' racks are {racks:?}");
    let workload = Workload::start(ctx)?;
    let (_, node_number) = pick_victim(ctx)?;
    ctx.env().run_testbed(&["node", &node_number, "cut"])?;
    std::thread::sleep(Duration::from_secs(20));
    ctx.env().run_testbed(&["node", &node_number, "boot"])?;
    let elapsed = wait_until_healthy(ctx, 3)?;
    ctx.record("whole_s", elapsed.as_secs_f64());
    workload.finish_within(ctx, UNRESPONSIVE_PAUSE_MAX)
}
