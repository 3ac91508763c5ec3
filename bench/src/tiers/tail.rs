//! How long new records take to their reader while another one catches up from the bucket.
//!
//! Store, reader and brokers share one machine here. So a second cluster is measured at the same time, of which nobody
//! reads anything old: what it suffers is the machine's doing, and the rest is the brokers'.

use std::path::Path;
use std::thread::ScopedJoinHandle;
use std::time::Duration;

use anyhow::{Result, ensure};
use e2e::ask::ask;
use e2e::cluster::{Cluster, Product};
use wire::incremental_alter_configs::request::{AlterConfigsResource, AlterableConfig};
use wire::{IncrementalAlterConfigsRequest, Str};

use super::{Args, BUCKET, TIERED, create, empty_page_cache, fill, until_tiered};
use crate::compare::{RECORD_BYTES, median, whole};
use crate::disks::launch;
use crate::latency;
use crate::load::{self, FetchArgs, Target};

/// For what is written and read at once.
const TAIL: &str = "tail";
/// How the bucket is read in turns, and the bytes per second that each broker may take of it then.
const READS: [(&str, Option<i64>); 3] = [
    ("not", None),
    ("at 30 MB/s by each broker", Some(30_000_000)),
    ("at default settings", Some(i64::MAX)),
];
/// The kind of resource whose settings are brokers'.
const BROKER: i8 = 4;

/// Measures it with a cluster that has a bucket, and its disks in `folder`.
pub(super) fn run(cluster: &Cluster, folder: &Path, args: &Args) -> Result<()> {
    let bucket = Target::of(cluster, BUCKET, args.partitions)?;
    create(&bucket, &TIERED)?;
    let records = fill(cluster, BUCKET, args, args.bytes)?;
    until_tiered(folder, BUCKET, args)?;
    let catch_up = FetchArgs { verify: false, ..whole(&bucket, records) };
    let neighbour =
        launch(Product::Klamm(args.klamm.clone()), &folder.join("neighbour"), Vec::new())?;
    let tails = [
        Target::of(cluster, TAIL, args.partitions)?,
        Target::of(&neighbour, TAIL, args.partitions)?,
    ];
    let mut all = READS.map(|_| Vec::new());
    for _ in 0..args.pairs {
        for ((how, rate), all) in READS.iter().zip(&mut all) {
            rate.map(|rate| limit(&bucket, rate)).transpose()?;
            let [own, other] = p99_ms(&tails, rate.map(|_| &catch_up))?;
            println!("the bucket is read {how}: p99 {own:.1} ms, the neighbour's {other:.1} ms");
            all.push([own, other]);
        }
    }
    let quiet = median(all[0].iter().map(|it| it[0]));
    for ((how, _), all) in READS.iter().zip(all) {
        let [own, other] = [0, 1].map(|whose| median(all.iter().map(|it| it[whose])));
        println!(
            "medians of {}, read {how}: p99 {own:.1} ms ({:.1} times quiet), the neighbour's {other:.1} ms",
            args.pairs,
            own / quiet
        );
    }
    Ok(())
}

/// Sends records to both topics at once while something is read again and again, or nothing.
fn p99_ms(tails: &[Target; 2], catch_up: Option<&FetchArgs>) -> Result<[f64; 2]> {
    tails.iter().try_for_each(|tail| create(tail, &[]))?;
    // Programs, too, have to come back from disk then: that is over when the warm-up is.
    empty_page_cache()?;
    let follow = |target| {
        let (rate, record_bytes) = (200, RECORD_BYTES);
        latency::run(&latency::Args {
            target,
            rate,
            seconds: 7,
            warm_up: 3,
            record_bytes,
            batch_records: 1,
        })
    };
    let [own, other] = std::thread::scope(|scope| {
        let following = tails.clone().map(|tail| scope.spawn(move || follow(tail)));
        while let Some(catch_up) = catch_up
            && !following.iter().all(ScopedJoinHandle::is_finished)
        {
            load::fetch(catch_up)?;
        }
        anyhow::Ok(following.map(|it| it.join().expect("it does not panic")))
    })?;
    tails.iter().try_for_each(load::delete_topic)?;
    Ok([own?.p99_ms, other?.p99_ms])
}

/// Has each broker read no more of the bucket than so many bytes in a second.
fn limit(target: &Target, rate: i64) -> Result<()> {
    let setting = AlterableConfig {
        name: Str::from("remote.log.manager.fetch.max.bytes.per.second"),
        value: Some(Str::from(&*rate.to_string())),
        ..Default::default()
    };
    let of_all = AlterConfigsResource {
        resource_type: BROKER,
        configs: vec![setting],
        ..Default::default()
    };
    let request = IncrementalAlterConfigsRequest { resources: vec![of_all], ..Default::default() };
    let answer = ask(target.broker.parse()?, &request, Duration::from_secs(30))?;
    ensure!(answer.responses.iter().all(|it| it.error_code == 0), "{answer:?}");
    Ok(())
}
