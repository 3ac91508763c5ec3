//! Bounds the memory of the writes that wait in a shard's admission queues.

use std::cell::Cell;
use std::rc::Rc;

/// The most that writes may hold while they wait for the schema registry, or for a transaction coordinator. Both can be
/// unavailable for long.
const REMOTE_STAGE_BYTES: usize = 64 << 20;
/// Charged for each waiting write, in addition to its data.
const WRITE_OVERHEAD: usize = 1024;

/// The check that makes a write wait.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Stage {
    Schemas,
    /// Decompression, or an earlier write in the same queue.
    Records,
    Transaction,
}

/// One budget, of which no single stage can use all.
pub(super) struct Budget {
    limit: usize,
    used: Rc<[Cell<usize>; 3]>,
}

/// The bytes of one waiting write.
pub(super) struct Reservation {
    used: Rc<[Cell<usize>; 3]>,
    stage: Stage,
    bytes: usize,
}

impl Budget {
    /// Writes also hold the memory of their requests, so the budget fills only after requests have timed out.
    pub(super) fn new(request_bytes: usize) -> Self {
        let records = request_bytes.saturating_add(request_bytes / 4).max(REMOTE_STAGE_BYTES);
        Self { limit: records.saturating_add(REMOTE_STAGE_BYTES), used: Rc::default() }
    }

    /// Returns `None` if the write must be rejected. The first write of a queue has twice the limits, so that long queues
    /// cannot starve other clients.
    pub(super) fn reserve(
        &self,
        stage: Stage,
        bytes: usize,
        is_first: bool,
    ) -> Option<Reservation> {
        let stage_limit = match stage {
            Stage::Schemas | Stage::Transaction => REMOTE_STAGE_BYTES,
            Stage::Records => self.limit - REMOTE_STAGE_BYTES,
        };
        let (own, factor) = (&self.used[stage as usize], if is_first { 2 } else { 1 });
        let total: usize = self.used.iter().map(Cell::get).sum();
        (own.get() / factor < stage_limit && total / factor < self.limit).then(|| {
            let bytes = bytes + WRITE_OVERHEAD;
            own.set(own.get() + bytes);
            Reservation { used: Rc::clone(&self.used), stage, bytes }
        })
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        let own = &self.used[self.stage as usize];
        own.set(own.get() - self.bytes);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: usize = (1 << 20) - WRITE_OVERHEAD;

    fn fill(budget: &Budget, stage: Stage, is_first: bool) -> Vec<Reservation> {
        std::iter::from_fn(|| budget.reserve(stage, MIB, is_first)).collect()
    }

    #[test]
    fn full_stage_leaves_room_for_the_others_within_one_limit() {
        let budget = Budget::new(0);
        let schemas = fill(&budget, Stage::Schemas, false);
        let transactions = fill(&budget, Stage::Transaction, false);
        assert_eq!((schemas.len(), transactions.len()), (64, 64));
        assert!(budget.reserve(Stage::Records, MIB, false).is_none());
        drop(schemas);
        assert_eq!(fill(&budget, Stage::Records, false).len(), 64);
    }

    #[test]
    fn long_queues_do_not_starve_a_new_one() {
        let budget = Budget::new(0);
        let _queued = fill(&budget, Stage::Schemas, false);
        assert_eq!(fill(&budget, Stage::Schemas, true).len(), 64);
    }
}
