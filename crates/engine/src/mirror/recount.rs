//! Rules out a missed tombstone after a slow first copy of an idle, compacted partition.
//!
//! A tombstone only matters if the source has removed a value that was already copied. So the leader
//! reads the source a second time, and must find as many records as it has copied.

use wire::record::Batches;

use crate::Offset;

/// The number of records in a range of the source's offsets, as far as it has been read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RecordCount {
    start: Offset,
    next: Offset,
    end: Offset,
    records: i64,
}

impl RecordCount {
    /// Starts to count.
    pub fn new(start: Offset, end: Offset) -> Self {
        Self { start, next: start, end, records: 0 }
    }

    /// Returns the end of the range.
    pub fn end(self) -> Offset {
        self.end
    }

    /// Counts those batches of a response that are new.
    pub fn add(&mut self, batches: &[u8]) {
        for batch in Batches::new(batches).map_while(Result::ok) {
            let header = batch.header();
            if header.next_offset() > self.next && header.base_offset < self.end {
                self.records += i64::from(header.record_count);
            }
            self.next = self.next.max(header.next_offset());
        }
    }

    /// Starts the second reading, once the first is complete.
    pub fn recount(self) -> Option<Recount> {
        (self.next >= self.end)
            .then(|| Recount { copied: self.records, found: Self::new(self.start, self.end) })
    }
}

/// The second reading.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Recount {
    copied: i64,
    found: RecordCount,
}

impl Recount {
    pub(super) fn fetch_offset(self) -> Offset {
        self.found.next
    }

    /// Takes a response. After the last one, returns whether the source still has every record.
    pub(super) fn on_fetched(&mut self, batches: &[u8]) -> Option<bool> {
        self.found.add(batches);
        (self.found.next >= self.found.end).then_some(self.found.records == self.copied)
    }
}
