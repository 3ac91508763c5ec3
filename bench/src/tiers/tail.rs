//! Measures the end-to-end latency of new records while another consumer catches up from the
//! bucket.
//!
//! The object store, the consumer and the brokers share one machine. A control cluster without
//! remote reads is therefore measured at the same time: its slowdown is caused by the machine, and
//! only the difference by the brokers.

use std::path::Path;
use std::thread::ScopedJoinHandle;
use std::time::Duration;

use anyhow::{Result, ensure};
use e2e::cluster::{Cluster, Product};
use e2e::requests::send_request;
use wire::incremental_alter_configs::request::{AlterConfigsResource, AlterableConfig};
use wire::{IncrementalAlterConfigsRequest, Str};

use super::{
    Args, BUCKET_TOPIC, TIERED_SETTINGS, create_topic, drop_page_cache, fill, wait_until_tiered,
};
use crate::compare::{RECORD_BYTES, median, verified_fetch};
use crate::disks::launch;
use crate::latency;
use crate::load::{self, FetchArgs, Target};

/// The topic whose records are consumed as soon as they are produced.
const TAIL_TOPIC: &str = "tail";
/// The remote read modes, each with its limit in bytes per second and broker. `None` means no
/// remote reads.
const READ_MODES: [(&str, Option<i64>); 3] = [
    ("not", None),
    ("at 30 MB/s by each broker", Some(30_000_000)),
    ("at default settings", Some(i64::MAX)),
];
/// The config resource type of brokers.
const BROKER_RESOURCE: i8 = 4;

/// Runs the measurement on a cluster with tiered storage, whose data directories are under `dir`.
pub(super) fn run(cluster: &Cluster, dir: &Path, args: &Args) -> Result<()> {
    let bucket = Target::for_cluster(cluster, BUCKET_TOPIC, args.partitions)?;
    create_topic(&bucket, &TIERED_SETTINGS)?;
    let records = fill(cluster, BUCKET_TOPIC, args, args.bytes)?;
    wait_until_tiered(dir, BUCKET_TOPIC, args)?;
    let catch_up = FetchArgs { verify: false, ..verified_fetch(&bucket, records) };
    let control = launch(Product::Klamm(args.klamm.clone()), &dir.join("neighbour"), Vec::new())?;
    let tails = [
        Target::for_cluster(cluster, TAIL_TOPIC, args.partitions)?,
        Target::for_cluster(&control, TAIL_TOPIC, args.partitions)?,
    ];
    let mut samples = READ_MODES.map(|_| Vec::new());
    for _ in 0..args.pairs {
        for ((mode, rate), samples) in READ_MODES.iter().zip(&mut samples) {
            rate.map(|rate| set_remote_fetch_rate(&bucket, rate)).transpose()?;
            let [tiered_p99, control_p99] = p99_ms(&tails, rate.map(|_| &catch_up))?;
            println!(
                "the bucket is read {mode}: p99 {tiered_p99:.1} ms, control cluster {control_p99:.1} ms"
            );
            samples.push([tiered_p99, control_p99]);
        }
    }
    let idle_p99 = median(samples[0].iter().map(|it| it[0]));
    for ((mode, _), samples) in READ_MODES.iter().zip(samples) {
        let [tiered_p99, control_p99] =
            [0, 1].map(|index| median(samples.iter().map(|it| it[index])));
        println!(
            "medians of {}, read {mode}: p99 {tiered_p99:.1} ms ({:.1} times quiet), the neighbour's {control_p99:.1} ms",
            args.pairs,
            tiered_p99 / idle_p99
        );
    }
    Ok(())
}

/// Returns the p99 latency of both topics, measured concurrently, while `catch_up`, if given, is
/// fetched repeatedly.
fn p99_ms(tails: &[Target; 2], catch_up: Option<&FetchArgs>) -> Result<[f64; 2]> {
    tails.iter().try_for_each(|tail| create_topic(tail, &[]))?;
    // This also evicts the executables, which are paged in again during the warm-up.
    drop_page_cache()?;
    let measure = |target| {
        let (rate, record_bytes) = (200, RECORD_BYTES);
        latency::run(&latency::Args {
            target,
            rate,
            seconds: 7,
            warm_up: 3,
            record_bytes,
            batch_records: 1,
            sticky_batches: 1,
            request_batches: 1,
        })
    };
    let [tiered_p99, control_p99] = std::thread::scope(|scope| {
        let threads = tails.clone().map(|tail| scope.spawn(move || measure(tail)));
        while let Some(catch_up) = catch_up
            && !threads.iter().all(ScopedJoinHandle::is_finished)
        {
            load::fetch(catch_up)?;
        }
        anyhow::Ok(threads.map(|it| it.join().expect("a latency thread does not panic")))
    })?;
    tails.iter().try_for_each(load::delete_topic)?;
    Ok([tiered_p99?.p99_ms, control_p99?.p99_ms])
}

/// Limits each broker's remote reads to `rate` bytes per second.
fn set_remote_fetch_rate(target: &Target, rate: i64) -> Result<()> {
    let setting = AlterableConfig {
        name: Str::from("remote.log.manager.fetch.max.bytes.per.second"),
        value: Some(Str::from(&*rate.to_string())),
        ..Default::default()
    };
    let cluster_default = AlterConfigsResource {
        resource_type: BROKER_RESOURCE,
        configs: vec![setting],
        ..Default::default()
    };
    let request =
        IncrementalAlterConfigsRequest { resources: vec![cluster_default], ..Default::default() };
    let response = send_request(target.broker.parse()?, &request, Duration::from_secs(30))?;
    ensure!(response.responses.iter().all(|it| it.error_code == 0), "{response:?}");
    Ok(())
}
