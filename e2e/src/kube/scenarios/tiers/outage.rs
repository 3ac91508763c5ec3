//! The store answers nobody for longer than disks have room.

use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};

use super::super::topic;
use super::{READY, lines, open, produce, tiered, until_alone, until_told};
use crate::kube::Stage;
use crate::kube::stage::until;
use crate::kube::store::Store;
use crate::kube::witness::{self, TOPIC, Witness};
use crate::s3::{Fault, OWNER};

const LAG: Duration = Duration::from_secs(20);
const OUTAGE: Duration = Duration::from_secs(600);
/// How long it may take until records are taken again, and what has waited is in the bucket.
const RETURN: Duration = Duration::from_secs(180);
/// What fills the disks besides what the witness sends.
const BALLAST: &str = "ballast";

pub(super) fn run(stage: &mut Stage<'_>) -> Result<()> {
    let store = open(stage)?;
    Store::give_keys(stage, OWNER)?;
    let small = tiered("demo", 3, &store.declared(), LAG).replace("size: 1Gi", "size: 256Mi");
    witness::prepare_with(stage, &small)?;
    stage.apply(&topic(BALLAST, "partitions: 12, replicas: 3"))?;
    stage.until_ready("topic.klamm.io", BALLAST, "True", READY)?;
    let before = stage.pod_uids("demo")?;
    let ballast = lines(8192, 1024)?;
    let witness = Witness::begin(stage)?;
    until_alone(stage, TOPIC, 0)?;

    store.proxy.inject(|_| Some(Fault::Status(503)));
    let begun = Instant::now();
    until_told(stage, "demo", &["False BucketFails"])?;
    while fill(stage)? < 0.9 {
        produce(stage, BALLAST, &ballast)?;
    }
    stage.figure("almost_full_s", begun.elapsed().as_secs_f64());
    let refused = loop {
        if let Err(error) = produce(stage, BALLAST, &ballast) {
            break format!("{error:#}");
        }
    };
    let says_why = refused.contains("storage limit") && refused.contains("uploaded to the bucket");
    ensure!(says_why, "{refused}");
    sleep(OUTAGE.saturating_sub(begun.elapsed()));
    let lag = metric(stage, "klamm_bucket_lag_seconds")?;
    ensure!(lag > OUTAGE.as_secs_f64() / 2.0, "the bucket is said to lack {lag} s");

    store.proxy.heal();
    let healed = Instant::now();
    until("records are taken again", RETURN, || Ok(produce(stage, BALLAST, &ballast).ok()))?;
    stage.figure("taken_again_s", healed.elapsed().as_secs_f64());
    until("disks have room again", RETURN, || Ok((fill(stage)? < 0.5).then_some(())))?;
    stage.figure("caught_up_s", healed.elapsed().as_secs_f64());
    until_told(stage, "demo", &["True BucketAnswers"])?;
    ensure!(stage.pod_uids("demo")? == before, "a broker was restarted");
    let testimony = witness.end()?;
    stage.figure("acked", testimony.verdict.acked as f64);
    stage.figure("longest_pause_s", testimony.longest_pause.as_secs_f64());
    Ok(())
}

/// The share of what the first broker may store that it does. Each has the same.
fn fill(stage: &Stage<'_>) -> Result<f64> {
    Ok(metric(stage, "klamm_log_bytes")? / metric(stage, "klamm_log_limit_bytes")?)
}

/// What the first broker tells of itself.
fn metric(stage: &Stage<'_>, name: &str) -> Result<f64> {
    stage.metric(stage.namespace(), "demo-0", name)
}
