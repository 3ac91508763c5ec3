//! What clients ask, and what it takes.

use collectors::Observed;
use wire::ApiKey;

use crate::api::{BETWEEN_BROKERS, SERVED};
use crate::metrics::Failure;
use crate::net::Refusal;

metrics! {
    /// Requests with a valid header, by API. Includes internal and inter-broker requests.
    Counter requests_total(api) = |seen, to| {
        for key in apis() {
            let count = seen.exporter.metrics.sum(|shard| shard.requests.count(key));
            if count > 0 || SERVED.contains(&key) {
                to.of(&[key.name()], count);
            }
        }
    };

    /// Failed requests, by API and class. `retriable`: the client retries, which is normal during a
    /// reassignment or restart. `refused`: the request was invalid. `failed`: a broker error or
    /// timeout. `unreadable`: the request could not be parsed and the connection was closed.
    Counter request_errors_total(api, class) = |seen, to| {
        for key in apis() {
            for failure in Failure::ALL {
                let count = seen.exporter.metrics.sum(|it| it.requests.failures(key, failure));
                if count > 0 {
                    to.of(&[key.name(), failure.name()], count);
                }
            }
        }
    };

    /// Time from receiving a complete request to its response, by API. Excludes the time a Fetch
    /// waits for records, and requests that wait for other members to join a group.
    Histogram request_duration_seconds(api) = |seen, to| {
        for key in apis() {
            let mut times = Observed::default();
            for shard in &seen.exporter.metrics.shards {
                times.add(&shard.requests.times(key));
            }
            if times.count() > 0 {
                to.histogram(&[key.name()], &times);
            }
        }
    };

    /// Delayed requests (Kafka's purgatory): `Fetch` waiting for new records, and `Produce` waiting
    /// for a flush or for replication.
    Gauge requests_waiting(api) = |seen, to| {
        let metrics = &seen.exporter.metrics;
        to.of(&[ApiKey::Fetch.name()], metrics.sum(|shard| shard.fetching.get()));
        to.of(&[ApiKey::Produce.name()], metrics.sum(|shard| shard.producing.get()));
    };

    /// Memory used by requests in flight.
    Gauge request_memory_bytes() = |seen, to| to.value(seen.exporter.governor.used());

    /// Memory limit for requests in flight. New requests wait at the limit.
    Gauge request_memory_limit_bytes() = |seen, to| to.value(seen.exporter.governor.total());

    /// Requests that had to wait for memory.
    Counter request_memory_waits_total() = |seen, to| to.value(seen.exporter.governor.waits());

    /// Memory used by records in fetch responses to consumers.
    Gauge answer_memory_bytes() = |seen, to| to.value(seen.exporter.fetch_memory.used());

    /// Memory limit for fetch responses to consumers. Responses get smaller near the limit.
    Gauge answer_memory_limit_bytes() = |seen, to| to.value(seen.exporter.fetch_memory.total());

    /// Open connections.
    Gauge connections() = |seen, to| to.value(seen.exporter.connections.open());

    /// Open connections, by the software name and version that the client reports (KIP-511).
    /// Clients older than Kafka 2.4 are `unknown`. Values beyond the first 100 are combined as
    /// `(others)`.
    Gauge client_connections(client_software_name, client_software_version) = |seen, to| {
        let clients = seen.exporter.metrics.clients.of(seen.exporter.connections.open());
        for ((name, version), count) in clients {
            to.of(&[&name, &version], count);
        }
    };

    /// Connections that produce or fetch with API versions older than Kafka 2.1, by `client.id` and
    /// first such request, for example `Fetch v4`. Values beyond the first 100 are combined as
    /// `(others)`.
    Gauge old_client_connections(client_id, request) = |seen, to| {
        for ((id, request), count) in seen.exporter.metrics.old_clients.entered() {
            to.of(&[&id, &request], count);
        }
    };

    /// Connections that the broker rejected or closed, by reason.
    Counter connections_refused_total(reason) = |seen, to| {
        for why in Refusal::ALL {
            to.of(&[why.name()], seen.exporter.connections.refused(why));
        }
    };
}

/// All that is answered.
fn apis() -> impl Iterator<Item = ApiKey> {
    SERVED.iter().chain(BETWEEN_BROKERS).copied()
}
