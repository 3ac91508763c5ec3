//! Handles DescribeMirrors (API key 10019): the definitions, and what the active controller has measured.

use std::sync::Arc;

use engine::metadata::Record;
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
    let mut record = Vec::new();
    if let Some(source) = request.former_source.as_deref()
        && let Some(former) = ctx.state().image.former_mirror(source)
    {
        Record::FormerMirror { source: source.into(), former: Some(Arc::clone(former)) }
            .encode(&mut record);
    }
    DescribeMirrorsResponse {
        error_code: code.number(),
        mirrors,
        former_mirror: record.into(),
        ..Default::default()
    }
}
