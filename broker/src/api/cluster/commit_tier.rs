//! Handles CommitTier (API key 10013): a partition leader commits a new manifest pointer. The logic
//! is in `controller/tiers.rs`.

use wire::{CommitTierRequest, CommitTierResponse};

use super::super::context::RequestContext;
use crate::controller::ControllerRequest;

pub(crate) async fn handle(ctx: RequestContext, request: CommitTierRequest) -> CommitTierResponse {
    request.handle(ctx.controller()).await
}
