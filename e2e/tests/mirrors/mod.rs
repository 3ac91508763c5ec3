//! `klamm mirror` between real brokers. The simulator covers faults, and `cargo xtask check migration` Kafka.

#![expect(clippy::disallowed_methods, reason = "these tests use real files and threads")]

mod apis;
mod drills;
mod groups;
mod hazards;
mod kafka;
mod parts;
mod schemas;
mod sources;
mod stops;
mod undeletes;
mod verify;

use std::time::Duration;

use anyhow::{Context, Result};
use e2e::cluster::{Cluster, SECOND_CLUSTER};
use e2e::process::{Process, wait_until};

const TIMEOUT: Duration = Duration::from_secs(60);
const SMALL: [&str; 5] = [
    "log.retention.check.interval.ms=200",
    "offsets.topic.num.partitions=1",
    "transaction.state.log.num.partitions=1",
    "log.cleaner.backoff.ms=100",
    "group.initial.rebalance.delay.ms=0",
];
const ACLS: [&str; 2] = [
    "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "super.users=User:ANONYMOUS",
];
const COMPACTED: &str =
    "-c cleanup.policy=compact -c segment.ms=100 -c min.cleanable.dirty.ratio=0";

/// Starts a source and a cluster for its copy.
fn start_pair(settings: &[&str]) -> Result<(Cluster, Cluster)> {
    let settings = [&SMALL, settings].concat();
    Ok((
        Cluster::start(1, &[&settings[..], &[SECOND_CLUSTER]].concat())?,
        Cluster::start(1, &settings)?,
    ))
}

/// Like [`start_pair`], with a source that allows only what no ACL covers.
fn start_with_restricted_source() -> Result<(Cluster, Cluster)> {
    let restricted = [SECOND_CLUSTER, ACLS[0], "allow.everyone.if.no.acl.found=true"];
    Ok((
        Cluster::start(1, &[&SMALL[..], &restricted].concat())?,
        Cluster::start(1, &[&SMALL[..], &ACLS].concat())?,
    ))
}

/// Creates the mirror `m` of everything.
fn follow(copy: &Cluster, source: &Cluster, flags: &str) -> Result<String> {
    copy.run_klamm(&format!(
        "mirror create m --source {} --topics .* --groups .* {flags}",
        source.bootstrap()
    ))
}

/// Returns the exit code of a command, followed by all that it prints.
fn transcript(cluster: &Cluster, command: &str) -> Result<String> {
    let output = cluster.command(command)?.output()?;
    let text = String::from_utf8([output.stdout, output.stderr].concat())?;
    Ok(format!("exit code {}\n{text}", output.status.code().context("it was killed")?))
}

#[track_caller]
pub(crate) fn assert_prints(cluster: &Cluster, command: &str, expected: &[&str]) {
    let text = transcript(cluster, command).expect("the command runs");
    let missing: Vec<_> = expected.iter().filter(|part| !text.contains(**part)).collect();
    assert!(missing.is_empty(), "`{command}` lacks {missing:?}:\n{text}");
}

/// Waits until partition 0 is empty. A consumer cannot tell, because it fails if retention overtakes it.
fn await_expiry(cluster: &Cluster, topic: &str) -> Result<()> {
    wait_until(&format!("the records of {topic} have expired"), TIMEOUT, || {
        let described: serde_json::Value =
            serde_json::from_str(&cluster.run_klamm(&format!("topic describe {topic} -o json"))?)?;
        let offset = |name: &str| described["partitions"][0][name].as_i64();
        Ok((offset("end") > Some(0) && offset("start") == offset("end")).then_some(()))
    })
}

/// Writes another key until the topic has no record of this one.
fn compact_away(cluster: &Cluster, topic: &str, key: &str) -> Result<()> {
    wait_until(&format!("{key} is compacted away"), TIMEOUT, || {
        cluster.produce(&format!("{topic} -k filler"), "x\n")?;
        Ok((!cluster.run_klamm(&format!("consume {topic} -e -o json"))?.contains(key))
            .then_some(()))
    })
}

/// Writes `count` batches of 100 KB, with the keys `k0`, `k1` and so on.
fn write_large(cluster: &Cluster, topic: &str, count: usize) -> Result<()> {
    (0..count).try_for_each(|key| {
        cluster.produce(&format!("{topic} -z none -k k{key}"), &"x".repeat(100_000))
    })
}

/// The source has `orders` with three records, of which the group `shop` has read two.
fn start() -> Result<(Cluster, Cluster)> {
    let (source, copy) = start_pair(&[])?;
    source.run_klamm("topic create orders -p 1 -c retention.ms=123456789")?;
    source.produce("orders", "a\nb\nc\n")?;
    source.commit("shop", "orders", &[2])?;
    copy.run_klamm(&format!(
        "mirror create m --source {} --topics orders.* --groups .* --wait",
        source.bootstrap()
    ))?;
    Ok((source, copy))
}

pub(crate) fn wait_for(cluster: &Cluster, command: &str, expected: &str) -> Result<()> {
    let mut last = String::new();
    let found = wait_until(&format!("`{command}` prints {expected}"), TIMEOUT, || {
        last = transcript(cluster, command)?;
        Ok(last.contains(expected).then_some(()))
    });
    found.context(last)
}

fn error<T>(result: Result<T>) -> String {
    result.map_or_else(|error| format!("{error:#}"), |_| "no error".to_owned())
}

#[test]
fn a_cut_over_moves_records_and_groups_and_then_reports_late_writes() -> Result<()> {
    let (source, copy) = start()?;
    assert!(error(copy.produce("orders", "x\n")).contains("mirror m"));
    assert!(copy.run_klamm("topic describe orders")?.contains("123456789"));
    source.run_klamm("topic create orders-new -p 2")?;
    source.produce("orders-new", "n\n")?;
    copy.run_klamm("mirror cutover m --wait 30s")?;
    copy.produce("orders", "d\n")?;
    assert_eq!(copy.run_klamm("consume orders -g shop -e")?, "c\nd\n");
    assert_eq!(copy.run_klamm("consume orders-new -e")?, "n\n");
    copy.run_klamm("mirror verify m")?;
    source.produce("orders", "late\n")?;
    wait_for(&copy, "doctor", "offsets 3 to 3 of the source were not copied")?;
    assert!(error(copy.run_klamm("mirror verify m")).contains("differ"));
    source.run_klamm("topic create orders-late -p 1")?;
    source.produce("orders-late", "late\n")?;
    wait_for(&copy, "mirror status m", "orders-late-0: offsets 0 to 0")
}

#[test]
fn an_open_transaction_blocks_a_cut_over_and_is_aborted_by_a_failover() -> Result<()> {
    let (mut source, copy) = start()?;
    let producer = source.open_transaction("billing", "orders")?;
    assert!(error(copy.run_klamm("mirror cutover m")).contains("open transaction"));
    let findings = copy.run_klamm("doctor").unwrap_or_else(|error| format!("{error:#}"));
    assert!(!findings.contains("no coordinator knows"), "{findings}");
    source.kill(1)?;
    assert!(error(copy.run_klamm("mirror failover m")).contains("--yes"));
    let report = copy.run_klamm("mirror failover m --yes")?;
    assert!(
        report.lines().any(|it| it.starts_with("orders") && it.contains(&producer.to_string())),
        "{report}"
    );
    let torn = report.split_once("POSSIBLY TORN").context("no producer is named")?.1;
    assert!(torn.contains("orders"), "{report}");
    copy.produce("orders", "d\n")?;
    wait_for(&copy, "consume orders -e", "a\nb\nc\nd")
}

#[test]
fn a_reversal_continues_the_topics_and_groups_in_the_former_source() -> Result<()> {
    let (source, copy) = start()?;
    copy.run_klamm("mirror reverse m")?;
    assert!(error(source.produce("orders", "x\n")).contains("mirror m"));
    copy.produce("orders", "d\n")?;
    assert_eq!(copy.run_klamm("consume orders -g shop -e")?, "c\nd\n");
    source.run_klamm("mirror reverse m")?;
    source.produce("orders", "e\n")?;
    assert_eq!(source.run_klamm("consume orders -g shop -e")?, "e\n");
    wait_for(&copy, "consume orders -e", "a\nb\nc\nd\ne")
}

#[test]
fn deletions_in_the_source_and_of_the_mirror_keep_the_records() -> Result<()> {
    let (source, copy) = start()?;
    source.run_klamm("topic delete orders")?;
    wait_for(&copy, "mirror status m", "SourceTopicDeleted")?;
    wait_for(&copy, "mirror repair m --topic orders --partition 0", "may be the only copy")?;
    source.run_klamm("topic create orders -p 1")?;
    source.produce("orders", "1\n2\n3\n4\n")?;
    wait_for(&copy, "mirror status m", "SourceRecreated")?;
    assert!(error(copy.run_klamm("mirror cutover m")).contains("SourceRecreated"));
    assert_eq!(copy.run_klamm("consume orders -e")?, "a\nb\nc\n");
    copy.run_klamm("topic delete orders")?;
    wait_for(&copy, "mirror verify m -o json", "\"records\": 4")?;
    copy.run_klamm("mirror delete m")?;
    assert_eq!(copy.run_klamm("consume orders -e")?, "1\n2\n3\n4\n");
    assert!(error(copy.produce("orders", "x\n")).contains("mirror m"));
    Ok(())
}

#[test]
fn a_strict_topic_resource_keeps_the_mirrored_retention() -> Result<()> {
    let (source, dir) = (start()?.0, tempfile::tempdir()?);
    let (head, cluster) = ("apiVersion: klamm.io/v1alpha1\nkind:", "clusterRef: {name: demo}");
    let manifest = format!(
        "{head} Cluster\nmetadata: {{name: demo}}\nspec: {{replicas: 1, storage: {{size: 1Gi}}}}\n---\n\
         {head} Topic\nmetadata: {{name: orders}}\nspec: {{{cluster}, partitions: 1, configPolicy: Strict}}\n---\n\
         {head} Mirror\nmetadata: {{name: m}}\nspec: {{{cluster}, source: {{bootstrap: '{}'}}, topics: [orders], groups: [shop], state: CutOver}}\n",
        source.bootstrap()
    );
    let (mut up, address) =
        (source.command("up -f - --http off --console off")?, launch::free_address()?.to_string());
    let mut up: Process =
        Process::start("up", up.args(["--listen", &address]).current_dir(&dir), |_| None)?;
    up.write(&manifest)?;
    up.close_input();
    wait_for(&source, &format!("mirror status -b {address}"), "CutOver")?;
    // Once this is reverted, the operator has seen the mirror's settings too.
    source.run_klamm(&format!("topic alter orders -c flush.messages=7 -b {address}"))?;
    let describe = || source.run_klamm(&format!("topic describe orders -b {address}"));
    wait_until("drift is reverted", TIMEOUT, || {
        Ok((!describe()?.contains("flush.messages")).then_some(()))
    })?;
    assert!(describe()?.contains("123456789"), "{}", up.recent_output());
    Ok(())
}

#[test]
fn what_was_never_copied_is_named_before_and_after_a_failover() -> Result<()> {
    let (source, mut copy) = start()?;
    assert_prints(&copy, "topic trim orders --before end --yes", &["exit code 1", "mirrored"]);
    copy.run_klamm("mirror pause m")?;
    copy.kill(1)?;
    source.produce("orders", "d\n")?;
    copy.start_broker(1)?;
    copy.wait_until_ready(1)?;
    wait_for(&copy, "mirror failover m", "at least 1 record; it is not known how many more")?;
    source.run_klamm("topic create orders-new -p 1")?;
    source.produce("orders-new", "1\n2\n")?;
    wait_for(&copy, "mirror failover m", "topic orders-new")?;
    copy.run_klamm("mirror failover m --yes")?;
    source.run_klamm("topic delete orders")?;
    source.run_klamm("topic create orders -p 1")?;
    source.produce("orders", "again\n")?;
    wait_for(&copy, "mirror status m", "orders-new-0: offsets 0 to 1")?;
    wait_for(&copy, "mirror status m", "orders-0: offsets 0 to 0")
}
