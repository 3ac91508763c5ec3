//! Handles AllocateProducerIds (API key 67): gives a broker a block of producer IDs. The logic is
//! in `controller/requests.rs`.

use broker_cluster::controller::ControllerRequest;
use wire::{AllocateProducerIdsRequest, AllocateProducerIdsResponse};

use super::super::context::RequestContext;

pub(crate) async fn handle(
    ctx: RequestContext,
    request: AllocateProducerIdsRequest,
) -> AllocateProducerIdsResponse {
    request.handle(ctx.controller()).await
}
