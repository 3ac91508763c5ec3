//! Answers ApiKey 14, SyncGroup: the leader hands in the assignment, everybody gets their part of it.

use std::sync::Arc;

use bytes::Bytes;
use engine::group::{MemberRef, SyncRequest};
use wire::{ErrorCode, Str, SyncGroupRequest, SyncGroupResponse};

use super::super::context::RequestContext;
use super::super::number;
use crate::coordinator::Unavailable;
use crate::errors::KafkaCode;

pub(crate) async fn handle(call: RequestContext, request: SyncGroupRequest) -> SyncGroupResponse {
    let refused = |code| SyncGroupResponse { error_code: number(code), ..empty() };
    let names_protocol = request.protocol_type.is_some() && request.protocol_name.is_some();
    if call.version >= 5 && !names_protocol {
        return refused(ErrorCode::InconsistentGroupProtocol);
    }
    let asked = read(&request);
    // The answer may be long in coming, and nobody counts the frame any more.
    drop(request);
    let group = Arc::clone(&asked.group);
    match call.groups().request(&group, asked).await {
        Ok(Ok(reply)) => SyncGroupResponse {
            protocol_type: reply.protocol_type.as_deref().map(Str::from),
            protocol_name: reply.protocol_name.as_deref().map(Str::from),
            assignment: reply.assignment,
            ..empty()
        },
        Ok(Err(error)) => refused(KafkaCode::code(&error)),
        Err(unavailable) => refused(code(unavailable)),
    }
}

/// A coordinator that reads its log knows nothing of a rebalance that was under way: its members are to join again. At
/// `COORDINATOR_LOAD_IN_PROGRESS` Java's consumer would not: here it takes that for fatal.
fn code(unavailable: Unavailable) -> ErrorCode {
    match unavailable {
        Unavailable::Loading => ErrorCode::RebalanceInProgress,
        other => other.code(),
    }
}

fn empty() -> SyncGroupResponse {
    SyncGroupResponse { protocol_type: None, protocol_name: None, ..Default::default() }
}

fn read(request: &SyncGroupRequest) -> SyncRequest {
    let assignments = request.assignments.iter().map(|one| {
        // A copy: what a group keeps must not keep the request's frame.
        (Arc::from(&*one.member_id), Bytes::copy_from_slice(&one.assignment))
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

    use super::{Unavailable, code};

    #[test]
    fn a_coordinator_that_loads_has_members_join_again() {
        assert_eq!(code(Unavailable::Loading), ErrorCode::RebalanceInProgress);
        assert_eq!(code(Unavailable::NotCoordinator), ErrorCode::NotCoordinator);
    }
}
