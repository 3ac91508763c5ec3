//! Handles DescribeAcls (API key 29).

use wire::acl::AclFilter;
use wire::describe_acls::response::{AclDescription, DescribeAclsResource};
use wire::{DescribeAclsRequest, DescribeAclsResponse, ErrorCode, Str};

use super::{Outcome, failure, require_authorizer};
use crate::api::context::RequestContext;

pub(crate) async fn handle(
    ctx: RequestContext,
    request: DescribeAclsRequest,
) -> DescribeAclsResponse {
    match describe(&ctx, &request) {
        Ok(resources) => {
            DescribeAclsResponse { resources, error_message: None, ..Default::default() }
        }
        Err((error_code, error_message)) => {
            DescribeAclsResponse { error_code, error_message, ..Default::default() }
        }
    }
}

fn describe(
    ctx: &RequestContext,
    request: &DescribeAclsRequest,
) -> Outcome<Vec<DescribeAclsResource>> {
    require_authorizer(ctx)?;
    let filter = AclFilter::from_parts(
        [
            request.resource_type_filter,
            request.pattern_type_filter,
            request.operation,
            request.permission_type,
        ],
        [&request.resource_name_filter, &request.principal_filter, &request.host_filter]
            .map(Option::as_deref),
    );
    let Some(filter) = filter else {
        return failure(ErrorCode::InvalidRequest, &"the filter has an unknown code");
    };
    let state = ctx.state();
    let acls: Vec<_> =
        state.image.security().acls.iter().filter(|acl| filter.matches(acl)).collect();
    let by_pattern = acls.chunk_by(|a, b| {
        (a.resource_type, a.pattern_type, &a.resource_name)
            == (b.resource_type, b.pattern_type, &b.resource_name)
    });
    let resources = by_pattern.map(|acls| {
        let entries = acls.iter().map(|acl| AclDescription {
            principal: Str::from(&acl.principal),
            host: Str::from(&acl.host),
            operation: acl.operation as i8,
            permission_type: acl.permission as i8,
            ..Default::default()
        });
        DescribeAclsResource {
            resource_type: acls[0].resource_type as i8,
            resource_name: Str::from(&acls[0].resource_name),
            pattern_type: acls[0].pattern_type as i8,
            acls: entries.collect(),
            ..Default::default()
        }
    });
    Ok(resources.collect())
}
