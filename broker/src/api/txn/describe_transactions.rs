//! Answers ApiKey 65, DescribeTransactions (KIP-664).

use std::collections::BTreeSet;

use engine::metadata::TRANSACTION_STATE;
use wire::describe_transactions::response::{TopicData, TransactionState};
use wire::{DescribeTransactionsRequest, DescribeTransactionsResponse, ErrorCode, Str};

use super::super::context::RequestContext;
use crate::coordinator::partition_for;
use crate::errors::KafkaCode;

pub(crate) async fn handle(
    call: RequestContext,
    request: DescribeTransactionsRequest,
) -> DescribeTransactionsResponse {
    let mut transaction_states = Vec::new();
    // A repeated id is described once, which bounds the response.
    for transactional_id in BTreeSet::from_iter(request.transactional_ids) {
        let state = describe(&call, transactional_id.clone()).await.unwrap_or_else(|code| {
            TransactionState { error_code: code.number(), ..Default::default() }
        });
        transaction_states.push(TransactionState { transactional_id, ..state });
    }
    DescribeTransactionsResponse { transaction_states, ..Default::default() }
}

async fn describe(call: &RequestContext, id: Str) -> Result<TransactionState, ErrorCode> {
    if id.is_empty() {
        return Err(ErrorCode::InvalidRequest);
    }
    let partition =
        partition_for(&call.state(), TRANSACTION_STATE, &id).ok_or(ErrorCode::NotCoordinator)?;
    let found = call.shard().on_owner(partition, move |shard| {
        shard.transactions.coordinator.runtime(partition)?.look(|all| all.get(&id).cloned())
    });
    let found = found.await.ok_or(ErrorCode::NotCoordinator)?.map_err(|error| error.code())?;
    let found = found.ok_or(ErrorCode::TransactionalIdNotFound)?;
    let topics = found.partitions.chunk_by(|a, b| a.topic == b.topic).map(|same| TopicData {
        topic: Str::from(&*same[0].topic),
        partitions: same.iter().map(|it| it.partition).collect(),
        ..Default::default()
    });
    Ok(TransactionState {
        transaction_state: Str::from_static(found.state.name()),
        transaction_timeout_ms: found.timeout_ms,
        transaction_start_time_ms: found.started_ms,
        producer_id: found.producer.id,
        producer_epoch: found.producer.epoch,
        topics: topics.collect(),
        ..Default::default()
    })
}
