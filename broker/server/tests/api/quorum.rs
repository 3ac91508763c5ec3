//! Tests of DescribeQuorum and UnregisterBroker.

use wire::describe_quorum::request::{PartitionData, TopicData};
use wire::{DescribeQuorumRequest, UnregisterBrokerRequest};

use crate::harness::{text, versions, with_broker};

fn topic(name: &str, indexes: &[i32]) -> TopicData {
    let partitions = indexes
        .iter()
        .map(|partition_index| PartitionData {
            partition_index: *partition_index,
            ..Default::default()
        })
        .collect();
    TopicData { topic_name: text(name), partitions, ..Default::default() }
}

#[test]
fn every_version_of_describe_quorum_shows_a_single_node_as_leader() {
    with_broker(async |peer| {
        for version in versions::<DescribeQuorumRequest>() {
            let request = || DescribeQuorumRequest {
                topics: vec![topic("__cluster_metadata", &[0])],
                ..Default::default()
            };
            let before = peer.call(request(), version).await.topics.remove(0).partitions.remove(0);
            peer.create(&format!("orders-{version}"), 1).await;
            let response = peer.call(request(), version).await;
            assert_eq!(response.error_code, 0, "v{version}");
            let [topic] = &response.topics[..] else { panic!("one topic: {response:?}") };
            let [partition] = &topic.partitions[..] else { panic!("one partition: {response:?}") };
            assert_eq!((&*topic.topic_name, partition.partition_index), ("__cluster_metadata", 0));
            assert_eq!((partition.error_code, partition.leader_id), (0, 0));
            assert!(partition.leader_epoch > 0 && partition.observers.is_empty());
            assert!(partition.high_watermark > before.high_watermark, "a topic was created");
            let [voter] = &partition.current_voters[..] else { panic!("one voter: {response:?}") };
            assert_eq!((voter.replica_id, voter.log_end_offset), (0, partition.high_watermark));
            assert_eq!(voter.replica_directory_id.is_zero(), version < 2);
            let nodes = response.nodes.iter().map(|node| (node.node_id, node.listeners[0].port));
            let expected = if version < 2 { Vec::new() } else { vec![(0, peer.port)] };
            assert_eq!(nodes.collect::<Vec<_>>(), expected);
        }
    });
}

#[test]
fn only_the_metadata_partition_can_be_described() {
    with_broker(async |peer| {
        peer.create("orders", 1).await;
        for version in versions::<DescribeQuorumRequest>() {
            let topics = vec![topic("orders", &[0]), topic("__cluster_metadata", &[1, 0])];
            let request = DescribeQuorumRequest { topics, ..Default::default() };
            let response = peer.call(request, version).await;
            assert_eq!(response.error_code, 0, "v{version}");
            let partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
            let codes: Vec<i16> = partitions.map(|it| it.error_code).collect();
            assert_eq!(codes, [3, 3, 0], "v{version}");
        }
    });
}

#[test]
fn every_version_of_unregister_broker_rejects_an_unknown_broker() {
    with_broker(async |peer| {
        for version in versions::<UnregisterBrokerRequest>() {
            for broker_id in [5, -1] {
                let request = UnregisterBrokerRequest { broker_id, ..Default::default() };
                let response = peer.call(request, version).await;
                assert_eq!(response.error_code, 102, "v{version}");
                let expected = format!("broker {broker_id} is not registered");
                assert_eq!(response.error_message.as_deref(), Some(&*expected));
            }
        }
    });
}
