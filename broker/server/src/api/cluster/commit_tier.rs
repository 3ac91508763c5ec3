//! Handles CommitTier (API key 10013): a partition leader commits a pointer to a new manifest, the
//! object that lists the partition's segments in remote storage. The logic is in
//! `controller/tiers.rs`.

use broker_cluster::controller::ControllerRequest;
use wire::{CommitTierRequest, CommitTierResponse};

use super::super::context::RequestContext;

pub(crate) async fn handle(ctx: RequestContext, request: CommitTierRequest) -> CommitTierResponse {
    request.handle(ctx.controller()).await
}
