//! Counts reads of corrupt batches and remembers their positions, so that each is logged once however often
//! clients retry.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};

use storage::ReadError;

/// What to do about a corrupt log.
pub const REPAIR_HINT: &str = "if no other replica has the records, stop the broker and run \
    `klamm repair log` on the partition's directory";
/// The maximum number of remembered positions. Further ones are counted but not logged.
const POSITIONS_MAX: usize = 1000;

/// The corrupt batches that reads have found.
#[derive(Default)]
pub struct CorruptReads {
    positions: Mutex<BTreeSet<(PathBuf, u64)>>,
    reads: AtomicU64,
}

impl CorruptReads {
    /// Records a failed read, and returns whether it has found a corrupt batch that should be logged.
    pub fn record(&self, error: &ReadError) -> bool {
        let (path, position) = match error {
            ReadError::Corrupt { path, position, .. } => (path, *position),
            ReadError::Missing(path) => (path, 0),
            ReadError::Io { .. }
            | ReadError::OutOfRange { .. }
            | ReadError::SegmentChanged(_)
            | ReadError::WouldBlock => return false,
        };
        self.reads.fetch_add(1, Ordering::Relaxed);
        let mut positions = self.positions.lock().expect("the lock is not poisoned");
        positions.len() < POSITIONS_MAX && positions.insert((path.clone(), position))
    }

    /// Returns the number of reads that found a corrupt batch.
    pub fn reads(&self) -> u64 {
        self.reads.load(Ordering::Relaxed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn corrupt_batch_is_logged_once_and_always_counted() {
        let corrupt_reads = CorruptReads::default();
        let corrupt = |position| ReadError::Corrupt {
            path: "orders-0/0.log".into(),
            position,
            problem: "checksum".to_owned(),
        };
        assert!(corrupt_reads.record(&corrupt(7)));
        assert!(!corrupt_reads.record(&corrupt(7)));
        assert!(corrupt_reads.record(&corrupt(8)));
        assert!(!corrupt_reads.record(&ReadError::WouldBlock));
        assert_eq!(corrupt_reads.reads(), 3);
        for position in 0..5000 {
            corrupt_reads.record(&corrupt(position));
        }
        assert_eq!(corrupt_reads.reads(), 5003);
        assert_eq!(corrupt_reads.positions.lock().unwrap().len(), POSITIONS_MAX);
    }
}
