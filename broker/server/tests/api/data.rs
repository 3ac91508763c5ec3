//! Tests of ListOffsets, OffsetForLeaderEpoch and DeleteRecords.

use wire::delete_records::request::{DeleteRecordsPartition, DeleteRecordsTopic};
use wire::list_offsets::request::{ListOffsetsPartition, ListOffsetsTopic};
use wire::offset_for_leader_epoch::request::{OffsetForLeaderPartition, OffsetForLeaderTopic};
use wire::{
    CreateTopicsRequest, DeleteRecordsRequest, ListOffsetsRequest, ListTimestampsRequest,
    MetadataRequest, OffsetForLeaderEpochRequest,
};

use crate::harness::{TestClient, text, versions, with_broker, with_settings};

const ORDERS: (&str, i32) = ("orders", 0);

#[test]
fn every_version_of_list_offsets_finds_earliest_latest_and_timestamps() {
    with_broker(async |peer| {
        peer.create("orders", 1).await;
        for version in versions::<ListOffsetsRequest>().skip(1) {
            let epoch = if version >= 4 { 0 } else { -1 };
            assert_eq!(peer.offset(ORDERS, -1, version).await, (0, -1, 0, epoch), "v{version}");
            assert_eq!(peer.offset(ORDERS, -2, version).await, (0, -1, 0, epoch), "v{version}");
            assert_eq!(peer.offset(ORDERS, 0, version).await, (0, -1, -1, -1), "v{version}");
        }
        peer.produce("orders", 0, &[1000, 3000]).await;
        peer.produce("orders", 0, &[2000, 5000, 4000]).await;
        for (timestamp, expected) in [(-1, &[5][..]), (-2, &[0]), (1001, &[1]), (5001, &[])] {
            let partitions = vec![ListOffsetsPartition { timestamp, ..Default::default() }];
            let topics =
                vec![ListOffsetsTopic { name: text("orders"), partitions, ..Default::default() }];
            let response = peer
                .call(ListOffsetsRequest { replica_id: -1, topics, ..Default::default() }, 0)
                .await;
            assert_eq!(
                response.topics[0].partitions[0].old_style_offsets, expected,
                "v0 has a list"
            );
        }
        for version in versions::<ListOffsetsRequest>().skip(1) {
            let epoch = if version >= 4 { 0 } else { -1 };
            let mut lookup = async |timestamp| peer.offset(ORDERS, timestamp, version).await;
            assert_eq!(lookup(-1).await, (0, -1, 5, epoch), "v{version}");
            assert_eq!(lookup(-2).await, (0, -1, 0, epoch), "v{version}");
            for (timestamp, expected) in
                [(0, (1000, 0)), (1000, (1000, 0)), (1001, (3000, 1)), (3001, (5000, 3))]
            {
                assert_eq!(
                    lookup(timestamp).await,
                    (0, expected.0, expected.1, epoch),
                    "v{version}"
                );
            }
            // No record has such a late timestamp.
            assert_eq!(lookup(5001).await, (0, -1, -1, -1), "v{version}");
        }
    });
}

#[test]
fn special_timestamps_are_unsupported_before_their_version() {
    with_broker(async |peer| {
        peer.create("orders", 1).await;
        peer.produce("orders", 0, &[1000, 3000, 2000]).await;
        for version in versions::<ListOffsetsRequest>() {
            let unsupported = (35, -1, -1, -1);
            let epoch = if version >= 4 { 0 } else { -1 };
            for (timestamp, min_version, response) in [
                (-3, 7, (0, 3000, 1, epoch)),
                (-4, 8, (0, -1, 0, epoch)),
                // Nothing is tiered, and no upload is pending.
                (-5, 9, (0, -1, -1, -1)),
                (-6, 11, (0, -1, -1, -1)),
                (-7, 99, unsupported),
            ] {
                let expected = if version >= min_version { response } else { unsupported };
                assert_eq!(peer.offset(ORDERS, timestamp, version).await, expected, "v{version}");
            }
        }
    });
}

#[test]
fn a_timestamp_search_finds_records_within_any_batch() {
    with_broker(async |peer| {
        peer.create("orders", 1).await;
        for batch in 0..50 {
            let first = 10_000 + batch * 30;
            peer.produce("orders", 0, &[first, first + 10, first + 20]).await;
        }
        for offset in 0..150 {
            let time = 10_000 + offset * 10;
            assert_eq!(peer.offset(ORDERS, time, 11).await, (0, time, offset, 0));
            assert_eq!(peer.offset(ORDERS, time - 9, 11).await, (0, time, offset, 0));
        }
    });
}

async fn error_codes(peer: &mut TestClient, partitions: &[(i32, i32)]) -> Vec<i16> {
    let partitions =
        partitions.iter().map(|&(partition_index, current_leader_epoch)| ListOffsetsPartition {
            partition_index,
            current_leader_epoch,
            timestamp: -1,
            ..Default::default()
        });
    let partitions = partitions.collect();
    let topic = ListOffsetsTopic { name: text("orders"), partitions, ..Default::default() };
    let request = ListOffsetsRequest { replica_id: -1, topics: vec![topic], ..Default::default() };
    let response = peer.call_latest(request).await.topics.remove(0);
    response.partitions.iter().map(|partition| partition.error_code).collect()
}

#[test]
fn list_offsets_returns_partitions_in_request_order() {
    with_broker(async |peer| {
        peer.create("orders", 4).await;
        let partitions = [(3, -1), (9, -1), (0, 0), (1, 7), (2, -1)];
        // An unknown partition, and an epoch newer than the leader's.
        assert_eq!(error_codes(peer, &partitions).await, [0, 3, 0, 75, 0]);
        // A partition that is listed twice is invalid.
        assert_eq!(error_codes(peer, &[(1, -1), (2, -1), (1, -1)]).await, [42, 0, 42]);
    });
}

#[test]
fn every_version_of_offset_for_leader_epoch_returns_the_end_offset() {
    with_broker(async |peer| {
        peer.create("orders", 1).await;
        peer.produce("orders", 0, &[1000, 2000, 3000]).await;
        for version in versions::<OffsetForLeaderEpochRequest>() {
            let query = |partition, current_leader_epoch, leader_epoch| OffsetForLeaderPartition {
                partition,
                current_leader_epoch,
                leader_epoch,
                ..Default::default()
            };
            let partitions = vec![
                query(0, -1, 0),
                query(0, 0, 5),
                query(0, 3, 0),
                query(0, -1, -1),
                query(8, -1, 0),
            ];
            let topics = vec![OffsetForLeaderTopic {
                topic: text("orders"),
                partitions,
                ..Default::default()
            }];
            let request = OffsetForLeaderEpochRequest { topics, ..Default::default() };
            let response = peer.call(request, version).await.topics.remove(0).partitions;
            let response: Vec<(i16, i32, i64)> = response
                .iter()
                .map(|partition| {
                    (partition.error_code, partition.leader_epoch, partition.end_offset)
                })
                .collect();
            // An undefined result is (-1, -1), never a default that could be mistaken for an epoch.
            let found = (0, if version >= 1 { 0 } else { -1 }, 3);
            let too_new = if version >= 2 { (75, -1, -1) } else { found };
            let expected = [found, (0, -1, -1), too_new, (0, -1, -1), (3, -1, -1)];
            assert_eq!(response, expected, "v{version}");
        }
    });
}

async fn delete(peer: &mut TestClient, topic: &str, offset: i64, version: i16) -> (i16, i64) {
    let partition = DeleteRecordsPartition { partition_index: 0, offset, ..Default::default() };
    let name = text(topic);
    let topic = DeleteRecordsTopic { name, partitions: vec![partition], ..Default::default() };
    let request =
        DeleteRecordsRequest { topics: vec![topic], timeout_ms: 1000, ..Default::default() };
    let response = peer.call(request, version).await.topics.remove(0).partitions.remove(0);
    (response.error_code, response.low_watermark)
}

#[test]
fn every_version_of_delete_records_advances_the_log_start_immediately() {
    with_broker(async |peer| {
        peer.create("orders", 1).await;
        let mut start = 0;
        for version in versions::<DeleteRecordsRequest>() {
            let first = peer.produce("orders", 0, &[1, 2, 3]).await;
            assert_eq!(delete(peer, "orders", first + 1, version).await, (0, first + 1));
            assert_eq!(peer.offset(ORDERS, -2, 11).await, (0, -1, first + 1, 0));
            // An offset below the log start has no effect; one beyond the high watermark is out of
            // range.
            assert_eq!(delete(peer, "orders", start, version).await, (0, first + 1));
            assert_eq!(delete(peer, "orders", first + 4, version).await, (1, -1));
            assert_eq!(delete(peer, "orders", -2, version).await, (1, -1));
            // An offset of -1 means the high watermark.
            assert_eq!(delete(peer, "orders", -1, version).await, (0, first + 3));
            assert_eq!(delete(peer, "missing", 0, version).await, (3, -1));
            start = first + 3;
        }
    });
}

#[test]
fn records_of_internal_and_of_compacted_topics_are_not_deleted() {
    with_broker(async |peer| {
        let topics = vec![wire::metadata::request::MetadataRequestTopic {
            name: Some(text("__consumer_offsets")),
            ..Default::default()
        }];
        peer.call_latest(MetadataRequest { topics: Some(topics), ..Default::default() }).await;
        assert_eq!(delete(peer, "__consumer_offsets", 0, 2).await, (17, -1));
        for (name, policy, expected) in
            [("compacted", "compact", (44, -1)), ("both", "compact,delete", (0, 0))]
        {
            let config = wire::create_topics::request::CreatableTopicConfig {
                name: text("cleanup.policy"),
                value: Some(text(policy)),
                ..Default::default()
            };
            let topic = wire::create_topics::request::CreatableTopic {
                name: text(name),
                num_partitions: 1,
                replication_factor: 1,
                configs: vec![config],
                ..Default::default()
            };
            let request = CreateTopicsRequest { topics: vec![topic], ..Default::default() };
            assert_eq!(peer.call_latest(request).await.topics[0].error_code, 0);
            assert_eq!(delete(peer, name, 0, 2).await, expected);
        }
    });
}

#[test]
fn list_timestamps_finds_a_records_timestamp_by_offset() {
    use wire::list_timestamps::request::{ListTimestampsPartition, ListTimestampsTopic};

    with_broker(async |peer| {
        peer.create("orders", 1).await;
        peer.produce("orders", 0, &[100, 90, 120]).await;
        peer.produce("orders", 0, &[130]).await;
        assert_eq!(delete(peer, "orders", 1, 2).await, (0, 1));
        let mut lookup = async |topic: &str, index, offset| {
            let partition = ListTimestampsPartition { index, offset, ..Default::default() };
            let name = text(topic);
            let topic =
                ListTimestampsTopic { name, partitions: vec![partition], ..Default::default() };
            let request = ListTimestampsRequest { topics: vec![topic], ..Default::default() };
            let response = peer.call_latest(request).await.topics.remove(0).partitions.remove(0);
            (response.error_code, response.timestamp)
        };
        // Offset 0 is deleted, so the next record is used.
        for (offset, timestamp) in [(0, 90), (1, 90), (2, 120), (3, 130), (4, -1), (9, -1)] {
            assert_eq!(lookup("orders", 0, offset).await, (0, timestamp), "at {offset}");
        }
        assert_eq!(lookup("orders", 7, 0).await, (3, -1));
        assert_eq!(lookup("missing", 0, 0).await, (3, -1));
    });
}

#[test]
fn consumer_makes_progress_with_an_exhausted_memory_budget() {
    with_settings(&[("klamm.memory.bytes", "1024")], async |peer| {
        peer.create("orders", 1).await;
        for timestamp in 0..20 {
            peer.produce("orders", 0, &[timestamp, timestamp, timestamp]).await;
        }
        let (mut next, mut fetches) = (0, 0);
        while next < 60 {
            let (code, bytes) = peer.fetch("orders", next).await;
            assert_eq!(code, 0);
            let batches: Vec<_> = wire::record::Batches::new(&bytes).collect();
            let last = batches
                .last()
                .expect("at least one batch is returned")
                .as_ref()
                .expect("the batch is complete");
            next = last.header().next_offset();
            fetches += 1;
        }
        assert!(fetches > 1, "the whole log must not fit in one response");
    });
}

#[test]
#[allow(
    clippy::disallowed_methods,
    clippy::disallowed_types,
    reason = "the stalled consumer is a plain socket"
)]
fn large_batch_waits_while_an_unread_response_has_all_memory() {
    use std::io::{Read, Write};

    use wire::fetch::request::{FetchPartition, FetchTopic};
    use wire::record::{BatchBuilder, NewRecord};

    let settings = [
        ("klamm.memory.bytes", "33554432"),
        ("message.max.bytes", "33554432"),
        ("klamm.zero.copy.min.bytes", "-1"),
    ];
    with_settings(&settings, async |peer| {
        peer.create("orders", 1).await;
        let mut batch = BatchBuilder::new(wire::record::Codec::None);
        batch.push(&NewRecord::new("key", vec![0; 24 << 20], 0));
        assert_eq!(peer.append("orders", 0, &batch).await.error_code, 0);
        peer.produce("orders", 0, &[0]).await;
        let partition = FetchPartition { partition_max_bytes: 1 << 20, ..Default::default() };
        let topic =
            FetchTopic { topic: text("orders"), partitions: vec![partition], ..Default::default() };
        let request =
            wire::FetchRequest { max_wait_ms: 30_000, topics: vec![topic], ..Default::default() };
        let mut stalled = std::net::TcpStream::connect(("127.0.0.1", peer.port)).unwrap();
        stalled
            .write_all(&wire::frame::request(&request, 12, 0, None).unwrap().into_bytes())
            .unwrap();
        let stalled =
            tokio::task::spawn_blocking(move || stalled.read_exact(&mut [0; 4]).map(|()| stalled));
        let stalled = stalled.await.unwrap().unwrap();
        assert_eq!(peer.fetch("orders", 0).await.1.len(), 0);
        assert!(!peer.fetch("orders", 1).await.1.is_empty(), "a small batch does not wait");
        drop(stalled);
        let records = peer.call(request, 12).await.responses.remove(0).partitions.remove(0).records;
        assert!(records.unwrap().len() > 24 << 20);
    });
}
