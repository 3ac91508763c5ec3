//! The checks that a partition makes before it appends a transaction's first batch or its marker
//! (KIP-890).

use super::{Producers, SequenceError};
use crate::ProducerEpoch;

/// A commit or abort marker to write to one partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Marker {
    /// The producer ID and epoch to write in the marker.
    pub producer: ProducerEpoch,
    /// Whether the transaction commits or aborts.
    pub commit: bool,
    /// Whether the producer epoch was bumped, so that it exceeds that of the transaction's records.
    pub is_bumped: bool,
    /// The leader epoch of the coordinator's partition.
    pub coordinator_epoch: i32,
}

impl Producers {
    /// Whether this producer has an open transaction in this partition. If not, its coordinator
    /// must verify the next batch.
    ///
    /// # Errors
    /// If the epoch is stale, or if a transaction of an older epoch is missing its marker.
    /// Continuing that transaction could commit aborted records.
    pub fn is_in_transaction(&self, producer: ProducerEpoch) -> Result<bool, SequenceError> {
        let ProducerEpoch { id: producer_id, epoch: found } = producer;
        let Some(state) = self.get(producer_id) else { return Ok(false) };
        match state.transaction_first_offset {
            _ if found < state.epoch => {
                Err(SequenceError::StaleEpoch { producer_id, current: state.epoch, found })
            }
            Some(first_offset) if found > state.epoch => {
                Err(SequenceError::OpenTransaction { producer_id, first_offset })
            }
            first_offset => Ok(first_offset.is_some()),
        }
    }

    /// Checks a marker. A repeated marker is accepted as long as no later transaction has started.
    ///
    /// # Errors
    /// If the marker is from a replaced coordinator, or for an earlier transaction.
    pub fn verify_marker(&self, marker: Marker) -> Result<(), SequenceError> {
        let ProducerEpoch { id: producer_id, epoch: found } = marker.producer;
        let Some(state) = self.get(producer_id) else { return Ok(()) };
        let needs_higher_epoch = marker.is_bumped && state.transaction_first_offset.is_some();
        if found < state.epoch || (needs_higher_epoch && found == state.epoch) {
            return Err(SequenceError::StaleEpoch { producer_id, current: state.epoch, found });
        }
        let (current, found) = (state.coordinator_epoch, marker.coordinator_epoch);
        if found < current {
            return Err(SequenceError::StaleCoordinator { producer_id, current, found });
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use wire::record::{BatchBuilder, ControlType, EndMarker, Header, NewRecord};

    use super::*;

    fn data(epoch: i16, sequence: i32, transactional: bool) -> Header {
        let mut batch = BatchBuilder::default().producer(1, epoch, sequence);
        batch.transactional = transactional;
        Header::parse(&batch.push(&NewRecord::new("k", "v", 0)).finish()).unwrap()
    }

    #[test]
    fn open_transaction_accepts_only_its_own_batches_and_marker() {
        let mut producers = Producers::default();
        let (undo_begin, _) = producers.apply(&data(4, 0, true), None, 0).unwrap();
        assert!(producers.check(&data(4, 1, true)).is_ok());
        assert!(producers.check(&data(4, 1, false)).is_err());
        assert!(producers.check(&data(5, 0, true)).is_err());
        let marker = |epoch, coordinator_epoch| Marker {
            producer: ProducerEpoch { id: 1, epoch },
            commit: true,
            is_bumped: true,
            coordinator_epoch,
        };
        assert!(producers.verify_marker(marker(4, 7)).is_err(), "it ended the previous one");
        assert!(producers.verify_marker(marker(5, 7)).is_ok());

        let open = producers.clone();
        let end = EndMarker { kind: ControlType::Commit, coordinator_epoch: 7 };
        let header = Header::parse(&BatchBuilder::end_marker(1, 5, end, 0)).unwrap();
        let (undo_end, _) = producers.apply(&header, Some(end), 0).unwrap();
        assert!(producers.verify_marker(marker(5, 7)).is_ok(), "a retry");
        assert!(producers.verify_marker(marker(5, 6)).is_err());
        producers.undo(undo_end);
        assert_eq!(producers, open);
        producers.undo(undo_begin);
        assert_eq!(producers, Producers::default());
    }
}
