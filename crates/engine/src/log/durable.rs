//! Tracks how much of a log survives a power loss, when some appends go through the journal and others do not.
//!
//! ```text
//!             recovery point       end of the bypass            log end
//! │ synced in segments │ needs their sync   │ needs a sync of the journal │
//! ```

use crate::ids::Offset;

/// A larger sync is not remembered for longer, so that a log soon returns to the journal after a burst.
const REMEMBERED_BYTES_MAX: usize = 128 << 10;

/// The state of a log when a sync of the journal was requested.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SyncPoint {
    /// The records from this offset to `end` were in the journal.
    start: Offset,
    end: Offset,
    truncations: u32,
}

/// The durable part of one log.
#[derive(Clone, Copy, Debug, Default)]
pub struct DurableOffsets {
    durable: Offset,
    flushed: Offset,
    /// The records below this offset need a sync of their segments.
    bypass_end: Offset,
    /// The last completed sync of the journal.
    synced: SyncPoint,
    truncations: u32,
    /// The bytes appended since the last sync of either kind.
    unsynced_bytes: usize,
    /// The largest number of bytes in the last few syncs. Earlier ones count less.
    previous_bytes: usize,
}

impl DurableOffsets {
    /// Starts with a log whose segments are synced up to `flushed`.
    pub fn new(flushed: Offset, end: Offset) -> Self {
        Self { durable: flushed, flushed, bypass_end: end, ..Self::default() }
    }

    /// Returns the offset below which all records survive a power loss.
    pub fn offset(&self) -> Offset {
        self.durable
    }

    /// Returns the offset below which the segments are synced.
    pub fn segments_offset(&self) -> Offset {
        self.flushed
    }

    /// Whether a sync of the journal is not enough to make the log durable.
    pub fn has_bypassed_journal(&self) -> bool {
        self.flushed < self.bypass_end
    }

    /// Whether a sync of the journal is needed to make the log durable up to `end`.
    pub fn needs_journal_sync(&self, end: Offset) -> bool {
        end > self.bypass_end.max(self.durable).max(self.synced.end)
    }

    /// Whether `bytes` should go through the journal. A log that gets `bytes_max` between two syncs is worth a flush of
    /// its own, which does not write its records twice.
    pub fn is_small(&self, bytes: usize, bytes_max: usize) -> bool {
        self.previous_bytes.max(self.unsynced_bytes + bytes) < bytes_max
    }

    /// Returns how much the log currently gets between two syncs.
    pub fn bytes_per_sync(&self) -> usize {
        self.previous_bytes.max(self.unsynced_bytes)
    }

    /// Records an append that ends at `end`.
    pub fn on_append(&mut self, end: Offset, bytes: usize, is_journaled: bool) {
        self.unsynced_bytes = self.unsynced_bytes.saturating_add(bytes);
        if !is_journaled {
            self.bypass_end = end;
        }
    }

    /// Counts a sync of either kind, for [`Self::bytes_per_sync`].
    pub fn count_sync(&mut self) {
        if self.unsynced_bytes > 0 {
            let remembered = self.previous_bytes.min(REMEMBERED_BYTES_MAX) / 4 * 3;
            self.previous_bytes = remembered.max(std::mem::take(&mut self.unsynced_bytes));
        }
    }

    /// Returns what a sync of the journal makes durable, if it begins after this call.
    pub fn sync_point(&self, end: Offset) -> SyncPoint {
        SyncPoint { start: self.bypass_end, end, truncations: self.truncations }
    }

    /// Records that the journal was synced after `point` was taken.
    pub fn on_journal_synced(&mut self, point: SyncPoint) {
        if point.truncations == self.truncations && point.end > self.synced.end {
            self.synced = point;
            self.advance();
        }
    }

    /// Records that the segments are synced up to `flushed`.
    pub fn on_flushed(&mut self, flushed: Offset) {
        self.flushed = self.flushed.max(flushed);
        self.advance();
    }

    /// Records a truncation to `end`. The next append needs a sync of its segment, which also covers the removal of files.
    pub fn on_truncated(&mut self, flushed: Offset, end: Offset) {
        assert!(flushed <= end, "the recovery point is in the log");
        *self = Self {
            durable: self.durable.clamp(flushed, end),
            truncations: self.truncations.wrapping_add(1),
            ..Self::new(flushed, end + 1)
        };
    }

    fn advance(&mut self) {
        self.durable = self.durable.max(self.flushed);
        if self.flushed >= self.synced.start {
            self.durable = self.durable.max(self.synced.end);
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[derive(Clone, Copy, PartialEq)]
    enum Record {
        Bypassed,
        Journaled { at: usize },
        Durable,
    }

    proptest! {
        #[test]
        fn offset_covers_only_durable_records_and_reaches_the_end(steps in prop::collection::vec(0..7_u8, 0..60)) {
            let mut log = DurableOffsets::new(0, 0);
            let mut records = Vec::new();
            let (mut syncs, mut flush) = (Vec::new(), None);
            for (now, step) in steps.into_iter().enumerate() {
                let end = records.len() as Offset;
                match step {
                    0 | 1 => {
                        records.push(if step == 0 { Record::Bypassed } else { Record::Journaled { at: now } });
                        log.on_append(end + 1, 1, step == 1);
                    }
                    2 => syncs.push((now, log.sync_point(end))),
                    3 => if let Some((began, point)) = syncs.pop() {
                        let is_covered = |it: &&mut Record| matches!(it, Record::Journaled { at } if *at < began);
                        records.iter_mut().filter(is_covered).for_each(|it| *it = Record::Durable);
                        log.on_journal_synced(point);
                    },
                    4 => flush = Some(records.len()),
                    _ => if let Some(len) = flush.take() {
                        records[..len].fill(Record::Durable);
                        log.on_flushed(len as Offset);
                    } else {
                        records.truncate(records.len() / 2);
                        log.on_truncated(log.flushed.min(end / 2), end / 2);
                    },
                }
                prop_assert!(log.offset() <= records.iter().take_while(|it| **it == Record::Durable).count() as Offset);
            }
            let end = records.len() as Offset;
            if log.needs_journal_sync(end) {
                let point = log.sync_point(end);
                log.on_journal_synced(point);
            }
            if log.has_bypassed_journal() {
                log.on_flushed(log.bypass_end.min(end));
            }
            prop_assert_eq!(log.offset(), end);
        }
    }

    #[test]
    fn busy_log_bypasses_the_journal_until_it_has_been_quiet_for_a_few_syncs() {
        let mut log = DurableOffsets::new(0, 0);
        let decisions = [60, 160, 1, 1, 1].map(|bytes| {
            let is_small = log.is_small(bytes, 100);
            log.on_append(1, bytes, is_small);
            log.count_sync();
            is_small
        });
        assert_eq!(decisions, [true, false, false, false, true]);
    }
}
