//! Checks that Java and librdkafka producers at their defaults keep their throughput and a low
//! latency when their topic is switched to the bucket.

use std::net::Ipv4Addr;
use std::process::Command;
use std::sync::atomic::Ordering;
use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use e2e::cache;
use e2e::cluster::Cluster;
use e2e::library::Library;
use e2e::process::{Process, wait_until};

use super::{SETTLE, Store, set_path};

/// Each has 1,000 bytes.
const RECORDS_PER_SECOND: u32 = 4000;
/// A producer reports the highest latency of every this many records.
const RECORDS_PER_REPORT: usize = 100;
/// With the measurement that follows, this makes a minute.
const ADAPTATION: Duration = Duration::from_secs(45);
const MEASUREMENT: Duration = Duration::from_secs(15);
/// Half of what three brokers upload during the measurement, unless they have fallen back.
const BUCKET_PATH_PUTS_MIN: u64 = 90;

pub(super) fn check() -> Result<()> {
    for library in [Library::Java, Library::Python] {
        if !cache::is_skipped("default producers", library.tools())? {
            check_producer(library, "bulk", "keyed")?;
            check_producer(library, "bulk", "unkeyed")?;
            // A quarter of the records go to a direct topic, over the same connections.
            check_producer(library, "bulk,bulk,bulk,other", "unkeyed")?;
        }
    }
    Ok(())
}

#[derive(Debug)]
struct Measured {
    records_per_second: f64,
    slowest: Duration,
}

fn measure(producer: &Process<Duration>, time: Duration) -> Measured {
    producer.take_events();
    let started_at = Instant::now();
    sleep(time);
    let reports = producer.take_events();
    let records = reports.len() * RECORDS_PER_REPORT;
    Measured {
        records_per_second: records as f64 / started_at.elapsed().as_secs_f64(),
        slowest: reports.iter().map(|it| it.event).max().unwrap_or(Duration::MAX),
    }
}

fn check_producer(library: Library, topics: &str, keys: &str) -> Result<()> {
    let program = library.build_steady()?;
    let (store, settings) = Store::start(Ipv4Addr::LOCALHOST.into())?;
    let cluster = Cluster::start(3, &Vec::from_iter(settings.iter().map(String::as_str)))?;
    cluster.create_topic("bulk", 12)?;
    cluster.create_topic("other", 3)?;
    let mut command = Command::new(&program[0]);
    command.args(&program[1..]);
    command.args([&cluster.bootstrap(), topics, &RECORDS_PER_SECOND.to_string(), keys]);
    let mut producer = Process::start(library.name(), &mut command, |line| {
        line.strip_prefix("slowest ")?.parse().ok().map(Duration::from_millis)
    })?;
    wait_until("the producer keeps up", ADAPTATION, || {
        ensure!(producer.is_running()?, "the producer failed: {}", producer.recent_output());
        Ok((measure(&producer, SETTLE).slowest < Duration::from_secs(1)).then_some(()))
    })?;
    let advice = cluster.run_klamm("cost --watch 3s")?;
    ensure!(advice.contains("need larger batches"), "the advice ignores the batches:\n{advice}");
    set_path(&cluster, "bucket")?;
    let adapting = measure(&producer, ADAPTATION);
    let puts_before = store.puts.load(Ordering::Relaxed);
    let after = measure(&producer, MEASUREMENT);
    let is_on_bucket = store.puts.load(Ordering::Relaxed) > puts_before + BUCKET_PATH_PUTS_MIN;
    ensure!(producer.is_running()?, "a write failed: {}", producer.recent_output());
    println!(
        "{}, {keys}, to {topics}: at most {:.1?} of latency at first, then {:.0?} at {:.0} records/s",
        library.name(),
        adapting.slowest,
        after.slowest,
        after.records_per_second
    );
    ensure!(store.puts.load(Ordering::Relaxed) > 0, "the bucket was never used");
    let keeps_up = after.records_per_second > 0.95 * f64::from(RECORDS_PER_SECOND)
        && after.slowest < Duration::from_secs(1);
    ensure!(keeps_up, "the producer is held back: {after:?}");
    let findings = String::from_utf8(cluster.command("doctor")?.output()?.stdout)?;
    // A producer whose batches grow large enough stays on the bucket path.
    ensure!(
        is_on_bucket || findings.contains("bulk bypasses the bucket"),
        "doctor does not report the fallback:\n{findings}"
    );
    Ok(())
}
