//! Tests of backoffs, delays and the counts of outcomes.

use wire::record::TimestampType;
use wire::record::batch::set_max_timestamp;

use super::*;

const BACKOFF: Policy =
    Policy { backoff: secs(2), backoff_max: secs(5), delivery_limit: 5, ..POLICY };

const fn secs(count: u64) -> Duration {
    Duration::from_secs(count)
}

fn with(policy: Policy) -> SharePartition {
    SharePartition::restore(&Snapshot::starting_at(0), policy, Duration::ZERO)
}

/// Returns the first second from `from` on in which a fetch gets a record.
fn first_delivery(p: &mut SharePartition, log: &LogSlice, from: u64) -> u64 {
    let delivers = |now: &u64| {
        p.expire(secs(*now));
        p.next_available(0).is_some() && !fetch(p, log, limits("a", 99, true), *now).is_empty()
    };
    (from..1000).find(delivers).expect("a record becomes due")
}

#[test]
fn backoff_doubles_up_to_its_maximum_and_a_close_adds_none() {
    let (p, log) = (&mut with(BACKOFF), &log(&[0]));
    let mut now = first_delivery(p, log, 0);
    for wait in [2, 4, 5] {
        assert!(ack(p, "a", (0, 9, &[2]), now));
        assert!(p.remembers_waits() && !p.has_locks());
        assert_eq!(first_delivery(p, log, now), now + wait);
        now += wait;
    }
    p.end_session("a", Ending::Closed, secs(now));
    assert_eq!(first_delivery(p, log, now), now);
}

#[test]
fn records_that_fail_together_form_one_run_and_a_lower_backoff_frees_them() {
    let (p, log) = (&mut with(BACKOFF), &log(&[0]));
    first_delivery(p, log, 0);
    for offset in 0..10 {
        let release = Acknowledgements::parse([(offset, offset, &[2][..])], false).unwrap();
        p.acknowledge("a", &release, Duration::from_millis(1 + offset as u64)).unwrap();
    }
    assert_eq!(p.runs.len(), 2);
    p.set_policy(POLICY, secs(1));
    assert_eq!(first_delivery(p, log, 1), 1);
}

#[test]
fn a_delay_trusts_only_append_times_and_none_in_the_future() {
    use TimestampType::{CreateTime, LogAppendTime};
    // The leader first sees the batch in second 100.
    for (kind, timestamp, due) in [
        (LogAppendTime, 89_999, 154),
        (LogAppendTime, i64::MAX, 164),
        (CreateTime, 0, 164),
        (CreateTime, 3_600_000, 164),
    ] {
        let mut bytes = log(&[0]).records.into_bytes().to_vec();
        set_max_timestamp(&mut bytes, kind, timestamp);
        let log = LogSlice { records: bytes::Bytes::from(bytes).into(), ..log(&[]) };
        let p = &mut with(Policy { delay: secs(64), ..POLICY });
        p.observe_end(10, secs(100));
        assert_eq!(first_delivery(p, &log, 100), due, "{kind:?} {timestamp}");
    }
}

#[test]
fn delayed_records_take_constant_memory() {
    let p = &mut with(Policy { delay: secs(1800), ..POLICY });
    (1..20_000).for_each(|it| p.observe_end(it as i64 * 500, secs(it)));
    assert!(p.memory_bytes() < 4096, "{}", p.memory_bytes());
}

#[test]
fn records_that_were_compacted_away_are_lost_only_if_the_queue_is_older() {
    // The records have the timestamp 1.
    for (history_end, reset_at_ms, expired) in [(0, 1, 10), (0, 2, 0), (14, 0, 6)] {
        let p = &mut with(POLICY);
        p.totals.history_end = history_end;
        p.totals.reset_at_ms = reset_at_ms;
        fetch(p, &log(&[0, 20]), limits("a", 99, true), 0);
        assert_eq!(p.take_outcomes(0).expired, expired);
    }
}

proptest! {
    #[test]
    fn no_retry_is_early_and_every_record_is_counted_once(
        steps in prop::collection::vec((0..12, 0..30i64), 1..100),
        has_dead_letter_topic: bool,
    ) {
        check_accounts(&steps, Policy { has_dead_letter_topic, ..BACKOFF });
    }
}

fn check_accounts(steps: &[(i32, i64)], policy: Policy) {
    // Compaction has removed the offsets 10 to 19.
    let (mut p, log) = (with(policy), log(&[0, 20]));
    let mut counts = [0; 30];
    let mut due = [Duration::ZERO; 30];
    for (now, &(action, offset)) in (0..).zip(steps) {
        p.expire(secs(now));
        p.take_outcomes(0);
        match action {
            0..3 => {
                for (first, last, count) in fetch(&mut p, &log, limits("a", offset, true), now) {
                    assert!(!p.policy.is_paused);
                    assert!(due[first as usize..=last as usize].iter().all(|it| *it <= secs(now)));
                    counts[first as usize..=last as usize].fill(count);
                }
            }
            3 | 4 if ack(&mut p, "a", (offset, offset, &[2]), now) => {
                due[offset as usize] =
                    secs(now) + policy.backoff_after(counts[offset as usize].into());
            }
            3..7 => _ = ack(&mut p, "a", (offset, offset, &[[0, 1, 3][now as usize % 3]]), now),
            7 => {
                let end = [Ending::Crashed, Ending::Closed, Ending::GivenBack][offset as usize % 3];
                p.end_session("a", end, secs(now));
            }
            8 => p = SharePartition::restore(&p.snapshot(), p.policy, secs(now)),
            9 => p.skip_deleted(offset / 4),
            10 => p.set_policy(Policy { is_paused: offset < 8, ..policy }, secs(now)),
            _ => _ = p.archived(&Vec::from_iter(p.archiving()), offset),
        }
        p.take_outcomes(0);
        let jobs = p.count(LogBounds { aged: 0, last_stable: 30, end: 30 }, secs(now));
        assert_eq!(
            jobs.ready + jobs.running + jobs.waiting() + jobs.archiving + jobs.totals.finished(),
            30
        );
    }
}
