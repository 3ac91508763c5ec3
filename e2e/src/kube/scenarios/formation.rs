//! Checks that lost volumes and reapplied Clusters never form a second, empty cluster.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};

use super::super::context::wait_until;
use super::super::{Scenario, TestContext};
use super::{cluster, klamm, topic};

pub(super) const ALL: &[Scenario] = &[
    Scenario {
        number: 51,
        name: "a cluster forms once: it survives one lost volume, reports the loss of more, and keeps its identity when reapplied",
        time_limit: Duration::from_secs(400),
        is_smoke: false,
        needs_testbed: false,
        run: forms_once,
    },
    Scenario {
        number: 87,
        name: "the kubectl plugin recovers a quorum from its one surviving voter",
        time_limit: Duration::from_secs(500),
        is_smoke: false,
        needs_testbed: true,
        run: recover_quorum,
    },
];

const KIND: &str = "cluster.klamm.io";
const READY_TIMEOUT: Duration = Duration::from_secs(60);
/// The timeout for the brokers of a deleted Cluster to exit. Their DNS names are removed first, so
/// they cannot ask each other for permission, and wait as long as they would for a broker that is
/// down.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(70);
/// The timeout for a new volume to be provisioned and its broker to be in sync.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(120);
/// How long to verify that no new cluster forms.
const OBSERVATION_TIME: Duration = Duration::from_secs(20);
const RECORD: &str = "written before\n";

fn forms_once(ctx: &mut TestContext<'_>) -> Result<()> {
    ctx.apply(&(cluster("demo", 3) + &topic("orders", "partitions: 3, replicas: 3")))?;
    ctx.wait_for_ready(KIND, "demo", "True", READY_TIMEOUT)?;
    ctx.wait_for_ready("topic.klamm.io", "orders", "True", READY_TIMEOUT)?;
    let file = tempfile::NamedTempFile::new()?;
    std::fs::write(file.path(), RECORD)?;
    klamm(ctx, &["produce", "orders", "--file", &file.path().display().to_string()])?;
    let original_id = cluster_id(ctx)?;

    delete_and_reapply(ctx).context("deleted and applied again")?;
    check_same_cluster(ctx, &original_id).context("deleted and applied again")?;

    let started_at = Instant::now();
    wipe(ctx, &[2])?;
    wait_until("the broker with the new volume is in sync", RECOVERY_TIMEOUT, || {
        Ok(check_in_sync(ctx, 3).ok())
    })?;
    ctx.record("one_volume_healed_s", started_at.elapsed().as_secs_f64());
    ctx.wait_for_ready(KIND, "demo", "True", READY_TIMEOUT)?;
    check_same_cluster(ctx, &original_id).context("one volume lost")?;

    for (ordinals, count) in [(&[1, 2][..], "two"), (&[0], "three")] {
        wipe(ctx, ordinals)?;
        ctx.wait_for_ready(KIND, "demo", "False QuorumLost", RECOVERY_TIMEOUT)
            .with_context(|| format!("{count} volumes lost"))?;
        check_quorum_stays_lost(ctx, &original_id)
            .with_context(|| format!("{count} volumes lost"))?;
    }
    Ok(())
}

fn recover_quorum(ctx: &mut TestContext<'_>) -> Result<()> {
    ctx.apply(
        &(super::cluster_with(3, "template: {terminationGracePeriodSeconds: 30}")
            + &topic("orders", "partitions: 3, replicas: 3")),
    )?;
    ctx.wait_for_ready(KIND, "demo", "True", READY_TIMEOUT)?;
    ctx.wait_for_ready("topic.klamm.io", "orders", "True", READY_TIMEOUT)?;
    let (session, original_id) = (super::runbooks::KubectlSession::new(ctx)?, cluster_id(ctx)?);
    session.run(&format!("printf '{RECORD}' | kubectl klamm produce orders"))?;
    let recover = |flags: &str| {
        session.run(&format!("kubectl klamm -n {} recover 0 --within 2m {flags}", ctx.namespace()))
    };
    ensure!(
        recover("--accept-data-loss").is_err_and(|it| it.to_string().contains("not QuorumLost"))
    );
    wipe(ctx, &[1, 2])?;
    ctx.wait_for_ready(KIND, "demo", "False QuorumLost", RECOVERY_TIMEOUT)?;
    let output = recover("").err().context("an inspection exits with 1")?.to_string();
    ensure!(output.contains("in term") && output.contains("nothing was changed"), "{output}");
    ctx.wait_for_ready(KIND, "demo", "False QuorumLost", RECOVERY_TIMEOUT)?;
    recover("--accept-data-loss --wait")?;
    check_same_cluster(ctx, &original_id)
}

fn cluster_id(ctx: &TestContext<'_>) -> Result<String> {
    let object = ctx.get(KIND, "demo")?;
    let id = object["status"]["clusterId"].as_str().context("the Cluster has no ID")?;
    Ok(id.to_owned())
}

/// Deletes the Cluster, which keeps its volumes, and applies it again.
fn delete_and_reapply(ctx: &mut TestContext<'_>) -> Result<()> {
    let started_at = Instant::now();
    ctx.kubectl(&["delete", KIND, "demo", "--timeout=60s"])?;
    wait_until("the Cluster's pods are gone", SHUTDOWN_TIMEOUT, || {
        Ok(ctx.pod_uids("demo")?.is_empty().then_some(()))
    })?;
    ctx.record("deleted_s", started_at.elapsed().as_secs_f64());
    ctx.apply(&cluster("demo", 3))?;
    ctx.wait_for_ready(KIND, "demo", "True", READY_TIMEOUT).map(drop)
}

/// Checks that the cluster has its original ID and data.
fn check_same_cluster(ctx: &TestContext<'_>, original_id: &str) -> Result<()> {
    let current_id = cluster_id(ctx)?;
    ensure!(current_id == original_id, "the cluster ID changed from {original_id} to {current_id}");
    let read = klamm(ctx, &["consume", "orders", "--exit-at-end"])?;
    ensure!(read == RECORD, "{read:?}");
    Ok(())
}

/// Checks that every partition of the topic has `count` in-sync replicas.
fn check_in_sync(ctx: &TestContext<'_>, count: usize) -> Result<()> {
    let output = klamm(ctx, &["topic", "describe", "orders", "-o", "json"])?;
    let topic: serde_json::Value = serde_json::from_str(&output)?;
    let partitions = topic["partitions"].as_array().context("the topic has no partitions")?;
    let all_in_sync = partitions.iter().all(|it| it["isr"].as_array().map(Vec::len) == Some(count));
    ensure!(all_in_sync && !partitions.is_empty(), "{output}");
    Ok(())
}

/// Deletes the volumes and pods of these brokers at once, and waits for new, empty volumes.
fn wipe(ctx: &TestContext<'_>, ordinals: &[u8]) -> Result<()> {
    let uid = |ordinal: &u8| {
        let claim = ctx.get("pvc", &format!("data-demo-{ordinal}"))?;
        Ok::<_, anyhow::Error>(claim["metadata"]["uid"].clone())
    };
    let before = ordinals.iter().map(uid).collect::<Result<Vec<_>>>()?;
    let claims: Vec<String> = ordinals.iter().map(|it| format!("pvc/data-demo-{it}")).collect();
    let claims: Vec<&str> = claims.iter().map(String::as_str).collect();
    ctx.kubectl(&[&["delete", "--wait=false"], &claims[..]].concat())?;
    wait_until("the volumes are replaced", RECOVERY_TIMEOUT, || {
        let old = ordinals.iter().zip(&before);
        let old = old.filter(|(ordinal, before)| uid(ordinal).ok().is_none_or(|it| it == **before));
        let pods: Vec<String> = old.map(|(ordinal, _)| format!("pod/demo-{ordinal}")).collect();
        if pods.is_empty() {
            return Ok(Some(()));
        }
        // A pod created before the old claim was deleted would wait for that claim forever.
        let pods: Vec<&str> = pods.iter().map(String::as_str).collect();
        let _ = ctx.kubectl(&[&["delete", "--force", "--grace-period=0"], &pods[..]].concat());
        std::thread::sleep(Duration::from_secs(1));
        Ok(None)
    })
}

/// Checks that the Cluster keeps reporting a lost quorum and accepts no changes.
fn check_quorum_stays_lost(ctx: &TestContext<'_>, original_id: &str) -> Result<()> {
    std::thread::sleep(OBSERVATION_TIME);
    let (ready, stalled) =
        (ctx.condition(KIND, "demo", "Ready")?, ctx.condition(KIND, "demo", "Stalled")?);
    ensure!(ready == "False QuorumLost" && stalled == "True QuorumLost", "{ready}, {stalled}");
    let current_id = cluster_id(ctx)?;
    ensure!(current_id == original_id, "the cluster ID changed from {original_id} to {current_id}");
    let created = klamm(ctx, &["topic", "create", "another", "--timeout", "5s"]);
    ensure!(created.is_err(), "a topic was created without the quorum");
    Ok(())
}
