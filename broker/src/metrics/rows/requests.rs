//! What clients ask, and what it takes.

use exposition::Observed;
use wire::ApiKey;

use crate::api::{BETWEEN_BROKERS, SERVED};
use crate::metrics::Failure;
use crate::shared::Refusal;

metrics! {
    /// Requests that said what they are, by API. What a broker asks itself or another one is among them.
    Counter requests_total(api) = |seen, to| {
        for key in apis() {
            let count = seen.shared.metrics.sum(|shard| shard.requests.count(key));
            if count > 0 || SERVED.contains(&key) {
                to.of(&[key.name()], count);
            }
        }
    };

    /// Requests that failed, by API and class: `retriable`, the client tries again, as is usual in a move or a restart;
    /// `refused`, it asked for what cannot be; `failed`, the broker did not do what it should, or not in time;
    /// `unreadable`, it was not read, and the connection was closed.
    Counter request_errors_total(api, class) = |seen, to| {
        for key in apis() {
            for failure in Failure::ALL {
                let count = seen.shared.metrics.sum(|it| it.requests.failures(key, failure));
                if count > 0 {
                    to.of(&[key.name(), failure.name()], count);
                }
            }
        }
    };

    /// Time from a request's last byte to its answer, by API; of a Fetch without the time in which it waited for
    /// records. Requests that wait for others to join a group have none.
    Histogram request_duration_seconds(api) = |seen, to| {
        for key in apis() {
            let mut times = Observed::default();
            for shard in &seen.shared.metrics.shards {
                times.add(&shard.requests.times(key));
            }
            if times.count() > 0 {
                to.histogram(&[key.name()], &times);
            }
        }
    };

    /// Requests that wait now: `Fetch` for records, which is how consumers and followers wait for news; `Produce` until
    /// its records are on all disks or replicas that were asked for.
    Gauge requests_waiting(api) = |seen, to| {
        let metrics = &seen.shared.metrics;
        to.of(&[ApiKey::Fetch.name()], metrics.sum(|shard| shard.fetching.get()));
        to.of(&[ApiKey::Produce.name()], metrics.sum(|shard| shard.producing.get()));
    };

    /// Memory that requests hold now.
    Gauge request_memory_bytes() = |seen, to| to.value(seen.shared.governor.used());

    /// Memory that requests may hold; then clients have to wait.
    Gauge request_memory_limit_bytes() = |seen, to| to.value(seen.shared.governor.total());

    /// Requests that had to wait for memory.
    Counter request_memory_waits_total() = |seen, to| to.value(seen.shared.governor.waits());

    /// Memory that records in answers to consumers hold now.
    Gauge answer_memory_bytes() = |seen, to| to.value(seen.shared.answers.used());

    /// Memory that records in answers to consumers may hold; before, they get less at a time.
    Gauge answer_memory_limit_bytes() = |seen, to| to.value(seen.shared.answers.total());

    /// Connections that are open.
    Gauge connections() = |seen, to| to.value(seen.shared.connections.open());

    /// Connections that are open, by what the client runs, as it says itself (KIP-511). Clients from before Kafka 2.4
    /// say nothing, and are `unknown`; beyond a hundred kinds they are told together, as `(others)`.
    Gauge client_connections(client_software_name, client_software_version) = |seen, to| {
        let clients = seen.shared.metrics.clients.of(seen.shared.connections.open());
        for ((name, version), count) in clients {
            to.of(&[&name, &version], count);
        }
    };

    /// Connections that write or read as before Kafka 2.1, by `client.id` and their first such request, as `Fetch v4`.
    /// Beyond a hundred they are told together, as `(others)`.
    Gauge old_client_connections(client_id, request) = |seen, to| {
        for ((id, request), count) in seen.shared.metrics.old_clients.entered() {
            to.of(&[&id, &request], count);
        }
    };

    /// Connections that the broker closed or did not let in, by reason.
    Counter connections_refused_total(reason) = |seen, to| {
        for why in Refusal::ALL {
            to.of(&[why.name()], seen.shared.connections.refused(why));
        }
    };
}

/// All that is answered.
fn apis() -> impl Iterator<Item = ApiKey> {
    SERVED.iter().chain(BETWEEN_BROKERS).copied()
}
