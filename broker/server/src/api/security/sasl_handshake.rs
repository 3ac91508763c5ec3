//! Handles SaslHandshake (API key 17).

use wire::{ErrorCode, SaslHandshakeRequest, SaslHandshakeResponse, Str};

use crate::api::context::RequestContext;

pub(crate) async fn handle(
    ctx: RequestContext,
    request: SaslHandshakeRequest,
) -> SaslHandshakeResponse {
    let session = &ctx.context.session;
    let result = match ctx.version {
        // Version 0 is followed by raw SASL tokens, which the broker reads only before the first
        // login. So version 0 cannot re-authenticate.
        0 if session.is_logged_in() => Err(ErrorCode::IllegalSaslState),
        _ => session.handshake(&ctx.node().security, &request.mechanism),
    };
    SaslHandshakeResponse {
        error_code: result.err().map_or(0, ErrorCode::number),
        mechanisms: session
            .listener
            .mechanisms
            .iter()
            .map(|it| Str::from_static(it.name()))
            .collect(),
        ..Default::default()
    }
}
