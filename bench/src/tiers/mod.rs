//! Old segments, read from a bucket and from disks in turns: three brokers with a topic of each kind, a real S3 server
//! beside them, and nothing in the page cache before a read. Clients of three languages must find every byte. Then a
//! broker loses its disk: what is in the bucket does not have to come back.

mod segments;

use std::collections::BTreeMap;
use std::fs;
use std::path::PathBuf;
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use crc_fast::{CrcAlgorithm, Digest};
use e2e::cache;
use e2e::cluster::{Cluster, Product};
use e2e::event::Event;
use e2e::library::Library;
use e2e::process::until_each;
use e2e::s3::{OWNER, S3Server, TOOLS};

use crate::compare::{bulk, median, whole};
use crate::disks::{BROKERS, bytes_of, launch};
use crate::load::{self, FetchArgs, Fetched, ProduceArgs, Target};
use crate::server::{forget_peaks, peaks};

/// The topics, by where their old segments are.
const DISK: &str = "disk";
const BUCKET: &str = "bucket";
/// Bytes of values on disks at most: so many tell how fast disks are, and each is there three times.
const DISK_BYTES_MAX: u64 = 2_000_000_000;
/// Records per second that are sent: no more than the one disk takes of all brokers and the store, and leaders copy
/// meanwhile.
const RATE: u64 = 50_000;
/// What takes the place of the first one when a disk is filled again: as much as is usual beside a bucket.
const RECENT: &str = "recent";
const RECENT_BYTES: u64 = 200_000_000;
const SEGMENT: &str = "segment.bytes=67108864";
const TIERED: [&str; 4] = [
    "remote.storage.enable=true",
    "local.retention.ms=1",
    "klamm.remote.copy.max.lag.ms=2000",
    "file.delete.delay.ms=0",
];
/// Who reads all of it beside our own reader; Python does by librdkafka.
const CLIENTS: [Library; 3] = [Library::Java, Library::Python, Library::FranzGo];
/// How often disks are looked at meanwhile.
const LOOK: Duration = Duration::from_secs(1);
/// How long segments may take until they are in the bucket alone, and a client until it has read them.
const LIMIT: Duration = Duration::from_secs(1800);
/// Of the speed of disks, the bucket has this much at least.
const SPEED_MIN: f64 = 0.5;
/// Old segments take no more of a broker's memory, however many there are.
const MEMORY_MAX: u64 = 128 << 20;
const MIB: f64 = 1_048_576.0;

#[derive(clap::Args)]
pub(crate) struct Args {
    /// The `klamm` binary, built for release.
    #[arg(long)]
    klamm: PathBuf,
    /// How often each topic is read.
    #[arg(long, default_value_t = 5)]
    pairs: usize,
    /// Bytes of values in the topic whose old segments are in the bucket.
    #[arg(long, default_value_t = 2_000_000_000)]
    bytes: u64,
    /// Partitions of each topic.
    #[arg(long, default_value_t = 12)]
    partitions: i32,
    /// Instead, tell what so many segments in the bucket take of brokers; nobody reads them, so they need no room.
    #[arg(long, value_name = "COUNT")]
    segments: Option<u32>,
}

pub(crate) fn run(args: &Args) -> Result<()> {
    if let Some(count) = args.segments {
        return segments::run(&args.klamm, count);
    }
    if cache::is_skipped("old segments in a bucket", TOOLS)? {
        return Ok(());
    }
    let folder = tempfile::Builder::new().prefix("klamm-tiers-").tempdir()?;
    let store = S3Server::start(&["tier"], false)?;
    let product = Product::Klamm(args.klamm.clone());
    let mut cluster = launch(product, folder.path(), settings(&store)?)?;
    let disk = Target::of(&cluster, DISK, args.partitions)?;
    let bucket = Target::of(&cluster, BUCKET, args.partitions)?;
    let filled = fill(&disk, args.bytes.min(DISK_BYTES_MAX), &[]);
    let records_on_disks = filled.with_context(|| cluster.notes())?;
    let records = fill(&bucket, args.bytes, &TIERED).with_context(|| cluster.notes())?;
    until_each(LOOK, "the bucket alone has old segments", LIMIT, || {
        // Files go while they are counted.
        let left = bytes_of(folder.path(), BUCKET);
        Ok(left.is_ok_and(|left| left < args.bytes / 100).then_some(()))
    })?;

    let brokers = cluster.processes();
    forget_peaks(&brokers)?;
    cold(&disk, records_on_disks)?;
    let memory = peaks(&brokers)?;
    let ratio = compare(args.pairs, (&disk, records_on_disks), (&bucket, records))?;
    load::fetch(&whole(&bucket, records))?;
    println!("every byte of it is right");
    read_by_clients(&cluster, &bucket)?;
    let more = peaks(&brokers)?;
    refill_twice(args, &mut cluster, &disk)?;
    check_memory(&memory, &more)?;
    ensure!(ratio >= SPEED_MIN, "the bucket has to be {SPEED_MIN} times as fast as disks");
    Ok(())
}

fn settings(store: &S3Server) -> Result<Vec<String>> {
    Ok(vec![
        "klamm.tier.bucket=s3://tier".to_owned(),
        format!("klamm.tier.endpoint={}", store.endpoint()),
        format!("klamm.tier.credentials.dir={}", store.keys("keys", OWNER)?.display()),
        // Who reads a second time reads from the bucket again.
        "klamm.tier.cache.bytes=0".to_owned(),
        "log.retention.check.interval.ms=1000".to_owned(),
    ])
}

/// Creates a topic and sends so many bytes of values to it; gives how many records these are.
fn fill(target: &Target, bytes: u64, settings: &[&str]) -> Result<u64> {
    let settings = settings.iter().chain([&SEGMENT]).map(ToString::to_string);
    load::prepare_topic(target, &settings.collect::<Vec<_>>())?;
    Ok(load::produce(&ProduceArgs { rate: Some(RATE), ..bulk(target, bytes) })?.records)
}

fn empty_page_cache() -> Result<()> {
    ensure!(Command::new("sync").status()?.success(), "sync has failed");
    fs::write("/proc/sys/vm/drop_caches", "3").context("only root can empty the page cache")
}

/// Reads all of a topic, none of which is in the page cache.
fn cold(target: &Target, records: u64) -> Result<Fetched> {
    empty_page_cache()?;
    load::fetch(&FetchArgs { verify: false, ..whole(target, records) })
}

/// In MiB per second.
fn speed(fetched: &Fetched) -> f64 {
    fetched.bytes as f64 / MIB / fetched.cost.seconds
}

/// Reads both topics in turns, and gives how fast the bucket is, with disks as 1. Both come with their records.
fn compare(pairs: usize, disk: (&Target, u64), bucket: (&Target, u64)) -> Result<f64> {
    let mut ratios = Vec::new();
    for pair in 0..pairs {
        let (disk, bucket) = if pair % 2 == 0 {
            let disk = cold(disk.0, disk.1)?;
            (disk, cold(bucket.0, bucket.1)?)
        } else {
            let bucket = cold(bucket.0, bucket.1)?;
            (cold(disk.0, disk.1)?, bucket)
        };
        let (disk, bucket) = (speed(&disk), speed(&bucket));
        println!("disks: {disk:.0} MiB/s; bucket: {bucket:.0} MiB/s");
        ratios.push(bucket / disk);
    }
    let ratio = median(ratios.into_iter());
    println!("the bucket is {ratio:.2} times as fast as disks (median of {pairs})");
    Ok(ratio)
}

/// Has clients read all of a topic, none of which is in the page cache: each must come to the same as our own reader.
fn read_by_clients(cluster: &Cluster, target: &Target) -> Result<()> {
    let expected = digests(target)?;
    for library in CLIENTS {
        let name = library.name();
        if cache::is_skipped(&format!("old segments in {name}"), library.tools())? {
            continue;
        }
        let program = library.build()?;
        empty_page_cache()?;
        let begun = Instant::now();
        let mut reader = program.digest(&cluster.bootstrap(), &target.topic)?;
        let status = reader.wait(LIMIT)?;
        ensure!(status.success(), "{name} has ended with {status}\n{}", reader.notes());
        let heard = reader.take().into_iter();
        let found = heard.filter_map(|heard| match heard.event {
            Event::Digest { partition, records, crc } => Some((partition, (records, crc))),
            _ => None,
        });
        let found: BTreeMap<i32, (u64, u64)> = found.collect();
        ensure!(found == expected, "{name} has read {found:?}, not {expected:?}");
        println!("{name} reads the same, in {:.0} s", begun.elapsed().as_secs_f64());
    }
    Ok(())
}

/// How many records each partition has, and the checksum of [`Event::Digest`].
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

/// Tells how long it takes to fill an empty disk when the others have much, and when they have little: what the bucket
/// has should not count.
fn refill_twice(args: &Args, cluster: &mut Cluster, disk: &Target) -> Result<()> {
    let much = refill(cluster, &[DISK, BUCKET])?.as_secs_f64();
    load::delete_topic(disk)?;
    fill(&Target::of(cluster, RECENT, args.partitions)?, RECENT_BYTES, &[])?;
    let little = refill(cluster, &[RECENT, BUCKET])?.as_secs_f64();
    let mb = |bytes: u64| bytes / 1_000_000;
    println!("with {} MB in the bucket, a broker with an empty disk is in sync", mb(args.bytes));
    println!("after {much:.1} s if disks have {} MB", mb(args.bytes.min(DISK_BYTES_MAX)));
    println!("after {little:.1} s if disks have {} MB", mb(RECENT_BYTES));
    Ok(())
}

/// Gives a broker an empty disk, and tells how long it takes until it has what it should of these topics.
fn refill(cluster: &mut Cluster, topics: &[&str]) -> Result<Duration> {
    cluster.kill(BROKERS)?;
    cluster.replace_disk(BROKERS)?;
    let begun = Instant::now();
    cluster.start_broker(BROKERS)?;
    cluster.wait_until_ready(BROKERS)?;
    for topic in topics {
        cluster.settle(topic)?;
    }
    Ok(begun.elapsed())
}

/// Tells the most memory that each broker has had, without old segments in a bucket and with them.
///
/// # Errors
/// When they have taken too much of one.
fn check_memory(without: &[u64], with: &[u64]) -> Result<()> {
    let mib = |all: &[u64]| all.iter().map(|bytes| bytes >> 20).collect::<Vec<_>>();
    println!(
        "the most memory that brokers had: {:?} MiB without the bucket, {:?} MiB with it",
        mib(without),
        mib(with),
    );
    let is_fine = without.iter().zip(with).all(|(without, with)| *with <= without + MEMORY_MAX);
    ensure!(is_fine, "old segments may take {} MiB of a broker", MEMORY_MAX >> 20);
    Ok(())
}
