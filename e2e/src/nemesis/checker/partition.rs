//! The history of one partition: the value seen at each offset, and each reader's position.

use std::collections::BTreeMap;

use super::bits::BitSet;
use super::{ClientId, Violation};
use crate::history::Value;

/// The observations about one partition.
pub(super) struct PartitionHistory {
    index: i32,
    /// The value at each offset plus one, or 0 if unknown.
    values: Vec<u64>,
    producers: BTreeMap<u8, ProducerHistory>,
    /// The offset that each reader must read next.
    readers: BTreeMap<ClientId, i64>,
    /// The end offset, once the final reader has reported it.
    end: Option<i64>,
}

/// The records of one producer in this partition.
#[derive(Default)]
struct ProducerHistory {
    acked: BitSet,
    stored: BitSet,
    /// One more than the largest stored sequence number.
    next: u64,
    /// One more than the last sequence number sent, if the producer reported it.
    sent: Option<u64>,
}

/// The final result for a partition.
pub(super) struct PartitionSummary {
    /// The number of stored records.
    pub(super) stored: u64,
    /// The number of records that were sent but not acknowledged.
    pub(super) unknown: u64,
    /// The violations found.
    pub(super) violations: Vec<(Violation, String)>,
}

type Violations = Vec<(Violation, String)>;

impl PartitionHistory {
    pub(super) fn new(index: i32) -> Self {
        let (values, producers, readers) = (Vec::new(), BTreeMap::new(), BTreeMap::new());
        Self { index, values, producers, readers, end: None }
    }

    /// Records an acknowledgement at `offset`.
    pub(super) fn on_ack(&mut self, value: Value, offset: i64) -> Violations {
        let history = self.producers.entry(value.producer()).or_default();
        let is_new = history.acked.insert(value.number());
        let mut violations = self.check_consistency(&[(offset, value)]);
        if !is_new {
            let number = value.number();
            violations.push((Violation::Duplicated, format!("{number} was acknowledged twice")));
        }
        violations
    }

    /// Records how many records a producer sent.
    pub(super) fn on_sent(&mut self, producer: u8, next: u64) {
        self.producers.entry(producer).or_default().sent = Some(next);
    }

    /// Records the end offset that the final reader saw.
    pub(super) fn set_end_offset(&mut self, offset: i64) {
        self.end = Some(offset);
    }

    /// Records a reader's next records, which must continue from its position.
    pub(super) fn on_read(&mut self, reader: ClientId, records: &[(i64, Value)]) -> Violations {
        let mut violations = self.check_consistency(records);
        let next = self.readers.entry(reader).or_default();
        for (offset, value) in records {
            let violation = match offset.cmp(next) {
                std::cmp::Ordering::Less => Some(Violation::PollBack),
                std::cmp::Ordering::Equal => None,
                std::cmp::Ordering::Greater => Some(Violation::PollSkip),
            };
            if let Some(violation) = violation {
                let index = self.index;
                violations.push((
                    violation,
                    format!("partition {index}: {reader:?} was at {next}, got {offset}"),
                ));
            }
            *next = offset + 1;
            if reader == ClientId::FinalReader {
                violations.extend(
                    self.producers.entry(value.producer()).or_default().on_read(*offset, *value),
                );
            }
        }
        violations
    }

    /// Checks that each offset has the same value as in earlier observations.
    pub(super) fn check_consistency(&mut self, records: &[(i64, Value)]) -> Violations {
        let mut violations = Vec::new();
        for (offset, value) in records {
            if value.partition() != self.index {
                let index = self.index;
                violations
                    .push((Violation::Invented, format!("partition {index}, {offset}: {value:?}")));
            }
            // A client may not know the offset of a record that was acknowledged as a duplicate.
            let Ok(slot) = usize::try_from(*offset) else { continue };
            if self.values.len() <= slot {
                self.values.resize(slot + 1, 0);
            }
            let known = &mut self.values[slot];
            if *known == 0 {
                *known = value.0 + 1;
            } else if *known != value.0 + 1 {
                let (index, before) = (self.index, Value(*known - 1));
                violations.push((
                    Violation::Inconsistent,
                    format!("partition {index}, {offset}: {before:?}, then {value:?}"),
                ));
            }
        }
        violations
    }

    pub(super) fn end(self) -> PartitionSummary {
        let mut violations = Vec::new();
        let position = self.readers.get(&ClientId::FinalReader).copied().unwrap_or(0);
        if self.end.is_none_or(|end| position < end) {
            // The log was not read completely, so its content is unknown.
            violations.push((
                Violation::Stuck,
                format!("read up to {position}, but the end offset is {:?}", self.end),
            ));
            return PartitionSummary { stored: 0, unknown: 0, violations };
        }
        // A record that was acknowledged or read beyond the final end is lost.
        let beyond = usize::try_from(position).unwrap_or(0);
        for (offset, value) in self.values.iter().enumerate().skip(beyond) {
            if *value != 0 {
                let value = Value(value - 1);
                violations.push((
                    Violation::Lost,
                    format!("{value:?} at {offset}, but the log ends at {position}"),
                ));
            }
        }
        let (mut stored, mut unknown) = (0, 0);
        for (producer, history) in &self.producers {
            stored += history.stored.count();
            for number in history.acked.difference(&history.stored) {
                violations.push((Violation::Lost, format!("{number} of producer {producer}")));
            }
            let Some(sent) = history.sent else { continue };
            unknown += sent.saturating_sub(history.acked.count());
            if history.next > sent {
                let last = history.next - 1;
                violations.push((Violation::Invented, format!("{last} of producer {producer}")));
            }
        }
        PartitionSummary { stored, unknown, violations }
    }
}

impl ProducerHistory {
    fn on_read(&mut self, offset: i64, value: Value) -> Option<(Violation, String)> {
        let number = value.number();
        let is_new = self.stored.insert(number);
        let violation = match (is_new, number < self.next) {
            (false, _) => Violation::Duplicated,
            (true, true) => Violation::Reordered,
            (true, false) => {
                self.next = number + 1;
                return None;
            }
        };
        let (producer, partition) = (value.producer(), value.partition());
        let after = self.next.saturating_sub(1);
        let detail = format!(
            "partition {partition}: {number} of producer {producer} at {offset}, after {after}"
        );
        Some((violation, detail))
    }
}
