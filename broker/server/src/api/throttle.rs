//! Applies quotas to requests. A response is sent at once and carries the time for which the
//! connection is muted.

use std::future::poll_fn;

use broker_base::net::Reply;
use broker_base::security::Privilege;
use engine::security::QuotaKind;
use wire::ApiKey;
use world::clock::LocalFuture;

use super::context::RequestContext;
use super::{BETWEEN_BROKERS, Body};

impl RequestContext {
    /// Starts a request, and counts its size and its running time against the client's quotas.
    pub(super) fn metered(
        self,
        body: Body,
        start: fn(Self, Body) -> LocalFuture<Reply>,
    ) -> LocalFuture<Reply> {
        if !self.resolve_quotas() {
            return start(self, body);
        }
        if self.key == ApiKey::Produce {
            self.record_usage(QuotaKind::Produce, body.frame.len() as f64);
        }
        if self.context.throttle.rate(QuotaKind::Request).is_none() {
            return start(self, body);
        }
        let mut reply = self.timed(|| start(self.clone(), body));
        Box::pin(poll_fn(move |cx| self.timed(|| reply.as_mut().poll(cx))))
    }

    /// Looks up the client's quotas. Returns `false` if the request is exempt.
    pub(super) fn resolve_quotas(&self) -> bool {
        let (context, security) = (&self.context, &self.node().security);
        // Quotas must never slow down replication or the quorum.
        let is_exempt = context.is_forwarded
            || !context.session.is_logged_in()
            || context.session.privilege() == Privilege::SuperListener
            || ((BETWEEN_BROKERS.contains(&self.key) || self.claims_to_be_peer())
                && context.is_privileged());
        if !is_exempt {
            let client_id = self.client_id.as_deref().unwrap_or_default();
            context.throttle.resolve(
                &security.quotas,
                &self.state().image.security().quotas,
                &context.session,
                client_id,
                self.received_at,
            );
        }
        !is_exempt
    }

    /// Whether the client identifies itself as another broker. On a listener that clients share
    /// with brokers, only the client ID and the software name tell them apart.
    fn claims_to_be_peer(&self) -> bool {
        let Some(node) = self.client_id.as_deref().and_then(broker_base::peer::node_of_client_id)
        else {
            return false;
        };
        // ApiVersions needs only the client ID: the software name is not known yet, and a new node
        // sends this request before it has registered.
        self.key == ApiKey::ApiVersions
            || (self.context.software().0 == client::connection::SOFTWARE_NAME
                && self.state().image.broker(node).is_some())
    }

    pub(super) fn record_usage(&self, kind: QuotaKind, amount: f64) {
        let node = self.node();
        self.context
            .throttle
            .record(&node.security.quotas, kind, amount, || node.world.clock.tick());
    }

    /// How long the connection stays muted from now on.
    pub(super) fn throttle_time_ms(&self) -> i32 {
        self.record_running_time();
        let until = self.context.throttle.muted_until.get();
        if until.is_zero() {
            return 0;
        }
        until
            .saturating_sub(self.node().world.clock.tick())
            .as_millis()
            .try_into()
            .unwrap_or(i32::MAX)
    }

    fn timed<T>(&self, work: impl FnOnce() -> T) -> T {
        let busy_since = &self.context.throttle.busy_since;
        busy_since.set(Some(self.node().world.clock.tick()));
        let result = work();
        self.record_running_time();
        busy_since.take();
        result
    }

    fn record_running_time(&self) {
        let busy_since = &self.context.throttle.busy_since;
        if let Some(since) = busy_since.get() {
            let now = self.node().world.clock.tick();
            busy_since.set(Some(now));
            self.record_usage(QuotaKind::Request, 100.0 * now.saturating_sub(since).as_secs_f64());
        }
    }
}
