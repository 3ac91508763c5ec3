//! Tests of fetching from followers (KIP-392): consumers read from an in-sync follower in their
//! rack.

use std::time::Duration;

use client::{
    Acks, Consumer, ConsumerOptions, Producer, ProducerOptions, ProducerRecord, TopicPartition,
};
use wire::fetch::request::{FetchPartition, FetchTopic};
use wire::fetch::response::PartitionData;
use wire::{ErrorCode, FetchRequest, MetadataRequest, Str};

use super::cluster::{Cluster, NODES, rack, run, run_with};
use super::maintenance::{create, send_to};

const SELECTOR: (&str, &str) =
    ("replica.selector.class", "org.apache.kafka.common.replica.RackAwareReplicaSelector");
const TOPIC: &str = "orders";
/// A version that identifies topics by name and carries the consumer's rack.
const FETCH_VERSION: i16 = 12;

/// Creates a topic with one partition, and returns its leader and followers.
async fn create_topic(cluster: &Cluster) -> (i32, [i32; 2]) {
    let via = cluster.wait_until_ready().await;
    create(cluster, via, 1, 3).await;
    let request = MetadataRequest { topics: None, ..Default::default() };
    let response = send_to(cluster, via, request).await;
    let topic = response.topics.iter().find(|it| it.name.as_deref() == Some(TOPIC));
    let leader = topic.expect("the topic exists").partitions[0].leader_id;
    let followers: Vec<i32> = NODES.into_iter().filter(|id| *id != leader).collect();
    (leader, followers.try_into().expect("there are two followers"))
}

async fn produce(cluster: &Cluster, acks: Acks, records: usize) {
    let options =
        ProducerOptions { acks, idempotent: acks == Acks::All, ..ProducerOptions::default() };
    let producer = Producer::new(cluster.clients(), options);
    for number in 0..records {
        let value = Some(number.to_string().into());
        let record = ProducerRecord { topic: TOPIC.to_owned(), value, ..Default::default() };
        let delivery = producer.send(record).await.expect("the record is queued");
        delivery.wait().await.expect("the record is acknowledged");
    }
}

/// Fetches from `offset` as a consumer in `rack`, waiting up to `max_wait`.
async fn fetch(
    cluster: &Cluster,
    broker: i32,
    rack: &str,
    offset: i64,
    max_wait: Duration,
) -> PartitionData {
    fetch_with_epoch(-1, cluster, broker, rack, offset, max_wait).await
}

/// Like [`fetch`], for a consumer that sends a leader epoch.
async fn fetch_with_epoch(
    epoch: i32,
    cluster: &Cluster,
    broker: i32,
    rack: &str,
    offset: i64,
    max_wait: Duration,
) -> PartitionData {
    let partition = FetchPartition {
        partition: 0,
        current_leader_epoch: epoch,
        fetch_offset: offset,
        partition_max_bytes: 1 << 20,
        ..Default::default()
    };
    let topic = FetchTopic {
        topic: Str::from_static(TOPIC),
        partitions: vec![partition],
        ..Default::default()
    };
    let request = FetchRequest {
        max_wait_ms: i32::try_from(max_wait.as_millis()).expect("the wait fits into an i32"),
        min_bytes: 1,
        max_bytes: 1 << 20,
        session_epoch: -1,
        topics: vec![topic],
        rack_id: Str::from(rack),
        ..Default::default()
    };
    let connection = cluster.connect(broker).await.expect("the broker is listening");
    let timeout = max_wait + Duration::from_secs(1);
    let mut response = connection
        .send_with_version(&request, FETCH_VERSION, timeout)
        .await
        .expect("the broker responds");
    assert_eq!(response.error_code, 0);
    response.responses.remove(0).partitions.remove(0)
}

const SHORT_WAIT: Duration = Duration::from_millis(50);

fn has_records(data: &PartitionData) -> bool {
    data.records.as_ref().is_some_and(|records| !records.is_empty())
}

fn code(data: &PartitionData) -> ErrorCode {
    ErrorCode::from_number(data.error_code).expect("Kafka's")
}

#[test]
fn leader_redirects_consumers_to_the_follower_in_their_rack() {
    run_with(140, &[SELECTOR], async |cluster| {
        let (leader, [follower, _]) = create_topic(cluster).await;
        produce(cluster, Acks::All, 10).await;
        let response = fetch(cluster, leader, &rack(follower), 0, SHORT_WAIT).await;
        assert_eq!((code(&response), response.preferred_read_replica), (ErrorCode::None, follower));
        assert!(!has_records(&response) && response.high_watermark == 10, "{response:?}");
        for other_rack in [rack(leader), "nowhere".to_owned(), String::new()] {
            let response = fetch(cluster, leader, &other_rack, 0, SHORT_WAIT).await;
            assert_eq!((response.preferred_read_replica, has_records(&response)), (-1, true));
        }
        let read = fetch(cluster, follower, &rack(follower), 0, SHORT_WAIT).await;
        assert_eq!((code(&read), read.preferred_read_replica), (ErrorCode::None, -1));
        assert!(has_records(&read) && read.high_watermark == 10, "{read:?}");
        let beyond = fetch(cluster, follower, &rack(follower), 11, SHORT_WAIT).await;
        assert_eq!(code(&beyond), ErrorCode::OffsetOutOfRange);
        let beyond = fetch(cluster, leader, &rack(follower), 11, SHORT_WAIT).await;
        assert_eq!(code(&beyond), ErrorCode::OffsetOutOfRange, "no replica has the offset");
    });
    // Without a replica selector, only the leader serves fetches.
    run(141, async |cluster| {
        let (leader, [follower, _]) = create_topic(cluster).await;
        produce(cluster, Acks::All, 1).await;
        let response = fetch(cluster, leader, &rack(follower), 0, SHORT_WAIT).await;
        assert_eq!((response.preferred_read_replica, has_records(&response)), (-1, true));
        let rejected = fetch(cluster, follower, &rack(follower), 0, SHORT_WAIT).await;
        assert_eq!(code(&rejected), ErrorCode::NotLeaderOrFollower);
    });
}

#[test]
fn fetch_waiting_at_a_follower_is_woken_by_the_commit() {
    run_with(142, &[SELECTOR], async |cluster| {
        let (_, [follower, _]) = create_topic(cluster).await;
        produce(cluster, Acks::All, 10).await;
        let started_at = cluster.simulation.elapsed();
        let rack = rack(follower);
        let waiting = fetch(cluster, follower, &rack, 10, Duration::from_secs(20));
        let writing = async {
            cluster.simulation.sleep(Duration::from_secs(5)).await;
            produce(cluster, Acks::All, 1).await;
        };
        let (read, ()) = futures_util::future::join(waiting, writing).await;
        assert!(has_records(&read) && read.high_watermark == 11, "{read:?}");
        let elapsed = cluster.simulation.elapsed().saturating_sub(started_at);
        assert!(elapsed < Duration::from_millis(5200), "{elapsed:?}");
    });
}

#[test]
fn offset_above_the_follower_watermark_is_not_available() {
    run_with(143, &[SELECTOR], async |cluster| {
        let (leader, [follower, other]) = create_topic(cluster).await;
        produce(cluster, Acks::All, 10).await;
        fetch(cluster, follower, &rack(follower), 0, SHORT_WAIT).await;
        // This follower stays in the ISR without fetching, so nothing commits until it is fenced.
        cluster.simulation.block_link(cluster.host(other), cluster.host(leader));
        cluster.simulation.block_link(cluster.host(leader), cluster.host(other));
        produce(cluster, Acks::Leader, 1).await;
        cluster.simulation.sleep(SHORT_WAIT).await;
        let at_watermark = fetch(cluster, follower, &rack(follower), 10, SHORT_WAIT).await;
        assert_eq!((code(&at_watermark), has_records(&at_watermark)), (ErrorCode::None, false));
        let uncommitted = fetch(cluster, follower, &rack(follower), 11, SHORT_WAIT).await;
        assert_eq!(code(&uncommitted), ErrorCode::OffsetNotAvailable);
        let beyond = fetch(cluster, follower, &rack(follower), 12, SHORT_WAIT).await;
        assert_eq!(code(&beyond), ErrorCode::OffsetOutOfRange);
        cluster.simulation.heal_all();
    });
}

#[test]
fn isolated_follower_sends_consumers_back_to_the_leader() {
    run_with(144, &[SELECTOR], async |cluster| {
        let (leader, [follower, other]) = create_topic(cluster).await;
        produce(cluster, Acks::All, 10).await;
        for id in [leader, other] {
            cluster.simulation.block_link(cluster.host(follower), cluster.host(id));
            cluster.simulation.block_link(cluster.host(id), cluster.host(follower));
        }
        produce(cluster, Acks::All, 1).await;
        // A newer epoch must not get `UNKNOWN_LEADER_EPOCH`, or the consumer would wait for this
        // follower to catch up.
        for epoch in [-1, 1000] {
            let rejected =
                fetch_with_epoch(epoch, cluster, follower, &rack(follower), 10, SHORT_WAIT).await;
            assert_eq!(code(&rejected), ErrorCode::NotLeaderOrFollower, "epoch {epoch}");
        }
        let read = fetch(cluster, leader, &rack(follower), 10, SHORT_WAIT).await;
        assert_eq!((read.preferred_read_replica, has_records(&read)), (-1, true));
        cluster.simulation.heal_all();
        let mut preferred = -1;
        for _ in 0..200 {
            preferred = fetch(cluster, leader, &rack(follower), 10, SHORT_WAIT)
                .await
                .preferred_read_replica;
            if preferred == follower {
                break;
            }
            cluster.simulation.sleep(SHORT_WAIT).await;
        }
        assert_eq!(preferred, follower, "the follower is in sync again");
    });
}

#[test]
fn consumer_reads_each_record_once_when_its_follower_is_killed() {
    run_with(145, &[SELECTOR], async |cluster| {
        let (_, [follower, _]) = create_topic(cluster).await;
        produce(cluster, Acks::All, 20).await;
        let partition = TopicPartition::new(TOPIC, 0);
        let options = ConsumerOptions { rack: Some(rack(follower)), ..Default::default() };
        let mut consumer = Consumer::new(cluster.clients(), options);
        consumer.seek(partition.clone(), 0);
        let mut offsets: Vec<i64> = Vec::new();
        let mut read = async |consumer: &mut Consumer, count: usize| {
            for _ in 0..200 {
                let records = consumer.poll().await.expect("the poll succeeds");
                offsets.extend(records.iter().map(|record| record.offset));
                if offsets.len() >= count {
                    break;
                }
            }
            let expected: Vec<i64> = (0..).take(count).collect();
            assert_eq!(offsets, expected);
        };
        read(&mut consumer, 20).await;
        assert_eq!(consumer.preferred_replica(&partition), Some(follower));
        cluster.kill(follower);
        produce(cluster, Acks::All, 20).await;
        read(&mut consumer, 40).await;
        assert_eq!(
            consumer.preferred_replica(&partition),
            None,
            "the consumer has returned to the leader"
        );
    });
}

#[test]
fn a_follower_serves_the_debugging_replica_id() {
    use wire::list_offsets::request::{ListOffsetsPartition, ListOffsetsTopic};
    run(6404, async |cluster| {
        let (leader, followers) = create_topic(cluster).await;
        produce(cluster, Acks::All, 10).await;
        cluster.simulation.sleep(Duration::from_secs(2)).await;
        for id in followers.into_iter().chain([leader]) {
            let connection = cluster.connect(id).await.expect("the broker is listening");
            let partitions =
                vec![FetchPartition { partition_max_bytes: 1 << 20, ..Default::default() }];
            let topics = vec![FetchTopic { topic: TOPIC.into(), partitions, ..Default::default() }];
            let request = FetchRequest { replica_id: -2, topics, ..Default::default() };
            let response = connection
                .send_with_version(&request, FETCH_VERSION, SHORT_WAIT * 20)
                .await
                .expect("it responds");
            let read = &response.responses[0].partitions[0];
            assert!(has_records(read) && read.high_watermark == 10, "{read:?}");

            for (replica_id, end) in [(-2, 10), (-1, if id == leader { 10 } else { -1 })] {
                let partitions = vec![ListOffsetsPartition { timestamp: -1, ..Default::default() }];
                let topics =
                    vec![ListOffsetsTopic { name: TOPIC.into(), partitions, ..Default::default() }];
                let request = wire::ListOffsetsRequest { replica_id, topics, ..Default::default() };
                assert_eq!(send_to(cluster, id, request).await.topics[0].partitions[0].offset, end);
            }
        }
    });
}
