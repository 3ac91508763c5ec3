//! Tests of what a broker has flushed, and of the checkpoints and markers that record it.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use client::admin::{CommittedOffset, NewTopic};
use client::{Acks, Admin, Producer, ProducerOptions, ProducerRecord, TopicPartition};
use world::simulated::PoolLatency;

use super::cluster::{Cluster, run, run_with};
use super::faults::log_bytes;
use super::maintenance::wait_for_broker;
use super::topics::{create_on, produce, reassign, wait_for_isr};

const TOPIC: &str = "topic-000";
/// Acknowledge records before they are flushed, even with a single replica.
const SETTINGS: [(&str, &str); 1] = [("klamm.durability", "replicated")];
/// A broker that is not a voter, so that it syncs only its logs.
const BROKER: i32 = 4;

/// Starts the broker, and creates a topic with its only replica there.
async fn set_up(cluster: &Cluster) {
    let leader = cluster.wait_until_ready().await;
    cluster.start(BROKER);
    let is_serving = |cluster: &Cluster| cluster.is_serving(BROKER);
    cluster.wait_until(Duration::from_secs(10), "the broker serves", is_serving).await;
    create_on(cluster, leader, TOPIC, &[BROKER]).await;
}

/// Sends records at the given interval, waiting for each acknowledgement.
async fn send(cluster: &Cluster, records: usize, interval: Duration) {
    let producer = Producer::new(cluster.clients(), ProducerOptions::default());
    for number in 0..records {
        let (topic, value) = (TOPIC.to_owned(), Some(number.to_string().into()));
        let record = ProducerRecord { topic, value, ..Default::default() };
        let delivery = producer.send(record).await.expect("the record is queued");
        delivery.wait().await.expect("the record is acknowledged");
        cluster.simulation.sleep(interval).await;
    }
}

/// Returns a partition's checkpointed recovery point, or `None` if the checkpoint does not list it.
fn recovery_point(cluster: &Cluster, partition: i32) -> Option<i64> {
    let disk = cluster.simulation.disk(cluster.host(BROKER));
    let checkpoint = disk.read(Path::new("/data/recovery-point-offset-checkpoint"));
    let checkpoint =
        String::from_utf8(checkpoint.expect("the checkpoint file exists")).expect("text");
    let name = format!("{TOPIC} {partition} ");
    let offset = checkpoint.lines().find_map(|line| line.strip_prefix(&*name));
    offset.map(|offset| offset.parse().expect("the offset is a number"))
}

#[test]
fn last_record_written_during_a_flush_is_flushed_later() {
    for seed in 0..12 {
        run_with(seed, &SETTINGS, async |cluster| {
            set_up(cluster).await;
            // A flush takes longer than the flush interval.
            let slow = Duration::from_millis(1300)..Duration::from_millis(1400);
            let slow = PoolLatency { flush: slow, ..PoolLatency::default() };
            cluster.simulation.set_pool_latency(cluster.host(BROKER), slow);
            send(cluster, 8, Duration::from_millis(50 + 10 * seed)).await;
            // Wait for the periodic checkpoint.
            cluster.simulation.sleep(Duration::from_secs(15)).await;
            assert_eq!(recovery_point(cluster, 0), Some(8), "seed {seed}");
        });
    }
}

#[test]
fn producer_snapshot_is_kept_after_all_records_expire() {
    let settings =
        [SETTINGS[0], ("log.retention.ms", "3000"), ("log.retention.check.interval.ms", "1000")];
    run_with(39, &settings, async |cluster| {
        set_up(cluster).await;
        send(cluster, 1, Duration::ZERO).await;
        cluster.simulation.sleep(Duration::from_secs(10)).await;
        let files = cluster.simulation.disk(cluster.host(BROKER)).files();
        let snapshot =
            Path::new("/data").join(TOPIC.to_owned() + "-0/00000000000000000001.snapshot");
        assert!(files.iter().any(|(path, _)| *path == snapshot), "{files:?}");
    });
}

#[test]
fn shutdown_is_unclean_if_the_logs_cannot_be_closed() {
    for (seed, sync_fails) in [(20, false), (21, true)] {
        run_with(seed, &SETTINGS, async |cluster| {
            set_up(cluster).await;
            send(cluster, 1, Duration::ZERO).await;
            if sync_fails {
                cluster.simulation.disk(cluster.host(BROKER)).fail_syncs(1);
            }
            cluster.stop(BROKER);
            let has_exited =
                |cluster: &Cluster| !cluster.simulation.is_running(cluster.host(BROKER));
            cluster.wait_until(Duration::from_secs(20), "the broker stops", has_exited).await;
            assert_eq!(cluster.failure(BROKER).is_some(), sync_fails);
            assert_eq!(cluster.is_marked_clean(BROKER), !sync_fails);
        });
    }
}

/// If the broker were killed then, a missing entry would lose the log's start offset and recovery
/// point.
#[test]
fn checkpoints_list_all_logs_while_some_are_still_loading() {
    for seed in 28..38 {
        run_with(seed, &[("klamm.shards", "2")], async |cluster| {
            cluster.wait_until_ready().await;
            cluster.start(BROKER);
            cluster.wait_until_ready().await;
            let admin = Admin::new(cluster.clients());
            let (name, partitions, replicas) = (TOPIC.to_owned(), Some(2), Some(4));
            let topic = NewTopic { name, partitions, replicas, ..Default::default() };
            admin.create_topic(&topic, false).await.expect("the topic is created");
            let producer = Producer::new(cluster.clients(), ProducerOptions::default());
            for partition in [0, 1].repeat(10) {
                let (topic, value) = (TOPIC.to_owned(), Some("value".into()));
                let partition = Some(partition);
                let record = ProducerRecord { topic, partition, value, ..Default::default() };
                let delivery = producer.send(record).await.expect("the record is queued");
                delivery.wait().await.expect("the record is acknowledged");
            }
            cluster.simulation.sleep(Duration::from_secs(10)).await;
            cluster.kill(BROKER);
            // Advance the log starts while the broker is down, so that it writes checkpoints as
            // soon as it learns of them.
            let offsets =
                BTreeMap::from([0, 1].map(|index| (TopicPartition::new(TOPIC, index), 5)));
            admin.delete_records(&offsets).await.expect("the records are deleted");
            let slow = Duration::from_millis(100)..Duration::from_secs(2);
            let slow = PoolLatency { files: slow, ..PoolLatency::default() };
            cluster.simulation.set_pool_latency(cluster.host(BROKER), slow);
            cluster.start(BROKER);
            let is_serving = |cluster: &Cluster| {
                let recovery_points = [0, 1].map(|partition| recovery_point(cluster, partition));
                assert_eq!(recovery_points, [Some(10); 2], "seed {seed}");
                cluster.is_serving(BROKER)
            };
            cluster.wait_until(Duration::from_secs(60), "the broker serves", is_serving).await;
        });
    }
}

#[test]
fn replica_flushes_before_it_joins_the_isr() {
    for seed in 22..27 {
        run_with(seed, &[super::leader_changes::degraded::NO_DEMOTION], async |cluster| {
            let via = cluster.wait_until_ready().await;
            cluster.start(BROKER);
            cluster.wait_until_ready().await;
            create_on(cluster, via, "topic-000", &[1]).await;
            produce(cluster, "topic-000", 64).await;
            let slow = Duration::from_secs(2)..Duration::from_secs(3);
            let slow = PoolLatency { flush: slow, ..PoolLatency::default() };
            cluster.simulation.set_pool_latency(cluster.host(BROKER), slow);
            reassign(cluster, via, "topic-000", &[1, BROKER]).await;
            wait_for_isr(cluster, via, "topic-000", 2).await;
            // The records are old, so they are outside the window that a power loss may lose.
            cluster.power_loss(BROKER);
            let [old, new] = [1, BROKER].map(|id| log_bytes(cluster, id, "topic-000-0"));
            assert!(new >= old, "seed {seed}: only {new} of {old} bytes are on disk");
        });
    }
}

/// Commits a group offset with `bytes` bytes of metadata.
async fn commit(cluster: &Cluster, bytes: usize) {
    let committed = CommittedOffset { offset: 0, leader_epoch: -1, metadata: "x".repeat(bytes) };
    let committed = BTreeMap::from([(TopicPartition::new(TOPIC, 0), committed)]);
    let admin = Admin::new(cluster.clients());
    admin.commit_offsets("readers", &committed).await.expect("the offset is committed");
}

/// The storage limit of the broker with little disk space (`klamm.storage.limit.bytes`).
const LIMIT: u64 = 256 << 10;
/// The free space on that broker's disk.
const FREE_BYTES: u64 = 512 << 10;

/// Limits the broker's disk space, and writes more than that to a topic that it replicates.
async fn overfill(cluster: &Cluster) {
    // Wait until the checkpoints have been written.
    cluster.simulation.sleep(Duration::from_secs(20)).await;
    let (host, data) = (cluster.host(BROKER), Path::new("/data"));
    let space =
        cluster.simulation.world(host).disk.space(data).expect("the disk reports its space");
    cluster.simulation.disk(host).set_capacity(space.total - space.available + FREE_BYTES);
    let options = ProducerOptions { acks: Acks::Leader, idempotent: false, ..Default::default() };
    let producer = Producer::new(cluster.clients(), options);
    // Send small records one by one, which could fill the disk to the last block.
    for _ in 0..700 {
        let (topic, value) = (TOPIC.to_owned(), Some(vec![b'x'; 1 << 10].into()));
        let record = ProducerRecord { topic, value, ..Default::default() };
        let delivery = producer.send(record).await.expect("the record is queued");
        delivery.wait().await.expect("the record is acknowledged");
    }
    cluster.simulation.sleep(Duration::from_secs(2)).await;
    let replicated = log_bytes(cluster, BROKER, "topic-000-0");
    assert!((LIMIT..FREE_BYTES - (FREE_BYTES - LIMIT) / 4).contains(&replicated), "{replicated}");
}

/// The broker rejects its own producers in time, but the leaders that it replicates from know
/// nothing of its disk.
#[test]
fn broker_with_an_almost_full_disk_accepts_commits_and_can_restart() {
    const OFFSETS: &str = "__consumer_offsets";
    let settings =
        [("offsets.topic.num.partitions", "1"), ("offsets.topic.replication.factor", "1")];
    run_with(40, &settings, async |cluster| {
        let via = cluster.wait_until_ready().await;
        create_on(cluster, via, TOPIC, &[1]).await;
        commit(cluster, 0).await;
        cluster.set("klamm.storage.limit.bytes", "262144");
        cluster.start(BROKER);
        cluster.wait_until_ready().await;
        reassign(cluster, via, OFFSETS, &[BROKER]).await;
        wait_for_broker(cluster, (via, BROKER), "the broker leads", |it| it.leaders == 1).await;
        reassign(cluster, via, TOPIC, &[1, BROKER]).await;
        wait_for_isr(cluster, via, TOPIC, 2).await;
        commit(cluster, 0).await;
        overfill(cluster).await;
        for _ in 0..10 {
            commit(cluster, 4000).await;
        }
        // After the first restart, the broker leads in an epoch without records. The second restart
        // finds that epoch in a file, and rewrites the file.
        for is_full in [false, true] {
            cluster.stop(BROKER);
            let has_exited = |it: &Cluster| !it.simulation.is_running(it.host(BROKER));
            cluster.wait_until(Duration::from_secs(30), "the broker stops", has_exited).await;
            assert_eq!(cluster.failure(BROKER), None);
            if is_full {
                cluster.simulation.disk(cluster.host(BROKER)).set_capacity(0);
            }
            cluster.start(BROKER);
            let is_serving = |it: &Cluster| it.is_serving(BROKER);
            cluster.wait_until(Duration::from_secs(30), "the broker serves", is_serving).await;
            cluster.simulation.sleep(Duration::from_secs(5)).await;
            assert_eq!(cluster.failure(BROKER), None, "full: {is_full}");
        }
    });
}

/// Fills a broker's disk until its replica leaves the ISR. Returns the controller.
async fn fall_behind(cluster: &Cluster) -> i32 {
    let via = cluster.wait_until_ready().await;
    create_on(cluster, via, TOPIC, &[1]).await;
    cluster.set("klamm.storage.limit.bytes", "262144");
    cluster.start(BROKER);
    cluster.wait_until_ready().await;
    reassign(cluster, via, TOPIC, &[1, BROKER]).await;
    wait_for_isr(cluster, via, TOPIC, 2).await;
    overfill(cluster).await;
    // Until the ISR has shrunk, no record that the follower lacks is committed.
    wait_for_isr(cluster, via, TOPIC, 1).await;
    via
}

/// Only the leader knows of deletions that free space. A follower that stopped fetching would stay
/// full and out of sync forever.
#[test]
fn follower_with_an_almost_full_disk_applies_deletions_and_rejoins() {
    run(41, async |cluster| {
        let via = fall_behind(cluster).await;
        cluster.simulation.sleep(Duration::from_secs(1)).await;
        let offsets = BTreeMap::from([(TopicPartition::new(TOPIC, 0), 700)]);
        Admin::new(cluster.clients())
            .delete_records(&offsets)
            .await
            .expect("the records are deleted");
        wait_for_isr(cluster, via, TOPIC, 2).await;
        assert_eq!(log_bytes(cluster, BROKER, "topic-000-0"), 0);
    });
}

/// The follower has every committed record, because nothing commits without it. If it rejoined,
/// producers would time out without a useful error.
#[test]
fn follower_with_an_almost_full_disk_does_not_rejoin_by_fetching_nothing() {
    run_with(42, &[("min.insync.replicas", "2")], async |cluster| {
        let via = fall_behind(cluster).await;
        // It fetches every second, and would stay in the ISR for ten seconds after joining.
        cluster.simulation.sleep(Duration::from_secs(5)).await;
        let waited = wait_for_isr(cluster, via, TOPIC, 1).await;
        assert!(waited < Duration::from_secs(1), "the follower was in sync for {waited:?}");
    });
}

#[test]
fn small_writes_use_the_write_pool_while_flushes_are_slow() {
    run_with(1, &SETTINGS, async |cluster| {
        set_up(cluster).await;
        let latency_of = |ms| Duration::from_millis(ms)..Duration::from_millis(ms + 1);
        for (flush_ms, uses_pool) in [(1, false), (300, true), (1, false)] {
            // A slow write pool shows in the time until the acknowledgement.
            let latency = PoolLatency {
                flush: latency_of(flush_ms),
                read: latency_of(200),
                ..PoolLatency::default()
            };
            cluster.simulation.set_pool_latency(cluster.host(BROKER), latency);
            send(cluster, 3, Duration::from_millis(1500)).await;
            let start = cluster.simulation.elapsed();
            send(cluster, 1, Duration::ZERO).await;
            assert_eq!(cluster.simulation.elapsed() >= start + latency_of(200).start, uses_pool);
        }
    });
}
