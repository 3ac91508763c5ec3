//! Handles DescribeGroups (API key 15): returns the state and members of groups.

use std::collections::BTreeSet;
use std::sync::Arc;

use broker_base::errors::KafkaCode;
use engine::group::{GroupDescription, MemberDescription};
use wire::acl::ResourceType;
use wire::describe_groups::response::{DescribedGroup, DescribedGroupMember};
use wire::{DescribeGroupsRequest, DescribeGroupsResponse, ErrorCode, Str};

use super::super::context::RequestContext;
use super::super::error_number;

/// The first version in which an unknown group is an error (KIP-1043). Earlier versions report it
/// as `Dead`.
const NOT_FOUND_SINCE: i16 = 6;

pub(crate) async fn handle(
    ctx: RequestContext,
    request: DescribeGroupsRequest,
) -> DescribeGroupsResponse {
    let mut groups = Vec::new();
    // A group that is listed twice is described once, because its description can be far larger
    // than its name.
    let mut seen = BTreeSet::new();
    for group_id in request.groups {
        if !seen.insert(group_id.clone()) {
            continue;
        }
        let group: Arc<str> = Arc::from(&*group_id);
        let result = ctx.groups().read(&group_id, move |groups| groups.describe(&group)).await;
        let mut described = match result {
            Ok(Some(description)) => describe(description),
            Ok(None) => not_found(&group_id, ctx.version),
            Err(unavailable) => {
                DescribedGroup { error_code: error_number(unavailable.code()), ..empty() }
            }
        };
        if described.error_code == 0 {
            described.authorized_operations = ctx.authorized_operations(
                request.include_authorized_operations,
                ResourceType::Group,
                &group_id,
            );
        }
        groups.push(DescribedGroup { group_id, ..described });
    }
    DescribeGroupsResponse { groups, ..Default::default() }
}

fn empty() -> DescribedGroup {
    DescribedGroup { error_message: None, ..Default::default() }
}

fn not_found(group_id: &str, version: i16) -> DescribedGroup {
    let dead = DescribedGroup { group_state: Str::from_static("Dead"), ..empty() };
    if version < NOT_FOUND_SINCE {
        return dead;
    }
    DescribedGroup {
        error_code: error_number(ErrorCode::GroupIdNotFound),
        error_message: Some(format!("Group {group_id} not found.").into()),
        ..dead
    }
}

fn describe(description: GroupDescription) -> DescribedGroup {
    DescribedGroup {
        group_state: Str::from(description.state.to_string()),
        protocol_type: Str::from(&*description.protocol_type),
        protocol_data: Str::from(&*description.protocol_name),
        members: description.members.into_iter().map(describe_member).collect(),
        ..empty()
    }
}

fn describe_member(member: MemberDescription) -> DescribedGroupMember {
    DescribedGroupMember {
        member_id: Str::from(&*member.member_id),
        group_instance_id: member.instance_id.as_deref().map(Str::from),
        client_id: Str::from(&*member.client_id),
        client_host: Str::from(&*member.client_host),
        member_metadata: member.metadata,
        member_assignment: member.assignment,
        ..Default::default()
    }
}

#[cfg(test)]
mod tests {
    use super::not_found;

    #[test]
    fn unknown_group_is_dead_and_also_an_error_from_version_6() {
        for (version, error_code, has_message) in [(0, 0, false), (5, 0, false), (6, 69, true)] {
            let group = not_found("g", version);
            assert_eq!((group.error_code, &*group.group_state), (error_code, "Dead"));
            assert_eq!(group.error_message.as_deref(), has_message.then_some("Group g not found."));
        }
    }
}
