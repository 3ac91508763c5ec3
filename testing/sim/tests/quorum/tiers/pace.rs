//! Tests that count the requests and round trips of transfers, on a store that takes 200 ms for each.

use std::time::Duration;

use bytes::Bytes;
use client::admin::{NewTopic, OffsetSpec};
use client::{
    Admin, Consumer, ConsumerOptions, Isolation, Producer, ProducerOptions, ProducerRecord,
    TopicPartition,
};
use futures_util::future::join_all;
use world::simulated::BucketFaults;

use super::bucket::{BUCKET, TOPIC, alter};
use crate::cluster::{Cluster, run_with};

const ROUND_TRIP: Duration = Duration::from_millis(200);
/// Batches of this size span the boundaries of parts.
const RECORD_BYTES: usize = 900_000;

struct Backlog {
    memory_bytes: &'static str,
    segment_bytes: &'static str,
    partitions: i32,
    /// The number of records in each partition.
    records: i64,
}

#[derive(Debug)]
struct Cost {
    upload_round_trips: u128,
    replay_round_trips: u128,
    /// The reads of the replay, and those that it repeated.
    reads: usize,
    repeated_reads: usize,
}

impl Backlog {
    fn upload_and_replay(&self) -> Cost {
        let settings = [
            BUCKET,
            ("log.retention.check.interval.ms", "5000"),
            ("klamm.tier.cache.bytes", "0"),
            ("klamm.memory.bytes", self.memory_bytes),
        ];
        let (cost, _) = run_with(8114, &settings, async |cluster| {
            cluster.keep_only_first();
            let admin = self.produce(cluster).await;
            // A new cluster claims its bucket once.
            cluster.simulation.sleep(Duration::from_secs(3)).await;
            let latency = ROUND_TRIP..ROUND_TRIP + Duration::from_millis(1);
            cluster
                .simulation
                .set_bucket_faults(BucketFaults { latency, ..BucketFaults::default() });
            let round_trips = || cluster.simulation.elapsed().as_millis() / ROUND_TRIP.as_millis();
            let start = round_trips();
            alter(
                &admin,
                &[
                    ("remote.storage.enable", "true"),
                    ("local.retention.ms", "1"),
                    ("klamm.remote.copy.max.lag.ms", "1000"),
                ],
            )
            .await;
            self.wait_for(cluster, OffsetSpec::LatestTiered, self.records - 1).await;
            let upload_round_trips = round_trips() - start;
            self.wait_for(cluster, OffsetSpec::EarliestLocal, self.records).await;

            cluster.bucket_faults.reads.lock().expect("no thread has panicked").clear();
            let start = round_trips();
            join_all(self.partitions().map(|partition| self.consume(cluster, partition))).await;
            let mut counts =
                cluster.bucket_faults.reads.lock().expect("no thread has panicked").clone();
            counts.retain(|(key, _), _| key.ends_with(".segment"));
            let reads = counts.values().sum();
            Cost {
                upload_round_trips,
                replay_round_trips: round_trips() - start,
                reads,
                repeated_reads: reads - counts.len(),
            }
        });
        cost
    }

    fn partitions(&self) -> impl Iterator<Item = TopicPartition> {
        (0..self.partitions).map(|index| TopicPartition::new(TOPIC, index))
    }

    async fn produce(&self, cluster: &Cluster) -> Admin {
        cluster.wait_until_ready().await;
        let admin = Admin::new(cluster.clients());
        let configs = [("segment.bytes".to_owned(), self.segment_bytes.to_owned())].into();
        let topic = NewTopic {
            name: TOPIC.to_owned(),
            partitions: Some(self.partitions),
            replicas: Some(1),
            configs,
        };
        admin.create_topic(&topic, false).await.expect("the request succeeds");
        let producer = Producer::new(cluster.clients(), ProducerOptions::default());
        let value = Bytes::from(vec![7; RECORD_BYTES]);
        for index in (0..self.records).flat_map(|_| 0..self.partitions) {
            let record = ProducerRecord {
                topic: TOPIC.to_owned(),
                partition: Some(index),
                value: Some(value.clone()),
                ..Default::default()
            };
            producer
                .send(record)
                .await
                .expect("the request succeeds")
                .wait()
                .await
                .expect("the request succeeds");
        }
        admin
    }

    async fn wait_for(&self, cluster: &Cluster, spec: OffsetSpec, offset: i64) {
        let admin = Admin::new(cluster.clients());
        let partitions = self.partitions().collect();
        for _ in 0..1000 {
            let offsets = admin
                .list_offsets(spec, &partitions, Isolation::Uncommitted)
                .await
                .expect("the request succeeds");
            if offsets.values().filter(|it| it.offset == offset).count() == partitions.len() {
                return;
            }
            cluster.simulation.sleep(ROUND_TRIP).await;
        }
        panic!("{spec:?} does not reach {offset}");
    }

    async fn consume(&self, cluster: &Cluster, partition: TopicPartition) {
        let mut consumer = Consumer::new(cluster.clients(), ConsumerOptions::default());
        consumer.seek(partition.clone(), 0);
        let deadline = cluster.simulation.elapsed() + 300 * ROUND_TRIP;
        while consumer.positions()[&partition] < self.records {
            assert!(cluster.simulation.elapsed() < deadline, "{partition} is starved");
            consumer.poll().await.expect("the request succeeds");
        }
    }
}

#[test]
fn parts_of_a_large_segment_are_transferred_together() {
    let cost = Backlog {
        memory_bytes: "1073741824",
        segment_bytes: "1073741824",
        partitions: 1,
        records: 70,
    }
    .upload_and_replay();
    assert!(cost.upload_round_trips <= 21 && cost.replay_round_trips <= 9, "{cost:?}");
}

#[test]
fn small_segments_of_one_partition_are_transferred_together() {
    let cost = Backlog {
        memory_bytes: "1073741824",
        segment_bytes: "1048576",
        partitions: 1,
        records: 24,
    }
    .upload_and_replay();
    assert!(cost.upload_round_trips <= 21 && cost.replay_round_trips <= 9, "{cost:?}");
}

#[test]
fn more_consumers_than_the_cache_can_hold_take_turns() {
    let cost = Backlog {
        memory_bytes: "67108864",
        segment_bytes: "1073741824",
        partitions: 30,
        records: 4,
    }
    .upload_and_replay();
    assert!(cost.repeated_reads <= cost.reads / 5, "{cost:?}");
}
