//! Handles DescribeDelegationToken (API key 41), which is always refused.

use wire::{DescribeDelegationTokenRequest, DescribeDelegationTokenResponse};

use super::token_refusal;
use crate::api::context::RequestContext;

pub(crate) async fn handle(
    ctx: RequestContext,
    _: DescribeDelegationTokenRequest,
) -> DescribeDelegationTokenResponse {
    DescribeDelegationTokenResponse { error_code: token_refusal(&ctx), ..Default::default() }
}
