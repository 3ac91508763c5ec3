//! Judges a history while it is made, after Jepsen's workload for Kafka: what was acknowledged is read
//! once, where it was acknowledged, in the order in which it was sent; what was refused is not read; who
//! reads goes on where they stopped; what was committed stays committed.
//!
//! Eight bytes and two bits per record; each line is looked at once.

mod bits;
mod members;
mod partition;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use serde::{Deserialize, Serialize};

use crate::history::{HistoryEvent, Value};
use members::GroupHistory;
use partition::PartitionHistory;

/// How many breaches of a kind are told.
const EXAMPLES_MAX: usize = 5;

/// What must not be.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Violation {
    /// Acknowledged or read, and not there in the end.
    Lost,
    /// There twice.
    Duplicated,
    /// Two values at one offset.
    Inconsistent,
    /// Behind a later record of its producer.
    Reordered,
    /// Nobody sent it, or not to this partition.
    Invented,
    /// It had to be refused, and was acknowledged or read.
    Aborted,
    /// A poll gave what the same reader had read.
    PollBack,
    /// A poll left out what the reader had not read.
    PollSkip,
    /// A group went on before what it had committed.
    CommitBack,
    /// It did not go on after all was healed.
    Stuck,
    /// A broker ended by itself.
    Died,
}

/// Who says a line.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ClientId {
    /// The producer of this number.
    Producer(u8),
    /// The producer of this number, all of whose records must be refused.
    OversizedProducer(u8),
    /// A reader of all partitions, from their beginning.
    Reader(usize),
    /// The reader of everything in the end.
    FinalReader,
    /// A member of the group.
    Member(usize),
}

/// What was counted, and what is wrong.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CheckReport {
    /// Records that were acknowledged.
    pub acked: u64,
    /// Records that the client gave up on, or never heard of.
    pub unknown: u64,
    /// Records that were refused, as they must be.
    #[serde(default)]
    #[serde(rename = "refused")]
    pub rejected: u64,
    /// Records that are there in the end.
    #[serde(rename = "there")]
    pub stored: u64,
    /// Records that readers and members read.
    pub read: u64,
    /// Commits that were taken.
    pub commits: u64,
    /// How often each breach was found.
    #[serde(rename = "breaches")]
    pub violations: BTreeMap<Violation, u64>,
    /// The first of each kind, told.
    #[serde(rename = "told")]
    pub examples: Vec<String>,
}

/// The judge.
#[derive(Default)]
pub struct Checker {
    partitions: BTreeMap<i32, PartitionHistory>,
    members: GroupHistory,
    /// The producers whose records must be refused.
    oversized_producers: BTreeSet<u8>,
    report: CheckReport,
}

impl Checker {
    /// Who is going to speak: what must be refused is known before anybody reads.
    pub fn register(&mut self, client: ClientId) {
        if let ClientId::OversizedProducer(producer) = client {
            self.oversized_producers.insert(producer);
        }
    }

    /// Looks at a line.
    pub fn observe(&mut self, client: ClientId, event: &HistoryEvent) {
        if let HistoryEvent::Read { partition, records, .. } = event {
            let is_oversized =
                |(_, value): &&(i64, Value)| self.oversized_producers.contains(&value.producer());
            let violations = records.iter().filter(is_oversized).map(|(offset, value)| {
                let text = format!("partition {partition}, {offset}: {value:?} was read");
                (Violation::Aborted, text)
            });
            let violations = violations.collect();
            self.report_all(violations);
        }
        match (client, event) {
            (
                ClientId::Producer(producer),
                HistoryEvent::Acked { partition, number, offset, .. },
            ) => {
                self.report.acked += 1;
                let value = Value::new(producer, *partition, *number);
                let violations = self.partition(*partition).on_ack(value, *offset);
                self.report_all(violations);
            }
            (ClientId::OversizedProducer(_), HistoryEvent::Refused { .. }) => {
                self.report.rejected += 1
            }
            (
                ClientId::OversizedProducer(producer),
                HistoryEvent::Acked { partition, number, offset, .. },
            ) => {
                let value = Value::new(producer, *partition, *number);
                let text = format!("partition {partition}, {offset}: {value:?} was acknowledged");
                self.report_violation(Violation::Aborted, text);
            }
            (ClientId::Producer(producer), HistoryEvent::Sent { next }) => {
                for (partition, next) in (0..).zip(next) {
                    self.partition(partition).on_sent(producer, *next);
                }
            }
            (
                ClientId::Reader(_) | ClientId::FinalReader,
                HistoryEvent::Read { partition, records, .. },
            ) => {
                self.report.read += records.len() as u64;
                let violations = self.partition(*partition).on_read(client, records);
                self.report_all(violations);
            }
            (ClientId::FinalReader, HistoryEvent::End { partition, offset }) => {
                self.partition(*partition).set_end_offset(*offset);
            }
            (ClientId::Member(member), event) => {
                if let HistoryEvent::Read { partition, records, .. } = event {
                    self.report.read += records.len() as u64;
                    let violations = self.partition(*partition).check_consistency(records);
                    self.report_all(violations);
                }
                self.report.commits += u64::from(matches!(event, HistoryEvent::Committed { .. }));
                self.members.observe(member, event);
            }
            (_, HistoryEvent::Loss { partition, detail }) => {
                self.report_violation(
                    Violation::Lost,
                    format!("partition {partition}: a client says: {detail}"),
                );
            }
            _ => {}
        }
    }

    /// Something that only the run itself can see.
    pub fn report_violation(&mut self, violation: Violation, detail: impl fmt::Display) {
        let count = self.report.violations.entry(violation).or_default();
        *count += 1;
        if *count <= EXAMPLES_MAX as u64 {
            self.report.examples.push(format!("{violation:?}: {detail}"));
        }
    }

    /// How many records were acknowledged so far.
    pub fn acked(&self) -> u64 {
        self.report.acked
    }

    /// Whether something is wrong already.
    pub fn has_violations(&self) -> bool {
        !self.report.violations.is_empty()
    }

    /// How far the group has read each partition.
    pub fn group_positions(&self) -> BTreeMap<i32, i64> {
        self.members.positions()
    }

    /// The end of the history. All that was there must have been read by the last reader.
    pub fn finish(mut self) -> CheckReport {
        for (index, partition) in std::mem::take(&mut self.partitions) {
            let summary = partition.end();
            self.report.stored += summary.stored;
            self.report.unknown += summary.unknown;
            for (violation, detail) in summary.violations {
                self.report_violation(violation, format!("partition {index}: {detail}"));
            }
        }
        let violations = std::mem::take(&mut self.members).finish();
        self.report_all(violations);
        self.report
    }

    fn partition(&mut self, index: i32) -> &mut PartitionHistory {
        self.partitions.entry(index).or_insert_with(|| PartitionHistory::new(index))
    }

    fn report_all(&mut self, violations: Vec<(Violation, String)>) {
        for (violation, detail) in violations {
            self.report_violation(violation, detail);
        }
    }
}

#[cfg(test)]
mod tests;
