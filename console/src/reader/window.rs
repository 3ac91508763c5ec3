//! Sizes a partition's fetches by what the earlier ones have returned. Performs no I/O.
//!
//! Kafka's protocol only reads forwards. To go backwards, a fetch starts a guessed number of offsets
//! early, and is of use only if it gets as far as the position.

use std::ops::Range;

use client::consumer::batches::{StoredBatch, Wanted};

use super::Order;

const BYTES_MIN: usize = 1 << 10;
const BYTES_MAX: usize = 1 << 20;
/// The size of a record until one has been seen.
const RECORD_BYTES: usize = 256;

pub(super) struct Window {
    bytes: usize,
    /// How many offsets are expected to have that size.
    offsets: i64,
}

impl Window {
    pub(super) fn for_records(count: usize) -> Self {
        let bytes = count.saturating_mul(RECORD_BYTES).clamp(BYTES_MIN, BYTES_MAX);
        Self { bytes, offsets: (bytes / RECORD_BYTES / 2) as i64 }
    }

    /// `batch_bytes` is the size of the largest batch so far. A fetch with less room could return nothing.
    pub(super) fn fetch(
        &self,
        partition: i32,
        unread: &Range<i64>,
        order: Order,
        batch_bytes: usize,
    ) -> Wanted {
        let batch_bytes = batch_bytes.min(BYTES_MAX) * 9 / 8;
        match order {
            Order::Oldest => {
                Wanted { partition, offset: unread.start, max_bytes: self.bytes.max(batch_bytes) }
            }
            Order::Newest => Wanted {
                partition,
                offset: unread.start.max(unread.end - self.offsets),
                max_bytes: self.bytes + batch_bytes,
            },
        }
    }

    pub(super) fn limit_to(&mut self, offsets: i64) {
        self.offsets = self.offsets.min(offsets);
    }

    /// Takes the batches from offset `from`. Returns the offsets that they cover, if those are the next to read.
    pub(super) fn learn(
        &mut self,
        from: i64,
        batches: &[StoredBatch],
        unread: &Range<i64>,
        order: Order,
    ) -> Option<Range<i64>> {
        let start = batches.first()?.header.base_offset.min(from);
        let end = batches.last()?.header.next_offset();
        if end <= from {
            return None;
        } else if order == Order::Newest && end < unread.end {
            self.offsets = ((end - from) / 2).clamp(1, unread.end - end);
            return None;
        }
        let size: usize = batches.iter().map(|it| it.header.size).sum();
        self.bytes = (2 * self.bytes.max(size)).min(BYTES_MAX);
        let fitting = (end - start).saturating_mul(self.bytes as i64) / size as i64;
        self.offsets = (fitting / 4 * 3).max(1);
        Some(start.max(unread.start)..end.min(unread.end))
    }
}
