//! Handles CreateDelegationToken (API key 38), which is always refused.

use wire::{CreateDelegationTokenRequest, CreateDelegationTokenResponse};

use super::token_refusal;
use crate::api::context::RequestContext;

pub(crate) async fn handle(
    ctx: RequestContext,
    _: CreateDelegationTokenRequest,
) -> CreateDelegationTokenResponse {
    CreateDelegationTokenResponse {
        error_code: token_refusal(&ctx),
        issue_timestamp_ms: -1,
        expiry_timestamp_ms: -1,
        max_timestamp_ms: -1,
        ..Default::default()
    }
}
