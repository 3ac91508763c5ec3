//! Handles ExpireDelegationToken (API key 40), which is always refused.

use wire::{ExpireDelegationTokenRequest, ExpireDelegationTokenResponse};

use super::token_refusal;
use crate::api::context::RequestContext;

pub(crate) async fn handle(
    ctx: RequestContext,
    _: ExpireDelegationTokenRequest,
) -> ExpireDelegationTokenResponse {
    ExpireDelegationTokenResponse {
        error_code: token_refusal(&ctx),
        expiry_timestamp_ms: -1,
        ..Default::default()
    }
}
