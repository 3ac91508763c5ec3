//! Idempotent producers (KIP-98): which batch is next, which one do we have already?
//!
//! ```text
//! known epoch 3, last sequence 41
//!   epoch 2            → StaleEpoch
//!   epoch 3, seq 42    → next
//!   epoch 3, seq 40–41 → duplicate, if it is one of the last five batches
//!   epoch 3, seq 44    → OutOfOrder
//!   epoch 4, seq 0     → next; anything else is OutOfOrder
//! unknown producer     → any sequence is next
//!   its batch refused  → nothing behind that is next: it will come again
//! ```
//!
//! That any is next is Kafka 4's rule: what is known of a producer can be gone (expired, or its records deleted),
//! and refusing it then (as `UNKNOWN_PRODUCER_ID` did) helped nobody. Sequences wrap from 2^31 - 1 to 0.
//! Where there are too many, who was silent for longest is forgotten first: it is the least likely to try again what
//! is here already.
//!
//! What is absent: the snapshot file, which is [`super::snapshot`].

use std::collections::BTreeMap;

use wire::record::{ControlType, EndMarker, Header};

use super::transactions::{CompletedTransaction, Transactions};
use crate::ids::Offset;

/// Batches remembered per producer: as many as a client keeps in flight.
pub const MAX_CACHED_BATCHES: usize = 5;
/// Producers remembered per log. Beyond it, those silent for longest go (Kafka has no bound).
pub const MAX_PRODUCERS: usize = 100_000;
/// So many each log may remember, whatever other logs do: most have fewer.
pub const GUARANTEED_PRODUCERS: usize = 200;
/// What one takes in memory, about: with its place among the others, and what is lost between allocations.
pub const PRODUCER_BYTES: usize = size_of::<Producer>() + 40;

/// Why a batch of an idempotent producer is refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SequenceError {
    /// → `OUT_OF_ORDER_SEQUENCE_NUMBER`.
    #[error("producer {producer_id} sent sequence {found}, expected {expected}")]
    OutOfOrder {
        /// The producer.
        producer_id: i64,
        /// What would have been next.
        expected: i32,
        /// What came.
        found: i32,
    },
    /// → `INVALID_PRODUCER_EPOCH`.
    #[error("producer {producer_id} sent epoch {found}, but its current epoch is {current}")]
    StaleEpoch {
        /// The producer.
        producer_id: i64,
        /// The newest epoch.
        current: i16,
        /// The one that came.
        found: i16,
    },
    /// → `INVALID_TXN_STATE`: the batch does not belong to its producer's open transaction.
    #[error("producer {producer_id} must first end its transaction at offset {first_offset}")]
    OpenTransaction {
        /// The producer.
        producer_id: i64,
        /// Where the open transaction starts.
        first_offset: Offset,
    },
    /// → `TRANSACTION_COORDINATOR_FENCED`: the marker's coordinator has been replaced.
    #[error("coordinator epoch {found} for producer {producer_id} is stale: current is {current}")]
    StaleCoordinator {
        /// The producer.
        producer_id: i64,
        /// The newest epoch.
        current: i32,
        /// The one that came.
        found: i32,
    },
}

/// What is remembered of a batch.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct BatchMetadata {
    /// Sequence of its last record.
    pub last_sequence: i32,
    /// Offset of its last record.
    pub last_offset: Offset,
    /// Last offset minus base offset.
    pub offset_delta: i32,
    /// Its max timestamp; if it is known from a snapshot, when it came.
    pub timestamp: i64,
}

impl BatchMetadata {
    /// Offset of its first record.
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

/// What is known of one producer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Producer {
    /// Its newest epoch.
    pub epoch: i16,
    /// Epoch of the coordinator that wrote its last marker; -1 if none.
    pub coordinator_epoch: i32,
    /// First offset of its open transaction.
    pub transaction_first_offset: Option<Offset>,
    /// Wall clock when it was last heard of; expiry counts from here, not from what producers claim.
    pub last_seen_ms: i64,
    /// While no batch of its epoch is known: none with a larger sequence may be the first.
    pub(super) first_sequence: i32,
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
            batches: [BatchMetadata::default(); MAX_CACHED_BATCHES],
            batch_count: 0,
        }
    }

    /// The batches remembered, oldest first.
    pub fn batches(&self) -> &[BatchMetadata] {
        &self.batches[..self.batch_count]
    }

    /// Sequence of its last record; -1 when no batch of its epoch is known.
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
    }

    fn advance_epoch(&mut self, epoch: i16) {
        if epoch > self.epoch {
            self.epoch = epoch;
            self.batch_count = 0;
            self.first_sequence = 0;
        }
    }
}

/// What a check says.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SequenceCheck {
    /// Append it.
    Next,
    /// It is in the log already.
    Duplicate(BatchMetadata),
}

/// How to take back what [`Producers::apply`] did.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Undo {
    producer_id: i64,
    previous: Option<Producer>,
}

/// What is known of a log's producers.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Producers {
    /// In boxes: a tree makes room for eleven at once, and most logs have one producer.
    by_id: BTreeMap<i64, Box<Producer>>,
    transactions: Transactions,
}

impl Producers {
    /// How many producers are known.
    pub fn len(&self) -> usize {
        self.by_id.len()
    }

    /// Whether none is known.
    pub fn is_empty(&self) -> bool {
        self.by_id.is_empty()
    }

    /// The producers, by id.
    pub fn iter(&self) -> impl Iterator<Item = (i64, &Producer)> {
        self.by_id.iter().map(|(id, producer)| (*id, &**producer))
    }

    /// One producer.
    pub fn get(&self, producer_id: i64) -> Option<&Producer> {
        self.by_id.get(&producer_id).map(AsRef::as_ref)
    }

    /// May the batch with this header be appended?
    ///
    /// # Errors
    /// As the table on top of this file says.
    pub fn check(&self, header: &Header) -> Result<SequenceCheck, SequenceError> {
        let producer_id = header.producer_id;
        let Some(producer) = self.by_id.get(&producer_id).filter(|_| header.has_producer()) else {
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

    /// May this marker be appended? (Its epoch is [`Producers::check`]'s.)
    ///
    /// # Errors
    /// When a newer coordinator has written one already.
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

    /// The batch with this header (offsets stamped) is in the log. `marker` is what a control batch holds.
    /// `None` when it has no producer. Total: replay goes through here as well.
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

    /// Takes back the newest [`Producers::apply`] that was not taken back.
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

    /// The batch with this header was refused, and will come again. If its producer is unknown, none that follows
    /// may enter before: clients take such a success for one of the first as well (KAFKA-14359).
    pub fn on_rejected(&mut self, header: &Header, now_ms: i64) {
        if header.has_producer() && self.get(header.producer_id).is_none() {
            self.evict_if_full(MAX_PRODUCERS);
            let mut producer = Producer::new(header.producer_epoch, now_ms);
            producer.first_sequence = header.base_sequence.max(0);
            self.by_id.insert(header.producer_id, Box::new(producer));
        }
    }

    /// Remembers a batch from before a snapshot, which keeps the last one only. Called oldest first,
    /// after the snapshot was loaded; it matters if it directly precedes what is known.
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

    /// Everything below `high_watermark` is committed.
    pub fn commit(&mut self, high_watermark: Offset) {
        self.transactions.commit(high_watermark);
    }

    /// All transactions have ended, though their ends may lie where this log does not reach.
    pub fn end_transactions(&mut self) {
        self.transactions = Transactions::default();
        for producer in self.by_id.values_mut() {
            producer.transaction_first_offset = None;
        }
    }

    /// The first offset and the producer id of each open transaction, oldest first.
    pub fn open_transactions(&self) -> impl Iterator<Item = (Offset, i64)> {
        self.transactions.open()
    }

    /// The first offset that an open transaction, or an uncommitted marker, holds back.
    pub fn first_unstable_offset(&self) -> Option<Offset> {
        self.transactions.first_unstable_offset()
    }

    /// Forgets producers that were silent for `expiration_ms` and have no open transaction.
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

    /// One more is about to be known. If there are `most` already, forgets an eighth of them, so that the cost per new
    /// producer stays small.
    pub fn evict_if_full(&mut self, limit: usize) {
        let count = self.by_id.len();
        if count >= limit {
            self.retain_most_recent(count - count.div_ceil(8));
        }
    }

    /// Forgets those that were silent for longest, until there are at most so many. Who has an open transaction stays.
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
                // Those that a start has found in the log were all seen then.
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

    /// Its first one ever, or its first since it was forgotten.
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
                "its client counts anew"
            );
            producers.apply(&first, None, 0);
            producers.on_rejected(&first, 0);
            assert_eq!(producers.check(&second), Ok(SequenceCheck::Next));
        }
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
            // The first one is heard of again and again.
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

    /// Else each start would keep them for another day. What their records say of the time is their own business.
    #[test]
    fn loading_a_snapshot_does_not_reset_last_seen_times() {
        let mut producers = Producers::default();
        producers.apply(&header(0, 0, 0, 1), None, 500);
        // The last two are of a clock that was ahead, and without a time.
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
            assert!(snapshot::decode(&bytes[..position], 0).is_err(), "cut at {position}");
        }
    }
}
