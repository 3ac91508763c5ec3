//! Notes the clients that cannot read or write, so that `klamm doctor` can name them.

use std::net::IpAddr;

use wire::ApiKey;
use wire::acl::{Operation, ResourceType};

use super::context::RequestContext;
use super::pipeline::LOGIN;

/// A client sends these to its bootstrap server, also if it cannot reach the advertised addresses.
const BOOTSTRAP: [ApiKey; 6] = [
    ApiKey::Metadata,
    ApiKey::FindCoordinator,
    ApiKey::InitProducerId,
    ApiKey::GetTelemetrySubscriptions,
    ApiKey::PushTelemetry,
    ApiKey::DescribeCluster,
];

/// Producers and consumers cannot work without these. Tools often try others that they may not use.
const ESSENTIAL: [ApiKey; 11] = [
    ApiKey::Metadata,
    ApiKey::Produce,
    ApiKey::Fetch,
    ApiKey::FindCoordinator,
    ApiKey::JoinGroup,
    ApiKey::ConsumerGroupHeartbeat,
    ApiKey::StreamsGroupHeartbeat,
    ApiKey::ShareGroupHeartbeat,
    ApiKey::ShareFetch,
    ApiKey::OffsetCommit,
    ApiKey::TxnOffsetCommit,
];

impl RequestContext {
    fn client_name(&self) -> &str {
        self.client_id.as_deref().unwrap_or_default()
    }

    /// Notes that the request's version is not supported.
    pub(super) fn note_unsupported(&self) {
        if self.context.session.is_logged_in() {
            let request = format!("{} v{}", self.key.name(), self.version);
            self.logs()
                .metrics
                .failing_clients
                .unsupported
                .add([self.client_name(), &request], self.received_at);
        }
    }

    /// Notes a denial that stops a producer or consumer.
    pub(super) fn note_denied(&self, operation: Operation, kind: ResourceType, name: &str) {
        // While it starts, a broker denies everything. Tools look for internal topics, which no client needs.
        if ESSENTIAL.contains(&self.key)
            && kind != ResourceType::Cluster
            && !(kind == ResourceType::Topic && engine::metadata::is_internal(name))
            && self.node().lifecycle.is_serving()
        {
            // The metrics need no login, so they name no user.
            let labels = [self.client_name(), operation.name(), kind.name(), name];
            self.logs().metrics.failing_clients.denied.add(labels, self.received_at);
        }
    }

    /// Notes that a client on another host was told to connect to its own. That works only through a published port.
    pub(super) fn note_advertised(&self, host: &str, port: i32) {
        let peer = self.context.peer.ip().to_canonical();
        let is_loopback =
            host == "localhost" || host.parse::<IpAddr>().is_ok_and(|it| it.is_loopback());
        if !is_loopback || peer.is_loopback() {
            return;
        }
        let clients = &self.logs().metrics.failing_clients;
        let (peer, listener) = (peer.to_string(), &*self.context.listener);
        if !clients.arrived.contains(&peer, listener) {
            clients.misdirected.add(
                [self.client_name(), &peer, listener, &format!("{host}:{port}")],
                self.received_at,
            );
        }
    }

    /// Notes a connection's first request that shows that its host reaches the advertised address.
    pub(super) fn note_arrival(&self) {
        let context = &self.context;
        if context.arrival.get().is_some()
            || context.is_forwarded
            || LOGIN.contains(&self.key)
            || BOOTSTRAP.contains(&self.key)
        {
            return;
        }
        let clients = &self.logs().metrics.failing_clients;
        let peer = context.peer.ip().to_canonical().to_string();
        clients.misdirected.remove(|[_, address, listener, _]| {
            *address == peer && **listener == *context.listener
        });
        context.arrival.get_or_init(|| clients.arrived.register(&peer, &context.listener));
    }
}
