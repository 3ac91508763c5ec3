//! Answers ApiKey 56, AlterPartition: a leader says who is in sync.
//! What it means is in `controller/requests.rs`.

use wire::{AlterPartitionRequest, AlterPartitionResponse};

use super::super::context::RequestContext;
use crate::controller::ControllerRequest;

pub(crate) async fn handle(
    ctx: RequestContext,
    request: AlterPartitionRequest,
) -> AlterPartitionResponse {
    request.handle(ctx.controller()).await
}
