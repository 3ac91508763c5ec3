//! Handles DeleteAcls (API key 31).

use std::sync::Arc;

use wire::acl::{Acl, AclFilter};
use wire::delete_acls::response::{DeleteAclsFilterResult, DeleteAclsMatchingAcl};
use wire::{DeleteAclsRequest, DeleteAclsResponse, Str};

use super::{Outcome, decide, require_authorizer};
use crate::api::context::RequestContext;

pub(crate) async fn handle(ctx: RequestContext, request: DeleteAclsRequest) -> DeleteAclsResponse {
    let filters = filters(&request);
    response(match require_authorizer(&ctx) {
        Ok(()) => {
            decide(&ctx, filters.len(), |controller| controller.security().delete_acls(filters))
                .await
        }
        Err(error) => vec![Err(error); filters.len()],
    })
}

pub(in crate::api) fn filters(request: &DeleteAclsRequest) -> Vec<Option<AclFilter>> {
    let filters = request.filters.iter().map(|it| {
        AclFilter::from_parts(
            [it.resource_type_filter, it.pattern_type_filter, it.operation, it.permission_type],
            [&it.resource_name_filter, &it.principal_filter, &it.host_filter].map(Option::as_deref),
        )
    });
    filters.collect()
}

pub(in crate::api) fn response(outcomes: Vec<Outcome<Vec<Arc<Acl>>>>) -> DeleteAclsResponse {
    let results = outcomes.into_iter().map(|outcome| {
        let deleted = outcome.iter().flatten().map(|acl| DeleteAclsMatchingAcl {
            error_message: None,
            resource_type: acl.resource_type as i8,
            resource_name: Str::from(&acl.resource_name),
            pattern_type: acl.pattern_type as i8,
            principal: Str::from(&acl.principal),
            host: Str::from(&acl.host),
            operation: acl.operation as i8,
            permission_type: acl.permission as i8,
            ..Default::default()
        });
        let matching_acls = deleted.collect();
        let (error_code, error_message) = outcome.err().unwrap_or_default();
        DeleteAclsFilterResult { error_code, error_message, matching_acls, ..Default::default() }
    });
    DeleteAclsResponse { filter_results: results.collect(), ..Default::default() }
}
