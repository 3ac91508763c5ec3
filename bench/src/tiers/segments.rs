//! What many old segments in a bucket take of brokers: memory, and room in the quorum's log. Only their manifests are
//! real (`e2e/src/cluster/segments.rs`): the segments would be terabytes.

use std::path::Path;
use std::time::Duration;

use anyhow::Result;
use e2e::cluster::Product;
use e2e::cluster::segments::{EACH, commit_manifests};

use super::check_memory;
use crate::disks::{disk, launch};
use crate::server::{forget_peaks, peaks};

const TOPIC: &str = "archive";
/// How long brokers are left alone before it is looked at them.
const REST: Duration = Duration::from_secs(20);

/// Measures it with so many segments, a thousand in each partition.
pub(super) fn run(klamm: &Path, count: u32) -> Result<()> {
    let folder = tempfile::Builder::new().prefix("klamm-segments-").tempdir()?;
    let (folder, bucket) = (folder.path(), folder.path().join("bucket"));
    let settings = vec![
        format!("klamm.tier.bucket=file://{}", bucket.display()),
        // Leaders look through their manifests as often.
        "log.retention.check.interval.ms=1000".to_owned(),
    ];
    let cluster = launch(Product::Klamm(klamm.to_owned()), folder, settings)?;
    let partitions = count.div_ceil(EACH);
    let settings = [("remote.storage.enable", "true"), ("retention.ms", "-1")];
    cluster.create_topic_with(TOPIC, i32::try_from(partitions)?, &settings)?;
    cluster.settle(TOPIC)?;
    cluster.write_to_each(TOPIC, EACH)?;
    std::thread::sleep(REST);

    let brokers = cluster.processes();
    forget_peaks(&brokers)?;
    std::thread::sleep(REST);
    let (memory, log) = (peaks(&brokers)?, quorum_bytes(folder)?);
    commit_manifests(&cluster, TOPIC, &bucket)?;
    std::thread::sleep(REST);
    let with = quorum_bytes(folder)?;
    println!("{} segments of {partitions} partitions are in the bucket", partitions * EACH);
    println!("the quorum's log and snapshot: {log} bytes without them, {with} bytes with them");
    check_memory(&memory, &peaks(&brokers)?)
}

/// Bytes of the quorum's log, and of the snapshot that stands for its beginning, on a broker's disk.
fn quorum_bytes(folder: &Path) -> Result<u64> {
    let mut bytes = 0;
    for file in std::fs::read_dir(disk(folder, 1).join("__cluster_metadata"))? {
        bytes += file?.metadata()?.len();
    }
    Ok(bytes)
}
