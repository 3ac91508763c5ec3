//! Responses that must match Kafka's, because clients and tools depend on them.

use bytes::{Bytes, BytesMut};
use tokio::io::AsyncWriteExt;
use wire::alter_replica_log_dirs::request::{AlterReplicaLogDir, AlterReplicaLogDirTopic};
use wire::list_offsets::request::{ListOffsetsPartition, ListOffsetsTopic};
use wire::produce::request::{PartitionProduceData, TopicProduceData};
use wire::record::{BatchBuilder, Batches, Codec, NewRecord, TimestampType, batch};
use wire::{describe_producers, describe_topic_partitions as paged, *};

use crate::harness::{TestClient, text, with_broker, with_settings};

fn one_record(codec: Codec, value_bytes: usize) -> BytesMut {
    let mut batch = BatchBuilder::new(codec);
    batch.push(&NewRecord::new("key", Bytes::from(vec![0; value_bytes]), 1000));
    batch.finish()
}

fn produce(records: BytesMut) -> ProduceRequest {
    let partition =
        PartitionProduceData { records: Some(records.freeze().into()), ..Default::default() };
    let topic =
        TopicProduceData { name: text("t"), partition_data: vec![partition], ..Default::default() };
    ProduceRequest { acks: -1, timeout_ms: 0, topic_data: vec![topic], ..Default::default() }
}

async fn produce_error(peer: &mut TestClient, records: BytesMut, version: i16) -> i16 {
    peer.call(produce(records), version).await.responses[0].partition_responses[0].error_code
}

#[test]
fn a_write_without_a_timeout_succeeds_and_is_not_overtaken_by_a_read() {
    with_broker(async |peer| {
        peer.create("t", 1).await;
        let partitions = vec![ListOffsetsPartition { timestamp: -1, ..Default::default() }];
        let topics = vec![ListOffsetsTopic { name: text("t"), partitions, ..Default::default() }];
        let read = ListOffsetsRequest { replica_id: -1, topics, ..Default::default() };
        let write = frame::request(&produce(one_record(Codec::None, 100_000)), 7, 1, None).unwrap();
        let both =
            [write.into_bytes(), frame::request(&read, 5, 2, None).unwrap().into_bytes()].concat();
        for end in 1..=20 {
            peer.stream.write_all(&both).await.unwrap();
            let (_, written) =
                frame::decode_response::<ProduceResponse>(peer.exchange(&[]).await, 7).unwrap();
            assert_eq!(written.responses[0].partition_responses[0].error_code, 0);
            let (_, read) =
                frame::decode_response::<ListOffsetsResponse>(peer.exchange(&[]).await, 5).unwrap();
            assert_eq!(read.topics[0].partitions[0].offset, end);
        }
    });
}

#[test]
fn malformed_batches_get_errors_that_clients_do_not_retry() {
    with_broker(async |peer| {
        peer.create("t", 1).await;
        assert_eq!(produce_error(peer, BytesMut::new(), 7).await, 87);
        assert_eq!(produce_error(peer, one_record(Codec::Zstd, 10), 6).await, 76);
        let corrupt_batch = |codec| {
            let mut bytes = one_record(codec, 10);
            *bytes.last_mut().unwrap() ^= 1;
            batch::set_max_timestamp(&mut bytes, TimestampType::CreateTime, 1000);
            bytes
        };
        assert_eq!(produce_error(peer, corrupt_batch(Codec::Gzip), 7).await, 87);
        peer.set("t", &[("klamm.validate.compressed", "false")]).await;
        assert_eq!(produce_error(peer, corrupt_batch(Codec::Gzip), 7).await, 0);
        assert_eq!(produce_error(peer, corrupt_batch(Codec::None), 7).await, 87);
    });
}

#[test]
#[ignore = "slow; `cargo xtask test` runs it"]
fn a_batch_may_compress_by_any_ratio() {
    with_broker(async |peer| {
        peer.create("t", 1).await;
        peer.set("t", &[("cleanup.policy", "compact"), ("compression.type", "zstd")]).await;
        let mut request = produce(one_record(Codec::Gzip, 70 << 20));
        // Without optimization, recompressing this takes a minute on a busy machine.
        request.timeout_ms = 600_000;
        assert_eq!(peer.call(request, 7).await.responses[0].partition_responses[0].error_code, 0);
    });
}

#[test]
fn consumers_get_no_empty_batches_after_compaction() {
    with_settings(&[("log.cleaner.backoff.ms", "20")], async |peer| {
        peer.create("t", 1).await;
        peer.set("t", &[("segment.bytes", "1048576")]).await;
        for _ in 0..13 {
            assert_eq!(produce_error(peer, one_record(Codec::None, 300_000), 7).await, 0);
        }
        peer.set("t", &[("cleanup.policy", "compact"), ("segment.bytes", "1048576")]).await;
        let clock = world::World::real(world::real::RealOptions::default()).clock;
        for _ in 0..1000 {
            let (_, bytes) = peer.fetch("t", 0).await;
            let headers = Batches::new(&bytes).map(|batch| *batch.unwrap().header());
            let batches: Vec<_> = headers.map(|it| (it.base_offset, it.record_count)).collect();
            assert!(batches.iter().all(|(_, records)| *records > 0), "{batches:?}");
            if batches.first() == Some(&(11, 1)) {
                return;
            }
            clock.sleep(std::time::Duration::from_millis(30)).await;
        }
        panic!("the log was not compacted");
    });
}

#[test]
fn admin_requests_for_absent_features_are_answered() {
    with_broker(async |peer| {
        assert_eq!(peer.call_latest(DescribeAclsRequest::default()).await.error_code, 54);
        let create =
            CreateAclsRequest { creations: vec![Default::default()], ..Default::default() };
        assert_eq!(peer.call_latest(create).await.results[0].error_code, 54);
        let delete = DeleteAclsRequest { filters: vec![Default::default()], ..Default::default() };
        assert_eq!(peer.call_latest(delete).await.filter_results[0].error_code, 54);
        assert_eq!(
            peer.call_latest(DescribeClientQuotasRequest::default()).await.entries,
            Some(vec![])
        );
        let users = DescribeUserScramCredentialsRequest {
            users: Some(vec![Default::default()]),
            ..Default::default()
        };
        assert_eq!(peer.call_latest(users).await.results[0].error_code, 91);
        assert_eq!(peer.call_latest(OffsetDeleteRequest::default()).await.error_code, 24);
    });
}

#[test]
fn producers_resources_and_log_directories_are_described() {
    with_broker(async |peer| {
        peer.create("t", 1).await;
        let mut batch = BatchBuilder::default().producer(7, 3, 0);
        for _ in 0..2 {
            batch.push(&NewRecord::new("k", "v", 1000));
        }
        peer.append("t", 0, &batch).await;
        let topic = describe_producers::request::TopicRequest {
            name: text("t"),
            partition_indexes: vec![0, 1],
            ..Default::default()
        };
        let entries = peer
            .call_latest(DescribeProducersRequest { topics: vec![topic], ..Default::default() })
            .await
            .topics
            .remove(0)
            .partitions;
        let it = &entries[0].active_producers[0];
        assert_eq!(
            (it.producer_id, it.producer_epoch, it.last_sequence, it.last_timestamp),
            (7, 3, 1, 1000)
        );
        assert_eq!(entries[1].error_code, 3);

        let list = ListConfigResourcesRequest { resource_types: vec![2, 4], ..Default::default() };
        let entries = peer.call_latest(list).await.config_resources;
        assert_eq!(
            entries.iter().map(|it| (it.resource_type, &*it.resource_name)).collect::<Vec<_>>(),
            [(2, "t"), (4, "0")]
        );

        let log_dir =
            peer.call_latest(DescribeLogDirsRequest::default()).await.results.remove(0).log_dir;
        for (path, expected) in [(log_dir, 0), (text("/elsewhere"), 57)] {
            let topics = vec![AlterReplicaLogDirTopic {
                name: text("t"),
                partitions: vec![0],
                ..Default::default()
            }];
            let dirs = vec![AlterReplicaLogDir { path, topics, ..Default::default() }];
            let response =
                peer.call_latest(AlterReplicaLogDirsRequest { dirs, ..Default::default() }).await;
            assert_eq!(response.results[0].partitions[0].error_code, expected);
        }
    });
}

#[test]
fn partitions_are_described_in_pages() {
    with_broker(async |peer| {
        for (name, partitions) in [("c", 1), ("a", 3), ("b", 1)] {
            peer.create(name, partitions).await;
        }
        let mut cursor = None;
        for expected in ["a0 a1", "a2 b0", "c0"] {
            let page = peer
                .call_latest(DescribeTopicPartitionsRequest {
                    response_partition_limit: 2,
                    cursor,
                    ..Default::default()
                })
                .await;
            let names = page.topics.iter().flat_map(|topic| {
                topic
                    .partitions
                    .iter()
                    .map(|it| format!("{}{}", topic.name.as_ref().unwrap(), it.partition_index))
            });
            assert_eq!(names.collect::<Vec<_>>().join(" "), expected);
            cursor = page.next_cursor.map(|it| paged::request::Cursor {
                topic_name: it.topic_name,
                partition_index: it.partition_index,
                ..Default::default()
            });
        }
        assert_eq!(cursor, None);
    });
}
