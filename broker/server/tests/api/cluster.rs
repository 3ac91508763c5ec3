//! Tests of ApiVersions, Metadata and DescribeCluster.

use wire::metadata::request::MetadataRequestTopic;
use wire::metadata::response::MetadataResponseTopic;
use wire::{
    ApiKey, ApiVersionsRequest, ApiVersionsResponse, DescribeClusterRequest, MetadataRequest,
    MetadataResponse, Uuid, frame,
};

use crate::harness::{TestClient, text, versions, with_broker, with_settings};
use crate::metrics::{HTTP_LISTENER, scrape};

fn api_versions_request() -> ApiVersionsRequest {
    ApiVersionsRequest {
        client_software_name: text("tester"),
        client_software_version: text("1.0"),
        ..Default::default()
    }
}

#[test]
fn unsupported_api_versions_request_gets_a_v0_response_with_the_range() {
    with_settings(&[HTTP_LISTENER], async |peer| {
        let http = peer.http_port.expect("HTTP is served");
        let bytes = frame::request(&api_versions_request(), 5, 99, None).unwrap();
        let mut bytes = bytes.into_bytes().to_vec();
        bytes[7] = 127;
        let response = peer.exchange(&bytes).await;
        let (correlation, response) =
            frame::decode_response::<ApiVersionsResponse>(response, 0).unwrap();
        assert_eq!((correlation, response.error_code), (99, 35));
        let [only] = &response.api_keys[..] else { panic!("one entry: {response:?}") };
        assert_eq!((only.api_key, only.min_version, only.max_version), (18, 0, 5));
        // The connection stays open, and no error is counted.
        assert_eq!(peer.call(api_versions_request(), 5).await.error_code, 0);
        assert!(!scrape(http).await.contains("klamm_request_errors_total{api=\"ApiVersions\""));
    });
}

#[test]
fn every_version_of_api_versions_lists_the_same_apis() {
    with_broker(async |peer| {
        for version in versions::<ApiVersionsRequest>() {
            let request =
                if version < 3 { ApiVersionsRequest::default() } else { api_versions_request() };
            let response = peer.call(request, version).await;
            assert_eq!(response.error_code, 0, "v{version}");
            assert_eq!(response.api_keys.len(), 70, "v{version}");
            assert!(response.api_keys.iter().all(|api| api.api_key < 10_000), "v{version}");
            for api in &response.api_keys {
                let key = ApiKey::from_number(api.api_key).unwrap();
                let min_version = if key == ApiKey::Produce { 0 } else { *key.versions().start() };
                assert_eq!(
                    (api.min_version, api.max_version),
                    (min_version, *key.versions().end()),
                    "{key}"
                );
            }
        }
    });
}

#[test]
fn wrong_cluster_or_node_id_returns_rebootstrap_required() {
    with_broker(async |peer| {
        let request_for = |cluster_id: Option<&str>, node_id| ApiVersionsRequest {
            cluster_id: cluster_id.map(text),
            node_id,
            ..api_versions_request()
        };
        let own_id = peer.cluster_id.clone();
        for (request, expected) in [
            (request_for(None, -1), 0),
            (request_for(Some(&own_id), 0), 0),
            (request_for(Some("another"), 0), 129),
            (request_for(Some(&own_id), 4), 129),
            (request_for(None, 4), 129),
        ] {
            assert_eq!(peer.call(request.clone(), 5).await.error_code, expected, "{request:?}");
        }
    });
}

#[test]
fn invalid_client_software_name_is_an_invalid_request() {
    with_broker(async |peer| {
        for version in 3..=5 {
            let request =
                ApiVersionsRequest { client_software_name: text("a b"), ..api_versions_request() };
            assert_eq!(peer.call(request, version).await.error_code, 42, "v{version}");
            assert_eq!(peer.call(ApiVersionsRequest::default(), version).await.error_code, 42);
        }
    });
}

async fn metadata(
    peer: &mut TestClient,
    topics: Option<Vec<MetadataRequestTopic>>,
    version: i16,
) -> MetadataResponse {
    // Versions before 4 always allow auto-creation.
    let allow_auto_topic_creation = version < 4;
    peer.call(MetadataRequest { topics, allow_auto_topic_creation, ..Default::default() }, version)
        .await
}

fn by_name(name: &str) -> MetadataRequestTopic {
    MetadataRequestTopic { name: Some(text(name)), ..Default::default() }
}

fn by_id(topic_id: Uuid) -> MetadataRequestTopic {
    MetadataRequestTopic { name: None, topic_id, ..Default::default() }
}

fn names(topics: &[MetadataResponseTopic]) -> Vec<&str> {
    topics.iter().map(|topic| topic.name.as_deref().unwrap_or("(none)")).collect()
}

#[test]
fn every_version_of_metadata_returns_brokers_and_leaders() {
    with_broker(async |peer| {
        let id = peer.create("orders", 3).await;
        for version in versions::<MetadataRequest>() {
            let response = metadata(peer, Some(vec![by_name("orders")]), version).await;
            let [broker] = &response.brokers[..] else { panic!("one broker: {response:?}") };
            assert_eq!((broker.node_id, &*broker.host), (0, "127.0.0.1"));
            assert_eq!(broker.port, i32::from(peer.port));
            assert_eq!(response.controller_id, if version >= 1 { 0 } else { -1 });
            assert_eq!(response.cluster_id.is_some_and(|id| id == peer.cluster_id), version >= 2);
            let [topic] = &response.topics[..] else { panic!("one topic") };
            assert_eq!((topic.error_code, topic.name.as_deref()), (0, Some("orders")));
            assert_eq!(topic.topic_id, if version >= 10 { id } else { Uuid::ZERO });
            assert_eq!(topic.partitions.len(), 3);
            for (index, partition) in (0..).zip(&topic.partitions) {
                assert_eq!((partition.error_code, partition.partition_index), (0, index));
                assert_eq!(partition.leader_id, 0);
                assert_eq!(partition.leader_epoch, if version >= 7 { 0 } else { -1 });
                assert_eq!(
                    (&*partition.replica_nodes, &*partition.isr_nodes),
                    (&[0][..], &[0][..])
                );
                assert!(partition.offline_replicas.is_empty());
            }
        }
    });
}

#[test]
fn null_topic_list_means_all_and_empty_means_none_except_in_v0() {
    with_broker(async |peer| {
        peer.create("a", 1).await;
        peer.create("b", 1).await;
        let all = metadata(peer, Some(Vec::new()), 0).await;
        assert_eq!(names(&all.topics), ["a", "b"]);
        for version in 1..=13 {
            let all = metadata(peer, None, version).await;
            assert_eq!(names(&all.topics), ["a", "b"], "v{version}");
            let none = metadata(peer, Some(Vec::new()), version).await;
            assert!(none.topics.is_empty(), "v{version}");
        }
    });
}

#[test]
fn topic_ids_are_supported_from_v12_and_rejected_before() {
    with_broker(async |peer| {
        let id = peer.create("orders", 1).await;
        let unknown = Uuid([9; 16]);
        for version in [12, 13] {
            let response = metadata(peer, Some(vec![by_id(id), by_id(unknown)]), version).await;
            let mut topics = response.topics;
            topics.sort_by_key(|topic| topic.error_code);
            assert_eq!((topics[0].error_code, topics[0].name.as_deref()), (0, Some("orders")));
            assert_eq!((topics[1].error_code, &topics[1].name), (100, &None));
            assert_eq!(topics[1].topic_id, unknown);
        }
        for version in [10, 11] {
            let topic = MetadataRequestTopic { name: Some(text("orders")), ..by_id(id) };
            let response = metadata(peer, Some(vec![topic]), version).await;
            assert_eq!(response.topics[0].error_code, 42, "v{version}");
        }
    });
}

#[test]
fn a_topic_is_created_when_client_and_broker_both_allow_it() {
    async fn request_topic(
        peer: &mut TestClient,
        name: &str,
        allow: bool,
        version: i16,
    ) -> (i16, usize) {
        let topics = Some(vec![by_name(name)]);
        let request =
            MetadataRequest { topics, allow_auto_topic_creation: allow, ..Default::default() };
        let topic = peer.call(request, version).await.topics.remove(0);
        (topic.error_code, topic.partitions.len())
    }
    with_settings(&[("num.partitions", "2")], async |peer| {
        for version in versions::<MetadataRequest>() {
            let name = format!("made-by-v{version}");
            if version >= 4 {
                assert_eq!(request_topic(peer, &name, false, version).await, (3, 0), "v{version}");
            }
            assert_eq!(request_topic(peer, &name, true, version).await, (0, 2), "v{version}");
            assert_eq!(
                request_topic(peer, "not/a/name", true, version).await,
                (17, 0),
                "v{version}"
            );
        }
    });
    with_settings(&[("auto.create.topics.enable", "false")], async |peer| {
        assert_eq!(request_topic(peer, "orders", true, 13).await, (3, 0));
    });
}

#[test]
fn internal_topics_are_marked() {
    with_broker(async |peer| {
        let topics = Some(vec![by_name("__consumer_offsets")]);
        let request = MetadataRequest { topics, ..Default::default() };
        let topic = peer.call(request, 13).await.topics.remove(0);
        assert_eq!((topic.error_code, topic.is_internal, topic.partitions.len()), (0, true, 3));
    });
}

#[test]
fn authorized_operations_are_returned_only_on_request() {
    with_broker(async |peer| {
        peer.create("orders", 1).await;
        for version in 8..=13 {
            let request_with = |include| MetadataRequest {
                topics: Some(vec![by_name("orders")]),
                include_topic_authorized_operations: include,
                include_cluster_authorized_operations: include && version <= 10,
                ..Default::default()
            };
            let response = peer.call(request_with(false), version).await;
            assert_eq!(response.topics[0].topic_authorized_operations, i32::MIN);
            assert_eq!(response.cluster_authorized_operations, i32::MIN);
            let response = peer.call(request_with(true), version).await;
            assert_eq!(response.topics[0].topic_authorized_operations, 3576);
            let expected = if version <= 10 { 8096 } else { i32::MIN };
            assert_eq!(response.cluster_authorized_operations, expected);
        }
    });
}

#[test]
fn every_version_of_describe_cluster_returns_the_brokers() {
    with_broker(async |peer| {
        for version in versions::<DescribeClusterRequest>() {
            let response = peer.call(DescribeClusterRequest::default(), version).await;
            assert_eq!((response.error_code, response.controller_id), (0, 0));
            assert_eq!(response.cluster_id, peer.cluster_id);
            assert_eq!(response.cluster_authorized_operations, i32::MIN);
            let [broker] = &response.brokers[..] else { panic!("one broker: {response:?}") };
            assert_eq!((broker.broker_id, broker.port), (0, i32::from(peer.port)));
            assert!(!broker.is_fenced);
            let include_cluster_authorized_operations = true;
            let request = DescribeClusterRequest {
                include_cluster_authorized_operations,
                ..Default::default()
            };
            assert_eq!(peer.call(request, version).await.cluster_authorized_operations, 8096);
        }
        for (endpoint_type, expected) in [(2, 114), (9, 115)] {
            let request = DescribeClusterRequest { endpoint_type, ..Default::default() };
            let response = peer.call(request, 2).await;
            assert_eq!(response.error_code, expected);
            assert!(response.error_message.is_some());
        }
    });
}

#[test]
fn trailing_bytes_after_a_request_are_ignored() {
    with_broker(async |peer| {
        peer.create("orders", 1).await;
        // librdkafka 2.16 sends this request for all topics, with three trailing bytes.
        let bytes = b"\0\0\0\x19\0\x03\0\x0d\0\0\0\x03\0\x07rdkafka\0\0\0\0\0\x01\0\0";
        let response = peer.exchange(bytes).await;
        let (correlation, response) = frame::decode_response::<MetadataResponse>(response, 13)
            .expect("the response is valid");
        assert_eq!(correlation, 3);
        assert_eq!(response.topics[0].name, Some(text("orders")));
    });
}
