//! Answers ApiKey 50, DescribeUserScramCredentials. No user has credentials.

use wire::describe_user_scram_credentials::response::DescribeUserScramCredentialsResult;
use wire::{
    DescribeUserScramCredentialsRequest, DescribeUserScramCredentialsResponse, ErrorCode, Str,
};

use super::super::context::RequestContext;
use super::super::number;

pub(crate) async fn handle(
    _: RequestContext,
    request: DescribeUserScramCredentialsRequest,
) -> DescribeUserScramCredentialsResponse {
    let results =
        request.users.into_iter().flatten().map(|user| DescribeUserScramCredentialsResult {
            user: user.name,
            error_code: number(ErrorCode::ResourceNotFound),
            error_message: Some(Str::from_static("the user has no SCRAM credentials")),
            ..Default::default()
        });
    DescribeUserScramCredentialsResponse {
        results: results.collect(),
        error_message: None,
        ..Default::default()
    }
}
