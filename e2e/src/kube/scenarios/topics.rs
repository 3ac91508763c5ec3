//! Topic scenarios: creation, added partitions, rejected changes, drift correction, adoption,
//! conflicts and deletion policies.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};

use super::super::context::wait_until;
use super::super::{Scenario, TestContext};
use super::{cluster, klamm, topic};

pub(super) const ALL: &[Scenario] = &[
    Scenario {
        number: 5,
        name: "a topic is created and gains partitions, and a decrease is rejected",
        time_limit: Duration::from_secs(60),
        is_smoke: true,
        needs_testbed: false,
        run: add_partitions,
    },
    Scenario {
        number: 6,
        name: "an externally changed setting is corrected and reported",
        time_limit: Duration::from_secs(60),
        is_smoke: false,
        needs_testbed: false,
        run: correct_drift,
    },
    Scenario {
        number: 8,
        name: "an existing topic is adopted, and one with more partitions is left unchanged",
        time_limit: Duration::from_secs(60),
        is_smoke: false,
        needs_testbed: false,
        run: adopt,
    },
    Scenario {
        number: 9,
        name: "of two resources that want one topic the older has it, and deleting either keeps the topic",
        time_limit: Duration::from_secs(60),
        is_smoke: false,
        needs_testbed: false,
        run: conflict,
    },
    Scenario {
        number: 10,
        name: "deletion follows the Topic's policy, and never waits for a deleted Cluster",
        time_limit: Duration::from_secs(120),
        is_smoke: true,
        needs_testbed: false,
        run: deletion_policy,
    },
];

const KIND: &str = "topic.klamm.io";
const SHORT_TIMEOUT: Duration = Duration::from_secs(10);
/// The timeout for correcting an external change.
const DRIFT_TIMEOUT: Duration = Duration::from_secs(5);

fn set_up(ctx: &TestContext<'_>, extra_yaml: &str) -> Result<()> {
    ctx.apply(&(cluster("demo", 1) + extra_yaml))?;
    ctx.wait_for_ready("cluster.klamm.io", "demo", "True", Duration::from_secs(30))?;
    Ok(())
}

/// Returns the JSON of `klamm topic describe`, or `None` if the topic does not exist.
fn describe(ctx: &TestContext<'_>, name: &str) -> Result<Option<serde_json::Value>> {
    let bootstrap = ctx.bootstrap("demo")?;
    let output =
        ctx.klamm()?.args(["topic", "describe", name, "-b", &bootstrap, "-o", "json"]).output()?;
    if !output.status.success() {
        let error = String::from_utf8_lossy(&output.stderr);
        ensure!(error.contains("does not exist"), "topic describe {name}: {error}");
        return Ok(None);
    }
    Ok(Some(serde_json::from_slice(&output.stdout).context("topic describe")?))
}

fn add_partitions(ctx: &mut TestContext<'_>) -> Result<()> {
    set_up(ctx, "")?;
    ctx.apply(&topic("orders", "partitions: 3"))?;
    let elapsed = ctx.wait_for_ready(KIND, "orders", "True", SHORT_TIMEOUT)?;
    ctx.record("created_s", elapsed.as_secs_f64());
    ctx.apply(&topic("orders", "partitions: 12"))?;
    wait_until("the topic has more partitions", SHORT_TIMEOUT, || {
        let object = ctx.get(KIND, "orders")?;
        Ok((object["status"]["partitions"] == 12).then_some(()))
    })?;
    let error = ctx.apply_expecting_error(&topic("orders", "partitions: 3"))?;
    ensure!(error.contains("cannot shrink"), "{error}");
    // The brokers remember that the resource created the topic.
    let remove = r#"[{"op": "remove", "path": "/status"}]"#;
    ctx.kubectl(&["patch", KIND, "orders", "--subresource=status", "--type=json", "-p", remove])?;
    ctx.wait_for_ready(KIND, "orders", "True InSync", SHORT_TIMEOUT)?;
    let status = &ctx.get(KIND, "orders")?["status"];
    ensure!(status["createdBy"] == "Resource", "{status}");
    Ok(())
}

fn correct_drift(ctx: &mut TestContext<'_>) -> Result<()> {
    set_up(
        ctx,
        &topic(
            "orders",
            "partitions: 3, config: {segment.bytes: \"1048576\"}, unmanagedConfig: [retention.ms]",
        ),
    )?;
    ctx.wait_for_ready(KIND, "orders", "True", SHORT_TIMEOUT)?;
    klamm(
        ctx,
        &[
            "topic",
            "alter",
            "orders",
            "--config",
            "segment.bytes=2097152",
            "--config",
            "retention.ms=1000000",
        ],
    )?;
    let started_at = Instant::now();
    wait_until("the drift is corrected", DRIFT_TIMEOUT, || {
        let object = ctx.get(KIND, "orders")?;
        Ok((object["status"]["drift"]["count"] == 1).then_some(()))
    })?;
    ctx.record("put_right_s", started_at.elapsed().as_secs_f64());
    let events = ctx.events("orders")?;
    ensure!(events.iter().any(|it| it.starts_with("DriftCorrected")), "{events:?}");
    let object = describe(ctx, "orders")?.context("the topic does not exist")?.to_string();
    ensure!(object.contains("1048576") && object.contains("1000000"), "{object}");
    Ok(())
}

fn adopt(ctx: &mut TestContext<'_>) -> Result<()> {
    set_up(ctx, "")?;
    klamm(ctx, &["topic", "create", "orders", "--partitions", "6"])?;
    klamm(ctx, &["topic", "create", "wide", "--partitions", "6"])?;
    let topics = topic("orders", "partitions: 6") + &topic("wide", "partitions: 3");
    ctx.apply(&topics)?;
    ctx.wait_for_ready(KIND, "orders", "True Adopted", SHORT_TIMEOUT)?;
    ctx.wait_for_ready(KIND, "wide", "False PartitionsLower", SHORT_TIMEOUT)?;
    Ok(())
}

fn conflict(ctx: &mut TestContext<'_>) -> Result<()> {
    set_up(ctx, &topic("first", "topicName: orders, partitions: 3"))?;
    ctx.wait_for_ready(KIND, "first", "True", SHORT_TIMEOUT)?;
    ctx.apply(&topic("second", "topicName: orders, partitions: 3"))?;
    ctx.wait_for_ready(KIND, "second", "False Conflict", SHORT_TIMEOUT)?;
    ctx.kubectl(&["delete", KIND, "second", "--timeout=10s"])?;
    ensure!(
        describe(ctx, "orders")?.is_some(),
        "deleting the conflicting resource deleted the topic"
    );
    let id = ctx.get(KIND, "first")?["status"]["topicId"].take();
    ctx.apply(&topic("renamed", "topicName: orders, partitions: 3"))?;
    ctx.kubectl(&["delete", KIND, "first", "--timeout=10s"])?;
    ctx.wait_for_ready(KIND, "renamed", "True Adopted", SHORT_TIMEOUT)?;
    ensure!(ctx.get(KIND, "renamed")?["status"]["topicId"] == id, "the topic was replaced");
    Ok(())
}

fn deletion_policy(ctx: &mut TestContext<'_>) -> Result<()> {
    let policies =
        topic("goes", "partitions: 1") + &topic("stays", "partitions: 1, deletionPolicy: Retain");
    set_up(ctx, &policies)?;
    for name in ["goes", "stays"] {
        ctx.wait_for_ready(KIND, name, "True", SHORT_TIMEOUT)?;
        ctx.kubectl(&["delete", KIND, name, "--timeout=10s"])?;
    }
    if describe(ctx, "goes")?.is_some() || describe(ctx, "stays")?.is_none() {
        bail!("the policy was not followed");
    }
    let topics = topic("late", "partitions: 1") + &topic("waits", "partitions: 1");
    ctx.apply(&topics)?;
    ctx.wait_for_ready(KIND, "late", "True", SHORT_TIMEOUT)?;
    ctx.wait_for_ready(KIND, "waits", "True", SHORT_TIMEOUT)?;
    if ctx.env().is_testbed() {
        check_deletion_waits(ctx)?;
    }
    ctx.kubectl(&["delete", "cluster.klamm.io", "demo", "--timeout=30s"])?;
    let started_at = Instant::now();
    ctx.kubectl(&["delete", KIND, "late", "--timeout=10s"])?;
    ctx.record("released_s", started_at.elapsed().as_secs_f64());
    Ok(())
}

/// Checks that a Topic with the delete policy keeps its finalizer while the brokers do not respond.
fn check_deletion_waits(ctx: &TestContext<'_>) -> Result<()> {
    ctx.signal("demo-0", "STOP")?;
    let result = (|| {
        ctx.kubectl(&["delete", KIND, "waits", "--wait=false"])?;
        std::thread::sleep(SHORT_TIMEOUT);
        let object = ctx
            .get(KIND, "waits")
            .context("the finalizer was removed before the topic was deleted")?;
        ensure!(
            object["metadata"]["deletionTimestamp"].is_string(),
            "the Topic is not being deleted"
        );
        Ok(())
    })();
    ctx.signal("demo-0", "CONT")?;
    result?;
    ctx.kubectl(&["wait", "--for=delete", &format!("{KIND}/waits"), "--timeout=45s"])?;
    ensure!(
        describe(ctx, "waits")?.is_none(),
        "the finalizer was removed before the topic was deleted"
    );
    Ok(())
}
