//! Handles RenewDelegationToken (API key 39), which is always refused.

use wire::{RenewDelegationTokenRequest, RenewDelegationTokenResponse};

use super::token_refusal;
use crate::api::context::RequestContext;

pub(crate) async fn handle(
    ctx: RequestContext,
    _: RenewDelegationTokenRequest,
) -> RenewDelegationTokenResponse {
    RenewDelegationTokenResponse {
        error_code: token_refusal(&ctx),
        expiry_timestamp_ms: -1,
        ..Default::default()
    }
}
