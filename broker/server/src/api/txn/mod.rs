//! Handlers for producer IDs and transactions. The coordinator logic is in [`engine::txn`].

pub(super) mod add_offsets_to_txn;
pub(super) mod add_partitions_to_txn;
pub(super) mod describe_transactions;
pub(super) mod end_txn;
pub(super) mod init_producer_id;
pub(super) mod list_transactions;
pub(super) mod txn_offset_commit;
pub(super) mod write_txn_markers;

use broker_base::errors::KafkaCode;
use engine::ProducerEpoch;
use engine::txn::{Operation, TxnError};
use wire::{ApiKey, ErrorCode};

use super::context::RequestContext;

/// How many items of one request are processed concurrently.
const CONCURRENCY: usize = 500;

/// Runs an operation on the coordinator, and allocates a producer id if it needs one.
async fn send_to_txn_coordinator(
    ctx: &RequestContext,
    id: &str,
    operation: Operation,
) -> Result<ProducerEpoch, ErrorCode> {
    let mut reply = ctx.shard().transactions.request(id, operation.clone(), None).await?;
    if reply == Err(TxnError::NeedsProducerId) {
        reply = ctx
            .shard()
            .transactions
            .request(id, operation, Some(next_producer_id(ctx).await?))
            .await?;
    }
    reply.map_err(|error| error.code())
}

async fn next_producer_id(ctx: &RequestContext) -> Result<i64, ErrorCode> {
    let ids = &ctx.context.apis.producer_ids;
    ids.next_producer_id(&ctx.shard().channel, &ctx.replicas().membership).await.map_err(|error| {
        tracing::debug!(%error, "cannot allocate a producer id");
        // Retriable, as in Kafka.
        ErrorCode::CoordinatorLoadInProgress
    })
}

/// Replaces an error code that the request's version does not know (KIP-588, KIP-890).
pub(super) fn error_code_for_version(ctx: &RequestContext, code: i16) -> i16 {
    use ApiKey::{
        AddOffsetsToTxn, AddPartitionsToTxn, EndTxn, InitProducerId, Produce, TxnOffsetCommit,
    };
    match (ErrorCode::from_number(code), (ctx.key, ctx.version)) {
        (
            Some(ErrorCode::ProducerFenced),
            (InitProducerId, ..4) | (AddPartitionsToTxn | AddOffsetsToTxn | EndTxn, ..2),
        ) => ErrorCode::InvalidProducerEpoch.number(),
        (
            Some(ErrorCode::TransactionAbortable),
            (Produce, ..11) | (TxnOffsetCommit, ..4) | (AddPartitionsToTxn, ..5),
        ) => ErrorCode::InvalidTxnState.number(),
        _ => code,
    }
}
