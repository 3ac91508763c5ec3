//! Answers ApiKey 67, AllocateProducerIds: a broker fetches producer ids to give away.
//! What it means is in `controller/requests.rs`.

use wire::{AllocateProducerIdsRequest, AllocateProducerIdsResponse};

use super::super::context::RequestContext;
use crate::controller::ControllerRequest;

pub(crate) async fn handle(
    ctx: RequestContext,
    request: AllocateProducerIdsRequest,
) -> AllocateProducerIdsResponse {
    request.handle(ctx.controller()).await
}
