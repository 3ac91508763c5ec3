//! The transaction APIs at every version, with their error codes.

use wire::add_partitions_to_txn::request::AddPartitionsToTxnTopic;
use wire::offset_fetch::request::OffsetFetchRequestTopic;
use wire::produce::request::{PartitionProduceData, TopicProduceData};
use wire::record::{BatchBuilder, NewRecord};
use wire::txn_offset_commit::request::{
    TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};
use wire::{
    AddOffsetsToTxnRequest, AddPartitionsToTxnRequest, DescribeTransactionsRequest, EndTxnRequest,
    ErrorCode, InitProducerIdRequest, ListTransactionsRequest, OffsetFetchRequest, ProduceRequest,
    ProduceResponse, TxnOffsetCommitRequest, frame,
};

use crate::harness::{TestClient, text, versions, with_broker};

const ID: &str = "billing";

/// A producer id and epoch.
type Producer = (i64, i16);

fn code(number: i16) -> ErrorCode {
    ErrorCode::from_number(number).expect("the code is known")
}

fn init_request((producer_id, producer_epoch): Producer) -> InitProducerIdRequest {
    InitProducerIdRequest {
        transactional_id: Some(text(ID)),
        transaction_timeout_ms: 600_000,
        producer_id,
        producer_epoch,
        ..Default::default()
    }
}

/// Initializes a new producer instance, retrying until the previous transaction is complete.
async fn init(peer: &mut TestClient) -> Producer {
    assert_eq!(peer.coordinator(ID, 1, 4).await.error_code, 0);
    for _ in 0..100 {
        let response = peer.call(init_request((-1, -1)), 5).await;
        if code(response.error_code) != ErrorCode::ConcurrentTransactions {
            assert_eq!(response.error_code, 0);
            return (response.producer_id, response.producer_epoch);
        }
    }
    panic!("the previous transaction does not complete");
}

async fn add(
    peer: &mut TestClient,
    producer: Producer,
    partitions: &[i32],
    version: i16,
) -> Vec<ErrorCode> {
    let request = AddPartitionsToTxnRequest {
        v3_and_below_transactional_id: text(ID),
        v3_and_below_producer_id: producer.0,
        v3_and_below_producer_epoch: producer.1,
        v3_and_below_topics: vec![AddPartitionsToTxnTopic {
            name: text("orders"),
            partitions: partitions.to_vec(),
            ..Default::default()
        }],
        ..Default::default()
    };
    let topic = peer.call(request, version).await.results_by_topic_v3_and_below.remove(0);
    topic.results_by_partition.iter().map(|it| code(it.partition_error_code)).collect()
}

fn produce_request(producer: Producer, sequence: i32) -> ProduceRequest {
    let mut batch = BatchBuilder::default().producer(producer.0, producer.1, sequence);
    batch.transactional = true;
    let records = Some(batch.push(&NewRecord::new("key", "value", 1)).finish().freeze().into());
    let partition_data = vec![PartitionProduceData { records, ..Default::default() }];
    ProduceRequest {
        transactional_id: Some(text(ID)),
        acks: -1,
        timeout_ms: 10_000,
        topic_data: vec![TopicProduceData {
            name: text("orders"),
            partition_data,
            ..Default::default()
        }],
        ..Default::default()
    }
}

async fn produce(peer: &mut TestClient, producer: Producer, version: i16) -> ErrorCode {
    let response = peer.call(produce_request(producer, 0), version).await;
    code(response.responses[0].partition_responses[0].error_code)
}

async fn end(
    peer: &mut TestClient,
    producer: Producer,
    committed: bool,
    version: i16,
) -> ErrorCode {
    let (producer_id, producer_epoch) = producer;
    let request = EndTxnRequest {
        transactional_id: text(ID),
        producer_id,
        producer_epoch,
        committed,
        ..Default::default()
    };
    code(peer.call(request, version).await.error_code)
}

async fn stable_offset(peer: &mut TestClient) -> (ErrorCode, i64) {
    let topic = OffsetFetchRequestTopic {
        name: text("orders"),
        partition_indexes: vec![0],
        ..Default::default()
    };
    let request = OffsetFetchRequest {
        group_id: text("g"),
        topics: Some(vec![topic]),
        require_stable: true,
        ..Default::default()
    };
    let partition = peer.call(request, 7).await.topics.remove(0).partitions.remove(0);
    (code(partition.error_code), partition.committed_offset)
}

#[test]
fn a_write_needs_its_partition_in_the_transaction() {
    with_broker(async |peer| {
        peer.create("orders", 1).await;
        let producer = init(peer).await;
        let expected = [ErrorCode::OperationNotAttempted, ErrorCode::UnknownTopicOrPartition];
        assert_eq!(add(peer, producer, &[0, 9], 3).await, expected);
        assert_eq!(produce(peer, producer, 10).await, ErrorCode::InvalidTxnState);
        assert_eq!(produce(peer, producer, 11).await, ErrorCode::TransactionAbortable);
        assert_eq!(produce(peer, (99_999, 0), 12).await, ErrorCode::InvalidProducerIdMapping);
        assert_eq!(end(peer, producer, true, 4).await, ErrorCode::InvalidTxnState);
        assert_eq!(add(peer, producer, &[0], 3).await, [ErrorCode::None]);
        assert_eq!(produce(peer, producer, 11).await, ErrorCode::None);
    });
}

#[test]
fn pipelined_batches_keep_their_order_during_verification() {
    with_broker(async |peer| {
        peer.create("orders", 1).await;
        let producer = init(peer).await;
        let encode = |it| frame::request(&produce_request(producer, it), 12, it, None).unwrap();
        let mut frames: Vec<u8> = (0..5).flat_map(|it| encode(it).into_bytes()).collect();
        for offset in 0..5 {
            let response = peer.exchange(&std::mem::take(&mut frames)).await;
            let (_, response) = frame::decode_response::<ProduceResponse>(response, 12).unwrap();
            assert_eq!(response.responses[0].partition_responses[0].base_offset, offset);
        }
    });
}

#[test]
fn a_fenced_producer_gets_the_error_code_for_its_request_version() {
    with_broker(async |peer| {
        peer.create("orders", 1).await;
        let old = init(peer).await;
        assert_eq!(produce(peer, old, 12).await, ErrorCode::None);
        init(peer).await;
        let fenced = |supports_producer_fenced| {
            if supports_producer_fenced {
                ErrorCode::ProducerFenced
            } else {
                ErrorCode::InvalidProducerEpoch
            }
        };
        for version in versions::<EndTxnRequest>() {
            assert_eq!(end(peer, old, true, version).await, fenced(version >= 2));
            assert_eq!(add(peer, old, &[0], version.min(3)).await, [fenced(version >= 2)]);
            let response = peer.call(init_request(old), version.max(3)).await;
            assert_eq!(code(response.error_code), fenced(version >= 4));
        }
        assert_eq!(produce(peer, old, 12).await, ErrorCode::InvalidProducerEpoch);
        for transaction_timeout_ms in [-1, 0, 900_001] {
            let request =
                InitProducerIdRequest { transaction_timeout_ms, ..init_request((-1, -1)) };
            assert_eq!(
                code(peer.call(request, 5).await.error_code),
                ErrorCode::InvalidTransactionTimeout
            );
        }
    });
}

#[test]
fn offsets_take_effect_only_with_a_commit_at_every_version() {
    with_broker(async |peer| {
        let topic_id = peer.create("orders", 1).await;
        let mut producer = init(peer).await;
        for version in versions::<TxnOffsetCommitRequest>() {
            for (committed_offset, commit) in [(version.into(), true), (99, false)] {
                let (producer_id, producer_epoch) = producer;
                if version < 5 {
                    let request = AddOffsetsToTxnRequest {
                        transactional_id: text(ID),
                        group_id: text("g"),
                        producer_id,
                        producer_epoch,
                        ..Default::default()
                    };
                    assert_eq!(peer.call(request, version).await.error_code, 0);
                }
                let partitions = vec![TxnOffsetCommitRequestPartition {
                    committed_offset,
                    ..Default::default()
                }];
                let topics = vec![TxnOffsetCommitRequestTopic {
                    name: text("orders"),
                    topic_id,
                    partitions,
                    ..Default::default()
                }];
                let request = TxnOffsetCommitRequest {
                    transactional_id: text(ID),
                    group_id: text("g"),
                    producer_id,
                    producer_epoch,
                    topics,
                    ..Default::default()
                };
                assert_eq!(
                    peer.call(request.clone(), version).await.topics[0].partitions[0].error_code,
                    0
                );
                let unknown_member = TxnOffsetCommitRequest {
                    member_id: text("gone"),
                    generation_id_or_member_epoch: 1,
                    ..request
                };
                let response = peer.call(unknown_member, version.max(3)).await;
                assert_eq!(
                    code(response.topics[0].partitions[0].error_code),
                    ErrorCode::UnknownMemberId
                );
                assert_eq!(stable_offset(peer).await, (ErrorCode::UnstableOffsetCommit, -1));
                assert_eq!(end(peer, producer, commit, version.min(5)).await, ErrorCode::None);
                producer = init(peer).await;
                assert_eq!(stable_offset(peer).await, (ErrorCode::None, version.into()));
            }
        }
    });
}

#[test]
fn transactions_are_described_and_listed_with_filters() {
    with_broker(async |peer| {
        peer.create("orders", 2).await;
        let producer = init(peer).await;
        add(peer, producer, &[1, 0], 3).await;
        let request = DescribeTransactionsRequest {
            transactional_ids: vec![text(ID), text("other")],
            ..Default::default()
        };
        let states = peer.call(request, 0).await.transaction_states;
        assert_eq!(states[0].topics[0].partitions, [0, 1]);
        assert_eq!(code(states[1].error_code), ErrorCode::TransactionalIdNotFound);

        let all = ListTransactionsRequest::default;
        let state = |it| ListTransactionsRequest { state_filters: vec![text(it)], ..all() };
        let pattern =
            |it| ListTransactionsRequest { transactional_id_pattern: Some(text(it)), ..all() };
        for (request, count) in [
            (all(), 1),
            (state("Ongoing"), 1),
            (state("Empty"), 0),
            (pattern("bill.*"), 1),
            (pattern("bill"), 0),
            (ListTransactionsRequest { duration_filter: 600_000, ..all() }, 0),
            (ListTransactionsRequest { producer_id_filters: vec![-5], ..all() }, 0),
        ] {
            assert_eq!(
                peer.call(request.clone(), 2).await.transaction_states.len(),
                count,
                "{request:?}"
            );
        }
        assert_eq!(peer.call(state("Odd"), 0).await.unknown_state_filters, ["Odd"]);
        assert_eq!(
            code(peer.call(pattern(")("), 2).await.error_code),
            ErrorCode::InvalidRegularExpression
        );
    });
}

#[test]
fn a_transaction_of_version_2_starts_at_sequence_zero() {
    with_broker(async |peer| {
        peer.create("orders", 1).await;
        let producer = init(peer).await;
        for (sequence, expected) in
            [(1, ErrorCode::OutOfOrderSequenceNumber), (0, ErrorCode::None), (1, ErrorCode::None)]
        {
            let response = peer.call(produce_request(producer, sequence), 12).await;
            assert_eq!(code(response.responses[0].partition_responses[0].error_code), expected);
        }
    });
}
