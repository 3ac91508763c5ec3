//! Handles AllocateProducerIds (API key 67): gives a broker a block of producer IDs. The logic is
//! in `controller/requests.rs`.

use wire::{AllocateProducerIdsRequest, AllocateProducerIdsResponse};

use super::super::context::RequestContext;
use crate::controller::ControllerRequest;

pub(crate) async fn handle(
    ctx: RequestContext,
    request: AllocateProducerIdsRequest,
) -> AllocateProducerIdsResponse {
    request.handle(ctx.controller()).await
}
