//! Tiered storage scenarios with failures of the bucket and of the brokers' disks. They use a real
//! S3 server (`kube/store.rs`).

use std::io::Write as _;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result};
use serde_json::Value;
use tempfile::NamedTempFile;

use super::super::context::wait_until;
use super::super::store::Store;
use super::super::{Scenario, TestContext};
use super::{cluster, klamm, klamm_internal};

mod instance_role;
mod misconfiguration;
mod outage;
mod reads;
mod restore;
mod snapshots;
mod web_identity;

pub(super) const ALL: &[Scenario] = &[
    Scenario {
        number: 34,
        name: "remote records stay readable while the credentials are rotated and a disk is lost",
        time_limit: Duration::from_secs(500),
        is_smoke: false,
        needs_testbed: true,
        run: reads::run,
    },
    Scenario {
        number: 35,
        name: "the bucket is down for ten minutes: producers continue until the disks are full, and nothing is lost",
        time_limit: Duration::from_secs(1200),
        is_smoke: false,
        needs_testbed: true,
        run: outage::run,
    },
    Scenario {
        number: 36,
        name: "a cluster that lost all disks is restored from the bucket, and a running one yields the bucket to its successor",
        time_limit: Duration::from_secs(1200),
        is_smoke: false,
        needs_testbed: true,
        run: restore::run,
    },
    Scenario {
        number: 69,
        name: "each bucket problem is reported with its cause and a working remedy, in a condition and the log",
        time_limit: Duration::from_secs(1200),
        is_smoke: false,
        needs_testbed: true,
        run: misconfiguration::run,
    },
    Scenario {
        number: 70,
        name: "brokers without keys use the instance role of their node",
        time_limit: Duration::from_secs(240),
        is_smoke: false,
        needs_testbed: true,
        run: instance_role::run,
    },
    Scenario {
        number: 74,
        name: "brokers without keys exchange their ServiceAccount token for credentials",
        time_limit: Duration::from_secs(240),
        is_smoke: false,
        needs_testbed: true,
        run: web_identity::run,
    },
    Scenario {
        number: 114,
        name: "volume snapshots restore a broker and the whole cluster, and start a clone that leaves the original alone",
        time_limit: Duration::from_secs(1200),
        is_smoke: false,
        needs_testbed: true,
        run: snapshots::run,
    },
];

const KIND: &str = "cluster.klamm.io";
const READY_TIMEOUT: Duration = Duration::from_secs(90);
/// The timeout for a Secret or ConfigMap to reach the pods and be used by the brokers.
const PROPAGATION_TIMEOUT: Duration = Duration::from_secs(120);

/// Starts a store that lives as long as the test context.
pub(super) fn start_store(ctx: &mut TestContext<'_>) -> Result<Arc<Store>> {
    let store = Arc::new(Store::open(ctx.env())?);
    ctx.keep_alive(Arc::clone(&store));
    Ok(store)
}

/// Returns the YAML of a Cluster with this `tieredStorage`. Records older than `lag` are uploaded,
/// and soon deleted locally.
pub(super) fn tiered_cluster(name: &str, brokers: u8, storage: &str, lag: Duration) -> String {
    let spec = format!("spec: {{tieredStorage: {{{storage}}}, ");
    let config = format!(
        "config: {{klamm.remote.copy.max.lag.ms: \"{}\", log.local.retention.bytes: \"1\", \
         log.retention.check.interval.ms: \"5000\", log.segment.delete.delay.ms: \"0\", ",
        lag.as_millis()
    );
    cluster(name, brokers).replace("spec: {", &spec).replace("config: {", &config)
}

/// Creates a file with `count` lines of `bytes` bytes.
pub(super) fn lines_file(count: usize, bytes: usize) -> Result<NamedTempFile> {
    let mut file = NamedTempFile::new()?;
    file.write_all(("x".repeat(bytes - 1) + "\n").repeat(count).as_bytes())?;
    Ok(file)
}

/// Produces the lines of a file to a topic of the Cluster `demo`.
pub(super) fn produce(ctx: &TestContext<'_>, topic: &str, lines: &NamedTempFile) -> Result<()> {
    let path = lines.path().display().to_string();
    klamm(ctx, &["produce", topic, "--file", &path]).map(drop)
}

/// Returns how many records of a topic of the Cluster `demo` are only in the bucket.
fn remote_only_records(ctx: &TestContext<'_>, topic: &str) -> Result<i64> {
    let output = klamm_internal(ctx, &["tier", "status", topic, "-o", "json"])?;
    let status: Value = serde_json::from_str(&output).with_context(|| output.clone())?;
    Ok(status["topics"][topic]["bucket"].as_i64().unwrap_or(0))
}

/// Waits until more than `more_than` records of a topic are only in the bucket, and returns their
/// number.
pub(super) fn wait_for_remote_only(
    ctx: &TestContext<'_>,
    topic: &str,
    more_than: i64,
) -> Result<i64> {
    wait_until("old records are only in the bucket", PROPAGATION_TIMEOUT, || {
        // The queried broker may be down at the moment.
        Ok(remote_only_records(ctx, topic).ok().filter(|count| *count > more_than))
    })
}

/// Waits until a Cluster's `TieredStorageReady` condition contains all of `expected`.
fn wait_for_bucket_condition(
    ctx: &TestContext<'_>,
    cluster: &str,
    expected: &[&str],
) -> Result<()> {
    let condition = || ctx.condition_with_message(KIND, cluster, "TieredStorageReady");
    wait_until(&format!("{cluster} reports {expected:?}"), PROPAGATION_TIMEOUT, || {
        let condition = condition()?;
        Ok(expected.iter().all(|text| condition.contains(*text)).then_some(()))
    })
    .with_context(|| format!("the condition is {:?}", condition()))
}
