//! Answers ApiKey 56, AlterPartition: a leader says who is in sync.
//! What it means is in `controller/requests.rs`.

use wire::{AlterPartitionRequest, AlterPartitionResponse};

use super::super::context::RequestContext;
use crate::controller::Ask;

pub(crate) async fn handle(
    call: RequestContext,
    request: AlterPartitionRequest,
) -> AlterPartitionResponse {
    request.answer(call.controller()).await
}
