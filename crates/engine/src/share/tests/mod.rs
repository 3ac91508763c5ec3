//! Tests of share partitions: a property test against a per-offset model, and edge cases of record
//! acquisition and of the dead-letter topic.

mod waits;

use std::time::Duration;

use bytes::BytesMut;
use proptest::prelude::*;
use wire::record::{BatchBuilder, Batches, Limits, NewRecord};

use super::*;
use crate::TopicPartition;

pub(super) const POLICY: Policy = Policy {
    lock_duration: Duration::from_secs(10),
    delivery_limit: 3,
    max_in_flight: 25,
    allows_renewal: true,
    has_dead_letter_topic: true,
    is_read_committed: false,
    backoff: Duration::ZERO,
    backoff_max: Duration::from_secs(900),
    delay: Duration::ZERO,
    is_paused: false,
};
const MEMBERS: [&str; 2] = ["a", "b"];

/// Builds a ten-record batch at each base offset. Each value is `10 * offset` bytes long.
fn log(bases: &[i64]) -> LogSlice {
    let mut bytes = BytesMut::new();
    for base in bases {
        let mut batch = BatchBuilder::default();
        batch.base_offset = *base;
        for offset in *base..base + 10 {
            batch.push(&NewRecord::new("key", vec![0; 10 * offset as usize], 1));
        }
        bytes.extend_from_slice(&batch.finish());
    }
    LogSlice { from: 0, records: bytes.freeze().into(), aborted: Default::default() }
}

fn limits(member: &str, records: i64, is_strict: bool) -> AcquireLimits {
    let size = FetchSize::unlimited(Duration::MAX);
    AcquireLimits { member: member.into(), records, bytes: 1 << 20, is_strict, size, acquired: 0 }
}

/// Acquires records. Returns the first offset, last offset and delivery count of each range.
fn fetch(
    partition: &mut SharePartition,
    log: &LogSlice,
    mut limits: AcquireLimits,
    now: u64,
) -> Vec<(i64, i64, i16)> {
    let mut out = Acquired::default();
    partition.acquire(
        log,
        &mut limits,
        &mut out,
        crate::Now { wall_ms: 1000 * now as i64, tick: Duration::from_secs(now) },
    );
    let sent = out
        .records
        .chunks()
        .flat_map(|it| Batches::new(it))
        .map(|it| it.unwrap().header().base_offset / 10);
    let mut needed: Vec<_> =
        out.ranges.iter().flat_map(|it| it.first_offset / 10..=it.last_offset / 10).collect();
    needed.dedup();
    assert!(sent.eq(needed), "exactly the batches with acquired records are sent");
    out.ranges.iter().map(|it| (it.first_offset, it.last_offset, it.delivery_count)).collect()
}

/// Acknowledges `(first offset, last offset, types)`, and returns whether that succeeded. The types
/// are 1 (accept), 2 (release), 3 (reject) and 4 (renew).
fn ack(partition: &mut SharePartition, member: &str, batch: (i64, i64, &[i8]), now: u64) -> bool {
    let acks = Acknowledgements::parse([batch], true).unwrap();
    partition.acknowledge(member, &acks, Duration::from_secs(now)).is_ok()
}

fn new_partition() -> SharePartition {
    SharePartition::restore(&Snapshot::starting_at(0), POLICY, Duration::ZERO)
}

#[test]
fn acquire_rounds_up_to_batch_end_and_in_flight_limit_excludes_acknowledged_records() {
    let (p, log) = (&mut new_partition(), &log(&[0, 10, 20, 50, 60]));
    assert_eq!(fetch(p, log, limits("a", 1, true), 0), [(0, 0, 1)]);
    assert_eq!(fetch(p, log, AcquireLimits { bytes: 0, ..limits("b", 99, false) }, 0), [(1, 9, 1)]);
    assert_eq!(fetch(p, log, limits("b", 99, false), 0), [(10, 29, 1)]);
    assert_eq!(p.next_available(0), None);
    assert!(ack(p, "b", (1, 29, &[1]), 0));
    assert_eq!(fetch(p, log, limits("b", 1, false), 0), [(50, 59, 1)]);
    assert_eq!((p.snapshot().start(), p.snapshot().completed()), (Some(0), 49));
    assert!(p.snapshot().truncated(7).rows().eq([(0, 0, 0, 0), (7, i64::MAX - 1, 0, 0)]));
}

#[test]
fn acknowledgement_that_overlaps_accepted_offsets_still_accepts_the_rest() {
    let p = &mut new_partition();
    fetch(p, &log(&[0]), limits("a", 3, true), 0);
    for last in [1, 1, 2] {
        assert!(ack(p, "a", (0, last, &[1]), 0));
    }
    assert_eq!((p.snapshot().start(), p.outcomes.accepted), (Some(3), 3));
}

#[test]
fn a_last_attempt_after_a_crash_is_acquired_alone() {
    let (p, log) = (&mut new_partition(), &log(&[0]));
    for expected in [(0, 9, 1), (0, 9, 2), (0, 0, 3), (1, 1, 3)] {
        assert_eq!(fetch(p, log, limits("a", 99, false), 0), [expected]);
        p.end_session("a", Ending::Crashed, Duration::ZERO);
    }
}

#[test]
fn last_attempts_after_releases_are_acquired_together() {
    let (p, log) = (&mut new_partition(), &log(&[0]));
    for count in 1..=3 {
        assert_eq!(fetch(p, log, limits("a", 99, false), 0), [(0, 9, count)]);
        assert!(ack(p, "a", (0, 9, &[2]), 0));
    }
}

#[test]
fn a_crash_drops_the_fetches_of_all_workers_to_one_record() {
    for (ending, count) in [(Ending::Crashed, 1), (Ending::Closed, 10), (Ending::GivenBack, 10)] {
        let (p, log) = (&mut new_partition(), &log(&[0]));
        let size = FetchSize::unlimited(Duration::ZERO);
        fetch(p, log, limits("a", 99, false), 1);
        p.end_session("a", ending, Duration::from_secs(1));
        let ranges = fetch(p, log, AcquireLimits { size, ..limits("b", 99, false) }, 2);
        assert_eq!(ranges[0].1 + 1, count, "{ending:?}");
    }
}

#[test]
fn malformed_acknowledgements_and_snapshots_are_rejected() {
    let cases: [&[(i64, i64, &[i8])]; 7] = [
        &[(-1, 0, &[1])],
        &[(2, 1, &[1])],
        &[(0, i64::MAX, &[1])],
        &[(0, 0, &[])],
        &[(0, 2, &[1, 1])],
        &[(0, 0, &[4])],
        &[(0, 5, &[1]), (5, 6, &[1])],
    ];
    for case in cases {
        assert!(Acknowledgements::parse(case.iter().copied(), false).is_err(), "{case:?}");
    }
    let unbounded_end = i64::MAX - 1;
    for row in
        [(0, 5, 0, 0), (-1, unbounded_end, 0, 0), (0, unbounded_end, 3, 0), (0, i64::MAX, 0, 0)]
    {
        assert_eq!(Snapshot::from_rows([row]), None, "{row:?}");
    }
}

fn letters(offsets: std::ops::Range<i64>) -> DeadLetters {
    DeadLetters {
        group: "g".into(),
        source: TopicPartition::new("jobs", 0),
        source_id: wire::Uuid([7; 16]),
        leader_epoch: crate::LeaderEpoch(0),
        ranges: vec![PendingRange { offsets, deliveries: 1, archiving: Some(Cause::Rejected) }],
        partition_count: 1,
        copies: true,
        max_bytes: 1000,
        timestamp: 1,
    }
}

#[test]
fn dead_letters_fit_the_topic_and_compress_oversized_content() {
    let (originals, mut values, mut next) = (log(&[10, 90]).records, Vec::new(), 9);
    while next < 91 {
        let batch;
        (batch, next) = letters(next..91).build(&originals, 100);
        assert!(batch.len() <= 1000);
        let records =
            Batches::new(&batch).next().unwrap().unwrap().records(Limits::default()).unwrap();
        values.extend(records.iter().map(|it| it.unwrap().value.map(<[u8]>::len)));
    }
    assert!(values.into_iter().eq((9..91).map(|it| matches!(it, 10..20 | 90).then_some(it * 10))));
}

#[test]
fn a_record_that_is_too_large_even_when_compressed_is_not_copied() {
    let noise: Vec<u8> =
        (0..500u32).flat_map(|it| it.pow(3).wrapping_mul(0x9e37_79b9).to_be_bytes()).collect();
    let original = BatchBuilder::default().push(&NewRecord::new("key", noise, 1)).finish();
    let (batch, _) = letters(0..1).build(&original.freeze().into(), 1);
    let records = Batches::new(&batch).next().unwrap().unwrap().records(Limits::default()).unwrap();
    assert!(records.iter().map(|it| it.unwrap().value).eq([None]));
}

/// The expected state of one record. `Locked` holds the member's index and the lock's expiry time.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Model {
    Available,
    Locked(usize, u64),
    Archiving,
    Complete,
}

proptest! {
    #[test]
    fn ranges_behave_like_individual_records(
        steps in prop::collection::vec((0..8, 0..2usize, 0..36usize, prop::collection::vec(1..5i8, 1..4)), 1..120),
    ) {
        check_against_model(steps);
    }
}

fn check_against_model(steps: Vec<(i32, usize, usize, Vec<i8>)>) {
    let (mut p, log, mut model) =
        (new_partition(), log(&[0, 10, 20, 30]), [(Model::Available, 0); 40]);
    let released = |count| if count < 3 { Model::Available } else { Model::Archiving };
    let mut was_alone = [false; 40];
    let mut has_crashed = [false; 40];
    for (now, (action, member, offset_or_limit, types)) in (0..).zip(steps) {
        if action < 2 {
            let limits = limits(MEMBERS[member], offset_or_limit as i64, action == 0);
            let ranges = fetch(&mut p, &log, limits, now);
            for &(first, last, count) in &ranges {
                for offset in first as usize..=last as usize {
                    assert_eq!(model[offset], (Model::Available, count - 1));
                    model[offset] = (Model::Locked(member, now + 10), count);
                    was_alone[offset] = ranges.len() == 1 && first == last;
                }
            }
        } else {
            let start_offset = offset_or_limit;
            let start = model.iter().take_while(|it| it.0 == Model::Complete).count();
            let ignored = start.saturating_sub(start_offset).min(types.len());
            let entries = &mut model[start_offset + ignored..start_offset + types.len()];
            let is_valid =
                entries.iter().all(|it| matches!(it.0, Model::Locked(owner, _) if owner == member));
            let batch = (start_offset as i64, (start_offset + types.len() - 1) as i64, &types[..]);
            assert_eq!(ack(&mut p, MEMBERS[member], batch, now), is_valid);
            let acknowledged = entries.iter_mut().zip(&types[ignored..]).filter(|_| is_valid);
            for (offset, ((state, count), kind)) in (start_offset + ignored..).zip(acknowledged) {
                has_crashed[offset] &= *kind != 2;
                let outcomes = [
                    Model::Complete,
                    released(*count),
                    Model::Archiving,
                    Model::Locked(member, now + 10),
                ];
                *state = outcomes[*kind as usize - 1];
            }
        }
        p.expire(Duration::from_secs(now));
        let snapshot = Snapshot::from_rows(p.snapshot().rows()).unwrap();
        for (offset, (state, count)) in (0..).zip(&mut model) {
            if matches!(*state, Model::Locked(_, until) if until <= now) {
                if !std::mem::replace(&mut has_crashed[offset as usize], true) && *count == 3 {
                    *count -= 1;
                }
                *state = released(*count);
                assert!(*state != Model::Archiving || was_alone[offset as usize]);
            }
            let stored = snapshot.ranges.iter().find(|it| it.offsets.contains(&offset));
            let expected = match state {
                Model::Available => Some((false, *count)),
                Model::Locked(..) => Some((false, *count - 1)),
                Model::Archiving => Some((true, *count)),
                Model::Complete => None,
            };
            assert_eq!(stored.map(|it| (it.archiving.is_some(), it.deliveries)), expected);
        }
    }
}

#[test]
fn failed_records_that_the_log_lacks_are_counted() {
    let originals = log(&[10, 30]).records;
    assert_eq!([8, 20, 99].map(|end| letters(5..42).count_missing(&originals, end)), [3, 5, 17]);
}
