//! Valid requests for the transaction APIs.

use anyhow::Result;
use wire::add_partitions_to_txn::request::{
    AddPartitionsToTxnTopic, AddPartitionsToTxnTransaction,
};
use wire::txn_offset_commit::request::{
    TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};
use wire::write_txn_markers::request::{WritableTxnMarker, WritableTxnMarkerTopic};
use wire::*;

use super::Frame;
use super::samples::{GROUP, TOPIC, add, text, when};

const ID: &str = "billing-1";

pub(super) fn add_all(frames: &mut Vec<Frame>, topic_id: Uuid) -> Result<()> {
    let producer_id = 1;
    add(frames, |v| FindCoordinatorRequest {
        key_type: when(v >= 1, 1),
        key: when(v < 4, text(ID)),
        coordinator_keys: when(v >= 4, vec![text(ID)]),
        ..Default::default()
    })?;
    add(frames, |_| InitProducerIdRequest {
        transactional_id: Some(text(ID)),
        transaction_timeout_ms: 1000,
        ..Default::default()
    })?;
    add(frames, |v| {
        let topics = vec![AddPartitionsToTxnTopic {
            name: text(TOPIC),
            partitions: vec![0, 1],
            ..Default::default()
        }];
        if v < 4 {
            return AddPartitionsToTxnRequest {
                v3_and_below_transactional_id: text(ID),
                v3_and_below_producer_id: producer_id,
                v3_and_below_topics: topics,
                ..Default::default()
            };
        }
        let transaction = AddPartitionsToTxnTransaction {
            transactional_id: text(ID),
            producer_id,
            verify_only: v == 4,
            topics,
            ..Default::default()
        };
        AddPartitionsToTxnRequest { transactions: vec![transaction], ..Default::default() }
    })?;
    add(frames, |_| AddOffsetsToTxnRequest {
        transactional_id: text(ID),
        producer_id,
        group_id: text(GROUP),
        ..Default::default()
    })?;
    add(frames, |_| {
        let partitions = vec![TxnOffsetCommitRequestPartition {
            committed_offset: 42,
            committed_metadata: Some(text("checkpoint")),
            ..Default::default()
        }];
        let topics = vec![TxnOffsetCommitRequestTopic {
            name: text(TOPIC),
            topic_id,
            partitions,
            ..Default::default()
        }];
        TxnOffsetCommitRequest {
            transactional_id: text(ID),
            group_id: text(GROUP),
            producer_id,
            topics,
            ..Default::default()
        }
    })?;
    add(frames, |_| EndTxnRequest {
        transactional_id: text(ID),
        producer_id,
        committed: true,
        ..Default::default()
    })?;
    add(frames, |_| {
        let topics = vec![WritableTxnMarkerTopic {
            name: text(TOPIC),
            partition_indexes: vec![0, 1],
            ..Default::default()
        }];
        let marker = WritableTxnMarker {
            producer_id: 0x6363_6363,
            topics,
            transaction_version: 2,
            ..Default::default()
        };
        WriteTxnMarkersRequest { markers: vec![marker], ..Default::default() }
    })?;
    add(frames, |_| DescribeTransactionsRequest {
        transactional_ids: vec![text(ID)],
        ..Default::default()
    })?;
    add(frames, |v| ListTransactionsRequest {
        state_filters: vec![text("Ongoing"), text("Empty")],
        producer_id_filters: vec![producer_id],
        duration_filter: if v >= 1 { 1000 } else { -1 },
        transactional_id_pattern: when(v >= 2, Some(text("billing-[0-9]+"))),
        ..Default::default()
    })
}
