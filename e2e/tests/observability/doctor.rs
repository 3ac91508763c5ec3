//! Tests that `klamm doctor` reports nothing for a healthy cluster, and reports each injected
//! problem.

use std::collections::BTreeMap;
use std::io::Write;
use std::net::TcpStream;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use e2e::cache;
use e2e::cluster::Cluster;
use e2e::history::now_ms;
use e2e::process::{Process, wait_until};
use serde_json::Value;
use wire::{FetchRequest, frame};

const TIMEOUT: Duration = Duration::from_secs(60);
/// An observation period that is longer than a group's commit interval.
const WATCH: &str = "--watch 7s";
/// The pause between records while the doctor is observing.
const PRODUCE_INTERVAL: Duration = Duration::from_millis(200);

/// The findings that [`inject_problems`] causes, each with text that its description must contain.
const INJECTED_FINDINGS: &[(&str, &str)] = &[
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
/// The additional findings after broker 3 is killed.
const BROKER_DOWN_FINDINGS: &[(&str, &str)] = &[
    ("partitions-offline", "alone-"),
    ("under-min-isr", "strict-0"),
    ("under-replicated", "broker 3"),
    ("voter-behind", "broker 3"),
];

#[test]
fn doctor_reports_exactly_the_injected_problems() -> Result<()> {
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
    cluster.wait_until_in_sync("orders")?;
    cluster.produce(&format!("orders -T {}", now_ms() - 600_000), "old\nolder\n")?;
    cluster.run_klamm("consume orders -g shop -e")?;
    let _consumer: Process =
        Process::start("shop", &mut cluster.command("consume orders -g shop")?, |_| None)?;
    let problems = under_load(&cluster, || run_doctor(&cluster, WATCH))?;
    ensure!(problems.is_empty(), "findings in a healthy cluster: {problems:#?}");

    let _members = inject_problems(&cluster)?;
    let _legacy = connect_legacy_consumer(&cluster)?;
    let dir = tempfile::tempdir()?;
    let report = dir.path().join("report.tar.gz").display().to_string();
    under_load(&cluster, || cluster.run_klamm(&format!("report {WATCH} --to {report}")))?;
    let live = under_load(&cluster, || run_doctor(&cluster, WATCH))?;
    for problems in [live, run_doctor(&cluster, &format!("--report {report}"))?] {
        check_reported(INJECTED_FINDINGS, &problems)?;
        ensure!(problems.len() == INJECTED_FINDINGS.len(), "unexpected findings: {problems:#?}");
    }

    cluster.kill(3)?;
    for id in [1, 2] {
        let is_offline = || {
            Ok(cluster.partition_states(id, "alone")?.iter().any(|it| it.leader < 0).then_some(()))
        };
        wait_until("the other brokers detect the failure", TIMEOUT, is_offline)?;
    }
    check_reported(BROKER_DOWN_FINDINGS, &run_doctor(&cluster, "--watch 0s")?)?;
    cluster.start_broker(3)?;
    cluster.wait_until_ready(3)?;
    cluster.wait_until_in_sync("wide")?;
    check_reported(&[("leaders-skewed", "broker 3")], &run_doctor(&cluster, "--watch 0s")?)
}

/// Misconfigures topics and groups. Returns the consumer processes, which must keep running.
fn inject_problems(cluster: &Cluster) -> Result<[Process; 2]> {
    for (topic, options) in [
        ("alone", "-p 3 -r 1"),
        ("pair", "-p 1 -r 2 -c min.insync.replicas=1"),
        ("lax", "-p 1 -r 3 -c min.insync.replicas=1"),
        ("strict", "-p 1 -r 3 -c min.insync.replicas=3"),
        ("wide", "-p 120 -r 3"),
        ("trimmed", "-p 1 -r 3"),
        ("brief", "-p 1 -r 3 -c retention.ms=3600000"),
    ] {
        cluster.run_klamm(&format!("topic create {topic} {options}"))?;
        cluster.wait_until_in_sync(topic)?;
    }
    cluster.run_klamm("topic alter orders -u retention.bytes")?;
    cluster.commit("hasty", "pair", &[5])?;
    cluster.produce("trimmed", "a\nb\nc\n")?;
    cluster.commit("late", "trimmed", &[0])?;
    cluster.run_klamm("topic trim trimmed --before 2")?;
    cluster.produce(&format!("brief -T {}", now_ms() - 3_000_000), "a\n")?;
    cluster.commit("slow", "brief", &[0])?;
    cluster.commit("stuck", "orders", &[0])?;
    Ok([cluster.start_member("stuck", "orders")?, cluster.start_member("forgetful", "orders")?])
}

/// Opens a connection and sends a Fetch v4 request, as a Kafka 0.11 consumer does.
fn connect_legacy_consumer(cluster: &Cluster) -> Result<TcpStream> {
    let mut connection = TcpStream::connect(cluster.address(1))?;
    let request = frame::request(&FetchRequest::default(), 4, 1, Some(&"legacy".into()))?;
    connection.write_all(&request.into_bytes())?;
    Ok(connection)
}

/// Runs `action` while producing to `orders`.
fn under_load<T>(cluster: &Cluster, action: impl FnOnce() -> Result<T> + Send) -> Result<T>
where
    T: Send,
{
    std::thread::scope(|scope| {
        let thread = scope.spawn(action);
        while !thread.is_finished() {
            cluster.produce("orders", &"x".repeat(20_000))?;
            std::thread::sleep(PRODUCE_INTERVAL);
        }
        thread.join().expect("the action does not panic")
    })
}

/// Runs `klamm doctor` and returns the problems by finding name. Checks that each has a remedy, and
/// that the exit code is 0 only without findings.
fn run_doctor(cluster: &Cluster, options: &str) -> Result<BTreeMap<String, String>> {
    let output = cluster.command(&format!("doctor -o json {options}"))?.output()?;
    let report: Value =
        serde_json::from_slice(&output.stdout).with_context(|| format!("{output:?}"))?;
    let mut problems: BTreeMap<String, String> = BTreeMap::new();
    for finding in report["findings"].as_array().context("the findings are not a list")? {
        let text = |key: &str| finding[key].as_str().unwrap_or_default();
        ensure!(!text("remedy").is_empty(), "finding without a remedy: {finding}");
        problems.entry(text("name").to_owned()).or_default().push_str(text("problem"));
    }
    ensure!(output.status.success() == problems.is_empty(), "{output:?}");
    Ok(problems)
}

fn check_reported(expected: &[(&str, &str)], problems: &BTreeMap<String, String>) -> Result<()> {
    for (name, subject) in expected {
        let is_reported = problems.get(*name).is_some_and(|problem| problem.contains(subject));
        ensure!(is_reported, "no finding {name} that mentions {subject}: {problems:#?}");
    }
    Ok(())
}
