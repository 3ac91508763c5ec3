//! Limits the time for collecting facts. In a broken cluster, each request takes its whole timeout.

use std::sync::Arc;
use std::time::Duration;

use client::Admin;
use error_report::hinted;
use world::Clock;

use super::Facts;

/// How many request timeouts one phase of the collection may take.
const TIMEOUTS_PER_PHASE: u32 = 3;

/// The end of one phase of the collection.
pub(super) struct Deadline {
    clock: Arc<dyn Clock>,
    at: Duration,
}

impl Deadline {
    /// Begins a phase.
    pub(super) fn start(admin: &Admin) -> Self {
        let clock = Arc::clone(&admin.cluster().world().clock);
        let time = admin.cluster().options().request_timeout.saturating_mul(TIMEOUTS_PER_PHASE);
        Self { at: clock.tick().saturating_add(time), clock }
    }

    /// Runs a step that adds `subject` to the facts. If the time runs out, what it has added so far
    /// stays, and the subject is recorded as unknown. Returns whether the step has completed.
    pub(super) async fn add(
        &self,
        facts: &mut Facts,
        subject: &str,
        step: impl AsyncFnOnce(&mut Facts),
    ) -> bool {
        let has_completed = self.clock.timeout_at(self.at, Box::pin(step(facts))).await.is_some();
        if !has_completed {
            facts.record_unknown(subject, &hinted("the brokers took too long", "raise --timeout"));
        }
        has_completed
    }
}
