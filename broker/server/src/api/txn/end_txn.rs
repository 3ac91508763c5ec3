//! Handles EndTxn (API key 26). Responds once the commit or abort is replicated in the transaction
//! log. The markers are written asynchronously.

use engine::ProducerEpoch;
use engine::txn::Operation;
use wire::{EndTxnRequest, EndTxnResponse};

use super::super::context::RequestContext;
use super::{error_code_for_version, send_to_txn_coordinator};

/// From this version on, each transaction has its own epoch (KIP-890).
const BUMP_SINCE: i16 = 5;

pub(crate) async fn handle(ctx: RequestContext, request: EndTxnRequest) -> EndTxnResponse {
    let operation = Operation::End {
        producer: ProducerEpoch { id: request.producer_id, epoch: request.producer_epoch },
        commit: request.committed,
        bump: ctx.version >= BUMP_SINCE,
    };
    match send_to_txn_coordinator(&ctx, &request.transactional_id, operation).await {
        Ok(next) => EndTxnResponse {
            producer_id: next.id,
            producer_epoch: next.epoch,
            ..Default::default()
        },
        Err(code) => EndTxnResponse {
            error_code: error_code_for_version(&ctx, code.number()),
            ..Default::default()
        },
    }
}
