//! Tests of administrative requests that any broker forwards to the controller: the quorum,
//! reassignments and brokers.

use std::time::Duration;

use wire::alter_partition_reassignments::request::{ReassignablePartition, ReassignableTopic};
use wire::create_topics::request::{
    CreatableReplicaAssignment, CreatableTopic, CreatableTopicConfig,
};
use wire::delete_topics::request::DeleteTopicState;
use wire::describe_quorum::request::{PartitionData, TopicData};
use wire::incremental_alter_configs::request::{AlterConfigsResource, AlterableConfig};
use wire::{
    AlterConfigsRequest, AlterPartitionReassignmentsRequest, CreateTopicsRequest,
    DeleteTopicsRequest, DescribeClusterRequest, DescribeQuorumRequest, ErrorCode,
    IncrementalAlterConfigsRequest, ListPartitionReassignmentsRequest, MetadataRequest, Request,
    Str, UnregisterBrokerRequest, alter_configs,
};
use world::simulated::PoolLatency;

use super::cluster::{Cluster, NODES, TIMEOUT, run, run_with};
use super::maintenance::wait_for_broker;
use super::topics;

const TOPIC: i8 = 2;

async fn send_to<R: Request>(cluster: &Cluster, id: i32, request: R) -> R::Response {
    let connection = cluster.connect(id).await.expect("the broker is listening");
    connection.send(&request, TIMEOUT).await.expect("the broker responds")
}

#[test]
fn every_broker_describes_the_quorum_leader_and_voter_progress() {
    run(60, async |cluster| {
        let leader = cluster.wait_until_ready().await;
        // Wait until all metadata changes are replicated. No new ones are made meanwhile.
        cluster.simulation.sleep(Duration::from_secs(1)).await;
        for id in NODES {
            let partitions = vec![PartitionData::default()];
            let topic_name = Str::from_static("__cluster_metadata");
            let topic = TopicData { topic_name, partitions, ..Default::default() };
            let request = DescribeQuorumRequest { topics: vec![topic], ..Default::default() };
            let response = send_to(cluster, id, request).await;
            let partition = &response.topics[0].partitions[0];
            assert_eq!((partition.error_code, partition.leader_id), (0, leader), "through {id}");
            assert!(partition.leader_epoch > 0 && partition.high_watermark > 0);
            let voters =
                partition.current_voters.iter().map(|it| (it.replica_id, it.log_end_offset));
            let expected = NODES.map(|voter| (voter, partition.high_watermark));
            assert_eq!(voters.collect::<Vec<_>>(), expected, "through {id}");
            let now = cluster.simulation.world(cluster.host(leader)).clock.wall_ms();
            for voter in &partition.current_voters {
                let last_fetch = voter.last_fetch_timestamp;
                assert!(
                    (now - 1000..=now).contains(&last_fetch),
                    "through {id}: {last_fetch}, {now}"
                );
                assert_eq!(voter.last_caught_up_timestamp, last_fetch, "the voter is caught up");
            }
            let listener_counts = response.nodes.iter().map(|node| node.listeners.len());
            assert_eq!(listener_counts.collect::<Vec<_>>(), [1, 1, 1]);
        }
    });
}

/// Returns the partitions being reassigned, with their removing replicas, as listed through broker
/// `id`.
async fn reassignments(cluster: &Cluster, id: i32) -> Vec<(i32, Vec<i32>)> {
    let request = ListPartitionReassignmentsRequest { topics: None, ..Default::default() };
    let response = send_to(cluster, id, request).await;
    assert_eq!(response.error_code, 0);
    let partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
    partitions.map(|it| (it.partition_index, it.removing_replicas.clone())).collect()
}

/// Returns the ISR of the only partition of `orders`.
async fn isr(cluster: &Cluster, id: i32) -> Vec<i32> {
    let response =
        send_to(cluster, id, MetadataRequest { topics: None, ..Default::default() }).await;
    response.topics[0].partitions[0].isr_nodes.clone()
}

/// Checks that a reassignment that waits for a second in-sync replica completes once `change`
/// lowers the minimum ISR to 1.
fn assert_reassignment_completes_after(change: impl AsyncFnOnce(&Cluster, i32)) {
    run_with(61, &[("broker.session.timeout.ms", "2000")], async |cluster| {
        let leader = cluster.wait_until_ready().await;
        let others: Vec<i32> = NODES.into_iter().filter(|id| *id != leader).collect();
        let (removed, down) = (others[0], others[1]);
        let assignment = CreatableReplicaAssignment {
            broker_ids: vec![leader, removed, down],
            ..Default::default()
        };
        let config = CreatableTopicConfig {
            name: Str::from_static("min.insync.replicas"),
            value: Some(Str::from_static("2")),
            ..Default::default()
        };
        let topic = CreatableTopic {
            name: Str::from_static("orders"),
            num_partitions: -1,
            replication_factor: -1,
            assignments: vec![assignment],
            configs: vec![config],
            ..Default::default()
        };
        let request = CreateTopicsRequest { topics: vec![topic], ..Default::default() };
        assert_eq!(send_to(cluster, leader, request).await.topics[0].error_code, 0);

        cluster.kill(down);
        for _ in 0..200 {
            if isr(cluster, leader).await.len() == 2 {
                break;
            }
            cluster.simulation.sleep(Duration::from_millis(50)).await;
        }
        assert_eq!(isr(cluster, leader).await.len(), 2, "{down} is fenced");
        let partition =
            ReassignablePartition { replicas: Some(vec![leader, down]), ..Default::default() };
        let name = Str::from_static("orders");
        let topic = ReassignableTopic { name, partitions: vec![partition], ..Default::default() };
        let request =
            AlterPartitionReassignmentsRequest { topics: vec![topic], ..Default::default() };
        let response = send_to(cluster, removed, request).await;
        assert_eq!(response.responses[0].partitions[0].error_code, 0);
        assert_eq!(reassignments(cluster, removed).await, [(0, vec![removed])]);
        change(cluster, removed).await;
        // The removed replica leaves once its heartbeat shows that it knows the leader.
        for _ in 0..20 {
            if reassignments(cluster, removed).await.is_empty() {
                break;
            }
            cluster.simulation.sleep(Duration::from_millis(50)).await;
        }
        assert_eq!(reassignments(cluster, removed).await, []);
        assert_eq!(isr(cluster, leader).await, [leader]);
    });
}

#[test]
fn reassignment_completes_when_min_isr_is_lowered() {
    assert_reassignment_completes_after(async |cluster, via| {
        let set = |validate_only| {
            let config = AlterableConfig {
                name: Str::from_static("min.insync.replicas"),
                value: Some(Str::from_static("1")),
                ..Default::default()
            };
            let resource = AlterConfigsResource {
                resource_type: TOPIC,
                resource_name: Str::from_static("orders"),
                configs: vec![config],
                ..Default::default()
            };
            let resources = vec![resource];
            IncrementalAlterConfigsRequest { resources, validate_only, ..Default::default() }
        };
        assert_eq!(send_to(cluster, via, set(true)).await.responses[0].error_code, 0);
        assert_eq!(reassignments(cluster, via).await.len(), 1);
        assert_eq!(send_to(cluster, via, set(false)).await.responses[0].error_code, 0);
    });
}

#[test]
fn reassignment_completes_when_alter_configs_resets_min_isr() {
    assert_reassignment_completes_after(async |cluster, via| {
        let resource = alter_configs::request::AlterConfigsResource {
            resource_type: TOPIC,
            resource_name: Str::from_static("orders"),
            ..Default::default()
        };
        let request = AlterConfigsRequest { resources: vec![resource], ..Default::default() };
        assert_eq!(send_to(cluster, via, request).await.responses[0].error_code, 0);
    });
}

/// Returns the IDs of the registered brokers.
async fn registered_brokers(cluster: &Cluster, id: i32) -> Vec<i32> {
    let request = DescribeClusterRequest { include_fenced_brokers: true, ..Default::default() };
    send_to(cluster, id, request).await.brokers.iter().map(|it| it.broker_id).collect()
}

#[test]
fn stopped_broker_can_be_unregistered_but_a_running_one_cannot() {
    run(62, async |cluster| {
        let leader = cluster.wait_until_ready().await;
        let others: Vec<i32> = NODES.into_iter().filter(|id| *id != leader).collect();
        let (running, stopped) = (others[0], others[1]);
        cluster.kill(stopped);
        let unregister = |broker_id| UnregisterBrokerRequest { broker_id, ..Default::default() };
        let rejected = send_to(cluster, leader, unregister(running)).await;
        assert_eq!(
            rejected.error_code,
            ErrorCode::InvalidRequest.number(),
            "the broker is running"
        );
        // A broker counts as running until its session expires.
        cluster.simulation.sleep(Duration::from_secs(5)).await;
        assert_eq!(send_to(cluster, leader, unregister(stopped)).await.error_code, 0);
        let mut expected = vec![leader, running];
        expected.sort_unstable();
        assert_eq!(registered_brokers(cluster, leader).await, expected);
        let request = UnregisterBrokerRequest { broker_id: stopped, ..Default::default() };
        assert_eq!(send_to(cluster, running, request).await.error_code, 102);
    });
}

#[test]
fn min_isr_is_capped_at_the_replica_count() {
    run_with(62, &[("min.insync.replicas", "2")], async |cluster| {
        let leader = cluster.wait_until_ready().await;
        topics::create_on(cluster, leader, "alone", &[leader]).await;
        topics::produce(cluster, "alone", 1).await;
    });
}

#[test]
fn leaderless_partitions_do_not_count_as_lagging() {
    run(63, async |cluster| {
        let via = cluster.wait_until_ready().await;
        let [down, last] = [4, 5];
        cluster.start(down);
        cluster.start(last);
        cluster.wait_until_ready().await;
        topics::create_on(cluster, via, "orders", &[down, last]).await;
        topics::wait_for_isr(cluster, via, "orders", 2).await;
        cluster.kill(down);
        wait_for_broker(cluster, (via, down), "the broker is lagging", |it| it.lagging == 1).await;
        cluster.kill(last);
        wait_for_broker(cluster, (via, last), "the last replica is fenced", |it| it.is_fenced)
            .await;
        cluster.start(down);
        let restarted =
            wait_for_broker(cluster, (via, down), "the broker is unfenced", |it| !it.is_fenced)
                .await;
        assert_eq!((restarted.replicas, restarted.in_sync, restarted.lagging), (1, 0, 0));
    });
}

/// This happens during a rolling restart that adds a listener.
#[test]
fn metadata_omits_brokers_without_the_client_listener() {
    run(65, async |cluster| {
        let via = cluster.wait_until_ready().await;
        let other = 4;
        cluster.set("listeners", "INNER://{address}:9092");
        cluster.set("listener.security.protocol.map", "INNER:PLAINTEXT");
        cluster.start(other);
        cluster.wait_until_ready().await;
        topics::create_on(cluster, via, "there", &[other]).await;
        let request = MetadataRequest { topics: None, ..Default::default() };
        let metadata = send_to(cluster, via, request).await;
        let brokers: Vec<i32> = metadata.brokers.iter().map(|broker| broker.node_id).collect();
        assert_eq!(brokers, NODES);
        let partition = &metadata.topics[0].partitions[0];
        assert_eq!(partition.error_code, ErrorCode::ListenerNotFound.number());
        assert_eq!((partition.leader_id, &partition.offline_replicas), (-1, &vec![other]));
    });
}

/// With KRaft, clients never see `NOT_CONTROLLER`, and some pass it to the application.
#[test]
fn request_to_an_isolated_controller_is_served_by_its_successor() {
    // An observer that can still reach the isolated controller.
    const FORWARDER: i32 = 4;
    for seed in 66..70 {
        run(seed, async |cluster| {
            cluster.start(FORWARDER);
            let leader = cluster.wait_until_ready().await;
            for other in NODES.into_iter().filter(|id| *id != leader) {
                cluster.simulation.block_link(cluster.host(leader), cluster.host(other));
                cluster.simulation.block_link(cluster.host(other), cluster.host(leader));
            }
            // The controller's lease has expired, but it still considers itself the leader.
            cluster.simulation.sleep(Duration::from_millis(600)).await;
            let create = async |via: i32| {
                let topic = CreatableTopic {
                    name: Str::from(format!("through-{via}")),
                    num_partitions: 1,
                    replication_factor: 1,
                    ..Default::default()
                };
                let request = CreateTopicsRequest { topics: vec![topic], ..Default::default() };
                let connection = cluster.connect(via).await.expect("the broker is listening");
                let response = connection.send(&request, Duration::from_secs(15)).await;
                ErrorCode::from_number(response.expect("the broker responds").topics[0].error_code)
            };
            let heal = async {
                cluster.simulation.sleep(Duration::from_secs(1)).await;
                cluster.simulation.heal_all();
            };
            let (direct, forwarded, ()) = tokio::join!(create(leader), create(FORWARDER), heal);
            assert_eq!([direct, forwarded], [Some(ErrorCode::None); 2], "seed {seed}");
        });
    }
}

/// A client that times out would retry and get an unknown topic error.
#[test]
fn delete_topics_responds_before_large_files_are_deleted() {
    run(77, async |cluster| {
        let controller = cluster.wait_until_ready().await;
        topics::create_on(cluster, controller, "large", &NODES).await;
        topics::produce(cluster, "large", 1).await;
        let slow = Duration::from_secs(20)..Duration::from_secs(21);
        let slow = PoolLatency { files: slow, ..PoolLatency::default() };
        for id in NODES {
            cluster.simulation.set_pool_latency(cluster.host(id), slow.clone());
        }
        let topic = DeleteTopicState { name: Some(Str::from("large")), ..Default::default() };
        let topics = vec![topic];
        let request = DeleteTopicsRequest { topics, timeout_ms: 30_000, ..Default::default() };
        let connection = cluster.connect(controller).await.expect("the broker is listening");
        let response =
            connection.send(&request, Duration::from_secs(2)).await.expect("the broker responds");
        assert_eq!(response.responses[0].error_code, 0);
    });
}

#[test]
fn clients_never_see_not_controller_while_the_controller_stops() {
    for seed in 70..76 {
        run(seed, async |cluster| {
            let leader = cluster.wait_until_ready().await;
            let create = async |via: i32| {
                let mut count = 0;
                while cluster.simulation.is_running(cluster.host(leader)) {
                    count += 1;
                    let name = format!("topic-{via}-{count}");
                    let code = cluster.create_via(via, &name).await;
                    assert_ne!(code, Some(ErrorCode::NotController), "seed {seed}: {name}");
                    cluster.simulation.sleep(Duration::from_millis(1)).await;
                }
            };
            cluster.stop(leader);
            tokio::join!(create(1), create(2), create(3));
        });
    }
}

/// After a power loss, opening the logs can take minutes, and the other brokers are serving by
/// then.
#[test]
fn active_controller_serves_other_brokers_while_opening_its_logs() {
    let single_voter = [("controller.quorum.voters", "1@{address-1}:9092")];
    run_with(64, &single_voter, async |cluster| {
        cluster.wait_until_ready().await;
        topics::create_on(cluster, 2, "orders", &[1]).await;
        topics::produce(cluster, "orders", 1).await;
        cluster.kill(1);
        let slow = Duration::from_secs(30)..Duration::from_secs(31);
        let slow = PoolLatency { files: slow, ..PoolLatency::default() };
        cluster.simulation.set_pool_latency(cluster.host(1), slow);
        cluster.start(1);
        cluster.simulation.sleep(Duration::from_secs(5)).await;
        assert!(!cluster.is_serving(1), "the broker has not opened its logs yet");
        assert_eq!(cluster.create_via(2, "late").await, Some(ErrorCode::None));
        // Clients look up the controller among the brokers in the response.
        let metadata =
            send_to(cluster, 2, MetadataRequest { topics: None, ..Default::default() }).await;
        let brokers: Vec<i32> = metadata.brokers.iter().map(|broker| broker.node_id).collect();
        assert!(!brokers.contains(&1), "the broker is still fenced");
        assert!(
            brokers.contains(&metadata.controller_id),
            "controller {} is not in {brokers:?}",
            metadata.controller_id
        );
    });
}
