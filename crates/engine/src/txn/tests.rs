//! Tests of the transaction coordinator's state transitions, including failovers that replay its
//! log.

use proptest::prelude::*;
use wire::record::{Batch, BatchBuilder, Limits};

use super::*;
use crate::TopicPartition;

const CONFIG: TxnConfig = TxnConfig { max_timeout_ms: 60_000, expiration_ms: 1_000_000 };
const TIMEOUT_MS: i32 = 10_000;
const LAST_EPOCH: i16 = i16::MAX - 1;

struct Harness {
    coordinator: Transactions,
    log: BatchBuilder,
    markers: Vec<Markers>,
    replies: BTreeMap<Token, Reply>,
    requests: u64,
    may_grow: bool,
    now: Now,
}

impl Harness {
    /// Creates a coordinator with one transactional id, whose producer epoch is `epoch`.
    fn at_epoch(epoch: i16) -> (Self, ProducerEpoch) {
        let producer = ProducerEpoch { id: 0, epoch };
        let mut harness = Self {
            coordinator: Transactions::new(CONFIG),
            log: BatchBuilder::default(),
            markers: Vec::new(),
            replies: BTreeMap::new(),
            requests: 0,
            may_grow: true,
            now: Now { wall_ms: 0, tick: Duration::ZERO },
        };
        harness.log.push(&records::encode("id", Some(&Transaction::new(producer, TIMEOUT_MS))));
        harness.fail_over();
        (harness, producer)
    }

    fn execute(&mut self, effects: Effects) {
        for record in &effects.records {
            self.log.push(record);
        }
        self.markers.extend(effects.markers);
        for (token, reply) in effects.replies {
            assert!(self.replies.insert(token, reply).is_none());
        }
    }

    fn fail_over(&mut self) {
        self.coordinator = Transactions::new(CONFIG);
        self.markers.clear();
        let bytes = self.log.finish();
        for record in &Batch::parse(&bytes).unwrap().records(Limits::default()).unwrap() {
            self.coordinator.apply(&record.unwrap()).unwrap();
        }
        let effects = self.coordinator.finish_loading(self.now);
        self.execute(effects);
    }

    fn send(&mut self, operation: Operation) -> Token {
        self.requests += 1;
        let spare_producer_id = self.requests.try_into().ok();
        let request =
            Request { id: "id".into(), operation, spare_producer_id, may_grow: self.may_grow };
        let effects = self.coordinator.step(Token(self.requests), request, self.now);
        self.execute(effects);
        Token(self.requests)
    }

    /// Sends a request and returns its reply. Completes the pending markers if the reply is waiting
    /// for them.
    fn call(&mut self, operation: Operation) -> Reply {
        let token = self.send(operation);
        if !self.replies.contains_key(&token) {
            self.complete();
        }
        self.replies[&token]
    }

    fn complete(&mut self) -> Markers {
        let markers = self.markers.remove(0);
        self.send(Operation::Complete);
        markers
    }

    fn advance(&mut self, ms: i32) {
        self.now.wall_ms += i64::from(ms);
        self.now.tick += Duration::from_millis(ms.try_into().unwrap());
        let effects = self.coordinator.tick(self.now);
        self.execute(effects);
    }
}

fn init(expected: Option<ProducerEpoch>) -> Operation {
    Operation::Init { timeout_ms: TIMEOUT_MS, expected }
}

fn add(producer: ProducerEpoch) -> Operation {
    Operation::Add(producer, vec![TopicPartition::new("orders", 0)])
}

fn end(producer: ProducerEpoch, commit: bool, bump: bool) -> Operation {
    Operation::End { producer, commit, bump }
}

#[test]
fn a_commit_survives_failovers_and_can_be_retried_but_not_reversed() {
    for (epoch, bump) in [(0, false), (0, true), (LAST_EPOCH, false), (LAST_EPOCH, true)] {
        let (mut harness, producer) = Harness::at_epoch(epoch);
        assert_eq!(harness.call(end(producer, true, bump)), Err(TxnError::InvalidState));
        harness.call(add(producer)).unwrap();
        let next = harness.call(end(producer, true, bump)).unwrap();
        assert_eq!(next.id != producer.id, bump && epoch == LAST_EPOCH);
        harness.fail_over();
        assert_eq!(harness.call(end(producer, true, bump)), Ok(next));
        let markers = harness.complete();
        assert!(markers.commit);
        assert_eq!(markers.producer, ProducerEpoch { id: 0, epoch: epoch + i16::from(bump) });
        harness.advance(1000);
        harness.fail_over();
        assert_eq!(harness.markers, []);
        assert_eq!(harness.call(end(producer, true, bump)), Ok(next));
        assert_eq!(harness.call(end(producer, false, bump)), Err(TxnError::InvalidState));
        assert_eq!(harness.call(add(next)), Ok(next));
    }
}

#[test]
fn back_to_back_transactions_write_two_records_each() {
    let (mut harness, mut producer) = Harness::at_epoch(LAST_EPOCH - 5);
    for _ in 0..10 {
        harness.call(add(producer)).unwrap();
        producer = harness.call(end(producer, true, true)).unwrap();
    }
    assert_eq!(harness.log.count(), 1 + 20);
}

#[test]
fn waiting_for_markers_is_limited_in_time_and_request_count() {
    let (mut harness, producer) = Harness::at_epoch(0);
    harness.call(add(producer)).unwrap();
    harness.call(end(producer, true, false)).unwrap();
    let tokens: Vec<_> = (0..=MAX_WAITING_REQUESTS).map(|_| harness.send(add(producer))).collect();
    assert_eq!(tokens.iter().filter(|token| harness.replies.contains_key(token)).count(), 1);
    harness.advance(500);
    assert!(tokens.iter().all(|token| harness.replies[token] == Err(TxnError::Concurrent)));
}

#[test]
fn timeout_aborts_and_the_producer_recovers_even_at_the_last_epoch() {
    for (epoch, recover_by_abort) in
        [(0, false), (0, true), (LAST_EPOCH, false), (LAST_EPOCH, true)]
    {
        let (mut harness, producer) = Harness::at_epoch(epoch);
        harness.call(add(producer)).unwrap();
        harness.advance(TIMEOUT_MS - 1);
        harness.fail_over();
        assert_eq!(harness.markers, []);
        harness.advance(1);
        assert!(!harness.markers[0].commit && harness.markers[0].is_bumped);
        assert_eq!(harness.call(end(producer, true, recover_by_abort)), Err(TxnError::Fenced));
        let recover =
            if recover_by_abort { end(producer, false, true) } else { init(Some(producer)) };
        let next = harness.call(recover.clone()).unwrap();
        harness.fail_over();
        assert_eq!(harness.call(recover), Ok(next));
        assert_eq!(harness.call(add(next)), Ok(next));
    }
}

#[test]
fn state_is_bounded_and_only_idle_ids_expire() {
    let (mut harness, producer) = Harness::at_epoch(0);
    let many = (0..140_000).map(|index| TopicPartition::new("orders", index)).collect();
    assert_eq!(harness.call(Operation::Add(producer, many)), Err(TxnError::TooManyPartitions));
    harness.call(add(producer)).unwrap();
    let later = Now { wall_ms: CONFIG.expiration_ms, ..harness.now };
    assert!(harness.coordinator.expire(later).0.records.is_empty());
    harness.may_grow = false;
    harness.call(end(producer, true, false)).unwrap();
    assert_eq!(harness.call(add(producer)), Err(TxnError::OutOfMemory));
    let (effects, _) = harness.coordinator.expire(later);
    harness.execute(effects);
    harness.fail_over();
    assert_eq!(harness.coordinator.estimated_bytes(), 0);
    assert_eq!(harness.call(add(producer)), Err(TxnError::UnknownProducer));
    assert_eq!(harness.call(init(None)), Err(TxnError::OutOfMemory));
}

proptest! {
    #![proptest_config(ProptestConfig {
        rng_seed: proptest::test_runner::RngSeed::Fixed(1),
        ..ProptestConfig::default()
    })]

    #[test]
    fn near_epoch_exhaustion_the_current_producer_recovers_and_fenced_producers_do_not(
        steps in prop::collection::vec((0..7, any::<bool>(), any::<bool>()), 0..40),
    ) {
        let (mut harness, mut owner) = Harness::at_epoch(LAST_EPOCH - 3);
        let mut replaced = Vec::new();
        for (step, commit, bump) in steps {
            match step {
                0 | 1 => owner = harness.call(add(owner)).unwrap_or(owner),
                2 => owner = harness.call(end(owner, commit, bump)).unwrap_or(owner),
                3 => owner = harness.call(init(Some(owner))).unwrap(),
                4 => replaced.push(std::mem::replace(&mut owner, harness.call(init(None)).unwrap())),
                5 => harness.advance(TIMEOUT_MS),
                _ => harness.fail_over(),
            }
            prop_assert!(owner.epoch <= LAST_EPOCH && harness.markers.len() <= 1);
            for old in &replaced {
                for operation in [add(*old), end(*old, commit, bump), init(Some(*old))] {
                    prop_assert!(harness.call(operation).is_err());
                }
            }
        }
    }
}
