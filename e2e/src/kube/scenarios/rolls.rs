//! Rolling restarts after spec changes, under a continuous workload.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};

use super::super::context::wait_until;
use super::super::workload::{self, Workload};
use super::super::{Scenario, TestContext};
use super::{active_controller, topic};

pub(super) const ALL: &[Scenario] = &[
    Scenario {
        number: 16,
        name: "a changed setting restarts three brokers in turn without disrupting clients",
        time_limit: Duration::from_secs(900),
        is_smoke: false,
        needs_testbed: true,
        run: repeated_rolls,
    },
    Scenario {
        number: 19,
        name: "an invalid setting restarts no broker, a missing image only one, and correcting the spec recovers",
        time_limit: Duration::from_secs(300),
        is_smoke: false,
        needs_testbed: true,
        run: invalid_specs,
    },
    Scenario {
        number: 20,
        name: "topics without a spare replica do not block a roll, and a warning names their partitions",
        time_limit: Duration::from_secs(180),
        is_smoke: false,
        needs_testbed: true,
        run: single_replica,
    },
];

const READY_TIMEOUT: Duration = Duration::from_secs(60);
/// The timeout for restarting three brokers.
pub(super) const ROLL_TIMEOUT: Duration = Duration::from_secs(180);
/// The longest allowed gap in acknowledgements.
pub(super) const PAUSE_MAX: Duration = Duration::from_secs(2);
/// The longest allowed gap while a broker or the operator is paused or killed, which includes
/// failure detection.
pub(super) const UNRESPONSIVE_PAUSE_MAX: Duration = Duration::from_secs(10);
/// The number of consecutive rolls.
pub(super) const ROLLS: usize = 10;
const SHORT_TIMEOUT: Duration = Duration::from_secs(20);

/// Changes a setting that brokers read only at startup.
pub(super) fn change_static_config(ctx: &TestContext<'_>, value: usize) -> Result<()> {
    let patch = format!(
        "{{\"spec\":{{\"config\":{{\"metadata.log.max.record.bytes.between.snapshots\":\"{value}\"}}}}}}"
    );
    ctx.kubectl(&["patch", "cluster.klamm.io", "demo", "--type=merge", "-p", &patch]).map(drop)
}

/// Waits until every pod is replaced and reconciliation is done. Fails if fewer than two pods are
/// ready at any poll.
pub(super) fn wait_until_rolled(
    ctx: &TestContext<'_>,
    before: &[(String, String)],
) -> Result<Duration> {
    let started_at = Instant::now();
    wait_until("all brokers are restarted", ROLL_TIMEOUT, || {
        let current = ctx.pod_uids("demo")?;
        let ready = ready_pods(ctx)?;
        ensure!(ready.len() >= 2, "only {ready:?} are ready");
        let is_new =
            current.iter().all(|pod| !before.contains(pod)) && current.len() == before.len();
        let pending = ctx.condition("cluster.klamm.io", "demo", "RestartPending")?;
        let reconciling = ctx.condition("cluster.klamm.io", "demo", "Reconciling")?;
        let is_done =
            is_new && ready.len() == current.len() && pending.is_empty() && reconciling.is_empty();
        Ok(is_done.then_some(()))
    })
    .with_context(|| {
        format!("{:?}", ctx.condition("cluster.klamm.io", "demo", "RestartPending"))
    })?;
    Ok(started_at.elapsed())
}

/// Returns the names of the ready broker pods.
pub(super) fn ready_pods(ctx: &TestContext<'_>) -> Result<BTreeSet<String>> {
    let all = ctx.pods("demo")?;
    let ready = all.iter().filter(|pod| is_ready(pod));
    Ok(ready.filter_map(|pod| Some(pod["metadata"]["name"].as_str()?.to_owned())).collect())
}

pub(super) fn is_ready(pod: &serde_json::Value) -> bool {
    let mut conditions = pod["status"]["conditions"].as_array().into_iter().flatten();
    conditions.any(|it| it["type"] == "Ready" && it["status"] == "True")
}

fn repeated_rolls(ctx: &mut TestContext<'_>) -> Result<()> {
    workload::prepare(ctx, 3)?;
    let workload = Workload::start(ctx)?;
    let mut slowest = Duration::ZERO;
    for roll in 0..ROLLS {
        let (before, active) = (ctx.pod_uids("demo")?, active_controller(ctx)?);
        change_static_config(ctx, 4_000_000 + roll)?;
        let elapsed = wait_until_rolled(ctx, &before).with_context(|| format!("roll {roll}"))?;
        let by_age = ["get", "pods", "--sort-by=.metadata.creationTimestamp", "-o", "name"];
        let pods = ctx.kubectl(&by_age)?;
        ensure!(
            pods.trim().ends_with(&active),
            "the active controller {active} was not restarted last: {pods}"
        );
        slowest = slowest.max(elapsed);
    }
    ctx.record("slowest_roll_s", slowest.as_secs_f64());
    workload.finish_within(ctx, PAUSE_MAX)
}

fn invalid_specs(ctx: &mut TestContext<'_>) -> Result<()> {
    workload::prepare(ctx, 3)?;
    let workload = Workload::start(ctx)?;
    let before = ctx.pod_uids("demo")?;
    let patch = |spec: &str| {
        let patch = format!("{{\"spec\":{spec}}}");
        ctx.kubectl(&["patch", "cluster.klamm.io", "demo", "--type=merge", "-p", &patch])
    };
    patch("{\"config\":{\"metadata.log.max.record.bytes.between.snapshots\":\"many\"}}")?;
    ctx.wait_for_ready("cluster.klamm.io", "demo", "False InvalidConfig", SHORT_TIMEOUT)?;
    std::thread::sleep(Duration::from_secs(8));
    ensure!(ctx.pod_uids("demo")? == before, "a broker was restarted");
    patch("{\"config\":{\"metadata.log.max.record.bytes.between.snapshots\":null}}")?;
    ctx.wait_for_ready("cluster.klamm.io", "demo", "True", SHORT_TIMEOUT)?;
    ensure!(ctx.pod_uids("demo")? == before, "a broker was restarted");
    patch("{\"image\":\"klamm:none\"}")?;
    ctx.wait_for_ready("cluster.klamm.io", "demo", "False BrokerDown", READY_TIMEOUT)?;
    std::thread::sleep(Duration::from_secs(15));
    let current = ctx.pod_uids("demo")?;
    let unchanged = before.iter().filter(|pod| current.contains(pod)).count();
    ensure!(unchanged == 2, "{unchanged} of three pods are unchanged: {before:?}, {current:?}");
    patch("{\"image\":null}")?;
    wait_until_recovered(ctx)?;
    let before = ctx.pod_uids("demo")?;
    patch("{\"template\":{\"resources\":{\"requests\":{\"cpu\":\"1000\"}}}}")?;
    ctx.wait_for_ready("cluster.klamm.io", "demo", "False Creating", READY_TIMEOUT)?;
    std::thread::sleep(Duration::from_secs(10));
    let current = ctx.pod_uids("demo")?;
    let unchanged = before.iter().filter(|pod| current.contains(pod)).count();
    ensure!(unchanged == 2, "{unchanged} of three pods are unchanged: {before:?}, {current:?}");
    patch("{\"template\":null}")?;
    wait_until_recovered(ctx)?;
    workload.finish_within(ctx, UNRESPONSIVE_PAUSE_MAX)
}

fn wait_until_recovered(ctx: &TestContext<'_>) -> Result<()> {
    ctx.wait_for_ready("cluster.klamm.io", "demo", "True", READY_TIMEOUT)?;
    wait_until("no restart is pending", ROLL_TIMEOUT, || {
        let pending = ctx.condition("cluster.klamm.io", "demo", "RestartPending")?;
        Ok((pending.is_empty() && ready_pods(ctx)?.len() == 3).then_some(()))
    })
}

fn single_replica(ctx: &mut TestContext<'_>) -> Result<()> {
    workload::prepare(ctx, 3)?;
    let no_spare_spec = "partitions: 6, replicas: 2, config: {min.insync.replicas: \"2\"}";
    for (name, spec) in [("alone", "partitions: 6, replicas: 1"), ("tight", no_spare_spec)] {
        ctx.apply(&topic(name, spec))?;
        ctx.wait_for_ready("topic.klamm.io", name, "True", SHORT_TIMEOUT)?;
    }
    let workload = Workload::start(ctx)?;
    let before = ctx.pod_uids("demo")?;
    change_static_config(ctx, 4_000_000)?;
    let elapsed = wait_until_rolled(ctx, &before)?;
    ctx.record("roll_s", elapsed.as_secs_f64());
    let events = ctx.events("demo")?;
    let warning = events.iter().find(|it| it.starts_with("AcceptedRisk: "));
    let warning = warning.with_context(|| format!("no warning Event: {events:#?}"))?;
    let mentions = |topic: &str| warning.contains(&format!(" {topic}-"));
    ensure!(mentions("alone") && mentions("tight") && !mentions(workload::TOPIC), "{warning}");
    workload.finish_within(ctx, PAUSE_MAX)
}
