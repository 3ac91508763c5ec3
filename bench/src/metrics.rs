//! Measures the cost of `/metrics` with many partitions and groups: response size, scrape time and
//! broker memory. The number of topics and groups with their own labels is at the default limit, so
//! no response can be much larger.

use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use e2e::cluster::{Cluster, Product};
use e2e::monitoring::sum;
use e2e::process::wait_until_every;
use e2e::requests::get;

use crate::compare::median;
use crate::disks::launch;
use crate::usage::{peak_memory, reset_peak_memory, total_cpu_seconds};

/// Partitions per topic.
const PARTITIONS: usize = 10;
const TOPICS_PER_GROUP: usize = 3;
/// Scrapes of each broker in each of the two rounds. The interval is a thirtieth of the usual one.
const SCRAPES: usize = 30;
const SCRAPE_INTERVAL: Duration = Duration::from_secs(1);
const TIMEOUT: Duration = Duration::from_secs(60);
/// The limit for the median scrape time.
const TIME_MAX_MS: f64 = 50.0;
/// The limit for the memory that metrics add to a broker.
const MEMORY_MAX: u64 = 32 << 20;

#[derive(clap::Args)]
pub(crate) struct Args {
    /// The `klamm` binary, built for release.
    #[arg(long)]
    klamm: PathBuf,
    /// Topics, of ten partitions with three replicas each.
    #[arg(long, default_value_t = 1000)]
    topics: usize,
    /// Groups, each with lag in three topics.
    #[arg(long, default_value_t = 1000)]
    groups: usize,
}

pub(crate) fn run(args: &Args) -> Result<()> {
    ensure!(
        args.topics >= TOPICS_PER_GROUP,
        "each group reads {TOPICS_PER_GROUP} topics; hint: increase --topics"
    );
    let dir = tempfile::Builder::new().prefix("klamm-metrics-").tempdir()?;
    let cluster = launch(Product::Klamm(args.klamm.clone()), dir.path(), Vec::new())?;
    populate(&cluster, args)?;
    let brokers = cluster.pids();
    reset_peak_memory(&brokers)?;
    let baseline = peak_memory(&brokers)?;
    let mib = |values: &[u64]| values.iter().map(|bytes| bytes >> 20).collect::<Vec<_>>();
    println!("broker memory before the first scrape: {:?} MiB", mib(&baseline));

    let lag = (args.groups * TOPICS_PER_GROUP * PARTITIONS) as f64;
    wait_until_every(SCRAPE_INTERVAL, "the lag of all groups is reported", TIMEOUT, || {
        Ok((sum(&cluster.metrics()?, "klamm_group_lag_records") == Some(lag)).then_some(()))
    })?;
    // Two rounds, so that memory that grows with each scrape shows up as a difference.
    for _ in 0..2 {
        let median_ms = scrape(&cluster)?;
        let peak = peak_memory(&brokers)?;
        println!("peak broker memory since then: {:?} MiB", mib(&peak));
        ensure!(median_ms <= TIME_MAX_MS, "the median scrape took more than {TIME_MAX_MS} ms");
        let is_bounded =
            baseline.iter().zip(peak).all(|(baseline, peak)| peak <= baseline + MEMORY_MAX);
        ensure!(is_bounded, "metrics added more than {} MiB to a broker", MEMORY_MAX >> 20);
    }
    Ok(())
}

/// Creates the topics, with one record per partition, and the groups, with committed offsets of 0.
fn populate(cluster: &Cluster, args: &Args) -> Result<()> {
    let topics: Vec<String> = (0..args.topics).map(|number| format!("orders-{number}")).collect();
    for topic in &topics {
        cluster.create_topic(topic, i32::try_from(PARTITIONS)?)?;
    }
    for topic in &topics {
        cluster.wait_until_in_sync(topic)?;
        cluster.write_to_each(topic, 1)?;
    }
    for group in 0..args.groups {
        for topic in topics.iter().cycle().skip(group).take(TOPICS_PER_GROUP) {
            cluster.commit(&format!("service-{group}"), topic, &[0; PARTITIONS])?;
        }
    }
    println!(
        "{} partitions have records, and {} groups have lag",
        args.topics * PARTITIONS,
        args.groups
    );
    Ok(())
}

/// Scrapes all brokers repeatedly, and returns the median scrape time in milliseconds.
fn scrape(cluster: &Cluster) -> Result<f64> {
    let cpu = || total_cpu_seconds(&cluster.pids()).map(|(user, system)| user + system);
    let (before, start) = (cpu()?, Instant::now());
    let (mut times, mut bytes, mut series) = (Vec::new(), 0, 0);
    for _ in 0..SCRAPES {
        for (_, address) in cluster.http_addresses() {
            let request_start = Instant::now();
            let page = get(address, "/metrics", TIMEOUT)?;
            times.push(request_start.elapsed().as_secs_f64() * 1000.0);
            bytes = page.len().max(bytes);
            series = page.lines().filter(|line| !line.starts_with('#')).count().max(series);
        }
        std::thread::sleep(SCRAPE_INTERVAL);
    }
    let (median_ms, max_ms) =
        (median(times.iter().copied()), times.iter().copied().fold(0.0, f64::max));
    println!(
        "{} scrapes of up to {} kB and {series} series: median {median_ms:.1} ms, maximum {max_ms:.1} ms; the brokers used {:.2} cores in total",
        times.len(),
        bytes / 1000,
        (cpu()? - before) / start.elapsed().as_secs_f64(),
    );
    Ok(median_ms)
}
