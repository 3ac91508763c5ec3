//! The cost and the precision of delays and backoffs, on three brokers.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::path::Path;
use std::rc::Rc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use client::admin::JobCounts;
use client::share::{Ack, ShareConsumer, ShareOptions};
use client::{Admin, Producer, ProducerOptions, ProducerRecord};
use e2e::cluster::{Cluster, Product};

use super::{PARTITIONS, TOPIC, fill, launch};
use crate::transactions::with_clients;
use crate::usage::resident_bytes;

const DELAYED_JOBS: u64 = 1_000_002;
const MEMORY_TARGET_MIB: f64 = 5.0;
const LATENESS_TARGET_MS: i64 = 250;
/// The topic and the group whose jobs are timed.
const TIMED: &str = "timed";
const TIMED_JOBS: usize = 2000;
/// The delay, and the backoff.
const WAIT_MS: i64 = 2000;
const WORKERS: i32 = 6;

pub(super) fn run(klamm: &Path) -> Result<()> {
    let cluster = launch(Product::Klamm(klamm.canonicalize()?))?;
    for topic in [TOPIC, TIMED] {
        cluster.create_topic_with(
            topic,
            PARTITIONS,
            &[("message.timestamp.type", "LogAppendTime")],
        )?;
        cluster.wait_until_in_sync(topic)?;
    }
    let [added_mib, further_mib] = memory(&cluster)?;
    println!(
        "{DELAYED_JOBS} delayed jobs add {added_mib:.2} MiB to three brokers, and a second such queue {further_mib:.2}\n"
    );
    println!("| Late after a | Min ms | p50 ms | p99 ms | Max ms |");
    let mut meets_targets = added_mib < MEMORY_TARGET_MIB;
    let Timings { after_delay, after_backoff, .. } = timings(&cluster)?;
    for (name, mut late) in [("Delay", after_delay), ("Backoff", after_backoff)] {
        late.sort_unstable();
        let [min, p50, p99, max] = [0, 50, 99, 100].map(|it| late[(late.len() - 1) * it / 100]);
        println!("| {name} | {min} | {p50} | {p99} | {max} |");
        meets_targets &= min >= 0 && p99 <= LATENESS_TARGET_MS;
    }
    ensure!(
        meets_targets,
        "missed a target: under {MEMORY_TARGET_MIB} MiB, never early, and {LATENESS_TARGET_MS} ms at p99"
    );
    Ok(())
}

fn member(client: &client::Cluster, group: &str, topic: &str) -> ShareConsumer {
    let options = ShareOptions {
        max_wait: Duration::from_millis(240),
        ..ShareOptions::new(group, vec![topic.to_owned()])
    };
    ShareConsumer::new(client.clone(), options)
}

/// Returns the resident MiB that a queue of delayed jobs adds to brokers that already store the
/// records and serve an empty queue, and what a second one adds. The first includes the cost of any first read.
fn memory(cluster: &Cluster) -> Result<[f64; 2]> {
    with_clients(cluster, PARTITIONS, |client, index| {
        fill(client, index, DELAYED_JOBS / PARTITIONS as u64)
    })?;
    let resident_with = |group: &'static str, topic: &'static str, expected: u64| -> Result<f64> {
        cluster.configure_queue(group, &[("klamm.share.delivery.delay.ms", "1800000")])?;
        with_clients(cluster, WORKERS, |client, _| async move {
            let mut member = member(&client, group, topic);
            for _ in 0..100 {
                let polled = client.retry(async || member.poll().await).await?;
                ensure!(polled.deliveries.is_empty(), "a job was early");
            }
            let offsets = Admin::new(client).share_jobs(group).await?;
            let jobs = JobCounts::sum(offsets.values().map(|it| it.jobs))
                .context("the jobs are unknown")?;
            ensure!(jobs.delayed == expected as i64, "{jobs:?}");
            Ok(())
        })?;
        let bytes = cluster.pids().into_iter().map(resident_bytes).sum::<Result<u64>>()?;
        Ok(bytes as f64 / f64::from(1 << 20))
    };
    let before = resident_with("empty", TIMED, 0)?;
    let with_one = resident_with("delayed", TOPIC, DELAYED_JOBS)?;
    let with_two = resident_with("delayed-too", TOPIC, DELAYED_JOBS)?;
    Ok([with_one - before, with_two - with_one])
}

/// By how many milliseconds each job was late.
#[derive(Default)]
struct Timings {
    released_at_ms: BTreeMap<(i32, i64), i64>,
    after_delay: Vec<i64>,
    after_backoff: Vec<i64>,
}

fn timings(cluster: &Cluster) -> Result<Timings> {
    let wait = WAIT_MS.to_string();
    cluster.configure_queue(
        TIMED,
        &[("klamm.share.delivery.delay.ms", &wait), ("klamm.share.retry.backoff.ms", &wait)],
    )?;
    let timings = Rc::new(RefCell::new(Timings::default()));
    with_clients(cluster, WORKERS + 1, |client, index| {
        let timings = Rc::clone(&timings);
        async move { if index == 0 { send(client).await } else { work(client, &timings).await } }
    })?;
    Ok(timings.take())
}

async fn send(client: client::Cluster) -> Result<()> {
    let producer = Producer::new(client.clone(), ProducerOptions::default());
    for partition in (0..PARTITIONS).cycle().take(TIMED_JOBS) {
        let job = ProducerRecord {
            topic: TIMED.into(),
            partition: Some(partition),
            ..Default::default()
        };
        producer.send(job).await?.wait().await?;
        client.world().clock.sleep(Duration::from_millis(4)).await;
    }
    Ok(())
}

/// Releases each job once, and then accepts it.
async fn work(client: client::Cluster, timings: &RefCell<Timings>) -> Result<()> {
    let mut member = member(&client, TIMED, TIMED);
    let deadline = Instant::now() + Duration::from_secs(180);
    while timings.borrow().after_backoff.len() < TIMED_JOBS {
        ensure!(Instant::now() < deadline, "some jobs never became due");
        for delivery in client.retry(async || member.poll().await).await?.deliveries {
            let now_ms = client.world().clock.wall_ms();
            let mut timings = timings.borrow_mut();
            for (job, _) in member.records(&delivery)? {
                let ack = match timings.released_at_ms.insert((job.partition, job.offset), now_ms) {
                    None => {
                        timings.after_delay.push(now_ms - job.timestamp - WAIT_MS);
                        Ack::Release
                    }
                    Some(released_at_ms) => {
                        timings.after_backoff.push(now_ms - released_at_ms - WAIT_MS);
                        Ack::Accept
                    }
                };
                member.acknowledge(&delivery, job.offset..=job.offset, ack);
            }
        }
    }
    Ok(member.close().await?)
}
