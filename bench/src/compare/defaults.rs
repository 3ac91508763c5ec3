//! Compares both systems with keyed records and with Kafka's own load tool, on cloud volumes and the plain disk.

use std::fmt::Write as _;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use e2e::cluster::{Cluster, Product};
use e2e::kafka::Kafka;

use super::disk::{BenchDisk, DiskKind};
use super::guarantees::Durability;
use super::report::Target::{AtLeast, AtMost};
use super::{Args, median, report, settings, wait_for_deletion};
use crate::latency;
use crate::load::{self, Target};
use crate::usage::Meter;

const KEYED_RECORD_BYTES: usize = 500;
/// A linger of 5 ms.
const REQUESTS_PER_SECOND: u64 = 200;
/// The time for which Linux keeps dirty pages by default, and Klamm the journal's entries.
pub(super) const WRITEBACK_SECONDS: u64 = 30;
const PERF_TEST_RECORDS: u64 = 400_000;

/// Returns a load whose records have keys, so that each is a batch of its own.
pub(super) fn keyed_load(target: Target, bytes_per_second: u64) -> latency::Args {
    let rate = bytes_per_second / KEYED_RECORD_BYTES as u64;
    latency::Args {
        target,
        rate,
        seconds: WRITEBACK_SECONDS,
        warm_up: 8,
        record_bytes: KEYED_RECORD_BYTES,
        batch_records: 1,
        sticky_batches: 1,
        request_batches: rate / REQUESTS_PER_SECOND,
    }
}

struct KeyedRound {
    p99_ms: f64,
    writes_per_second: f64,
}

/// Where a keyed load runs, and its targets.
struct KeyedSetup {
    kind: DiskKind,
    brokers: i32,
    /// For a broker's write requests per second.
    writes_max: Option<f64>,
}

pub(super) fn keyed_on_one_broker(args: &Args) -> Result<String> {
    let cloud = KeyedSetup { kind: DiskKind::Cloud(args.volume), brokers: 1, writes_max: None };
    let plain = KeyedSetup { kind: DiskKind::Plain, brokers: 1, writes_max: Some(600.0) };
    keyed(args, &[cloud, plain])
}

pub(super) fn keyed_on_three_brokers(args: &Args) -> Result<String> {
    let writes_max = (args.durability == Durability::Replicated).then_some(150.0);
    keyed(args, &[KeyedSetup { kind: DiskKind::Cloud(args.volume), brokers: 3, writes_max }])
}

/// Sends 1 MB/s to 500 partitions, and returns a Markdown table.
fn keyed(args: &Args, setups: &[KeyedSetup]) -> Result<String> {
    let mut table = String::from(report::TABLE_HEADER);
    for &KeyedSetup { kind, brokers, writes_max } in setups {
        let name = format!("replication factor {brokers}, {kind}");
        println!("keyed: {name}");
        let disk = BenchDisk::create(kind, brokers)?;
        let rounds = run_rounds(args, &disk, 500, |target, _| measure_keyed(&disk, target))?;
        let klamm = median(rounds.klamm.iter().map(|round| round.writes_per_second));
        let verdict = writes_max.map(|limit| AtMost(limit).evaluate(klamm)).unwrap_or_default();
        if let Err(error) = &rounds.kafka {
            let p99 = median(rounds.klamm.iter().map(|round| round.p99_ms));
            writeln!(table, "| {name}: p99 | {p99:.3} ms | {error:#} | | |")?;
            writeln!(table, "| … write requests per broker | {klamm:.0}/s | | | {verdict} |")?;
            continue;
        }
        let pairs = rounds.into_pairs()?;
        let p99: Vec<_> = pairs.iter().map(|(klamm, kafka)| (klamm.p99_ms, kafka.p99_ms)).collect();
        table += &report::row(
            &format!("{name}: p99"),
            "ms",
            &p99,
            writes_max.is_none().then_some(AtMost(1.0)),
        );
        let kafka = median(pairs.iter().map(|(_, kafka)| kafka.writes_per_second));
        writeln!(
            table,
            "| … write requests per broker | {klamm:.0}/s | {kafka:.0}/s | | {verdict} |"
        )?;
    }
    Ok(table)
}

fn measure_keyed(disk: &BenchDisk, target: &Target) -> Result<KeyedRound> {
    let load = keyed_load(target.clone(), 1_000_000);
    std::thread::scope(|scope| {
        let running = scope.spawn(|| latency::run(&load));
        std::thread::sleep(Duration::from_secs(load.warm_up));
        let started_at = Instant::now();
        let before = disk.write_requests()?;
        let p99_ms = running.join().expect("the load does not panic")?.p99_ms;
        let writes_per_second =
            (disk.write_requests()? - before) / started_at.elapsed().as_secs_f64();
        Ok(KeyedRound { p99_ms, writes_per_second })
    })
}

struct PerfTestRound {
    mib_per_second: f64,
    cpu_seconds: f64,
}

/// Runs `kafka-producer-perf-test` against one broker, and returns a Markdown table.
pub(super) fn perf_test(args: &Args, tools: &Kafka) -> Result<String> {
    let mut table = String::from(report::TABLE_HEADER);
    for (kind, rate_min, cpu_max) in
        [(DiskKind::Cloud(args.volume), 0.6, None), (DiskKind::Plain, 1.0, Some(0.8))]
    {
        let disk = BenchDisk::create(kind, 1)?;
        let pairs =
            run_rounds(args, &disk, args.partitions, |target, _| measure_perf_test(tools, target))?
                .into_pairs()?;
        let rates: Vec<_> = pairs
            .iter()
            .map(|(klamm, kafka)| (klamm.mib_per_second, kafka.mib_per_second))
            .collect();
        table +=
            &report::row(&format!("{kind}: throughput"), "MiB/s", &rates, Some(AtLeast(rate_min)));
        let cpu: Vec<_> =
            pairs.iter().map(|(klamm, kafka)| (klamm.cpu_seconds, kafka.cpu_seconds)).collect();
        table += &report::row("… CPU", "s", &cpu, cpu_max.map(AtMost));
    }
    Ok(table)
}

fn measure_perf_test(tools: &Kafka, target: &Target) -> Result<PerfTestRound> {
    let arguments = format!(
        "--topic {} --num-records {PERF_TEST_RECORDS} --record-size 1000 --throughput -1 --bootstrap-server {}",
        target.topic, target.broker
    );
    let meter = Meter::start(&target.pids)?;
    let output = tools.run_tool(
        "org.apache.kafka.tools.ProducerPerformance",
        &arguments.split(' ').collect::<Vec<_>>(),
    )?;
    let summary =
        output.lines().find(|line| line.starts_with(&format!("{PERF_TEST_RECORDS} records sent")));
    let rate =
        summary.and_then(|line| line.split_once('(')?.1.split_once(" MB/sec")?.0.parse().ok());
    Ok(PerfTestRound {
        mib_per_second: rate
            .with_context(|| format!("the tool did not send all records: {output}"))?,
        cpu_seconds: meter.stop()?.server_cpu(),
    })
}

/// The results of both systems, without the round that warms them up.
pub(super) struct Rounds<T> {
    klamm: Vec<T>,
    kafka: Result<Vec<T>>,
}

impl<T> Rounds<T> {
    pub(super) fn into_pairs(self) -> Result<Vec<(T, T)>> {
        Ok(self.klamm.into_iter().zip(self.kafka?).collect())
    }
}

/// Measures Klamm and Kafka in ABBA order, each time with a new topic, whose settings `measure` gets. One more pair warms them up. If Kafka fails, it
/// is stopped and Klamm goes on alone, because three JVMs can overload a small machine until requests time out.
pub(super) fn run_rounds<T>(
    args: &Args,
    disk: &BenchDisk,
    partitions: i32,
    measure: impl Fn(&Target, &[String]) -> Result<T>,
) -> Result<Rounds<T>> {
    let klamm = disk.launch("klamm", Product::Klamm(args.klamm.clone()), &args.settings)?;
    let mut kafka =
        Ok(disk.launch("kafka", Product::kafka()?, &[super::KAFKA_DELETE_DELAY.to_owned()])?);
    let (mut klamm_results, mut kafka_results) = (Vec::new(), Vec::new());
    let guarantees = args.guarantees();
    let started_at = Instant::now();
    for number in 0..=args.pairs {
        let run_round = |cluster: &Cluster, durability: Option<&str>| -> Result<T> {
            let target = Target::for_cluster(cluster, &format!("round-{number}"), partitions)?;
            let settings = settings(durability);
            load::prepare_topic(&target, &settings)?;
            let result = measure(&target, &settings)?;
            load::delete_topic(&target)?;
            wait_for_deletion(&target.pids)?;
            Ok(result)
        };
        let is_klamm_first = number % 2 == 0;
        for is_klamm in [is_klamm_first, !is_klamm_first] {
            if is_klamm {
                let result = run_round(&klamm, Some(guarantees.klamm.klamm_setting()));
                klamm_results.push(result.context("Klamm's round failed")?);
            } else if let Ok(cluster) = &kafka {
                let result = run_round(cluster, guarantees.kafka.kafka_setting());
                match result.context("Kafka's round failed") {
                    Ok(result) => kafka_results.push(result),
                    Err(error) => kafka = Err(error),
                }
            }
        }
        println!("  {number} of {} pairs after {} s", args.pairs, started_at.elapsed().as_secs());
    }
    Ok(Rounds {
        klamm: klamm_results.split_off(1),
        kafka: kafka.map(|_| kafka_results.split_off(1)),
    })
}
