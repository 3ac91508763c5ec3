//! Handles InitProducerId (API key 22): assigns a producer ID and epoch to an idempotent or
//! transactional producer (KIP-98).
//!
//! As in Kafka, a producer without a transactional ID always gets a new producer ID, even if it
//! sends its previous one (KIP-360).

use engine::ProducerEpoch;
use engine::txn::Operation;
use wire::{ErrorCode, InitProducerIdRequest, InitProducerIdResponse};

use super::super::context::RequestContext;
use super::{error_code_for_version, next_producer_id, send_to_txn_coordinator};

pub(crate) async fn handle(
    ctx: RequestContext,
    request: InitProducerIdRequest,
) -> InitProducerIdResponse {
    let (error_code, producer_id, producer_epoch) = match init(&ctx, &request).await {
        Ok(producer) => (0, producer.id, producer.epoch),
        Err(code) => (error_code_for_version(&ctx, code.number()), -1, -1),
    };
    InitProducerIdResponse { error_code, producer_id, producer_epoch, ..Default::default() }
}

async fn init(
    ctx: &RequestContext,
    request: &InitProducerIdRequest,
) -> Result<ProducerEpoch, ErrorCode> {
    let expected = match (request.producer_id, request.producer_epoch) {
        (-1, -1) => None,
        (-1, _) | (_, -1) => return Err(ErrorCode::InvalidRequest),
        (id, epoch) => Some(ProducerEpoch { id, epoch }),
    };
    let timeout_ms = request.transaction_timeout_ms;
    match request.transactional_id.as_deref() {
        None => Ok(ProducerEpoch { id: next_producer_id(ctx).await?, epoch: 0 }),
        Some("") => Err(ErrorCode::InvalidRequest),
        Some(id) => {
            send_to_txn_coordinator(ctx, id, Operation::Init { timeout_ms, expected }).await
        }
    }
}
