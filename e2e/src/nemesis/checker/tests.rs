//! Checks that each kind of violation is detected, and that a valid history has none.

use super::*;

const READER: ClientId = ClientId::Reader(0);

fn acked(number: u64, offset: i64) -> (ClientId, HistoryEvent) {
    (
        ClientId::Producer(1),
        HistoryEvent::Acked { at: 0, partition: 0, number, offset, latency_us: 0 },
    )
}

fn read(client: ClientId, first: i64, numbers: &[u64]) -> (ClientId, HistoryEvent) {
    let values = numbers.iter().map(|number| Value::new(1, 0, *number));
    let records = (first..).zip(values).collect();
    (client, HistoryEvent::Read { at: first, partition: 0, records })
}

fn end(offset: i64) -> (ClientId, HistoryEvent) {
    (ClientId::FinalReader, HistoryEvent::End { partition: 0, offset })
}

fn assigned(member: usize, at: i64) -> (ClientId, HistoryEvent) {
    (ClientId::Member(member), HistoryEvent::Assigned { at, partitions: vec![0] })
}

fn committed(member: usize, at: i64, offset: i64) -> (ClientId, HistoryEvent) {
    (ClientId::Member(member), HistoryEvent::Committed { at, partition: 0, offset })
}

/// Checks a history. Unless it states an end offset, the log ends where the final reader stopped.
fn check(history: &[(ClientId, HistoryEvent)]) -> CheckReport {
    let mut checker = Checker::default();
    let last = history.iter().filter(|(client, _)| *client == ClientId::FinalReader);
    let read = last.map(|(_, event)| match event {
        HistoryEvent::Read { records, .. } => records.len(),
        _ => 0,
    });
    let (client, event) = end(i64::try_from(read.sum::<usize>()).unwrap());
    checker.observe(client, &event);
    for (client, event) in history {
        checker.observe(*client, event);
    }
    checker.finish()
}

fn violations(history: &[(ClientId, HistoryEvent)]) -> Vec<Violation> {
    check(history).violations.into_keys().collect()
}

#[test]
fn valid_history_has_no_violations() {
    let sent = (ClientId::Producer(1), HistoryEvent::Sent { next: vec![4] });
    let history = [
        acked(0, 0),
        read(READER, 0, &[0, 1]),
        acked(1, 1),
        acked(2, 2),
        assigned(0, -1),
        read(ClientId::Member(0), 0, &[0, 1]),
        committed(0, 5, 2),
        assigned(1, 6),
        read(ClientId::Member(1), 2, &[2]),
        sent,
        end(3),
        read(ClientId::FinalReader, 0, &[0, 1, 2]),
    ];
    let report = check(&history);
    assert_eq!(report.violations, BTreeMap::new(), "{:?}", report.examples);
    let counts = (report.acked, report.unknown, report.stored, report.commits);
    assert_eq!(counts, (3, 1, 3, 1));
}

#[test]
fn missing_acknowledged_record_is_lost() {
    let history = [acked(0, 0), acked(1, 1), acked(2, 2), end(2)];
    let final_read = read(ClientId::FinalReader, 0, &[0, 2]);
    let history = [&history[..], &[final_read]].concat();
    assert_eq!(violations(&history), [Violation::Lost, Violation::Inconsistent]);
}

#[test]
fn missing_record_that_was_read_is_lost() {
    let history =
        [acked(0, 0), read(READER, 0, &[0, 1]), end(1), read(ClientId::FinalReader, 0, &[0])];
    assert_eq!(violations(&history), [Violation::Lost]);
}

#[test]
fn record_stored_twice_is_duplicated() {
    let history = [acked(0, 0), acked(1, 1), read(ClientId::FinalReader, 0, &[0, 1, 0])];
    assert_eq!(violations(&history), [Violation::Duplicated]);
}

#[test]
fn record_after_a_later_one_is_reordered() {
    let history = [read(ClientId::FinalReader, 0, &[0, 2, 1])];
    assert_eq!(violations(&history), [Violation::Reordered]);
}

#[test]
fn two_values_at_one_offset_are_inconsistent() {
    let history = [read(READER, 0, &[0, 1]), read(ClientId::Reader(1), 0, &[0, 2])];
    assert_eq!(
        violations(&[&history[..], &[read(ClientId::FinalReader, 0, &[0, 1])]].concat()),
        [Violation::Inconsistent]
    );
}

#[test]
fn record_that_was_never_sent_is_invented() {
    let sent = (ClientId::Producer(1), HistoryEvent::Sent { next: vec![1] });
    assert_eq!(violations(&[sent, read(ClientId::FinalReader, 0, &[0, 1])]), [Violation::Invented]);
    let misrouted =
        HistoryEvent::Read { at: 0, partition: 0, records: vec![(0, Value::new(1, 3, 0))] };
    assert_eq!(violations(&[(ClientId::FinalReader, misrouted)]), [Violation::Invented]);
}

#[test]
fn oversized_record_must_not_be_acknowledged_or_read() {
    let oversized = ClientId::OversizedProducer(7);
    let check = |history: &[(ClientId, HistoryEvent)]| {
        let mut checker = Checker::default();
        checker.register(oversized);
        for (client, event) in history {
            checker.observe(*client, event);
        }
        checker.finish()
    };
    let event = |event: HistoryEvent| (oversized, event);
    let report = check(&[event(HistoryEvent::Refused { partition: 0, number: 0 })]);
    assert_eq!((report.rejected, report.violations), (1, BTreeMap::new()));
    let acked =
        event(HistoryEvent::Acked { at: 0, partition: 0, number: 1, offset: 4, latency_us: 0 });
    assert_eq!(check(&[acked]).violations.get(&Violation::Aborted), Some(&1));
    for reader in [READER, ClientId::FinalReader, ClientId::Member(0)] {
        let records = vec![(0, Value::new(7, 0, 2))];
        let read = (reader, HistoryEvent::Read { at: 0, partition: 0, records });
        assert_eq!(check(&[read]).violations.get(&Violation::Aborted), Some(&1), "{reader:?}");
    }
}

#[test]
fn reader_must_not_rewind_or_skip() {
    let final_read = read(ClientId::FinalReader, 0, &[0, 1, 2, 3]);
    let rewinding = [read(READER, 0, &[0, 1]), read(READER, 1, &[1]), final_read.clone()];
    assert_eq!(violations(&rewinding), [Violation::PollBack]);
    let skip = [read(READER, 0, &[0, 1]), read(READER, 3, &[3]), final_read];
    assert_eq!(violations(&skip), [Violation::PollSkip]);
}

#[test]
fn group_must_resume_at_its_committed_offset() {
    let final_read = read(ClientId::FinalReader, 0, &[0, 1, 2, 3]);
    let prefix = [assigned(0, -1), read(ClientId::Member(0), 0, &[0, 1]), committed(0, 10, 2)];
    let resume_at = |first, numbers: &[u64]| {
        let later_read = match read(ClientId::Member(1), first, numbers) {
            (client, HistoryEvent::Read { partition, records, .. }) => {
                (client, HistoryEvent::Read { at: 30, partition, records })
            }
            other => other,
        };
        violations(&[&prefix[..], &[assigned(1, 20), later_read, final_read.clone()]].concat())
    };
    assert_eq!(resume_at(2, &[2, 3]), []);
    assert_eq!(resume_at(1, &[1, 2]), [Violation::CommitBack]);
    assert_eq!(resume_at(3, &[3]), [Violation::PollSkip]);
}

#[test]
fn incomplete_final_read_is_stuck() {
    assert_eq!(violations(&[end(3), read(ClientId::FinalReader, 0, &[0, 1])]), [Violation::Stuck]);
}
