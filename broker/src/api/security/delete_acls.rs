//! Answers ApiKey 31, DeleteAcls.

use wire::delete_acls::response::DeleteAclsFilterResult;
use wire::{DeleteAclsRequest, DeleteAclsResponse, ErrorCode, Str};

use super::super::context::RequestContext;
use super::super::number;
use super::NO_AUTHORIZER;

pub(crate) async fn handle(_: RequestContext, request: DeleteAclsRequest) -> DeleteAclsResponse {
    let refused = DeleteAclsFilterResult {
        error_code: number(ErrorCode::SecurityDisabled),
        error_message: Some(Str::from_static(NO_AUTHORIZER)),
        ..Default::default()
    };
    DeleteAclsResponse {
        filter_results: vec![refused; request.filters.len()],
        ..Default::default()
    }
}
