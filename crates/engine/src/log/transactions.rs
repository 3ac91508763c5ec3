//! The open transactions of a log, which limit how far a `read_committed` consumer may read.
//!
//! A completed transaction still blocks those consumers until its marker is committed, because the
//! marker could be lost in a leader change.

use std::collections::BTreeMap;

use crate::ids::Offset;

/// The open transactions, and the completed ones whose marker is not committed yet, by first
/// offset.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Transactions {
    open: BTreeMap<Offset, i64>,
    unreplicated: BTreeMap<Offset, Offset>,
}

/// A transaction that a marker completed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CompletedTransaction {
    pub producer_id: i64,
    /// The offset of the transaction's first record.
    pub first_offset: Offset,
    /// The marker's offset.
    pub last_offset: Offset,
    /// The last stable offset once the marker is committed.
    pub last_stable_offset: Offset,
    /// Whether the transaction was aborted.
    pub is_abort: bool,
}

impl Transactions {
    /// Records that a producer's transaction starts at `first_offset`.
    pub fn begin(&mut self, producer_id: i64, first_offset: Offset) {
        self.open.insert(first_offset, producer_id);
    }

    /// Records that the marker at `marker_offset` completes the transaction that started at
    /// `first_offset`. Returns the last stable offset that applies once the marker is committed.
    pub fn end(&mut self, first_offset: Offset, marker_offset: Offset) -> Offset {
        self.open.remove(&first_offset);
        self.unreplicated.insert(first_offset, marker_offset);
        self.open.keys().next().map_or(marker_offset + 1, |open| *open)
    }

    /// Reverts [`Self::begin`] or [`Self::end`] by removing the transaction that started at
    /// `first_offset`.
    pub fn remove(&mut self, first_offset: Offset) {
        self.open.remove(&first_offset);
        self.unreplicated.remove(&first_offset);
    }

    /// Returns the first offset and the producer ID of each open transaction, oldest first.
    pub fn open(&self) -> impl Iterator<Item = (Offset, i64)> {
        self.open.iter().map(|(first_offset, producer_id)| (*first_offset, *producer_id))
    }

    /// Drops the completed transactions whose marker is below `high_watermark`.
    pub fn commit(&mut self, high_watermark: Offset) {
        self.unreplicated.retain(|_, marker_offset| *marker_offset >= high_watermark);
    }

    /// Returns the first offset that `read_committed` consumers must not read yet.
    pub fn first_unstable_offset(&self) -> Option<Offset> {
        let open = self.open.keys().next();
        let unreplicated = self.unreplicated.keys().next();
        open.into_iter().chain(unreplicated).min().copied()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn transaction_is_unstable_until_its_marker_is_committed() {
        let mut transactions = Transactions::default();
        transactions.begin(1, 10);
        transactions.begin(2, 12);
        assert_eq!(transactions.first_unstable_offset(), Some(10));
        assert_eq!(transactions.end(10, 15), 12);
        assert_eq!(transactions.first_unstable_offset(), Some(10));
        transactions.commit(15);
        assert_eq!(transactions.first_unstable_offset(), Some(10));
        transactions.commit(16);
        assert_eq!(transactions.first_unstable_offset(), Some(12));
        assert_eq!(transactions.end(12, 20), 21);
        transactions.commit(21);
        assert_eq!(transactions.first_unstable_offset(), None);
    }
}
