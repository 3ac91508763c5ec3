//! Handles SyncGroup (API key 14): the group leader submits the assignments, and each member
//! receives its own.

use std::sync::Arc;

use broker_base::errors::KafkaCode;
use broker_coordinators::coordinator::Unavailable;
use bytes::Bytes;
use engine::group::{MemberRef, SyncRequest};
use wire::{ErrorCode, Str, SyncGroupRequest, SyncGroupResponse};

use super::super::context::RequestContext;
use super::super::error_number;

pub(crate) async fn handle(ctx: RequestContext, request: SyncGroupRequest) -> SyncGroupResponse {
    let error_response = |code| SyncGroupResponse { error_code: error_number(code), ..empty() };
    let has_protocol = request.protocol_type.is_some() && request.protocol_name.is_some();
    if ctx.version >= 5 && !has_protocol {
        return error_response(ErrorCode::InconsistentGroupProtocol);
    }
    let sync = to_sync_request(&request);
    // Free the frame before the long wait, because it no longer counts against the memory budget.
    drop(request);
    let group = Arc::clone(&sync.group);
    match ctx.groups().request(&group, sync).await {
        Ok(Ok(reply)) => SyncGroupResponse {
            protocol_type: reply.protocol_type.as_deref().map(Str::from),
            protocol_name: reply.protocol_name.as_deref().map(Str::from),
            assignment: reply.assignment,
            ..empty()
        },
        Ok(Err(error)) => error_response(KafkaCode::code(&error)),
        Err(unavailable) => error_response(unavailable_code(unavailable)),
    }
}

/// Maps an unavailable coordinator to an error code. A loading coordinator has lost any rebalance
/// in progress, so members must rejoin. `COORDINATOR_LOAD_IN_PROGRESS` would not achieve that,
/// because the Java consumer treats it as fatal here.
fn unavailable_code(unavailable: Unavailable) -> ErrorCode {
    match unavailable {
        Unavailable::Loading => ErrorCode::RebalanceInProgress,
        other => other.code(),
    }
}

fn empty() -> SyncGroupResponse {
    SyncGroupResponse { protocol_type: None, protocol_name: None, ..Default::default() }
}

fn to_sync_request(request: &SyncGroupRequest) -> SyncRequest {
    let assignments = request.assignments.iter().map(|it| {
        // Copy the assignment, so that the group does not keep the request's frame in memory.
        (Arc::from(&*it.member_id), Bytes::copy_from_slice(&it.assignment))
    });
    SyncRequest {
        group: Arc::from(&*request.group_id),
        member: MemberRef {
            member_id: Arc::from(&*request.member_id),
            instance_id: request.group_instance_id.as_deref().map(Arc::from),
            generation: request.generation_id,
        },
        protocol_type: request.protocol_type.as_deref().map(Arc::from),
        protocol_name: request.protocol_name.as_deref().map(Arc::from),
        assignments: assignments.collect(),
    }
}

#[cfg(test)]
mod tests {
    use wire::ErrorCode;

    use super::{Unavailable, unavailable_code};

    #[test]
    fn loading_coordinator_makes_members_rejoin() {
        assert_eq!(unavailable_code(Unavailable::Loading), ErrorCode::RebalanceInProgress);
        assert_eq!(unavailable_code(Unavailable::NotCoordinator), ErrorCode::NotCoordinator);
    }
}
