//! Handles AddOffsetsToTxn (API key 25): adds a group's partition of `__consumer_offsets` to a
//! transaction.

use engine::ProducerEpoch;
use engine::TopicPartition;
use engine::metadata::CONSUMER_OFFSETS;
use engine::txn::Operation;
use wire::{AddOffsetsToTxnRequest, AddOffsetsToTxnResponse, ErrorCode};

use super::super::context::RequestContext;
use super::super::group::find_coordinator::coordinator_partition;
use super::{error_code_for_version, send_to_txn_coordinator};

pub(crate) async fn handle(
    ctx: RequestContext,
    request: AddOffsetsToTxnRequest,
) -> AddOffsetsToTxnResponse {
    let code = add(&ctx, &request).await.err().unwrap_or(ErrorCode::None);
    AddOffsetsToTxnResponse {
        error_code: error_code_for_version(&ctx, code.number()),
        ..Default::default()
    }
}

async fn add(ctx: &RequestContext, request: &AddOffsetsToTxnRequest) -> Result<(), ErrorCode> {
    let lookup = coordinator_partition(ctx, CONSUMER_OFFSETS, &request.group_id).await;
    let partition = TopicPartition::new(CONSUMER_OFFSETS, lookup.map_err(|(code, _)| code)?.index);
    let producer = ProducerEpoch { id: request.producer_id, epoch: request.producer_epoch };
    let operation = Operation::Add(producer, vec![partition]);
    send_to_txn_coordinator(ctx, &request.transactional_id, operation).await.map(drop)
}
