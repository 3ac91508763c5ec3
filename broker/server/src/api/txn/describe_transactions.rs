//! Handles DescribeTransactions (API key 65, KIP-664).

use std::collections::BTreeSet;

use broker_base::errors::KafkaCode;
use broker_coordinators::coordinator::partition_for;
use engine::metadata::TRANSACTION_STATE;
use wire::describe_transactions::response::{TopicData, TransactionState};
use wire::{DescribeTransactionsRequest, DescribeTransactionsResponse, ErrorCode, Str};

use super::super::context::RequestContext;

pub(crate) async fn handle(
    ctx: RequestContext,
    request: DescribeTransactionsRequest,
) -> DescribeTransactionsResponse {
    let mut transaction_states = Vec::new();
    // A repeated id is described once, which bounds the response.
    for transactional_id in BTreeSet::from_iter(request.transactional_ids) {
        let state = describe(&ctx, transactional_id.clone()).await.unwrap_or_else(|code| {
            TransactionState { error_code: code.number(), ..Default::default() }
        });
        transaction_states.push(TransactionState { transactional_id, ..state });
    }
    DescribeTransactionsResponse { transaction_states, ..Default::default() }
}

async fn describe(ctx: &RequestContext, id: Str) -> Result<TransactionState, ErrorCode> {
    if id.is_empty() {
        return Err(ErrorCode::InvalidRequest);
    }
    let partition =
        partition_for(&ctx.state(), TRANSACTION_STATE, &id).ok_or(ErrorCode::NotCoordinator)?;
    let transaction = ctx.shard().on_owner(partition, move |shard| {
        shard
            .transactions
            .coordinator
            .runtime(partition)?
            .read(|transactions| transactions.get(&id).cloned())
    });
    let transaction =
        transaction.await.ok_or(ErrorCode::NotCoordinator)?.map_err(|error| error.code())?;
    let transaction = transaction.ok_or(ErrorCode::TransactionalIdNotFound)?;
    let topics =
        transaction.partitions.chunk_by(|a, b| a.topic == b.topic).map(|chunk| TopicData {
            topic: Str::from(&*chunk[0].topic),
            partitions: chunk.iter().map(|it| it.partition).collect(),
            ..Default::default()
        });
    Ok(TransactionState {
        transaction_state: Str::from_static(transaction.state.name()),
        transaction_timeout_ms: transaction.timeout_ms,
        transaction_start_time_ms: transaction.started_ms,
        producer_id: transaction.producer.id,
        producer_epoch: transaction.producer.epoch,
        topics: topics.collect(),
        ..Default::default()
    })
}
