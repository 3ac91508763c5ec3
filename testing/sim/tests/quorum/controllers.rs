//! Tests of dedicated controllers, which host no replicas.

use std::time::Duration;

use client::admin::NewTopic;
use client::{Admin, Producer, ProducerOptions, ProducerRecord};
use wire::create_topics::request::{CreatableReplicaAssignment, CreatableTopic};
use wire::{CreateTopicsRequest, DescribeClusterRequest, ErrorCode, MetadataRequest, Str};

use super::cluster::{Cluster, NODES, run_with};
use super::maintenance::send_to;
use super::tiers::bucket::{BUCKET, bucket, keys};

/// Settings that make the voters dedicated controllers, and all other nodes plain brokers.
pub(crate) const DEDICATED: [(&str, &str); 4] = [
    ("process.roles", "{role}"),
    ("listeners", "{name}://{address}:9092"),
    ("controller.listener.names", "CONTROLLER"),
    ("listener.security.protocol.map", "CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT"),
];
pub(crate) const BROKERS: [i32; 2] = [4, 5];

pub(crate) async fn start_brokers(cluster: &Cluster) -> i32 {
    let leader = cluster.wait_until_ready().await;
    for id in BROKERS {
        cluster.start(id);
        let is_serving = |cluster: &Cluster| cluster.is_serving(id);
        cluster.wait_until(Duration::from_secs(10), "the broker serves", is_serving).await;
    }
    leader
}

async fn produce(cluster: &Cluster, topic: &str) {
    let producer = Producer::new(cluster.clients(), ProducerOptions::default());
    let (topic, value) = (topic.to_owned(), Some("a value".into()));
    let record = ProducerRecord { topic, value, ..Default::default() };
    let delivery = producer.send(record).await.expect("the record is queued");
    delivery.wait().await.expect("the record is acknowledged");
}

fn topic(name: &str) -> NewTopic {
    let name = name.to_owned();
    NewTopic { name, partitions: Some(4), replicas: Some(2), ..Default::default() }
}

#[test]
fn controllers_are_hidden_from_clients_and_get_no_replicas() {
    run_with(60, &DEDICATED, async |cluster| {
        start_brokers(cluster).await;
        let admin = Admin::new(cluster.clients());
        admin.create_topic(&topic("orders"), false).await.expect("the topic is created");
        produce(cluster, "orders").await;
        let metadata = admin.topics(None).await.expect("the brokers respond");
        let ids: Vec<i32> = metadata.brokers.keys().copied().collect();
        assert_eq!(ids, BROKERS);
        for partition in metadata.topics["orders"].partitions.values() {
            assert!(partition.replicas.iter().all(|id| BROKERS.contains(id)), "{partition:?}");
        }
        let via = BROKERS[0];
        let request = DescribeClusterRequest { endpoint_type: 1, ..Default::default() };
        let described = send_to(cluster, via, request).await;
        assert!(
            BROKERS.contains(&described.controller_id),
            "clients can reach the reported controller"
        );
        assert_eq!(described.brokers.len(), BROKERS.len());
        let on_controller =
            CreatableReplicaAssignment { broker_ids: vec![NODES[0]], ..Default::default() };
        let misplaced = CreatableTopic {
            name: Str::from_static("wrong"),
            num_partitions: -1,
            replication_factor: -1,
            assignments: vec![on_controller],
            ..Default::default()
        };
        let request = CreateTopicsRequest { topics: vec![misplaced], ..Default::default() };
        let rejected = send_to(cluster, via, request).await.topics.remove(0);
        assert_eq!(rejected.error_code, ErrorCode::InvalidReplicaAssignment.number());
        let message = rejected.error_message.expect("the error has a message");
        assert!(message.contains("dedicated controller"), "{message}");
    });
}

#[test]
fn brokers_keep_serving_when_the_active_controller_is_killed() {
    run_with(61, &DEDICATED, async |cluster| {
        let leader = start_brokers(cluster).await;
        let admin = Admin::new(cluster.clients());
        admin.create_topic(&topic("before"), false).await.expect("the topic is created");
        cluster.kill(leader);
        let other = |cluster: &Cluster| cluster.leader_excluding(&[leader]).is_some();
        cluster.wait_until(Duration::from_secs(2), "another leader", other).await;
        admin.create_topic(&topic("after"), false).await.expect("the topic is created");
        produce(cluster, "before").await;
        produce(cluster, "after").await;
        cluster.start(leader);
        cluster.wait_until_ready().await;
        // Like any node, a controller acquires the disruption lease before it stops.
        cluster.stop_when_safe(leader);
        let has_exited = |cluster: &Cluster| !cluster.simulation.is_running(cluster.host(leader));
        cluster.wait_until(Duration::from_secs(20), "the controller stops", has_exited).await;
        produce(cluster, "after").await;
    });
}

/// A machine that loses power does not even close its connections.
#[test]
fn no_broker_is_fenced_when_the_active_controller_loses_power() {
    for seed in 62..65 {
        run_with(seed, &DEDICATED, async |cluster| {
            let leader = start_brokers(cluster).await;
            let admin = Admin::new(cluster.clients());
            admin.create_topic(&topic("orders"), false).await.expect("the topic is created");
            cluster.power_loss(leader);
            cluster.simulation.sleep(Duration::from_secs(20)).await;
            let request = MetadataRequest { topics: None, ..Default::default() };
            let orders = send_to(cluster, BROKERS[0], request).await.topics.remove(0);
            let has_same_leaders = orders.partitions.iter().all(|it| it.leader_epoch == 0);
            assert!(has_same_leaders, "seed {seed}: {orders:?}");
        });
    }
}

#[test]
fn a_controller_listener_lists_the_controllers() {
    run_with(6405, &DEDICATED, async |cluster| {
        let leader = start_brokers(cluster).await;
        let request = DescribeClusterRequest { endpoint_type: 2, ..Default::default() };
        for id in NODES {
            let described = send_to(cluster, id, request.clone()).await;
            assert_eq!((described.endpoint_type, described.controller_id), (2, leader));
            let listed = described.brokers.iter().map(|it| (it.broker_id, it.host.to_string()));
            assert!(listed.eq(NODES.map(|id| (id, cluster.host(id).address().to_string()))));
        }
        let rejected = send_to(cluster, BROKERS[0], request).await;
        assert_eq!(rejected.error_code, ErrorCode::MismatchedEndpointType.number());
    });
}

#[test]
fn bucket_is_checked_and_cleaned_through_a_broker() {
    run_with(8120, &[&DEDICATED[..], &[BUCKET]].concat(), async |cluster| {
        start_brokers(cluster).await;
        let admin = crate::tiers::bucket::create(cluster, 2, &[]).await;
        cluster.simulation.sleep(Duration::from_secs(5)).await;
        assert_eq!(admin.purge_deleted_topics().await.unwrap(), 0);
        let restore = admin.check_restore().await.unwrap().restore;
        assert!(
            matches!(restore, client::admin::Restorability::Works { until_ms: Some(_) }),
            "{restore:?}"
        );
    });
}

#[test]
fn snapshot_in_the_bucket_has_the_default_retention_of_the_brokers() {
    run_with(8143, &[&DEDICATED[..], &[BUCKET]].concat(), async |cluster| {
        cluster.wait_until_ready().await;
        cluster.set("log.retention.ms", "-1");
        start_brokers(cluster).await;
        let admin = Admin::new(cluster.clients());
        admin.create_topic(&topic("orders"), false).await.unwrap();
        cluster.simulation.sleep(Duration::from_secs(5)).await;
        admin.check_restore().await.unwrap();
        let newest =
            keys(cluster).await.into_iter().rfind(|key| key.starts_with("state/")).unwrap();
        let snapshot = bucket(cluster).get(&newest).await.unwrap().bytes;
        assert!(String::from_utf8_lossy(&snapshot).contains("\nretention=-1,"));
    });
}
