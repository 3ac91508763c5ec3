//! Klamm and Apache Kafka side by side, in one run, with the floor beside them.
//!
//! Both are started once, in memory groups of equal size, and take turns in the order ABBA: the same
//! generator, the same fixed bytes, each record verified when it is read back. What Kafka's virtual
//! machine still has to compile is paid for by a warm-up. A pair during which others used more than a
//! twentieth of the machine does not count (a tenth with three brokers each),
//! and fewer than three pairs give no ratio.

pub(crate) mod cgroup;
mod cluster;
pub(crate) mod peer;
mod topics;
mod verdict;

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use e2e::kafka::{KAFKA_VERSION, Kafka};
use serde::Serialize;

use self::cluster::Trio;
use self::peer::Peer;
use self::verdict::FOREIGN_MAX;
pub(crate) use self::verdict::median;
use crate::latency::{self, Measured};
use crate::load::{self, FetchArgs, Fetched, ProduceArgs, Produced, Target};
use crate::server::{Cost, resident_bytes};

const GB: u64 = 1_000_000_000;
const MIB: f64 = 1_048_576.0;
/// What a virtual machine needs until its code is compiled: its cost fell for 5 GB.
const WARM_UP_BYTES: u64 = 5 * GB;
const WARM_UP_SECONDS: u64 = 25;
pub(crate) const RECORD_BYTES: usize = 1024;
/// Consumers that read the bulk topic at the same time.
const CONSUMERS: u64 = 3;
/// How often a start is timed.
const STARTS: usize = 5;
/// How long a broker rests until its idle memory is taken.
const REST: Duration = Duration::from_secs(10);
/// How long deleted files take to be gone, in both.
const DELETE_DELAY: Duration = Duration::from_secs(2);

#[derive(clap::Args)]
pub(crate) struct Args {
    /// The `klamm` binary, built for release.
    #[arg(long)]
    klamm: PathBuf,
    /// Run three short pairs. Without --only, just the parts replicated and topics.
    #[arg(long)]
    quick: bool,
    /// Seconds of each measurement at a fixed rate.
    #[arg(long, default_value_t = 8, default_value_if("quick", "true", "2"))]
    seconds: u64,
    /// Pairs that must count, per mode.
    #[arg(long, default_value_t = 5, default_value_if("quick", "true", "3"))]
    pairs: usize,
    /// Bytes of values per round.
    #[arg(long, default_value_t = 2 * GB)]
    bytes: u64,
    /// Memory of each contestant, its page cache included.
    #[arg(long, default_value_t = 4 << 30)]
    memory: u64,
    /// Partitions of the topic.
    #[arg(long, default_value_t = 12)]
    partitions: i32,
    /// Bytes on disk at a restart after kill -9.
    #[arg(long, default_value_t = 12 * GB)]
    restart_bytes: u64,
    /// Only these parts: start, replicated, fsync, restart, topics, backlog, cluster.
    #[arg(long, value_delimiter = ',')]
    only: Vec<String>,
    /// Also write each round there, as a line of JSON.
    #[arg(long)]
    out: Option<PathBuf>,
}

/// When a record is acknowledged, and the settings that say so.
#[derive(Clone, Copy)]
struct Mode {
    name: &'static str,
    klamm: &'static str,

    /// Single records per second: what both can carry.
    rate: u64,
    /// A pair counts while others, the one that waits for its turn among them, took at most this part of the machine.
    foreign_max: f64,
}

/// What can be compared. The last one is three brokers each: three replicas, of which two must be in sync.
const PARTS: [&str; 7] =
    ["start", "replicated", "fsync", "restart", "topics", "backlog", "cluster"];

/// 10 MB/s of 1 KiB records. Kafka does not sync in either mode.
const MODES: [Mode; 2] = [
    Mode {
        name: "replicated",
        klamm: "klamm.durability=replicated",

        rate: 9_765,
        foreign_max: FOREIGN_MAX,
    },
    Mode { name: "fsync", klamm: "klamm.durability=fsync", rate: 9_765, foreign_max: FOREIGN_MAX },
];

/// Three replicas at the defaults of both.
const REPLICAS: Mode = Mode {
    name: "cluster",
    klamm: "klamm.durability=replicated",
    // Three Kafka brokers on two cores fall behind at 10 MB/s.
    rate: 976,
    foreign_max: 2.0 * FOREIGN_MAX,
};

/// Who is compared: brokers that run.
trait Contestant {
    /// In tables.
    fn name(&self) -> &'static str;

    /// A topic of theirs.
    fn target(&self, topic: &str, partitions: i32) -> Result<Target>;

    /// Before their turn; once this ends, they serve.
    fn wake(&mut self) -> Result<()> {
        Ok(())
    }

    /// After their turn.
    fn rest(&mut self) -> Result<()> {
        Ok(())
    }
}

impl Contestant for Peer {
    fn name(&self) -> &'static str {
        self.name
    }

    fn target(&self, topic: &str, partitions: i32) -> Result<Target> {
        Peer::target(self, topic, partitions)
    }
}

/// What one contestant did in one turn.
#[derive(Debug, Serialize)]
pub(crate) struct Round {
    mode: &'static str,
    peer: &'static str,
    produce: Produced,
    fetch: Fetched,
    /// Single records, a request each, read by nobody meanwhile.
    small: Produced,
    latency: Measured,
    after_delete: Measured,
}

impl Round {
    /// The largest part of the machine that others used during one of its stretches.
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
        ensure!(PARTS.contains(&part.as_str()), "no part {part}; there are {}", PARTS.join(", "));
    }
    let jars = Kafka::find()?.context("the comparison needs java and mvn")?;
    let scratch = tempfile::Builder::new().prefix("klamm-bench-").tempdir()?;
    let folder = |name: &str| scratch.path().join(name);
    println!(
        "klamm against Apache Kafka {KAFKA_VERSION}, {} MiB each, {} partitions, {} GB per round",
        args.memory >> 20,
        args.partitions,
        args.bytes as f64 / GB as f64
    );
    let wanted = |part: &str| match args.only.is_empty() {
        true => !args.quick || ["replicated", "topics"].contains(&part),
        false => args.only.iter().any(|one| one == part),
    };
    if wanted("start") {
        starts(args, &jars, &folder("starts"))?;
    }
    let mut klamm = Peer::klamm(&args.klamm, &folder("klamm"), args.memory)?;
    let mut kafka = Peer::kafka(&jars, &folder("kafka"), args.memory)?;
    if wanted("replicated") || wanted("fsync") {
        klamm.start_and_write("first", 1)?;
        kafka.start_and_write("first", 1)?;
        std::thread::sleep(REST);
        let idle = |peer: &Peer| anyhow::Ok(resident_bytes(peer.pid()?)? as f64 / MIB);
        print_ratio("idle memory in MiB", idle(&klamm)?, idle(&kafka)?, 0.08);
        for peer in [&mut klamm, &mut kafka] {
            warm_up(args, peer).with_context(|| format!("{}'s warm-up", peer.name))?;
        }
        for mode in MODES.iter().filter(|mode| wanted(mode.name)) {
            let pairs = pairs(args, *mode, &mut klamm, &mut kafka)?;
            println!("\n### {}\n\n{}", mode.name, verdict::table(&pairs)?);
        }
        klamm.kill()?;
        kafka.kill()?;
        if wanted("replicated") {
            floor(args, &folder("floor"))?;
        }
    }
    if wanted("restart") {
        let (ours, theirs) = (restart(args, &mut klamm)?, restart(args, &mut kafka)?);
        print_ratio("seconds to restart after kill -9", ours, theirs, 0.05);
    }
    if wanted("topics") {
        topics::run(&mut klamm)?;
    }
    drop((klamm, kafka));
    if wanted("backlog") {
        crate::tiers::backlog(args.klamm.clone(), args.pairs)?;
    }
    if wanted("cluster") { clusters(args) } else { Ok(()) }
}

fn print_ratio(name: &str, ours: f64, theirs: f64, target: f64) {
    let (ratio, target) = (ours / theirs, verdict::Target::AtMost(target));
    println!(
        "{name}: klamm {ours:.2}, kafka {theirs:.2}, ratio {ratio:.3}; {}",
        target.judge(ratio)
    );
}

/// Three brokers each.
fn clusters(args: &Args) -> Result<()> {
    let mut klamm = Trio::klamm(&args.klamm, args.memory)?;
    let mut kafka = Trio::kafka(args.memory)?;
    for peer in [&mut klamm, &mut kafka] {
        warm_up(args, peer).with_context(|| format!("{}'s warm-up", peer.name()))?;
    }
    let pairs = pairs(args, REPLICAS, &mut klamm, &mut kafka)?;
    println!("\n### cluster\n\n{}", verdict::table(&pairs)?);
    Ok(())
}

/// From nothing to the first acknowledged record, each on an empty folder.
fn starts(args: &Args, jars: &Kafka, folder: &Path) -> Result<()> {
    let (mut ours, mut theirs) = (Vec::new(), Vec::new());
    for _ in 0..STARTS {
        let mut klamm = Peer::klamm(&args.klamm, folder, args.memory)?;
        ours.push(klamm.start_and_write("first", 1)?.as_secs_f64());
        klamm.erase()?;
        let mut kafka = Peer::kafka(jars, folder, args.memory)?;
        theirs.push(kafka.start_and_write("first", 1)?.as_secs_f64());
        kafka.erase()?;
    }
    let (ours, theirs) = (median(ours.into_iter()), median(theirs.into_iter()));
    println!("start to first acknowledgement: klamm {ours:.3} s, kafka {theirs:.3} s");
    Ok(())
}

fn warm_up(args: &Args, peer: &mut impl Contestant) -> Result<()> {
    println!("{} warms up with {} GB", peer.name(), WARM_UP_BYTES / GB);
    peer.wake()?;
    let target = peer.target("warm-up", args.partitions)?;
    load::prepare_topic(&target, &settings(None))?;
    let produced = load::produce(&bulk(&target, WARM_UP_BYTES))?;
    load::fetch(&whole(&target, produced.records))?;
    load::delete_topic(&target)?;
    // Long polls and small requests run other code.
    let target = peer.target("warm-up-latency", args.partitions)?;
    load::prepare_topic(&target, &settings(None))?;
    measure_latency(
        &target,
        if target.replicas > 1 { REPLICAS } else { MODES[0] },
        if peer.name() == "kafka" { WARM_UP_SECONDS } else { 1 },
    )?;
    load::delete_topic(&target)?;
    std::thread::sleep(DELETE_DELAY);
    peer.rest()
}

/// Takes turns until enough pairs count.
fn pairs<C: Contestant>(
    args: &Args,
    mode: Mode,
    klamm: &mut C,
    kafka: &mut C,
) -> Result<Vec<(Round, Round)>> {
    let turn = |peer: &mut C, setting| {
        println!("{}: the turn of {}", mode.name, peer.name());
        round(args, mode, peer, setting).with_context(|| format!("{}'s turn", peer.name()))
    };
    let mut counted = Vec::new();
    let attempts = args.pairs * 2;
    for number in 0..attempts {
        let (ours, theirs) = if number % 2 == 0 {
            let ours = turn(klamm, mode.klamm.into())?;
            (ours, turn(kafka, None)?)
        } else {
            let theirs = turn(kafka, None)?;
            (turn(klamm, mode.klamm.into())?, theirs)
        };
        let foreign = ours.foreign_share().max(theirs.foreign_share());
        for round in [&ours, &theirs] {
            keep(args, round)?;
        }
        if foreign > mode.foreign_max {
            println!("pair {number} does not count: others used {:.1} %", foreign * 100.0);
            continue;
        }
        counted.push((ours, theirs));
        println!("{} pair {} of {}", mode.name, counted.len(), args.pairs);
        if counted.len() == args.pairs {
            return Ok(counted);
        }
    }
    anyhow::bail!(
        "{}: {} of {attempts} pairs count, {} are asked for: the machine is not quiet, no ratio",
        mode.name,
        counted.len(),
        args.pairs
    )
}

/// One turn: latency, single records, bulk produce and fetch, and latency again after the bulk topic is deleted.
fn round(
    args: &Args,
    mode: Mode,
    peer: &mut impl Contestant,
    setting: Option<&str>,
) -> Result<Round> {
    peer.wake()?;
    let topic = |name| {
        let target = peer.target(name, args.partitions)?;
        load::prepare_topic(&target, &settings(setting)).map(|()| target)
    };
    let [quiet, single, later, large] =
        [topic("latency")?, topic("small")?, topic("after-delete")?, topic("bulk")?];
    let latency = measure_latency(&quiet, mode, args.seconds)?;
    let small = load::produce(&unbatched(&single, mode, args.seconds))?;
    load::fetch(&whole(&single, small.records))?;
    let produce = load::produce(&pipelined(&large, args.bytes))?;
    let fetch = fetch_together(&large, produce.records)?;
    load::fetch(&whole(&large, produce.records))?;
    load::delete_topic(&large)?;
    let after_delete = measure_latency(&later, mode, args.seconds)?;
    [quiet, single, later].iter().try_for_each(load::delete_topic)?;
    std::thread::sleep(DELETE_DELAY);
    peer.rest()?;
    Ok(Round { mode: mode.name, peer: peer.name(), produce, fetch, small, latency, after_delete })
}

fn measure_latency(target: &Target, mode: Mode, seconds: u64) -> Result<Measured> {
    latency::run(&latency::Args {
        target: target.clone(),
        rate: mode.rate,
        seconds,
        warm_up: 1,
        record_bytes: RECORD_BYTES,
        // With a request for each record, Kafka falls seconds behind on two cores.
        batch_records: 10,
    })
}

fn unbatched(target: &Target, mode: Mode, seconds: u64) -> ProduceArgs {
    ProduceArgs {
        batch_records: 1,
        rate: Some(mode.rate),
        ..bulk(target, mode.rate * RECORD_BYTES as u64 * seconds)
    }
}

/// Batches of 256 KiB, with a connection for each partition.
fn pipelined(target: &Target, bytes: u64) -> ProduceArgs {
    ProduceArgs {
        batch_records: 256,
        connections: target.partitions.unsigned_abs(),
        ..bulk(target, bytes)
    }
}

/// The consumers check nothing, so that they are not the bottleneck.
fn fetch_together(target: &Target, records: u64) -> Result<Fetched> {
    let args = FetchArgs { verify: false, ..whole(target, records) };
    let meter = crate::server::Meter::start(&target.pids)?;
    let bytes = std::thread::scope(|scope| {
        let consumers: Vec<_> =
            (0..CONSUMERS).map(|_| scope.spawn(|| load::fetch(&args))).collect();
        consumers
            .into_iter()
            .map(|it| Ok(it.join().expect("a consumer does not panic")?.bytes))
            .sum::<Result<u64>>()
    })?;
    Ok(Fetched { records: CONSUMERS * records, bytes, verified: false, cost: meter.stop()? })
}

fn floor(args: &Args, folder: &Path) -> Result<()> {
    let mut rounds = Vec::new();
    for _ in 0..args.pairs {
        let mut floor = Peer::floor(folder, args.memory)?;
        floor.start()?;
        let target = floor.target("bench", args.partitions)?;
        load::wait_until_open(&target)?;
        // As in a broker's turn, the pages of the previous round have been free for a while.
        std::thread::sleep(3 * DELETE_DELAY);
        let small = load::produce(&unbatched(&target, MODES[0], args.seconds))?;
        let Produced { bytes, cost, .. } = load::produce(&pipelined(&target, args.bytes))?;
        floor.erase()?;
        let (gb, per_record) =
            (bytes as f64 / GB as f64, small.cost.server_cpu() / small.records as f64);
        rounds.push([1e3 * gb / cost.seconds, cost.server_cpu() / gb, 1e6 * per_record]);
    }
    let [rate, cpu, small] = [0, 1, 2].map(|index| median(rounds.iter().map(|it| it[index])));
    println!("floor: produce {rate:.0} MB/s at {cpu:.3} s/GB; {small:.1} µs per unbatched record");
    Ok(())
}

/// Killed with much on disk: how long until every partition takes records again, and is all still there.
fn restart(args: &Args, peer: &mut Peer) -> Result<f64> {
    peer.start_and_write("first", 1)?;
    let target = peer.target("large", args.partitions)?;
    load::prepare_topic(&target, &settings(None))?;
    let produced = load::produce(&bulk(&target, args.restart_bytes))?;
    peer.kill()?;
    let took = peer.start_and_write("large", args.partitions)?.as_secs_f64();
    let added = u64::from(args.partitions.unsigned_abs());
    load::fetch(&whole(&peer.target("large", args.partitions)?, produced.records + added))?;
    peer.erase().map(|()| took)
}

fn settings(one: Option<&str>) -> Vec<String> {
    // Deleted at once, so that both give their pages back before the next turn.
    ["file.delete.delay.ms=1000"].into_iter().chain(one).map(str::to_owned).collect()
}

/// Sends so many bytes of values.
pub(crate) fn bulk(target: &Target, bytes: u64) -> ProduceArgs {
    let target = target.clone();
    ProduceArgs {
        target,
        bytes,
        batch_records: 64,
        record_bytes: RECORD_BYTES,
        inflight: 5,
        connections: 4,
        rate: None,
    }
}

/// Reads all of a topic, and checks every byte.
pub(crate) fn whole(target: &Target, records: u64) -> FetchArgs {
    FetchArgs { target: target.clone(), records, verify: true, max_bytes: 16 << 20 }
}

fn keep(args: &Args, round: &Round) -> Result<()> {
    let Some(path) = &args.out else { return Ok(()) };
    let mut file = std::fs::OpenOptions::new().create(true).append(true).open(path)?;
    std::io::Write::write_all(&mut file, (serde_json::to_string(round)? + "\n").as_bytes())?;
    Ok(())
}
