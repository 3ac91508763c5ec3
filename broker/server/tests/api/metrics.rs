//! Tests of `/metrics`: every metric is reported, the format is valid, and labels are bounded.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use wire::delete_topics::request::DeleteTopicState;
use wire::{ApiVersionsRequest, DeleteTopicsRequest};
use world::World;
use world::real::RealOptions;

use crate::harness::{text, with_settings};
use crate::offsets::commit;

/// The setting that serves HTTP on a port of the kernel's choice.
pub(crate) const HTTP_LISTENER: (&str, &str) = ("klamm.http.listener", "127.0.0.1:0");

/// Returns the body of `/metrics`.
pub(crate) async fn scrape(port: u16) -> String {
    let stream = TcpStream::connect(("127.0.0.1", port)).await.expect("the broker is listening");
    let response = client::http::get(stream, "broker", "/metrics").await.expect("it responds");
    assert_eq!(response.status(), 200);
    assert_eq!(response.headers()["content-type"], "text/plain; version=0.0.4; charset=utf-8");
    response.into_body()
}

/// Parses a page into values by series, as strictly as Prometheus does.
fn parse(page: &str) -> BTreeMap<&str, f64> {
    let mut series = BTreeMap::new();
    let (mut name, mut kind) = ("", "");
    for line in page.lines() {
        if let Some(help) = line.strip_prefix("# HELP ") {
            name = help.split_once(' ').expect("the HELP line has a text").0;
        } else if let Some(type_line) = line.strip_prefix("# TYPE ") {
            (_, kind) = type_line
                .split_once(' ')
                .filter(|(metric, _)| *metric == name)
                .expect("the TYPE line matches the HELP line");
        } else {
            let (key, value) = line.rsplit_once(' ').expect("the sample has a value");
            let metric = key.split('{').next().expect("split yields at least one part");
            let mut parts = ["_bucket", "_sum", "_count"].into_iter();
            let part = parts.find_map(|part| metric.strip_suffix(part));
            assert_eq!(part.filter(|_| kind == "histogram").unwrap_or(metric), name, "{line}");
            assert_eq!(kind == "counter", name.ends_with("_total"), "{line}");
            let value = value.parse().expect("the value is a number");
            assert!(series.insert(key, value).is_none(), "twice: {key}");
        }
    }
    series
}

/// Scrapes until the page has group lag, which is measured only after the first scrape.
async fn scrape_with_groups(world: &World, port: u16) -> String {
    for _ in 0..1000 {
        let page = scrape(port).await;
        if page.contains("\nklamm_group_lag_records{") {
            return page;
        }
        world.clock.sleep(Duration::from_millis(10)).await;
    }
    panic!("no group lag was reported");
}

#[test]
fn every_defined_metric_is_reported() {
    let world = World::real(RealOptions::default());
    let settings = [HTTP_LISTENER, ("klamm.storage.limit.bytes", "1000000000")];
    with_settings(&settings, async |peer| {
        let http = peer.http_port.expect("HTTP is served");
        peer.create("orders", 2).await;
        peer.produce("orders", 0, &[1000, 2000, 3000]).await;
        peer.produce("orders", 1, &[4000]).await;
        assert_eq!(peer.fetch("orders", 0).await.0, 0);
        assert_eq!(peer.fetch("orders", 99).await.0, 1, "the offset is out of range");
        // Send a Fetch with an old API version.
        peer.call(wire::FetchRequest::default(), 4).await;
        commit(peer, "inventory", "orders", 1).await;
        commit(peer, "billing", "orders", 3).await;

        let page = scrape_with_groups(&world, http).await;
        let values = parse(&page);
        for chapter in broker::metrics().chapters {
            for metric in chapter.metrics {
                let type_line = format!("# TYPE klamm_{} {}\n", metric.name, metric.kind);
                // Process resource usage is available only on Linux.
                let is_supported =
                    world::real::uses_linux_calls() || !metric.name.starts_with("process_");
                // It depends on how recently something was synced.
                if metric.name == "disk_scheduler_limit_bytes_per_second" {
                    continue;
                }
                let is_missing = match metric.name {
                    // No broker is restarting.
                    "disruption_lease" => true,
                    // There is no other node.
                    "peer_stall_seconds" | "peer_up" | "clock_offset_seconds" => true,
                    // No log is damaged.
                    "log_offline" | "log_damaged" | "stray_logs" => true,
                    "transaction_idle_seconds" | "certificate_expiry_timestamp_seconds" => true,
                    // There is no share group.
                    "share_in_flight_records"
                    | "share_jobs"
                    | "share_finished_jobs_total"
                    | "share_job_loss_timestamp_seconds"
                    | "share_dead_letter_pending_records"
                    | "share_dead_letter_failing_seconds" => true,
                    // No client fails.
                    "unsupported_client_requests"
                    | "denied_client_requests"
                    | "misdirected_client_requests" => true,
                    // No client has pushed metrics.
                    "client_gauge" | "client_counter_total" | "client_metrics_pushes_total" => true,
                    "process_start_time_seconds" => false,
                    _ => ["Bucket", "Schemas", "Mirrors"].contains(&chapter.title) || !is_supported,
                };
                let hint = "cause the metric in this test, or list it in is_missing";
                assert_eq!(page.contains(&type_line), !is_missing, "{}; hint: {hint}", metric.name);
            }
        }

        let topic = |name: &str| values[&*format!("klamm_topic_{name}{{topic=\"orders\"}}")];
        assert_eq!((topic("received_records_total"), topic("log_end_offset")), (4.0, 4.0));
        assert_eq!((topic("sent_records_total"), topic("log_segments")), (3.0, 2.0));
        assert_eq!(topic("received_bytes_total"), topic("log_bytes"));
        assert_eq!(values["klamm_request_errors_total{api=\"Fetch\",class=\"refused\"}"], 1.0);
        assert_eq!((values["klamm_ready"], values["klamm_active_controller"]), (1.0, 1.0));

        let lag = |unit: &str, group: &str| {
            values[&*format!("klamm_group_lag_{unit}{{group=\"{group}\",topic=\"orders\"}}")]
        };
        assert_eq!((lag("records", "inventory"), lag("records", "billing")), (2.0, 0.0));
        let age = world.clock.wall_ms() as f64 / 1000.0 - 2.0;
        let reported_age = lag("seconds", "inventory");
        assert!(
            (age - 60.0..=age).contains(&reported_age),
            "reported {reported_age}, expected about {age}"
        );
        assert_eq!(lag("seconds", "billing"), 0.0, "the group has consumed everything");
    });
}

#[test]
fn connections_are_counted_by_client_software() {
    with_settings(&[HTTP_LISTENER], async |peer| {
        let http = peer.http_port.expect("HTTP is served");
        let series = |name: &str, version: &str| {
            format!(
                "klamm_client_connections{{client_software_name=\"{name}\",client_software_version=\"{version}\"}}"
            )
        };
        let page = scrape(http).await;
        assert!(
            parse(&page).contains_key(&*series("unknown", "unknown")),
            "no client has identified itself"
        );
        let request = ApiVersionsRequest {
            client_software_name: text("apache-kafka-java"),
            client_software_version: text("2.4.0"),
            ..Default::default()
        };
        assert_eq!(peer.call(request, 3).await.error_code, 0);
        let page = scrape(http).await;
        assert_eq!(parse(&page)[&*series("apache-kafka-java", "2.4.0")], 1.0);
    });
}

#[test]
fn disconnect_in_the_middle_of_a_frame_is_not_a_rejection() {
    let world = World::real(RealOptions::default());
    with_settings(&[HTTP_LISTENER], async |peer| {
        let http = peer.http_port.expect("HTTP is served");
        let send_and_close = async |bytes: &[u8]| {
            let mut stream = TcpStream::connect(("127.0.0.1", peer.port))
                .await
                .expect("the broker is listening");
            stream.write_all(bytes).await.expect("the write succeeds");
            stream.shutdown().await.expect("the connection is open");
            // The broker either closes or resets the connection.
            let _ = stream.read_to_end(&mut Vec::new()).await;
        };
        let series = "klamm_connections_refused_total{reason=\"bad_frame\"}";
        let rejections = async || parse(&scrape(http).await)[series];
        for _ in 0..3 {
            send_and_close(&[0, 0, 0, 99, 0, 18]).await;
            assert_eq!(rejections().await, 0.0);
        }
        send_and_close(b"GET / HTTP/1.1\r\n\r\n").await;
        // The rejection is counted only after the connection is closed.
        for _ in 0..1000 {
            if rejections().await == 1.0 {
                return;
            }
            world.clock.sleep(Duration::from_millis(10)).await;
        }
        panic!("a non-Kafka client was not counted as rejected");
    });
}

#[test]
fn labels_are_bounded() {
    let world = World::real(RealOptions::default());
    let settings =
        [HTTP_LISTENER, ("klamm.metrics.topics.max", "1"), ("klamm.metrics.groups.max", "1")];
    with_settings(&settings, async |peer| {
        let http = peer.http_port.expect("HTTP is served");
        for (topic, group) in [("a", "one"), ("b", "two"), ("c", "three")] {
            peer.create(topic, 1).await;
            peer.produce(topic, 0, &[1000, 2000]).await;
            commit(peer, group, topic, 1).await;
        }
        let page = scrape_with_groups(&world, http).await;
        let values = parse(&page);
        let names = |metric: &str| -> Vec<&str> {
            let labels = values.keys().filter_map(|it| it.strip_prefix(metric)?.strip_prefix('{'));
            labels.collect()
        };
        let topics = names("klamm_topic_received_records_total");
        assert_eq!(topics, ["topic=\"(others)\"}", "topic=\"a\"}"]);
        let lags = names("klamm_group_lag_records");
        assert_eq!(lags, ["group=\"(others)\",topic=\"(others)\"}", "group=\"one\",topic=\"a\"}"]);
        let others = "klamm_group_lag_records{group=\"(others)\",topic=\"(others)\"}";
        assert_eq!((values[others], values["klamm_groups{state=\"Empty\"}"]), (2.0, 3.0));

        let topic = DeleteTopicState { name: Some(text("a")), ..Default::default() };
        let request = DeleteTopicsRequest { topics: vec![topic], ..Default::default() };
        assert_eq!(peer.call_latest(request).await.responses[0].error_code, 0);
        peer.create("d", 1).await;
        peer.produce("d", 0, &[1000]).await;
        let page = scrape(http).await;
        let has_label = |topic: &str| page.contains(&format!("_bytes_total{{topic=\"{topic}\"}}"));
        assert!(has_label("d") && !has_label("a"), "the deleted topic's label is reused: {page}");
    });
}
