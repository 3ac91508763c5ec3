//! The latency of other clients while one sends batches that expand to gigabytes.
//!
//! Three brokers have one shard each. The large batches and the measured writes go to the same partitions, one on each broker.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use e2e::cluster::Cluster;
use wire::produce::request::{PartitionProduceData, TopicProduceData};
use wire::record::{BatchBuilder, Codec};
use wire::{MetadataRequest, ProduceRequest};

use super::Args;
use crate::transactions::with_clients;

const TOPIC: &str = "shared";
const PARTITIONS: i32 = 3;
/// The codec and the MiB that one batch expands to. A gzip batch of the default maximum size holds no more.
const CASES: [(Codec, usize); 2] = [(Codec::Zstd, 2040), (Codec::Gzip, 900)];
/// Large batches in one request.
const BATCHES: usize = 24;
const WRITE_INTERVAL: Duration = Duration::from_millis(10);
const P99_MAX: Duration = Duration::from_millis(100);

pub(super) fn run(args: &Args) -> Result<()> {
    let cluster = args.launch(3, &["klamm.shards=1"], Vec::new())?;
    cluster.create_topic(TOPIC, PARTITIONS)?;
    cluster.wait_until_in_sync(TOPIC)?;
    let before = leader_epochs(&cluster)?;
    println!("| Codec | Large batches | Other writes | p99 | Maximum |");
    for (codec, mebibytes) in CASES {
        let (large, small) = (batch(codec, mebibytes, 1 << 20), batch(Codec::Lz4, 1, 100));
        let end = Instant::now() + Duration::from_secs(args.seconds);
        let mut latencies = with_clients(&cluster, 2 * PARTITIONS, |client, index| {
            let is_large = index < PARTITIONS;
            let batches = if is_large { vec![large.clone(); BATCHES] } else { vec![small.clone()] };
            async move { Ok((is_large, write(&client, index % PARTITIONS, batches, end).await?)) }
        })?;
        let requests: usize = latencies.extract_if(.., |it| it.0).map(|it| it.1.len()).sum();
        let mut others: Vec<Duration> = latencies.into_iter().flat_map(|it| it.1).collect();
        others.sort_unstable();
        let (p99, max) = (others[others.len() * 99 / 100], others[others.len() - 1]);
        println!(
            "| {codec:?} | {} | {} | {p99:.1?} | {max:.1?} |",
            requests * BATCHES,
            others.len()
        );
        ensure!(p99 < P99_MAX, "the p99 of other clients is above {P99_MAX:?}");
    }
    ensure!(leader_epochs(&cluster)? == before, "a broker was fenced\n{}", cluster.recent_output());
    Ok(())
}

fn batch(codec: Codec, records: usize, bytes: usize) -> Bytes {
    let (mut batch, value) = (BatchBuilder::new(codec), vec![0; bytes]);
    for _ in 0..records {
        batch.push_parts(-1, None, Some(&value), []);
    }
    batch.finish().freeze()
}

/// Sends one request after another until `end`, and returns their latencies.
async fn write(
    client: &client::Cluster,
    index: i32,
    batches: Vec<Bytes>,
    end: Instant,
) -> Result<Vec<Duration>> {
    let topic = client.topic(TOPIC, false).await?;
    let leader = client.broker(topic.partitions[&index].leader.context("no leader")?).await?;
    let data =
        |it: Bytes| PartitionProduceData { index, records: Some(it.into()), ..Default::default() };
    let partition_data = batches.into_iter().map(data).collect();
    let topic_data =
        vec![TopicProduceData { topic_id: topic.id, partition_data, ..Default::default() }];
    let request =
        ProduceRequest { acks: -1, timeout_ms: 300_000, topic_data, ..Default::default() };
    let mut latencies = Vec::new();
    while Instant::now() < end {
        let started_at = Instant::now();
        let response = leader.send(&request, Duration::from_secs(300)).await?;
        latencies.push(started_at.elapsed());
        let mut results = response.responses.iter().flat_map(|it| &it.partition_responses);
        if let Some(failed) = results.find(|it| it.error_code != 0) {
            anyhow::bail!(
                "a write failed with error {}: {:?}",
                failed.error_code,
                failed.error_message
            );
        }
        client.world().clock.sleep(WRITE_INTERVAL).await;
    }
    Ok(latencies)
}

/// Fencing a broker raises the leader epoch of all its partitions.
fn leader_epochs(cluster: &Cluster) -> Result<Vec<i32>> {
    let request = MetadataRequest { topics: None, ..Default::default() };
    let response =
        e2e::requests::send_request(cluster.address(1), &request, Duration::from_secs(10))?;
    Ok(response.topics.iter().flat_map(|it| &it.partitions).map(|it| it.leader_epoch).collect())
}
