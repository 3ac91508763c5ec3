//! Measures a live topic beside heavy work on the same broker, and that work alone, on cloud volumes and the plain disk.
//!
//! Each broker has less memory than a load writes. A load ends only when its records are on the disk, so that a broker
//! that does not sync gains nothing from its page cache.

use std::fmt::Write as _;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use anyhow::Result;
use loadgen::Plan;

use super::defaults::{keyed_load, run_rounds};
use super::disk::{BenchDisk, DiskKind};
use super::report::Target::{AtLeast, AtMost};
use super::{Args, median, report, verified_fetch, wait_for_deletion};
use crate::latency;
use crate::load::{self, FetchArgs, Target};
use crate::volume::{BYTES_PER_SECOND, Spec};

/// The memory of each broker, with its page cache.
const MEMORY_BYTES: u64 = 1280 << 20;
const LIVE_BYTES_PER_SECOND: u64 = 500_000;
const REPLAY_CONSUMERS: usize = 2;
/// The p99 beside heavy work may be this many times the one without it, if that is more than Kafka's.
const SLOWDOWN_MAX: f64 = 3.0;
/// The period of a cgroup's limits. A request over the budget waits for the next one.
const TIME_SLICE_MS: u64 = 100;
const SHARE_MIN: f64 = 0.85;
const AMPLIFICATION_MAX: f64 = 1.2;

/// The batches of a heavy load. Each connection has five requests in flight.
#[derive(Clone, Copy)]
struct Shape {
    record_bytes: usize,
    batch_records: u64,
    connections: usize,
}

/// Batches of 256 KiB.
const BULK: Shape = Shape { record_bytes: 1024, batch_records: 256, connections: 2 };
/// Batches of 16 KiB, the default of the Java producer.
const SMALL: Shape = Shape { record_bytes: 100, batch_records: 148, connections: 12 };

/// The result of a heavy load.
#[derive(Clone, Copy)]
struct Written {
    records: u64,
    records_per_second: f64,
    /// Of whole batches.
    megabytes_per_second: f64,
    /// The bytes that the disk has written for each byte of the log.
    amplification: f64,
}

/// One system's results. Latencies are the live topic's p99, in milliseconds.
struct Round {
    alone: f64,
    beside_bulk: f64,
    beside_replay: f64,
    after_deletion: f64,
    bulk: Written,
    small: Written,
    /// The speed of the heavy work beside the live topic, as a share of its speed alone.
    bulk_share: f64,
    replay_share: f64,
}

type Figure = fn(&Round) -> f64;
type Load = fn(&Round) -> Written;

/// Returns a Markdown table.
pub(super) fn run(args: &Args) -> Result<String> {
    let mut table = String::from(report::TABLE_HEADER);
    let sliced = Spec { time_slice_ms: Some(TIME_SLICE_MS), ..args.volume };
    for kind in [DiskKind::Cloud(args.volume), DiskKind::Cloud(sliced), DiskKind::Plain] {
        println!("background: {kind}");
        let disk = BenchDisk::create(kind, 1)?.with_memory(MEMORY_BYTES);
        let measure = |live: &Target, settings: &[String]| {
            Trial { disk: &disk, live, settings, seconds: args.seconds }.run()
        };
        let pairs = run_rounds(args, &disk, args.partitions, measure)?.into_pairs()?;
        table += &latency_rows(kind, &pairs);
        table += &throughput_rows(kind, &pairs)?;
    }
    Ok(table)
}

fn values(pairs: &[(Round, Round)], figure: impl Fn(&Round) -> f64) -> Vec<(f64, f64)> {
    pairs.iter().map(|(klamm, kafka)| (figure(klamm), figure(kafka))).collect()
}

fn latency_rows(kind: DiskKind, pairs: &[(Round, Round)]) -> String {
    let alone = values(pairs, |it| it.alone);
    let name = format!("{kind}: p99 of a live topic");
    let mut rows = report::row(&name, "ms", &alone, Some(AtMost(1.0)));
    let tolerated = SLOWDOWN_MAX * median(alone.iter().map(|(klamm, _)| *klamm));
    let figures: [(&str, Figure); 3] = [
        ("… beside a bulk load", |it| it.beside_bulk),
        ("… beside a replay from disk", |it| it.beside_replay),
        ("… after a deletion", |it| it.after_deletion),
    ];
    for (name, figure) in figures {
        let p99 = values(pairs, figure);
        let ratio_max = (tolerated / median(p99.iter().map(|(_, kafka)| *kafka))).max(1.0);
        rows += &report::row(name, "ms", &p99, Some(AtMost((ratio_max * 100.0).floor() / 100.0)));
    }
    rows
}

fn throughput_rows(kind: DiskKind, pairs: &[(Round, Round)]) -> Result<String> {
    let mut rows = String::new();
    let own_row = |name: &str, values: Vec<(f64, f64)>, target: report::Target| {
        let klamm = median(values.iter().map(|(klamm, _)| *klamm));
        let kafka = median(values.iter().map(|(_, kafka)| *kafka));
        format!("| {name} | {klamm:.2} | {kafka:.2} | | {} |", target.evaluate(klamm))
    };
    let shares: [(&str, Figure); 2] = [
        ("speed of the bulk load beside it, as a share", |it| it.bulk_share),
        ("speed of the replay beside it, as a share", |it| it.replay_share),
    ];
    for (name, figure) in shares {
        writeln!(rows, "{}", own_row(name, values(pairs, figure), AtLeast(SHARE_MIN)))?;
    }
    let loads: [(&str, Load); 2] = [
        ("1 KiB records in 256 KiB batches", |it| it.bulk),
        ("100-byte records in 16 KiB batches", |it| it.small),
    ];
    for (name, load) in loads {
        let target = (kind == DiskKind::Plain).then_some(AtLeast(1.0));
        let records = values(pairs, |it| load(it).records_per_second / 1e3);
        rows += &report::row(name, "thousand/s", &records, target);
        let bytes = values(pairs, |it| load(it).megabytes_per_second);
        rows += &report::row("… bytes", "MB/s", &bytes, None);
        if kind != DiskKind::Plain {
            let limit = f64::from(BYTES_PER_SECOND) / 1e6;
            let share = values(pairs, |it| load(it).megabytes_per_second / limit);
            writeln!(
                rows,
                "{}",
                own_row("… share of the disk's limit", share, AtLeast(SHARE_MIN))
            )?;
        }
        let written = values(pairs, |it| load(it).amplification);
        let row = own_row("… bytes written for each one", written, AtMost(AMPLIFICATION_MAX));
        writeln!(rows, "{row}")?;
    }
    Ok(rows)
}

/// The measurements of one system.
struct Trial<'a> {
    disk: &'a BenchDisk,
    live: &'a Target,
    /// Those of the live topic, which the others get too.
    settings: &'a [String],
    seconds: u64,
}

impl Trial<'_> {
    fn run(&self) -> Result<Round> {
        let alone = self.live_p99()?;
        let small = self.write_alone("small", SMALL)?;
        let bulk = self.write_alone("bulk", BULK)?;

        let topic = self.create_topic("beside")?;
        let (beside_bulk, written) = self.beside(|_| self.write(&topic, BULK))?;
        let replay = |is_done: &AtomicBool| self.replay(&topic, written.records, is_done);
        let replay_alone = replay(&AtomicBool::new(true))?;
        let (beside_replay, replay_beside) = self.beside(replay)?;
        load::delete_topic(&topic)?;
        Ok(Round {
            alone,
            beside_bulk,
            beside_replay,
            after_deletion: self.live_p99()?,
            bulk,
            small,
            bulk_share: written.megabytes_per_second / bulk.megabytes_per_second,
            replay_share: replay_beside / replay_alone,
        })
    }

    fn create_topic(&self, name: &str) -> Result<Target> {
        let topic = Target { topic: format!("{}-{name}", self.live.topic), ..self.live.clone() };
        load::prepare_topic(&topic, self.settings).map(|()| topic)
    }

    fn live_p99(&self) -> Result<f64> {
        let load = keyed_load(self.live.clone(), LIVE_BYTES_PER_SECOND);
        Ok(latency::run(&latency::Args { seconds: self.seconds, warm_up: 1, ..load })?.p99_ms)
    }

    /// Runs `work` beside the live topic. Its argument is set when that has ended.
    fn beside<T: Send>(
        &self,
        work: impl FnOnce(&AtomicBool) -> Result<T> + Send,
    ) -> Result<(f64, T)> {
        let is_done = AtomicBool::new(false);
        std::thread::scope(|scope| {
            let running = scope.spawn(|| work(&is_done));
            let p99 = self.live_p99();
            is_done.store(true, Ordering::Relaxed);
            let result = running.join().expect("the work does not panic")?;
            Ok((p99?, result))
        })
    }

    fn write_alone(&self, name: &str, shape: Shape) -> Result<Written> {
        let topic = self.create_topic(name)?;
        let written = self.write(&topic, shape)?;
        load::delete_topic(&topic)?;
        wait_for_deletion(&topic.pids).map(|()| written)
    }

    /// Writes for as long as the live topic is measured, with its warm-up.
    fn write(&self, topic: &Target, shape: Shape) -> Result<Written> {
        let plan = Plan {
            connections_per_leader: shape.connections,
            in_flight: 5,
            record_bytes: shape.record_bytes,
            batch_records: shape.batch_records,
            batches_max: u64::MAX / (1 << 20),
            duration_max: Duration::from_secs(self.seconds + 1),
            ..topic.plan()?
        };
        let disk_bytes = self.disk.written_bytes()?;
        let started_at = Instant::now();
        let (report, _) = topic.generate(plan, Duration::ZERO)?;
        rustix::fs::sync();
        let seconds = started_at.elapsed().as_secs_f64();
        let log_bytes = self.disk.log_bytes(&topic.topic)? as f64;
        Ok(Written {
            records: report.records,
            records_per_second: report.records as f64 / seconds,
            megabytes_per_second: log_bytes / 1e6 / seconds,
            amplification: (self.disk.written_bytes()? - disk_bytes) / log_bytes,
        })
    }

    /// Reads the topic from the disk at least once, and until `is_done`. Returns the bytes per second.
    fn replay(&self, topic: &Target, records: u64, is_done: &AtomicBool) -> Result<f64> {
        let fetch = FetchArgs { verify: false, ..verified_fetch(topic, records) };
        let mut bytes = 0;
        let mut reading = Duration::ZERO;
        while bytes == 0 || !is_done.load(Ordering::Relaxed) {
            self.disk.drop_cached(&topic.topic)?;
            let started_at = Instant::now();
            bytes += std::thread::scope(|scope| {
                let consumers: Vec<_> =
                    (0..REPLAY_CONSUMERS).map(|_| scope.spawn(|| load::fetch(&fetch))).collect();
                let finished =
                    consumers.into_iter().map(|it| it.join().expect("it does not panic"));
                finished.map(|stats| Ok(stats?.bytes)).sum::<Result<u64>>()
            })?;
            reading += started_at.elapsed();
        }
        Ok(bytes as f64 / reading.as_secs_f64())
    }
}
