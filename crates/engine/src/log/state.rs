//! The offsets of a log, and the order that always holds between them.
//!
//! ```text
//! start ≤ last stable ≤ high watermark ≤ end
//! ```
//!
//! The last stable offset is derived from the open transactions, and is not stored here.

use crate::ids::Offset;

/// A log's start offset, end offset and high watermark.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LogState {
    start: Offset,
    end: Offset,
    high_watermark: Offset,
}

impl LogState {
    /// Creates the state, clamping the high watermark between `start` and `end`.
    ///
    /// # Panics
    /// If `start` is negative or greater than `end`.
    pub fn new(start: Offset, end: Offset, high_watermark: Offset) -> Self {
        assert!(start >= 0, "the log start offset is not negative");
        assert!(start <= end, "the log start offset does not exceed the log end offset");
        Self { start, end, high_watermark: high_watermark.clamp(start, end) }
    }

    /// Returns the log start offset, the first offset that can be read.
    pub fn start(&self) -> Offset {
        self.start
    }

    /// Returns the log end offset, which the next record gets.
    pub fn end(&self) -> Offset {
        self.end
    }

    /// Returns the first uncommitted offset. Consumers read only below it.
    pub fn high_watermark(&self) -> Offset {
        self.high_watermark
    }

    /// Advances the log end offset after an append.
    ///
    /// # Panics
    /// If `end` is less than the current end offset.
    pub fn append(&mut self, end: Offset) {
        assert!(end >= self.end, "appending does not shorten a log");
        self.end = end;
        self.assert_invariants();
    }

    /// Advances the high watermark, at most to the log end. Returns whether it moved.
    pub fn commit(&mut self, high_watermark: Offset) -> bool {
        let new_offset = high_watermark.clamp(self.high_watermark, self.end);
        let moved = new_offset > self.high_watermark;
        self.high_watermark = new_offset;
        self.assert_invariants();
        moved
    }

    /// Advances the log start offset, at most to the high watermark. Returns whether it moved.
    pub fn advance_start(&mut self, start: Offset) -> bool {
        let new_offset = start.clamp(self.start, self.high_watermark);
        let moved = new_offset > self.start;
        self.start = new_offset;
        self.assert_invariants();
        moved
    }

    /// Truncates the log to `end`, and lowers the high watermark if it is beyond that.
    pub fn truncate(&mut self, end: Offset) {
        self.end = end.clamp(self.start, self.end);
        self.high_watermark = self.high_watermark.min(self.end);
        self.assert_invariants();
    }

    fn assert_invariants(&self) {
        assert!(
            self.start <= self.high_watermark,
            "the log start offset does not exceed the high watermark"
        );
        assert!(
            self.high_watermark <= self.end,
            "the high watermark does not exceed the log end offset"
        );
    }
}
