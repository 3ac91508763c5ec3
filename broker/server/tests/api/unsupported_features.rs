//! Tests of optional and unsupported features, which get the response of Kafka 4.4 with that
//! feature disabled.

use wire::fetch::request::{FetchPartition, FetchTopic};
use wire::offset_fetch::request::OffsetFetchRequestGroup;
use wire::record::{BatchBuilder, Codec, NewRecord};
use wire::{
    ApiKey, ApiVersionsRequest, DescribeLogDirsRequest, FetchRequest, FindCoordinatorRequest,
    OffsetFetchRequest,
};

use crate::harness::{public_keys, text, versions, with_broker};
use crate::offsets::commit;

fn api_versions_request() -> ApiVersionsRequest {
    ApiVersionsRequest {
        client_software_name: text("tester"),
        client_software_version: text("1.0"),
        ..Default::default()
    }
}

#[test]
fn only_implemented_features_are_supported_and_finalized() {
    with_broker(async |peer| {
        for version in 3..=5 {
            let response = peer.call(api_versions_request(), version).await;
            let mut supported: Vec<_> =
                response.supported_features.iter().map(|it| &*it.name).collect();
            supported.sort_unstable();
            let finalized = response.finalized_features.iter().map(|it| &*it.name);
            let names = [
                "group.version",
                "klamm.metadata.version",
                "klamm.schema.version",
                "share.version",
                "streams.version",
                "transaction.version",
            ];
            assert_eq!(supported, names);
            assert!(finalized.eq(names));
            assert!(!response.zk_migration_ready);
        }
    });
}

#[test]
fn unserved_apis_are_not_advertised() {
    with_broker(async |peer| {
        let response = peer.call(api_versions_request(), 5).await;
        let advertised: Vec<i16> = response.api_keys.iter().map(|it| it.api_key).collect();
        for unsupported in
            [ApiKey::StreamsGroupTopologyDescriptionUpdate, ApiKey::WriteShareGroupState]
        {
            assert!(public_keys().any(|key| key == unsupported));
            assert!(!advertised.contains(&unsupported.number()), "{unsupported}");
        }
    });
}

#[test]
fn delegation_token_apis_are_advertised_and_refused() {
    with_broker(async |peer| {
        let advertised = peer.call(api_versions_request(), 5).await.api_keys;
        assert!((38..=41).all(|key| advertised.iter().any(|it| it.api_key == key)));
        for version in 1..=2 {
            let codes = [
                peer.call(wire::CreateDelegationTokenRequest::default(), version).await.error_code,
                peer.call(wire::RenewDelegationTokenRequest::default(), version).await.error_code,
                peer.call(wire::ExpireDelegationTokenRequest::default(), version).await.error_code,
                peer.call(wire::DescribeDelegationTokenRequest::default(), version)
                    .await
                    .error_code,
            ];
            assert_eq!(codes, [wire::ErrorCode::DelegationTokenRequestNotAllowed.number(); 4]);
        }
    });
}

#[test]
fn transactional_batch_without_an_id_is_rejected_and_blocks_no_reader() {
    with_broker(async |peer| {
        peer.create("orders", 1).await;
        let mut batch = BatchBuilder::new(Codec::None).producer(1000, 0, 0);
        batch.transactional = true;
        batch.push(&NewRecord::new("key", "value", 1));
        assert_eq!(peer.append("orders", 0, &batch).await.error_code, 53);
        assert_eq!(peer.produce("orders", 0, &[1]).await, 0);
        let partition = FetchPartition { partition_max_bytes: 1 << 20, ..Default::default() };
        let topic =
            FetchTopic { topic: text("orders"), partitions: vec![partition], ..Default::default() };
        // Use `read_committed`.
        let request =
            FetchRequest { isolation_level: 1, topics: vec![topic], ..Default::default() };
        let read = peer.call(request, 12).await.responses.remove(0).partitions.remove(0);
        assert!(read.records.is_some_and(|records| !records.is_empty()));
        assert_eq!((read.error_code, read.last_stable_offset), (0, 1));
    });
}

#[test]
fn share_and_unknown_coordinator_key_types_are_rejected() {
    with_broker(async |peer| {
        for version in versions::<FindCoordinatorRequest>().skip(1) {
            for key_type in [2, 9] {
                let coordinator = peer.coordinator("g:t:0", key_type, version).await;
                assert_eq!((coordinator.error_code, coordinator.node_id), (42, -1), "v{version}");
            }
        }
    });
}

#[test]
fn offsets_are_stable_and_classic_groups_ignore_the_member_epoch() {
    with_broker(async |peer| {
        peer.create("orders", 1).await;
        commit(peer, "g", "orders", 3).await;
        for version in 7..=10 {
            let mut request = OffsetFetchRequest { require_stable: true, ..Default::default() };
            if version < 8 {
                (request.group_id, request.topics) = (text("g"), None);
            } else {
                let (group_id, topics) = (text("g"), None);
                request.groups =
                    vec![OffsetFetchRequestGroup { group_id, topics, ..Default::default() }];
            }
            if version >= 9 {
                request.groups[0].member_id = Some(text("m"));
                request.groups[0].member_epoch = 8;
            }
            let response = peer.call(request, version).await;
            let offset = if version < 8 {
                response.topics[0].partitions[0].committed_offset
            } else {
                response.groups[0].topics[0].partitions[0].committed_offset
            };
            assert_eq!(offset, 3, "v{version}");
        }
    });
}

#[test]
fn no_log_dir_is_cordoned() {
    with_broker(async |peer| {
        let request = DescribeLogDirsRequest { topics: None, ..Default::default() };
        assert!(!peer.call(request, 5).await.results[0].is_cordoned);
    });
}
