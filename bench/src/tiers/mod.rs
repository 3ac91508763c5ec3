//! Benchmarks of tiered storage. The default is [`slow_store`].
//!
//! `--disk` compares remote reads from a bucket with local disk reads. Three brokers have one topic of each
//! kind and use a real S3 server, and the page cache is dropped before each read. Clients in three
//! languages must read every byte correctly.
//!
//! A broker also loses its disk, once before any upload and once at the end, to check that tiered
//! data is not replicated again.

mod plain_client;
mod segments;
mod slow_store;
mod tail;

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use crc_fast::{CrcAlgorithm, Digest};
use e2e::cache;
use e2e::cluster::{Cluster, Product};
use e2e::event::Event;
use e2e::library::Library;
use e2e::process::wait_until_every;
use e2e::s3::{OWNER, S3Server, TOOLS};

use crate::compare::{RECORD_BYTES, bulk_produce, median, verified_fetch};
use crate::disks::{BROKERS, disk_usage, launch};
use crate::load::{self, FetchArgs, FetchStats, ProduceArgs, Target};
use crate::usage::{peak_memory, reset_peak_memory};

/// The topics, named after where their closed segments are stored.
const DISK_TOPIC: &str = "disk";
const BUCKET_TOPIC: &str = "bucket";
/// The limit for record values in the local topic. It is enough to measure disk speed, and is
/// stored three times.
const DISK_BYTES_MAX: u64 = 2_000_000_000;
/// Records produced per second. One disk must absorb the writes of all brokers and the object
/// store, while leaders upload.
const RATE: u64 = 50_000;
/// The data that is only on local disks when a broker is rebuilt: a typical amount with tiered
/// storage.
const RECENT_BYTES: u64 = 200_000_000;
/// Rebuilds per measurement.
const REBUILDS: usize = 3;
const SEGMENT_BYTES: u64 = 64 << 20;
const TIERED_SETTINGS: [&str; 4] = [
    "remote.storage.enable=true",
    "local.retention.bytes=1",
    "klamm.remote.copy.max.lag.ms=2000",
    "file.delete.delay.ms=0",
];
/// The clients that read both topics, besides the built-in consumer. Python uses librdkafka.
const CLIENTS: [Library; 3] = [Library::Java, Library::Python, Library::FranzGo];
/// Local retention is considered finished when disk usage is unchanged for this long.
const SETTLE_TIME: Duration = Duration::from_secs(10);
/// The timeout for tiering a topic, and for a client to read one.
const TIMEOUT: Duration = Duration::from_secs(1800);
/// The minimum ratio of remote to local read speed.
const SPEED_RATIO_MIN: f64 = 0.5;
/// The maximum ratio of a broker's rebuild time with tiered data to that without.
const REBUILD_RATIO_MAX: f64 = 2.0;
/// The limit for the memory that remote segments add to a broker, regardless of their number: the default
/// budget without a memory limit, and the S3 client.
const MEMORY_MAX: u64 = 300 << 20;
const MIB: f64 = 1_048_576.0;

#[derive(clap::Args)]
pub(crate) struct Args {
    /// The `klamm` binary, built for release.
    #[arg(long)]
    klamm: PathBuf,
    /// How many times each client reads each topic.
    #[arg(long, default_value_t = 5)]
    pairs: usize,
    /// Bytes of record values in the tiered topic.
    #[arg(long, default_value_t = 2_000_000_000)]
    bytes: u64,
    /// Partitions per topic.
    #[arg(long, default_value_t = 12)]
    partitions: i32,
    /// Instead, measure the broker overhead of this many remote segments. They are never read, so
    /// they need no disk space.
    #[arg(long, value_name = "COUNT")]
    segments: Option<u32>,
    /// Instead, measure the latency of new records while old ones are read from the bucket.
    #[arg(long, conflicts_with = "segments")]
    tail: bool,
    /// Instead, compare reads from a store without latency with reads from disk.
    #[arg(long, conflicts_with_all = ["segments", "tail"])]
    disk: bool,
    /// The broker's memory limit in MiB, with the slow store. Below the default, it only has to survive.
    #[arg(long, default_value_t = slow_store::MEMORY_MIB)]
    memory_mib: u64,
    /// The numbers of partitions to measure with the slow store. Each partition has one consumer.
    #[arg(long, value_delimiter = ',', default_value = "1,8,12,64")]
    consumers: Vec<i32>,
    /// A further broker setting, with the slow store.
    #[arg(long, value_name = "KEY=VALUE")]
    set: Vec<String>,
}

/// Measures the latency of new records while a backlog is read from the bucket.
pub(crate) fn backlog(klamm: PathBuf, pairs: usize) -> Result<()> {
    run(&Args {
        klamm,
        pairs,
        bytes: 2_000_000_000,
        partitions: 12,
        segments: None,
        tail: true,
        disk: false,
        memory_mib: slow_store::MEMORY_MIB,
        consumers: Vec::new(),
        set: Vec::new(),
    })
}

pub(crate) fn run(args: &Args) -> Result<()> {
    if let Some(count) = args.segments {
        return segments::run(&args.klamm, count);
    }
    if cache::is_skipped("remote reads", TOOLS)? {
        return Ok(());
    }
    let dir = tempfile::Builder::new().prefix("klamm-tiers-").tempdir()?;
    if !args.disk && !args.tail {
        return slow_store::run(dir.path(), args);
    }
    let store = S3Server::start(&["tier"], false)?;
    let product = Product::Klamm(args.klamm.clone());
    let mut cluster = launch(product, dir.path(), settings(&store, &store.endpoint())?)?;
    if args.tail {
        return tail::run(&cluster, dir.path(), args);
    }
    let target = |cluster: &Cluster, topic| Target::for_cluster(cluster, topic, args.partitions);
    let (disk, bucket) = (target(&cluster, DISK_TOPIC)?, target(&cluster, BUCKET_TOPIC)?);
    create_topic(&disk, &[])?;
    let mut records_on_disks = fill(&cluster, DISK_TOPIC, args, RECENT_BYTES)?;
    let local_rebuild = measure_rebuild(&mut cluster, DISK_TOPIC)?;
    let extra = args.bytes.min(DISK_BYTES_MAX).saturating_sub(RECENT_BYTES);
    let brokers = cluster.pids();
    reset_peak_memory(&brokers)?;
    records_on_disks += fill(&cluster, DISK_TOPIC, args, extra)?;
    let disk = target(&cluster, DISK_TOPIC)?;
    cold_fetch(&disk, records_on_disks)?;
    let memory = peak_memory(&brokers)?;

    create_topic(&bucket, &TIERED_SETTINGS)?;
    let records = fill(&cluster, BUCKET_TOPIC, args, args.bytes)?;
    wait_until_tiered(dir.path(), BUCKET_TOPIC, args)?;
    let bucket = target(&cluster, BUCKET_TOPIC)?;
    let topics = [(&disk, records_on_disks), (&bucket, records)];
    let mut slowest = compare("built-in consumer", args.pairs, topics, |target, records| {
        Ok(cold_fetch(target, records)?.cost.seconds)
    })?;
    load::fetch(&verified_fetch(&bucket, records))?;
    println!("all bytes verified");
    slowest = slowest.min(read_by_clients(&cluster, args.pairs, topics)?);
    // All segments become due for upload at once.
    alter_topic(&cluster, DISK_TOPIC, &TIERED_SETTINGS)?;
    wait_until_tiered(dir.path(), DISK_TOPIC, args)?;
    let extra = peak_memory(&brokers)?;

    load::delete_topic(&disk)?;
    alter_topic(&cluster, BUCKET_TOPIC, &["klamm.remote.copy.max.lag.ms=3600000"])?;
    fill(&cluster, BUCKET_TOPIC, args, RECENT_BYTES)?;
    let tiered_rebuild = measure_rebuild(&mut cluster, BUCKET_TOPIC)?;
    let mb = |bytes: u64| bytes / 1_000_000;
    println!(
        "with {} MB on local disks, a broker with an empty disk is in sync after {local_rebuild:.1} s; with {} MB more in the bucket, after {tiered_rebuild:.1} s (medians of {REBUILDS})",
        mb(RECENT_BYTES),
        mb(args.bytes)
    );
    check_memory(&memory, &extra)?;
    ensure!(
        tiered_rebuild <= REBUILD_RATIO_MAX * local_rebuild,
        "tiered data slows down the rebuild of a broker too much"
    );
    ensure!(
        slowest >= SPEED_RATIO_MIN,
        "remote reads must be at least {SPEED_RATIO_MIN} times as fast as local reads"
    );
    Ok(())
}

fn settings(store: &S3Server, endpoint: &str) -> Result<Vec<String>> {
    Ok(vec![
        "klamm.tier.bucket=s3://tier".to_owned(),
        format!("klamm.tier.endpoint={endpoint}"),
        format!("klamm.tier.credentials.dir={}", store.write_credentials("keys", OWNER)?.display()),
        // Without a cache, repeated reads go to the bucket again.
        "klamm.tier.cache.bytes=0".to_owned(),
        "log.retention.check.interval.ms=1000".to_owned(),
        // The built-in producer and consumer look up leaders only once.
        "auto.leader.rebalance.enable=false".to_owned(),
    ])
}

fn create_topic(target: &Target, settings: &[&str]) -> Result<()> {
    let settings =
        settings.iter().map(ToString::to_string).chain([format!("segment.bytes={SEGMENT_BYTES}")]);
    load::prepare_topic(target, &settings.collect::<Vec<_>>())
}

fn alter_topic(cluster: &Cluster, topic: &str, settings: &[&str]) -> Result<()> {
    let settings = settings.iter().flat_map(|setting| ["--config", *setting]);
    let alter_topic: Vec<&str> = ["topic", "alter", topic].into_iter().chain(settings).collect();
    cluster.klamm(&alter_topic).map(drop)
}

/// Produces `bytes` of record values to a topic, and returns the number of records.
fn fill(cluster: &Cluster, topic: &str, args: &Args, bytes: u64) -> Result<u64> {
    let target = Target::for_cluster(cluster, topic, args.partitions)?;
    let produced = load::produce(&ProduceArgs { rate: Some(RATE), ..bulk_produce(&target, bytes) });
    Ok(produced.with_context(|| cluster.recent_output())?.records)
}

/// Waits until local retention has deleted a topic's uploaded segments. The segment with the newest
/// byte stays on disk.
fn wait_until_tiered(dir: &Path, topic: &str, args: &Args) -> Result<()> {
    let active_bytes_max = SEGMENT_BYTES * u64::try_from(args.partitions * BROKERS)?;
    let mut before = u64::MAX;
    let local_bytes =
        wait_until_every(SETTLE_TIME, "closed segments are only in the bucket", TIMEOUT, || {
            // A file may be deleted during the count.
            let Ok(local_bytes) = disk_usage(dir, topic) else { return Ok(None) };
            Ok((std::mem::replace(&mut before, local_bytes) == local_bytes
                && local_bytes <= active_bytes_max)
                .then_some(local_bytes))
        })?;
    println!("{topic}: each disk keeps {} MB", local_bytes / 1_000_000 / u64::try_from(BROKERS)?);
    Ok(())
}

fn drop_page_cache() -> Result<()> {
    ensure!(Command::new("sync").status()?.success(), "sync failed");
    fs::write("/proc/sys/vm/drop_caches", "3").context("dropping the page cache requires root")
}

/// Drops the page cache and reads a whole topic.
fn cold_fetch(target: &Target, records: u64) -> Result<FetchStats> {
    drop_page_cache()?;
    load::fetch(&FetchArgs { verify: false, ..verified_fetch(target, records) })
}

/// Reads both topics alternately, and returns the median ratio of remote to local read speed. Each
/// topic comes with its record count; `read` returns the seconds that a read took.
fn compare(
    client: &str,
    pairs: usize,
    topics: [(&Target, u64); 2],
    mut read: impl FnMut(&Target, u64) -> Result<f64>,
) -> Result<f64> {
    let mut ratios = Vec::new();
    for pair in 0..pairs {
        let mut speeds = [0.0; 2];
        for turn in [pair % 2, (pair + 1) % 2] {
            let (target, records) = topics[turn];
            speeds[turn] = records as f64 * RECORD_BYTES as f64 / MIB / read(target, records)?;
        }
        let [disk, bucket] = speeds;
        println!("{client}: disks {disk:.0} MiB/s, bucket {bucket:.0} MiB/s");
        ratios.push(bucket / disk);
    }
    let ratio = median(ratios.into_iter());
    println!("{client}: the bucket is {ratio:.2} times as fast as disks (median of {pairs})");
    Ok(ratio)
}

/// Runs the comparison with each client, and returns the lowest ratio. Every read must match the
/// built-in consumer's checksums.
fn read_by_clients(cluster: &Cluster, pairs: usize, topics: [(&Target, u64); 2]) -> Result<f64> {
    let expected = topics.map(|(target, _)| Ok((&target.topic, digests(target)?)));
    let expected: BTreeMap<_, _> = expected.into_iter().collect::<Result<_>>()?;
    let mut slowest = f64::INFINITY;
    for library in CLIENTS {
        let name = library.name();
        if cache::is_skipped(&format!("remote reads with {name}"), library.tools())? {
            continue;
        }
        let program = library.build()?;
        slowest = slowest.min(compare(name, pairs, topics, |target, _| {
            drop_page_cache()?;
            let start = Instant::now();
            let mut reader = program.digest(&cluster.bootstrap(), &target.topic)?;
            let status = reader.wait(TIMEOUT)?;
            ensure!(status.success(), "{name} has ended with {status}\n{}", reader.recent_output());
            let seconds = start.elapsed().as_secs_f64();
            let actual = reader.take_events().into_iter().filter_map(|entry| match entry.event {
                Event::Digest { partition, records, crc } => Some((partition, (records, crc))),
                _ => None,
            });
            let (actual, expected): (BTreeMap<_, _>, _) =
                (actual.collect(), &expected[&target.topic]);
            ensure!(actual == *expected, "{name} read {actual:?}, expected {expected:?}");
            Ok(seconds)
        })?);
    }
    Ok(slowest)
}

/// Returns each partition's record count and checksum, as in [`Event::Digest`].
fn digests(target: &Target) -> Result<BTreeMap<i32, (u64, u64)>> {
    let mut partitions: BTreeMap<i32, (u64, Digest)> = BTreeMap::new();
    load::read_all(target, |partition, record| {
        let new = || (0, Digest::new(CrcAlgorithm::Crc32IsoHdlc));
        let (records, crc) = partitions.entry(partition).or_insert_with(new);
        *records += 1;
        crc.update(&record.offset.to_be_bytes());
        crc.update(record.value.unwrap_or_default());
        Ok(())
    })?;
    let digest =
        |(partition, (records, crc)): (i32, (u64, Digest))| (partition, (records, crc.finalize()));
    Ok(partitions.into_iter().map(digest).collect())
}

/// Replaces a broker's disk several times, and returns the median seconds until it is back in the
/// topic's ISRs.
fn measure_rebuild(cluster: &mut Cluster, topic: &str) -> Result<f64> {
    let mut seconds = Vec::new();
    for _ in 0..REBUILDS {
        cluster.kill(BROKERS)?;
        cluster.replace_disk(BROKERS)?;
        let start = Instant::now();
        cluster.start_broker(BROKERS)?;
        cluster.wait_until_ready(BROKERS)?;
        cluster.wait_until_in_sync(topic)?;
        seconds.push(start.elapsed().as_secs_f64());
    }
    // Spread leadership over all brokers for the next measurement.
    cluster.elect_preferred(topic)?;
    Ok(median(seconds.into_iter()))
}

/// Prints each broker's peak memory without and with remote segments.
///
/// # Errors
/// Fails if a broker's peak grew by more than `MEMORY_MAX`.
fn check_memory(baseline: &[u64], peak: &[u64]) -> Result<()> {
    let mib = |values: &[u64]| values.iter().map(|bytes| bytes >> 20).collect::<Vec<_>>();
    println!(
        "peak broker memory: {:?} MiB without the bucket, {:?} MiB with it",
        mib(baseline),
        mib(peak),
    );
    let is_within_limit =
        baseline.iter().zip(peak).all(|(baseline, peak)| *peak <= baseline + MEMORY_MAX);
    ensure!(
        is_within_limit,
        "remote segments added more than {} MiB to a broker",
        MEMORY_MAX >> 20
    );
    Ok(())
}
