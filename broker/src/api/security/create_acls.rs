//! Answers ApiKey 30, CreateAcls.

use wire::create_acls::response::AclCreationResult;
use wire::{CreateAclsRequest, CreateAclsResponse, ErrorCode, Str};

use super::super::context::RequestContext;
use super::super::number;
use super::NO_AUTHORIZER;

pub(crate) async fn handle(_: RequestContext, request: CreateAclsRequest) -> CreateAclsResponse {
    let refused = AclCreationResult {
        error_code: number(ErrorCode::SecurityDisabled),
        error_message: Some(Str::from_static(NO_AUTHORIZER)),
        ..Default::default()
    };
    CreateAclsResponse { results: vec![refused; request.creations.len()], ..Default::default() }
}
