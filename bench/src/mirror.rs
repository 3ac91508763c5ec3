//! Mirrors: CPU per GB against MirrorMaker 2, the time of a cut-over, the age of group offsets, memory and distance.
//!
//! One Kafka broker has the records. Each round copies them once with a mirror into one Klamm broker, and once with
//! MirrorMaker 2 into a second Kafka broker. The source's CPU counts for neither.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use e2e::cache;
use e2e::cluster::{Cluster, Product, SECOND_CLUSTER};
use e2e::kafka::{KAFKA_VERSION, Kafka};
use e2e::process::{Process, wait_until_every};
use e2e::relay::Relay;
use wire::list_offsets::request::{ListOffsetsPartition, ListOffsetsTopic};

use crate::compare::median;
use crate::load::{ProduceArgs, Target, produce};
use crate::usage::{peak_memory, reset_peak_memory, total_cpu_seconds};

const PARTITIONS: i32 = 12;
const ROUND_TRIP: Duration = Duration::from_millis(80);
const TIMEOUT: Duration = Duration::from_secs(600);
const POLL_INTERVAL: Duration = Duration::from_millis(200);
const KAFKA_SETTINGS: [&str; 2] =
    ["offsets.topic.replication.factor=1", "offsets.topic.num.partitions=3"];

#[derive(clap::Args)]
pub(crate) struct Args {
    /// The klamm binary.
    #[arg(long)]
    klamm: PathBuf,
    /// Bytes that each round copies.
    #[arg(long, default_value_t = 1 << 30)]
    bytes: u64,
    /// Rounds after the one that warms up Java's compiler.
    #[arg(long, default_value_t = 3)]
    rounds: usize,
    /// Run only one part.
    #[arg(long, value_parser = ["cpu", "cutover", "memory", "distance"])]
    only: Option<String>,
}

pub(crate) fn run(args: &Args) -> Result<()> {
    let is_selected = |part: &str| args.only.as_ref().is_none_or(|it| it == part);
    let klamm = |count, settings: &[&str]| {
        Cluster::start_product(Product::Klamm(args.klamm.canonicalize()?), count, settings)
    };
    let kafka = || Cluster::start_product(Product::kafka()?, 1, &KAFKA_SETTINGS);
    if is_selected("cpu") {
        // Like Kafka, this broker does not call fsync.
        compare_cpu(args, &kafka()?, &klamm(1, &["klamm.durability=replicated"])?, &kafka()?)?;
    }
    if is_selected("cutover") {
        measure_cut_over(&kafka()?, &klamm(3, &["default.replication.factor=3"])?)?;
    }
    if is_selected("memory") {
        measure_memory(&klamm(1, &[SECOND_CLUSTER])?, &klamm(1, &[])?)?;
    }
    if is_selected("distance") {
        let (relay, source) = Relay::start(
            Product::kafka()?,
            &KAFKA_SETTINGS,
            ROUND_TRIP,
            std::sync::Arc::new(|_| ()),
        )?;
        measure_distance(args, &source, &relay, &klamm(1, &[])?)?;
    }
    Ok(())
}

fn fill(source: &Cluster, topic: &str, partitions: i32, bytes: u64) -> Result<u64> {
    Ok(produce(&load_of(source, topic, partitions, bytes)?)?.records)
}

/// Creates the topic.
fn load_of(source: &Cluster, topic: &str, partitions: i32, bytes: u64) -> Result<ProduceArgs> {
    let target = Target::for_cluster(source, topic, partitions)?;
    crate::load::prepare_topic(&target, &[])?;
    let batch_records =
        usize::try_from((bytes >> 10) / u64::from(partitions.unsigned_abs()))?.clamp(1, 64);
    Ok(ProduceArgs {
        target,
        bytes,
        batch_records,
        record_bytes: 1024,
        inflight: 5,
        connections: 1,
        rate: None,
    })
}

/// Waits until a single broker has this many records of a topic.
fn wait_for_records(cluster: &Cluster, topic: &str, partitions: i32, records: u64) -> Result<()> {
    let latest = |partition_index| ListOffsetsPartition {
        partition_index,
        timestamp: -1,
        ..Default::default()
    };
    let topic = ListOffsetsTopic {
        name: topic.into(),
        partitions: (0..partitions).map(latest).collect(),
        ..Default::default()
    };
    let request =
        wire::ListOffsetsRequest { replica_id: -1, topics: vec![topic], ..Default::default() };
    wait_until_every(POLL_INTERVAL, "the records are copied", TIMEOUT, || {
        let response = e2e::requests::send_request(cluster.address(1), &request, TIMEOUT)?;
        let ends = response.topics.iter().flat_map(|it| &it.partitions).map(|it| it.offset.max(0));
        Ok((ends.sum::<i64>().unsigned_abs() >= records).then_some(()))
    })
}

fn cpu(pids: &[u32]) -> Result<f64> {
    total_cpu_seconds(pids).map(|(user, system)| user + system)
}

fn compare_cpu(args: &Args, source: &Cluster, klamm: &Cluster, kafka: &Cluster) -> Result<()> {
    let dir = tempfile::tempdir()?;
    let maker = start_mirror_maker(source, kafka, dir.path())?;
    let (gigabytes, mut rounds) = (args.bytes as f64 / 1e9, Vec::new());
    println!("| Round | Klamm broker | MirrorMaker 2 | Its target broker | (CPU seconds per GB)");
    for round in 0..=args.rounds {
        let (topic, before) =
            (format!("round-{round}"), [cpu(&[maker.id()])?, cpu(&kafka.pids())?]);
        let records = fill(source, &topic, PARTITIONS, args.bytes)?;
        wait_for_records(kafka, &topic, PARTITIONS, records)
            .with_context(|| maker.recent_output())?;
        let java = [cpu(&[maker.id()])? - before[0], cpu(&kafka.pids())? - before[1]];

        let before = cpu(&klamm.pids())?;
        klamm.run_klamm(&format!(
            "mirror create {topic} --source {} --topics {topic}",
            source.bootstrap()
        ))?;
        wait_for_records(klamm, &topic, PARTITIONS, records)?;
        let costs = [cpu(&klamm.pids())? - before, java[0], java[1]].map(|it| it / gigabytes);
        klamm.run_klamm(&format!("mirror delete {topic}"))?;
        println!("| {round} | {:.2} | {:.2} | {:.2} |", costs[0], costs[1], costs[2]);
        rounds.extend((round > 0).then_some(costs));
    }
    let alone = median(rounds.iter().map(|it| it[0] / it[1]));
    let total = median(rounds.iter().map(|it| it[0] / (it[1] + it[2])));
    println!(
        "the Klamm broker needs {alone:.2} times MirrorMaker's CPU, and {total:.2} times that with its target broker"
    );
    Ok(())
}

fn start_mirror_maker(source: &Cluster, target: &Cluster, dir: &Path) -> Result<Process<()>> {
    let jars = cache::dir()?.join(format!("mirror-maker-{KAFKA_VERSION}"));
    for artifact in ["connect-mirror", "connect-mirror-client"] {
        if !jars.join(format!("{artifact}-{KAFKA_VERSION}.jar")).exists() {
            let (_lock, mut maven) = (cache::lock()?, Command::new("mvn"));
            maven.args([
                "-q",
                "-B",
                "org.apache.maven.plugins:maven-dependency-plugin:3.11.0:copy",
            ]);
            maven.arg(format!("-Dartifact=org.apache.kafka:{artifact}:{KAFKA_VERSION}"));
            cache::run(
                maven.arg(format!("-DoutputDirectory={}", jars.display())).current_dir(dir),
            )?;
        }
    }
    // Its producer gets large batches, which are cheaper than the default ones.
    let settings = format!(
        "clusters=a,b\na.bootstrap.servers={}\nb.bootstrap.servers={}\na->b.enabled=true\ntopics=round-.*\n\
         replication.policy.class=org.apache.kafka.connect.mirror.IdentityReplicationPolicy\n\
         emit.heartbeats.enabled=false\nsync.topic.acls.enabled=false\nrefresh.topics.interval.seconds=2\n\
         b.producer.batch.size=262144\nreplication.factor=1\n{}",
        source.bootstrap(),
        target.bootstrap(),
        [
            "checkpoints.topic",
            "heartbeats.topic",
            "offset-syncs.topic",
            "offset.storage",
            "status.storage",
            "config.storage"
        ]
        .map(|it| format!("{it}.replication.factor=1\n"))
        .concat()
    );
    std::fs::write(dir.join("mm2.properties"), settings)?;
    let (kafka, mut java) =
        (Kafka::find()?.context("Java and Maven are needed")?, Command::new("java"));
    java.args(["-Xmx1G", "-cp"]).arg(std::env::join_paths([kafka.classpath(), jars.join("*")])?);
    java.args(["org.apache.kafka.connect.mirror.MirrorMaker", "mm2.properties"]).current_dir(dir);
    Process::start("MirrorMaker", &mut java, |_| None)
}

/// Mirrors 1,000 partitions and 100 groups to three brokers.
fn measure_cut_over(source: &Cluster, klamm: &Cluster) -> Result<()> {
    for index in 0..10 {
        let topic = format!("orders-{index}");
        fill(source, &topic, 100, 10 << 20)?;
        (0..10)
            .try_for_each(|group| source.commit(&format!("{topic}-{group}"), &topic, &[1; 100]))?;
    }
    klamm.run_klamm(&format!(
        "mirror create m --source {} --topics .* --groups .* --wait",
        source.bootstrap()
    ))?;
    let ages = (2..22).map(|offset| time_commit(source, klamm, "orders-0-0", "orders-0", offset));
    print_ages(ages.collect::<Result<_>>()?);
    let started = Instant::now();
    klamm.run_klamm("mirror cutover m --wait 1m")?;
    klamm.produce("orders-0", "first\n")?;
    println!("1,000 partitions accept writes {:.1?} after the cut-over began", started.elapsed());
    Ok(())
}

/// Copies one partition through the relay, and then 1,000 groups that keep committing while it grows.
fn measure_distance(args: &Args, source: &Cluster, relay: &Relay, klamm: &Cluster) -> Result<()> {
    const GROUPS: i64 = 1000;
    let mut rates = Vec::new();
    for round in 0..args.rounds {
        let topic = format!("far-{round}");
        let load = ProduceArgs {
            batch_records: 900,
            inflight: 16,
            ..load_of(source, &topic, 1, args.bytes)?
        };
        let records = produce(&load)?.records;
        let started = Instant::now();
        klamm.run_klamm(&format!(
            "mirror create {topic} --source {} --topics {topic}",
            relay.address()
        ))?;
        wait_for_records(klamm, &topic, 1, records)?;
        rates.push(args.bytes as f64 / 1e6 / started.elapsed().as_secs_f64());
        klamm.run_klamm(&format!("mirror delete {topic}"))?;
    }
    println!("one partition is copied at {rates:.0?} MB/s, with a round trip of {ROUND_TRIP:?}");

    // Offsets wait for earlier records, so the load must fit the link.
    let load = ProduceArgs { rate: Some(10_000), ..load_of(source, "orders", 3, 4 << 20)? };
    produce(&load)?;
    let commit_all = |offset| {
        (0..GROUPS)
            .try_for_each(|group| source.commit(&format!("group-{group}"), "orders", &[offset; 3]))
    };
    commit_all(0)?;
    klamm.run_klamm(&format!(
        "mirror create m --source {} --topics orders --groups .* --wait",
        relay.address()
    ))?;
    let ages = std::thread::scope(|scope| -> Result<Vec<f64>> {
        let deadline = Instant::now() + Duration::from_secs(30);
        let rounds = move || (1..).take_while(move |_| Instant::now() < deadline);
        let committer = scope.spawn(move || rounds().try_for_each(commit_all));
        let load = &load;
        let producer = scope.spawn(move || rounds().try_for_each(|_| produce(load).map(drop)));
        let mut ages = Vec::new();
        for offset in rounds() {
            ages.push(time_commit(source, klamm, "probe", "orders", offset)?);
        }
        committer.join().expect("it does not panic")?;
        producer.join().expect("it does not panic")?;
        Ok(ages)
    })?;
    print!("beside {GROUPS} groups, ");
    print_ages(ages);
    Ok(())
}

/// Returns the seconds until a commit shows in the copy.
fn time_commit(
    source: &Cluster,
    klamm: &Cluster,
    group: &str,
    topic: &str,
    offset: i64,
) -> Result<f64> {
    // The pauses differ, so that the commits fall into all phases of the mirror's cycle.
    std::thread::sleep(Duration::from_millis(offset.cast_unsigned() * 137 % 750));
    source.commit(group, topic, &[offset])?;
    let committed = Instant::now();
    wait_until_every(POLL_INTERVAL / 4, "the offset is copied", TIMEOUT, || {
        let Ok(json) = klamm.run_klamm(&format!("group describe {group} -o json")) else {
            return Ok(None);
        };
        let group: serde_json::Value = serde_json::from_str(&json)?;
        Ok((group["offsets"][0]["committed"] == offset).then_some(()))
    })?;
    Ok(committed.elapsed().as_secs_f64())
}

fn print_ages(ages: Vec<f64>) {
    let longest = ages.iter().copied().fold(0.0, f64::max);
    println!(
        "a commit arrives after {:.2} s in the median, and {longest:.2} s at most",
        median(ages.into_iter())
    );
}

/// Copies 10,000 partitions, and then stays idle.
fn measure_memory(source: &Cluster, klamm: &Cluster) -> Result<()> {
    const WIDTH: i32 = 1000;
    let topics: Vec<_> = (0..10).map(|index| format!("wide-{index}")).collect();
    let mut records = 0;
    for topic in &topics {
        records = fill(source, topic, WIDTH, 128 << 20)?;
    }
    let report = |step: &str| -> Result<()> {
        let peaks = peak_memory(&[klamm.pids()[0], source.pids()[0]])?;
        println!(
            "10,000 partitions, {step}: at most {} MiB; the source {} MiB",
            peaks[0] >> 20,
            peaks[1] >> 20
        );
        reset_peak_memory(&klamm.pids())
    };
    klamm.run_klamm(&format!("mirror create m --source {} --topics .*", source.bootstrap()))?;
    topics.iter().try_for_each(|topic| wait_for_records(klamm, topic, WIDTH, records))?;
    report("first copy")?;
    let before = cpu(&klamm.pids())?;
    std::thread::sleep(Duration::from_secs(30));
    report(&format!("idle at {:.2} cores", (cpu(&klamm.pids())? - before) / 30.0))?;
    ensure!(klamm.run_klamm("mirror verify m")?.contains("same"), "the copy differs");
    Ok(())
}
