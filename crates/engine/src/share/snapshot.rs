//! The durable state of a share partition: the offsets whose delivery is not complete.

use std::ops::Range;

use wire::queue::JobTotals;
use wire::{DecodeError, Reader, Writer};

use crate::Offset;

/// The encoded size of a [`StateBatch`].
const STATE_BATCH_BYTES: usize = 19;

/// Why a record goes to the dead-letter topic. The numeric values are persisted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cause {
    /// It reached the delivery limit.
    DeliveryLimit = 3,
    /// A member rejected it.
    Rejected = 5,
}

/// Consecutive offsets in the same state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PendingRange {
    pub offsets: Range<Offset>,
    /// The delivery count, excluding an attempt that is in progress.
    pub deliveries: i16,
    /// Set if the records are waiting to be written to the dead-letter topic.
    pub archiving: Option<Cause>,
}

/// A range as it is sent and stored (Kafka's state batch): first offset, last offset, state and
/// delivery count.
type StateBatch = (Offset, Offset, i8, i16);

/// The offsets that still need delivery or archiving, as ascending, disjoint ranges. The last range
/// is open-ended and was never delivered. The list is empty until the group has a start offset in
/// the partition.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Snapshot {
    pub(super) ranges: Vec<PendingRange>,
    /// How the offsets that are no longer listed have ended.
    pub totals: JobTotals,
}

impl Snapshot {
    /// Creates a snapshot in which every offset from `offset` on is still to be delivered.
    pub fn starting_at(offset: Offset) -> Self {
        let offsets = offset.min(Offset::MAX - 1)..Offset::MAX;
        let ranges = vec![PendingRange { offsets, deliveries: 0, archiving: None }];
        Self { ranges, totals: JobTotals::default() }
    }

    /// Builds a snapshot from state batches. Returns `None` if they are inconsistent.
    pub fn from_rows(rows: impl IntoIterator<Item = StateBatch>) -> Option<Self> {
        let (mut ranges, mut end) = (Vec::new(), 0);
        for (first, last, state, deliveries) in rows {
            if first < end || last < first || deliveries < 0 {
                return None;
            }
            end = last.checked_add(1)?;
            let archiving = match state {
                0 => None,
                _ => Some(
                    [Cause::DeliveryLimit, Cause::Rejected]
                        .into_iter()
                        .find(|it| *it as i8 == state)?,
                ),
            };
            ranges.push(PendingRange { offsets: first..end, deliveries, archiving });
        }
        let is_open =
            |it: &PendingRange| (end, it.deliveries, it.archiving) == (Offset::MAX, 0, None);
        ranges.last().is_none_or(is_open).then_some(Self { ranges, totals: JobTotals::default() })
    }

    /// Returns the ranges as state batches, for encoding.
    pub fn rows(&self) -> impl ExactSizeIterator<Item = StateBatch> {
        self.ranges.iter().map(|it| {
            let state = it.archiving.map_or(0, |cause| cause as i8);
            (it.offsets.start, it.offsets.end - 1, state, it.deliveries)
        })
    }

    /// Encodes the ranges.
    pub fn write_ranges(&self, w: &mut Writer) {
        w.i32(self.ranges.len() as i32);
        for (first, last, state, deliveries) in self.rows() {
            w.i64(first);
            w.i64(last);
            w.i8(state);
            w.i16(deliveries);
        }
    }

    /// Decodes the ranges. Returns `None` if they are inconsistent.
    pub fn read_ranges(r: &mut Reader) -> Result<Option<Self>, DecodeError> {
        let rows =
            r.array(false, STATE_BATCH_BYTES, |r| Ok((r.i64()?, r.i64()?, r.i8()?, r.i16()?)))?;
        Ok(Self::from_rows(rows))
    }

    /// Returns the share-partition start offset, which is the first offset that is not complete.
    pub fn start(&self) -> Option<Offset> {
        self.ranges.first().map(|it| it.offsets.start)
    }

    /// How many offsets after the start are complete.
    pub fn completed(&self) -> i64 {
        self.ranges.windows(2).map(|pair| pair[1].offsets.start - pair[0].offsets.end).sum()
    }

    /// Whether records wait for the dead-letter topic.
    pub fn is_archiving(&self) -> bool {
        self.ranges.iter().any(|it| it.archiving.is_some())
    }

    /// The number of records that wait for the dead-letter topic.
    pub fn pending_dead_letters(&self) -> u64 {
        let archiving = self.ranges.iter().filter(|it| it.archiving.is_some());
        archiving.map(|it| it.offsets.end.abs_diff(it.offsets.start)).sum()
    }

    /// Restarts delivery at `offset`. Earlier records that wait for the dead-letter topic keep
    /// waiting.
    #[must_use]
    pub fn reset_to(mut self, offset: Offset) -> Self {
        let rest = Self::starting_at(offset).ranges;
        self.ranges.retain_mut(|it| {
            it.offsets.end = it.offsets.end.min(rest[0].offsets.start);
            it.archiving.is_some() && !it.offsets.is_empty()
        });
        self.ranges.extend(rest);
        self
    }

    /// Drops the state of offsets from `log_end` on, which new records will reuse.
    #[must_use]
    pub fn truncated(mut self, log_end: Offset) -> Self {
        if self.ranges.last().is_some_and(|it| it.offsets.start > log_end) {
            self.ranges.retain_mut(|it| {
                it.offsets.end = it.offsets.end.min(log_end);
                !it.offsets.is_empty()
            });
            self.ranges.extend(Self::starting_at(log_end).ranges);
        }
        self
    }
}
