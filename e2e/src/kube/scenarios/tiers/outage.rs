//! An object store outage that lasts until the brokers' disks are full.

use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};

use super::super::topic;
use super::{
    READY_TIMEOUT, lines_file, produce, start_store, tiered_cluster, wait_for_bucket_condition,
    wait_for_remote_only,
};
use crate::kube::TestContext;
use crate::kube::context::wait_until;
use crate::kube::store::Store;
use crate::kube::workload::{self, TOPIC, Workload};
use crate::s3::{Fault, OWNER};

const COPY_LAG: Duration = Duration::from_secs(20);
const OUTAGE: Duration = Duration::from_secs(600);
/// The timeout after the outage for writes to resume and the backlog to be uploaded.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(180);
/// The topic that fills the disks, in addition to the workload.
const BALLAST: &str = "ballast";

pub(super) fn run(ctx: &mut TestContext<'_>) -> Result<()> {
    let store = start_store(ctx)?;
    Store::set_credentials(ctx, OWNER)?;
    let cluster_yaml = tiered_cluster("demo", 3, &store.spec_fields(), COPY_LAG)
        .replace("size: 1Gi", "size: 256Mi");
    workload::prepare_with(ctx, &cluster_yaml)?;
    ctx.apply(&topic(BALLAST, "partitions: 12, replicas: 3"))?;
    ctx.wait_for_ready("topic.klamm.io", BALLAST, "True", READY_TIMEOUT)?;
    let before = ctx.pod_uids("demo")?;
    let ballast = lines_file(8192, 1024)?;
    let workload = Workload::start(ctx)?;
    wait_for_remote_only(ctx, TOPIC, 0)?;

    store.proxy.inject(|_| Some(Fault::Status(503)));
    let started_at = Instant::now();
    wait_for_bucket_condition(ctx, "demo", &["False BucketFails"])?;
    while disk_usage(ctx)? < 0.9 {
        produce(ctx, BALLAST, &ballast)?;
    }
    ctx.record("almost_full_s", started_at.elapsed().as_secs_f64());
    let error = loop {
        if let Err(error) = produce(ctx, BALLAST, &ballast) {
            break format!("{error:#}");
        }
    };
    let names_cause = error.contains("storage limit") && error.contains("uploaded to the bucket");
    ensure!(names_cause, "{error}");
    sleep(OUTAGE.saturating_sub(started_at.elapsed()));
    let lag = metric(ctx, "klamm_bucket_lag_seconds")?;
    ensure!(lag > OUTAGE.as_secs_f64() / 2.0, "the reported bucket lag is only {lag} s");

    store.proxy.heal();
    let healed = Instant::now();
    wait_until("records are accepted again", RECOVERY_TIMEOUT, || {
        Ok(produce(ctx, BALLAST, &ballast).ok())
    })?;
    ctx.record("taken_again_s", healed.elapsed().as_secs_f64());
    wait_until("the disks have free space again", RECOVERY_TIMEOUT, || {
        Ok((disk_usage(ctx)? < 0.5).then_some(()))
    })?;
    ctx.record("caught_up_s", healed.elapsed().as_secs_f64());
    wait_for_bucket_condition(ctx, "demo", &["True BucketAnswers"])?;
    ensure!(ctx.pod_uids("demo")? == before, "a broker was restarted");
    let result = workload.finish()?;
    ctx.record("acked", result.report.acked as f64);
    ctx.record("longest_pause_s", result.longest_pause.as_secs_f64());
    Ok(())
}

/// Returns the used fraction of the first broker's storage limit. All brokers store the same data.
fn disk_usage(ctx: &TestContext<'_>) -> Result<f64> {
    Ok(metric(ctx, "klamm_log_bytes")? / metric(ctx, "klamm_log_limit_bytes")?)
}

/// Returns a metric of the first broker.
fn metric(ctx: &TestContext<'_>, name: &str) -> Result<f64> {
    ctx.metric(ctx.namespace(), "demo-0", name)
}
