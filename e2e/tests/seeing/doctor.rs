//! `klamm doctor` finds nothing in a healthy cluster, and then all that is done to it.

use std::collections::BTreeMap;
use std::io::Write;
use std::net::TcpStream;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use e2e::cache;
use e2e::cluster::Cluster;
use e2e::history::now_ms;
use e2e::process::{Process, until};
use serde_json::Value;
use wire::{FetchRequest, frame};

const LIMIT: Duration = Duration::from_secs(60);
/// Longer than a group has to commit something in.
const WATCH: &str = "--watch 7s";
/// Between two records, while it watches.
const PAUSE: Duration = Duration::from_millis(200);

/// What [`make_mistakes`] comes to: findings, and whom each has to name.
const MISTAKES: &[(&str, &str)] = &[
    ("deleted-unread", "trimmed-0"),
    ("disk-filling", "hours"),
    ("group-ahead", "hasty"),
    ("group-stalled", "stuck"),
    ("group-without-commits", "forgetful"),
    ("many-partitions", "wide"),
    ("min-insync-all", "strict"),
    ("min-insync-one", "lax"),
    ("nearly-deleted-unread", "slow"),
    ("old-clients", "\"legacy\" (Fetch v4)"),
    ("replication-factor-one", "alone"),
    ("replication-factor-two", "pair"),
];
/// What the death of the third broker adds.
const DEATH: &[(&str, &str)] = &[
    ("partitions-offline", "alone-"),
    ("under-min-isr", "strict-0"),
    ("under-replicated", "broker 3"),
    ("voter-behind", "broker 3"),
];

#[test]
fn nothing_is_found_until_something_is_planted_and_then_all_of_it() -> Result<()> {
    if cache::is_skipped("doctor", &["kcat"])? {
        return Ok(());
    }
    let settings = [
        "offsets.topic.num.partitions=3",
        "auto.leader.rebalance.enable=false",
        "min.insync.replicas=2",
        "klamm.storage.limit.bytes=1000000000",
    ];
    let mut cluster = Cluster::start(3, &settings)?;
    cluster.create_topic_with("orders", 1, &[("retention.bytes", "1000000")])?;
    cluster.settle("orders")?;
    cluster.produce(&format!("orders -T {}", now_ms() - 600_000), "old\nolder\n")?;
    cluster.does("consume orders -g shop -e")?;
    let _reader: Process =
        Process::start("shop", &mut cluster.command("consume orders -g shop")?, |_| None)?;
    let found = under_load(&cluster, || findings(&cluster, WATCH))?;
    ensure!(found.is_empty(), "all is well, and it finds {found:#?}");

    let _members = make_mistakes(&cluster)?;
    let _legacy = fetch_as_of_old(&cluster)?;
    let folder = tempfile::tempdir()?;
    let report = folder.path().join("report.tar.gz").display().to_string();
    under_load(&cluster, || cluster.does(&format!("report {WATCH} --to {report}")))?;
    let live = under_load(&cluster, || findings(&cluster, WATCH))?;
    for found in [live, findings(&cluster, &format!("--report {report}"))?] {
        are_among(MISTAKES, &found)?;
        ensure!(found.len() == MISTAKES.len(), "it finds what nobody has planted: {found:#?}");
    }

    cluster.kill(3)?;
    for id in [1, 2] {
        let is_missed =
            || Ok(cluster.places_by(id, "alone")?.iter().any(|it| it.leader < 0).then_some(()));
        until("the others miss it", LIMIT, is_missed)?;
    }
    are_among(DEATH, &findings(&cluster, "--watch 0s")?)?;
    cluster.start_broker(3)?;
    cluster.wait_until_ready(3)?;
    cluster.settle("wide")?;
    are_among(&[("leaders-skewed", "broker 3")], &findings(&cluster, "--watch 0s")?)
}

/// Gives the members of those groups that have one.
fn make_mistakes(cluster: &Cluster) -> Result<[Process; 2]> {
    for (topic, options) in [
        ("alone", "-p 3 -r 1"),
        ("pair", "-p 1 -r 2 -c min.insync.replicas=1"),
        ("lax", "-p 1 -r 3 -c min.insync.replicas=1"),
        ("strict", "-p 1 -r 3 -c min.insync.replicas=3"),
        ("wide", "-p 120 -r 3"),
        ("trimmed", "-p 1 -r 3"),
        ("brief", "-p 1 -r 3 -c retention.ms=3600000"),
    ] {
        cluster.does(&format!("topic create {topic} {options}"))?;
        cluster.settle(topic)?;
    }
    cluster.does("topic alter orders -u retention.bytes")?;
    cluster.commit("hasty", "pair", &[5])?;
    cluster.produce("trimmed", "a\nb\nc\n")?;
    cluster.commit("late", "trimmed", &[0])?;
    cluster.does("topic trim trimmed --before 2")?;
    cluster.produce(&format!("brief -T {}", now_ms() - 3_000_000), "a\n")?;
    cluster.commit("slow", "brief", &[0])?;
    cluster.commit("stuck", "orders", &[0])?;
    Ok([cluster.member("stuck", "orders")?, cluster.member("forgetful", "orders")?])
}

/// A connection that has asked as consumers of Kafka 0.11 do.
fn fetch_as_of_old(cluster: &Cluster) -> Result<TcpStream> {
    let mut connection = TcpStream::connect(cluster.address(1))?;
    let request = frame::request(&FetchRequest::default(), 4, 1, Some(&"legacy".into()))?;
    connection.write_all(&request.into_bytes())?;
    Ok(connection)
}

/// Does something while orders come.
fn under_load<T>(cluster: &Cluster, look: impl FnOnce() -> Result<T> + Send) -> Result<T>
where
    T: Send,
{
    std::thread::scope(|scope| {
        let looking = scope.spawn(look);
        while !looking.is_finished() {
            cluster.produce("orders", &"x".repeat(20_000))?;
            std::thread::sleep(PAUSE);
        }
        looking.join().expect("it does not panic")
    })
}

/// The problems that are found, by their names. Each has to have a remedy, and the exit code to say whether there is any.
fn findings(cluster: &Cluster, options: &str) -> Result<BTreeMap<String, String>> {
    let output = cluster.command(&format!("doctor -o json {options}"))?.output()?;
    let said: Value =
        serde_json::from_slice(&output.stdout).with_context(|| format!("{output:?}"))?;
    let mut found: BTreeMap<String, String> = BTreeMap::new();
    for finding in said["findings"].as_array().context("findings are a list")? {
        let text = |key: &str| finding[key].as_str().unwrap_or_default();
        ensure!(!text("remedy").is_empty(), "nothing mends {finding}");
        found.entry(text("name").to_owned()).or_default().push_str(text("problem"));
    }
    ensure!(output.status.success() == found.is_empty(), "{output:?}");
    Ok(found)
}

fn are_among(planted: &[(&str, &str)], found: &BTreeMap<String, String>) -> Result<()> {
    for (name, whom) in planted {
        let is_named = found.get(*name).is_some_and(|problem| problem.contains(whom));
        ensure!(is_named, "no {name} that names {whom}: {found:#?}");
    }
    Ok(())
}
