//! A topic that was deleted under a release comes back, beside the newer topic that took its name.

use std::fs;
use std::path::Path;

use anyhow::Result;
use e2e::cluster::Cluster;

use super::{check_since, pack, stored, unpack};

const ARCHIVE: &str = "deleted-topics.tar.gz";

fn start(dir: &Path) -> Result<Cluster> {
    // A hundred years, because the fixture has the time of the purge.
    stored::start(dir, 1, &["klamm.deleted.topic.retention.ms=3153600000000"])
}

fn record() -> Result<()> {
    let dir = tempfile::tempdir()?;
    fs::create_dir(dir.path().join("bucket"))?;
    let mut cluster = start(dir.path())?;
    cluster.run_klamm("topic create invoices -p 1 -c max.message.bytes=123456")?;
    cluster.produce("invoices", "a\nb\nc\n")?;
    cluster.run_klamm("consume invoices -g billing -c 1")?;
    cluster.run_klamm("topic delete invoices")?;
    cluster.run_klamm("topic create invoices -p 1")?;
    cluster.produce("invoices", "newer\n")?;
    cluster.kill(1)?;
    pack(dir.path(), ARCHIVE)
}

fn check_release(release: &str) -> Result<()> {
    let dir = unpack(release, ARCHIVE, ".")?;
    let cluster = start(dir.path())?;
    assert!(cluster.run_klamm("topic list --deleted")?.contains("invoices"));
    cluster.run_klamm("topic undelete invoices --as older")?;
    assert!(cluster.run_klamm("topic describe older")?.contains("123456"));
    assert_eq!(cluster.run_klamm("consume older -e")?, "a\nb\nc\n");
    assert_eq!(cluster.run_klamm("consume older -g billing -e")?, "b\nc\n");
    assert_eq!(cluster.run_klamm("consume invoices -e")?, "newer\n");
    Ok(())
}

#[test]
fn a_deleted_topic_returns_with_its_records_settings_and_offsets() -> Result<()> {
    check_since("bdb6aba6", record, check_release)
}
