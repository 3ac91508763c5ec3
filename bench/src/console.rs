//! The web console: the time to list many topics, the speed of a search, and the memory of live streams.

use std::path::PathBuf;
use std::time::Instant;

use anyhow::{Context, Result, ensure};
use e2e::cluster::{Cluster, Product};
use e2e::console::{Console, next_event};
use serde_json::Value;

use crate::compare::median;
use crate::usage::{peak_memory, total_cpu_seconds};

const TOPICS: usize = 10_000;
const RECORDS: usize = 1_000_000;
const STREAMS: usize = 1000;

#[derive(clap::Args)]
pub(crate) struct Args {
    /// The klamm binary.
    #[arg(long)]
    klamm: PathBuf,
}

pub(crate) fn run(args: &Args) -> Result<()> {
    let cluster = Cluster::start_product(Product::Klamm(args.klamm.canonicalize()?), 1, &[])?;
    let start = || Console::start(cluster.command("console")?);
    measure_search(&cluster, &start()?)?;
    measure_streams(&cluster, &start()?)?;
    for first in (0..TOPICS).step_by(1000) {
        let names: Vec<_> = (first..first + 1000).map(|it| format!("topic-{it}")).collect();
        cluster.run_klamm(&format!("topic create {} -p 1", names.join(" ")))?;
    }
    // A new console has no sample of the cluster yet.
    let list = |_| {
        let (console, started_at) = (start()?, Instant::now());
        let (status, page) = console.send("GET /ui/topics", &[], "")?;
        ensure!(status == 200 && page.contains("topic-1"), "{status}: {page:.500}");
        Ok(started_at.elapsed().as_secs_f64())
    };
    println!(
        "list of {TOPICS} topics: {:.2} s",
        median((0..5).map(list).collect::<Result<Vec<_>>>()?.into_iter())
    );
    Ok(())
}

fn measure_search(cluster: &Cluster, console: &Console) -> Result<()> {
    let order = |id| {
        format!(
            r#"{{"customer":{{"name":"customer-{}","country":"AT"}},"note":"{:x<150}","total":{},"id":{id}}}"#,
            id % 1000,
            "",
            id % 500
        ) + "\n"
    };
    let orders: String = (0..RECORDS).map(order).collect();
    cluster.run_klamm("topic create orders -p 3")?;
    cluster.produce("orders", &orders)?;
    let cpu = || total_cpu_seconds(&[console.process.id()]).map(|(user, system)| user + system);
    let (before, started_at, mut cursor, mut found) = (cpu()?, Instant::now(), String::new(), 0);
    loop {
        let page: Value = serde_json::from_str(
            &console
                .send(
                    &format!("GET /topics/orders/records?where=value.id%3D876543{cursor}"),
                    &[],
                    "",
                )?
                .1,
        )?;
        found += page["records"].as_array().with_context(|| page.to_string())?.len();
        cursor = format!("&cursor={}", page["cursor"].as_str().unwrap_or_default());
        if page["atEnd"] == true {
            break;
        }
    }
    ensure!(found == 1, "the search found {found} records");
    let megabytes = orders.len() as f64 / 1e6;
    println!(
        "search of {megabytes:.0} MB: {:.1?}, {:.0} MB per CPU second",
        started_at.elapsed(),
        megabytes / (cpu()? - before)
    );
    Ok(())
}

fn measure_streams(cluster: &Cluster, console: &Console) -> Result<()> {
    cluster.run_klamm("topic create live -p 3")?;
    let open = |_| Ok(console.open("GET /topics/live/events?from=beginning", &[], "")?.1);
    let mut streams = (0..STREAMS).map(open).collect::<Result<Vec<_>>>()?;
    for round in 0..10 {
        cluster.produce("live", &format!("{round:x<1000}\n"))?;
        for stream in &mut streams {
            while next_event(stream).context("a stream ended")?[0] != "records" {}
        }
    }
    println!(
        "{STREAMS} live streams: {} MiB at the peak",
        peak_memory(&[console.process.id()])?[0] >> 20
    );
    Ok(())
}
