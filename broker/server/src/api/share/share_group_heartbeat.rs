//! Handles ShareGroupHeartbeat (API key 76): joins, stays in or leaves a share group.

use wire::{ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse};

use super::into_response_fields;
use crate::api::context::RequestContext;
use crate::api::group::join_group::java_address;

pub(crate) async fn handle(
    ctx: RequestContext,
    request: ShareGroupHeartbeatRequest,
) -> ShareGroupHeartbeatResponse {
    let (group, client_id) = (request.group_id.clone(), ctx.client_id.clone().unwrap_or_default());
    let host = java_address(ctx.context.peer.ip());
    let software = ctx.context.software().0.to_owned();
    let result = ctx
        .groups()
        .share_step(&group, move |step| step.heartbeat(&request, &client_id, &host, &software));
    let (response, error_code, error_message) = into_response_fields(result.await);
    ShareGroupHeartbeatResponse { error_code, error_message, ..response }
}
