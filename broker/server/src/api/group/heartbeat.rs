//! Handles Heartbeat (API key 12): renews a member's session and reports whether the member must
//! rejoin.

use std::sync::Arc;

use broker_base::errors::KafkaCode;
use broker_coordinators::coordinator::Unavailable;
use engine::group::{HeartbeatRequest as GroupHeartbeat, MemberRef};
use wire::{ErrorCode, HeartbeatRequest, HeartbeatResponse};

use super::super::context::RequestContext;
use super::super::error_number;

pub(crate) async fn handle(ctx: RequestContext, request: HeartbeatRequest) -> HeartbeatResponse {
    let heartbeat = GroupHeartbeat {
        group: Arc::from(&*request.group_id),
        member: MemberRef {
            member_id: Arc::from(&*request.member_id),
            instance_id: request.group_instance_id.as_deref().map(Arc::from),
            generation: request.generation_id,
        },
    };
    let now = ctx.now();
    let result =
        ctx.groups().read(&request.group_id, move |groups| groups.heartbeat(&heartbeat, now));
    let code = match result.await {
        Ok(Ok(())) => ErrorCode::None,
        Ok(Err(error)) => KafkaCode::code(&error),
        // As in Kafka, heartbeats succeed while the coordinator is loading. An error would make
        // members rejoin needlessly.
        Err(Unavailable::Loading) if !request.group_id.is_empty() => ErrorCode::None,
        Err(unavailable) => unavailable.code(),
    };
    HeartbeatResponse { error_code: error_number(code), ..Default::default() }
}
