//! Commits per second and their latency on three brokers, and the memory that transactional ids take.
//!
//! Each producer runs transactions back to back with protocol version 2: ten records of 100 bytes to each of two
//! partitions, then the commit. Latency covers the whole transaction. Both products keep their default durability.

use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use client::{ClusterOptions, TopicPartition, TransactionOptions, TransactionalProducer};
use e2e::cluster::{Cluster, ClusterSpec, Product};
use tokio::task::{JoinSet, LocalSet};
use wire::record::NewRecord;
use world::World;
use world::real::RealOptions;

const TOPIC: &str = "ledger";
const PARTITIONS: i32 = 6;
const PRODUCERS: [i32; 2] = [1, 32];
const IDS: i32 = 100_000;
const ROUNDS: usize = 3;

#[derive(clap::Args)]
pub(crate) struct Args {
    /// The klamm binary.
    #[arg(long)]
    klamm: PathBuf,
    /// Seconds per measurement.
    #[arg(long, default_value_t = 7)]
    seconds: u64,
    /// Seconds of load before the measurements, for Java's compiler.
    #[arg(long, default_value_t = 90)]
    warmup: u64,
    /// Run only one part.
    #[arg(long, value_parser = ["commits", "memory"])]
    only: Option<String>,
}

struct Measurement {
    per_second: f64,
    p99: Duration,
}

pub(crate) fn run(args: &Args) -> Result<()> {
    let klamm = || args.klamm.canonicalize().map(Product::Klamm);
    let mut meets_targets = true;
    if args.only.as_deref() != Some("commits") {
        let mib = memory_of_ids(klamm()?)? as f64 / f64::from(1 << 20);
        println!("{IDS} transactional ids on one broker: {mib:.1} MiB more resident memory");
        meets_targets &= mib <= 64.0;
    }
    if args.only.as_deref() != Some("memory") {
        let clusters =
            [warm_up(klamm()?, args.warmup.min(3))?, warm_up(Product::kafka()?, args.warmup)?];
        println!(
            "| Producers | Klamm commits/s | Kafka commits/s | Ratio | Klamm p99 | Kafka p99 |"
        );
        for count in PRODUCERS {
            let [klamm_result, kafka_result] = compare(&clusters, count, args.seconds)?;
            let ratio = klamm_result.per_second / kafka_result.per_second;
            println!(
                "| {count} | {:.0} | {:.0} | {ratio:.2} | {:.1?} | {:.1?} |",
                klamm_result.per_second,
                kafka_result.per_second,
                klamm_result.p99,
                kafka_result.p99
            );
            meets_targets &= ratio >= 1.5 && klamm_result.p99 <= kafka_result.p99;
        }
    }
    ensure!(meets_targets, "missed a target: 64 MiB, or 1.5 times Kafka's commits at no worse p99");
    Ok(())
}

fn launch(product: Product, count: i32) -> Result<Cluster> {
    // By default Kafka waits 20 ms whenever the previous transaction's markers are still being written.
    let settings = match product {
        Product::Klamm(_) => Vec::new(),
        Product::Kafka(_) => ["ms=2", "max.ms=10000"]
            .map(|it| format!("add.partitions.to.txn.retry.backoff.{it}"))
            .into(),
    };
    Cluster::launch(ClusterSpec {
        count,
        product,
        network: None,
        settings,
        prefix: Vec::new(),
        machines: None,
    })
}

fn warm_up(product: Product, seconds: u64) -> Result<Cluster> {
    let cluster = launch(product, 3)?;
    cluster.create_topic(TOPIC, PARTITIONS)?;
    cluster.wait_until_in_sync(TOPIC)?;
    measure(&cluster, 32, seconds)?;
    Ok(cluster)
}

/// Measures the clusters in turns, and returns each one's round with the median rate.
fn compare(clusters: &[Cluster; 2], producers: i32, seconds: u64) -> Result<[Measurement; 2]> {
    let mut rounds = [Vec::new(), Vec::new()];
    for _ in 0..ROUNDS {
        for (cluster, rounds) in clusters.iter().zip(&mut rounds) {
            rounds.push(measure(cluster, producers, seconds)?);
        }
    }
    Ok(rounds.map(|mut rounds: Vec<Measurement>| {
        rounds.sort_by(|a, b| a.per_second.total_cmp(&b.per_second));
        rounds.swap_remove(ROUNDS / 2)
    }))
}

fn measure(cluster: &Cluster, count: i32, seconds: u64) -> Result<Measurement> {
    let producers = with_clients(cluster, count, |client, index| {
        transact(client, index, Duration::from_secs(seconds))
    })?;
    let rate = |all: &Vec<Duration>| all.len() as f64 / all.iter().sum::<Duration>().as_secs_f64();
    let mut latencies = producers.concat();
    ensure!(!latencies.is_empty(), "no transaction was committed");
    latencies.sort();
    Ok(Measurement {
        per_second: producers.iter().map(rate).sum(),
        p99: latencies[latencies.len() * 99 / 100],
    })
}

/// Returns the latency of each transaction.
async fn transact(
    client: client::Cluster,
    index: i32,
    duration: Duration,
) -> Result<Vec<Duration>> {
    let records = vec![NewRecord::new("key", vec![7; 100], client.world().clock.wall_ms()); 10];
    let partitions = [index, index + 1].map(|it| TopicPartition::new(TOPIC, it % PARTITIONS));
    let mut producer = TransactionalProducer::init(client, options(index)).await?;
    let (end, mut latencies) = (Instant::now() + duration, Vec::new());
    while Instant::now() < end {
        let start = Instant::now();
        for partition in &partitions {
            producer.send(partition, &records).await?;
        }
        producer.commit().await?;
        latencies.push(start.elapsed());
    }
    Ok(latencies)
}

fn memory_of_ids(product: Product) -> Result<u64> {
    const CLIENTS: i32 = 200;
    let cluster = launch(product, 1)?;
    let resident = || e2e::process::memory_bytes(cluster.pids()[0], "VmRSS");
    let before = resident()?;
    with_clients(&cluster, CLIENTS, |client, index| async move {
        for round in 0..IDS / CLIENTS {
            TransactionalProducer::init(client.clone(), options(round * CLIENTS + index)).await?;
        }
        Ok(())
    })?;
    Ok(resident()?.saturating_sub(before))
}

/// Returns options with an id of 50 bytes, about the length that Kafka Streams uses.
fn options(index: i32) -> TransactionOptions {
    TransactionOptions { id: format!("benchmark-{index:040}"), timeout_ms: 60_000, is_v2: true }
}

/// Runs `work` concurrently for `count` clients, each with its own connections.
pub(crate) fn with_clients<T: 'static, F>(
    cluster: &Cluster,
    count: i32,
    work: impl Fn(client::Cluster, i32) -> F,
) -> Result<Vec<T>>
where
    F: Future<Output = Result<T>> + 'static,
{
    let world = World::real(RealOptions::default());
    let options = ClusterOptions {
        bootstrap: vec![cluster.address(1).to_string()],
        retry_for: Duration::from_secs(120),
        ..Default::default()
    };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    LocalSet::new().block_on(&runtime, async {
        let mut tasks = JoinSet::new();
        for index in 0..count {
            tasks.spawn_local(work(client::Cluster::new(world.clone(), options.clone()), index));
        }
        tasks.join_all().await.into_iter().collect()
    })
}
