//! Tests of AlterPartitionReassignments and ListPartitionReassignments.

use wire::alter_partition_reassignments::request::{ReassignablePartition, ReassignableTopic};
use wire::list_partition_reassignments::request::ListPartitionReassignmentsTopics;
use wire::{AlterPartitionReassignmentsRequest, ListPartitionReassignmentsRequest};

use crate::harness::{text, versions, with_broker};

fn topic(name: &str, partitions: &[(i32, Option<&[i32]>)]) -> ReassignableTopic {
    let partitions = partitions.iter().map(|(partition_index, replicas)| ReassignablePartition {
        partition_index: *partition_index,
        replicas: replicas.map(<[i32]>::to_vec),
        ..Default::default()
    });
    ReassignableTopic { name: text(name), partitions: partitions.collect(), ..Default::default() }
}

#[test]
fn every_version_of_alter_reassignments_returns_a_result_per_partition() {
    with_broker(async |peer| {
        peer.create("orders", 4).await;
        for version in versions::<AlterPartitionReassignmentsRequest>() {
            let request = AlterPartitionReassignmentsRequest {
                topics: vec![
                    topic("missing", &[(0, Some(&[0]))]),
                    topic(
                        "orders",
                        &[
                            (0, Some(&[0])),
                            (1, Some(&[5])),
                            (2, None),
                            (2, Some(&[0])),
                            (3, Some(&[])),
                            (4, Some(&[0])),
                        ],
                    ),
                ],
                ..Default::default()
            };
            let response = peer.call(request, version).await;
            assert_eq!((response.error_code, response.error_message), (0, None), "v{version}");
            assert!(response.allow_replication_factor_change);
            let codes = response.responses.iter().map(|topic| {
                let partitions = topic.partitions.iter().map(|it| {
                    assert_eq!(it.error_message.is_some(), it.error_code != 0);
                    (it.partition_index, it.error_code)
                });
                (&*topic.name, partitions.collect::<Vec<_>>())
            });
            let expected = [
                ("missing", vec![(0, 3)]),
                ("orders", vec![(0, 0), (1, 39), (2, 85), (2, 42), (3, 39), (4, 3)]),
            ];
            assert_eq!(codes.collect::<Vec<_>>(), expected, "v{version}");
        }
    });
}

#[test]
fn allow_replication_factor_change_is_echoed() {
    with_broker(async |peer| {
        let request = AlterPartitionReassignmentsRequest {
            allow_replication_factor_change: false,
            ..Default::default()
        };
        let response = peer.call(request, 1).await;
        assert!(!response.allow_replication_factor_change && response.responses.is_empty());
    });
}

#[test]
fn list_is_empty_without_reassignments() {
    with_broker(async |peer| {
        peer.create("orders", 1).await;
        let selector = |name| ListPartitionReassignmentsTopics {
            name: text(name),
            partition_indexes: vec![0, 1],
            ..Default::default()
        };
        for version in versions::<ListPartitionReassignmentsRequest>() {
            for topics in [None, Some(vec![selector("orders"), selector("missing")])] {
                let request = ListPartitionReassignmentsRequest { topics, ..Default::default() };
                let response = peer.call(request, version).await;
                assert_eq!((response.error_code, response.error_message), (0, None));
                assert!(response.topics.is_empty());
            }
        }
    });
}
