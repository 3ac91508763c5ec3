//! Answers ApiKey 29, DescribeAcls.

use wire::{DescribeAclsRequest, DescribeAclsResponse, ErrorCode, Str};

use super::super::context::RequestContext;
use super::super::number;
use super::NO_AUTHORIZER;

pub(crate) async fn handle(_: RequestContext, _: DescribeAclsRequest) -> DescribeAclsResponse {
    DescribeAclsResponse {
        error_code: number(ErrorCode::SecurityDisabled),
        error_message: Some(Str::from_static(NO_AUTHORIZER)),
        ..Default::default()
    }
}
