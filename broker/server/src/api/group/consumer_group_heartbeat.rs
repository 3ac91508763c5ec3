//! Handles ConsumerGroupHeartbeat (API key 68, KIP-848).

use engine::group::ConsumerHeartbeat;
use wire::{ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse};

use super::super::context::RequestContext;
use super::incremental::{Failure, heartbeat};

pub(crate) async fn handle(
    ctx: RequestContext,
    mut request: ConsumerGroupHeartbeatRequest,
) -> ConsumerGroupHeartbeatResponse {
    // From version 1 on, members choose their ids (KIP-1082).
    if ctx.version == 0 && request.member_epoch == 0 && request.member_id.is_empty() {
        let random = || ctx.node().world.rng.next_u64("member-id");
        request.member_id = format!("{:016x}{:016x}", random(), random()).into();
    }
    let group = request.group_id.clone();
    let reply = heartbeat(&ctx, &group, |caller| ConsumerHeartbeat(request, caller));
    let Failure(error_code, error_message) = match reply.await {
        Ok(Ok(response)) => return response,
        Ok(Err(error)) => error.into(),
        Err(failure) => failure,
    };
    ConsumerGroupHeartbeatResponse { error_code, error_message, ..Default::default() }
}
