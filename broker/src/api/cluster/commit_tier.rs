//! Answers ApiKey 10013, CommitTier: a leader says what of its partition is in the bucket.
//! What it means is in `controller/tiers.rs`.

use wire::{CommitTierRequest, CommitTierResponse};

use super::super::context::RequestContext;
use crate::controller::ControllerRequest;

pub(crate) async fn handle(ctx: RequestContext, request: CommitTierRequest) -> CommitTierResponse {
    request.handle(ctx.controller()).await
}
