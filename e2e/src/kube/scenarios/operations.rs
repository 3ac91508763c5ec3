//! Operations on single brokers with `kubectl klamm`, under a continuous workload.

use std::time::Duration;

use anyhow::{Context, Result, ensure};

use super::super::context::wait_until;
use super::super::workload::{self, Workload};
use super::super::{Scenario, TestContext};
use super::resizing::{replica_counts, voters, wait_until_stable};
use super::rolls::{PAUSE_MAX, ready_pods};
use super::runbooks::KubectlSession;
use super::{topic, wait_until_healthy};

pub(super) const ALL: &[Scenario] = &[
    Scenario {
        number: 64,
        name: "a broker's disk is replaced and refilled, unless it has the only replica of a partition",
        time_limit: Duration::from_secs(300),
        is_smoke: false,
        needs_testbed: true,
        run: replace_disk,
    },
    Scenario {
        number: 65,
        name: "the first of four brokers is removed, and then the ordinals are shifted by one",
        time_limit: Duration::from_secs(500),
        is_smoke: false,
        needs_testbed: true,
        run: remove_first_broker,
    },
    Scenario {
        number: 67,
        name: "a fenced broker stays stopped for disk inspection, and blocks other restarts",
        time_limit: Duration::from_secs(300),
        is_smoke: false,
        needs_testbed: true,
        run: fence_broker,
    },
];

const KIND: &str = "cluster.klamm.io";
const SHORT_TIMEOUT: Duration = Duration::from_secs(30);
const LONG_TIMEOUT: Duration = Duration::from_secs(120);

fn replace_disk(ctx: &mut TestContext<'_>) -> Result<()> {
    workload::prepare(ctx, 3)?;
    let session = KubectlSession::new(ctx)?;
    let claim = || ctx.get("pvc", "data-demo-1").map(|it| it["metadata"]["uid"].clone());
    let before = claim()?;
    // Each of these partitions has a single replica.
    ctx.apply(&topic("alone", "partitions: 6, replicas: 1"))?;
    ctx.wait_for_ready("topic.klamm.io", "alone", "True", SHORT_TIMEOUT)?;
    let error =
        session.run("kubectl klamm replace 1").err().context("the replacement was not rejected")?;
    ensure!(format!("{error:#}").contains("no other complete replica"), "{error:#}");
    ensure!(claim()? == before, "the disk was replaced");
    ctx.kubectl(&["delete", "topic.klamm.io", "alone"])?;
    let workload = Workload::start(ctx)?;
    session.run("kubectl klamm replace 1 --wait --within 3m")?;
    ensure!(claim()? != before, "the disk was not replaced");
    let elapsed = wait_until_healthy(ctx, 3)?;
    drop(session);
    ctx.record("whole_s", elapsed.as_secs_f64());
    workload.finish_within(ctx, PAUSE_MAX)
}

fn remove_first_broker(ctx: &mut TestContext<'_>) -> Result<()> {
    ctx.expect_claim_deletions(&["data-demo-0", "data-demo-1"]);
    workload::prepare(ctx, 4)?;
    let workload = Workload::start(ctx)?;
    let session = KubectlSession::new(ctx)?;
    let error =
        session.run("kubectl klamm remove 2").err().context("the removal was not rejected")?;
    ensure!(format!("{error:#}").contains("only 0 and 3 can be removed"), "{error:#}");
    let remaining_pods = ctx.pod_uids("demo")?.split_off(1);
    session.run("kubectl klamm remove 0")?;
    wait_for_brokers(ctx, &[1, 2, 3])?;
    ensure!(ctx.pod_uids("demo")? == remaining_pods, "another broker was restarted");
    let shifted = "{\"spec\":{\"ordinals\":{\"start\":2}}}";
    ctx.kubectl(&["patch", KIND, "demo", "--type=merge", "-p", shifted])?;
    wait_for_brokers(ctx, &[2, 3, 4])?;
    let counts = replica_counts(ctx)?;
    ensure!(
        counts.iter().all(|(_, replicas)| *replicas > 0),
        "the new broker has no replicas: {counts:?}"
    );
    drop(session);
    workload.finish_within(ctx, PAUSE_MAX)
}

/// Waits until exactly these brokers exist, and checks that all are voters.
fn wait_for_brokers(ctx: &TestContext<'_>, ids: &[i64]) -> Result<()> {
    wait_until(&format!("the brokers are {ids:?}"), LONG_TIMEOUT, || {
        let current: Vec<i64> =
            replica_counts(ctx).unwrap_or_default().iter().map(|it| it.0).collect();
        Ok((current == ids).then_some(()))
    })?;
    wait_until_stable(ctx, ids.len())?;
    let voter_ids = voters(ctx)?;
    ensure!(voter_ids == ids, "{voter_ids:?} vote");
    Ok(())
}

fn fence_broker(ctx: &mut TestContext<'_>) -> Result<()> {
    workload::prepare(ctx, 3)?;
    let workload = Workload::start(ctx)?;
    let session = KubectlSession::new(ctx)?;
    session.run("kubectl klamm fence 1 --wait --within 2m")?;
    ctx.wait_for_ready(KIND, "demo", "True Fenced", SHORT_TIMEOUT)?;
    let pod = ctx.get("pod", "demo-1")?;
    ensure!(pod["status"]["phase"] == "Running", "{}", pod["status"]);
    let doctor = "/usr/bin/klamm doctor log /data/klamm/journal-0 --problems";
    session.run(&format!("kubectl exec demo-1 -- {doctor}"))?;
    // With one broker fenced, no other may be restarted.
    let before = ctx.pod_uids("demo")?;
    session.run("kubectl klamm restart 2")?;
    wait_until("the restart is blocked", SHORT_TIMEOUT, || {
        let blocked = ctx.condition(KIND, "demo", "RolloutBlocked")?;
        Ok(blocked.starts_with("True").then_some(()))
    })?;
    std::thread::sleep(Duration::from_secs(10));
    ensure!(ctx.pod_uids("demo")? == before, "a broker was restarted");
    session.run("kubectl klamm unfence --wait --within 2m")?;
    wait_until("the blocked restart is done", LONG_TIMEOUT, || {
        let pending = ctx.condition(KIND, "demo", "RestartPending")?;
        Ok((pending.is_empty() && ready_pods(ctx)?.len() == 3).then_some(()))
    })?;
    wait_until_healthy(ctx, 3)?;
    drop(session);
    workload.finish_within(ctx, PAUSE_MAX)
}
