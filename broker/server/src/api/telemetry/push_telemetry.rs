//! Handles PushTelemetry (API key 72): keeps a client's metrics for `/metrics`.

use engine::telemetry::{InvalidMetrics, Push, PushError, read_metrics};
use wire::record::compress::decompress;
use wire::record::{Codec, CompressError, Limits};
use wire::{ErrorCode, PushTelemetryRequest, PushTelemetryResponse};

use super::client_subscription;
use crate::api::context::RequestContext;

/// An error code, and the `result` label of the push counter.
type Rejection = (ErrorCode, &'static str);

const TOO_LARGE: Rejection = (ErrorCode::TelemetryTooLarge, "too_large");
const MALFORMED: Rejection = (ErrorCode::InvalidRecord, "invalid");

pub(crate) async fn handle(
    ctx: RequestContext,
    request: PushTelemetryRequest,
) -> PushTelemetryResponse {
    let (code, result) = accept(&ctx, &request).err().unwrap_or((ErrorCode::None, "accepted"));
    *ctx.context.apis.telemetry.pushes().entry(result).or_default() += 1;
    PushTelemetryResponse { error_code: code.number(), ..Default::default() }
}

fn accept(ctx: &RequestContext, request: &PushTelemetryRequest) -> Result<(), Rejection> {
    if request.client_instance_id.is_zero() {
        return Err(rejection(&PushError::InvalidInstance));
    }
    let client_subscription = client_subscription(ctx, request.client_instance_id);
    if client_subscription.id != request.subscription_id {
        return Err((ErrorCode::UnknownSubscriptionId, "outdated"));
    }
    let codec = Codec::from_bits(request.compression_type.into()).ok();
    let codec = codec.filter(|it| it.bits() == i16::from(request.compression_type));
    let codec = codec.ok_or((ErrorCode::UnsupportedCompressionType, "invalid"))?;
    let state = ctx.state();
    let limits = &state.settings.telemetry;
    let output_max = limits.max_bytes as usize;
    if request.metrics.len() > output_max {
        return Err(TOO_LARGE);
    }
    if client_subscription.prefixes.is_empty() {
        return Ok(());
    }
    let push = Push {
        instance: request.client_instance_id,
        client_id: ctx.client_id.as_deref().unwrap_or_default(),
        principal: ctx.context.session.identity().principal,
        is_restricted: !ctx.is_unrestricted(),
        assignment: &client_subscription,
        is_terminating: request.terminating,
    };
    let (telemetry, now) = (&ctx.context.apis.telemetry, ctx.received_at);
    telemetry.metrics().check(&push, now).map_err(|it| rejection(&it))?;
    // Clients do not compress an empty message.
    let codec = if request.metrics.is_empty() { Codec::None } else { codec };
    let message = decompress(codec, &request.metrics, Limits { output_max }).map_err(|error| {
        if matches!(error, CompressError::TooLarge { .. }) { TOO_LARGE } else { MALFORMED }
    })?;
    let series =
        read_metrics(&message, |name| client_subscription.includes(name)).map_err(|error| {
            match error {
                InvalidMetrics::TooLarge => TOO_LARGE,
                InvalidMetrics::Malformed => MALFORMED,
            }
        })?;
    telemetry
        .metrics()
        .store(&push, series, limits.series_max as usize, now)
        .map_err(|it| rejection(&it))
}

fn rejection(error: &PushError) -> Rejection {
    match error {
        PushError::InvalidInstance => (ErrorCode::InvalidRequest, "invalid"),
        PushError::TooEarly => (ErrorCode::ThrottlingQuotaExceeded, "too_early"),
        // With this code, clients try again after their interval.
        PushError::Full => (ErrorCode::ThrottlingQuotaExceeded, "full"),
    }
}
