//! An online history checker, modelled on Jepsen's Kafka workload. It checks that:
//!
//! - an acknowledged record is read once, at its acknowledged offset and in send order;
//! - a rejected record is never read;
//! - a reader continues where it stopped;
//! - a committed offset stays committed.
//!
//! It uses eight bytes and two bits per record, and processes each event once.

mod bits;
mod members;
mod partition;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use serde::{Deserialize, Serialize};

use crate::history::{HistoryEvent, Value};
use members::GroupHistory;
use partition::PartitionHistory;

/// The number of examples kept per kind of violation.
const EXAMPLES_MAX: usize = 5;

/// A kind of violation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Violation {
    /// A record was acknowledged or read, but is missing at the end.
    Lost,
    /// A record is stored twice.
    Duplicated,
    /// Two values were seen at one offset.
    Inconsistent,
    /// A record is stored after a later record of its producer.
    Reordered,
    /// A record was never sent, or was sent to another partition.
    Invented,
    /// A record that had to be rejected was acknowledged or read.
    Aborted,
    /// Only some records of a transaction are visible.
    Torn,
    /// The controller elected a leader that may lack committed records.
    UncleanElection,
    /// A poll returned records that the same reader had already read.
    PollBack,
    /// A poll skipped records that the reader had not read.
    PollSkip,
    /// A group resumed before its committed offset.
    CommitBack,
    /// The cluster made no progress after all faults were healed.
    Stuck,
    /// A broker exited unexpectedly.
    Died,
}

/// The client that logged an event.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ClientId {
    /// The producer with this number.
    Producer(u8),
    /// The producer with this number, whose records must all be rejected.
    OversizedProducer(u8),
    /// A reader of all partitions from the beginning.
    Reader(usize),
    /// The reader that reads everything back at the end.
    FinalReader,
    /// A member of the group.
    Member(usize),
}

/// The checker's counts and violations.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CheckReport {
    /// Records that were acknowledged.
    pub acked: u64,
    /// Records that were sent but never acknowledged.
    pub unknown: u64,
    /// Records that were correctly rejected.
    #[serde(default)]
    #[serde(rename = "refused")]
    pub rejected: u64,
    /// Records in the log at the end.
    #[serde(rename = "there")]
    pub stored: u64,
    /// Records consumed by readers and members.
    pub read: u64,
    /// Accepted offset commits.
    pub commits: u64,
    /// The number of violations of each kind.
    #[serde(rename = "breaches")]
    pub violations: BTreeMap<Violation, u64>,
    /// Descriptions of the first violations of each kind.
    #[serde(rename = "told")]
    pub examples: Vec<String>,
}

/// The history checker.
#[derive(Default)]
pub struct Checker {
    partitions: BTreeMap<i32, PartitionHistory>,
    members: GroupHistory,
    /// The producers whose records must be rejected.
    oversized_producers: BTreeSet<u8>,
    report: CheckReport,
}

impl Checker {
    /// Registers a client, so that the oversized producers are known before any read.
    pub fn register(&mut self, client: ClientId) {
        if let ClientId::OversizedProducer(producer) = client {
            self.oversized_producers.insert(producer);
        }
    }

    /// Processes a client event.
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
                self.report.rejected += 1;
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
                    format!("partition {partition}: a client reports: {detail}"),
                );
            }
            _ => {}
        }
    }

    /// Records a violation, including those that only the harness can observe.
    pub fn report_violation(&mut self, violation: Violation, detail: impl fmt::Display) {
        let count = self.report.violations.entry(violation).or_default();
        *count += 1;
        if *count <= EXAMPLES_MAX as u64 {
            self.report.examples.push(format!("{violation:?}: {detail}"));
        }
    }

    /// Returns the number of acknowledged records so far.
    pub fn acked(&self) -> u64 {
        self.report.acked
    }

    /// Whether a violation has been found.
    pub fn has_violations(&self) -> bool {
        !self.report.violations.is_empty()
    }

    /// Returns how far the group has read each partition.
    pub fn group_positions(&self) -> BTreeMap<i32, i64> {
        self.members.positions()
    }

    /// Runs the final checks. The final reader must have read every partition to its end.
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
