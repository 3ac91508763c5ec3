//! Data directories and a bucket written by a release load intact.

use std::fs;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result};
use e2e::cluster::{Cluster, ClusterSpec, Machine, Product};
use e2e::process::wait_until;

use super::{LATEST, RELEASES, pack, recorded_checkout, unpack};

const TIMEOUT: Duration = Duration::from_secs(180);
const CODECS: [&str; 5] = ["none", "gzip", "snappy", "lz4", "zstd"];

pub(super) fn start(dir: &Path, count: i32, extra: &[&str]) -> Result<Cluster> {
    let bucket = format!("klamm.tier.bucket=file://{}/bucket", dir.display());
    let settings = [
        &bucket,
        "log.retention.ms=-1",
        "offsets.retention.minutes=2000000000",
        "offsets.topic.num.partitions=2",
        "log.cleaner.backoff.ms=500",
        "log.retention.check.interval.ms=500",
        "log.segment.delete.delay.ms=0",
        "klamm.stop.wait.ms=0",
    ];
    let settings = settings.iter().chain(extra).map(ToString::to_string).collect();
    let machines =
        (1..=count).map(|id| Machine { data_dir: dir.join(format!("broker-{id}")), boot_id: None });
    Cluster::launch(ClusterSpec {
        count,
        product: Product::klamm()?,
        network: None,
        settings,
        prefix: Vec::new(),
        machines: Some(machines.collect()),
    })
}

fn lines(numbers: std::ops::Range<usize>) -> String {
    numbers.map(|number| format!("key-{}:{number:0100}\n", number % 10)).collect()
}

pub(super) fn produce(cluster: &Cluster, arguments: &str, lines: &str) -> Result<()> {
    let file = tempfile::NamedTempFile::new()?;
    fs::write(&file, lines)?;
    cluster.run_klamm(&format!("produce {arguments} -K : -f {}", file.path().display())).map(drop)
}

fn consume(cluster: &Cluster, arguments: &str) -> Result<String> {
    let output = cluster.run_klamm(&format!("consume {arguments} -e -o json"))?;
    let records =
        output.lines().map(|line| serde_json::from_str::<serde_json::Value>(line).unwrap());
    Ok(records
        .map(|it| format!("{}:{}\n", it["key"].as_str().unwrap(), it["value"].as_str().unwrap()))
        .collect())
}

/// Records a fixture. A single broker stops cleanly; three brokers are killed.
fn record(name: &str, count: i32) -> Result<()> {
    let dir = tempfile::tempdir()?;
    fs::create_dir(dir.path().join("bucket"))?;
    let mut cluster = start(dir.path(), count, &[])?;
    for topic in [
        "plain",
        "compacted -c cleanup.policy=compact -c max.compaction.lag.ms=1000",
        "tiered -c remote.storage.enable=true -c local.retention.ms=1 -c klamm.remote.copy.max.lag.ms=1000",
    ] {
        cluster.run_klamm(&format!("topic create {topic} -p 1 -r {count}"))?;
    }
    for (round, codec) in CODECS.iter().enumerate() {
        for topic in ["plain", "compacted", "tiered"] {
            produce(
                &cluster,
                &format!("{topic} -z {codec}"),
                &lines(round * 100..round * 100 + 100),
            )?;
        }
        let id = round as i32 % count + 1;
        cluster.kill(id)?;
        cluster.start_broker(id)?;
        cluster.wait_until_ready(id)?;
    }
    cluster.run_klamm("topic trim plain --before 50")?;
    cluster.run_klamm("consume tiered -g readers -c 120")?;
    // Offsets are uploaded after a minute, and the cluster's state within another.
    std::thread::sleep(Duration::from_secs(130));
    for id in cluster.ids() {
        if count == 1 {
            cluster.terminate(id)?;
            cluster.wait_for_exit(id)?;
        } else {
            cluster.kill(id)?;
        }
    }
    pack(dir.path(), name)
}

fn check_all_releases(name: &str, count: i32) -> Result<()> {
    if recorded_checkout().is_some() {
        record(name, count)?;
        return check_release(LATEST, name, count);
    }
    RELEASES.iter().try_for_each(|release| check_release(release, name, count).context(release))
}

/// Checks that every feature has a level that this build supports.
fn check_migrated(cluster: &Cluster) -> Result<()> {
    let request = wire::ApiVersionsRequest {
        client_software_name: "test".into(),
        client_software_version: "1".into(),
        ..Default::default()
    };
    let response = e2e::requests::send_request(cluster.address(1), &request, TIMEOUT)?;
    for feature in engine::metadata::FEATURES {
        let finalized = response.finalized_features.iter().find(|it| it.name == feature.name);
        assert_eq!(finalized.map(|it| it.max_version_level), Some(*feature.levels.start()));
    }
    Ok(())
}

fn check_release(release: &str, name: &str, count: i32) -> Result<()> {
    let dir = unpack(release, name, ".")?;
    let cluster = start(dir.path(), count, &[])?;
    check_migrated(&cluster)?;
    produce(&cluster, "plain", &lines(500..510))?;
    assert_eq!(consume(&cluster, "plain")?, lines(50..510));
    assert_eq!(consume(&cluster, "compacted")?, lines(490..500));
    assert!(cluster.run_klamm("topic describe compacted")?.contains("max.compaction.lag.ms"));
    let check_tiered = |cluster: &Cluster| {
        assert_eq!(consume(cluster, "tiered")?, lines(0..500));
        assert_eq!(consume(cluster, "tiered -g readers")?, lines(120..500));
        cluster.run_klamm("tier verify tiered").map(drop)
    };
    check_tiered(&cluster)?;
    drop(cluster);

    let dir = unpack(release, name, "./bucket")?;
    let restored = start(dir.path(), count, &["klamm.tier.restore=true"])?;
    wait_until("the topic is restored", TIMEOUT, || {
        Ok(restored.run_klamm("topic describe tiered").ok())
    })?;
    check_tiered(&restored)
}

#[test]
fn data_of_a_cleanly_stopped_broker_loads_intact() -> Result<()> {
    check_all_releases("one-broker.tar.gz", 1)
}

#[test]
fn data_of_three_killed_brokers_loads_intact() -> Result<()> {
    check_all_releases("three-brokers.tar.gz", 3)
}
