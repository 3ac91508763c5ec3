//! Tests of Fetch responses: disk reads, replication, corrupt batches and redirects to the leader.

use std::path::Path;
use std::time::Duration;

use bytes::Bytes;
use client::connection::Connection;
use futures_util::future::{join, join_all, join3};
use wire::fetch::request::{FetchPartition, FetchTopic};
use wire::fetch::response::PartitionData;
use wire::produce::request::{PartitionProduceData, TopicProduceData};
use wire::produce::response::PartitionProduceResponse;
use wire::record::{BatchBuilder, Batches, Codec, NewRecord};
use wire::{ErrorCode, FetchRequest, ProduceRequest, Records, Str};
use world::simulated::PoolLatency;

use super::cluster::{Cluster, NODES, run, run_with};
use super::faults::log_bytes;
use super::topics::{create_on, produce};

const TOPIC: &str = "topic-000";
/// Disables the tail cache, so that no read is served from memory.
const NO_TAIL_CACHE: (&str, &str) = ("klamm.tail.cache.bytes", "0");
/// A Fetch and Produce version that identifies topics by name.
const VERSION: i16 = 12;
const TIMEOUT: Duration = Duration::from_secs(10);

/// Fetches a few batches from a broker, as a consumer.
async fn fetch(
    cluster: &Cluster,
    broker: i32,
    fetch_offset: i64,
    (min_bytes, max_wait_ms): (i32, i32),
) -> PartitionData {
    let partition =
        FetchPartition { fetch_offset, partition_max_bytes: 256 << 10, ..Default::default() };
    let topic = FetchTopic {
        topic: Str::from_static(TOPIC),
        partitions: vec![partition],
        ..Default::default()
    };
    let request = FetchRequest {
        min_bytes,
        max_wait_ms,
        max_bytes: 50 << 20,
        topics: vec![topic],
        ..Default::default()
    };
    let connection = cluster.connect(broker).await.expect("the broker is listening");
    let response = connection.send_with_version(&request, VERSION, TIMEOUT).await;
    response.expect("the broker responds").responses.remove(0).partitions.remove(0)
}

/// Returns a batch with one record.
fn batch() -> Bytes {
    let mut batch = BatchBuilder::new(Codec::None);
    batch.push(&NewRecord::new("key", "value", 1));
    batch.finish().freeze()
}

async fn append(connection: &Connection, batch: Bytes) -> PartitionProduceResponse {
    let records = Some(Records::from(batch));
    let partition_data = vec![PartitionProduceData { records, ..Default::default() }];
    let name = Str::from_static(TOPIC);
    let topic_data = vec![TopicProduceData { name, partition_data, ..Default::default() }];
    let request = ProduceRequest { acks: -1, timeout_ms: 5000, topic_data, ..Default::default() };
    let response = connection.send_with_version(&request, VERSION, TIMEOUT).await;
    response.expect("the broker responds").responses.remove(0).partition_responses.remove(0)
}

#[test]
fn fetch_that_waits_for_the_disk_leaves_memory_for_others() {
    run_with(150, &[NO_TAIL_CACHE, ("klamm.memory.bytes", "8388608")], async |cluster| {
        let via = cluster.wait_until_ready().await;
        create_on(cluster, via, TOPIC, &[via]).await;
        produce(cluster, TOPIC, 64).await;
        // Wait until the log's files are closed, so that every read blocks.
        cluster.simulation.sleep(Duration::from_secs(100)).await;
        let slow = Duration::from_millis(400)..Duration::from_millis(500);
        let slow = PoolLatency { read: slow, ..PoolLatency::default() };
        cluster.simulation.set_pool_latency(cluster.host(via), slow);
        for response in join_all((0..4).map(|_| fetch(cluster, via, 0, (0, 0)))).await {
            let bytes = response.records.map(Records::into_bytes).unwrap_or_default();
            let batches = Batches::new(&bytes).count();
            assert!(batches > 1, "{batches} batches in {} bytes", bytes.len());
        }
    });
}

#[test]
fn fetch_with_a_large_min_bytes_is_woken_by_the_last_batch() {
    run(151, async |cluster| {
        let via = cluster.wait_until_ready().await;
        create_on(cluster, via, TOPIC, &NODES).await;
        produce(cluster, TOPIC, 3).await;
        let total_bytes = i32::try_from(3 * batch().len()).expect("the size is small");
        let connection = cluster.connect(1).await.expect("the broker is listening");
        let append_after = async |ms| {
            cluster.simulation.sleep(Duration::from_millis(ms)).await;
            assert_eq!(append(&connection, batch()).await.error_code, 0);
        };
        for round in 1..40 {
            let started_at = cluster.simulation.elapsed();
            // Each append arrives while the previous one is being replicated, or shortly after.
            let gap = u64::try_from(round % 4).expect("the round is positive");
            let writing =
                join3(append_after(50), append_after(50 + gap), append_after(50 + 2 * gap));
            let reading = fetch(cluster, 1, 3 * round, (total_bytes, 5000));
            let (read, _) = join(reading, writing).await;
            let elapsed = cluster.simulation.elapsed().saturating_sub(started_at);
            assert_eq!((read.error_code, read.high_watermark), (0, 3 * round + 3));
            assert!(elapsed < Duration::from_secs(1), "round {round}: {elapsed:?}");
        }
    });
}

#[test]
fn corrupt_batch_with_a_healthy_replica_gives_a_retriable_error() {
    run_with(152, &[NO_TAIL_CACHE], async |cluster| {
        let via = cluster.wait_until_ready().await;
        create_on(cluster, via, TOPIC, &NODES).await;
        produce(cluster, TOPIC, 4).await;
        let log = Path::new("/data/topic-000-0/00000000000000000000.log");
        cluster
            .simulation
            .disk(cluster.host(1))
            .corrupt(log, 100, 0)
            .expect("the segment is long enough");
        let mut codes = Vec::new();
        while !codes.contains(&0) {
            assert!(codes.len() < 1500, "no other replica became the leader: {codes:?}");
            for id in NODES {
                codes.push(fetch(cluster, id, 0, (0, 0)).await.error_code);
            }
            cluster.simulation.sleep(Duration::from_millis(20)).await;
        }
        // The Java consumer treats `CORRUPT_MESSAGE` as fatal.
        let was_returned = |code: ErrorCode| codes.contains(&code.number());
        assert!(
            was_returned(ErrorCode::KafkaStorageError) && !was_returned(ErrorCode::CorruptMessage)
        );
    });
}

#[test]
fn broker_without_a_replica_returns_a_leader_hint() {
    run(154, async |cluster| {
        let via = cluster.wait_until_ready().await;
        create_on(cluster, via, TOPIC, &[1]).await;
        cluster.wait_for_topics(2, &[TOPIC.to_owned()]).await;
        let read = fetch(cluster, 2, 0, (0, 0)).await;
        let connection = cluster.connect(2).await.expect("the broker is listening");
        let rejected = append(&connection, batch()).await;
        let code = ErrorCode::NotLeaderOrFollower.number();
        assert_eq!((read.error_code, rejected.error_code), (code, code));
        assert_eq!(rejected.current_leader.leader_id, 1);
    });
}

/// A follower gets at least one batch, however few bytes it requests (KIP-74).
#[test]
fn replication_works_with_replica_fetch_max_bytes_zero() {
    run_with(155, &[("replica.fetch.max.bytes", "0")], async |cluster| {
        let via = cluster.wait_until_ready().await;
        create_on(cluster, via, TOPIC, &NODES).await;
        produce(cluster, TOPIC, 3).await;
        let all_have_records =
            |it: &Cluster| NODES.iter().all(|id| log_bytes(it, *id, "topic-000-0") > 0);
        cluster
            .wait_until(Duration::from_secs(5), "all replicas have the records", all_have_records)
            .await;
    });
}

#[test]
fn new_partitions_are_replicated_promptly_over_existing_connections() {
    run_with(155, &[("replica.fetch.wait.max.ms", "5000")], async |cluster| {
        let via = cluster.wait_until_ready().await;
        let connects = || {
            let trace = cluster.simulation.trace();
            trace
                .lines()
                .iter()
                .filter(|it| it.contains("broker-") && it.contains("net connect"))
                .count()
        };
        let mut before = 0;
        for number in 0..12 {
            // By now every shard has its fetcher.
            if number == 8 {
                before = connects();
            }
            let (name, start) = (format!("added-{number}"), cluster.simulation.elapsed());
            create_on(cluster, via, &name, &NODES).await;
            produce(cluster, &name, 1).await;
            assert!(cluster.simulation.elapsed() < start + Duration::from_secs(2));
        }
        assert!(before > 0);
        assert_eq!(connects(), before);
    });
}

/// Fetch sessions belong to a shard, so only connections on the same shard find them.
#[test]
fn follower_connections_move_to_the_shard_of_their_partitions() {
    run_with(160, &[("klamm.shards", "3")], async |cluster| {
        cluster.wait_until_ready().await;
        for (replica_id, migrates) in [(9, true), (-1, false)] {
            let partitions = vec![FetchPartition::default()];
            let topic =
                FetchTopic { topic_id: wire::Uuid([7; 16]), partitions, ..Default::default() };
            let mut request = FetchRequest {
                replica_id,
                session_epoch: 0,
                topics: vec![topic],
                ..Default::default()
            };
            for _ in 0..3 {
                let connection = cluster.connect(1).await.expect("the broker is listening");
                let response = connection
                    .send_with_version(&request, 13, TIMEOUT)
                    .await
                    .expect("the broker responds");
                if response.error_code == 0 {
                    request.session_id = response.session_id;
                    request.session_epoch += 1;
                }
            }
            assert_eq!(request.session_epoch == 3, migrates, "replica id {replica_id}");
        }
    });
}

#[test]
fn response_whose_pages_are_evicted_during_the_send_is_verified() {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    for flips in [1, 2] {
        run_with(161, &[NO_TAIL_CACHE], async |cluster| {
            let via = cluster.wait_until_ready().await;
            create_on(cluster, via, TOPIC, &[via]).await;
            produce(cluster, TOPIC, (1 << 20) / super::topics::RECORD_BYTES).await;
            let partitions =
                vec![FetchPartition { partition_max_bytes: 2 << 20, ..Default::default() }];
            let topic =
                FetchTopic { topic: Str::from_static(TOPIC), partitions, ..Default::default() };
            let request = FetchRequest { topics: vec![topic], ..Default::default() };
            let frame = wire::frame::request(&request, VERSION, 1, None)
                .expect("the request encodes")
                .into_bytes();
            let host = cluster.host(via);
            // Flipping a bit also evicts its page, so two flips leave it intact.
            let fetch_with_flips = async |flips| {
                let mut stream = cluster
                    .client
                    .net
                    .connect(&host.address().to_string(), super::cluster::PORT)
                    .await?;
                stream.write_all(&frame).await?;
                let mut response = vec![0; stream.read_u32().await? as usize];
                for _ in 0..flips {
                    let log = Path::new("/data/topic-000-0/00000000000000000000.log");
                    cluster
                        .simulation
                        .disk(host)
                        .corrupt(log, 900_001, 0)
                        .expect("the segment is long enough");
                }
                stream.read_exact(&mut response).await.map(|_| response)
            };
            let cached = fetch_with_flips(0).await.expect("the broker responds");
            assert!(cached.len() > 900_001);
            let evicted = fetch_with_flips(flips).await.ok();
            assert!(
                evicted == (flips == 2).then_some(cached),
                "only a corrupt batch ends the connection"
            );
        });
    }
}

#[test]
fn woken_fetch_returns_every_partition() {
    run_with(162, &[("klamm.shards", "2")], async |cluster| {
        let via = cluster.wait_until_ready().await;
        let names = ["a", "b", TOPIC, "c"];
        for name in names {
            create_on(cluster, via, name, &[via]).await;
            produce(cluster, name, 1).await;
        }
        let partition =
            FetchPartition { fetch_offset: 1, partition_max_bytes: 1 << 20, ..Default::default() };
        let topics = names.map(|name| FetchTopic {
            topic: Str::from(name),
            partitions: vec![partition.clone()],
            ..Default::default()
        });
        let request = FetchRequest {
            min_bytes: 1,
            max_wait_ms: 60_000,
            topics: topics.into(),
            ..Default::default()
        };
        let connection = cluster.connect(via).await.expect("the broker is listening");
        let delayed_produce = async {
            cluster.simulation.sleep(Duration::from_secs(1)).await;
            produce(cluster, TOPIC, 1).await;
        };
        let (response, ()) =
            join(connection.send_with_version(&request, VERSION, TIMEOUT), delayed_produce).await;
        let partitions =
            response.expect("it is woken").responses.into_iter().flat_map(|it| it.partitions);
        let results: Vec<_> = partitions
            .map(|it| (it.high_watermark, it.records.is_some_and(|it| !it.is_empty())))
            .collect();
        assert_eq!(results, [(1, false), (1, false), (2, true), (1, false)]);
    });
}

/// A consumer of two topics, whose session has found both idle several times.
struct QuietSession {
    connection: Connection,
    request: FetchRequest,
    version: i16,
}

impl QuietSession {
    async fn open(cluster: &Cluster, via: i32, version: i16) -> Self {
        let connection = cluster.connect(via).await.expect("the broker is listening");
        let metadata = wire::MetadataRequest { topics: None, ..Default::default() };
        let known = connection.send(&metadata, TIMEOUT).await.expect("the broker responds").topics;
        let partition =
            FetchPartition { fetch_offset: 1, partition_max_bytes: 1 << 20, ..Default::default() };
        let topics = known.into_iter().map(|topic| FetchTopic {
            topic: topic.name.filter(|_| version < 13).unwrap_or_default(),
            topic_id: if version < 13 { wire::Uuid::ZERO } else { topic.topic_id },
            partitions: vec![partition.clone()],
            ..Default::default()
        });
        let request =
            FetchRequest { session_epoch: 0, topics: topics.collect(), ..Default::default() };
        let mut session = Self { connection, request, version };
        assert_eq!(session.fetch(0, 0).await.len(), 2);
        for _ in 0..3 {
            assert!(session.fetch(0, 0).await.is_empty());
        }
        session
    }

    async fn fetch(&mut self, min_bytes: usize, max_wait_ms: i32) -> Vec<PartitionData> {
        (self.request.min_bytes, self.request.max_wait_ms) =
            (min_bytes.try_into().expect("it is small"), max_wait_ms);
        let response =
            self.connection.send_with_version(&self.request, self.version, TIMEOUT).await;
        let response = response.expect("the fetch is woken");
        assert_eq!(response.error_code, 0);
        self.request.topics.clear();
        self.request.session_id = response.session_id;
        self.request.session_epoch += 1;
        response.responses.into_iter().flat_map(|topic| topic.partitions).collect()
    }
}

#[test]
fn idle_partitions_of_a_session_report_records_and_deletion_at_once() {
    for version in [12, 13] {
        run_with(163, &[("klamm.shards", "2")], async |cluster| {
            let via = cluster.wait_until_ready().await;
            for name in [TOPIC, "other"] {
                create_on(cluster, via, name, &[via]).await;
                produce(cluster, name, 1).await;
            }
            let producer = cluster.connect(via).await.expect("the broker is listening");
            let mut between_fetches = QuietSession::open(cluster, via, version).await;
            let mut waiting = QuietSession::open(cluster, via, version).await;
            let append_three = async {
                for _ in 0..3 {
                    cluster.simulation.sleep(Duration::from_millis(30)).await;
                    assert_eq!(append(&producer, batch()).await.error_code, 0);
                }
            };
            let (woken, ()) = join(waiting.fetch(3 * batch().len(), 60_000), append_three).await;
            for partitions in [woken, between_fetches.fetch(0, 0).await] {
                let sizes = partitions.iter().map(|it| it.records.as_ref().map(Records::len));
                assert_eq!(sizes.collect::<Vec<_>>(), [Some(3 * batch().len())]);
            }
            let delete = async {
                cluster.simulation.sleep(Duration::from_millis(30)).await;
                let topic_names = vec![Str::from_static("other")];
                let request = wire::DeleteTopicsRequest {
                    topic_names,
                    timeout_ms: 5000,
                    ..Default::default()
                };
                producer
                    .send_with_version(&request, 5, TIMEOUT)
                    .await
                    .expect("the broker responds");
            };
            let (woken, ()) = join(waiting.fetch(1 << 20, 60_000), delete).await;
            assert_eq!(woken.iter().filter(|it| it.error_code != 0).count(), 1, "{woken:?}");
        });
    }
}
