//! Compares the CPU cost of the traffic that applications usually send: small requests, many
//! partitions and compressed batches. Klamm runs with one shard and with eight, which is the default
//! on 16 cores.

use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use wire::record::Codec;

use super::guarantees::Durability;
use super::process::BrokerProcess;
use super::report::{self, FOREIGN_CPU_MAX, Target::AtMost};
use super::{Args, settings, wait_for_deletion};
use crate::connection::Connection;
use crate::load::{self, Target};
use crate::usage::{Cost, Meter};
use crate::{latency, payload};

/// The rate of the light workloads, in bytes of record values per second.
const LIGHT_RATE: u64 = 2_000_000;
const TEXT_RECORD_BYTES: usize = 200;
/// The connections that send compressed batches, and the partitions in each of their requests.
const PRODUCERS: i32 = 4;

struct Shape {
    name: &'static str,
    partitions: i32,
    traffic: Traffic,
    /// The numbers of shards to measure, each with its highest acceptable ratio.
    targets: &'static [(u32, f64)],
}

enum Traffic {
    /// One producer at [`LIGHT_RATE`], and one consumer that keeps up.
    Light { record_bytes: usize, batch_records: u64, sticky_batches: u64 },
    /// Producers at full speed. The batch size is that before compression.
    Compressed { codec: Codec, batch_bytes: usize },
}

const SHAPES: [Shape; 4] = [
    Shape {
        name: "2 MB/s unbatched, 12 partitions",
        partitions: 12,
        traffic: Traffic::Light { record_bytes: 1024, batch_records: 1, sticky_batches: 64 },
        targets: &[(1, 0.3), (8, 0.4)],
    },
    Shape {
        name: "2 MB/s, 1,000 partitions",
        partitions: 1000,
        traffic: Traffic::Light {
            record_bytes: TEXT_RECORD_BYTES,
            batch_records: 50,
            sticky_batches: 6,
        },
        targets: &[(1, 0.3), (8, 0.35)],
    },
    Shape {
        name: "LZ4 in 16 KiB batches",
        partitions: 48,
        traffic: Traffic::Compressed { codec: Codec::Lz4, batch_bytes: 16 << 10 },
        targets: &[(1, 0.7), (8, 0.7)],
    },
    Shape {
        name: "zstd in 128 KiB batches",
        partitions: 12,
        traffic: Traffic::Compressed { codec: Codec::Zstd, batch_bytes: 128 << 10 },
        targets: &[(1, 0.7), (8, 0.7)],
    },
];

/// Measures all shapes against a running Kafka broker, and returns a Markdown table.
pub(super) fn run(args: &Args, kafka: &BrokerProcess, dir: &Path) -> Result<String> {
    let mut table = String::from(report::TABLE_HEADER);
    for (number, shape) in SHAPES.iter().enumerate() {
        println!("shapes: {}", shape.name);
        let mut klamms = Vec::new();
        for (shards, _) in shape.targets {
            let settings = [&args.settings[..], &[format!("klamm.shards={shards}")]].concat();
            let dir = dir.join(format!("{number}-{shards}"));
            let mut klamm = BrokerProcess::klamm(&args.klamm, &dir, args.memory, &settings)?;
            klamm.start_and_write("first", 1)?;
            klamms.push(klamm);
        }
        let systems: Vec<&BrokerProcess> = klamms.iter().chain([kafka]).collect();
        let rounds = run_rounds(args, shape, &systems)?;
        for (index, (shards, limit)) in shape.targets.iter().enumerate() {
            let values: Vec<_> = rounds.iter().map(|cpu| (cpu[index], cpu[klamms.len()])).collect();
            let name = format!("{}, klamm.shards={shards}: CPU", shape.name);
            table += &report::row(&name, "s/GB", &values, Some(AtMost(*limit)));
        }
    }
    Ok(table)
}

/// Returns the CPU seconds per GB of each system in each valid round. The first round is a warm-up.
fn run_rounds(args: &Args, shape: &Shape, systems: &[&BrokerProcess]) -> Result<Vec<Vec<f64>>> {
    let mut rounds = Vec::new();
    for number in 0..=2 * args.pairs {
        let (mut cpu, mut is_valid) = (vec![0.0; systems.len()], number > 0);
        for step in 0..systems.len() {
            let index = (number + step) % systems.len();
            let (cost, bytes) = measure(systems[index], shape, args.seconds)?;
            cpu[index] = report::per_gb(cost.server_cpu(), bytes);
            if is_valid && cost.foreign_share() > FOREIGN_CPU_MAX {
                let percent = cost.foreign_share() * 100.0;
                println!("round {number} is discarded: other processes used {percent:.1} %");
                is_valid = false;
            }
        }
        rounds.extend(is_valid.then_some(cpu));
        if rounds.len() == args.pairs {
            break;
        }
    }
    ensure!(
        rounds.len() >= report::PAIRS_MIN,
        "{}: the machine is too busy for a ratio",
        shape.name
    );
    Ok(rounds)
}

/// Returns the cost of one measurement, and its bytes of record values.
fn measure(system: &BrokerProcess, shape: &Shape, seconds: u64) -> Result<(Cost, u64)> {
    let target = system.target("shape", shape.partitions)?;
    let durability = (system.name == "klamm").then_some(Durability::Replicated.klamm_setting());
    load::prepare_topic(&target, &settings(durability))?;
    let result = match shape.traffic {
        Traffic::Light { record_bytes, batch_records, sticky_batches } => {
            let stats = latency::run(&latency::Args {
                target: target.clone(),
                rate: LIGHT_RATE / record_bytes as u64,
                seconds,
                warm_up: 2,
                record_bytes,
                batch_records,
                sticky_batches,
                request_batches: 1,
            })?;
            (stats.cost, stats.records * record_bytes as u64)
        }
        Traffic::Compressed { codec, batch_bytes } => {
            produce_compressed(&target, codec, batch_bytes / TEXT_RECORD_BYTES, seconds)?
        }
    };
    load::delete_topic(&target)?;
    wait_for_deletion(&target.pids)?;
    Ok(result)
}

/// Each producer repeats one request, which has a batch for each of its partitions.
fn produce_compressed(
    target: &Target,
    codec: Codec,
    records: usize,
    seconds: u64,
) -> Result<(Cost, u64)> {
    let mut requests = Vec::new();
    for producer in 0..PRODUCERS {
        let partitions = (0..target.partitions).filter(|it| it % PRODUCERS == producer);
        let batches = partitions.zip(0..).map(|(partition, seed)| {
            (partition, payload::text_batch(codec, records, TEXT_RECORD_BYTES, seed))
        });
        requests.push(load::produce_frame_for(&target.topic, batches)?);
    }
    let meter = Meter::start(&target.pids)?;
    let deadline = Instant::now() + Duration::from_secs(seconds);
    let repeat = |request: &[u8]| -> Result<u64> {
        let (mut connection, mut count) = (Connection::open(&target.broker)?, 0);
        while Instant::now() < deadline {
            connection.send(request)?;
            load::check_produced(connection.receive()?)?;
            count += 1;
        }
        Ok(count)
    };
    let sent = std::thread::scope(|scope| {
        let threads: Vec<_> = requests.iter().map(|it| scope.spawn(|| repeat(it))).collect();
        threads
            .into_iter()
            .map(|it| it.join().expect("a producer does not panic"))
            .sum::<Result<u64>>()
    })?;
    let batches = sent * u64::from((target.partitions / PRODUCERS).unsigned_abs());
    Ok((meter.stop()?, batches * (records * TEXT_RECORD_BYTES) as u64))
}
