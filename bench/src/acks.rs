//! Measures what a sync adds to an acknowledgement: three brokers that all lead, each on its own cloud volume, under a
//! steady keyed load. It also measures that while one volume stalls at intervals.

use std::fs::File;
use std::io::Write as _;
use std::net::Shutdown;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::mpsc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use e2e::cluster::{Cluster, Product};
use world::simulated::SeededRng;

use crate::compare::disk::{BenchDisk, DiskKind};
use crate::compare::guarantees::Durability;
use crate::compare::report::Target::AtMost;
use crate::compare::{settings, wait_for_deletion};
use crate::connection::Connection;
use crate::load::{self, Assignment, Target};
use crate::payload;
use crate::volume::{CloudVolume, Spec};

const BROKERS: i32 = 3;
const RECORD_BYTES: usize = 500;
/// With keys, each record of a request is a batch for another partition.
const REQUEST_RECORDS: usize = 4;
const WARM_UP: Duration = Duration::from_secs(3);
const STALL: Duration = Duration::from_secs(1);
const STALL_INTERVAL: Duration = Duration::from_secs(5);
const SYNC_SAMPLES: usize = 200;
/// The median of `fsync` may be this many syncs above that of `replicated`.
const EXTRA_SYNCS_MAX: f64 = 1.6;
/// Stalls may multiply the p99 of `fsync` by this.
const STALL_FACTOR_MAX: f64 = 1.2;

#[derive(clap::Args)]
pub(crate) struct Args {
    /// The `klamm` binary, built for release.
    #[arg(long)]
    klamm: PathBuf,
    #[command(flatten)]
    volume: Spec,
    /// Rounds of all four measurements. Each stalls the next broker.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u16).range(1..))]
    rounds: u16,
    /// Seconds of each measurement. The default includes one writeback of the journal's entries.
    #[arg(long, default_value_t = 30, value_parser = clap::value_parser!(u64).range(5..))]
    seconds: u64,
    /// Partitions of the topic.
    #[arg(long, default_value_t = 120, value_parser = clap::value_parser!(i32).range(12..))]
    partitions: i32,
    /// Requests per second to each broker, each with four records of 500 bytes.
    #[arg(long, default_value_t = 200, value_parser = clap::value_parser!(u32).range(1..))]
    requests: u32,
    /// A further broker setting, `key=value`.
    #[arg(long = "set")]
    settings: Vec<String>,
}

/// One kind of measurement, with the samples of all rounds.
struct Case {
    durability: Durability,
    has_stalls: bool,
    latencies: Vec<Duration>,
    /// The write requests of one volume.
    writes: f64,
    elapsed: Duration,
}

impl Case {
    fn new(durability: Durability, has_stalls: bool) -> Self {
        Self { durability, has_stalls, latencies: Vec::new(), writes: 0.0, elapsed: Duration::ZERO }
    }

    fn name(&self) -> String {
        let stalls = if self.has_stalls { ", one disk stalls" } else { "" };
        format!("`{}`{stalls}", self.durability.klamm_setting())
    }

    fn percentile_ms(&self, percent: usize) -> f64 {
        percentile_ms(&self.latencies, percent)
    }
}

pub(crate) fn run(args: &Args) -> Result<()> {
    let disk = BenchDisk::create(DiskKind::Cloud(args.volume), BROKERS)?;
    let sync_ms = percentile_ms(&measure_syncs(disk.volumes()[0].path())?, 50);
    println!("{BROKERS} brokers, each on a {}; a sync takes {sync_ms:.2} ms", args.volume);
    let cluster = disk.launch("klamm", Product::Klamm(args.klamm.clone()), &args.settings)?;
    let mut cases = [
        Case::new(Durability::Replicated, false),
        Case::new(Durability::Fsync, false),
        Case::new(Durability::Replicated, true),
        Case::new(Durability::Fsync, true),
    ];
    for number in 0..usize::from(args.rounds) {
        let round = Round { args, disk: &disk, cluster: &cluster, number };
        for (index, case) in cases.iter_mut().enumerate() {
            round.measure(&format!("acks-{number}-{index}"), case).with_context(|| case.name())?;
        }
    }
    print_report(&cases, sync_ms);
    Ok(())
}

fn print_report(cases: &[Case; 4], sync_ms: f64) {
    println!("\n| acknowledgements | median | p99 | write requests per broker |");
    println!("| --- | --- | --- | --- |");
    for case in cases {
        println!(
            "| {} | {:.2} ms | {:.2} ms | {:.0}/s |",
            case.name(),
            case.percentile_ms(50),
            case.percentile_ms(99),
            case.writes / case.elapsed.as_secs_f64()
        );
    }
    let [replicated, fsync, _, stalled] = cases;
    let extra_syncs =
        |percent| (fsync.percentile_ms(percent) - replicated.percentile_ms(percent)) / sync_ms;
    println!(
        "\nfsync adds {:.2} syncs of {sync_ms:.2} ms to the median; {}",
        extra_syncs(50),
        AtMost(EXTRA_SYNCS_MAX).evaluate(extra_syncs(50))
    );
    println!("fsync adds {:.2} syncs to the p99", extra_syncs(99));
    let factor = stalled.percentile_ms(99) / fsync.percentile_ms(99);
    println!(
        "stalls multiply the p99 of fsync by {factor:.2}; {}",
        AtMost(STALL_FACTOR_MAX).evaluate(factor)
    );
}

fn percentile_ms(samples: &[Duration], percent: usize) -> f64 {
    let mut samples = samples.to_vec();
    let index = samples.len() * percent / 100;
    samples.select_nth_unstable(index).1.as_secs_f64() * 1e3
}

/// Times syncs of one block of an allocated file, which are one request each, like those of a broker's journal.
fn measure_syncs(dir: &Path) -> Result<Vec<Duration>> {
    let file: File = tempfile::tempfile_in(dir)?;
    let sync = |_| {
        let started_at = Instant::now();
        file.write_all_at(&[1; 4096], 0)?;
        file.sync_data()?;
        Ok(started_at.elapsed())
    };
    (0..SYNC_SAMPLES).map(sync).collect()
}

struct Round<'a> {
    args: &'a Args,
    disk: &'a BenchDisk,
    cluster: &'a Cluster,
    number: usize,
}

/// The times of one measurement.
#[derive(Clone, Copy)]
struct Schedule {
    start: Instant,
    warm: Instant,
    end: Instant,
}

impl Round<'_> {
    /// Loads a new topic, and adds the results to `case`.
    fn measure(&self, topic: &str, case: &mut Case) -> Result<()> {
        let target = Target::for_cluster(self.cluster, topic, self.args.partitions)?;
        load::prepare_topic(&target, &settings(Some(case.durability.klamm_setting())))?;
        let leaders = target.leaders()?;
        ensure!(leaders.len() == self.disk.volumes().len(), "only {} brokers lead", leaders.len());
        let start = Instant::now();
        let warm = start + WARM_UP;
        let schedule = Schedule { start, warm, end: warm + Duration::from_secs(self.args.seconds) };
        let latencies = std::thread::scope(|scope| {
            let producers: Vec<_> = (0..)
                .zip(&leaders)
                .map(|(index, leader)| {
                    let rng = SeededRng::new(index, &[topic]);
                    scope.spawn(move || produce(topic, leader, self.args.requests, schedule, rng))
                })
                .collect();
            sleep_until(schedule.warm);
            let writes_before = self.disk.write_requests()?;
            if case.has_stalls {
                let volumes = self.disk.volumes();
                stall_at_intervals(&volumes[self.number % volumes.len()], schedule)?;
            }
            sleep_until(schedule.end);
            case.writes += self.disk.write_requests()? - writes_before;
            case.elapsed += schedule.warm.elapsed();
            let results = producers.into_iter().map(|it| it.join().expect("it does not panic"));
            anyhow::Ok(results.collect::<Result<Vec<_>>>()?.concat())
        })?;
        ensure!(!latencies.is_empty(), "no request was measured");
        println!(
            "  round {}, {}: median {:.2} ms, p99 {:.2} ms",
            self.number + 1,
            case.name(),
            percentile_ms(&latencies, 50),
            percentile_ms(&latencies, 99)
        );
        case.latencies.extend(latencies);
        load::delete_topic(&target)?;
        wait_for_deletion(&target.pids)
    }
}

fn stall_at_intervals(volume: &CloudVolume, schedule: Schedule) -> Result<()> {
    let mut next = schedule.warm + STALL;
    while next + STALL < schedule.end {
        sleep_until(next);
        volume.stall(STALL)?;
        next += STALL_INTERVAL;
    }
    Ok(())
}

/// Sends requests at random times, whether or not the earlier ones are acknowledged. Returns the time from when each
/// was due until its acknowledgement, so that a stall counts against every request that was due during it.
fn produce(
    topic: &str,
    leader: &Assignment,
    requests_per_second: u32,
    schedule: Schedule,
    mut rng: SeededRng,
) -> Result<Vec<Duration>> {
    let (mut responses, mut socket) = Connection::open(&leader.broker)?.split();
    let (due_times, unacknowledged) = mpsc::channel::<Instant>();
    let closer = socket.try_clone()?;
    let send_all = move || -> Result<()> {
        let batch = payload::batch(1, RECORD_BYTES);
        let mut partitions = leader.partitions.iter().copied().cycle();
        // A fixed interval could fall into step with the syncs.
        let gaps = Duration::ZERO..Duration::from_secs(2) / requests_per_second;
        let mut due = schedule.start;
        while due < schedule.end {
            let batches = partitions.by_ref().take(REQUEST_RECORDS).map(|it| (it, batch.clone()));
            let frame = load::produce_frame_for(topic, batches)?;
            sleep_until(due);
            due_times.send(due)?;
            socket.write_all(&frame)?;
            due += rng.duration(&gaps);
        }
        Ok(())
    };
    let receive_all = || -> Result<Vec<Duration>> {
        let mut latencies = Vec::new();
        for due in unacknowledged {
            let response = responses.receive()?;
            if due >= schedule.warm {
                latencies.push(due.elapsed());
            }
            load::check_produced(response)?;
        }
        Ok(latencies)
    };
    std::thread::scope(|scope| {
        let sending = scope.spawn(send_all);
        let latencies = receive_all();
        // After an error, the sender may be blocked. This fails if the broker has closed the connection.
        let _ = closer.shutdown(Shutdown::Both);
        let sent = sending.join().expect("the sender does not panic");
        let latencies = latencies?;
        sent.map(|()| latencies)
    })
}

fn sleep_until(time: Instant) {
    std::thread::sleep(time.duration_since(Instant::now()));
}
