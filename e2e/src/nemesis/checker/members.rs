//! The history of a group: where each member started after an assignment, and what was committed.
//!
//! Members are separate processes, so their events are sorted by time before they are checked.

use std::collections::BTreeMap;

use super::Violation;
use crate::history::HistoryEvent;

/// The reads and commits of all members.
#[derive(Default)]
pub(super) struct GroupHistory {
    operations: Vec<(i64, usize, Operation)>,
    /// The offset after the last record read from each partition.
    positions: BTreeMap<i32, i64>,
    /// The time of each current assignment, by member and partition.
    assigned_at: BTreeMap<(usize, i32), i64>,
}

enum Operation {
    /// A read of the offsets `first..next`, under the assignment made at `assigned_at`.
    Read {
        partition: i32,
        first: i64,
        next: i64,
        assigned_at: i64,
    },
    Committed {
        partition: i32,
        offset: i64,
    },
}

impl GroupHistory {
    pub(super) fn observe(&mut self, member: usize, event: &HistoryEvent) {
        match event {
            HistoryEvent::Assigned { at, partitions } => {
                for partition in partitions {
                    self.assigned_at.insert((member, *partition), *at);
                }
            }
            HistoryEvent::Revoked { partitions } => {
                for partition in partitions {
                    self.assigned_at.remove(&(member, *partition));
                }
            }
            HistoryEvent::Read { at, partition, records } => {
                let (Some((first, _)), Some((last, _))) = (records.first(), records.last()) else {
                    return;
                };
                let position = self.positions.entry(*partition).or_default();
                *position = (*position).max(last + 1);
                let assigned_at =
                    self.assigned_at.get(&(member, *partition)).copied().unwrap_or(*at);
                let (partition, first, next) = (*partition, *first, last + 1);
                self.operations.push((
                    *at,
                    member,
                    Operation::Read { partition, first, next, assigned_at },
                ));
            }
            HistoryEvent::Committed { at, partition, offset } => {
                let (partition, offset) = (*partition, *offset);
                self.operations.push((*at, member, Operation::Committed { partition, offset }));
            }
            _ => {}
        }
    }

    pub(super) fn positions(&self) -> BTreeMap<i32, i64> {
        self.positions.clone()
    }

    pub(super) fn finish(mut self) -> Vec<(Violation, String)> {
        self.operations.sort_by_key(|(at, ..)| *at);
        let mut violations = Vec::new();
        // By partition: the time of each commit, and the largest committed offset up to then.
        let mut committed: BTreeMap<i32, Vec<(i64, i64)>> = BTreeMap::new();
        let mut position: BTreeMap<i32, i64> = BTreeMap::new();
        // By member and partition: the time of the assignment, and the next expected offset.
        let mut assignments: BTreeMap<(usize, i32), (i64, i64)> = BTreeMap::new();
        for (at, member, operation) in self.operations {
            match operation {
                Operation::Committed { partition, offset } => {
                    let commits = committed.entry(partition).or_default();
                    let largest = commits.last().map_or(offset, |(_, max)| offset.max(*max));
                    commits.push((at, largest));
                }
                Operation::Read { partition, first, next, assigned_at } => {
                    let subject = || format!("partition {partition}: member {member}");
                    let position = position.entry(partition).or_default();
                    match assignments
                        .get(&(member, partition))
                        .filter(|(since, _)| *since == assigned_at)
                    {
                        Some((_, expected)) if *expected != first => {
                            let violation = if first < *expected {
                                Violation::PollBack
                            } else {
                                Violation::PollSkip
                            };
                            violations.push((
                                violation,
                                format!("{} was at {expected}, got {first}", subject()),
                            ));
                        }
                        Some(_) => {}
                        None => {
                            let commits = committed.get(&partition).map_or(&[][..], Vec::as_slice);
                            let before = commits.iter().rfind(|(at, _)| *at < assigned_at);
                            let expected = before.map_or(0, |(_, offset)| *offset);
                            if first < expected {
                                let text = format!(
                                    "{} started at {first}, below the committed offset {expected}",
                                    subject()
                                );
                                violations.push((Violation::CommitBack, text));
                            }
                            if first > *position {
                                let text = format!(
                                    "{} started at {first}, beyond the group's position {position}",
                                    subject()
                                );
                                violations.push((Violation::PollSkip, text));
                            }
                        }
                    }
                    assignments.insert((member, partition), (assigned_at, next));
                    *position = (*position).max(next);
                }
            }
        }
        violations
    }
}
