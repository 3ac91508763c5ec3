//! Producer state for idempotence (KIP-98): sequence validation and duplicate detection.
//!
//! ```text
//! known epoch 3, last sequence 41
//!   epoch 2            → StaleEpoch
//!   epoch 3, seq 42    → next
//!   epoch 3, seq 40–41 → duplicate, if it is one of the last five batches
//!   epoch 3, seq 44    → OutOfOrder
//!   epoch 4, seq 0     → next; any other sequence is OutOfOrder
//! unknown producer     → sequence 0 is next; any other is rejected once, and then next
//!   after a rejection  → later sequences are OutOfOrder until that batch is retried
//! ```
//!
//! Batches in flight behind a rejected one get a retriable error in place of `OutOfOrder`; see
//! [`Producers::is_behind_retry`].
//!
//! A producer's state can expire or be deleted with its records, so an unknown producer may
//! continue at any sequence, as in Kafka 4. See [`Producers::may_overtake`] for why it has to retry
//! first. Sequences wrap from 2^31 - 1 to 0. If there are too many producers, the one idle for
//! longest is evicted first, because it is the least likely to retry a batch that is already in the
//! log.
//!
//! The snapshot file is in [`super::snapshot`].

use std::collections::BTreeMap;

use wire::record::{ControlType, EndMarker, Header};

use super::transactions::{CompletedTransaction, Transactions};
use crate::ids::Offset;

/// The number of batches cached per producer, which is as many as a client keeps in flight.
pub const MAX_CACHED_BATCHES: usize = 5;
/// The maximum number of producers per log. Beyond it, those idle for longest are evicted. Kafka
/// has no such limit.
pub const MAX_PRODUCERS: usize = 100_000;
/// The number of producers that every log may keep, regardless of other logs' usage. Most logs have
/// fewer.
pub const GUARANTEED_PRODUCERS: usize = 200;
/// The estimated memory of one producer, including its map entry and allocator overhead.
pub const PRODUCER_BYTES: usize = size_of::<Producer>() + 40;

/// The reason a batch of an idempotent producer was rejected.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SequenceError {
    #[error("producer {producer_id} sent sequence {found}, expected {expected}")]
    OutOfOrder {
        producer_id: i64,
        /// The expected sequence number.
        expected: i32,
        /// The batch's sequence number.
        found: i32,
    },
    #[error("producer {producer_id} sent epoch {found}, but its current epoch is {current}")]
    StaleEpoch {
        producer_id: i64,
        /// The producer's current epoch.
        current: i16,
        /// The batch's producer epoch.
        found: i16,
    },
    /// The batch does not belong to its producer's open transaction. Maps to `INVALID_TXN_STATE`.
    #[error("producer {producer_id} must first end its transaction at offset {first_offset}")]
    OpenTransaction {
        producer_id: i64,
        /// The first offset of the open transaction.
        first_offset: Offset,
    },
    /// The marker's coordinator has been replaced. Maps to `TRANSACTION_COORDINATOR_FENCED`.
    #[error("coordinator epoch {found} for producer {producer_id} is stale: current is {current}")]
    StaleCoordinator {
        producer_id: i64,
        /// The current coordinator epoch.
        current: i32,
        /// The marker's coordinator epoch.
        found: i32,
    },
}

/// The cached metadata of an appended batch, used to detect duplicates.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct BatchMetadata {
    /// The sequence number of the batch's last record.
    pub last_sequence: i32,
    /// The offset of the batch's last record.
    pub last_offset: Offset,
    /// The last offset minus the base offset.
    pub offset_delta: i32,
    /// The batch's max timestamp or, if loaded from a snapshot, the time at which the producer was
    /// last seen.
    pub timestamp: i64,
}

impl BatchMetadata {
    /// Returns the offset of the batch's first record.
    pub fn base_offset(&self) -> Offset {
        self.last_offset - i64::from(self.offset_delta)
    }

    fn from_header(header: &Header) -> Self {
        Self {
            last_sequence: header.last_sequence(),
            last_offset: header.last_offset(),
            offset_delta: header.last_offset_delta,
            timestamp: header.max_timestamp,
        }
    }

    fn matches(&self, header: &Header) -> bool {
        self.offset_delta == header.last_offset_delta
            && self.last_sequence == header.last_sequence()
    }
}

/// The state of one producer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Producer {
    /// The producer's current epoch.
    pub epoch: i16,
    /// The epoch of the coordinator that wrote the producer's last marker, or -1 if there is none.
    pub coordinator_epoch: i32,
    /// The first offset of the producer's open transaction.
    pub transaction_first_offset: Option<Offset>,
    /// The broker's wall-clock time when the producer was last seen. Expiry uses this instead of
    /// the timestamps in its records.
    pub last_seen_ms: i64,
    /// The highest sequence accepted for the first batch, while no batch of the current epoch is
    /// cached.
    pub(super) first_sequence: i32,
    /// How many batches may still be in flight behind one that was rejected and will be retried.
    batches_behind_retry: u8,
    batches: [BatchMetadata; MAX_CACHED_BATCHES],
    batch_count: usize,
}

impl Producer {
    pub(super) fn new(epoch: i16, last_seen_ms: i64) -> Self {
        Self {
            epoch,
            coordinator_epoch: -1,
            transaction_first_offset: None,
            last_seen_ms,
            first_sequence: 0,
            batches_behind_retry: 0,
            batches: [BatchMetadata::default(); MAX_CACHED_BATCHES],
            batch_count: 0,
        }
    }

    /// Returns the cached batches, oldest first.
    pub fn batches(&self) -> &[BatchMetadata] {
        &self.batches[..self.batch_count]
    }

    /// Returns the sequence of the producer's last record, or -1 if no batch of its epoch is
    /// cached.
    pub fn last_sequence(&self) -> i32 {
        self.batches().last().map_or(-1, |batch| batch.last_sequence)
    }

    pub(super) fn push(&mut self, batch: BatchMetadata) {
        if self.batch_count == MAX_CACHED_BATCHES {
            self.batches.rotate_left(1);
            self.batch_count -= 1;
        }
        self.batches[self.batch_count] = batch;
        self.batch_count += 1;
        self.first_sequence = 0;
        self.batches_behind_retry = 0;
    }

    fn advance_epoch(&mut self, epoch: i16) {
        if epoch > self.epoch {
            self.epoch = epoch;
            self.batch_count = 0;
            self.first_sequence = 0;
        }
    }
}

/// The result of a successful sequence check.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SequenceCheck {
    /// The batch is next in sequence, and can be appended.
    Next,
    /// The batch is already in the log.
    Duplicate(BatchMetadata),
}

/// The state needed to revert a [`Producers::apply`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Undo {
    producer_id: i64,
    previous: Option<Producer>,
}

/// The producer state of one log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Producers {
    /// Boxed, because a `BTreeMap` node has space for eleven values and most logs have one
    /// producer.
    by_id: BTreeMap<i64, Box<Producer>>,
    transactions: Transactions,
}

impl Producers {
    /// Returns the number of known producers.
    pub fn len(&self) -> usize {
        self.by_id.len()
    }

    /// Whether no producer is known.
    pub fn is_empty(&self) -> bool {
        self.by_id.is_empty()
    }

    /// Iterates over the producers in ID order.
    pub fn iter(&self) -> impl Iterator<Item = (i64, &Producer)> {
        self.by_id.iter().map(|(id, producer)| (*id, &**producer))
    }

    /// Returns a producer's state.
    pub fn get(&self, producer_id: i64) -> Option<&Producer> {
        self.by_id.get(&producer_id).map(AsRef::as_ref)
    }

    /// Checks a batch's producer epoch and sequence before it is appended.
    ///
    /// # Errors
    /// If the epoch is stale, the sequence is out of order, or the batch does not belong to the
    /// producer's open transaction. See the module documentation.
    pub fn check(&self, header: &Header) -> Result<SequenceCheck, SequenceError> {
        let producer_id = header.producer_id;
        if !header.has_producer() {
            return Ok(SequenceCheck::Next);
        }
        let Some(producer) = self.by_id.get(&producer_id) else {
            return Ok(SequenceCheck::Next);
        };
        let found = header.producer_epoch;
        if found < producer.epoch {
            return Err(SequenceError::StaleEpoch { producer_id, current: producer.epoch, found });
        }
        if header.is_control() {
            return Ok(SequenceCheck::Next);
        }
        if let Some(first_offset) = producer.transaction_first_offset
            && (!header.is_transactional() || found > producer.epoch)
        {
            return Err(SequenceError::OpenTransaction { producer_id, first_offset });
        }
        let found_sequence = header.base_sequence;
        if found_sequence < 0 {
            // Only the group coordinator writes batches without a sequence.
            return Ok(SequenceCheck::Next);
        }
        if found > producer.epoch {
            if found_sequence == 0 {
                return Ok(SequenceCheck::Next);
            }
            return Err(SequenceError::OutOfOrder {
                producer_id,
                expected: 0,
                found: found_sequence,
            });
        }
        if let Some(batch) = producer.batches().iter().find(|batch| batch.matches(header)) {
            return Ok(SequenceCheck::Duplicate(*batch));
        }
        let (expected, is_next) = match producer.batches().last() {
            None => (producer.first_sequence, found_sequence <= producer.first_sequence),
            Some(last) => {
                let expected = last.last_sequence.checked_add(1).unwrap_or(0);
                (expected, found_sequence == expected)
            }
        };
        if is_next {
            return Ok(SequenceCheck::Next);
        }
        Err(SequenceError::OutOfOrder { producer_id, expected, found: found_sequence })
    }

    /// Checks a marker's coordinator epoch. Its producer epoch is checked by [`Producers::check`].
    ///
    /// # Errors
    /// If a newer coordinator has already written a marker for this producer.
    pub fn check_marker(&self, header: &Header, marker: EndMarker) -> Result<(), SequenceError> {
        let current =
            self.by_id.get(&header.producer_id).map_or(-1, |current| current.coordinator_epoch);
        if marker.coordinator_epoch >= current {
            return Ok(());
        }
        Err(SequenceError::StaleCoordinator {
            producer_id: header.producer_id,
            current,
            found: marker.coordinator_epoch,
        })
    }

    /// Updates the state for an appended batch, whose offsets must be assigned. `marker` is the
    /// content of a control batch. Returns `None` if the batch has no producer ID. This accepts any
    /// batch, because replay uses it too.
    pub fn apply(
        &mut self,
        header: &Header,
        marker: Option<EndMarker>,
        now_ms: i64,
    ) -> Option<(Undo, Option<CompletedTransaction>)> {
        if !header.has_producer() {
            return None;
        }
        let producer_id = header.producer_id;
        let previous = self.get(producer_id).cloned();
        if previous.is_none() {
            self.evict_if_full(MAX_PRODUCERS);
        }
        let undo = Undo { producer_id, previous };
        let producer = self
            .by_id
            .entry(producer_id)
            .or_insert_with(|| Box::new(Producer::new(header.producer_epoch, now_ms)));
        producer.advance_epoch(header.producer_epoch);
        producer.last_seen_ms = now_ms;
        let mut completed = None;
        if let Some(marker) = marker {
            producer.coordinator_epoch = marker.coordinator_epoch;
            if let Some(first) = producer.transaction_first_offset.take() {
                let last = header.last_offset();
                completed = Some(CompletedTransaction {
                    producer_id,
                    first_offset: first,
                    last_offset: last,
                    last_stable_offset: self.transactions.end(first, last),
                    is_abort: marker.kind == ControlType::Abort,
                });
            }
        } else if !header.is_control() {
            producer.push(BatchMetadata::from_header(header));
            if header.is_transactional() && producer.transaction_first_offset.is_none() {
                producer.transaction_first_offset = Some(header.base_offset);
                self.transactions.begin(producer_id, header.base_offset);
            }
        }
        Some((undo, completed))
    }

    /// Reverts the latest [`Producers::apply`] that has not been reverted yet.
    pub fn undo(&mut self, undo: Undo) {
        let current = self.by_id.remove(&undo.producer_id);
        let states = [current.as_deref(), undo.previous.as_ref()];
        for first in states.into_iter().filter_map(|it| it?.transaction_first_offset) {
            self.transactions.remove(first);
        }
        if let Some(previous) = undo.previous {
            self.insert(undo.producer_id, previous);
        }
    }

    /// Whether this batch could be ahead of an earlier one that the log has never seen, such as one
    /// that waits at the previous leader. If it were appended, clients would take its success to
    /// cover the earlier batch too, or retry that one until it expires (KAFKA-14359). A client
    /// retries in order, so the caller rejects the batch and calls [`Self::on_rejected`].
    pub fn may_overtake(&self, header: &Header) -> bool {
        header.has_producer() && header.base_sequence > 0 && self.get(header.producer_id).is_none()
    }

    /// Whether this batch is out of order only because an earlier one in flight was rejected. The
    /// caller then rejects it with a retriable error too, and calls [`Self::on_rejected`]. If told of
    /// a gap, librdkafka starts a new epoch, in which it stores its unacknowledged batches of all
    /// partitions again. A transaction is aborted instead, so its batches need no such care.
    pub fn is_behind_retry(&self, header: &Header) -> bool {
        !header.is_transactional()
            && self.get(header.producer_id).is_some_and(|it| it.batches_behind_retry > 0)
            && matches!(self.check(header), Err(SequenceError::OutOfOrder { .. }))
    }

    /// Records that a batch was rejected and will be retried. If the log has no batch of its
    /// producer, later batches must not be appended first.
    pub fn on_rejected(&mut self, header: &Header, now_ms: i64) {
        if !header.has_producer() {
            return;
        }
        let sequence = header.base_sequence.max(0);
        match self.by_id.get_mut(&header.producer_id) {
            Some(producer) if producer.epoch == header.producer_epoch => {
                producer.first_sequence = producer.first_sequence.min(sequence);
            }
            Some(_) => {}
            None => {
                self.evict_if_full(MAX_PRODUCERS);
                let mut producer = Producer::new(header.producer_epoch, now_ms);
                producer.first_sequence = sequence;
                self.by_id.insert(header.producer_id, Box::new(producer));
            }
        }
        let is_next = self.check(header) == Ok(SequenceCheck::Next);
        let producer = self.by_id.get_mut(&header.producer_id).expect("it is known by now");
        // The count ends, so that a client that has given up on the first batch learns of the gap.
        producer.batches_behind_retry = if is_next {
            MAX_CACHED_BATCHES as u8 - 1
        } else {
            producer.batches_behind_retry.saturating_sub(1)
        };
    }

    /// Restores cached batches from before a snapshot, which stores only each producer's last one.
    /// Call it after loading the snapshot, with the headers oldest first. A batch is added only if
    /// it directly precedes the cached ones.
    pub fn restore_older_batches(&mut self, older_headers: &[Header]) {
        for header in older_headers.iter().rev() {
            let Some(producer) = self.by_id.get_mut(&header.producer_id) else { continue };
            let precedes = producer.batches().first().is_some_and(|first| {
                let first_sequence = i64::from(first.last_sequence) - i64::from(first.offset_delta);
                producer.epoch == header.producer_epoch
                    && i64::from(header.last_sequence()) == first_sequence - 1
                    && header.last_offset() < first.base_offset()
            });
            if precedes && !header.is_control() && producer.batch_count < MAX_CACHED_BATCHES {
                producer.batches.rotate_right(1);
                producer.batches[0] = BatchMetadata::from_header(header);
                producer.batch_count += 1;
            }
        }
    }

    /// Marks everything below `high_watermark` as committed.
    pub fn commit(&mut self, high_watermark: Offset) {
        self.transactions.commit(high_watermark);
    }

    /// Marks all transactions as ended, even though their markers may not be in this log.
    pub fn end_transactions(&mut self) {
        self.transactions = Transactions::default();
        for producer in self.by_id.values_mut() {
            producer.transaction_first_offset = None;
        }
    }

    /// Returns the first offset and the producer ID of each open transaction, oldest first.
    pub fn open_transactions(&self) -> impl Iterator<Item = (Offset, i64)> {
        self.transactions.open()
    }

    /// Returns the first offset of the oldest transaction that is open or whose marker is not
    /// committed.
    pub fn first_unstable_offset(&self) -> Option<Offset> {
        self.transactions.first_unstable_offset()
    }

    /// Removes the producers that have been idle for `expiration_ms` and have no open transaction.
    pub fn expire(&mut self, expiration_ms: i64, now_ms: i64) {
        self.by_id.retain(|_, producer| {
            producer.transaction_first_offset.is_some()
                || now_ms.saturating_sub(producer.last_seen_ms) < expiration_ms
        });
    }

    pub(super) fn insert(&mut self, producer_id: i64, producer: Producer) {
        if let Some(first) = producer.transaction_first_offset {
            self.transactions.begin(producer_id, first);
        }
        self.by_id.insert(producer_id, Box::new(producer));
    }

    /// Makes space for a new producer. If there are already `limit` producers, evicts an eighth of
    /// them, which keeps the amortized cost low.
    pub fn evict_if_full(&mut self, limit: usize) {
        let count = self.by_id.len();
        if count >= limit {
            self.retain_most_recent(count - count.div_ceil(8));
        }
    }

    /// Evicts the producers idle for longest until at most `limit` remain. Producers with an open
    /// transaction are never evicted.
    pub fn retain_most_recent(&mut self, limit: usize) {
        let excess = self.by_id.len().saturating_sub(limit);
        if excess == 0 {
            return;
        }
        let mut candidates: Vec<(i64, Offset, i64)> = self
            .by_id
            .iter()
            .filter(|(_, producer)| producer.transaction_first_offset.is_none())
            .map(|(id, producer)| {
                // Producers recovered from the log at startup have the same time, so the last
                // offset breaks the tie.
                let last_offset = producer.batches().last().map_or(-1, |batch| batch.last_offset);
                (producer.last_seen_ms, last_offset, *id)
            })
            .collect();
        candidates.sort_unstable();
        for (_, _, id) in candidates.iter().take(excess) {
            self.by_id.remove(id);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::snapshot;
    use super::*;
    use wire::record::{BatchBuilder, NewRecord};

    fn header(epoch: i16, sequence: i32, base_offset: i64, count: usize) -> Header {
        let mut builder = BatchBuilder::default().producer(1, epoch, sequence);
        builder.base_offset = base_offset;
        for _ in 0..count {
            builder.push(&NewRecord::new("k", "v", 0));
        }
        Header::parse(&builder.finish()).unwrap()
    }

    fn check(history: &[(i16, i32, usize)], next: (i16, i32, usize)) -> String {
        let mut producers = Producers::default();
        let mut offset = 0;
        for (epoch, sequence, count) in history {
            let header = header(*epoch, *sequence, offset, *count);
            assert_eq!(producers.check(&header), Ok(SequenceCheck::Next));
            producers.apply(&header, None, 0);
            offset = header.next_offset();
        }
        match producers.check(&header(next.0, next.1, 0, next.2)) {
            Ok(SequenceCheck::Next) => "next".to_owned(),
            Ok(SequenceCheck::Duplicate(batch)) => format!("duplicate at {}", batch.base_offset()),
            Err(SequenceError::OutOfOrder { expected, .. }) => format!("expected {expected}"),
            Err(SequenceError::StaleEpoch { current, .. }) => format!("epoch is {current}"),
            Err(other) => panic!("{other}"),
        }
    }

    #[test]
    fn sequence_checks_match_the_module_documentation() {
        let history = [(3, 0, 10), (3, 10, 2), (3, 12, 1)];
        assert_eq!(check(&[], (0, 77, 1)), "next");
        assert_eq!(check(&history, (3, 13, 5)), "next");
        assert_eq!(check(&history, (3, 10, 2)), "duplicate at 10");
        assert_eq!(check(&history, (3, 0, 10)), "duplicate at 0");
        assert_eq!(check(&history, (3, 10, 3)), "expected 13");
        assert_eq!(check(&history, (3, 14, 1)), "expected 13");
        assert_eq!(check(&history, (2, 13, 1)), "epoch is 3");
        assert_eq!(check(&history, (4, 13, 1)), "expected 0");
        assert_eq!(check(&history, (4, 0, 1)), "next");
    }

    /// Covers a producer's first batch ever, and its first batch after its state was evicted.
    #[test]
    fn batches_cannot_overtake_an_unknown_producers_rejected_first_batch() {
        for sequence in [0, 1000] {
            let mut producers = Producers::default();
            let [restarted, first, second] =
                [0, sequence, sequence + 5].map(|sequence| header(3, sequence, 0, 5));
            producers.on_rejected(&first, 0);
            let mut producers = snapshot::decode(&snapshot::encode(&producers), 0).unwrap();
            let (expected, found) = (sequence, sequence + 5);
            let out_of_order = SequenceError::OutOfOrder { producer_id: 1, expected, found };
            assert_eq!(producers.check(&second), Err(out_of_order));
            assert_eq!(producers.check(&first), Ok(SequenceCheck::Next));
            assert_eq!(
                producers.check(&restarted),
                Ok(SequenceCheck::Next),
                "the client restarted its sequence"
            );
            producers.apply(&first, None, 0);
            producers.on_rejected(&first, 0);
            assert_eq!(producers.check(&second), Ok(SequenceCheck::Next));
        }
    }

    #[test]
    fn unknown_producer_retries_before_it_continues_its_sequence() {
        let mut producers = Producers::default();
        let [first, second] = [0, 5].map(|sequence| header(3, sequence, 0, 5));
        assert!(!producers.may_overtake(&first));
        assert!(producers.may_overtake(&second));
        producers.on_rejected(&second, 0);
        assert!(!producers.may_overtake(&second));
        assert_eq!(producers.check(&second), Ok(SequenceCheck::Next));
        // The earlier batch arrives after all, and is rejected for another reason.
        producers.on_rejected(&first, 0);
        let out_of_order = SequenceError::OutOfOrder { producer_id: 1, expected: 0, found: 5 };
        assert_eq!(producers.check(&second), Err(out_of_order));
    }

    #[test]
    fn only_batches_in_flight_behind_a_rejected_one_are_spared_the_gap() {
        let batch = |sequence| header(3, sequence, 0, 1);
        let mut producers = Producers::default();
        producers.apply(&batch(0), None, 0);
        assert!(!producers.is_behind_retry(&batch(2)), "nothing was rejected");
        producers.on_rejected(&batch(1), 0);
        assert!(!producers.is_behind_retry(&batch(0)), "this is a duplicate");
        assert!(!producers.is_behind_retry(&batch(1)), "this is the retry");
        for sequence in 2..6 {
            assert!(producers.is_behind_retry(&batch(sequence)));
            producers.on_rejected(&batch(sequence), 0);
        }
        assert!(!producers.is_behind_retry(&batch(2)), "the client has given up");
        producers.on_rejected(&batch(1), 0);
        producers.apply(&batch(1), None, 0);
        assert!(!producers.is_behind_retry(&batch(3)), "the retry has arrived");
    }

    #[test]
    fn only_the_last_five_batches_are_detected_as_duplicates() {
        let history: Vec<_> = (0..6).map(|sequence| (0, sequence, 1)).collect();
        assert_eq!(check(&history, (0, 1, 1)), "duplicate at 1");
        assert_eq!(check(&history, (0, 0, 1)), "expected 6");
    }

    #[test]
    fn sequences_wrap() {
        assert_eq!(check(&[(0, i32::MAX - 1, 2)], (0, 0, 1)), "next");
        assert_eq!(check(&[(0, i32::MAX, 2)], (0, 1, 1)), "next");
        assert_eq!(check(&[(0, i32::MAX, 2)], (0, i32::MAX, 2)), "duplicate at 0");
    }

    #[test]
    fn undo_fully_reverts_apply() {
        let mut producers = Producers::default();
        producers.apply(&header(0, 0, 0, 1), None, 5);
        let previous = producers.clone();
        let (undo, _) = producers.apply(&header(1, 0, 1, 1), None, 6).unwrap();
        assert_ne!(producers, previous);
        producers.undo(undo);
        assert_eq!(producers, previous);
    }

    #[test]
    fn idle_producer_expires_by_the_broker_clock() {
        let mut producers = Producers::default();
        producers.apply(&header(0, 0, 0, 1), None, 1000);
        producers.expire(500, 1499);
        assert_eq!(producers.len(), 1);
        producers.expire(500, 1500);
        assert!(producers.is_empty());
    }

    #[test]
    fn longest_idle_producer_is_evicted_first() {
        let mut producers = Producers::default();
        for id in 0..100 {
            producers.evict_if_full(40);
            // Producer 0 stays active throughout.
            for producer_id in [id, 0] {
                let header = Header { producer_id, ..header(0, 0, 0, 1) };
                producers.apply(&header, None, id);
            }
        }
        let retained: Vec<i64> = producers.iter().map(|(id, _)| id).collect();
        assert!((35..=41).contains(&retained.len()), "{retained:?}");
        assert_eq!((retained[0], retained[1]), (0, 101 - i64::try_from(retained.len()).unwrap()));
        producers.retain_most_recent(2);
        assert_eq!(producers.iter().map(|(id, _)| id).collect::<Vec<_>>(), [0, 99]);
    }

    #[test]
    fn eviction_breaks_ties_by_last_offset() {
        let mut producers = Producers::default();
        for (base_offset, producer_id) in (0..).zip([0, 1, 2, 0]) {
            let header = Header { producer_id, base_offset, ..header(0, 0, 0, 1) };
            producers.apply(&header, None, 5);
        }
        producers.retain_most_recent(2);
        assert_eq!(producers.iter().map(|(id, _)| id).collect::<Vec<_>>(), [0, 2]);
    }

    /// If loading reset the times, every restart would keep idle producers for another day. Record
    /// timestamps do not affect expiry.
    #[test]
    fn loading_a_snapshot_does_not_reset_last_seen_times() {
        let mut producers = Producers::default();
        producers.apply(&header(0, 0, 0, 1), None, 500);
        // Producer 3 was seen by a clock that was ahead, and producer 4 has no timestamp.
        for (producer_id, last_seen_ms) in [(2, 900), (3, 5000), (4, -1)] {
            producers.on_rejected(&Header { producer_id, ..header(0, 0, 0, 1) }, last_seen_ms);
        }
        let mut loaded = snapshot::decode(&snapshot::encode(&producers), 1000).unwrap();
        let last_seen: Vec<i64> =
            loaded.iter().map(|(_, producer)| producer.last_seen_ms).collect();
        assert_eq!(last_seen, [500, 900, 1000, 1000]);
        loaded.expire(500, 1000);
        assert_eq!(loaded.len(), 3);
    }

    #[test]
    fn snapshot_stores_the_last_batch_and_the_log_restores_the_rest() {
        let mut producers = Producers::default();
        let headers: Vec<Header> =
            (0..7).map(|index| header(2, index, i64::from(index), 1)).collect();
        for header in &headers {
            producers.apply(header, None, 0);
        }
        let bytes = snapshot::encode(&producers);
        let mut loaded = snapshot::decode(&bytes, 0).unwrap();
        assert_eq!(loaded.get(1).unwrap().batches().len(), 1);
        loaded.restore_older_batches(&headers);
        assert_eq!(loaded, producers);
        for position in 0..bytes.len() {
            let mut corrupt = bytes.clone();
            corrupt[position] ^= 1;
            assert!(snapshot::decode(&corrupt, 0).is_err(), "byte {position}");
            assert!(snapshot::decode(&bytes[..position], 0).is_err(), "truncated at {position}");
        }
    }
}
