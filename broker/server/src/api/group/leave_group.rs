//! Handles LeaveGroup (API key 13): removes one member or, from version 3, several (KIP-345).

use std::sync::Arc;

use broker_base::errors::KafkaCode;
use engine::group::{GroupError, LeaveReply, LeaveRequest, LeavingMember};
use wire::leave_group::response::MemberResponse;
use wire::{ErrorCode, LeaveGroupRequest, LeaveGroupResponse, Str};

use super::super::context::RequestContext;
use super::super::error_number;

/// The first version with several members in one request.
const BATCHED_SINCE: i16 = 3;

pub(crate) async fn handle(ctx: RequestContext, request: LeaveGroupRequest) -> LeaveGroupResponse {
    let members = if ctx.version >= BATCHED_SINCE {
        let members = request.members.iter().map(|member| LeavingMember {
            member_id: Arc::from(&*member.member_id),
            instance_id: member.group_instance_id.as_deref().map(Arc::from),
        });
        members.collect()
    } else {
        vec![LeavingMember { member_id: Arc::from(&*request.member_id), instance_id: None }]
    };
    let leave = LeaveRequest { group: Arc::from(&*request.group_id), members };
    match ctx.groups().request(&request.group_id, leave).await {
        Ok(reply) => to_response(reply, ctx.version),
        Err(unavailable) => LeaveGroupResponse {
            error_code: error_number(unavailable.code()),
            ..Default::default()
        },
    }
}

fn to_response(reply: LeaveReply, version: i16) -> LeaveGroupResponse {
    let code = |error: Option<GroupError>| {
        error_number(error.as_ref().map_or(ErrorCode::None, KafkaCode::code))
    };
    if version < BATCHED_SINCE {
        let member_error = reply.members.first().and_then(|(_, error)| *error);
        let error_code = code(reply.error.or(member_error));
        return LeaveGroupResponse { error_code, ..Default::default() };
    }
    let members = reply.members.into_iter().map(|(member, error)| MemberResponse {
        member_id: Str::from(&*member.member_id),
        group_instance_id: member.instance_id.as_deref().map(Str::from),
        error_code: code(error),
        ..Default::default()
    });
    LeaveGroupResponse {
        error_code: code(reply.error),
        members: members.collect(),
        ..Default::default()
    }
}

#[cfg(test)]
mod tests {
    use engine::group::{GroupError, LeaveReply, LeavingMember};

    use super::to_response;

    #[test]
    fn member_error_is_the_top_level_error_before_version_3() {
        let member = LeavingMember { member_id: "m".into(), instance_id: None };
        let members = vec![(member, Some(GroupError::UnknownMemberId))];
        let reply = LeaveReply { error: None, members };
        for version in 0..3 {
            assert_eq!(to_response(reply.clone(), version).error_code, 25);
        }
        let batched = to_response(reply, 3);
        assert_eq!((batched.error_code, batched.members[0].error_code), (0, 25));
    }
}
