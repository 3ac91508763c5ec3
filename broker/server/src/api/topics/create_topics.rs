//! Handles CreateTopics (API key 19). [`engine::metadata`] validates the request. The topics have
//! leaders by the time the response is sent.

use broker_cluster::controller::ControllerRequest;
use wire::{CreateTopicsRequest, CreateTopicsResponse};

use super::super::context::RequestContext;

pub(crate) async fn handle(
    ctx: RequestContext,
    request: CreateTopicsRequest,
) -> CreateTopicsResponse {
    request.handle(ctx.controller()).await
}
