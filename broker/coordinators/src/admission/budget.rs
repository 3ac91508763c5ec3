//! Bounds the memory of the writes that wait in a shard's admission queues.

use std::cell::Cell;
use std::rc::Rc;

/// The maximum memory of writes that wait for the schema registry. The same limit applies to writes
/// that wait for a transaction coordinator. Either can be unavailable for a long time.
const REMOTE_STAGE_BYTES: usize = 64 << 20;
/// The estimated memory overhead of a waiting write, excluding its data.
const WRITE_OVERHEAD: usize = 1024;

/// The check that makes a write wait.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Stage {
    Schemas,
    /// The write waits for decompression, for the disk, or for an earlier write in the same queue.
    Records,
    Transaction,
}

/// The memory budget for waiting writes. Each stage also has its own limit, so that no stage can
/// use the whole budget.
pub(super) struct Budget {
    limit: usize,
    used: Rc<[Cell<usize>; 3]>,
}

/// The memory reserved for one waiting write. Dropping the reservation releases it.
pub(super) struct Reservation {
    used: Rc<[Cell<usize>; 3]>,
    stage: Stage,
    bytes: usize,
}

impl Budget {
    /// Creates a budget larger than `request_bytes`, the memory limit for requests. Waiting writes
    /// also count against that limit, so this budget fills only after requests have timed out.
    pub(super) fn new(request_bytes: usize) -> Self {
        let records = request_bytes.saturating_add(request_bytes / 4).max(REMOTE_STAGE_BYTES);
        Self { limit: records.saturating_add(REMOTE_STAGE_BYTES), used: Rc::default() }
    }

    /// Reserves memory for a write, or returns `None` if the write must be rejected. The limits are
    /// doubled for the first write of a queue, so that long queues cannot starve other clients.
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
        let (stage_used, factor) = (&self.used[stage as usize], if is_first { 2 } else { 1 });
        let total: usize = self.used.iter().map(Cell::get).sum();
        (stage_used.get() / factor < stage_limit && total / factor < self.limit).then(|| {
            let bytes = bytes + WRITE_OVERHEAD;
            stage_used.set(stage_used.get() + bytes);
            Reservation { used: Rc::clone(&self.used), stage, bytes }
        })
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        let stage_used = &self.used[self.stage as usize];
        stage_used.set(stage_used.get() - self.bytes);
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
