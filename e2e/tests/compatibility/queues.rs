//! Jobs in a backoff, job counts and the progress of a redrive continue where a release left them.

use std::fs;
use std::time::Duration;

use anyhow::Result;
use e2e::cluster::Cluster;
use e2e::process::wait_until;
use serde_json::{Value, json};

use super::stored::start;
use super::{check_since, pack, unpack};

const ARCHIVE: &str = "queues.tar.gz";
const TIMEOUT: Duration = Duration::from_secs(60);

/// Runs `command` for the next `count` jobs of the topic that has the queue's name.
fn work(cluster: &Cluster, queue: &str, count: &str, command: &str) -> Result<String> {
    cluster.klamm(&["consume", queue, "-g", queue, "--queue", "-c", count, "--exec", command])
}

fn wait_for_count(cluster: &Cluster, queue: &str, name: &str, expected: u64) -> Result<()> {
    wait_until(&format!("{queue} has {expected} {name} jobs"), TIMEOUT, || {
        let described = cluster.run_klamm(&format!("group describe {queue} -o json"))?;
        let described: Value = serde_json::from_str(&described)?;
        Ok((described["jobs"][0][name] == json!(expected)).then_some(()))
    })
}

fn record() -> Result<()> {
    let dir = tempfile::tempdir()?;
    fs::create_dir(dir.path().join("bucket"))?;
    let mut cluster = start(dir.path(), 1, &[])?;

    cluster.run_klamm("topic create retried -p 1")?;
    cluster.run_klamm(
        "group create-queue retried --topic retried -c klamm.share.retry.backoff.ms=900000",
    )?;
    cluster.produce("retried", "done\nfailed\n")?;
    work(&cluster, "retried", "2", "grep -q done")?;
    wait_for_count(&cluster, "retried", "waiting", 1)?;

    cluster.run_klamm("topic create rejected -p 1")?;
    cluster.create_dead_letter_topic("rejected")?;
    cluster
        .configure_queue("rejected", &[("errors.deadletterqueue.copy.record.enable", "true")])?;
    cluster.produce("rejected", "1\n2\n3\n4\n")?;
    work(&cluster, "rejected", "4", "exit 65")?;
    wait_for_count(&cluster, "rejected", "dead", 4)?;
    // The progress then has both a first pending letter and a later one that is sent.
    cluster.run_klamm("redrive dlq.rejected rejected -c 1")?;
    cluster.klamm(&["redrive", "dlq.rejected", "rejected", "--where", "value == 3"])?;
    cluster.kill(1)?;
    pack(dir.path(), ARCHIVE)
}

fn check_release(release: &str) -> Result<()> {
    let dir = unpack(release, ARCHIVE, ".")?;
    let cluster = start(dir.path(), 1, &[])?;

    wait_for_count(&cluster, "retried", "waiting", 1)?;
    wait_for_count(&cluster, "retried", "accepted", 1)?;
    cluster.run_klamm("group alter retried -c klamm.share.retry.backoff.ms=1")?;
    let attempt = work(&cluster, "retried", "1", "echo $(cat) $JOB_DELIVERY_COUNT")?;
    assert_eq!(attempt, "failed 2\n");

    wait_for_count(&cluster, "rejected", "dead", 4)?;
    cluster.run_klamm("redrive dlq.rejected rejected")?;
    assert_eq!(cluster.run_klamm("consume rejected -s 4 -e")?, "1\n3\n2\n4\n");
    Ok(())
}

#[test]
fn backoffs_job_counts_and_a_redrive_continue() -> Result<()> {
    check_since("bdb6aba6", record, check_release)
}
