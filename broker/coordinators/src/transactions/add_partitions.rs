//! Adds partitions to a transaction or verifies them, for clients and for partition leaders.

use std::rc::Rc;
use std::sync::Arc;

use broker_base::errors::KafkaCode;
use engine::ProducerEpoch;
use engine::TopicPartition;
use engine::metadata::TRANSACTION_STATE;
use engine::txn::Operation;
use futures_util::future::join_all;
use wire::add_partitions_to_txn::request::{
    AddPartitionsToTxnTopic, AddPartitionsToTxnTransaction,
};
use wire::add_partitions_to_txn::response::{
    AddPartitionsToTxnPartitionResult, AddPartitionsToTxnResult, AddPartitionsToTxnTopicResult,
};
use wire::{AddPartitionsToTxnRequest, ErrorCode, Str};

use super::TransactionManager;
use super::Writer;
use super::channel::{Batched, Peer};

/// A partition leader's request that the coordinator add or verify a partition.
pub(super) struct PartitionCheck(pub(super) Writer, pub(super) TopicPartition);

impl Batched for PartitionCheck {
    async fn send(peer: &Peer, items: Vec<Self>) -> Option<Vec<i16>> {
        // The partitions of one Produce are adjacent, and share one coordinator record.
        let transactions = items.chunk_by(|a, b| a.0 == b.0).map(|producer_checks| {
            let topics = producer_checks.iter().map(|Self(_, partition)| AddPartitionsToTxnTopic {
                name: Str::from(&*partition.topic),
                partitions: vec![partition.partition],
                ..Default::default()
            });
            let writer = &producer_checks[0].0;
            AddPartitionsToTxnTransaction {
                transactional_id: writer.transactional_id.clone(),
                producer_id: writer.producer.id,
                producer_epoch: writer.producer.epoch,
                verify_only: !writer.adds_partition,
                topics: topics.collect(),
                ..Default::default()
            }
        });
        let transactions: Vec<_> = transactions.collect();
        let results = if peer.is_local() {
            join_all(transactions.iter().map(|it| add_partitions(&peer.manager, it))).await
        } else {
            let request = AddPartitionsToTxnRequest { transactions, ..Default::default() };
            peer.call(&request).await?.results_by_transaction
        };
        let topics = results.iter().flat_map(|it| &it.topic_results);
        let partitions = topics.flat_map(|topic| &topic.results_by_partition);
        Some(partitions.map(|it| it.partition_error_code).collect())
    }
}

/// Handles one transaction of an AddPartitionsToTxn. Either all of its partitions are added, or none.
pub async fn add_partitions(
    manager: &Rc<TransactionManager>,
    request: &AddPartitionsToTxnTransaction,
) -> AddPartitionsToTxnResult {
    let state = manager.replicas.node.state();
    let resolve = |name: &str, index: i32| match state.image.topic(name) {
        _ if name == TRANSACTION_STATE => Err(ErrorCode::InvalidTopic),
        Some(topic) if topic.partition(index).is_some() => {
            Ok(TopicPartition::new(Arc::clone(&topic.name), index))
        }
        _ => Err(ErrorCode::UnknownTopicOrPartition),
    };
    let run =
        async |operation| match manager.request(&request.transactional_id, operation, None).await {
            Ok(reply) => reply.map_or_else(|error| error.code(), |_| ErrorCode::None),
            Err(code) => code,
        };
    let producer = ProducerEpoch { id: request.producer_id, epoch: request.producer_epoch };
    let all: Result<Vec<_>, _> = request
        .topics
        .iter()
        .flat_map(|topic| topic.partitions.iter().map(|index| resolve(&topic.name, *index)))
        .collect();
    let mut code = match all {
        _ if request.verify_only => ErrorCode::None,
        Ok(all) => run(Operation::Add(producer, all)).await,
        Err(_) => ErrorCode::OperationNotAttempted,
    };
    let mut topic_results = Vec::new();
    for topic in &request.topics {
        let mut results_by_partition = Vec::new();
        for &partition_index in &topic.partitions {
            let partition = resolve(&topic.name, partition_index);
            // Skip the remaining partitions after a retriable error: it applies to the whole
            // transaction, and each attempt could wait for a timeout.
            if let Ok(partition) = &partition
                && request.verify_only
                && !code.is_retriable()
            {
                code = run(Operation::Verify(producer, partition.clone())).await;
            }
            results_by_partition.push(AddPartitionsToTxnPartitionResult {
                partition_index,
                partition_error_code: partition.err().unwrap_or(code).number(),
                ..Default::default()
            });
        }
        topic_results.push(AddPartitionsToTxnTopicResult {
            name: topic.name.clone(),
            results_by_partition,
            ..Default::default()
        });
    }
    AddPartitionsToTxnResult {
        transactional_id: request.transactional_id.clone(),
        topic_results,
        ..Default::default()
    }
}
