//! Brokers are restarted because something was changed, while clients never pause.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};

use super::super::stage::until;
use super::super::witness::{self, Witness};
use super::super::{Scenario, Stage};
use super::{active_controller, topic};

pub(super) const ALL: &[Scenario] = &[
    Scenario {
        number: 16,
        name: "a changed setting restarts three brokers one after the other, and no client notices",
        limit: Duration::from_secs(900),
        is_smoke: false,
        needs_testbed: true,
        run: ten_times,
    },
    Scenario {
        number: 19,
        name: "a setting that is refused restarts nobody, an image that does not exist one, and mending the spec heals",
        limit: Duration::from_secs(300),
        is_smoke: false,
        needs_testbed: true,
        run: mistakes,
    },
    Scenario {
        number: 20,
        name: "topics with no replica to spare hold no roll up, and a warning names their partitions",
        limit: Duration::from_secs(180),
        is_smoke: false,
        needs_testbed: true,
        run: single_replica,
    },
];

const READY: Duration = Duration::from_secs(60);
/// How long three brokers may take to be restarted.
pub(super) const ROLL: Duration = Duration::from_secs(180);
/// How long a client may wait for an acknowledgement.
pub(super) const PAUSE_MAX: Duration = Duration::from_secs(2);
/// The same while a process is paused or killed, or the operator is: what a silence costs.
pub(super) const AFTER_A_SILENCE: Duration = Duration::from_secs(10);
/// How often all brokers are restarted in a row.
pub(super) const ROLLS: usize = 10;
const SOON: Duration = Duration::from_secs(20);

/// Declares a setting that brokers read at their start only.
pub(super) fn change(stage: &Stage<'_>, value: usize) -> Result<()> {
    let patch = format!(
        "{{\"spec\":{{\"config\":{{\"metadata.log.max.record.bytes.between.snapshots\":\"{value}\"}}}}}}"
    );
    stage.kubectl(&["patch", "cluster.klamm.io", "demo", "--type=merge", "-p", &patch]).map(drop)
}

/// Waits until each pod is another one than before and all is at rest; at no look two are away.
pub(super) fn until_rolled(stage: &Stage<'_>, before: &[(String, String)]) -> Result<Duration> {
    let begun = Instant::now();
    until("all brokers are restarted", ROLL, || {
        let now = stage.pod_uids("demo")?;
        let ready = ready_pods(stage)?;
        ensure!(ready.len() >= 2, "only {ready:?} are ready");
        let is_new = now.iter().all(|pod| !before.contains(pod)) && now.len() == before.len();
        let pending = stage.condition("cluster.klamm.io", "demo", "RestartPending")?;
        let reconciling = stage.condition("cluster.klamm.io", "demo", "Reconciling")?;
        let is_over =
            is_new && ready.len() == now.len() && pending.is_empty() && reconciling.is_empty();
        Ok(is_over.then_some(()))
    })
    .with_context(|| {
        format!("{:?}", stage.condition("cluster.klamm.io", "demo", "RestartPending"))
    })?;
    Ok(begun.elapsed())
}

/// The names of the brokers' pods that are ready and stay.
pub(super) fn ready_pods(stage: &Stage<'_>) -> Result<BTreeSet<String>> {
    let all = stage.pods("demo")?;
    let ready = all.iter().filter(|pod| is_ready(pod));
    Ok(ready.filter_map(|pod| Some(pod["metadata"]["name"].as_str()?.to_owned())).collect())
}

pub(super) fn is_ready(pod: &serde_json::Value) -> bool {
    let mut conditions = pod["status"]["conditions"].as_array().into_iter().flatten();
    conditions.any(|it| it["type"] == "Ready" && it["status"] == "True")
}

fn ten_times(stage: &mut Stage<'_>) -> Result<()> {
    witness::prepare(stage, 3)?;
    let witness = Witness::begin(stage)?;
    let mut slowest = Duration::ZERO;
    for roll in 0..ROLLS {
        let (before, active) = (stage.pod_uids("demo")?, active_controller(stage)?);
        change(stage, 4_000_000 + roll)?;
        let took = until_rolled(stage, &before).with_context(|| format!("roll {roll}"))?;
        let by_age = ["get", "pods", "--sort-by=.metadata.creationTimestamp", "-o", "name"];
        let pods = stage.kubectl(&by_age)?;
        ensure!(pods.trim().ends_with(&active), "{active} was active, and not the last: {pods}");
        slowest = slowest.max(took);
    }
    stage.figure("slowest_roll_s", slowest.as_secs_f64());
    witness.end_within(stage, PAUSE_MAX)
}

fn mistakes(stage: &mut Stage<'_>) -> Result<()> {
    witness::prepare(stage, 3)?;
    let witness = Witness::begin(stage)?;
    let before = stage.pod_uids("demo")?;
    let patch = |spec: &str| {
        let patch = format!("{{\"spec\":{spec}}}");
        stage.kubectl(&["patch", "cluster.klamm.io", "demo", "--type=merge", "-p", &patch])
    };
    patch("{\"config\":{\"metadata.log.max.record.bytes.between.snapshots\":\"many\"}}")?;
    stage.until_ready("cluster.klamm.io", "demo", "False InvalidConfig", SOON)?;
    std::thread::sleep(Duration::from_secs(8));
    ensure!(stage.pod_uids("demo")? == before, "somebody was restarted");
    patch("{\"config\":{\"metadata.log.max.record.bytes.between.snapshots\":null}}")?;
    stage.until_ready("cluster.klamm.io", "demo", "True", SOON)?;
    ensure!(stage.pod_uids("demo")? == before, "somebody was restarted");
    patch("{\"image\":\"klamm:none\"}")?;
    stage.until_ready("cluster.klamm.io", "demo", "False BrokerDown", READY)?;
    std::thread::sleep(Duration::from_secs(15));
    let now = stage.pod_uids("demo")?;
    let left = before.iter().filter(|pod| now.contains(pod)).count();
    ensure!(left == 2, "{left} of three were left alone: {before:?}, {now:?}");
    patch("{\"image\":null}")?;
    until_healed(stage)?;
    let before = stage.pod_uids("demo")?;
    patch("{\"template\":{\"resources\":{\"requests\":{\"cpu\":\"1000\"}}}}")?;
    stage.until_ready("cluster.klamm.io", "demo", "False Creating", READY)?;
    std::thread::sleep(Duration::from_secs(10));
    let now = stage.pod_uids("demo")?;
    let left = before.iter().filter(|pod| now.contains(pod)).count();
    ensure!(left == 2, "{left} of three were left alone: {before:?}, {now:?}");
    patch("{\"template\":null}")?;
    until_healed(stage)?;
    witness.end_within(stage, AFTER_A_SILENCE)
}

fn until_healed(stage: &Stage<'_>) -> Result<()> {
    stage.until_ready("cluster.klamm.io", "demo", "True", READY)?;
    until("nobody is to be restarted", ROLL, || {
        let pending = stage.condition("cluster.klamm.io", "demo", "RestartPending")?;
        Ok((pending.is_empty() && ready_pods(stage)?.len() == 3).then_some(()))
    })
}

fn single_replica(stage: &mut Stage<'_>) -> Result<()> {
    witness::prepare(stage, 3)?;
    let tight = "partitions: 6, replicas: 2, config: {min.insync.replicas: \"2\"}";
    for (name, spec) in [("alone", "partitions: 6, replicas: 1"), ("tight", tight)] {
        stage.apply(&topic(name, spec))?;
        stage.until_ready("topic.klamm.io", name, "True", SOON)?;
    }
    let witness = Witness::begin(stage)?;
    let before = stage.pod_uids("demo")?;
    change(stage, 4_000_000)?;
    let took = until_rolled(stage, &before)?;
    stage.figure("roll_s", took.as_secs_f64());
    let told = stage.events("demo")?;
    let warning = told.iter().find(|it| it.starts_with("AcceptedRisk: "));
    let warning = warning.with_context(|| format!("nobody is warned: {told:#?}"))?;
    let names = |topic: &str| warning.contains(&format!(" {topic}-"));
    ensure!(names("alone") && names("tight") && !names(witness::TOPIC), "{warning}");
    witness.end_within(stage, PAUSE_MAX)
}
