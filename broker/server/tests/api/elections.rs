//! Tests of ElectLeaders.

use wire::ElectLeadersRequest;
use wire::elect_leaders::request::TopicPartitions;
use wire::elect_leaders::response::ElectLeadersResponse;

use crate::harness::{TestClient, text, versions, with_broker};

const PREFERRED: i8 = 0;
const UNCLEAN: i8 = 1;

fn partitions(topic: &str, partitions: &[i32]) -> TopicPartitions {
    TopicPartitions { topic: text(topic), partitions: partitions.to_vec(), ..Default::default() }
}

async fn elect(
    peer: &mut TestClient,
    election_type: i8,
    topic_partitions: Option<Vec<TopicPartitions>>,
    version: i16,
) -> ElectLeadersResponse {
    let request = ElectLeadersRequest { election_type, topic_partitions, ..Default::default() };
    peer.call(request, version).await
}

/// Returns the topic, partition and error code of each result.
fn codes(response: &ElectLeadersResponse) -> Vec<(&str, i32, i16)> {
    let results = response.replica_election_results.iter().flat_map(|topic| {
        let partitions = topic.partition_result.iter();
        partitions.map(|partition| {
            assert_eq!(partition.error_message.is_some(), partition.error_code != 0);
            (&*topic.topic, partition.partition_id, partition.error_code)
        })
    });
    results.collect()
}

#[test]
fn every_version_returns_election_not_needed_for_a_healthy_partition() {
    with_broker(async |peer| {
        peer.create("orders", 2).await;
        for version in versions::<ElectLeadersRequest>() {
            let requested =
                || Some(vec![partitions("orders", &[0, 1, 2]), partitions("missing", &[0])]);
            let expected =
                [("missing", 0, 3), ("orders", 0, 84), ("orders", 1, 84), ("orders", 2, 3)];
            let response = elect(peer, PREFERRED, requested(), version).await;
            assert_eq!((response.error_code, codes(&response)), (0, expected.into()), "v{version}");
            if version >= 1 {
                let response = elect(peer, UNCLEAN, requested(), version).await;
                assert_eq!((response.error_code, codes(&response)), (0, expected.into()));
            }
        }
    });
}

#[test]
fn null_list_means_all_and_omits_partitions_that_need_no_election() {
    with_broker(async |peer| {
        peer.create("orders", 2).await;
        for version in versions::<ElectLeadersRequest>() {
            let response = elect(peer, PREFERRED, None, version).await;
            assert_eq!((response.error_code, codes(&response)), (0, Vec::new()), "v{version}");
        }
    });
}

#[test]
fn an_election_of_an_unknown_type_is_an_invalid_request() {
    with_broker(async |peer| {
        peer.create("orders", 1).await;
        for version in [1, 2] {
            let response = elect(peer, 2, Some(vec![partitions("orders", &[0])]), version).await;
            assert_eq!((response.error_code, codes(&response)), (42, vec![("orders", 0, 42)]));
        }
    });
}
