//! Handles SaslAuthenticate (API key 36).

use wire::{SaslAuthenticateRequest, SaslAuthenticateResponse};

use crate::api::context::RequestContext;
use crate::api::error_message;

pub(crate) async fn handle(
    ctx: RequestContext,
    request: SaslAuthenticateRequest,
) -> SaslAuthenticateResponse {
    match ctx.context.authenticate(&request.auth_bytes).await {
        Ok((message, session_lifetime_ms)) => {
            // Counts the connection against the user's quota.
            ctx.resolve_quotas();
            SaslAuthenticateResponse {
                auth_bytes: message.into(),
                session_lifetime_ms,
                error_message: None,
                ..Default::default()
            }
        }
        Err((code, error)) => SaslAuthenticateResponse {
            error_code: code.number(),
            error_message: error_message(&error.context("Authentication failed")),
            ..Default::default()
        },
    }
}
