//! The events and properties of the workload in which brokers start from copies of disks.

use std::collections::{BTreeMap, BTreeSet};

use crate::checks::{Check, CheckResult};
use crate::history::{Event, History, RecordId};

/// An observation after a copy was started.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CopyEvent {
    /// A cluster was read.
    Read {
        /// What had happened to it.
        after: &'static str,
        /// The acknowledged records that it must have.
        expected: BTreeSet<RecordId>,
        /// The records that it must not have.
        forbidden: BTreeSet<RecordId>,
        /// Its records.
        found: BTreeSet<RecordId>,
    },
    /// The nodes of a clone, or of a copy that should have been one, have ended.
    CopyEnded {
        /// What they have written to or deleted from the bucket.
        changed_keys: Vec<String>,
        /// The nodes that should have stopped with a message, and did not.
        unstopped: Vec<i32>,
    },
    /// The grace period has passed since the whole cluster was restored.
    Collected {
        /// The records of the segments that the bucket had before, and no longer has, by key.
        deleted: BTreeMap<String, BTreeSet<RecordId>>,
        /// The records of the restored cluster.
        found: BTreeSet<RecordId>,
    },
}

/// All properties. The run also fails if a cluster stays unavailable.
pub const ALL: [Check; 4] = [
    Check { name: "copy_changes_nothing", run: copy_changes_nothing },
    Check { name: "copy_loses_nothing", run: copy_loses_nothing },
    Check { name: "newer_objects_stay", run: newer_objects_stay },
    Check { name: "records_stay_apart", run: records_stay_apart },
];

fn events(history: &History) -> impl Iterator<Item = &CopyEvent> {
    history.events().filter_map(|(_, event)| match event {
        Event::Copy(event) => Some(&**event),
        _ => None,
    })
}

/// A live cluster keeps all acknowledged records. A restored one has those of its snapshots and of the bucket.
fn copy_loses_nothing(history: &History) -> CheckResult {
    let mut result = CheckResult::default();
    for event in events(history) {
        if let CopyEvent::Read { after, expected, found, .. } = event {
            let lost = expected - found;
            result.expect(lost.is_empty(), || {
                format!(
                    "after {after}, {} records are lost, such as {:?}",
                    lost.len(),
                    lost.first()
                )
            });
        }
    }
    result
}

/// A clone and its original never get each other's new records.
fn records_stay_apart(history: &History) -> CheckResult {
    let mut result = CheckResult::default();
    for event in events(history) {
        if let CopyEvent::Read { after, forbidden, found, .. } = event {
            let foreign = forbidden & found;
            result.expect(foreign.is_empty(), || {
                format!("after {after}, {:?} is in the wrong cluster", foreign.first())
            });
        }
    }
    result
}

/// A copy beside its original leaves the bucket alone, and stops unless it is a clone.
fn copy_changes_nothing(history: &History) -> CheckResult {
    let mut result = CheckResult::default();
    for event in events(history) {
        if let CopyEvent::CopyEnded { changed_keys, unstopped } = event {
            result
                .expect(changed_keys.is_empty(), || format!("a copy has changed {changed_keys:?}"));
            result.expect(unstopped.is_empty(), || format!("copies of {unstopped:?} are serving"));
        }
    }
    result
}

/// A restored cluster deletes no segment with a record that it lacks. It may upload the same records again.
fn newer_objects_stay(history: &History) -> CheckResult {
    let mut result = CheckResult::default();
    for event in events(history) {
        if let CopyEvent::Collected { deleted, found } = event {
            let newer = deleted.iter().filter(|(_, records)| !records.is_subset(found));
            let keys: Vec<&String> = newer.map(|(key, _)| key).collect();
            result.expect(keys.is_empty(), || format!("newer objects are deleted: {keys:?}"));
        }
    }
    result
}
