//! Handles AlterPartition (API key 56): a partition leader changes its ISR. The logic is in
//! `controller/requests.rs`.

use wire::{AlterPartitionRequest, AlterPartitionResponse};

use super::super::context::RequestContext;
use crate::controller::ControllerRequest;

pub(crate) async fn handle(
    ctx: RequestContext,
    request: AlterPartitionRequest,
) -> AlterPartitionResponse {
    request.handle(ctx.controller()).await
}
