//! The events and properties of the recovery workload, in which logs lose records.

use std::collections::BTreeSet;

use crate::checks::{Check, CheckResult};
use crate::history::{Event, History, RecordId};

/// The consumers that must read every record that the logs keep.
pub const READERS: [&str; 3] = ["classic group", "share group", "consumer without a group"];

/// An event related to a loss of records.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RecoveryEvent {
    /// A leader was elected for a partition in which no replica was known to have all committed
    /// records.
    Elected {
        /// The records on the disks of the available replicas.
        available: BTreeSet<RecordId>,
        /// The records in the partition's log after the election.
        surviving: BTreeSet<RecordId>,
    },
    /// One of [`READERS`] received a record.
    Read(&'static str, RecordId),
    /// The records of all logs at the end.
    FinalRecords(BTreeSet<RecordId>),
    /// A record was produced for a share group just after all its waiting consumers had
    /// disconnected.
    Job {
        /// Whether a new share consumer received the record.
        is_delivered: bool,
    },
}

/// All properties of recoveries. The run also fails if a partition stays unavailable.
pub const ALL: [Check; 3] = [
    Check { name: "best_log_elected", run: best_log_elected },
    Check { name: "no_skipped_record", run: no_skipped_record },
    Check { name: "no_undelivered_job", run: no_undelivered_job },
];

fn events(history: &History) -> impl Iterator<Item = &RecoveryEvent> {
    history.events().filter_map(|(_, event)| match event {
        Event::Recovery(event) => Some(event),
        _ => None,
    })
}

/// An election keeps every acknowledged record that an available replica has.
fn best_log_elected(history: &History) -> CheckResult {
    let acked = history.events().filter_map(|(_, event)| match event {
        Event::Acked { record, .. } => Some(*record),
        _ => None,
    });
    let (acked, mut result) = (acked.collect(), CheckResult::default());
    for event in events(history) {
        if let RecoveryEvent::Elected { available, surviving } = event {
            let lost = &(available & &acked) - surviving;
            result.expect(lost.is_empty(), || {
                format!("{} records were lost without need, such as {:?}", lost.len(), lost.first())
            });
        }
    }
    result
}

/// Every reader receives every record that the logs keep, including those that reuse an offset.
fn no_skipped_record(history: &History) -> CheckResult {
    let (mut read, mut result) = (BTreeSet::new(), CheckResult::default());
    for event in events(history) {
        match event {
            RecoveryEvent::Read(reader, record) => _ = read.insert((*reader, *record)),
            RecoveryEvent::FinalRecords(records) => {
                for reader in READERS {
                    let skipped: Vec<_> =
                        records.iter().filter(|it| !read.contains(&(reader, **it))).collect();
                    result.expect(skipped.is_empty(), || {
                        format!(
                            "the {reader} skipped {} records from {}",
                            skipped.len(),
                            skipped[0]
                        )
                    });
                }
            }
            RecoveryEvent::Elected { .. } | RecoveryEvent::Job { .. } => {}
        }
    }
    result
}

/// Share consumers that have disconnected do not use up a record's delivery attempts.
fn no_undelivered_job(history: &History) -> CheckResult {
    let mut result = CheckResult::default();
    for event in events(history) {
        if let RecoveryEvent::Job { is_delivered } = event {
            result
                .expect(*is_delivered, || "a job was discarded that no worker received".to_owned());
        }
    }
    result
}
