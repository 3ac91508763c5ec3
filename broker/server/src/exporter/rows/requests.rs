//! Metrics of requests, their memory use, and connections.

use broker_base::metrics::FailureClass;
use broker_base::net::RejectReason;
use collectors::HistogramSnapshot;
use wire::ApiKey;

use crate::api::{BETWEEN_BROKERS, SERVED};

metrics! {
    /// Requests with a valid header, by API. Includes internal and inter-broker requests.
    Counter requests_total(api) = |scrape, out| {
        for key in apis() {
            let count = scrape.exporter.metrics.sum(|shard| shard.requests.count(key));
            if count > 0 || SERVED.contains(&key) {
                out.add(&[key.name()], count);
            }
        }
    };

    /// Failed requests, by API and class. `retriable`: the client retries, which is normal during a
    /// reassignment or restart. `refused`: the request was invalid. `failed`: a broker error or
    /// timeout. `unreadable`: the request could not be parsed and the connection was closed.
    Counter request_errors_total(api, class) = |scrape, out| {
        for key in apis() {
            for failure in FailureClass::ALL {
                let count = scrape.exporter.metrics.sum(|it| it.requests.failures(key, failure));
                if count > 0 {
                    out.add(&[key.name(), failure.name()], count);
                }
            }
        }
    };

    /// Time from receiving a complete request to its response, by API. Excludes the time a Fetch
    /// waits for records, and requests that wait for other members to join a group.
    Histogram request_duration_seconds(api) = |scrape, out| {
        for key in apis() {
            let mut times = HistogramSnapshot::default();
            for shard in &scrape.exporter.metrics.shards {
                times.add(&shard.requests.durations(key));
            }
            if times.count() > 0 {
                out.histogram(&[key.name()], &times);
            }
        }
    };

    /// Delayed requests (Kafka's purgatory): `Fetch` waiting for new records, and `Produce` waiting
    /// for a flush or for replication.
    Gauge requests_waiting(api) = |scrape, out| {
        let metrics = &scrape.exporter.metrics;
        out.add(&[ApiKey::Fetch.name()], metrics.sum(|shard| shard.waiting_fetches.get()));
        out.add(&[ApiKey::Produce.name()], metrics.sum(|shard| shard.waiting_produces.get()));
    };

    /// Memory used by requests in flight.
    Gauge request_memory_bytes() = |scrape, out| out.value(scrape.exporter.request_memory.used());

    /// Memory limit for requests in flight. New requests wait at the limit.
    Gauge request_memory_limit_bytes() = |scrape, out| out.value(scrape.exporter.request_memory.total());

    /// Requests that had to wait for memory.
    Counter request_memory_waits_total() = |scrape, out| out.value(scrape.exporter.request_memory.waits());

    /// Memory used by records in fetch responses to consumers.
    Gauge answer_memory_bytes() = |scrape, out| out.value(scrape.exporter.fetch_memory.used());

    /// Memory limit for fetch responses to consumers. Responses get smaller near the limit.
    Gauge answer_memory_limit_bytes() = |scrape, out| out.value(scrape.exporter.fetch_memory.total());

    /// Open connections.
    Gauge connections() = |scrape, out| out.value(scrape.exporter.connections.open());

    /// Open connections, by the software name and version that the client reports (KIP-511).
    /// Clients older than Kafka 2.4 are `unknown`. Values beyond the first 100 are combined as
    /// `(others)`.
    Gauge client_connections(client_software_name, client_software_version) = |scrape, out| {
        let clients = scrape.exporter.metrics.clients.with_unknown(scrape.exporter.connections.open());
        for ((name, version), count) in clients {
            out.add(&[&name, &version], count);
        }
    };

    /// Connections that produce or fetch with API versions older than Kafka 2.1, by `client.id` and
    /// first such request, for example `Fetch v4`. Values beyond the first 100 are combined as
    /// `(others)`.
    Gauge old_client_connections(client_id, request) = |scrape, out| {
        for ((id, request), count) in scrape.exporter.metrics.old_clients.registered() {
            out.add(&[&id, &request], count);
        }
    };

    /// Requests that were refused for their version, such as `Fetch v3`. This and the next two metrics each list
    /// up to 100 clients, until five minutes after their last such request.
    Gauge unsupported_client_requests(client_id, request) = |scrape, out| {
        let now = scrape.exporter.node.world.clock.tick();
        for (labels, count) in scrape.exporter.metrics.failing_clients.unsupported.list(now) {
            out.add(&labels.each_ref().map(String::as_str), count);
        }
    };

    /// Requests of producers and consumers that ACLs have denied.
    Gauge denied_client_requests(client_id, operation, resource_type, resource) = |scrape, out| {
        let now = scrape.exporter.node.world.clock.tick();
        for (labels, count) in scrape.exporter.metrics.failing_clients.denied.list(now) {
            out.add(&labels.each_ref().map(String::as_str), count);
        }
    };

    /// Metadata requests from another host that were answered with a loopback address, and after which that
    /// host has sent nothing else.
    Gauge misdirected_client_requests(client_id, address, listener, advertised) = |scrape, out| {
        let now = scrape.exporter.node.world.clock.tick();
        for (labels, count) in scrape.exporter.metrics.failing_clients.misdirected.list(now) {
            out.add(&labels.each_ref().map(String::as_str), count);
        }
    };

    /// Connections that the broker rejected or closed, by reason.
    Counter connections_refused_total(reason) = |scrape, out| {
        for reason in RejectReason::ALL {
            out.add(&[reason.name()], scrape.exporter.connections.rejections(reason));
        }
    };
}

/// Returns all served APIs, including the inter-broker ones.
fn apis() -> impl Iterator<Item = ApiKey> {
    SERVED.iter().chain(BETWEEN_BROKERS).copied()
}
