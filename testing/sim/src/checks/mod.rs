//! The properties that every run must satisfy, one per file. Each is a function of a [`History`].
//!
//! A check also reports how often it was evaluated, because a property that was never evaluated is
//! untested.

use crate::history::History;

mod bucket_swept;
mod bucket_whole;
mod committed_offset_not_lost;
mod converges;
mod loss_bounded;
mod no_acked_loss;
mod no_duplicate;
mod nothing_invented;
mod offsets_dense;
mod one_owner_per_generation;
mod order_per_partition;
mod reads_agree;
mod reads_intact;
mod recovers;
mod replicas_agree;
mod stays_available;
mod watermark_monotonic;
mod workloads;

pub use workloads::{copies, drills, groups, mirror, queues, recovery, transactions};

/// The result of a check.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CheckResult {
    /// How often the property was evaluated.
    pub evaluated: u64,
    /// A message for each violation, up to [`MAX_VIOLATIONS`].
    pub violations: Vec<String>,
}

/// The maximum number of violations that one check reports.
pub const MAX_VIOLATIONS: usize = 10;

impl CheckResult {
    /// Counts one evaluation, and records `message` as a violation unless `holds`.
    fn expect(&mut self, holds: bool, message: impl FnOnce() -> String) {
        self.evaluated += 1;
        if !holds && self.violations.len() < MAX_VIOLATIONS {
            self.violations.push(message());
        }
    }
}

/// A property of every run.
#[derive(Clone, Copy)]
pub struct Check {
    /// The property's name, which is also the name of its file.
    pub name: &'static str,
    /// Checks a history.
    pub run: fn(&History) -> CheckResult,
}

/// All properties of the default workload.
pub const ALL: [Check; 16] = [
    Check { name: "bucket_swept", run: bucket_swept::check },
    Check { name: "bucket_whole", run: bucket_whole::check },
    Check { name: "committed_offset_not_lost", run: committed_offset_not_lost::check },
    Check { name: "converges", run: converges::check },
    Check { name: "loss_bounded", run: loss_bounded::check },
    Check { name: "no_acked_loss", run: no_acked_loss::check },
    Check { name: "no_duplicate", run: no_duplicate::check },
    Check { name: "nothing_invented", run: nothing_invented::check },
    Check { name: "offsets_dense", run: offsets_dense::check },
    Check { name: "one_owner_per_generation", run: one_owner_per_generation::check },
    Check { name: "order_per_partition", run: order_per_partition::check },
    Check { name: "reads_agree", run: reads_agree::check },
    Check { name: "reads_intact", run: reads_intact::check },
    Check { name: "recovers", run: recovers::check },
    Check { name: "replicas_agree", run: replicas_agree::check },
    Check { name: "watermark_monotonic", run: watermark_monotonic::check },
];

/// The properties of a run in which one broker has a lasting fault.
pub const LASTING_FAULTS: [Check; 13] = [
    Check { name: "stays_available", run: stays_available::check },
    Check { name: "committed_offset_not_lost", run: committed_offset_not_lost::check },
    Check { name: "converges", run: converges::check },
    Check { name: "no_acked_loss", run: no_acked_loss::check },
    Check { name: "no_duplicate", run: no_duplicate::check },
    Check { name: "nothing_invented", run: nothing_invented::check },
    Check { name: "offsets_dense", run: offsets_dense::check },
    Check { name: "one_owner_per_generation", run: one_owner_per_generation::check },
    Check { name: "order_per_partition", run: order_per_partition::check },
    Check { name: "reads_agree", run: reads_agree::check },
    Check { name: "reads_intact", run: reads_intact::check },
    Check { name: "replicas_agree", run: replicas_agree::check },
    Check { name: "watermark_monotonic", run: watermark_monotonic::check },
];

/// The properties of a run in which all machines lose power.
pub const OUTAGES: [Check; 13] = [
    Check { name: "no_acked_loss", run: no_acked_loss::check },
    Check { name: "committed_offset_not_lost", run: committed_offset_not_lost::check },
    Check { name: "converges", run: converges::check },
    Check { name: "no_duplicate", run: no_duplicate::check },
    Check { name: "nothing_invented", run: nothing_invented::check },
    Check { name: "offsets_dense", run: offsets_dense::check },
    Check { name: "one_owner_per_generation", run: one_owner_per_generation::check },
    Check { name: "order_per_partition", run: order_per_partition::check },
    Check { name: "reads_agree", run: reads_agree::check },
    Check { name: "reads_intact", run: reads_intact::check },
    Check { name: "recovers", run: recovers::check },
    Check { name: "replicas_agree", run: replicas_agree::check },
    Check { name: "watermark_monotonic", run: watermark_monotonic::check },
];

/// A compact notation for histories, for the checks' own tests.
#[cfg(test)]
mod test_support {
    use std::time::Duration;

    use crate::history::{CommitId, Event, History, Partition, RecordId};

    use super::CheckResult;

    pub(super) fn partition() -> Partition {
        Partition { topic: "t".to_owned(), index: 0 }
    }

    pub(super) fn record(number: u32) -> RecordId {
        RecordId { producer: number / 100, sequence: number % 100 }
    }

    fn number(word: &str) -> u32 {
        word.parse().unwrap()
    }

    /// Parses an event such as `sent:1`, `acked:1@0` or `final:0=1,2`.
    fn event(word: &str, now: crate::history::Moment) -> Event {
        let (kind, rest) = word.split_once(':').unwrap_or((word, ""));
        let parse_record_at = |text: &str| {
            let (record_number, offset) = text.split_once('@').unwrap();
            (record(number(record_number)), i64::from(number(offset)))
        };
        let partition = partition();
        match kind {
            "wanted" => Event::ProduceTarget { partition },
            "sent" => Event::Sent { partition, record: record(number(rest)), idempotent: true },
            "acked" => {
                let (record, offset) = parse_record_at(rest);
                Event::Acked { partition, record, offset, at: Duration::ZERO }
            }
            "read" => {
                let (record, offset) = parse_record_at(rest);
                Event::Read { partition, offset, record }
            }
            "watermark" => {
                Event::Watermark { partition, requested_at: now, offset: number(rest).into() }
            }
            "commit" => {
                let (commit, offset) = rest.split_once('=').unwrap();
                let commit = CommitId(number(commit).into());
                let (group, offset) = ("g".to_owned(), number(offset).into());
                Event::CommitRequested { commit, group, partition, offset }
            }
            "committed" => Event::CommitAcked { commit: CommitId(number(rest).into()) },
            "refused" => Event::CommitRejected { commit: CommitId(number(rest).into()) },
            "position" => {
                let offset = rest.parse().ok();
                Event::OffsetFetched { group: "g".to_owned(), partition, requested_at: now, offset }
            }
            "assigned" => {
                let (generation, member) = rest.split_once('=').unwrap();
                let generation = i32::try_from(number(generation)).unwrap();
                let (group, member) = ("g".to_owned(), member.to_owned());
                Event::Assigned { group, generation, member, partitions: vec![partition] }
            }
            "damaged" => Event::CorruptRead { partition, reason: rest.to_owned() },
            "lossy" => Event::Lossy { topic: "t".to_owned() },
            "power" => Event::PowerLost { at: Duration::from_millis(number(rest).into()) },
            "paused" => {
                let longest = Duration::from_millis(number(rest).into());
                Event::Paused { operation: "writes".to_owned(), longest }
            }
            "healed" => Event::Healed,
            "placed" => {
                let (replicas, in_sync) = rest.split_once('/').unwrap();
                let ids = |text: &str| {
                    let ids = text.split(',').filter(|id| !id.is_empty());
                    ids.map(|id| i32::try_from(number(id)).unwrap()).collect()
                };
                Event::ReplicaState { partition, replicas: ids(replicas), in_sync: ids(in_sync) }
            }
            "left" => {
                let kind = rest.split(',').filter(|kind| !kind.is_empty());
                Event::MaintenanceLeftovers { items: kind.map(str::to_owned).collect() }
            }
            "stored" => {
                let (orphans, missing) = rest.split_once('/').unwrap_or((rest, ""));
                let [orphans, missing] = [orphans, missing].map(|names| {
                    let names = names.split(',').filter(|name| !name.is_empty());
                    names.map(str::to_owned).collect()
                });
                Event::BucketState { dir: "t/0".to_owned(), orphans, missing }
            }
            "copy" => {
                let (broker, log) = rest.split_once('=').unwrap();
                let broker = i32::try_from(number(broker)).unwrap();
                Event::ReplicaLog { partition, broker, log: log.to_owned().into() }
            }
            "final" => {
                let (start, records) = rest.split_once('=').unwrap();
                let start = i64::from(number(start));
                let numbers = records.split(',').filter(|text| !text.is_empty());
                let records = (start..).zip(numbers.map(|text| record(number(text)))).collect();
                Event::Final { partition, start, records }
            }
            _ => panic!("unknown event: {kind}"),
        }
    }

    /// Parses a history, with one event per word.
    pub(super) fn history(words: &str) -> History {
        let mut history = History::new();
        for word in words.split_whitespace() {
            let now = history.now();
            history.record(event(word, now));
        }
        history
    }

    /// Asserts that the history `good` satisfies the property and `bad` violates it.
    pub(super) fn assert_detects(property: fn(&History) -> CheckResult, good: &str, bad: &str) {
        let result = property(&history(good));
        assert!(result.evaluated > 0, "never evaluated in: {good}");
        assert_eq!(result.violations, [""; 0], "in: {good}");
        let result = property(&history(bad));
        assert!(!result.violations.is_empty(), "not caught in: {bad}");
    }

    #[test]
    fn check_names_are_unique_and_an_empty_history_evaluates_nothing() {
        let names: Vec<&str> = super::ALL.iter().map(|check| check.name).collect();
        assert!(names.is_sorted_by(|a, b| a < b));
        for check in super::ALL {
            assert_eq!((check.run)(&History::new()), CheckResult::default(), "{}", check.name);
        }
    }
}
