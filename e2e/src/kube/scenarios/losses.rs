//! Processes, pods, volumes, machines and networks are lost while clients never pause.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use serde_json::Value;

use super::super::evidence::OPERATOR;
use super::super::stage::until;
use super::super::witness::{self, Witness};
use super::super::{Scenario, Stage};
use super::{active_controller, brokers, cluster, topic, until_whole};
use crate::process::signal_to;

pub(super) const ALL: &[Scenario] = &[
    Scenario {
        number: 13,
        name: "a broker's process is killed: others lead at once, and it comes back",
        limit: Duration::from_secs(180),
        is_smoke: false,
        needs_testbed: true,
        run: process,
    },
    Scenario {
        number: 14,
        name: "the active controller's pod is deleted by force",
        limit: Duration::from_secs(180),
        is_smoke: false,
        needs_testbed: true,
        run: controller,
    },
    Scenario {
        number: 15,
        name: "all brokers are killed at once, and are there again with all that was acknowledged",
        limit: Duration::from_secs(240),
        is_smoke: false,
        needs_testbed: true,
        run: all_processes,
    },
    Scenario {
        number: 27,
        name: "a broker's volume and pod are deleted: it is filled by the others",
        limit: Duration::from_secs(240),
        is_smoke: false,
        needs_testbed: true,
        run: volume,
    },
    Scenario {
        number: 28,
        name: "a machine loses power: its broker moves once that is said, or gets a new volume where its own was a part of it",
        limit: Duration::from_secs(600),
        is_smoke: false,
        needs_testbed: true,
        run: machine,
    },
    Scenario {
        number: 29,
        name: "two machines are drained at once, and no client notices",
        limit: Duration::from_secs(400),
        is_smoke: false,
        needs_testbed: true,
        run: drained,
    },
    Scenario {
        number: 30,
        name: "a machine is cut off and comes back: nothing diverges, and no two brokers use one disk",
        limit: Duration::from_secs(300),
        is_smoke: false,
        needs_testbed: true,
        run: cut_off,
    },
    Scenario {
        number: 42,
        name: "the API server is away for five minutes and etcd is compacted: brokers serve, and the same operator goes on",
        limit: Duration::from_secs(600),
        is_smoke: false,
        needs_testbed: true,
        run: without_api_server,
    },
    Scenario {
        number: 44,
        name: "replicas stand in three zones, and the loss of one takes no partition away",
        limit: Duration::from_secs(300),
        is_smoke: false,
        needs_testbed: true,
        run: zone,
    },
];

const KIND: &str = "cluster.klamm.io";
const READY: Duration = Duration::from_secs(90);
const SOON: Duration = Duration::from_secs(30);
/// How long a client may wait when a process ends, and when a machine is silent.
const AFTER_A_DEATH: Duration = Duration::from_secs(5);
const AFTER_A_SILENCE: Duration = Duration::from_secs(10);

/// Kills the brokers of these pods at once, and gives how long it takes until each has another process. Till then all may
/// look whole: others only notice a little later.
pub(super) fn kill(stage: &Stage<'_>, pods: &[&str]) -> Result<Duration> {
    let processes = pods.iter().map(|pod| stage.process(stage.namespace(), pod));
    let (processes, begun) = (processes.collect::<Result<Vec<_>>>()?, Instant::now());
    processes.iter().try_for_each(|id| signal_to(*id, "KILL"))?;
    pods.iter().zip(processes).try_for_each(|(pod, id)| until_started_again(stage, pod, id))?;
    Ok(begun.elapsed())
}

/// Waits until a pod has another process than `before`.
pub(super) fn until_started_again(stage: &Stage<'_>, pod: &str, before: u32) -> Result<()> {
    until(&format!("the broker of {pod} is started again"), READY, || {
        Ok(stage.process(stage.namespace(), pod).ok().filter(|now| *now != before).map(drop))
    })
}

fn process(stage: &mut Stage<'_>) -> Result<()> {
    witness::prepare(stage, 3)?;
    let witness = Witness::begin(stage)?;
    std::thread::sleep(Duration::from_secs(3));
    let took = kill(stage, &["demo-1"])? + until_whole(stage, 3)?;
    stage.figure("whole_s", took.as_secs_f64());
    witness.end_within(stage, AFTER_A_DEATH)
}

fn controller(stage: &mut Stage<'_>) -> Result<()> {
    witness::prepare(stage, 3)?;
    let witness = Witness::begin(stage)?;
    std::thread::sleep(Duration::from_secs(3));
    let pod = active_controller(stage)?;
    stage.kubectl(&["delete", "pod", &pod, "--force", "--grace-period=0"])?;
    until("people are told what that was", SOON, || {
        let told = stage.events("demo")?;
        Ok(told.iter().any(|it| it.starts_with(&format!("ForcedDelete: {pod}"))).then_some(()))
    })?;
    stage.apply(&topic("meanwhile", "partitions: 3, replicas: 2"))?;
    stage.until_ready("topic.klamm.io", "meanwhile", "True", SOON)?;
    let took = until_whole(stage, 3)?;
    stage.figure("whole_s", took.as_secs_f64());
    witness.end_within(stage, AFTER_A_DEATH)
}

fn all_processes(stage: &mut Stage<'_>) -> Result<()> {
    witness::prepare(stage, 3)?;
    let witness = Witness::begin(stage)?;
    std::thread::sleep(Duration::from_secs(3));
    let took = kill(stage, &["demo-0", "demo-1", "demo-2"])? + until_whole(stage, 3)?;
    stage.figure("whole_s", took.as_secs_f64());
    ensure!(took <= Duration::from_secs(60), "it took {took:?}");
    witness.end_within(stage, READY)
}

fn volume(stage: &mut Stage<'_>) -> Result<()> {
    witness::prepare(stage, 3)?;
    let witness = Witness::begin(stage)?;
    lose_disk(stage, "demo-1")?;
    let took = until_whole(stage, 3)?;
    stage.figure("filled_s", took.as_secs_f64());
    witness.end_within(stage, AFTER_A_DEATH)
}

/// Deletes a broker's pod and its volume, and waits until it has another one.
pub(super) fn lose_disk(stage: &Stage<'_>, pod: &str) -> Result<()> {
    let claim = format!("data-{pod}");
    let uid = || stage.get("pvc", &claim).map(|it| it["metadata"]["uid"].clone());
    let before = uid()?;
    stage.kubectl(&["delete", &format!("pvc/{claim}"), &format!("pod/{pod}"), "--wait=false"])?;
    until("it has another volume", READY, || Ok(uid().ok().filter(|it| *it != before))).map(drop)
}

/// The node of each pod, by its number.
pub(super) fn machines(stage: &Stage<'_>) -> Result<BTreeMap<String, String>> {
    let pods = stage.pods("demo")?;
    let machine = |pod: &Value| {
        let name = pod["metadata"]["name"].as_str()?.to_owned();
        let node = pod["spec"]["nodeName"].as_str()?;
        Some((name, node.trim_start_matches(|letter: char| !letter.is_ascii_digit()).to_owned()))
    };
    Ok(pods.iter().filter_map(machine).collect())
}

/// One that the operator does not run on: it would be awaited as well. Nor the first: the control plane and the clients are
/// in its network.
pub(super) fn victim(stage: &Stage<'_>) -> Result<(String, String)> {
    let holder = stage.holder()?;
    let operator = stage.site().json(&["-n", OPERATOR, "get", "pod", &holder])?;
    let its = operator["spec"]["nodeName"].as_str().unwrap_or_default().to_owned();
    let all = machines(stage)?;
    let may_go = |number: &str| number != "0" && !its.ends_with(number);
    let found = all.into_iter().find(|(_, number)| may_go(number));
    found.context("each broker is beside the operator, or the control plane")
}

const OUT_OF_SERVICE: &str = "node.kubernetes.io/out-of-service=nodeshutdown:NoExecute";

fn machine(stage: &mut Stage<'_>) -> Result<()> {
    let local = stage.beside("local")?;
    moves(stage)?;
    let result = is_replaced(&local);
    local.close()?;
    let lost = result.context("with a volume that is a part of the machine")?;
    stage.lets_go_of(&[&format!("data-{lost}")]);
    Ok(())
}

/// With a volume that every machine reaches.
fn moves(stage: &mut Stage<'_>) -> Result<()> {
    witness::prepare(stage, 3)?;
    let witness = Witness::begin(stage)?;
    let (pod, number) = victim(stage)?;
    let node = format!("n{number}");
    stage.site().harm(&["node", &number, "cut"])?;
    // Kubernetes gives the pod up, and then the time that it has to go.
    let result = until("people are told", READY * 2, || {
        Ok((stage.condition(KIND, "demo", "Stalled")? == "True NodeLost").then_some(()))
    });
    let result = result.and_then(|()| {
        stage.site().kubectl(&["taint", "nodes", &node, OUT_OF_SERVICE])?;
        until("its broker runs elsewhere", READY * 2, || {
            let now = machines(stage)?;
            Ok(now.get(&pod).filter(|it| **it != number).map(drop))
        })?;
        until_whole(stage, 3)
    });
    stage.site().harm(&["node", &number, "boot"])?;
    let _ = stage.site().kubectl(&["taint", "nodes", &node, &format!("{OUT_OF_SERVICE}-")]);
    stage.site().kubectl(&[
        "wait",
        "--for=condition=Ready",
        &format!("node/{node}"),
        "--timeout=60s",
    ])?;
    stage.figure("whole_s", result?.as_secs_f64());
    witness.end_within(stage, AFTER_A_SILENCE)
}

/// With a volume that is a part of the machine: nobody says anything, and its broker gets another one after a while.
/// Gives the broker's pod.
fn is_replaced(stage: &Stage<'_>) -> Result<String> {
    let local = "size: 1Gi, storageClassName: local-path}, disruption: {nodeLossTimeout: 40s";
    let declared = cluster("demo", 3).replace("size: 1Gi", local);
    stage.apply(&(declared + &topic(witness::TOPIC, "partitions: 12, replicas: 3")))?;
    stage.until_ready(KIND, "demo", "True", READY)?;
    stage.until_ready("topic.klamm.io", witness::TOPIC, "True", SOON)?;
    let witness = Witness::begin(stage)?;
    let (pod, number) = victim(stage)?;
    stage.site().harm(&["node", &number, "cut"])?;
    let result = until("its broker runs elsewhere", READY * 3, || {
        let now = machines(stage)?;
        Ok(now.get(&pod).filter(|it| **it != number).map(drop))
    });
    let result = result.and_then(|()| until_whole(stage, 3));
    stage.site().harm(&["node", &number, "boot"])?;
    let node = format!("node/n{number}");
    stage.site().kubectl(&["wait", "--for=condition=Ready", &node, "--timeout=60s"])?;
    result?;
    let pause = witness.end()?.longest_pause;
    ensure!(pause <= AFTER_A_SILENCE, "a partition acknowledged nothing for {pause:?}");
    Ok(pod)
}

fn drained(stage: &mut Stage<'_>) -> Result<()> {
    witness::prepare(stage, 3)?;
    let witness = Witness::begin(stage)?;
    let drain = |node: &str| {
        let mut command = stage.site().command("kubectl");
        command.args(["drain", node, "--ignore-daemonsets", "--delete-emptydir-data", "--force"]);
        command.arg("--timeout=240s");
        command.stdout(std::process::Stdio::null()).spawn()
    };
    let mut drains = [drain("n1")?, drain("n2")?];
    let results: Vec<_> = drains.iter_mut().map(std::process::Child::wait).collect();
    stage.site().kubectl(&["uncordon", "n1", "n2"])?;
    for result in results {
        let status = result?;
        ensure!(status.success(), "a drain ended with {status}");
    }
    let took = until_whole(stage, 3)?;
    stage.figure("whole_s", took.as_secs_f64());
    witness.end_within(stage, Duration::from_secs(2))
}

fn cut_off(stage: &mut Stage<'_>) -> Result<()> {
    witness::prepare(stage, 3)?;
    let witness = Witness::begin(stage)?;
    let (pod, number) = victim(stage)?;
    let before = stage.get("pod", &pod)?["metadata"]["uid"].clone();
    stage.site().harm(&["node", &number, "partition"])?;
    // Long enough for Kubernetes to give its pods up; nobody says that the machine is off.
    std::thread::sleep(Duration::from_secs(60));
    let now = stage.get("pod", &pod).map(|it| it["metadata"]["uid"].clone());
    stage.site().harm(&["node", &number, "heal"])?;
    ensure!(now? == before, "another broker used a disk that was in use");
    let took = until_whole(stage, 3)?;
    stage.figure("whole_s", took.as_secs_f64());
    witness.end_within(stage, AFTER_A_SILENCE)
}

fn without_api_server(stage: &mut Stage<'_>) -> Result<()> {
    witness::prepare(stage, 3)?;
    let before = stage.pod_uids("demo")?;
    let operator = || stage.process(OPERATOR, &stage.holder()?);
    let (first, witness) = (operator()?, Witness::begin(stage)?);
    stage.site().harm(&["control-plane", "cut"])?;
    std::thread::sleep(Duration::from_secs(300));
    stage.site().harm(&["control-plane", "boot"])?;
    stage.site().harm(&["control-plane", "compact"])?;
    until("the API server answers", READY, || Ok(stage.pod_uids("demo").ok()))?;
    stage.apply(&topic("later", "partitions: 3, replicas: 3"))?;
    stage.until_ready("topic.klamm.io", "later", "True", READY)?;
    until_whole(stage, 3)?;
    let after = stage.pod_uids("demo")?;
    ensure!(before == after, "pods were made anew: {before:?}, {after:?}");
    ensure!(operator()? == first, "the operator was started again");
    // Else it has not been through what was to be tried.
    let log = stage.site().kubectl(&["-n", OPERATOR, "logs", &stage.holder()?])?;
    ensure!(log.contains("too old resource version"), "no watch was answered with 410 Gone");
    witness.end_within(stage, Duration::from_secs(2))
}

fn zone(stage: &mut Stage<'_>) -> Result<()> {
    let racked = cluster("demo", 3).replace("spec: {", "spec: {rack: {}, ");
    let wide = "partitions: 12, replicas: 3, config: {min.insync.replicas: \"2\"}";
    stage.apply(&(racked + &topic(witness::TOPIC, wide)))?;
    stage.until_ready(KIND, "demo", "True", READY)?;
    stage.until_ready("topic.klamm.io", witness::TOPIC, "True", SOON)?;
    let mut racks: Vec<String> = brokers(stage)?.iter().map(|it| it["rack"].to_string()).collect();
    racks.sort();
    racks.dedup();
    ensure!(racks.len() == 3, "brokers stand in {racks:?}");
    let witness = Witness::begin(stage)?;
    let (_, number) = victim(stage)?;
    stage.site().harm(&["node", &number, "cut"])?;
    std::thread::sleep(Duration::from_secs(20));
    stage.site().harm(&["node", &number, "boot"])?;
    let took = until_whole(stage, 3)?;
    stage.figure("whole_s", took.as_secs_f64());
    witness.end_within(stage, AFTER_A_SILENCE)
}
