//! Handles DeleteGroups (API key 42): deletes empty groups and their offsets.

use std::collections::BTreeSet;
use std::sync::Arc;

use broker_base::errors::KafkaCode;
use engine::group::DeleteGroup;
use wire::delete_groups::response::DeletableGroupResult;
use wire::ownership::{Change, ObjectKind};
use wire::{DeleteGroupsRequest, DeleteGroupsResponse, ErrorCode, Str};

use super::super::context::RequestContext;
use super::super::error_number;

pub(crate) async fn handle(
    ctx: RequestContext,
    request: DeleteGroupsRequest,
) -> DeleteGroupsResponse {
    let mut results = Vec::with_capacity(request.groups_names.len());
    // A group that is listed twice is deleted once and gets one result.
    let mut seen = BTreeSet::new();
    for group_id in request.groups_names {
        if !seen.insert(group_id.clone()) {
            continue;
        }
        if let Err(refusal) = ctx.check_change(ObjectKind::Group, &group_id, Change::Delete) {
            results.push(DeletableGroupResult {
                group_id,
                error_code: error_number(refusal.code()),
                error_message: Some(refusal.to_string().into()),
                ..Default::default()
            });
            continue;
        }
        let delete = DeleteGroup(Arc::from(&*group_id));
        let code = match ctx.groups().request(&group_id, delete).await {
            Ok(Ok(())) => ErrorCode::None,
            Ok(Err(error)) => KafkaCode::code(&error),
            Err(unavailable) => unavailable.code(),
        };
        let error_message = (code != ErrorCode::None).then(|| Str::from_static(code.text()));
        let error_code = error_number(code);
        results.push(DeletableGroupResult {
            group_id,
            error_code,
            error_message,
            ..Default::default()
        });
    }
    DeleteGroupsResponse { results, ..Default::default() }
}
