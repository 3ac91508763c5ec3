//! Tests of the quorum and brokers under kills, power losses, network partitions, disk failures and
//! shutdowns.

use std::ops::Range;
use std::path::Path;
use std::time::Duration;

use client::admin::NewTopic;
use client::{Acks, Admin, Producer, ProducerOptions, ProducerRecord};
use wire::describe_brokers::response::DescribedBroker;
use wire::list_offsets::request::{ListOffsetsPartition, ListOffsetsTopic};
use wire::{DescribeQuorumRequest, ErrorCode, ListOffsetsRequest, MetadataRequest, Str};
use world::simulated::{DiskControl, PoolLatency, Trace};

use super::cluster::{Cluster, NODES, run, run_with};
use super::maintenance::{create, is_recovered, others, send_to, wait_for_broker};
use super::topics::{create_on, produce, reassign, wait_for_isr};

fn names(count: usize) -> Vec<String> {
    (0..count).map(|number| format!("topic-{number:03}")).collect()
}

#[test]
fn a_killed_leader_is_replaced_within_two_seconds() {
    for seed in 10..15 {
        run(seed, async |cluster| {
            let leader = cluster.wait_until_ready().await;
            cluster.create("topic-000").await;
            cluster.kill(leader);
            let other = |cluster: &Cluster| cluster.leader_excluding(&[leader]).is_some();
            let elapsed = cluster.wait_until(Duration::from_secs(2), "another leader", other).await;
            assert!(elapsed < Duration::from_secs(1), "seed {seed}: {elapsed:?}");
            cluster.create("topic-001").await;
            cluster.start(leader);
            cluster.wait_until_ready().await;
            cluster.wait_for_topics(leader, &names(2)).await;
        });
    }
}

#[test]
fn stopping_quorum_leader_transfers_leadership() {
    run(20, async |cluster| {
        let leader = cluster.wait_until_ready().await;
        cluster.stop(leader);
        let has_resigned = |cluster: &Cluster| {
            NODES.into_iter().any(|id| id != leader && cluster.leader_seen_by(id) != Some(leader))
        };
        cluster.wait_until(Duration::from_secs(5), "the leader resigns", has_resigned).await;
        let other = |cluster: &Cluster| cluster.leader_excluding(&[leader]).is_some();
        let elapsed = cluster.wait_until(Duration::from_secs(2), "another leader", other).await;
        assert!(
            elapsed < Duration::from_millis(100),
            "an election would take longer than {elapsed:?}"
        );
    });
}

#[test]
fn committed_metadata_survives_a_power_loss_of_all_nodes() {
    for seed in 30..35 {
        run(seed, async |cluster| {
            cluster.wait_until_ready().await;
            for name in names(5) {
                cluster.create(&name).await;
            }
            NODES.into_iter().for_each(|id| cluster.power_loss(id));
            NODES.into_iter().for_each(|id| cluster.start(id));
            cluster.wait_until_ready().await;
            for id in NODES {
                cluster.wait_for_topics(id, &names(5)).await;
            }
        });
    }
}

#[test]
fn isolated_quorum_leader_is_replaced() {
    run(40, async |cluster| {
        let leader = cluster.wait_until_ready().await;
        let others = NODES.into_iter().filter(|id| *id != leader);
        for other in others {
            cluster.simulation.block_link(cluster.host(leader), cluster.host(other));
            cluster.simulation.block_link(cluster.host(other), cluster.host(leader));
        }
        let other = |cluster: &Cluster| cluster.leader_excluding(&[leader]).is_some();
        cluster.wait_until(Duration::from_secs(3), "another leader", other).await;
        cluster.simulation.heal_all();
        cluster.wait_until_ready().await;
        cluster.create("topic-000").await;
        for id in NODES {
            cluster.wait_for_topics(id, &names(1)).await;
        }
    });
}

#[test]
fn isolated_quorum_leader_stops_reporting_itself_as_leader() {
    run(41, async |cluster| {
        let leader = cluster.wait_until_ready().await;
        for other in NODES.into_iter().filter(|id| *id != leader) {
            cluster.simulation.block_link(cluster.host(leader), cluster.host(other));
            cluster.simulation.block_link(cluster.host(other), cluster.host(leader));
        }
        cluster.simulation.sleep(Duration::from_millis(600)).await;
        let code = send_to(cluster, leader, DescribeQuorumRequest::default()).await.error_code;
        assert_eq!(ErrorCode::from_number(code), Some(ErrorCode::NotLeaderOrFollower));
        cluster.simulation.sleep(Duration::from_secs(1)).await;
        assert_eq!(cluster.leader_seen_by(leader), None);
        cluster.simulation.heal_all();
        cluster.wait_until_ready().await;
    });
}

#[test]
fn voter_with_a_failed_disk_stops_voting() {
    run(45, async |cluster| {
        let failed = cluster.wait_until_ready().await;
        cluster.simulation.disk(cluster.host(failed)).fail_syncs(1);
        cluster.create_via(failed, "topic-000").await;
        let other = |cluster: &Cluster| cluster.leader_excluding(&[failed]).is_some();
        cluster.wait_until(Duration::from_secs(2), "another leader", other).await;
        let leader = cluster.leader_excluding(&[failed]).expect("there is a leader");
        // The third voter could win with the failed node's vote, but that node's state is not known
        // to be on disk.
        cluster.kill(leader);
        cluster.simulation.sleep(Duration::from_secs(5)).await;
        assert_eq!(cluster.leader_excluding(&[failed]), None);
        cluster.kill(failed);
        cluster.start(failed);
        cluster.wait_until_ready().await;
    });
}

#[test]
fn broker_exits_with_a_reason_when_its_metadata_log_fails() {
    run(46, async |cluster| {
        let leader = cluster.wait_until_ready().await;
        let failed = NODES.into_iter().find(|id| *id != leader).expect("there is another node");
        cluster.simulation.disk(cluster.host(failed)).fail_syncs(1);
        cluster.create("topic-000").await;
        let has_exited = |cluster: &Cluster| cluster.failure(failed).is_some();
        cluster.wait_until(Duration::from_secs(2), "the broker exits", has_exited).await;
        let reason = cluster.failure(failed).expect("the broker has exited");
        assert!(reason.contains("stopped participating in the metadata quorum"), "{reason}");
        // A restart recovers the broker.
        cluster.start(failed);
        cluster.wait_until_ready().await;
        cluster.wait_for_topics(failed, &names(1)).await;
    });
}

#[test]
fn broker_exits_on_an_unreadable_log_and_recovers_after_a_restart() {
    run(49, async |cluster| {
        let leader = cluster.wait_until_ready().await;
        create(cluster, leader, 1, 3).await;
        produce(cluster, "orders", 1).await;
        let failed = others(leader, leader)[0];
        cluster.kill(failed);
        cluster.start(failed);
        // By then the broker has listed its logs, but has not opened them.
        cluster.simulation.sleep(Duration::from_millis(50)).await;
        let disk = cluster.simulation.disk(cluster.host(failed));
        disk.fail_reads(u32::MAX);
        let reason = |cluster: &Cluster| cluster.start_failure(failed).or(cluster.failure(failed));
        cluster
            .wait_until(Duration::from_secs(5), "the broker exits", |it| reason(it).is_some())
            .await;
        let reason = reason(cluster).expect("the broker has exited");
        assert!(reason.contains("cannot open"), "{reason}");
        disk.fail_reads(0);
        cluster.start(failed);
        wait_for_broker(cluster, (leader, failed), "the broker is in sync", is_recovered).await;
    });
}

/// A broker that is not a voter.
const BROKER: i32 = 4;

/// Starts [`BROKER`] and creates a topic with a replica on it. Returns the controller.
async fn create_topic_with_replica(cluster: &Cluster) -> i32 {
    let via = cluster.wait_until_ready().await;
    cluster.start(BROKER);
    cluster.wait_until_ready().await;
    create_on(cluster, via, "topic-000", &[1, BROKER]).await;
    produce(cluster, "topic-000", 8).await;
    wait_for_isr(cluster, via, "topic-000", 2).await;
    via
}

#[test]
fn failed_sync_removes_the_previous_broker_epoch() {
    assert_epoch_removed_after(|disk| disk.fail_syncs(1));
}

#[test]
fn sync_that_hits_a_full_disk_counts_as_failed() {
    assert_epoch_removed_after(|disk| disk.fail_syncs_with_disk_full(1));
}

fn assert_epoch_removed_after(fault: impl Fn(&DiskControl)) {
    run(51, async |cluster| {
        let via = create_topic_with_replica(cluster).await;
        let disk = cluster.simulation.disk(cluster.host(BROKER));
        let has_epoch = || disk.read("/data/broker.epoch".as_ref()).is_ok_and(|it| it != b"-1\n");
        assert!(has_epoch());
        fault(&disk);
        produce(cluster, "topic-000", 1).await;
        let has_exited = |cluster: &Cluster| !cluster.simulation.is_running(cluster.host(BROKER));
        cluster.wait_until(Duration::from_secs(10), "the broker exits", has_exited).await;
        assert!(!has_epoch(), "the log may have lost writes");
        cluster.start(BROKER);
        cluster.wait_until_ready().await;
        assert!(has_epoch(), "the new broker epoch is stored");
        wait_for_isr(cluster, via, "topic-000", 2).await;
    });
}

#[test]
fn replica_can_be_removed_from_a_full_disk_and_added_again() {
    run(52, async |cluster| {
        let via = create_topic_with_replica(cluster).await;
        // Wait until the checkpoints have been written.
        cluster.simulation.sleep(Duration::from_secs(20)).await;
        produce(cluster, "topic-000", 1).await;
        let disk = cluster.simulation.disk(cluster.host(BROKER));
        disk.set_capacity(0);
        reassign(cluster, via, "topic-000", &[1]).await;
        let is_deleted = |_: &Cluster| {
            !disk.files().iter().any(|(path, _)| path.starts_with("/data/topic-000-0"))
        };
        cluster
            .wait_until(Duration::from_secs(10), "the replica's files are deleted", is_deleted)
            .await;
        disk.set_capacity(1 << 30);
        reassign(cluster, via, "topic-000", &[1, BROKER]).await;
        wait_for_isr(cluster, via, "topic-000", 2).await;
    });
}

#[test]
fn flush_waits_for_disk_space_but_shutdown_does_not() {
    for should_stop in [false, true] {
        run(53, async |cluster| {
            let via = cluster.wait_until_ready().await;
            cluster.start(BROKER);
            cluster.wait_until_ready().await;
            create_on(cluster, via, "topic-000", &[1, BROKER]).await;
            // A smaller log is flushed without a leader epoch file.
            produce(cluster, "topic-000", 5).await;
            let disk = cluster.simulation.disk(cluster.host(BROKER));
            let file = Path::new("/data/topic-000-0/leader-epoch-checkpoint");
            let is_flushed = || disk.files().iter().any(|(path, _)| path == file);
            assert!(!is_flushed(), "the periodic flush has not run yet");
            disk.set_capacity(0);
            cluster.simulation.sleep(Duration::from_secs(5)).await;
            assert_eq!((cluster.failure(BROKER), is_flushed()), (None, false));
            if should_stop {
                cluster.stop(BROKER);
                let has_exited = |it: &Cluster| !it.simulation.is_running(it.host(BROKER));
                cluster.wait_until(Duration::from_secs(30), "the broker stops", has_exited).await;
                assert!(!cluster.is_marked_clean(BROKER));
                disk.set_capacity(1 << 30);
                cluster.start(BROKER);
            }
            disk.set_capacity(1 << 30);
            cluster
                .wait_until(Duration::from_secs(10), "the log is flushed", |_| is_flushed())
                .await;
            wait_for_isr(cluster, via, "topic-000", 2).await;
        });
    }
}

/// The broker is killed right after its registration is committed. Its log is complete regardless.
#[test]
fn broker_killed_during_startup_stays_eligible_to_lead() {
    run_with(54, &[("min.insync.replicas", "2")], async |cluster| {
        create_topic_with_replica(cluster).await;
        cluster.kill(BROKER);
        let before =
            wait_for_broker(cluster, (2, BROKER), "the broker is fenced", |it| it.is_fenced).await;
        cluster.kill(1);
        wait_for_broker(cluster, (2, 1), "broker 1 is fenced", |it| it.is_fenced).await;
        let host = cluster.host(BROKER);
        let slow = Duration::from_secs(1)..Duration::from_secs(2);
        let slow = PoolLatency { files: slow.clone(), read: slow, ..PoolLatency::default() };
        cluster.simulation.set_pool_latency(host, slow);
        cluster.start(BROKER);
        let is_registered = |it: &DescribedBroker| it.broker_epoch > before.broker_epoch;
        wait_for_broker(cluster, (2, BROKER), "the broker is registered", is_registered).await;
        assert!(!cluster.is_serving(BROKER), "the broker has not opened its logs yet");
        cluster.kill(BROKER);
        cluster.simulation.set_pool_latency(host, PoolLatency::default());
        cluster.start(BROKER);
        wait_for_broker(cluster, (2, BROKER), "the broker leads", |it| it.leaders == 1).await;
    });
}

/// Returns the leader of the only partition of `orders`, according to broker `via`.
async fn leader_of(cluster: &Cluster, via: i32) -> i32 {
    let request = MetadataRequest { topics: None, ..Default::default() };
    let response = send_to(cluster, via, request).await;
    response.topics[0].partitions[0].leader_id
}

/// Returns a broker's error code for a ListOffsets of the end of `orders`.
async fn list_offsets_error(cluster: &Cluster, id: i32) -> Option<ErrorCode> {
    let partition = ListOffsetsPartition { timestamp: -1, ..Default::default() };
    let topic = ListOffsetsTopic {
        name: Str::from_static("orders"),
        partitions: vec![partition],
        ..Default::default()
    };
    let request = ListOffsetsRequest { replica_id: -1, topics: vec![topic], ..Default::default() };
    let response = send_to(cluster, id, request).await;
    ErrorCode::from_number(response.topics[0].partitions[0].error_code)
}

#[test]
fn leader_without_heartbeat_responses_stops_before_its_successor_starts() {
    assert_no_leader_overlap(54..60, None);
}

/// This happens during a rolling restart that shortens the session timeout.
#[test]
fn controller_session_timeout_overrides_a_longer_one_on_the_leader() {
    assert_no_leader_overlap(60..62, Some("20000"));
}

fn assert_no_leader_overlap(seeds: Range<u64>, session_ms: Option<&'static str>) {
    for seed in seeds {
        run(seed, async |cluster| {
            let controller = cluster.wait_until_ready().await;
            let old = others(controller, controller)[0];
            if let Some(longer) = session_ms {
                cluster.set("broker.session.timeout.ms", longer);
                cluster.kill(old);
                cluster.start(old);
                assert_eq!(cluster.wait_until_ready().await, controller, "seed {seed}");
                wait_for_broker(cluster, (controller, old), "the broker is unfenced", |it| {
                    !it.is_fenced
                })
                .await;
            }
            let replicas = [vec![old], others(controller, old)].concat();
            create_on(cluster, controller, "orders", &replicas).await;
            let is_old_leader =
                async |cluster: &Cluster| leader_of(cluster, controller).await == old;
            assert!(is_old_leader(cluster).await, "seed {seed}: the first replica leads");
            cluster.simulation.sleep(Duration::from_secs(1)).await;
            assert_eq!(list_offsets_error(cluster, old).await, Some(ErrorCode::None));
            for other in others(controller, old) {
                cluster.simulation.block_link(cluster.host(other), cluster.host(old));
            }
            let started_at = cluster.simulation.elapsed();
            while is_old_leader(cluster).await {
                cluster.simulation.sleep(Duration::from_millis(5)).await;
                let elapsed = cluster.simulation.elapsed().saturating_sub(started_at);
                assert!(elapsed < Duration::from_secs(5), "seed {seed}: no new leader was elected");
            }
            let code = list_offsets_error(cluster, old).await;
            assert_eq!(
                code,
                Some(ErrorCode::NotLeaderOrFollower),
                "seed {seed}: two brokers act as the leader"
            );
        });
    }
}

#[test]
fn deleting_a_topic_during_a_flush_does_not_crash_the_broker() {
    run(47, async |cluster| {
        cluster.wait_until_ready().await;
        cluster.create("topic-000").await;
        let admin = Admin::new(cluster.clients());
        let topics = admin.topics(Some(&names(1))).await.expect("the topic exists");
        let leader =
            topics.topics["topic-000"].partitions[&0].leader.expect("the partition has a leader");
        let slow = Duration::from_secs(1)..Duration::from_secs(2);
        let slow = PoolLatency { flush: slow, ..PoolLatency::default() };
        cluster.simulation.set_pool_latency(cluster.host(leader), slow);
        let producer = Producer::new(cluster.clients(), ProducerOptions::default());
        let topic = "topic-000".to_owned();
        let record =
            ProducerRecord { topic, value: Some(names(1)[0].clone().into()), ..Default::default() };
        let _delivery = producer.send(record).await.expect("the record is queued");
        cluster.simulation.sleep(Duration::from_millis(300)).await;
        admin.delete_topic("topic-000").await.expect("the topic is deleted");
        cluster.simulation.sleep(Duration::from_secs(5)).await;
        assert_eq!(cluster.failure(leader), None);
        assert!(cluster.is_serving(leader));
    });
}

/// Stops a broker during a flush. Returns whether it wrote the clean shutdown marker.
async fn stop_during_flush(cluster: &Cluster, failed_syncs: u32) -> bool {
    // This broker is not a voter, so its slow disk does not delay the controller.
    let stopping = 4;
    cluster.start(stopping);
    cluster.wait_until_ready().await;
    let admin = Admin::new(cluster.clients());
    let topic = NewTopic {
        name: "topic-000".to_owned(),
        partitions: Some(1),
        replicas: Some(4),
        ..Default::default()
    };
    admin.create_topic(&topic, false).await.expect("the topic is created");
    let slow = Duration::from_secs(5)..Duration::from_secs(6);
    let slow = PoolLatency { flush: slow, ..PoolLatency::default() };
    cluster.simulation.set_pool_latency(cluster.host(stopping), slow);
    let producer = Producer::new(cluster.clients(), ProducerOptions::default());
    let topic = "topic-000".to_owned();
    let record = ProducerRecord { topic, value: Some("value".into()), ..Default::default() };
    producer
        .send(record)
        .await
        .expect("the record is queued")
        .wait()
        .await
        .expect("the record is acknowledged");
    // A flush of the record starts within a second.
    cluster.simulation.sleep(Duration::from_millis(1100)).await;
    cluster.stop(stopping);
    let disk = cluster.simulation.disk(cluster.host(stopping));
    disk.fail_syncs(failed_syncs);
    let has_exited = |cluster: &Cluster| !cluster.simulation.is_running(cluster.host(stopping));
    cluster.wait_until(Duration::from_secs(60), "the broker stops", has_exited).await;
    let is_clean = disk.files().iter().any(|(path, _)| path.ends_with(".kafka_cleanshutdown"));
    assert_eq!(is_clean, cluster.failure(stopping).is_none());
    is_clean
}

#[test]
fn shutdown_waits_for_a_running_flush() {
    run(49, async |cluster| assert!(stop_during_flush(cluster, 0).await));
}

#[test]
fn flush_failure_during_shutdown_makes_it_unclean() {
    run(49, async |cluster| assert!(!stop_during_flush(cluster, 100).await));
}

/// Returns the size of a partition's first segment on a broker.
pub(crate) fn log_bytes(cluster: &Cluster, id: i32, partition: &str) -> u64 {
    let dir = Path::new("/data").join(partition);
    let files = cluster.simulation.disk(cluster.host(id)).files();
    let log = files.iter().find(|(path, _)| *path == dir.join("00000000000000000000.log"));
    log.map_or(0, |(_, bytes)| *bytes)
}

#[test]
fn follower_killed_right_after_a_truncation_keeps_its_log() {
    run(48, async |cluster| {
        cluster.wait_until_ready().await;
        let admin = Admin::new(cluster.clients());
        let topic = NewTopic {
            name: "topic-000".to_owned(),
            partitions: Some(1),
            replicas: Some(3),
            ..Default::default()
        };
        admin.create_topic(&topic, false).await.expect("the topic is created");
        let topics = admin.topics(Some(&names(1))).await.expect("the topic exists");
        let leader =
            topics.topics["topic-000"].partitions[&0].leader.expect("the partition has a leader");
        let options =
            ProducerOptions { acks: Acks::Leader, idempotent: false, ..Default::default() };
        let producer = Producer::new(cluster.clients(), options);
        let produce = async || {
            let topic = "topic-000".to_owned();
            let value = Some("some value".into());
            let record = ProducerRecord { topic, value, ..Default::default() };
            producer
                .send(record)
                .await
                .expect("the record is queued")
                .wait()
                .await
                .expect("the record is acknowledged");
        };
        produce().await;
        cluster.simulation.sleep(Duration::from_secs(1)).await;
        for other in NODES.into_iter().filter(|id| *id != leader) {
            cluster.simulation.block_link(cluster.host(leader), cluster.host(other));
            cluster.simulation.block_link(cluster.host(other), cluster.host(leader));
        }
        // Only the isolated leader has this record, and its checkpoint will cover it.
        produce().await;
        cluster.simulation.sleep(Duration::from_secs(10)).await;
        let bytes_before = log_bytes(cluster, leader, "topic-000-0");
        let slow = Duration::from_millis(20)..Duration::from_millis(30);
        let slow = PoolLatency { flush: slow, ..PoolLatency::default() };
        cluster.simulation.set_pool_latency(cluster.host(leader), slow);
        cluster.simulation.heal_all();
        let is_truncated =
            |cluster: &Cluster| log_bytes(cluster, leader, "topic-000-0") < bytes_before;
        cluster.wait_until(Duration::from_secs(10), "the log is truncated", is_truncated).await;
        cluster.kill(leader);
        cluster.start(leader);
        cluster.wait_until_ready().await;
        let files = cluster.simulation.disk(cluster.host(leader)).files();
        let stray = files.iter().find(|(path, _)| path.to_string_lossy().contains("-stray"));
        assert_eq!(stray, None, "an intact log was treated as corrupt");
    });
}

#[test]
fn quorum_leader_that_lost_an_entry_does_not_reuse_its_id() {
    for seed in 80..90 {
        run(seed, async |cluster| {
            let leader = cluster.wait_until_ready().await;
            // The followers store the entry before the leader itself has.
            let slow = Duration::from_secs(1)..Duration::from_secs(2);
            let slow = PoolLatency { flush: slow, ..PoolLatency::default() };
            let host = cluster.host(leader);
            cluster.simulation.set_pool_latency(host, slow);
            let created = cluster.create_via(leader, "topic-000").await;
            assert_eq!(created, Some(ErrorCode::None), "a majority is enough");
            cluster.power_loss(leader);
            cluster.simulation.set_pool_latency(host, PoolLatency::default());
            cluster.start(leader);
            cluster.wait_until_ready().await;
            cluster.create("topic-001").await;
            for id in NODES {
                cluster.wait_for_topics(id, &names(2)).await;
            }
        });
    }
}

/// Returns the unfenced brokers, according to broker `via`.
async fn live_brokers(cluster: &Cluster, via: i32) -> Vec<i32> {
    let response = send_to(cluster, via, MetadataRequest::default()).await;
    response.brokers.iter().map(|broker| broker.node_id).collect()
}

async fn wait_for_live_brokers(cluster: &Cluster, via: i32, expected: &[i32]) {
    for _ in 0..200 {
        if live_brokers(cluster, via).await == expected {
            return;
        }
        cluster.simulation.sleep(Duration::from_millis(50)).await;
    }
    panic!("seed {}: {:?} are live", cluster.simulation.seed(), live_brokers(cluster, via).await);
}

#[test]
fn brokers_that_fail_together_are_all_fenced_despite_slow_commits() {
    for seed in 110..115 {
        run(seed, async |cluster| {
            cluster.start(4);
            cluster.start(5);
            let leader = cluster.wait_until_ready().await;
            wait_for_live_brokers(cluster, leader, &[1, 2, 3, 4, 5]).await;
            // Each commit takes longer than the controller's lease.
            let slow = Duration::from_millis(430)..Duration::from_millis(470);
            let slow = PoolLatency { flush: slow, ..PoolLatency::default() };
            for id in NODES {
                cluster.simulation.set_pool_latency(cluster.host(id), slow.clone());
            }
            cluster.power_loss(4);
            cluster.power_loss(5);
            wait_for_live_brokers(cluster, leader, &NODES).await;
        });
    }
}

#[test]
fn failed_fencing_is_retried() {
    for seed in 115..120 {
        run(seed, async |cluster| {
            cluster.start(4);
            let leader = cluster.wait_until_ready().await;
            wait_for_live_brokers(cluster, leader, &[1, 2, 3, 4]).await;
            let others = NODES.into_iter().filter(|id| *id != leader);
            // The quorum has no majority while the session of broker 4 expires.
            others.clone().chain([4]).for_each(|id| cluster.kill(id));
            cluster.simulation.sleep(Duration::from_secs(4)).await;
            others.for_each(|id| cluster.start(id));
            cluster.wait_until_ready().await;
            wait_for_live_brokers(cluster, leader, &NODES).await;
        });
    }
}

#[test]
fn broker_that_dies_with_a_heartbeat_in_flight_is_fenced() {
    const SINGLE_VOTER: &[(&str, &str)] = &[("controller.quorum.voters", "1@10.0.0.1:9092")];
    for seed in 126..130 {
        run_with(seed, SINGLE_VOTER, async |cluster| {
            cluster.wait_until_ready().await;
            wait_for_live_brokers(cluster, 1, &NODES).await;
            let slow = Duration::from_millis(2500)..Duration::from_millis(3500);
            let slow = PoolLatency { flush: slow, ..PoolLatency::default() };
            cluster.simulation.set_pool_latency(cluster.host(1), slow);
            let crash = async {
                cluster.simulation.sleep(Duration::from_secs(1)).await;
                cluster.kill(3);
                // Its connection closes, and the blocked links then keep probes from being refused.
                cluster.simulation.sleep(Duration::from_millis(5)).await;
                cluster.simulation.block_link(cluster.host(1), cluster.host(3));
                cluster.simulation.block_link(cluster.host(3), cluster.host(1));
            };
            futures_util::future::join(cluster.create_via(1, "topic-000"), crash).await;
            cluster.simulation.set_pool_latency(cluster.host(1), PoolLatency::default());
            wait_for_live_brokers(cluster, 1, &[1, 2]).await;
        });
    }
}

#[test]
fn slow_controller_disk_does_not_fence_brokers() {
    const SETTINGS: &[(&str, &str)] = &[
        ("controller.quorum.voters", "1@10.0.0.1:9092"),
        super::leader_changes::degraded::NO_DEMOTION,
    ];
    for seed in 120..125 {
        run_with(seed, SETTINGS, async |cluster| {
            cluster.wait_until_ready().await;
            wait_for_live_brokers(cluster, 1, &NODES).await;
            create(cluster, 1, 6, 3).await;
            let slow = Duration::from_millis(2500)..Duration::from_millis(3500);
            let slow = PoolLatency { flush: slow, ..PoolLatency::default() };
            cluster.simulation.set_pool_latency(cluster.host(1), slow);
            for name in names(3) {
                // The client times out before the change is committed.
                assert_eq!(cluster.create_via(1, &name).await, None);
                cluster.simulation.sleep(Duration::from_secs(5)).await;
            }
            let response =
                send_to(cluster, 1, MetadataRequest { topics: None, ..Default::default() });
            let topics = response.await.topics;
            let orders = topics.iter().find(|topic| topic.name.as_deref() == Some("orders"));
            let mut partitions = orders.expect("the topic exists").partitions.iter();
            assert!(partitions.all(|it| it.leader_epoch == 0), "seed {seed}: {orders:?}");
        });
    }
}

/// Injects a seeded mix of faults, and checks that all three nodes end with the same topics.
async fn random_faults(cluster: &Cluster) {
    let mut random = cluster.simulation.random("quorum");
    cluster.wait_until_ready().await;
    let mut created = 0;
    for _ in 0..6 {
        for id in NODES {
            let max_latency = Duration::from_millis([10, 10, 300][random.index(3)]);
            let slow = PoolLatency { flush: Duration::ZERO..max_latency, ..PoolLatency::default() };
            cluster.simulation.set_pool_latency(cluster.host(id), slow);
        }
        for _ in 0..random.in_range(1..4) {
            cluster.create(&names(created + 1)[created]).await;
            created += 1;
        }
        let victim = NODES[random.index(NODES.len())];
        match random.index(4) {
            0 => cluster.kill(victim),
            1 => cluster.power_loss(victim),
            2 => NODES.into_iter().for_each(|id| cluster.power_loss(id)),
            _ => NODES.into_iter().filter(|id| *id != victim).for_each(|id| {
                cluster.simulation.block_link(cluster.host(victim), cluster.host(id));
            }),
        }
        let delay = Duration::from_millis(random.in_range(0..3000));
        cluster.simulation.sleep(delay).await;
        cluster.simulation.heal_all();
        for id in NODES {
            if !cluster.simulation.is_running(cluster.host(id)) {
                cluster.start(id);
            }
        }
        cluster.wait_until_ready().await;
    }
    for id in NODES {
        cluster.wait_for_topics(id, &names(created)).await;
    }
}

#[test]
fn random_faults_lose_no_metadata_and_runs_are_deterministic() {
    let mut hashes: Vec<u64> = Vec::new();
    for seed in 50..56 {
        let traces: [Trace; 2] = [run(seed, random_faults).1, run(seed, random_faults).1];
        assert_eq!(traces[0].first_difference(&traces[1]), None, "seed {seed}");
        println!("seed {seed}: {} events", traces[0].events());
        hashes.push(traces[0].hash());
    }
    hashes.sort_unstable();
    hashes.dedup();
    assert_eq!(hashes.len(), 6, "each seed produces a different trace");
}

#[test]
fn producer_finds_the_successor_of_a_killed_leader() {
    run(63, async |cluster| {
        let via = cluster.wait_until_ready().await;
        let killed = others(via, via)[0];
        let others = others(via, killed);
        create_on(cluster, via, "topic-000", &[vec![killed], others.clone()].concat()).await;
        create_on(cluster, via, "topic-001", &others).await;
        let producer = Producer::new(cluster.clients(), ProducerOptions::default());
        let send = async |topic: &str| {
            let value = Some("value".into());
            let record = ProducerRecord { topic: topic.to_owned(), value, ..Default::default() };
            producer.send(record).await.expect("the record is queued").wait().await
        };
        send("topic-000").await.expect("the record is acknowledged");
        cluster.kill(killed);
        cluster.simulation.sleep(Duration::from_secs(5)).await;
        // The Metadata request for this topic also updates the client's broker list.
        send("topic-001").await.expect("the record is acknowledged");
        send("topic-000").await.expect("another broker leads the partition");
    });
}
