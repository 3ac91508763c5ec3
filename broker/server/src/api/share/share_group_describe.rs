//! Handles ShareGroupDescribe (API key 77): members and their assignments.

use std::collections::BTreeSet;

use broker_base::errors::KafkaCode;
use engine::share::ShareError;
use wire::acl::Operation::Describe;
use wire::acl::ResourceType::{Group, Topic};
use wire::share_group_describe::response::DescribedGroup;
use wire::{ErrorCode, ShareGroupDescribeRequest, ShareGroupDescribeResponse, Str};

use super::into_response_fields;
use crate::api::context::RequestContext;

pub(crate) async fn handle(
    ctx: RequestContext,
    request: ShareGroupDescribeRequest,
) -> ShareGroupDescribeResponse {
    let (mut groups, mut distinct) = (Vec::new(), BTreeSet::new());
    for group_id in request.group_ids.into_iter().filter(|id| distinct.insert(id.clone())) {
        let (group, error_code, error_message) =
            into_response_fields(describe(&ctx, &group_id).await);
        let is_requested = request.include_authorized_operations && error_code == 0;
        let authorized_operations = ctx.authorized_operations(is_requested, Group, &group_id);
        groups.push(DescribedGroup {
            group_id,
            error_code,
            error_message,
            authorized_operations,
            ..group
        });
    }
    ShareGroupDescribeResponse { groups, ..Default::default() }
}

async fn describe(ctx: &RequestContext, id: &Str) -> Result<DescribedGroup, ShareError> {
    if !ctx.allows(Describe, Group, id) {
        return Err(ErrorCode::GroupAuthorizationFailed.into());
    }
    let (state, owned) = (ctx.state(), id.clone());
    let group = ctx
        .groups()
        .read(id, move |groups| groups.share_group(&owned).map(|it| it.describe(&state.image)));
    let group = group.await.map_err(|it| it.code())??;
    let mut topics = group.members.iter().flat_map(|it| &it.assignment.topic_partitions);
    if !topics.all(|it| ctx.allows(Describe, Topic, &it.topic_name)) {
        return Err(ErrorCode::TopicAuthorizationFailed.into());
    }
    Ok(group)
}
