//! Handles GetTelemetrySubscriptions (API key 71): gives a client its instance id and the metrics
//! to push.

use wire::record::Codec;
use wire::{GetTelemetrySubscriptionsRequest, GetTelemetrySubscriptionsResponse, Str, Uuid};

use super::assignment;
use crate::api::context::RequestContext;

/// In order of preference.
const CODECS: [Codec; 4] = [Codec::Zstd, Codec::Lz4, Codec::Gzip, Codec::Snappy];

pub(crate) async fn handle(
    ctx: RequestContext,
    request: GetTelemetrySubscriptionsRequest,
) -> GetTelemetrySubscriptionsResponse {
    let mut instance = request.client_instance_id;
    if instance.is_zero() {
        let mut bytes = [0; 16];
        ctx.node().world.rng.fill("client-instance", &mut bytes);
        instance = Uuid(bytes);
    }
    let assignment = assignment(&ctx, instance);
    GetTelemetrySubscriptionsResponse {
        client_instance_id: instance,
        subscription_id: assignment.id,
        accepted_compression_types: CODECS.map(|it| it.bits() as i8).into(),
        push_interval_ms: assignment.interval_ms,
        telemetry_max_bytes: ctx.state().settings.telemetry.max_bytes,
        // Prometheus needs cumulative counters, and they survive a lost push.
        delta_temporality: false,
        requested_metrics: assignment.prefixes.into_iter().map(Str::from).collect(),
        ..Default::default()
    }
}
