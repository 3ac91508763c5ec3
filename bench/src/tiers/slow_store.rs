//! Compares one broker's uploads and replays with a plain S3 client's, on a real S3 server behind a proxy that adds
//! 200 ms to each PUT and 100 ms to other requests. New records flow through the broker all the time.
//!
//! The store and the clients share the broker's machine, at the lowest priority. The latency of new records is also
//! measured during the plain client's transfers, in which the broker takes no part.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use e2e::cluster::{Cluster, ClusterSpec, Machine, Product};
use e2e::process::wait_until_every;
use e2e::s3::{Fault, Proxy, S3Server};
use rustix::process::{getpriority_process, setpriority_process};
use wire::ListOffsetsRequest;
use wire::list_offsets::request::{ListOffsetsPartition, ListOffsetsTopic};

use super::plain_client::PlainClient;
use super::{Args, BUCKET_TOPIC, SEGMENT_BYTES, TIMEOUT, alter_topic, create_topic, settings};
use crate::compare::cgroup::MemoryCgroup;
use crate::compare::{RECORD_BYTES, bulk_produce, median};
use crate::connection::Connection;
use crate::latency;
use crate::load::{self, FETCH_VERSION, Target};
use crate::usage::peak_memory;

/// The memory limit for which the targets hold.
pub(super) const MEMORY_MIB: u64 = 2048;
const SPEED_RATIO_MIN: f64 = 0.7;
const LATENCY_RATIO_MAX: f64 = 2.0;
/// The default `max.partition.fetch.bytes` of Kafka's clients.
const FETCH_BYTES: i32 = 1 << 20;
const TIERED: [&str; 3] =
    ["remote.storage.enable=true", "local.retention.ms=1", "klamm.remote.copy.max.lag.ms=1000"];
/// Special timestamps of ListOffsets.
const LATEST: i64 = -1;
const EARLIEST_LOCAL: i64 = -4;
const LATEST_TIERED: i64 = -5;

/// One transfer, and the latency of new records meanwhile.
#[derive(Clone, Copy)]
struct Sample {
    seconds: f64,
    p99_ms: f64,
}

struct Pair {
    klamm: Sample,
    plain: Sample,
}

pub(super) fn run(dir: &Path, args: &Args) -> Result<()> {
    let store = &at_low_priority(|| S3Server::start(&["tier"], false))?;
    let proxy = at_low_priority(|| Proxy::start(Ipv4Addr::LOCALHOST.into(), store.address()))?;
    proxy.inject(|line| {
        Some(Fault::Slow(Duration::from_millis(if line.starts_with("PUT") { 200 } else { 100 })))
    });
    let mut settings = settings(store, &proxy.endpoint())?;
    // Frees the store's disk of earlier rounds.
    settings.push("klamm.tier.grace.ms=60000".to_owned());
    settings.extend_from_slice(&args.set);
    let cgroup = MemoryCgroup::new("tiers", args.memory_mib << 20)?;
    let cluster = Cluster::launch(ClusterSpec {
        count: 1,
        product: Product::Klamm(args.klamm.clone()),
        network: None,
        settings: settings.clone(),
        prefix: cgroup.prefix(),
        machines: Some(vec![Machine { data_dir: dir.join("data"), boot_id: None }]),
    })?;
    let quiet = measure(&cluster, || {
        std::thread::sleep(Duration::from_secs(5));
        Ok(())
    })?;
    println!("without transfers: live p99 {:.1} ms", quiet.p99_ms);
    let mut missed = Vec::new();
    for &partitions in &args.consumers {
        let object_bytes = SEGMENT_BYTES.min(args.bytes / u64::try_from(partitions)?);
        let plain = PlainClient::new(&settings, args.bytes, object_bytes)?;
        let target = Target::for_cluster(&cluster, BUCKET_TOPIC, partitions)?;
        let rounds = (0..args.pairs).map(|_| run_round(&cluster, &target, &plain, args.bytes));
        let (uploads, replays): (Vec<Pair>, Vec<Pair>) =
            rounds.collect::<Result<_>>().with_context(|| cluster.recent_output())?;
        for (kind, pairs) in [("upload", uploads), ("replay", replays)] {
            let name = format!("{kind} of {partitions} partition(s)");
            if !report(&name, &pairs, quiet, args.bytes) {
                missed.push(name);
            }
        }
    }
    println!(
        "peak resident memory: {} of {} MiB",
        peak_memory(&cluster.pids())?[0] >> 20,
        args.memory_mib
    );
    ensure!(
        missed.is_empty() || args.memory_mib < MEMORY_MIB,
        "missed the targets: {}",
        missed.join(", ")
    );
    Ok(())
}

/// Runs work that would have a machine of its own. The threads and processes that it starts keep the priority.
fn at_low_priority<T>(work: impl FnOnce() -> Result<T>) -> Result<T> {
    let before = getpriority_process(None)?;
    setpriority_process(None, 19)?;
    let result = work();
    setpriority_process(None, before).context("raising the priority requires root")?;
    result
}

/// Prints the medians, and returns whether they meet the targets.
fn report(name: &str, pairs: &[Pair], quiet: Sample, bytes: u64) -> bool {
    let median_of = |value: fn(&Pair) -> f64| median(pairs.iter().map(value));
    let ratio = median_of(|it| it.plain.seconds / it.klamm.seconds);
    let speed = bytes as f64 / 1e6 / median_of(|it| it.klamm.seconds);
    let p99_ms = median_of(|it| it.klamm.p99_ms);
    let plain_p99_ms = median_of(|it| it.plain.p99_ms);
    println!(
        "{name}: {speed:.0} MB/s, {ratio:.2} of the plain client; live p99 {p99_ms:.1} ms, beside the plain client {plain_p99_ms:.1} ms"
    );
    ratio >= SPEED_RATIO_MIN && p99_ms <= LATENCY_RATIO_MAX * quiet.p99_ms
}

/// Uploads a backlog and replays it.
fn run_round(
    cluster: &Cluster,
    target: &Target,
    plain: &PlainClient,
    bytes: u64,
) -> Result<(Pair, Pair)> {
    create_topic(target, &["file.delete.delay.ms=0"])?;
    load::produce(&bulk_produce(target, bytes))?;
    let ends = offsets(target, LATEST)?;
    let wait_for = |description, timestamp, distance: i64| {
        wait_until_every(Duration::from_millis(50), description, TIMEOUT, || {
            Ok(offsets(target, timestamp)?
                .iter()
                .all(|(index, offset)| offset + distance == ends[index])
                .then_some(()))
        })
    };
    let upload = Pair {
        plain: measure(cluster, || plain.upload())?,
        klamm: measure(cluster, || {
            alter_topic(cluster, &target.topic, &TIERED)?;
            wait_for("the backlog is uploaded", LATEST_TIERED, 1)
        })?,
    };
    wait_for("the local copies are deleted", EARLIEST_LOCAL, 0)?;
    let replay = Pair {
        klamm: measure(cluster, || replay(target, &ends))?,
        plain: measure(cluster, || plain.download())?,
    };
    load::delete_topic(target)?;
    Ok((upload, replay))
}

/// Times `transfer`. The latency is the median of the p99 of each second.
fn measure(cluster: &Cluster, transfer: impl FnOnce() -> Result<()>) -> Result<Sample> {
    rustix::fs::sync();
    let live = Target::for_cluster(cluster, "live", 1)?;
    let (running_tx, running_rx) = std::sync::mpsc::channel::<()>();
    std::thread::scope(|scope| {
        let latencies = scope.spawn(move || {
            let mut p99s = Vec::new();
            while p99s.is_empty()
                || running_rx.try_recv() == Err(std::sync::mpsc::TryRecvError::Empty)
            {
                // As with three replicas, writes do not wait for the disk, which the store shares here.
                create_topic(&live, &["klamm.durability=replicated"])?;
                let args = latency::Args {
                    target: live.clone(),
                    rate: 500,
                    seconds: 1,
                    warm_up: 0,
                    record_bytes: RECORD_BYTES,
                    batch_records: 1,
                    sticky_batches: 1,
                    request_batches: 1,
                };
                p99s.push(latency::run(&args)?.p99_ms);
                load::delete_topic(&live)?;
            }
            anyhow::Ok(median(p99s.into_iter()))
        });
        let start = Instant::now();
        let result = at_low_priority(transfer);
        let seconds = start.elapsed().as_secs_f64();
        drop(running_tx);
        let p99_ms = latencies.join().expect("the latency thread does not panic")?;
        result.map(|()| Sample { seconds, p99_ms })
    })
}

fn replay(target: &Target, ends: &BTreeMap<i32, i64>) -> Result<()> {
    let consume = |index: i32, end: i64| {
        let mut connection = Connection::open(&target.broker)?;
        let deadline = Instant::now() + TIMEOUT;
        let mut offset = 0;
        while offset < end {
            ensure!(Instant::now() < deadline, "partition {index} is stuck at offset {offset}");
            let request =
                load::fetch_request(&target.topic, &[(index, offset)].into(), FETCH_BYTES);
            for partition in connection
                .call(&request, FETCH_VERSION)?
                .responses
                .into_iter()
                .flat_map(|it| it.partitions)
            {
                ensure!(partition.error_code == 0, "fetch: error {}", partition.error_code);
                let (next, count) =
                    load::count_records(&partition.records.unwrap_or_default().into_bytes())?;
                offset += i64::try_from(count)?;
                ensure!(
                    count == 0 || next == offset,
                    "partition {index} has a gap before offset {next}"
                );
            }
        }
        Ok(())
    };
    std::thread::scope(|scope| {
        let consumers: Vec<_> =
            ends.iter().map(|(index, end)| scope.spawn(|| consume(*index, *end))).collect();
        consumers.into_iter().try_for_each(|it| it.join().expect("a consumer does not panic"))
    })
}

fn offsets(target: &Target, timestamp: i64) -> Result<BTreeMap<i32, i64>> {
    let partitions = (0..target.partitions).map(|partition_index| ListOffsetsPartition {
        partition_index,
        timestamp,
        ..Default::default()
    });
    let topic = ListOffsetsTopic {
        name: target.topic.as_str().into(),
        partitions: partitions.collect(),
        ..Default::default()
    };
    let request = ListOffsetsRequest { replica_id: -1, topics: vec![topic], ..Default::default() };
    let response = Connection::open(&target.broker)?.call(&request, 9)?;
    Ok(response
        .topics
        .iter()
        .flat_map(|it| &it.partitions)
        .map(|it| (it.partition_index, it.offset))
        .collect())
}
