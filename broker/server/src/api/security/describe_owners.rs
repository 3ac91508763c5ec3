//! Handles DescribeOwners (API key 10023): who declares an object, and whether a change to it would be refused.

use schemas::registry::topic_of_subject;
use wire::acl::Operation::{Alter, Describe};
use wire::acl::ResourceType;
use wire::describe_owners::response::OwnedObject;
use wire::ownership::{Change, Object, ObjectKind, Ownership};
use wire::{DescribeOwnersRequest, DescribeOwnersResponse, ErrorCode};

use crate::api::context::RequestContext;
use crate::api::error_message;

pub(crate) async fn handle(
    ctx: RequestContext,
    request: DescribeOwnersRequest,
) -> DescribeOwnersResponse {
    respond(&ctx, &request).unwrap_or_else(|| DescribeOwnersResponse {
        error_code: ErrorCode::InvalidRequest.number(),
        error_message: Some("unknown or missing kind, or unknown change".into()),
        ..Default::default()
    })
}

fn respond(
    ctx: &RequestContext,
    request: &DescribeOwnersRequest,
) -> Option<DescribeOwnersResponse> {
    let state = ctx.state();
    let mut response = DescribeOwnersResponse {
        metadata_version: state.version.cast_signed(),
        ..Default::default()
    };
    let kind = match &request.kind {
        Some(kind) => Some(ObjectKind::parse(kind)?),
        None => None,
    };
    let Some(name) = &request.name else {
        let selected = state
            .image
            .owners()
            .filter(|(it, _)| kind.is_none_or(|kind| kind == it.kind) && may_describe(ctx, it));
        response.objects =
            selected.map(|(object, ownership)| describe(ctx, object, ownership)).collect();
        return Some(response);
    };
    let object = Object::new(kind?, name);
    if may_describe(ctx, &object) {
        response
            .objects
            .extend(state.image.ownership(&object).map(|it| describe(ctx, &object, it)));
        if let Some(change) = &request.change {
            let result = state.image.check_change(&ctx.actor(), &object, Change::parse(change)?);
            response.refusal = result.as_ref().err().and_then(error_message);
        }
    }
    Some(response)
}

fn may_describe(ctx: &RequestContext, object: &Object) -> bool {
    match object.kind {
        ObjectKind::Cluster | ObjectKind::User => ctx.would_allow_on_cluster(Describe),
        ObjectKind::Topic => ctx.would_allow(Describe, ResourceType::Topic, &object.name),
        ObjectKind::Group => ctx.would_allow(Describe, ResourceType::Group, &object.name),
        ObjectKind::Subject => {
            ctx.would_allow(Describe, ResourceType::Topic, &topic_of_subject(&object.name))
        }
    }
}

fn describe(ctx: &RequestContext, object: &Object, ownership: &Ownership) -> OwnedObject {
    let memory = if ctx.would_allow_on_cluster(Alter) { ownership.memory.as_deref() } else { None };
    OwnedObject {
        kind: object.kind.name().into(),
        name: (*object.name).into(),
        owner: ownership.owner.to_string().into(),
        protection: ownership.protection.name().into(),
        used_by: ownership.used_by.as_ref().map(|it| it.to_string().into()),
        is_orphaned: ownership.is_orphaned,
        memory: memory.unwrap_or_default().into(),
        ..Default::default()
    }
}
