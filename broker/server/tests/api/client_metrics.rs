//! Client metrics (KIP-714): subscriptions, pushes and their limits.

use bytes::Bytes;
use wire::describe_configs::request::DescribeConfigsResource;
use wire::incremental_alter_configs::request::{AlterConfigsResource, AlterableConfig};
use wire::record::{Codec, compress};
use wire::{
    DescribeConfigsRequest, ErrorCode, GetTelemetrySubscriptionsRequest,
    IncrementalAlterConfigsRequest, ListConfigResourcesRequest, PushTelemetryRequest,
};

use crate::harness::{TestClient, with_broker, with_settings};
use crate::metrics::{HTTP_LISTENER, scrape};

/// Sets or deletes a setting of the subscription `apps`. Returns the error code.
pub(crate) async fn set(peer: &mut TestClient, name: &str, value: Option<&str>) -> i16 {
    let config = AlterableConfig {
        name: name.into(),
        config_operation: value.is_none().into(),
        value: value.map(Into::into),
        ..Default::default()
    };
    let resources = vec![AlterConfigsResource {
        resource_type: 16,
        resource_name: "apps".into(),
        configs: vec![config],
        ..Default::default()
    }];
    let request = IncrementalAlterConfigsRequest { resources, ..Default::default() };
    peer.call_latest(request).await.responses[0].error_code
}

/// An OTLP message with one gauge.
fn gauge(name: &str, value: f64) -> Vec<u8> {
    let field = |number: u8, body: &[u8]| [&[number << 3 | 2, body.len() as u8], body].concat();
    let point = [&[0x21], &value.to_le_bytes()[..]].concat();
    let metric = [field(1, name.as_bytes()), field(5, &field(1, &point))].concat();
    field(1, &field(2, &field(2, &metric)))
}

/// The first push of a new client instance.
async fn first_push(peer: &mut TestClient, codec: Codec, message: &[u8]) -> PushTelemetryRequest {
    let subscription = peer.call_latest(GetTelemetrySubscriptionsRequest::default()).await;
    PushTelemetryRequest {
        client_instance_id: subscription.client_instance_id,
        subscription_id: subscription.subscription_id,
        compression_type: codec.bits() as i8,
        metrics: Bytes::copy_from_slice(
            &compress::compress(codec, message).expect("it compresses"),
        ),
        ..Default::default()
    }
}

async fn push(peer: &mut TestClient, request: PushTelemetryRequest) -> ErrorCode {
    ErrorCode::from_number(peer.call_latest(request).await.error_code).expect("Kafka's")
}

#[test]
fn subscriptions_are_stored_listed_and_matched() {
    with_broker(async |peer| {
        assert_eq!(set(peer, "interval.ms", Some("1")).await, 40);
        assert_eq!(set(peer, "metrics", Some("app.")).await, 0);
        for (selector, requested) in [("client_id=test", 0), ("client_id=test.*", 1)] {
            assert_eq!(set(peer, "match", Some(selector)).await, 0);
            let subscription = peer.call_latest(GetTelemetrySubscriptionsRequest::default()).await;
            assert_eq!(
                (subscription.requested_metrics.len(), subscription.push_interval_ms),
                (requested, 300_000)
            );
        }
        let resources = vec![DescribeConfigsResource {
            resource_type: 16,
            resource_name: "apps".into(),
            ..Default::default()
        }];
        let described =
            peer.call_latest(DescribeConfigsRequest { resources, ..Default::default() }).await;
        let sources = described.results[0].configs.iter().map(|it| (&*it.name, it.config_source));
        assert!(sources.eq([("interval.ms", 5), ("match", 7), ("metrics", 7)]));
        for (key, remaining) in [("match", 1), ("metrics", 0)] {
            set(peer, key, None).await;
            let listed = peer.call(ListConfigResourcesRequest::default(), 0).await;
            assert_eq!(listed.config_resources.len(), remaining);
            let advertised = peer.call(wire::ApiVersionsRequest::default(), 0).await.api_keys;
            assert_eq!(
                advertised.iter().filter(|it| matches!(it.api_key, 71 | 72)).count(),
                2 * remaining
            );
        }
    });
}

#[test]
fn pushed_values_are_served_within_the_limits() {
    let settings =
        [HTTP_LISTENER, ("klamm.metrics.client.series.max", "10"), ("telemetry.max.bytes", "1000")];
    with_settings(&settings, async |peer| {
        let http = peer.http_port.expect("HTTP is served");
        let message = [gauge("app.lag", 2.5), gauge("unrequested", 1.0)].concat();
        let outdated = first_push(peer, Codec::None, &message).await;
        set(peer, "metrics", Some("app.")).await;
        assert_eq!(push(peer, outdated).await, ErrorCode::UnknownSubscriptionId);
        for (codec, message, code) in [
            (Codec::None, &[0x0a, 9][..], ErrorCode::InvalidRecord),
            (Codec::None, &[0; 1001], ErrorCode::TelemetryTooLarge),
            (Codec::Zstd, &[0; 1001], ErrorCode::TelemetryTooLarge),
        ] {
            let request = first_push(peer, codec, message).await;
            assert_eq!(push(peer, request).await, code);
        }
        for codec in [Codec::None, Codec::Gzip, Codec::Snappy, Codec::Lz4, Codec::Zstd] {
            let request = first_push(peer, codec, &message).await;
            let unknown = PushTelemetryRequest { compression_type: 9, ..request.clone() };
            assert_eq!(push(peer, unknown).await, ErrorCode::UnsupportedCompressionType);
            assert_eq!(push(peer, request.clone()).await, ErrorCode::None);
            assert_eq!(push(peer, request).await, ErrorCode::ThrottlingQuotaExceeded);
        }
        let sixth = first_push(peer, Codec::None, &message).await;
        assert_eq!(push(peer, sixth).await, ErrorCode::ThrottlingQuotaExceeded);

        let page = scrape(http).await;
        let series: Vec<_> =
            page.lines().filter(|it| it.starts_with("klamm_client_gauge")).collect();
        assert_eq!(series.len(), 5, "{series:?}");
        assert!(
            series[0].contains(r#"name="app.lag",client_id="tester""#)
                && series[0].ends_with(" 2.5")
        );
        assert!(page.contains("klamm_client_metrics_series 10\n"));
        assert!(page.contains("klamm_client_metrics_pushes_total{result=\"full\"} 1\n"));
    });
}
