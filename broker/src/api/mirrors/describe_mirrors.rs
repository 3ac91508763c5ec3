//! Handles DescribeMirrors (API key 10019): the definitions, and what the active controller has measured.

use wire::{DescribeMirrorsRequest, DescribeMirrorsResponse, ErrorCode};

use super::super::context::RequestContext;

pub(crate) async fn handle(
    ctx: RequestContext,
    request: DescribeMirrorsRequest,
) -> DescribeMirrorsResponse {
    let shared = &ctx.shard().mirrors.shared;
    let mirrors = shared.describe(ctx.node(), request.name.as_deref(), request.include_topics);
    let code =
        if ctx.node().leadership().is_active { ErrorCode::None } else { ErrorCode::NotController };
    DescribeMirrorsResponse { error_code: code.number(), mirrors, ..Default::default() }
}
