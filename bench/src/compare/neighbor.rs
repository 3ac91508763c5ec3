//! Measures the operations that wait for a sync on a cloud volume: alone, and beside 3 MB/s of keyed records in 3,000
//! `replicated` partitions.

use std::fmt::Write as _;
use std::time::{Duration, Instant};

use anyhow::Result;
use client::admin::{CommittedOffset, ConfigResource};
use client::{
    Admin, Producer, ProducerOptions, ProducerRecord, TopicPartition, TransactionOptions,
    TransactionalProducer,
};
use e2e::cluster::{Cluster, Product};
use wire::record::NewRecord;

use super::Args;
use super::defaults::{WRITEBACK_SECONDS, keyed_load};
use super::disk::{BenchDisk, DiskKind};
use super::report::Target::AtMost;
use crate::latency;
use crate::load::{self, Target};
use crate::transactions::with_clients;

const TOPIC: &str = "quiet";
const OPERATIONS: [&str; 4] =
    ["write to an fsync topic", "offset commit", "transaction", "metadata change"];
const PAUSE: Duration = Duration::from_millis(10);

/// Returns a Markdown table.
pub(super) fn run(args: &Args) -> Result<String> {
    let disk = BenchDisk::create(DiskKind::Cloud(args.volume), 1)?;
    let cluster = disk.launch("klamm", Product::Klamm(args.klamm.clone()), &args.settings)?;
    load::prepare_topic(&Target::for_cluster(&cluster, TOPIC, 1)?, &[])?;
    // The first operations create the internal topics.
    measure(&cluster, 1)?;
    let alone = measure(&cluster, WRITEBACK_SECONDS)?;
    let busy = keyed_load(Target::for_cluster(&cluster, "busy", 3000)?, 3_000_000);
    load::prepare_topic(&busy.target, &["klamm.durability=replicated".to_owned()])?;
    let beside = std::thread::scope(|scope| {
        let running = scope.spawn(|| latency::run(&busy));
        std::thread::sleep(Duration::from_secs(busy.warm_up));
        let beside = measure(&cluster, busy.seconds);
        running.join().expect("the load does not panic").and(beside)
    })?;
    let mut table = String::from(
        "| p99 | alone | beside the load | ratio | target |\n| --- | --- | --- | --- | --- |\n",
    );
    for ((name, alone), beside) in OPERATIONS.iter().zip(alone).zip(beside) {
        let ratio = beside.div_duration_f64(alone);
        writeln!(
            table,
            "| {name} | {alone:.1?} | {beside:.1?} | {ratio:.1} | {} |",
            AtMost(5.0).evaluate(ratio)
        )?;
    }
    Ok(table)
}

/// Returns the p99 of each of [`OPERATIONS`].
fn measure(cluster: &Cluster, seconds: u64) -> Result<[Duration; 4]> {
    let rounds =
        with_clients(cluster, 1, |client, _| run_rounds(client, Duration::from_secs(seconds)))?
            .concat();
    Ok(std::array::from_fn(|operation| {
        let mut latencies: Vec<_> = rounds.iter().map(|round| round[operation]).collect();
        latencies.sort();
        latencies[latencies.len() * 99 / 100]
    }))
}

async fn run_rounds(client: client::Cluster, duration: Duration) -> Result<Vec<[Duration; 4]>> {
    let admin = Admin::new(client.clone());
    let producer = Producer::new(client.clone(), ProducerOptions::default());
    let records = [NewRecord::new("key", "value", client.world().clock.wall_ms())];
    let options = TransactionOptions { id: TOPIC.to_owned(), timeout_ms: 60_000, is_v2: true };
    let mut transactional = TransactionalProducer::init(client, options).await?;
    let partition = TopicPartition::new(TOPIC, 0);
    let topic = ConfigResource::Topic(TOPIC.to_owned());
    let end = Instant::now() + duration;
    let mut rounds = Vec::new();
    for number in (0_i64..).take_while(|_| Instant::now() < end) {
        let record = ProducerRecord {
            topic: TOPIC.to_owned(),
            value: Some("value".into()),
            ..Default::default()
        };
        let offsets = [(
            partition.clone(),
            CommittedOffset { offset: number, leader_epoch: -1, metadata: String::new() },
        )]
        .into();
        let change = [("retention.ms".to_owned(), Some((86_400_000 + number).to_string()))].into();
        let transaction = async {
            transactional.send(&partition, &records).await?;
            transactional.commit().await
        };
        rounds.push([
            timed(async { producer.send(record).await?.wait().await }).await?,
            timed(admin.commit_offsets(TOPIC, &offsets)).await?,
            timed(transaction).await?,
            timed(admin.alter_configs(&topic, &change, false)).await?,
        ]);
    }
    Ok(rounds)
}

async fn timed<T>(operation: impl Future<Output = Result<T, client::Error>>) -> Result<Duration> {
    tokio::time::sleep(PAUSE).await;
    let started_at = Instant::now();
    operation.await?;
    Ok(started_at.elapsed())
}
