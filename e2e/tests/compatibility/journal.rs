//! Records that only a release's journal has are replayed.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::Result;

use super::stored::start;
use super::{check_since, pack, unpack};

const ARCHIVE: &str = "journal.tar.gz";
const PARTITIONS: i32 = 3;

fn segment(dir: &Path, partition: i32) -> PathBuf {
    dir.join(format!("broker-1/small-{partition}/00000000000000000000.log"))
}

fn line(partition: i32, round: i32) -> String {
    format!("record {round} of partition {partition}\n")
}

fn record() -> Result<()> {
    let dir = tempfile::tempdir()?;
    fs::create_dir(dir.path().join("bucket"))?;
    let mut cluster = start(dir.path(), 1, &["klamm.flush.interval.ms=60000"])?;
    cluster.run_klamm(&format!("topic create small -p {PARTITIONS}"))?;
    let produce = |round| {
        let to = |partition| {
            cluster.produce(&format!("small -z none -p {partition}"), &line(partition, round))
        };
        (0..PARTITIONS).try_for_each(to)
    };
    produce(0)?;
    let earlier = (0..PARTITIONS).map(|partition| fs::read(segment(dir.path(), partition)));
    let earlier = earlier.collect::<Result<Vec<_>, _>>()?;
    produce(1)?;
    cluster.kill(1)?;
    // A power cut loses the segments' newest bytes, and the machine returns with another boot ID.
    for (partition, bytes) in (0..).zip(earlier) {
        fs::write(segment(dir.path(), partition), bytes)?;
    }
    fs::write(dir.path().join("broker-1/.klamm_boot"), "00000000-0000-0000-0000-000000000000")?;
    pack(dir.path(), ARCHIVE)
}

fn check_release(release: &str) -> Result<()> {
    let dir = unpack(release, ARCHIVE, ".")?;
    for partition in 0..PARTITIONS {
        let segment = fs::read(segment(dir.path(), partition))?;
        assert!(!String::from_utf8_lossy(&segment).contains(line(partition, 1).trim_end()));
    }
    let cluster = start(dir.path(), 1, &[])?;
    for partition in 0..PARTITIONS {
        cluster.produce(&format!("small -p {partition}"), &line(partition, 2))?;
        let expected: String = (0..3).map(|round| line(partition, round)).collect();
        assert_eq!(cluster.run_klamm(&format!("consume small -p {partition} -e"))?, expected);
    }
    Ok(())
}

#[test]
fn an_unreplayed_journal_restores_its_records() -> Result<()> {
    check_since("bdb6aba6", record, check_release)
}
