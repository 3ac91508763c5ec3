//! Tests of brokers that run but do not work, and of a cluster without a controller (ADR 0052).
//! The simulator's `lasting-faults` workload measures how long clients pause.

use std::time::Duration;

use client::admin::{CommittedOffset, ConfigResource, NewTopic, OffsetSpec};
use client::{Acks, Admin, Isolation, Producer, ProducerOptions, ProducerRecord, TopicPartition};
use wire::private::health::DegradedReason;
use wire::{ErrorCode, MetadataRequest};
use world::Pool;
use world::simulated::{Hang, HostNetFaults, PoolLatency};

use crate::cluster::{Cluster, NODES, TIMEOUT, run_with};
use crate::controllers::{BROKERS, DEDICATED, start_brokers};
use crate::maintenance::send_to;

const SECOND: Duration = Duration::from_secs(1);
const SETTINGS: [(&str, &str); 3] = [
    ("klamm.http.listener", "{address}:9644"),
    ("min.insync.replicas", "2"),
    ("log.retention.check.interval.ms", "1000"),
];
const HUNG_DEVICE: Hang = Hang { pools: &[Pool::Flush, Pool::Journal], shards: false };
const BLOCKED_SHARD: Hang = Hang { pools: &[Pool::Flush, Pool::Journal, Pool::Read], shards: true };

async fn create(cluster: &Cluster, name: &str, replicas: i16) -> Admin {
    let admin = Admin::new(cluster.clients());
    let topic = NewTopic {
        name: name.to_owned(),
        partitions: Some(3),
        replicas: Some(replicas),
        ..Default::default()
    };
    admin.create_topic(&topic, false).await.expect("the topic is created");
    admin
}

/// Starts the cluster with the topic `orders`, and returns the controller and another broker.
async fn start(cluster: &Cluster) -> (Admin, i32, i32) {
    let controller = cluster.wait_until_ready().await;
    let admin = create(cluster, "orders", 3).await;
    assert!(write_all(&producer(cluster, Acks::All), "orders").await);
    (admin, controller, controller % 3 + 1)
}

/// The setting for tests of a slow broker that has to keep its work.
pub(crate) const NO_DEMOTION: (&str, &str) = ("klamm.broker.demotion.enable", "false");

fn producer(cluster: &Cluster, acks: Acks) -> Producer {
    let options = ProducerOptions {
        acks,
        idempotent: false,
        delivery_timeout: 3 * SECOND,
        ..Default::default()
    };
    Producer::new(cluster.clients(), options)
}

/// Whether each partition acknowledges a record.
async fn write_all(producer: &Producer, topic: &str) -> bool {
    for index in 0..3 {
        let record = ProducerRecord {
            topic: topic.to_owned(),
            partition: Some(index),
            value: Some("order".into()),
            ..Default::default()
        };
        let Ok(delivery) = producer.send(record).await else { return false };
        if delivery.wait().await.is_err() {
            return false;
        }
    }
    true
}

async fn offsets(admin: &Admin, spec: OffsetSpec) -> Vec<i64> {
    let partitions = (0..3).map(|index| TopicPartition::new("orders", index)).collect();
    let listed = admin.list_offsets(spec, &partitions, Isolation::Uncommitted).await;
    listed.expect("the leaders respond").values().map(|it| it.offset).collect()
}

async fn degraded(admin: &Admin) -> Vec<(i32, DegradedReason)> {
    let brokers = admin.describe_brokers().await.expect("the controller responds");
    brokers.iter().filter_map(|it| Some((it.id, it.degraded?))).collect()
}

/// Returns how many partitions a broker leads, and of how many ISRs it is a member.
async fn load(admin: &Admin, id: i32) -> (i32, i32) {
    let brokers = admin.describe_brokers().await.expect("the controller responds");
    let broker = brokers.iter().find(|it| it.id == id).expect("the broker is registered");
    (broker.leaders, broker.in_sync)
}

async fn readiness(cluster: &Cluster, id: i32) -> String {
    let host = cluster.host(id).address().to_string();
    let stream = cluster.client.net.connect(&host, 9644).await.expect("the broker is listening");
    client::http::get(stream, &host, "/readyz").await.expect("it responds").into_body()
}

async fn metric(cluster: &Cluster, id: i32, name: &str) -> Option<f64> {
    let page = cluster.metrics(id).await;
    page.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' ')?.parse().ok())
}

fn close_port(cluster: &Cluster, id: i32) {
    let closed_to = NODES.into_iter().filter(|it| *it != id).map(|it| cluster.host(it)).collect();
    let faults = HostNetFaults { closed_to, ..Default::default() };
    cluster.simulation.set_host_net_faults(cluster.host(id), faults);
}

#[test]
fn broker_with_a_hung_disk_is_demoted_and_returns() {
    run_with(5200, &SETTINGS, async |cluster| {
        let (admin, controller, victim) = start(cluster).await;
        cluster.simulation.set_hang(cluster.host(victim), HUNG_DEVICE);
        cluster.simulation.sleep(6 * SECOND).await;
        assert_eq!(degraded(&admin).await, [(victim, DegradedReason::DiskStalled)]);
        assert_eq!(load(&admin, victim).await, (0, 0));
        assert_eq!(readiness(cluster, victim).await, "degraded: its disk is hung or very slow\n");
        let is_degraded = metric(cluster, victim, r#"klamm_broker_degraded{reason="disk"}"#).await;
        assert_eq!(is_degraded, Some(1.0));
        let may_restart = async |id| admin.restart_check(&[id]).await.expect("it is checked").is_ok;
        assert_eq!((may_restart(victim).await, may_restart(controller).await), (true, false));

        cluster.simulation.set_hang(cluster.host(victim), Hang::default());
        cluster.simulation.sleep(15 * SECOND).await;
        assert_eq!(load(&admin, victim).await, (0, 0), "it has not been healthy for long enough");
        cluster.simulation.sleep(8 * SECOND).await;
        assert_eq!(degraded(&admin).await, []);
        assert_eq!(load(&admin, victim).await.1, 3);
        assert_eq!(readiness(cluster, victim).await, "ready\n");
    });
}

#[test]
fn controller_steps_down_if_it_cannot_write_or_be_reached() {
    for (seed, hang) in (5201..).zip([Some(HUNG_DEVICE), Some(BLOCKED_SHARD), None]) {
        run_with(seed, &SETTINGS, async |cluster| {
            let (_, controller, _) = start(cluster).await;
            match hang {
                Some(hang) => cluster.simulation.set_hang(cluster.host(controller), hang),
                None => close_port(cluster, controller),
            }
            cluster.simulation.sleep(8 * SECOND).await;
            assert!(cluster.leader_excluding(&[controller]).is_some(), "seed {seed}");
            assert!(write_all(&producer(cluster, Acks::All), "orders").await, "seed {seed}");
        });
    }
}

/// A new leader epoch makes consumers look up the leaders, and franz-go repeats that only after five seconds.
#[test]
fn blocked_controller_loses_its_leaderships_before_any_other_epoch_changes() {
    for seed in 5220..5232 {
        run_with(seed, &SETTINGS, async |cluster| {
            let (_, controller, other) = start(cluster).await;
            let request = MetadataRequest { topics: None, ..Default::default() };
            let connection = cluster.connect(other).await.expect("the broker is listening");
            cluster.simulation.set_hang(cluster.host(controller), BLOCKED_SHARD);
            for _ in 0..2000 {
                let response = connection.send(&request, TIMEOUT).await.expect("it responds");
                let partitions = &response.topics[0].partitions;
                if partitions.iter().any(|it| it.leader_epoch > 0) {
                    assert!(partitions.iter().all(|it| it.leader_id != controller), "seed {seed}");
                    return;
                }
                cluster.simulation.sleep(Duration::from_millis(5)).await;
            }
            panic!("seed {seed}: no partition has changed");
        });
    }
}

#[test]
fn dedicated_controller_steps_down_if_no_broker_can_reach_it() {
    run_with(5212, &DEDICATED, async |cluster| {
        start_brokers(cluster).await;
        create(cluster, "orders", 2).await;
        let controller = cluster.leader_excluding(&[]).expect("there is a controller");
        for id in BROKERS {
            cluster.simulation.block_link(cluster.host(id), cluster.host(controller));
            cluster.simulation.block_link(cluster.host(controller), cluster.host(id));
        }
        cluster.simulation.sleep(8 * SECOND).await;
        assert!(cluster.leader_excluding(&[controller]).is_some());
        assert!(write_all(&producer(cluster, Acks::All), "orders").await);
    });
}

#[test]
fn admin_clients_are_not_sent_to_a_degraded_broker() {
    run_with(5213, &DEDICATED, async |cluster| {
        start_brokers(cluster).await;
        cluster.simulation.set_hang(cluster.host(BROKERS[0]), BLOCKED_SHARD);
        cluster.simulation.sleep(8 * SECOND).await;
        let metadata = send_to(cluster, BROKERS[1], MetadataRequest::default()).await;
        let listed: Vec<i32> = metadata.brokers.iter().map(|it| it.node_id).collect();
        assert_eq!((metadata.controller_id, listed), (BROKERS[1], vec![BROKERS[1]]));
    });
}

#[test]
fn degraded_broker_keeps_the_partitions_that_only_it_has() {
    run_with(5204, &SETTINGS, async |cluster| {
        let (admin, _, victim) = start(cluster).await;
        create(cluster, "single", 1).await;
        close_port(cluster, victim);
        cluster.simulation.sleep(6 * SECOND).await;
        assert_eq!(degraded(&admin).await, [(victim, DegradedReason::Unreachable)]);
        assert_eq!(load(&admin, victim).await, (1, 1));
        for topic in ["orders", "single"] {
            assert!(write_all(&producer(cluster, Acks::All), topic).await, "{topic}");
        }
    });
}

#[test]
fn no_broker_is_demoted_if_all_disks_are_slow() {
    run_with(5205, &SETTINGS, async |cluster| {
        let (admin, _, _) = start(cluster).await;
        for id in NODES {
            let latency = PoolLatency { flush: 2 * SECOND..4 * SECOND, ..PoolLatency::default() };
            cluster.simulation.set_pool_latency(cluster.host(id), latency);
        }
        for _ in 0..60 {
            cluster.simulation.sleep(SECOND).await;
            assert_eq!(degraded(&admin).await, []);
        }
    });
}

#[test]
fn setting_turns_demotion_off_at_once() {
    run_with(5206, &SETTINGS, async |cluster| {
        let (admin, _, victim) = start(cluster).await;
        cluster.simulation.set_hang(cluster.host(victim), HUNG_DEVICE);
        cluster.simulation.sleep(6 * SECOND).await;
        assert_eq!(degraded(&admin).await.len(), 1);
        let off = [("klamm.broker.demotion.enable".to_owned(), Some("false".to_owned()))].into();
        admin.alter_configs(&ConfigResource::Broker(None), &off, false).await.expect("it is set");
        cluster.simulation.sleep(SECOND).await;
        assert_eq!(degraded(&admin).await, []);
    });
}

#[test]
fn blocked_shard_delays_neither_metrics_nor_clients() {
    run_with(5207, &SETTINGS, async |cluster| {
        let (_, _, victim) = start(cluster).await;
        let request = MetadataRequest { topics: None, ..Default::default() };
        let connection = cluster.connect(victim).await.expect("the broker is listening");
        connection.send(&request, TIMEOUT).await.expect("the broker responds");
        cluster.simulation.set_hang(cluster.host(victim), BLOCKED_SHARD);
        let error = connection.send(&request, 6 * SECOND).await.expect_err("the shard is blocked");
        assert!(matches!(error, client::Error::Disconnected { .. }), "{error}");
        assert!(metric(cluster, victim, "klamm_shard_stall_seconds").await > Some(3.0));
        assert_eq!(metric(cluster, victim, "klamm_replica_lag_records").await, None);
    });
}

#[test]
fn isolated_broker_stops_naming_itself_as_a_leader() {
    run_with(5208, &SETTINGS, async |cluster| {
        let (_, _, victim) = start(cluster).await;
        for other in NODES.into_iter().filter(|id| *id != victim) {
            cluster.simulation.block_link(cluster.host(victim), cluster.host(other));
            cluster.simulation.block_link(cluster.host(other), cluster.host(victim));
        }
        cluster.simulation.sleep(6 * SECOND).await;
        let request = MetadataRequest { topics: None, ..Default::default() };
        let connection = cluster.connect(victim).await.expect("the broker is listening");
        let response = connection.send(&request, TIMEOUT).await.expect("the broker responds");
        let partitions = &response.topics[0].partitions;
        assert!(partitions.iter().all(|it| it.leader_id != victim));
        assert!(
            partitions.iter().any(|it| it.error_code == ErrorCode::LeaderNotAvailable.number())
        );
        cluster.simulation.sleep(2 * SECOND).await;
        assert!(connection.is_closed());
        assert!(readiness(cluster, victim).await.starts_with("isolated: "));
    });
}

#[test]
fn wrong_clock_deletes_nothing_and_rejects_nothing() {
    for (seed, days) in [(5209, 8), (5210, -8)] {
        run_with(seed, &SETTINGS, async |cluster| {
            let (admin, controller, other) = start(cluster).await;
            for id in [controller, other] {
                cluster.simulation.jump_clock(cluster.host(id), days * 86_400_000);
                cluster.simulation.sleep(5 * SECOND).await;
                assert_eq!(offsets(&admin, OffsetSpec::Earliest).await, [0; 3]);
                assert!(write_all(&producer(cluster, Acks::All), "orders").await);
                let offset = metric(cluster, id, "klamm_clock_offset_seconds").await;
                assert_eq!(offset.map(|it| (it / 86_400.0).round() as i64), Some(days));
                cluster.simulation.jump_clock(cluster.host(id), -days * 86_400_000);
                cluster.simulation.sleep(SECOND).await;
            }
        });
    }
}

#[test]
fn broker_that_starts_with_a_wrong_clock_deletes_nothing_while_another_is_down() {
    for (seed, restarts_controller) in [(5214, false), (5215, true)] {
        run_with(seed, &SETTINGS, async |cluster| {
            let (admin, controller, victim) = start(cluster).await;
            cluster.kill(victim % 3 + 1);
            cluster.simulation.sleep(5 * SECOND).await;
            cluster.kill(victim);
            cluster.simulation.jump_clock(cluster.host(victim), 8 * 86_400_000);
            if restarts_controller {
                cluster.kill(controller);
                cluster.start(controller);
            }
            cluster.start(victim);
            cluster.simulation.sleep(15 * SECOND).await;
            admin.elect_leaders(false, None).await.expect("the controller responds");
            cluster.simulation.sleep(5 * SECOND).await;
            assert!(load(&admin, victim).await.0 > 0, "seed {seed}: it leads");
            assert_eq!(offsets(&admin, OffsetSpec::Earliest).await, [0; 3], "seed {seed}");
        });
    }
}

#[test]
fn nothing_expires_until_the_nodes_have_agreed_on_the_time() {
    run_with(5216, &SETTINGS, async |cluster| {
        let (admin, controller, other) = start(cluster).await;
        cluster.kill(other % 3 + 1);
        cluster.simulation.sleep(5 * SECOND).await;
        for (id, days) in [(controller, 9), (other, 8)] {
            cluster.kill(id);
            cluster.simulation.jump_clock(cluster.host(id), days * 86_400_000);
            cluster.start(id);
        }
        cluster.simulation.sleep(20 * SECOND).await;
        assert_eq!(offsets(&admin, OffsetSpec::Earliest).await, [0; 3]);
        assert_eq!(metric(cluster, other, "klamm_clock_unconfirmed").await, Some(1.0));
        cluster.simulation.jump_clock(cluster.host(other), 86_400_000);
        cluster.simulation.sleep(5 * SECOND).await;
        assert_eq!(metric(cluster, other, "klamm_clock_unconfirmed").await, Some(0.0));
        assert_eq!(offsets(&admin, OffsetSpec::Earliest).await, [1; 3]);
    });
}

#[test]
fn replicated_partitions_go_on_without_a_controller() {
    let settings = [&DEDICATED[..], &[("offsets.topic.replication.factor", "2")]].concat();
    run_with(5211, &settings, async |cluster| {
        start_brokers(cluster).await;
        let admin = create(cluster, "orders", 2).await;
        create(cluster, "single", 1).await;
        let offset = CommittedOffset { offset: 1, leader_epoch: -1, metadata: String::new() };
        let commit = [(TopicPartition::new("orders", 0), offset)].into();
        admin.commit_offsets("billing", &commit).await.expect("the offset is committed");
        let producers = [Acks::All, Acks::Leader].map(|acks| producer(cluster, acks));
        for producer in &producers {
            assert!(write_all(producer, "orders").await);
        }
        NODES.into_iter().for_each(|id| cluster.kill(id));
        cluster.simulation.sleep(20 * SECOND).await;

        for producer in &producers {
            assert!(write_all(producer, "orders").await);
        }
        assert_eq!(offsets(&admin, OffsetSpec::Latest).await, [4; 3]);
        admin.commit_offsets("billing", &commit).await.expect("the offset is committed");
        assert!(!write_all(&producers[0], "single").await, "no follower confirms its leader");
        cluster.simulation.pause(cluster.host(BROKERS[1]), 10 * SECOND);
        for index in 0..3 {
            let record = ProducerRecord {
                topic: "orders".to_owned(),
                partition: Some(index),
                ..Default::default()
            };
            let write = async { producers[1].send(record).await?.wait().await };
            let result = cluster.simulation.timeout(SECOND, write).await;
            assert!(!matches!(result, Some(Ok(_))), "acks=1 waits for the follower");
        }
    });
}
