//! Answers ApiKey 19, CreateTopics. What may be created is decided in [`engine::metadata`]; when the
//! answer is sent, the topics have leaders.

use wire::{CreateTopicsRequest, CreateTopicsResponse};

use super::super::context::RequestContext;
use crate::controller::ControllerRequest;

pub(crate) async fn handle(
    ctx: RequestContext,
    request: CreateTopicsRequest,
) -> CreateTopicsResponse {
    request.handle(ctx.controller()).await
}
