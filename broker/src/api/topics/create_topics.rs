//! Handles CreateTopics (API key 19). [`engine::metadata`] validates the request. The topics have
//! leaders by the time the response is sent.

use wire::{CreateTopicsRequest, CreateTopicsResponse};

use super::super::context::RequestContext;
use crate::controller::ControllerRequest;

pub(crate) async fn handle(
    ctx: RequestContext,
    request: CreateTopicsRequest,
) -> CreateTopicsResponse {
    request.handle(ctx.controller()).await
}
