//! Handles FetchSchemas (API key 10016): returns batches of the schema registry's log to another
//! broker.

use broker_coordinators::registry::{Position, Unavailable};
use wire::{ErrorCode, FetchSchemasRequest, FetchSchemasResponse};

use super::super::context::RequestContext;

pub(crate) async fn handle(
    ctx: RequestContext,
    request: FetchSchemasRequest,
) -> FetchSchemasResponse {
    let from =
        Position { topic: request.topic_id, epoch: request.leader_epoch, offset: request.offset };
    let read = match ctx.node().lifecycle.is_serving() {
        true => ctx.shard().registry_log().read(from).await,
        false => Err(Unavailable::Starting),
    };
    match read {
        Ok((batches, end_offset)) => {
            FetchSchemasResponse { batches, end_offset, ..Default::default() }
        }
        Err(reason) => FetchSchemasResponse {
            error_code: ErrorCode::LeaderNotAvailable.number(),
            error_message: reason.to_string().into(),
            ..Default::default()
        },
    }
}
