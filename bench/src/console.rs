//! The web console: the time to list many topics, the speed of a search, and the memory of live streams.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use e2e::cluster::{Cluster, Product};
use e2e::console::{Console, next_event};
use e2e::relay::Relay;
use serde_json::Value;

use crate::compare::median;
use crate::usage::{peak_memory, total_cpu_seconds};

const TOPICS: usize = 10_000;
const RECORDS: usize = 1_000_000;
const ROUND_TRIP: Duration = Duration::from_millis(30);
const STALLED_STREAMS: usize = 200;
const STREAMS: usize = 1000;

#[derive(clap::Args)]
pub(crate) struct Args {
    /// The klamm binary.
    #[arg(long)]
    klamm: PathBuf,
}

pub(crate) fn run(args: &Args) -> Result<()> {
    measure_at_a_distance(Product::Klamm(args.klamm.canonicalize()?))?;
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

fn measure_at_a_distance(product: Product) -> Result<()> {
    let registry = ["klamm.schema.registry.enable=true", "klamm.schema.registry.listener="];
    let (relay, cluster) = Relay::start(product, &registry, ROUND_TRIP, Arc::new(|_| {}))?;
    let start = || {
        let mut command = std::process::Command::new(cluster.command("console")?.get_program());
        command.args(["console", "-b", &relay.address().to_string()]);
        Console::start(command)
    };
    let names: Vec<_> = (0..300).map(|it| format!("topic-{it}")).collect();
    cluster.run_klamm(&format!("topic create {} -p 3", names.join(" ")))?;
    cluster.write_to_each("topic-0", 10)?;
    cluster.open_transaction("open", "topic-1")?;
    commit_groups(&start()?)?;
    for list in
        ["overview", "topics", "groups", "flow", "brokers", "connectors", "schemas", "transactions"]
    {
        let time = |_| {
            let console = start()?;
            // This stands for the login, which connects.
            get(&console, "/topics")?;
            let started_at = Instant::now();
            get(&console, &format!("/ui/{list}"))?;
            Ok(started_at.elapsed().as_secs_f64())
        };
        println!(
            "{list}, with 300 topics and 600 groups: {:.2} s",
            median((0..3).map(time).collect::<Result<Vec<_>>>()?.into_iter())
        );
    }
    let console = start()?;
    get(&console, "/ui/overview")?;
    let started_at = Instant::now();
    ensure!(console.send("GET /ui/overview", &[], "")?.0 == 200, "the overview failed");
    println!("the overview's findings: {:.2} s later", started_at.elapsed().as_secs_f64());
    measure_paging(&cluster, &start()?)?;
    measure_stalled_streams(&cluster, &start()?)
}

fn get(console: &Console, target: &str) -> Result<String> {
    let (status, body) = console.send(&format!("GET {target}"), &["Accept: text/html,*/*"], "")?;
    ensure!(status == 200, "{target}: {status} {body:.500}");
    Ok(body)
}

fn commit_groups(console: &Console) -> Result<()> {
    let page: Value = serde_json::from_str(&get(console, "/topics/topic-0/records?limit=1")?)?;
    let commit = &|index| {
        let body =
            serde_json::json!({ "group": format!("group-{index}"), "cursor": page["cursor"] });
        let (status, body) = console.send(
            "POST /topics/topic-0/commits",
            &["Content-Type: application/json"],
            &body.to_string(),
        )?;
        ensure!(status == 204, "{body}");
        Ok(())
    };
    std::thread::scope(|scope| {
        let threads: Vec<_> = (0..30)
            .map(|first| scope.spawn(move || (first..600).step_by(30).try_for_each(commit)))
            .collect();
        threads.into_iter().try_for_each(|it| it.join().expect("it does not panic"))
    })
}

/// Reads pages of 100 keyed records from six partitions, whose batches have 16 KiB as Java's do.
fn measure_paging(cluster: &Cluster, console: &Console) -> Result<()> {
    const BATCH_RECORDS: u64 = 75;
    const RECORD_BYTES: u64 = 212;
    cluster.run_klamm("topic create paged -p 6 -c retention.ms=-1")?;
    for round in 0..20 {
        let record = |index| serde_json::json!({ "key": "k", "value": "x".repeat(200), "partition": index % 6, "timestamp": round * 1000 + index });
        let body =
            serde_json::json!({ "records": (0..6 * BATCH_RECORDS).map(record).collect::<Value>() });
        console.send(
            "POST /topics/paged",
            &["Content-Type: application/vnd.kafka.text.v2+json"],
            &body.to_string(),
        )?;
    }
    let sent = || -> Result<f64> {
        let metrics = cluster.metrics()?;
        Ok(metrics
            .lines()
            .find_map(|it| it.strip_prefix(r#"klamm_topic_sent_bytes_total{topic="paged"} "#))
            .unwrap_or("0")
            .parse()?)
    };
    for order in ["oldest", "newest"] {
        let before = sent()?;
        let mut page = Value::Null;
        let mut batches = 0;
        for _ in 0..20 {
            let cursor = page["cursor"].as_str().unwrap_or_default();
            page = serde_json::from_str(&get(
                console,
                &format!("/topics/paged/records?order={order}&cursor={cursor}"),
            )?)?;
            let batch_of = |it: &Value| {
                Ok((
                    it["partition"].as_i64(),
                    it["offset"].as_str().context("no offset")?.parse::<u64>()? / BATCH_RECORDS,
                ))
            };
            batches += page["records"]
                .as_array()
                .context("no records")?
                .iter()
                .map(batch_of)
                .collect::<Result<std::collections::BTreeSet<_>>>()?
                .len() as u64;
        }
        println!(
            "pages of 100 records, the {order} first: {:.2} times their batches",
            (sent()? - before) / (batches * BATCH_RECORDS * RECORD_BYTES) as f64
        );
    }
    Ok(())
}

fn measure_stalled_streams(cluster: &Cluster, console: &Console) -> Result<()> {
    let schema = r#"{"type":"string","optional":true,"field":"column"},"#.repeat(50);
    let changes: String =
        (0..30_000).map(|id| format!("{id}|{{\"schema\":[{schema}0],\"id\":{id}}}\n")).collect();
    cluster.run_klamm("topic create changes -p 3")?;
    cluster.produce("changes -z zstd -K|", &changes)?;
    let open = |_| console.open("GET /topics/changes/events?from=beginning", &[], "");
    let _streams = (0..STALLED_STREAMS).map(open).collect::<Result<Vec<_>>>()?;
    std::thread::sleep(Duration::from_secs(30));
    let started_at = Instant::now();
    get(console, "/ui/records?topic=changes")?;
    println!(
        "{STALLED_STREAMS} stalled streams: {} MiB at the peak; a page beside them: {:.1?}",
        peak_memory(&[console.process.id()])?[0] >> 20,
        started_at.elapsed()
    );
    Ok(())
}
