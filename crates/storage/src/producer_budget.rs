//! The memory budget for producer state, shared by all logs in a log directory.
//!
//! Without it, a client that keeps using new producer IDs would exhaust the memory of all replicas
//! at once, and again at every restart. A log may use half of what the other logs leave, so that
//! some remains for the next log, and always at least `GUARANTEED_PRODUCERS` entries. Excess
//! producers are evicted when a log is opened, sees a new producer, or expires idle producers.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use engine::log::Producers;
use engine::log::producers::{GUARANTEED_PRODUCERS, PRODUCER_BYTES};

/// The limit and usage of all logs in a log directory.
pub(crate) struct ProducerBudget {
    /// The maximum number of producers.
    limit: AtomicUsize,
    /// The current number of producers.
    used: AtomicUsize,
}

impl Default for ProducerBudget {
    /// Returns an unlimited budget.
    fn default() -> Self {
        Self { limit: AtomicUsize::new(usize::MAX), used: AtomicUsize::new(0) }
    }
}

impl ProducerBudget {
    pub(crate) fn set_limit_bytes(&self, bytes: usize) {
        self.limit.store(bytes / PRODUCER_BYTES, Ordering::Relaxed);
    }
}

/// One log's share of the budget, released on drop.
pub(crate) struct ProducerShare {
    budget: Arc<ProducerBudget>,
    /// The number of producers that the log last reported.
    used: usize,
}

impl ProducerShare {
    pub(crate) fn new(budget: Arc<ProducerBudget>) -> Self {
        Self { budget, used: 0 }
    }

    /// Evicts the producers that exceed the log's limit, and updates the usage.
    pub(crate) fn enforce_limit(&mut self, producers: &mut Producers) {
        producers.retain_most_recent(self.limit());
        self.set_used(producers.len());
    }

    /// Reserves an entry for a new producer, evicting others if necessary.
    pub(crate) fn reserve_one(&mut self, producers: &mut Producers) {
        producers.evict_if_full(self.limit());
        self.set_used(producers.len() + 1);
    }

    /// Returns the maximum number of producers for this log.
    fn limit(&self) -> usize {
        let total = self.budget.used.load(Ordering::Relaxed);
        let used_by_others = total.saturating_sub(self.used);
        let available = self.budget.limit.load(Ordering::Relaxed).saturating_sub(used_by_others);
        (available / 2).max(GUARANTEED_PRODUCERS)
    }

    fn set_used(&mut self, used: usize) {
        // A decrease is applied through wrapping arithmetic.
        self.budget.used.fetch_add(used.wrapping_sub(self.used), Ordering::Relaxed);
        self.used = used;
    }
}

impl Drop for ProducerShare {
    fn drop(&mut self) {
        self.set_used(0);
    }
}
