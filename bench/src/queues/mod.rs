//! Jobs per second and broker CPU per job for a share group on three brokers.
//!
//! Twenty workers drain a backlog in three partitions. They acknowledge with their next fetch, as Java's consumer does,
//! and only confirmed accepts count. Both products keep their default durability and lock limits.

mod waits;

use std::cell::{Cell, RefCell};
use std::path::PathBuf;
use std::rc::Rc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use client::share::{Ack, ShareConsumer, ShareOptions};
use client::{Admin, Producer, ProducerOptions, ProducerRecord, TopicPartition};
use e2e::cluster::{Cluster, ClusterSpec, Product};
use tokio::sync::Barrier;

use crate::transactions::with_clients;
use crate::usage::total_cpu_seconds;

const TOPIC: &str = "jobs";
const PARTITIONS: i32 = 3;
const WORKERS: i32 = 20;
const JOB: [u8; 100] = [7; 100];
/// The default `batch.size` of Java's producer.
const BATCH_BYTES: usize = 16 << 10;
/// Records per fetch, and whether that is a strict limit. The first is the default of Java's consumer.
const CASES: [(i32, bool); 2] = [(500, false), (10, true)];
/// Lets each new group settle quickly.
const SETTINGS: [&str; 3] = [
    "group.share.min.heartbeat.interval.ms=500",
    "group.share.heartbeat.interval.ms=500",
    "group.share.assignment.interval.ms=0",
];
const HEARTBEAT_INTERVAL: Duration = Duration::from_millis(500);

#[derive(clap::Args)]
pub(crate) struct Args {
    /// The klamm binary.
    #[arg(long)]
    klamm: PathBuf,
    /// Jobs in the topic. A measurement ends early once three quarters are done.
    #[arg(long, default_value_t = 4_500_000)]
    jobs: u64,
    /// Seconds per measurement.
    #[arg(long, default_value_t = 3)]
    seconds: u64,
    /// Alternating rounds. The result is their median.
    #[arg(long, default_value = "3")]
    rounds: std::num::NonZeroUsize,
    /// Seconds of load before the measurements, for Java's compiler.
    #[arg(long, default_value_t = 70)]
    warmup: u64,
    /// Compare with this other klamm binary instead of Kafka.
    #[arg(long)]
    baseline: Option<PathBuf>,
    /// Measure the memory of a million delayed jobs, and how late due jobs arrive, instead.
    #[arg(long, conflicts_with = "baseline")]
    waits: bool,
}

#[derive(Clone, Copy)]
struct Measurement {
    per_second: f64,
    /// CPU microseconds per job, summed over all brokers.
    cpu_micros: f64,
}

pub(crate) fn run(args: &Args) -> Result<()> {
    if args.waits {
        return waits::run(&args.klamm);
    }
    let (name, other, warmup) = match &args.baseline {
        Some(path) => ("Baseline", Product::Klamm(path.canonicalize()?), args.warmup.min(2)),
        None => ("Kafka", Product::kafka()?, args.warmup),
    };
    let queues = [
        Queue::start(Product::Klamm(args.klamm.canonicalize()?), args.jobs, args.warmup.min(2))?,
        Queue::start(other, args.jobs, warmup)?,
    ];
    println!(
        "| Records per fetch | Klamm jobs/s | {name} jobs/s | Ratio | Klamm CPU µs/job | {name} CPU µs/job | Ratio |"
    );
    let mut meets_targets = true;
    for case in CASES {
        let mut rounds = [Vec::new(), Vec::new()];
        for side in [0, 1].repeat(args.rounds.get()) {
            rounds[side].push(queues[side].measure(case, args.seconds)?);
        }
        let [klamm, kafka] = rounds.map(|mut all| {
            all.sort_by(|a, b| a.per_second.total_cmp(&b.per_second));
            all[all.len() / 2]
        });
        let (speed, cost) =
            (klamm.per_second / kafka.per_second, klamm.cpu_micros / kafka.cpu_micros);
        println!(
            "| {} | {:.0} | {:.0} | {speed:.2} | {:.2} | {:.2} | {cost:.2} |",
            case.0, klamm.per_second, kafka.per_second, klamm.cpu_micros, kafka.cpu_micros
        );
        meets_targets &= speed >= 1.5 && cost <= 0.5;
    }
    ensure!(
        meets_targets || args.baseline.is_some(),
        "missed a target: 1.5 times Kafka's jobs per second at half its CPU per job"
    );
    Ok(())
}

fn launch(product: Product) -> Result<Cluster> {
    let settings = SETTINGS.map(str::to_owned).into();
    Cluster::launch(ClusterSpec {
        count: 3,
        product,
        network: None,
        settings,
        prefix: Vec::new(),
        machines: None,
    })
}

struct Queue {
    cluster: Cluster,
    jobs: u64,
    groups: Cell<usize>,
}

impl Queue {
    fn start(product: Product, jobs: u64, warmup: u64) -> Result<Self> {
        let cluster = launch(product)?;
        cluster.create_topic(TOPIC, PARTITIONS)?;
        cluster.wait_until_in_sync(TOPIC)?;
        with_clients(&cluster, PARTITIONS, |client, index| {
            fill(client, index, jobs / PARTITIONS as u64)
        })?;
        // Writeback of the backlog must not overlap a measurement.
        e2e::cache::run(std::process::Command::new("sync").arg("-f").arg(cluster.disk(1)))?;
        let (queue, started_at) = (Self { cluster, jobs, groups: Cell::new(0) }, Instant::now());
        for case in
            CASES.into_iter().cycle().take_while(|_| started_at.elapsed().as_secs() < warmup)
        {
            queue.measure(case, warmup.div_ceil(8))?;
        }
        Ok(queue)
    }

    /// Reads the topic from its start with a new group.
    fn measure(&self, (max_records, is_strict): (i32, bool), seconds: u64) -> Result<Measurement> {
        let group = format!("workers-{}", self.groups.replace(self.groups.get() + 1));
        with_clients(&self.cluster, 1, |client, _| {
            let starts =
                (0..PARTITIONS).map(|index| (TopicPartition::new(TOPIC, index), 0)).collect();
            let (admin, group) = (Admin::new(client), group.clone());
            async move {
                Ok(admin
                    .cluster()
                    .retry(async || admin.alter_share_offsets(&group, &starts).await)
                    .await?)
            }
        })?;
        let options = ShareOptions {
            max_records,
            strict_max_records: is_strict,
            ..ShareOptions::new(group, vec![TOPIC.to_owned()])
        };
        let round = Rc::new(Round {
            brokers: self.cluster.pids(),
            limit: (Duration::from_secs(seconds), self.jobs * 3 / 4),
            joined: Barrier::new(WORKERS as usize),
            progress: RefCell::new(None),
            result: Cell::new(None),
        });
        with_clients(&self.cluster, WORKERS, |client, _| {
            work(client, options.clone(), Rc::clone(&round))
        })?;
        round.result.get().context("the round did not finish")
    }
}

async fn fill(client: client::Cluster, partition: i32, jobs: u64) -> Result<()> {
    let producer =
        Producer::new(client, ProducerOptions { batch_bytes: BATCH_BYTES, ..Default::default() });
    let job = ProducerRecord {
        topic: TOPIC.to_owned(),
        partition: Some(partition),
        value: Some(Bytes::from_static(&JOB)),
        ..Default::default()
    };
    for first in (0..jobs).step_by(50_000) {
        let mut deliveries = Vec::new();
        for _ in first..jobs.min(first + 50_000) {
            deliveries.push(producer.send(job.clone()).await?);
        }
        for delivery in deliveries {
            delivery.wait().await?;
        }
    }
    Ok(())
}

/// One measurement, which starts with the first confirmed accept.
struct Round {
    brokers: Vec<u32>,
    limit: (Duration, u64),
    joined: Barrier,
    /// The start time, the brokers' CPU time at the start, and the jobs accepted since.
    progress: RefCell<Option<(Instant, f64, u64)>>,
    result: Cell<Option<Measurement>>,
}

impl Round {
    fn count(&self, accepted: u64) -> Result<()> {
        let cpu = || total_cpu_seconds(&self.brokers).map(|(user, system)| user + system);
        match &mut *self.progress.borrow_mut() {
            _ if accepted == 0 || self.result.get().is_some() => {}
            progress @ None => *progress = Some((Instant::now(), cpu()?, 0)),
            Some((started_at, cpu_before, jobs)) => {
                *jobs += accepted;
                if started_at.elapsed() >= self.limit.0 || *jobs >= self.limit.1 {
                    self.result.set(Some(Measurement {
                        per_second: *jobs as f64 / started_at.elapsed().as_secs_f64(),
                        cpu_micros: (cpu()? - *cpu_before) * 1e6 / *jobs as f64,
                    }));
                }
            }
        }
        Ok(())
    }
}

async fn work(client: client::Cluster, options: ShareOptions, round: Rc<Round>) -> Result<()> {
    let mut member = ShareConsumer::new(client.clone(), options);
    let joined = client.retry(async || member.heartbeat().await).await;
    round.joined.wait().await;
    joined?;
    // The first poll then gets the final assignment.
    client.world().clock.sleep(HEARTBEAT_INTERVAL).await;
    let (mut unconfirmed, deadline) = (0, Instant::now() + round.limit.0 + Duration::from_secs(60));
    while round.result.get().is_none() {
        ensure!(Instant::now() < deadline, "no jobs are delivered");
        let poll = async || {
            let sent = std::mem::take(&mut unconfirmed);
            Ok((sent, member.poll().await?))
        };
        let (sent, polled) = client.retry(poll).await?;
        round.count(if polled.ack_error.is_none() { sent } else { 0 })?;
        for delivery in &polled.deliveries {
            for range in &delivery.ranges {
                member.acknowledge(delivery, range.first_offset..=range.last_offset, Ack::Accept);
                unconfirmed += range.last_offset.abs_diff(range.first_offset) + 1;
            }
        }
    }
    Ok(member.close().await?)
}
