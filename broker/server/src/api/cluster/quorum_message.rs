//! Handles QuorumMessage (API key 10001): delivers a Raft message from another voter.

use wire::{QuorumMessageRequest, QuorumMessageResponse};

use super::super::context::RequestContext;

pub(crate) async fn handle(
    ctx: RequestContext,
    request: QuorumMessageRequest,
) -> QuorumMessageResponse {
    ctx.controller().quorum.deliver(request).await
}
