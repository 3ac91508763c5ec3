//! Validates compressed batches without blocking a shard for long (ADR 0030).
//!
//! A small batch can expand to 2 GiB, and a request can hold thousands of batches. So each
//! connection may do only limited work on a shard before it yields, and may have at most one batch
//! in the codec thread pool. Work is measured in decompressed bytes.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use broker_cluster::node::Node;
use bytes::BytesMut;
use engine::log::LogConfig;
use engine::log::admit::{self, Origin};
use tokio::sync::Semaphore;
use world::tasks::{Pool, blocking};

use crate::registry::ValidationOutcome;

/// After this much work, in decompressed bytes, a connection lets the shard's other tasks run.
const TURN_WORK: usize = 4 << 20;
/// A batch that takes more work moves from the shard to the codec thread pool.
const INLINE_WORK_MAX: usize = 8 << 20;
/// A broker validates only one batch above this size at a time. That also bounds the memory of
/// zstd's windows.
const CONCURRENT_WORK_MAX: usize = 32 << 20;

/// The work that a connection has done on shards since it last yielded.
#[derive(Default)]
pub(super) struct TurnBudget(AtomicUsize);

impl TurnBudget {
    pub(super) fn charge(&self, work: usize) {
        self.0.fetch_add(work.min(TURN_WORK), Ordering::Relaxed);
    }

    pub(super) fn is_spent(&self) -> bool {
        self.0.load(Ordering::Relaxed) >= TURN_WORK
    }

    /// Yields to the shard's other tasks if the budget is spent.
    pub(super) async fn yield_if_spent(&self) {
        if self.is_spent() {
            tokio::task::yield_now().await;
            self.0.store(0, Ordering::Relaxed);
        }
    }
}

/// Checks the compressed batches of all shards.
pub struct Decompressor {
    node: Arc<Node>,
    large_batches: Semaphore,
}

impl Decompressor {
    pub fn new(node: Arc<Node>) -> Arc<Self> {
        Arc::new(Self { node, large_batches: Semaphore::new(1) })
    }

    /// Checks a batch on the calling shard. Returns `None` if that would take too long.
    pub(super) fn check_now(
        &self,
        batch: &mut BytesMut,
        origin: Origin,
        config: &LogConfig,
        budget: &TurnBudget,
    ) -> Option<ValidationOutcome> {
        if !admit::needs_codec(batch, config) {
            return Some(ValidationOutcome::Append(origin));
        }
        let result =
            admit::validate(batch, origin, config, self.node.now().wall_ms, INLINE_WORK_MAX);
        budget.charge(*result.as_ref().ok().and_then(Option::as_ref).unwrap_or(&INLINE_WORK_MAX));
        verdict(result)
    }

    /// Validates a batch in the codec thread pool.
    pub(super) async fn check(
        &self,
        batch: BytesMut,
        origin: Origin,
        config: &Arc<LogConfig>,
    ) -> (BytesMut, ValidationOutcome) {
        let attempt = async |mut batch: BytesMut, work_max| {
            let (config, now_ms) = (Arc::clone(config), self.node.now().wall_ms);
            let work = move || {
                let result = admit::validate(&mut batch, origin, &config, now_ms, work_max);
                (batch, verdict(result))
            };
            blocking(&*self.node.world.tasks, Pool::Codecs, work).await
        };
        let batch = match attempt(batch, CONCURRENT_WORK_MAX).await {
            (batch, Some(verdict)) => return (batch, verdict),
            (batch, None) => batch,
        };
        let _permit = self.large_batches.acquire().await;
        let (batch, verdict) = attempt(batch, usize::MAX).await;
        (batch, verdict.expect("no batch exceeds this limit"))
    }
}

fn verdict(result: Result<Option<usize>, admit::AdmitError>) -> Option<ValidationOutcome> {
    match result {
        Ok(work) => work.map(|_| ValidationOutcome::Append(Origin::ValidatedClient)),
        Err(error) => Some(ValidationOutcome::Reject(error)),
    }
}
