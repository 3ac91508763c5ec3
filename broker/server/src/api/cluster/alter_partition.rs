//! Handles AlterPartition (API key 56): a partition leader changes its ISR. The logic is in
//! `controller/requests.rs`.

use broker_cluster::controller::ControllerRequest;
use wire::{AlterPartitionRequest, AlterPartitionResponse};

use super::super::context::RequestContext;

pub(crate) async fn handle(
    ctx: RequestContext,
    request: AlterPartitionRequest,
) -> AlterPartitionResponse {
    request.handle(ctx.controller()).await
}
