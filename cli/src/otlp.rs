//! Exports a broker's spans to a collector, as OTLP over HTTP. A slow or unavailable collector does
//! not affect the broker; spans are dropped instead.

use std::error::Error;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use broker::{RunningBroker, Span};
use hyper_rustls::HttpsConnectorBuilder;
use opentelemetry::trace::{SpanContext, SpanId, SpanKind, Status, TraceFlags, TraceState};
use opentelemetry::{InstrumentationScope, KeyValue};
use opentelemetry_http::hyper::HyperClient;
use opentelemetry_otlp::{Protocol, SpanExporter, WithExportConfig, WithHttpConfig};
use opentelemetry_sdk::Resource;
use opentelemetry_sdk::trace::{SpanData, SpanEvents, SpanExporter as _, SpanLinks};
use tokio::sync::mpsc;
use world::{Clock, World};

/// The collector's path for traces.
const TRACES_PATH: &str = "/v1/traces";
const EXPORT_TIMEOUT: Duration = Duration::from_secs(10);
/// The maximum number of spans per request. Requests are spaced by `EXPORT_INTERVAL`, because the
/// quorum runs on the same thread.
const MAX_BATCH_SIZE: usize = 512;
const EXPORT_INTERVAL: Duration = Duration::from_millis(250);

/// Exports the spans of the broker with this node ID to `endpoint`, until the broker stops.
///
/// # Errors
/// If `endpoint` is not a valid URL, or it uses HTTPS and the host has no root certificates.
pub(crate) fn export(
    world: &World,
    running: &RunningBroker,
    node: i32,
    endpoint: &str,
) -> Result<(), Box<dyn Error>> {
    let builder = SpanExporter::builder().with_http().with_protocol(Protocol::HttpBinary);
    let builder = if endpoint.starts_with("https://") {
        let provider = rustls::crypto::aws_lc_rs::default_provider();
        let tls =
            HttpsConnectorBuilder::new().with_provider_and_native_roots(provider)?.https_only();
        builder.with_http_client(HyperClient::new(tls.enable_http1().build(), EXPORT_TIMEOUT, None))
    } else {
        builder.with_http_client(HyperClient::with_default_connector(EXPORT_TIMEOUT, None))
    };
    let base = endpoint.trim_end_matches('/').trim_end_matches(TRACES_PATH);
    let mut exporter = builder.with_endpoint(format!("{base}{TRACES_PATH}")).build()?;
    let resource = Resource::builder().with_service_name("klamm").with_attributes([
        KeyValue::new("service.version", env!("CARGO_PKG_VERSION")),
        KeyValue::new("service.namespace", running.cluster_id().to_owned()),
        KeyValue::new("service.instance.id", node.to_string()),
    ]);
    exporter.set_resource(&resource.build());
    running.supervisor().spawn_restarting(
        "trace-export",
        (running.spans(), exporter, Arc::clone(&world.clock)),
        async |(spans, exporter, clock)| export_loop(spans, exporter, &**clock).await,
    );
    Ok(())
}

async fn export_loop(spans: &mut mpsc::Receiver<Span>, exporter: &SpanExporter, clock: &dyn Clock) {
    let (mut batch, mut is_failing) = (Vec::new(), false);
    while spans.recv_many(&mut batch, MAX_BATCH_SIZE).await > 0 {
        #[expect(clippy::disallowed_methods, reason = "most spans are shorter than a millisecond")]
        let clock_origin = SystemTime::now() - clock.tick();
        let result = exporter
            .export(batch.drain(..).map(|it| to_span_data(it, clock_origin)).collect())
            .await;
        match (&result, is_failing) {
            (Err(error), false) => tracing::warn!(
                %error,
                "trace export failed; dropping traces until it recovers; hint: \
                 klamm.trace.endpoint must be an OTLP/HTTP endpoint, usually on port 4318"
            ),
            (Ok(()), true) => tracing::info!("trace export recovered"),
            (Ok(()), false) | (Err(_), true) => {}
        }
        is_failing = result.is_err();
        clock.sleep(EXPORT_INTERVAL).await;
    }
}

/// Converts a span, using attribute names from OpenTelemetry's semantic conventions where they
/// exist.
fn to_span_data(span: Span, clock_origin: SystemTime) -> SpanData {
    let Span { trace, outcome, .. } = span;
    let mut attributes = vec![
        KeyValue::new("messaging.system", "kafka"),
        KeyValue::new("messaging.client.id", span.client_id),
        KeyValue::new("network.peer.address", span.peer.ip().to_string()),
        KeyValue::new("network.peer.port", i64::from(span.peer.port())),
        KeyValue::new("klamm.api_version", i64::from(span.version)),
        KeyValue::new("klamm.correlation_id", i64::from(span.correlation_id)),
        KeyValue::new("klamm.waited_ms", outcome.wait_time.as_secs_f64() * 1000.0),
    ];
    attributes.extend(outcome.error.map(|code| KeyValue::new("error.type", code.name())));
    let failure = if outcome.is_failed { outcome.error } else { None };
    let (trace_id, span_id) = (trace.trace_id.into(), trace.span_id.into());
    let start_time = clock_origin + span.started_at;
    SpanData {
        span_context: SpanContext::new(
            trace_id,
            span_id,
            TraceFlags::SAMPLED,
            false,
            TraceState::NONE,
        ),
        parent_span_id: span.parent_id.map_or(SpanId::INVALID, SpanId::from),
        parent_span_is_remote: span.parent_id.is_some(),
        span_kind: SpanKind::Server,
        name: span.api.name().into(),
        start_time,
        end_time: start_time + outcome.duration + outcome.wait_time,
        attributes,
        dropped_attributes_count: 0,
        events: SpanEvents::default(),
        links: SpanLinks::default(),
        status: failure.map_or(Status::Unset, |code| Status::error(code.name())),
        instrumentation_scope: InstrumentationScope::builder("klamm").build(),
    }
}
