//! How many producers the logs of a dir remember: all together as many as there is memory for.
//!
//! Whoever writes under ever new ids would else fill the memory of all replicas at the same time, and again whenever they
//! start. A log may have half of what the others leave, so that the next one finds something, and a few hundred in any
//! case. What is too much is forgotten when the log is opened, hears of somebody new, or is looked at for silent ones.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use engine::log::Producers;
use engine::log::producers::{GUARANTEED_PRODUCERS, PRODUCER_BYTES};

/// What the logs of a dir have together.
pub(crate) struct ProducerBudget {
    /// How many producers they may remember.
    limit: AtomicUsize,
    /// How many they do.
    used: AtomicUsize,
}

impl Default for ProducerBudget {
    /// Without a bound.
    fn default() -> Self {
        Self { limit: AtomicUsize::new(usize::MAX), used: AtomicUsize::new(0) }
    }
}

impl ProducerBudget {
    pub(crate) fn set_limit_bytes(&self, bytes: usize) {
        self.limit.store(bytes / PRODUCER_BYTES, Ordering::Relaxed);
    }
}

/// A log's part of it, given back when dropped.
pub(crate) struct ProducerShare {
    budget: Arc<ProducerBudget>,
    /// How many producers it was told of last.
    used: usize,
}

impl ProducerShare {
    pub(crate) fn new(budget: Arc<ProducerBudget>) -> Self {
        Self { budget, used: 0 }
    }

    /// Takes note of what a log knows of its producers now, and has it forget those that are too many.
    pub(crate) fn enforce_limit(&mut self, producers: &mut Producers) {
        producers.retain_most_recent(self.limit());
        self.set_used(producers.len());
    }

    /// The log is about to hear of somebody new.
    pub(crate) fn reserve_one(&mut self, producers: &mut Producers) {
        producers.evict_if_full(self.limit());
        self.set_used(producers.len() + 1);
    }

    /// How many producers the log may remember.
    fn limit(&self) -> usize {
        let total = self.budget.used.load(Ordering::Relaxed);
        let used_by_others = total.saturating_sub(self.used);
        let available = self.budget.limit.load(Ordering::Relaxed).saturating_sub(used_by_others);
        (available / 2).max(GUARANTEED_PRODUCERS)
    }

    fn set_used(&mut self, used: usize) {
        // Where it is less, the sum wraps around.
        self.budget.used.fetch_add(used.wrapping_sub(self.used), Ordering::Relaxed);
        self.used = used;
    }
}

impl Drop for ProducerShare {
    fn drop(&mut self) {
        self.set_used(0);
    }
}
