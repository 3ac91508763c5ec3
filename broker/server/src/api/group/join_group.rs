//! Handles JoinGroup (API key 11). The response is delayed until the members have joined.
//! [`engine::group`] implements the protocol.

use std::net::IpAddr;
use std::sync::Arc;

use broker_base::errors::KafkaCode;
use bytes::Bytes;
use engine::group::{JoinReply, JoinRequest};
use wire::join_group::response::JoinGroupResponseMember;
use wire::{ErrorCode, JoinGroupRequest, JoinGroupResponse, Str};

use super::super::context::RequestContext;
use super::super::error_number;

pub(crate) async fn handle(ctx: RequestContext, request: JoinGroupRequest) -> JoinGroupResponse {
    let join = to_join_request(&ctx, &request);
    // Free the frame before the long wait, because it no longer counts against the memory budget.
    drop(request);
    let (group, member_id) = (Arc::clone(&join.group), Arc::clone(&join.member_id));
    match ctx.groups().request(&group, join).await {
        Ok(reply) => to_response(reply, ctx.version),
        Err(unavailable) => error_response(unavailable.code(), Str::from(&*member_id), ctx.version),
    }
}

fn to_join_request(ctx: &RequestContext, request: &JoinGroupRequest) -> JoinRequest {
    let rng = &ctx.node().world.rng;
    let new_member_id =
        u128::from(rng.next_u64("member-id")) << 64 | u128::from(rng.next_u64("member-id"));
    // Version 0 has no rebalance timeout, and uses the session timeout instead.
    let rebalance_timeout_ms =
        if ctx.version == 0 { request.session_timeout_ms } else { request.rebalance_timeout_ms };
    let protocols = request.protocols.iter().map(|protocol| {
        // Copy the metadata, so that the group does not keep the request's frame in memory.
        (Arc::from(&*protocol.name), Bytes::copy_from_slice(&protocol.metadata))
    });
    JoinRequest {
        group: Arc::from(&*request.group_id),
        member_id: Arc::from(&*request.member_id),
        instance_id: request.group_instance_id.as_deref().map(Arc::from),
        client_id: Arc::from(ctx.client_id.as_deref().unwrap_or_default()),
        client_host: Arc::from(java_address(ctx.context.peer.ip())),
        session_timeout_ms: request.session_timeout_ms,
        rebalance_timeout_ms,
        protocol_type: Arc::from(&*request.protocol_type),
        protocols: protocols.collect(),
        require_member_id: ctx.version >= 4,
        supports_skip_assignment: ctx.version >= 9,
        random_id: new_member_id,
        available_bytes: ctx.groups().memory.free(),
    }
}

fn to_response(reply: JoinReply, version: i16) -> JoinGroupResponse {
    let text = |text: &Arc<str>| Str::from(&**text);
    if let Some(error) = reply.error {
        return error_response(KafkaCode::code(&error), text(&reply.member_id), version);
    }
    let members = reply.members.into_iter().map(|member| JoinGroupResponseMember {
        member_id: text(&member.member_id),
        group_instance_id: member.instance_id.as_ref().map(text),
        metadata: member.metadata,
        ..Default::default()
    });
    JoinGroupResponse {
        generation_id: reply.generation,
        protocol_type: reply.protocol_type.as_ref().map(text),
        protocol_name: protocol_name(reply.protocol_name.as_ref().map(text), version),
        leader: text(&reply.leader),
        skip_assignment: version >= 9 && reply.skip_assignment,
        member_id: text(&reply.member_id),
        members: members.collect(),
        ..Default::default()
    }
}

fn error_response(code: ErrorCode, member_id: Str, version: i16) -> JoinGroupResponse {
    JoinGroupResponse {
        error_code: error_number(code),
        generation_id: -1,
        protocol_type: None,
        protocol_name: protocol_name(None, version),
        member_id,
        ..Default::default()
    }
}

/// Replaces a null name with an empty one before version 7, where the field is not nullable.
fn protocol_name(name: Option<Str>, version: i16) -> Option<Str> {
    if version >= 7 { name } else { Some(name.unwrap_or_default()) }
}

/// Formats an address as Java does, because Kafka's tools display and parse that format.
pub(in crate::api) fn java_address(address: IpAddr) -> String {
    match address.to_canonical() {
        IpAddr::V4(address) => format!("/{address}"),
        IpAddr::V6(address) => {
            let groups: Vec<String> =
                address.segments().iter().map(|group| format!("{group:x}")).collect();
            format!("/{}", groups.join(":"))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{java_address, protocol_name};

    #[test]
    fn addresses_are_formatted_as_in_java() {
        for (address, printed) in [
            ("127.0.0.1", "/127.0.0.1"),
            ("::1", "/0:0:0:0:0:0:0:1"),
            ("::ffff:10.1.2.3", "/10.1.2.3"),
            ("fe80::a0", "/fe80:0:0:0:0:0:0:a0"),
        ] {
            assert_eq!(java_address(address.parse().unwrap()), printed);
        }
    }

    #[test]
    fn protocol_name_is_nullable_from_version_7() {
        assert_eq!(protocol_name(None, 6).as_deref(), Some(""));
        assert_eq!(protocol_name(None, 7), None);
    }
}
