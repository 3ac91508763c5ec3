//! Feeds a connection's Produce requests to a [`ProducerMonitor`], from the first one that has waited
//! for the bucket.

use std::cell::RefCell;

use engine::replication::held_back::{Paths, ProducerMonitor, RequestNumber, Symptom};

use super::super::context::RequestContext;

/// Tells whether replication through the bucket holds back a connection's producer.
#[derive(Default)]
pub(crate) struct ProducerWatch(RefCell<Option<Box<ProducerMonitor>>>);

/// A request of a watched connection.
#[derive(Clone, Copy)]
pub(super) struct WatchedRequest {
    number: RequestNumber,
    pub(super) is_held_back: bool,
}

impl ProducerWatch {
    /// Records a request, unless the connection is not watched.
    pub(super) fn on_request(
        &self,
        ctx: &RequestContext,
        bytes: usize,
        oldest_timestamp: i64,
    ) -> Option<WatchedRequest> {
        let mut monitor = self.0.borrow_mut();
        let monitor = monitor.as_mut()?;
        if !ctx.state().settings.broker.replication_bucket_producer_fallback {
            return None;
        }
        let now = ctx.now();
        let age_ms = now.wall_ms.saturating_sub(oldest_timestamp);
        Some(WatchedRequest {
            number: monitor.on_request(bytes, age_ms, now.tick),
            is_held_back: monitor.is_held_back(now.tick),
        })
    }

    /// Records that all batches of a request have their results.
    pub(super) fn on_complete(
        &self,
        ctx: &RequestContext,
        request: Option<WatchedRequest>,
        paths: Paths,
    ) {
        let mut monitor = self.0.borrow_mut();
        if paths.used_bucket {
            monitor.get_or_insert_default();
        }
        let Some((monitor, request)) = monitor.as_mut().zip(request) else { return };
        let hint = match monitor.on_complete(request.number, paths, ctx.now().tick) {
            None => return,
            Some(Symptom::Backlog) => {
                "raise its batch.size and linger.ms, and do not wait for each record"
            }
            Some(Symptom::DirectTopicWaits) => {
                "use another producer for directly replicated topics"
            }
        };
        tracing::warn!(
            client_id = ?ctx.client_id.as_deref().unwrap_or_default(),
            peer = %ctx.context.peer,
            "the bucket's latency holds back a producer, so its partitions replicate directly; hint: {hint}"
        );
    }
}
