//! Compares Klamm with Apache Kafka and a baseline server, in one run.
//!
//! Both systems are started once, in cgroups with equal memory limits, and alternate in ABBA order.
//! They get the same generator and the same bytes, and each record is verified when it is read
//! back. A warm-up keeps the JVM's JIT compilation out of the results. A pair of rounds is
//! discarded if other processes used more than 5% of the machine (10% with three brokers each), and
//! no ratio is reported for fewer than three pairs.

mod background;
pub(crate) mod cgroup;
mod cluster;
mod defaults;
pub(crate) mod disk;
pub(crate) mod guarantees;
mod neighbor;
pub(crate) mod process;
pub(crate) mod report;
mod shapes;
mod topics;

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use e2e::kafka::{KAFKA_VERSION, Kafka};
use serde::Serialize;

use self::cluster::BenchCluster;
use self::guarantees::{Durability, Guarantees};
use self::process::BrokerProcess;
use self::report::FOREIGN_CPU_MAX;
pub(crate) use self::report::median;
use crate::latency::{self, LatencyStats};
use crate::load::{self, FetchArgs, FetchStats, ProduceArgs, ProduceStats, Target};
use crate::usage::{Cost, Meter, resident_bytes};
use crate::volume;

const GB: u64 = 1_000_000_000;
const MIB: f64 = 1_048_576.0;
/// The load that warms up the JVM: its CPU cost keeps falling for the first 5 GB.
const WARM_UP_BYTES: u64 = 5 * GB;
const WARM_UP_SECONDS: u64 = 25;
pub(crate) const RECORD_BYTES: usize = 1024;
/// Consumers that read the bulk topic at the same time.
const CONSUMERS: u64 = 3;
/// How many times startup is timed.
const STARTUP_SAMPLES: usize = 5;
/// How long a broker idles before its memory is measured.
const IDLE_TIME: Duration = Duration::from_secs(10);
/// How long both systems take to remove deleted files.
const DELETE_DELAY: Duration = Duration::from_secs(2);
/// Kafka ignores a deleted topic's own delay. By default, it would remove the files during a later round.
const KAFKA_DELETE_DELAY: &str = "log.segment.delete.delay.ms=1000";
/// How long to wait for a broker to close deleted files, and then to become idle.
const RECLAIM_SECONDS_MAX: u32 = 60;
/// The largest fraction of a core that an idle broker uses.
const IDLE_CPU_MAX: f64 = 0.05;

#[derive(clap::Args)]
pub(crate) struct Args {
    /// The `klamm` binary, built for release.
    #[arg(long)]
    klamm: PathBuf,
    /// Run three short pairs. Unless --only is given, run only `replicated` and `topics`.
    #[arg(long)]
    quick: bool,
    /// Seconds of each measurement at a fixed rate.
    #[arg(long, default_value_t = 8, default_value_if("quick", "true", "2"))]
    seconds: u64,
    /// Valid pairs of rounds required per mode.
    #[arg(long, default_value_t = 5, default_value_if("quick", "true", "3"))]
    pairs: usize,
    /// Bytes of record values per round.
    #[arg(long, default_value_t = 2 * GB)]
    bytes: u64,
    /// Memory limit of each system, including its page cache.
    #[arg(long, default_value_t = 4 << 30)]
    memory: u64,
    /// Partitions of the topic.
    #[arg(long, default_value_t = 12)]
    partitions: i32,
    /// Bytes on disk at a restart after kill -9.
    #[arg(long, default_value_t = 12 * GB)]
    restart_bytes: u64,
    /// Only these parts: start, replicated, fsync, shapes, restart, topics, backlog, cluster, keyed,
    /// perf-test, neighbor, background, keyed-cluster.
    #[arg(long, value_delimiter = ',')]
    only: Vec<String>,
    /// Klamm's durability in the parts cluster, keyed, perf-test, background and keyed-cluster.
    #[arg(long, value_enum, default_value_t = Durability::Fsync)]
    durability: Durability,
    /// Give Kafka equal guarantees: `flush.messages=1` wherever Klamm's topics have fsync.
    #[arg(long)]
    kafka_flush: bool,
    #[command(flatten)]
    volume: volume::Spec,
    /// A further broker setting for Klamm, `key=value`.
    #[arg(long = "set")]
    settings: Vec<String>,
    /// Also append each round to this file, as a line of JSON.
    #[arg(long)]
    out: Option<PathBuf>,
}

impl Args {
    /// Returns the guarantees of the parts that follow `--durability`.
    fn guarantees(&self) -> Guarantees {
        self.guarantees_with(self.durability)
    }

    fn guarantees_with(&self, klamm: Durability) -> Guarantees {
        Guarantees { klamm, kafka: if self.kafka_flush { klamm } else { Durability::Replicated } }
    }
}

/// A part that runs pairs of rounds: Klamm's durability and the load parameters.
#[derive(Clone, Copy)]
struct Mode {
    name: &'static str,
    durability: Durability,
    /// Records per second in the fixed-rate measurements, which both systems can sustain.
    rate: u64,
    /// The largest fraction of the machine that other processes, including the idle system, may use
    /// during a valid pair.
    other_cpu_max: f64,
}

/// The parts of the comparison. `cluster` uses three brokers each, with three replicas and a
/// minimum ISR of two.
const PARTS: [&str; 13] = [
    "start",
    "replicated",
    "fsync",
    "shapes",
    "restart",
    "topics",
    "backlog",
    "cluster",
    "keyed",
    "perf-test",
    "neighbor",
    "background",
    "keyed-cluster",
];

/// 10 MB/s of 1 KiB records.
const MODES: [Mode; 2] = [
    Mode {
        name: "replicated",
        durability: Durability::Replicated,
        rate: 9_765,
        other_cpu_max: FOREIGN_CPU_MAX,
    },
    Mode {
        name: "fsync",
        durability: Durability::Fsync,
        rate: 9_765,
        other_cpu_max: FOREIGN_CPU_MAX,
    },
];

/// Three replicas.
fn cluster_mode(args: &Args) -> Mode {
    Mode {
        name: "cluster",
        durability: args.durability,
        // Three Kafka brokers on two cores fall behind at 10 MB/s.
        rate: 976,
        other_cpu_max: 2.0 * FOREIGN_CPU_MAX,
    }
}

/// A running broker or cluster that takes part in the comparison.
trait SystemUnderTest {
    /// Returns the name used in reports.
    fn name(&self) -> &'static str;

    /// Returns a load target for one of its topics.
    fn target(&self, topic: &str, partitions: i32) -> Result<Target>;

    /// Prepares for a round. The brokers are serving when this returns.
    fn resume(&mut self) -> Result<()> {
        Ok(())
    }

    /// Called after each round.
    fn pause(&mut self) -> Result<()> {
        Ok(())
    }
}

impl SystemUnderTest for BrokerProcess {
    fn name(&self) -> &'static str {
        self.name
    }

    fn target(&self, topic: &str, partitions: i32) -> Result<Target> {
        BrokerProcess::target(self, topic, partitions)
    }
}

/// The results of one round of one system.
#[derive(Debug, Serialize)]
pub(crate) struct Round {
    mode: &'static str,
    peer: &'static str,
    durability: Durability,
    produce: ProduceStats,
    /// One consumer that starts after the producers have finished.
    first_fetch: FetchStats,
    fetch: FetchStats,
    /// One record per request, without concurrent consumers.
    small: ProduceStats,
    latency: LatencyStats,
    after_delete: LatencyStats,
}

impl Round {
    /// Returns the largest fraction of the machine that other processes used during any
    /// measurement.
    fn foreign_share(&self) -> f64 {
        self.costs().map(Cost::foreign_share).fold(0.0, f64::max)
    }

    fn costs(&self) -> impl Iterator<Item = &Cost> {
        [
            &self.produce.cost,
            &self.fetch.cost,
            &self.small.cost,
            &self.latency.cost,
            &self.after_delete.cost,
        ]
        .into_iter()
    }
}

pub(crate) fn run(args: &Args) -> Result<()> {
    for part in &args.only {
        ensure!(
            PARTS.contains(&part.as_str()),
            "unknown part {part}; choose from {}",
            PARTS.join(", ")
        );
    }
    let jars = Kafka::find()?.context("the comparison needs java and mvn")?;
    let temp = tempfile::Builder::new().prefix("klamm-bench-").tempdir()?;
    let dir = |name: &str| temp.path().join(name);
    println!(
        "klamm against Apache Kafka {KAFKA_VERSION}, {} MiB each, {} partitions, {} GB per round",
        args.memory >> 20,
        args.partitions,
        args.bytes as f64 / GB as f64
    );
    let is_selected = |part: &str| match args.only.is_empty() {
        true => !args.quick || ["replicated", "topics"].contains(&part),
        false => args.only.iter().any(|name| name == part),
    };
    if is_selected("start") {
        compare_startup(args, &jars, &dir("starts"))?;
    }
    let mut klamm = BrokerProcess::klamm(&args.klamm, &dir("klamm"), args.memory, &args.settings)?;
    let mut kafka = BrokerProcess::kafka(&jars, &dir("kafka"), args.memory)?;
    if ["replicated", "fsync", "shapes"].into_iter().any(is_selected) {
        klamm.start_and_write("first", 1)?;
        kafka.start_and_write("first", 1)?;
        std::thread::sleep(IDLE_TIME);
        let idle = |system: &BrokerProcess| anyhow::Ok(resident_bytes(system.pid()?)? as f64 / MIB);
        print_ratio("idle memory in MiB", idle(&klamm)?, idle(&kafka)?, 0.07);
        for system in [&mut klamm, &mut kafka] {
            warm_up(args, system).with_context(|| format!("{}'s warm-up", system.name))?;
        }
        for mode in MODES.iter().filter(|mode| is_selected(mode.name)) {
            let pairs = run_pairs(args, *mode, &mut klamm, &mut kafka)?;
            print_part(mode.name, args.guarantees_with(mode.durability), &report::table(&pairs)?);
        }
        if is_selected("shapes") {
            print_part("shapes", Guarantees::NO_SYNCS, &shapes::run(args, &kafka, &dir("shapes"))?);
        }
        klamm.kill()?;
        kafka.kill()?;
        if is_selected("replicated") {
            run_baseline(args, &dir("baseline"))?;
        }
    }
    if is_selected("restart") {
        let (klamm_result, kafka_result) =
            (measure_restart(args, &mut klamm)?, measure_restart(args, &mut kafka)?);
        print_ratio("seconds to restart after kill -9", klamm_result, kafka_result, 0.05);
    }
    if is_selected("topics") {
        topics::run(&mut klamm)?;
    }
    drop((klamm, kafka));
    if is_selected("backlog") {
        crate::tiers::backlog(args.klamm.clone(), args.pairs)?;
    }
    if is_selected("cluster") {
        compare_clusters(args)?;
    }
    if is_selected("keyed") {
        print_part("keyed", args.guarantees(), &defaults::keyed_on_one_broker(args)?);
    }
    if is_selected("perf-test") {
        print_part("perf-test", args.guarantees(), &defaults::perf_test(args, &jars)?);
    }
    if is_selected("neighbor") {
        println!("\n### neighbor\n\n{}", neighbor::run(args)?);
    }
    if is_selected("background") {
        print_part("background", args.guarantees(), &background::run(args)?);
    }
    if is_selected("keyed-cluster") {
        print_part("keyed-cluster", args.guarantees(), &defaults::keyed_on_three_brokers(args)?);
    }
    Ok(())
}

fn print_part(name: &str, guarantees: Guarantees, table: &str) {
    println!("\n### {name}\n\n{guarantees}\n\n{table}");
}

fn print_ratio(name: &str, klamm_result: f64, kafka_result: f64, target: f64) {
    let (ratio, target) = (klamm_result / kafka_result, report::Target::AtMost(target));
    println!(
        "{name}: klamm {klamm_result:.2}, kafka {kafka_result:.2}, ratio {ratio:.3}; {}",
        target.evaluate(ratio)
    );
}

/// Runs the comparison with three brokers each.
fn compare_clusters(args: &Args) -> Result<()> {
    let mut klamm = BenchCluster::klamm(&args.klamm, args.memory, &args.settings)?;
    let mut kafka = BenchCluster::kafka(args.memory)?;
    for system in [&mut klamm, &mut kafka] {
        warm_up(args, system).with_context(|| format!("{}'s warm-up", system.name()))?;
    }
    let pairs = run_pairs(args, cluster_mode(args), &mut klamm, &mut kafka)?;
    print_part("cluster", args.guarantees(), &report::table(&pairs)?);
    Ok(())
}

/// Times startup on an empty directory, until the first record is acknowledged.
fn compare_startup(args: &Args, jars: &Kafka, dir: &Path) -> Result<()> {
    let (mut klamm_result, mut kafka_result) = (Vec::new(), Vec::new());
    for _ in 0..STARTUP_SAMPLES {
        let mut klamm = BrokerProcess::klamm(&args.klamm, dir, args.memory, &args.settings)?;
        klamm_result.push(klamm.start_and_write("first", 1)?.as_secs_f64());
        klamm.erase()?;
        let mut kafka = BrokerProcess::kafka(jars, dir, args.memory)?;
        kafka_result.push(kafka.start_and_write("first", 1)?.as_secs_f64());
        kafka.erase()?;
    }
    let (klamm_result, kafka_result) =
        (median(klamm_result.into_iter()), median(kafka_result.into_iter()));
    println!(
        "start to first acknowledgement: klamm {klamm_result:.3} s, kafka {kafka_result:.3} s"
    );
    Ok(())
}

fn warm_up(args: &Args, system: &mut impl SystemUnderTest) -> Result<()> {
    println!("{} warms up with {} GB", system.name(), WARM_UP_BYTES / GB);
    system.resume()?;
    let target = system.target("warm-up", args.partitions)?;
    load::prepare_topic(&target, &settings(None))?;
    let produced = load::produce(&bulk_produce(&target, WARM_UP_BYTES))?;
    load::fetch(&verified_fetch(&target, produced.records))?;
    load::delete_topic(&target)?;
    // Also warm up the code paths for long polls and small requests.
    let target = system.target("warm-up-latency", args.partitions)?;
    load::prepare_topic(&target, &settings(None))?;
    measure_latency(
        &target,
        if target.replicas > 1 { cluster_mode(args) } else { MODES[0] },
        if system.name() == "kafka" { WARM_UP_SECONDS } else { 1 },
    )?;
    load::delete_topic(&target)?;
    wait_for_deletion(&target.pids)?;
    system.pause()
}

/// Alternates between the systems until there are enough valid pairs.
fn run_pairs<C: SystemUnderTest>(
    args: &Args,
    mode: Mode,
    klamm: &mut C,
    kafka: &mut C,
) -> Result<Vec<(Round, Round)>> {
    let guarantees = args.guarantees_with(mode.durability);
    let run_turn = |system: &mut C, durability| {
        println!("{}: running {}", mode.name, system.name());
        run_round(args, Mode { durability, ..mode }, system)
            .with_context(|| format!("{}'s round", system.name()))
    };
    let mut valid_pairs = Vec::new();
    let attempts = args.pairs * 2;
    for number in 0..attempts {
        let (klamm_result, kafka_result) = if number % 2 == 0 {
            let klamm_result = run_turn(klamm, guarantees.klamm)?;
            (klamm_result, run_turn(kafka, guarantees.kafka)?)
        } else {
            let kafka_result = run_turn(kafka, guarantees.kafka)?;
            (run_turn(klamm, guarantees.klamm)?, kafka_result)
        };
        let foreign = klamm_result.foreign_share().max(kafka_result.foreign_share());
        for round in [&klamm_result, &kafka_result] {
            save_round(args, round)?;
        }
        if foreign > mode.other_cpu_max {
            println!("pair {number} is discarded: other processes used {:.1} %", foreign * 100.0);
            continue;
        }
        valid_pairs.push((klamm_result, kafka_result));
        println!("{} pair {} of {}", mode.name, valid_pairs.len(), args.pairs);
        if valid_pairs.len() == args.pairs {
            return Ok(valid_pairs);
        }
    }
    anyhow::bail!(
        "{}: only {} of {attempts} pairs are valid, {} are required; the machine is too busy for a ratio",
        mode.name,
        valid_pairs.len(),
        args.pairs
    )
}

/// Runs one round: latency, single records, bulk produce and fetch, and latency again after the
/// bulk topic is deleted.
fn run_round(args: &Args, mode: Mode, system: &mut impl SystemUnderTest) -> Result<Round> {
    system.resume()?;
    let setting = match system.name() {
        "kafka" => mode.durability.kafka_setting(),
        _ => Some(mode.durability.klamm_setting()),
    };
    let topic = |name| {
        let target = system.target(name, args.partitions)?;
        load::prepare_topic(&target, &settings(setting)).map(|()| target)
    };
    let [latency_topic, small_topic, after_delete_topic, bulk_topic] =
        [topic("latency")?, topic("small")?, topic("after-delete")?, topic("bulk")?];
    let pids = bulk_topic.pids.clone();
    let latency = measure_latency(&latency_topic, mode, args.seconds)?;
    let small = load::produce(&unbatched(&small_topic, mode, args.seconds))?;
    load::fetch(&verified_fetch(&small_topic, small.records))?;
    let produce = load::produce(&pipelined(&bulk_topic, args.bytes))?;
    let first_fetch =
        load::fetch(&FetchArgs { verify: false, ..verified_fetch(&bulk_topic, produce.records) })?;
    let fetch = fetch_concurrently(&bulk_topic, produce.records)?;
    load::fetch(&verified_fetch(&bulk_topic, produce.records))?;
    load::delete_topic(&bulk_topic)?;
    let after_delete = measure_latency(&after_delete_topic, mode, args.seconds)?;
    [latency_topic, small_topic, after_delete_topic].iter().try_for_each(load::delete_topic)?;
    wait_for_deletion(&pids)?;
    system.pause()?;
    Ok(Round {
        mode: mode.name,
        peer: system.name(),
        durability: mode.durability,
        produce,
        first_fetch,
        fetch,
        small,
        latency,
        after_delete,
    })
}

/// Waits until the brokers have freed the space of deleted topics, which would disturb the next round.
pub(crate) fn wait_for_deletion(pids: &[u32]) -> Result<()> {
    std::thread::sleep(DELETE_DELAY);
    for pid in pids {
        let is_deleted = |entry: std::fs::DirEntry| {
            entry
                .path()
                .read_link()
                .is_ok_and(|it| it.to_string_lossy().ends_with(".log (deleted)"))
        };
        for _ in 0..RECLAIM_SECONDS_MAX {
            if !std::fs::read_dir(format!("/proc/{pid}/fd"))?.flatten().any(is_deleted) {
                break;
            }
            std::thread::sleep(Duration::from_secs(1));
        }
    }
    for _ in 0..RECLAIM_SECONDS_MAX {
        let meter = Meter::start(pids)?;
        // The file system discards freed blocks after its next commit. Without this, the first
        // fsync of the next round would cause that, and wait for it.
        rustix::fs::sync();
        std::thread::sleep(Duration::from_secs(1));
        let cost = meter.stop()?;
        if cost.server_cpu() <= IDLE_CPU_MAX * cost.seconds * pids.len() as f64 {
            break;
        }
    }
    Ok(())
}

fn measure_latency(target: &Target, mode: Mode, seconds: u64) -> Result<LatencyStats> {
    latency::run(&latency::Args {
        target: target.clone(),
        rate: mode.rate,
        seconds,
        warm_up: 1,
        record_bytes: RECORD_BYTES,
        // With a request for each record, Kafka falls seconds behind on two cores.
        batch_records: 10,
        sticky_batches: 1,
        request_batches: 1,
    })
}

fn unbatched(target: &Target, mode: Mode, seconds: u64) -> ProduceArgs {
    ProduceArgs {
        batch_records: 1,
        rate: Some(mode.rate),
        ..bulk_produce(target, mode.rate * RECORD_BYTES as u64 * seconds)
    }
}

/// Batches of 256 KiB, with a connection for each partition.
fn pipelined(target: &Target, bytes: u64) -> ProduceArgs {
    ProduceArgs {
        batch_records: 256,
        connections: target.partitions.unsigned_abs(),
        ..bulk_produce(target, bytes)
    }
}

/// The consumers check nothing, so that they are not the bottleneck.
fn fetch_concurrently(target: &Target, records: u64) -> Result<FetchStats> {
    let args = FetchArgs { verify: false, ..verified_fetch(target, records) };
    let meter = Meter::start(&target.pids)?;
    let bytes = std::thread::scope(|scope| {
        let consumers: Vec<_> =
            (0..CONSUMERS).map(|_| scope.spawn(|| load::fetch(&args))).collect();
        consumers
            .into_iter()
            .map(|it| Ok(it.join().expect("a consumer does not panic")?.bytes))
            .sum::<Result<u64>>()
    })?;
    Ok(FetchStats { records: CONSUMERS * records, bytes, verified: false, cost: meter.stop()? })
}

fn run_baseline(args: &Args, dir: &Path) -> Result<()> {
    let mut rounds = Vec::new();
    for _ in 0..args.pairs {
        let mut baseline = BrokerProcess::baseline(dir, args.memory)?;
        baseline.start()?;
        let target = baseline.target("bench", args.partitions)?;
        load::wait_until_listening(&target)?;
        // Wait for the previous round's page cache to be freed, as the broker rounds do.
        std::thread::sleep(3 * DELETE_DELAY);
        let small = load::produce(&unbatched(&target, MODES[0], args.seconds))?;
        let ProduceStats { bytes, cost, .. } = load::produce(&pipelined(&target, args.bytes))?;
        baseline.erase()?;
        let (gb, per_record) =
            (bytes as f64 / GB as f64, small.cost.server_cpu() / small.records as f64);
        rounds.push([1e3 * gb / cost.seconds, cost.server_cpu() / gb, 1e6 * per_record]);
    }
    let [rate, cpu, small] = [0, 1, 2].map(|index| median(rounds.iter().map(|it| it[index])));
    println!(
        "baseline: produce {rate:.0} MB/s at {cpu:.3} s/GB; {small:.1} µs per unbatched record"
    );
    Ok(())
}

/// Kills a broker with a large log, and returns the seconds until every partition accepts records
/// again. Verifies that none were lost.
fn measure_restart(args: &Args, system: &mut BrokerProcess) -> Result<f64> {
    system.start_and_write("first", 1)?;
    let target = system.target("large", args.partitions)?;
    load::prepare_topic(&target, &settings(None))?;
    let produced = load::produce(&bulk_produce(&target, args.restart_bytes))?;
    system.kill()?;
    let seconds = system.start_and_write("large", args.partitions)?.as_secs_f64();
    let added = u64::from(args.partitions.unsigned_abs());
    load::fetch(&verified_fetch(
        &system.target("large", args.partitions)?,
        produced.records + added,
    ))?;
    system.erase().map(|()| seconds)
}

/// Returns the settings of a topic.
pub(crate) fn settings(extra: Option<&str>) -> Vec<String> {
    // Delete files quickly, so that both systems free their page cache before the next round.
    ["file.delete.delay.ms=1000"].into_iter().chain(extra).map(str::to_owned).collect()
}

/// Returns the arguments for producing `bytes` of record values.
pub(crate) fn bulk_produce(target: &Target, bytes: u64) -> ProduceArgs {
    ProduceArgs {
        target: target.clone(),
        bytes,
        batch_records: 64,
        record_bytes: RECORD_BYTES,
        inflight: 5,
        connections: 4.min(target.partitions.unsigned_abs()),
        rate: None,
    }
}

/// Returns the arguments for reading a whole topic and verifying every byte.
pub(crate) fn verified_fetch(target: &Target, records: u64) -> FetchArgs {
    FetchArgs { target: target.clone(), records, verify: true, max_bytes: 16 << 20 }
}

fn save_round(args: &Args, round: &Round) -> Result<()> {
    let Some(path) = &args.out else { return Ok(()) };
    let mut file = std::fs::OpenOptions::new().create(true).append(true).open(path)?;
    std::io::Write::write_all(&mut file, (serde_json::to_string(round)? + "\n").as_bytes())?;
    Ok(())
}
