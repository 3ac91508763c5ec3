//! Answers ApiKey 10001, QuorumMessage: what another voter says to the one on this node.

use wire::{QuorumMessageRequest, QuorumMessageResponse};

use super::super::context::RequestContext;

pub(crate) async fn handle(
    ctx: RequestContext,
    request: QuorumMessageRequest,
) -> QuorumMessageResponse {
    ctx.controller().quorum.deliver(request).await
}
