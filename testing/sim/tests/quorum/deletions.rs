//! Tests that deleted records and topics stay deleted, and that deletion removes nothing else.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use client::admin::{NewTopic, OffsetSpec};
use client::{Admin, Isolation, Producer, ProducerOptions, ProducerRecord, TopicPartition};
use wire::produce::request::{PartitionProduceData, TopicProduceData};
use wire::record::{BatchBuilder, Codec, Header, NewRecord};
use wire::{ErrorCode, ProduceRequest, Records, Str};
use world::simulated::PoolLatency;

use super::cluster::{Cluster, NODES, TIMEOUT, run};
use super::maintenance::others;
use super::tiers::bucket::elect_unclean;
use super::topics::{create_on, produce, reassign, wait_for_isr};

const TOPIC: &str = "orders";

async fn create(admin: &Admin, settings: &[(&str, &str)]) {
    let configs = settings.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned()));
    let topic = NewTopic {
        name: TOPIC.to_owned(),
        partitions: Some(1),
        replicas: Some(3),
        configs: configs.collect(),
    };
    admin.create_topic(&topic, false).await.expect("the topic is created");
}

async fn leader(admin: &Admin) -> i32 {
    let topics = admin.topics(Some(&[TOPIC.to_owned()])).await.expect("the topic exists");
    topics.topics[TOPIC].partitions[&0].leader.expect("the partition has a leader")
}

fn partition() -> TopicPartition {
    TopicPartition::new(TOPIC, 0)
}

async fn delete_below(admin: &Admin, offset: i64) -> i64 {
    let offsets = BTreeMap::from([(partition(), offset)]);
    admin.delete_records(&offsets).await.expect("the records are deleted")[&partition()]
}

async fn offset(admin: &Admin, spec: OffsetSpec) -> i64 {
    let partitions = [partition()].into();
    let offsets = admin.list_offsets(spec, &partitions, Isolation::Uncommitted).await;
    offsets.expect("the partition has a leader")[&partition()].offset
}

/// Sends records in a single batch.
async fn send_batch(cluster: &Cluster, records: usize) {
    let linger = Duration::from_millis(100);
    let producer =
        Producer::new(cluster.clients(), ProducerOptions { linger, ..Default::default() });
    let mut deliveries = Vec::new();
    for number in 0..records {
        let (topic, value) = (TOPIC.to_owned(), Some(number.to_string().into()));
        let record = ProducerRecord { topic, value, ..Default::default() };
        deliveries.push(producer.send(record).await.expect("the record is queued"));
    }
    for delivery in deliveries {
        delivery.wait().await.expect("the record is acknowledged");
    }
}

/// Returns the names of the partition's files on a broker that end with `suffix`.
fn files(cluster: &Cluster, id: i32, suffix: &str) -> Vec<String> {
    let dir = Path::new("/data").join(format!("{TOPIC}-0"));
    let files = cluster.simulation.disk(cluster.host(id)).files();
    let names = files.into_iter().filter(|(path, _)| path.parent() == Some(&*dir));
    let text = |path: &Path| path.file_name().map(|it| it.to_string_lossy().into_owned());
    let names = names.filter_map(|(path, _)| text(&path));
    names.filter(|name| name.ends_with(suffix)).collect()
}

#[test]
fn deleted_records_do_not_reappear_after_a_leader_change() {
    run(170, async |cluster| {
        cluster.wait_until_ready().await;
        let admin = Admin::new(cluster.clients());
        create(&admin, &[]).await;
        for _ in 0..10 {
            produce(cluster, TOPIC, 1).await;
        }
        assert_eq!(delete_below(&admin, 5).await, 5);
        let old_leader = leader(&admin).await;
        cluster.kill(old_leader);
        cluster
            .wait_until(Duration::from_secs(10), "a new leader is elected", |it| {
                it.leader().is_some()
            })
            .await;
        while leader(&admin).await == old_leader {
            cluster.simulation.sleep(Duration::from_millis(50)).await;
        }
        assert_eq!(offset(&admin, OffsetSpec::Earliest).await, 5);
    });
}

#[test]
fn replaced_disk_is_refilled_when_the_log_starts_inside_a_batch() {
    run(173, async |cluster| {
        let via = cluster.wait_until_ready().await;
        let admin = Admin::new(cluster.clients());
        create(&admin, &[]).await;
        send_batch(cluster, 10).await;
        let log = Path::new("/data").join(format!("{TOPIC}-0/00000000000000000000.log"));
        let read =
            |id| cluster.simulation.disk(cluster.host(id)).read(&log).expect("the segment exists");
        let batch = Header::parse(&read(via)).expect("the segment has a batch");
        assert_eq!(batch.last_offset_delta, 9);
        assert_eq!(delete_below(&admin, 5).await, 5);
        let replaced = NODES.into_iter().find(|id| *id != via).expect("there is another broker");
        cluster.power_loss(replaced);
        cluster.wipe(replaced);
        wait_for_isr(cluster, via, TOPIC, 2).await;
        cluster.start(replaced);
        wait_for_isr(cluster, via, TOPIC, 3).await;
        assert_eq!(read(replaced), read(via));
    });
}

#[test]
fn segments_are_deleted_on_every_replica() {
    run(171, async |cluster| {
        let via = cluster.wait_until_ready().await;
        let admin = Admin::new(cluster.clients());
        create(&admin, &[("segment.bytes", "1048576"), ("file.delete.delay.ms", "0")]).await;
        produce(cluster, TOPIC, 200).await;
        assert!(files(cluster, via, ".log").len() > 2);
        delete_below(&admin, -1).await;
        let has_one_segment = |it: &Cluster| (1..=3).all(|id| files(it, id, ".log").len() == 1);
        cluster
            .wait_until(Duration::from_secs(10), "old segments are deleted", has_one_segment)
            .await;
    });
}

#[test]
fn recreated_topic_keeps_its_new_records() {
    run(172, async |cluster| {
        cluster.wait_until_ready().await;
        let admin = Admin::new(cluster.clients());
        create(&admin, &[("segment.bytes", "1048576"), ("file.delete.delay.ms", "20000")]).await;
        produce(cluster, TOPIC, 100).await;
        // The files of the old segments are deleted only after a delay.
        delete_below(&admin, -1).await;
        admin.delete_topic(TOPIC).await.expect("the topic is deleted");
        cluster.simulation.sleep(Duration::from_secs(2)).await;
        create(&admin, &[]).await;
        produce(cluster, TOPIC, 1).await;
        cluster.simulation.sleep(Duration::from_secs(30)).await;
        for id in 1..=3 {
            assert_eq!(files(cluster, id, ".log"), ["00000000000000000000.log"], "broker {id}");
        }
    });
}

/// Deletes a topic whose log starts at `start`, recreates it, and kills its broker before the next
/// checkpoint. Checks that the new log does not inherit the old start offset.
#[expect(
    clippy::needless_pass_by_value,
    reason = "closure argument types are not inferred through a reference"
)]
fn assert_recreated_topic_starts_empty(
    seed: u64,
    start: i64,
    delete: impl AsyncFn(&Cluster, &Admin, i32),
) {
    run(seed, async |cluster| {
        let via = cluster.wait_until_ready().await;
        let broker = others(via, via)[0];
        let admin = Admin::new(cluster.clients());
        create_on(cluster, via, TOPIC, &[broker]).await;
        produce(cluster, TOPIC, 10).await;
        assert_eq!(delete_below(&admin, start).await, start);
        // Wait until the log is flushed and checkpointed.
        cluster.simulation.sleep(Duration::from_secs(10)).await;
        cluster.kill(broker);
        delete(cluster, &admin, broker).await;
        create_on(cluster, via, TOPIC, &[broker]).await;
        produce(cluster, TOPIC, 5).await;
        cluster.kill(broker);
        cluster.start(broker);
        cluster.wait_until_ready().await;
        assert_eq!(offset(&admin, OffsetSpec::Earliest).await, 0);
        assert_eq!(offset(&admin, OffsetSpec::Latest).await, 5);
    });
}

#[test]
fn topic_deleted_while_its_broker_was_down_does_not_affect_the_recreated_topic() {
    assert_recreated_topic_starts_empty(174, 10, async |cluster, admin, broker| {
        // Wait until the client notices that the broker is down.
        cluster.simulation.sleep(Duration::from_secs(1)).await;
        admin.delete_topic(TOPIC).await.expect("the topic is deleted");
        cluster.start(broker);
        cluster.wait_until_ready().await;
    });
}

/// The old directory is moved aside, and its checkpoint is dropped.
#[test]
fn topic_recreated_while_a_broker_was_down_is_replicated_there() {
    run(190, async |cluster| {
        let via = cluster.wait_until_ready().await;
        let down = others(via, via)[0];
        let admin = Admin::new(cluster.clients());
        let create = async || {
            let (name, partitions, replicas) = (TOPIC.to_owned(), Some(1), Some(3));
            let topic = NewTopic { name, partitions, replicas, ..Default::default() };
            admin.create_topic(&topic, false).await.expect("the topic is created");
        };
        create().await;
        wait_for_isr(cluster, via, TOPIC, 3).await;
        produce(cluster, TOPIC, 10).await;
        // Wait until the log is flushed and checkpointed.
        cluster.simulation.sleep(Duration::from_secs(10)).await;
        cluster.kill(down);
        cluster.simulation.sleep(Duration::from_secs(3)).await;
        admin.delete_topic(TOPIC).await.expect("the topic is deleted");
        create().await;
        produce(cluster, TOPIC, 5).await;
        cluster.start(down);
        wait_for_isr(cluster, via, TOPIC, 3).await;
    });
}

#[test]
fn corrupt_log_that_is_moved_aside_does_not_affect_its_successor() {
    assert_recreated_topic_starts_empty(175, 9, async |cluster, admin, broker| {
        let log = Path::new("/data").join(format!("{TOPIC}-0/00000000000000000000.log"));
        let disk = cluster.simulation.world(cluster.host(broker)).disk;
        disk.remove_file(&log).expect("the segment exists");
        cluster.start(broker);
        cluster.wait_until_ready().await;
        admin.delete_topic(TOPIC).await.expect("the topic is deleted");
    });
}

/// Sends one record as an idempotent producer, and returns the error code.
async fn append(cluster: &Cluster, id: i32, sequence: i32) -> Option<ErrorCode> {
    /// The last version that identifies topics by name.
    const VERSION: i16 = 12;
    let mut batch = BatchBuilder::new(Codec::None).producer(1000, 0, sequence);
    batch.push(&NewRecord::new("key", "value", 1));
    let records = Some(Records::from(batch.finish().freeze()));
    let partition_data = vec![PartitionProduceData { records, ..Default::default() }];
    let name = Str::from_static(TOPIC);
    let topic_data = vec![TopicProduceData { name, partition_data, ..Default::default() }];
    let request = ProduceRequest { acks: -1, timeout_ms: 1000, topic_data, ..Default::default() };
    let connection = cluster.connect(id).await.expect("the broker is listening");
    let response = connection
        .send_with_version(&request, VERSION, TIMEOUT)
        .await
        .expect("the broker responds");
    ErrorCode::from_number(response.responses[0].partition_responses[0].error_code)
}

/// If the later batch succeeded, the client would take the rejected one as acknowledged too.
#[test]
fn later_batch_is_rejected_after_a_rejection_during_directory_deletion() {
    run(176, async |cluster| {
        let via = cluster.wait_until_ready().await;
        let broker = others(via, via)[0];
        let admin = Admin::new(cluster.clients());
        create_on(cluster, via, TOPIC, &[broker]).await;
        produce(cluster, TOPIC, 1).await;
        let files = Duration::from_secs(2)..Duration::from_secs(3);
        let slow = PoolLatency { files, ..PoolLatency::default() };
        cluster.simulation.set_pool_latency(cluster.host(broker), slow);
        admin.delete_topic(TOPIC).await.expect("the topic is deleted");
        create_on(cluster, via, TOPIC, &[broker]).await;
        cluster.simulation.sleep(Duration::from_millis(500)).await;
        assert_eq!(append(cluster, broker, 0).await, Some(ErrorCode::NotLeaderOrFollower));
        cluster.simulation.sleep(Duration::from_secs(5)).await;
        let (retry, accepted) = (ErrorCode::NotEnoughReplicas, ErrorCode::None);
        for (sequence, expected) in [(1, retry), (0, accepted), (1, accepted)] {
            assert_eq!(
                append(cluster, broker, sequence).await,
                Some(expected),
                "sequence {sequence}"
            );
        }
    });
}

/// Deleting each directory waits for a checkpoint, and so does a follower whose log start has
/// advanced.
#[test]
fn deleting_a_large_topic_does_not_stall_producers_of_another() {
    const LARGE: &str = "large";
    run(177, async |cluster| {
        cluster.wait_until_ready().await;
        let admin = Admin::new(cluster.clients());
        create(&admin, &[]).await;
        let (name, partitions, replicas) = (LARGE.to_owned(), Some(300), Some(3));
        let large = NewTopic { name, partitions, replicas, ..Default::default() };
        admin.create_topic(&large, false).await.expect("the topic is created");
        produce(cluster, TOPIC, 10).await;
        let flush = Duration::from_millis(25)..Duration::from_millis(26);
        let slow = PoolLatency { flush, ..PoolLatency::default() };
        for id in NODES {
            cluster.simulation.set_pool_latency(cluster.host(id), slow.clone());
        }
        let producer = Producer::new(cluster.clients(), ProducerOptions::default());
        let writes = async {
            let mut longest = Duration::ZERO;
            for _ in 0..500 {
                let started_at = cluster.simulation.elapsed();
                let (topic, value) = (TOPIC.to_owned(), Some("value".into()));
                let record = ProducerRecord { topic, value, ..Default::default() };
                let delivery = producer.send(record).await.expect("the record is queued");
                delivery.wait().await.expect("the record is acknowledged");
                longest = longest.max(cluster.simulation.elapsed().saturating_sub(started_at));
                cluster.simulation.sleep(Duration::from_millis(5)).await;
            }
            longest
        };
        let delete = async {
            admin.delete_topic(LARGE).await.expect("the topic is deleted");
            for offset in 1..=10 {
                assert_eq!(delete_below(&admin, offset).await, offset);
            }
        };
        let (longest, ()) = futures_util::future::join(writes, delete).await;
        assert!(longest < Duration::from_secs(1), "a record waited for {longest:?}");
    });
}

/// Counts the topic's non-empty segments in a broker's stray directories.
fn stray_segments(cluster: &Cluster, id: i32) -> usize {
    let is_stray = |path: &Path| {
        let path = path.to_string_lossy();
        path.contains(TOPIC) && path.contains("-stray/") && path.ends_with(".log")
    };
    let files = cluster.simulation.disk(cluster.host(id)).files();
    files.iter().filter(|(path, bytes)| is_stray(path) && *bytes > 0).count()
}

/// The broker cannot tell whether the new replicas have all of the records.
#[test]
fn replica_reassigned_while_its_broker_was_down_is_moved_aside() {
    run(178, async |cluster| {
        let via = cluster.wait_until_ready().await;
        let [remaining, down] = others(via, via)[..] else {
            unreachable!("there are two other brokers")
        };
        create_on(cluster, via, TOPIC, &[remaining, down]).await;
        produce(cluster, TOPIC, 1).await;
        cluster.stop(down);
        let has_exited = |it: &Cluster| !it.simulation.is_running(it.host(down));
        cluster.wait_until(Duration::from_secs(30), "the broker stops", has_exited).await;
        assert_eq!(files(cluster, down, ".log").len(), 1);
        reassign(cluster, via, TOPIC, &[remaining]).await;
        cluster.start(down);
        cluster.wait_until_ready().await;
        assert_eq!((files(cluster, down, ".log").len(), stray_segments(cluster, down)), (0, 1));
    });
}

/// Broker 4 is no voter, and learns of the deletion from a snapshot.
#[test]
fn topic_deleted_while_its_broker_was_down_is_freed() {
    run(179, async |cluster| {
        cluster.start(4);
        let via = cluster.wait_until_ready().await;
        let down = [others(via, via)[0], 4];
        create_on(cluster, via, TOPIC, &down).await;
        produce(cluster, TOPIC, 1).await;
        for id in down {
            cluster.kill(id);
        }
        let request = wire::DeleteTopicsRequest {
            topics: vec![wire::delete_topics::request::DeleteTopicState {
                name: Some(TOPIC.into()),
                ..Default::default()
            }],
            ..Default::default()
        };
        let response = crate::maintenance::send_to(cluster, via, request).await;
        assert_eq!(response.responses[0].error_code, 0);
        for id in down {
            cluster.start(id);
        }
        cluster.wait_until_ready().await;
        for id in down {
            assert_eq!((files(cluster, id, ".log").len(), stray_segments(cluster, id)), (0, 0));
        }
    });
}

/// Two brokers that are not voters.
const FIRST: i32 = 4;
const SECOND: i32 = 5;

/// Creates a topic on both brokers and kills the second, so that only the first is in sync.
async fn create_with_one_in_sync(cluster: &Cluster) -> i32 {
    [FIRST, SECOND].into_iter().for_each(|id| cluster.start(id));
    let via = cluster.wait_until_ready().await;
    create_on(cluster, via, TOPIC, &[FIRST, SECOND]).await;
    produce(cluster, TOPIC, 1).await;
    // Wait until the log is flushed and checkpointed.
    cluster.simulation.sleep(Duration::from_secs(10)).await;
    cluster.kill(SECOND);
    wait_for_isr(cluster, via, TOPIC, 1).await;
    via
}

/// Restarts both brokers, runs an unclean election, and checks that the second one leads with the
/// record.
async fn recover_from_second(cluster: &Cluster, via: i32) {
    [SECOND, FIRST].into_iter().for_each(|id| cluster.start(id));
    cluster.wait_until_ready().await;
    let admin = Admin::new(cluster.clients());
    elect_unclean(cluster, &admin, SECOND).await;
    wait_for_isr(cluster, via, TOPIC, 2).await;
    assert_eq!(offset(&admin, OffsetSpec::Latest).await, 1);
}

/// If the empty replica were elected, the other one would truncate the only remaining copy.
#[test]
fn unclean_election_does_not_choose_a_replica_with_an_empty_disk() {
    run(179, async |cluster| {
        let via = create_with_one_in_sync(cluster).await;
        cluster.power_loss(FIRST);
        cluster.wipe(FIRST);
        recover_from_second(cluster, via).await;
    });
}

/// A leader that did not resign would keep the partition forever, and fail every request.
#[test]
fn leader_with_an_unreadable_log_resigns_even_as_the_only_isr_member() {
    run(180, async |cluster| {
        let via = create_with_one_in_sync(cluster).await;
        cluster.kill(FIRST);
        let log = Path::new("/data").join(format!("{TOPIC}-0/00000000000000000000.log"));
        // Corrupt the magic byte of the first batch.
        let corrupted = cluster.simulation.disk(cluster.host(FIRST)).corrupt(&log, 16, 0);
        corrupted.expect("the segment is long enough");
        recover_from_second(cluster, via).await;
    });
}

/// An unclean election may choose an empty replica, and the reassignment then completes as usual.
#[test]
fn only_copy_is_kept_after_reassignment_to_an_empty_leader() {
    run(181, async |cluster| {
        [FIRST, SECOND].into_iter().for_each(|id| cluster.start(id));
        let via = cluster.wait_until_ready().await;
        create_on(cluster, via, TOPIC, &[FIRST]).await;
        produce(cluster, TOPIC, 1).await;
        cluster.power_loss(FIRST);
        reassign(cluster, via, TOPIC, &[SECOND]).await;
        elect_unclean(cluster, &Admin::new(cluster.clients()), SECOND).await;
        cluster.start(FIRST);
        cluster.wait_until_ready().await;
        assert_eq!(stray_segments(cluster, FIRST), 1);
    });
}
