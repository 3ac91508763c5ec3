//! Handles GetTelemetrySubscriptions (API key 71): gives a client its instance id and the metrics
//! to push.

use wire::record::Codec;
use wire::{GetTelemetrySubscriptionsRequest, GetTelemetrySubscriptionsResponse, Str, Uuid};

use super::client_subscription;
use crate::api::context::RequestContext;

/// The accepted compression codecs, in order of preference.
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
    let client_subscription = client_subscription(&ctx, instance);
    GetTelemetrySubscriptionsResponse {
        client_instance_id: instance,
        subscription_id: client_subscription.id,
        accepted_compression_types: CODECS.map(|it| it.bits() as i8).into(),
        push_interval_ms: client_subscription.interval_ms,
        telemetry_max_bytes: ctx.state().settings.telemetry.max_bytes,
        // Request cumulative counters: Prometheus needs them, and they tolerate a lost push.
        delta_temporality: false,
        requested_metrics: client_subscription.prefixes.into_iter().map(Str::from).collect(),
        ..Default::default()
    }
}
