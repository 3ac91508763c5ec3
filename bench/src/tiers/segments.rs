//! Measures the broker memory and metadata log space used by many remote segments. Only their
//! manifests exist (`e2e/src/cluster/segments.rs`), because the segments would take terabytes.

use std::path::Path;
use std::time::Duration;

use anyhow::Result;
use e2e::cluster::Product;
use e2e::cluster::segments::{SEGMENTS_PER_PARTITION, commit_manifests};

use super::check_memory;
use crate::disks::{data_dir, launch};
use crate::usage::{peak_memory, reset_peak_memory};

const TOPIC: &str = "archive";
/// How long the brokers idle before a measurement.
const SETTLE_TIME: Duration = Duration::from_secs(20);

/// Runs the measurement with `count` segments, a thousand per partition.
pub(super) fn run(klamm: &Path, count: u32) -> Result<()> {
    let dir = tempfile::Builder::new().prefix("klamm-segments-").tempdir()?;
    let (dir, bucket) = (dir.path(), dir.path().join("bucket"));
    let settings = vec![
        format!("klamm.tier.bucket=file://{}", bucket.display()),
        // Also sets how often leaders scan their manifests.
        "log.retention.check.interval.ms=1000".to_owned(),
    ];
    let cluster = launch(Product::Klamm(klamm.to_owned()), dir, settings)?;
    let partitions = count.div_ceil(SEGMENTS_PER_PARTITION);
    let settings = [("remote.storage.enable", "true"), ("retention.ms", "-1")];
    cluster.create_topic_with(TOPIC, i32::try_from(partitions)?, &settings)?;
    cluster.wait_until_in_sync(TOPIC)?;
    cluster.write_to_each(TOPIC, SEGMENTS_PER_PARTITION)?;
    std::thread::sleep(SETTLE_TIME);

    let brokers = cluster.pids();
    reset_peak_memory(&brokers)?;
    std::thread::sleep(SETTLE_TIME);
    let (memory, log_before) = (peak_memory(&brokers)?, quorum_bytes(dir)?);
    commit_manifests(&cluster, TOPIC, &bucket)?;
    std::thread::sleep(SETTLE_TIME);
    let log_after = quorum_bytes(dir)?;
    println!(
        "{} segments of {partitions} partitions are in the bucket",
        partitions * SEGMENTS_PER_PARTITION
    );
    println!("metadata log and snapshot: {log_before} bytes before, {log_after} bytes after");
    check_memory(&memory, &peak_memory(&brokers)?)
}

/// Returns the size of the metadata log and its snapshot on one broker.
fn quorum_bytes(dir: &Path) -> Result<u64> {
    let mut bytes = 0;
    for file in std::fs::read_dir(data_dir(dir, 1).join("__cluster_metadata"))? {
        bytes += file?.metadata()?.len();
    }
    Ok(bytes)
}
