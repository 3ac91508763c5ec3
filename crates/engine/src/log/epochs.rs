//! The leader epoch cache (KIP-101, KIP-320), and Kafka's `leader-epoch-checkpoint` file.
//!
//! ```text
//! epoch 0 starts at 0, epoch 3 starts at 20, the log ends at 50
//! end of epoch 3 → (3, 50)   of epoch 1 → (0, 20)   of epoch 4 → unknown: newer than this log
//! ```

use std::fmt::Write;
use std::ops::Range;

use super::checkpoint_text::Entries;
use crate::ids::{LeaderEpoch, Offset};

/// The first offset of a leader epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct EpochStart {
    pub epoch: LeaderEpoch,
    /// The epoch's first offset.
    pub start: Offset,
}

/// The leader epochs of a log, in ascending order of both epoch and start offset.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Epochs {
    starts: Vec<EpochStart>,
}

/// A `leader-epoch-checkpoint` file is corrupt.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("leader epoch checkpoint is corrupt at line {line}")]
pub struct EpochsError {
    /// The line number, starting at 1.
    pub line: usize,
}

impl Epochs {
    /// Creates a cache from its entries. Returns `None` unless they ascend in both epoch and start
    /// offset.
    pub fn from_starts(starts: Vec<EpochStart>) -> Option<Self> {
        let ascends = |previous: &EpochStart, next: &EpochStart| {
            previous.epoch < next.epoch && previous.start <= next.start
        };
        starts.is_sorted_by(ascends).then_some(Self { starts })
    }

    /// Returns the entries in ascending order.
    pub fn starts(&self) -> &[EpochStart] {
        &self.starts
    }

    /// Returns the epochs that cover the given offsets.
    #[must_use]
    pub fn within(&self, offsets: Range<Offset>) -> Self {
        let first = self.starts.partition_point(|it| it.start <= offsets.start).saturating_sub(1);
        let overlapping = self.starts[first..].iter().take_while(|it| it.start < offsets.end);
        Self { starts: overlapping.copied().collect() }
    }

    pub fn latest(&self) -> Option<EpochStart> {
        self.starts.last().copied()
    }

    /// Records that `epoch` starts or continues at `start`, and returns whether the cache changed.
    /// Conflicting entries, with a later start or a newer epoch, are removed, because they were
    /// never committed. A leader that wrote nothing leaves such an entry.
    pub fn assign(&mut self, epoch: LeaderEpoch, start: Offset) -> bool {
        let previous_len = self.starts.len();
        let continues = |entry: &EpochStart| entry.epoch == epoch && entry.start <= start;
        self.starts.retain(|it| continues(it) || (it.epoch < epoch && it.start < start));
        let is_known = self.latest().is_some_and(|last| last.epoch == epoch);
        if !is_known {
            self.starts.push(EpochStart { epoch, start });
        }
        !is_known || self.starts.len() != previous_len
    }

    /// Records that the batches in `start..end` all carry `epoch`, and returns whether the cache
    /// changed. The epoch keeps an earlier known start, and other epochs that start within the
    /// range are removed. Offsets before the first entry are ignored: their epochs were dropped
    /// when the log start advanced, and are not restored.
    pub fn confirm(&mut self, epoch: LeaderEpoch, start: Offset, end: Offset) -> bool {
        let start = self.starts.first().map_or(end, |first| first.start.max(start));
        if start >= end {
            return false;
        }
        let previous_len = self.starts.len();
        let conflicts = |it: &EpochStart| start < it.start && it.start < end && it.epoch != epoch;
        self.starts.retain(|it| !conflicts(it));
        let removed_any = self.starts.len() != previous_len;
        let is_known = self.epoch_of(start) == Some(epoch);
        (!is_known && self.assign(epoch, start)) || removed_any
    }

    /// Removes the epochs that start within a `gap` of a compacted log, except `next_epoch`, the
    /// epoch of the batch after the gap. Compaction keeps each epoch's first batch, so their
    /// leaders wrote nothing. Returns whether any were removed.
    pub fn remove_in_gap(&mut self, gap: Range<Offset>, next_epoch: LeaderEpoch) -> bool {
        let previous_len = self.starts.len();
        self.starts.retain(|it| it.epoch == next_epoch || !gap.contains(&it.start));
        self.starts.len() != previous_len
    }

    /// Removes the epochs that start at or after `end`, and returns whether there were any.
    pub fn truncate_end(&mut self, end: Offset) -> bool {
        let previous_len = self.starts.len();
        self.starts.retain(|entry| entry.start < end);
        self.starts.len() != previous_len
    }

    /// Removes the epochs that end at or before `start`, and raises the first entry to `start`.
    /// Returns whether the cache changed.
    pub fn truncate_start(&mut self, start: Offset) -> bool {
        let removed_count =
            self.starts.partition_point(|entry| entry.start <= start).saturating_sub(1);
        let start_moved = self.starts.get(removed_count).is_some_and(|entry| entry.start < start);
        self.starts.drain(..removed_count);
        if start_moved {
            self.starts[0].start = start;
        }
        removed_count > 0 || start_moved
    }

    /// Returns the epoch in which `offset` was written.
    pub fn epoch_of(&self, offset: Offset) -> Option<LeaderEpoch> {
        let next_index = self.starts.partition_point(|entry| entry.start <= offset);
        next_index.checked_sub(1).map(|index| self.starts[index].epoch)
    }

    /// Returns the largest epoch that is at most `requested`, with its end offset in a log that
    /// ends at `log_end`. If all known epochs are newer, returns `requested` with the start of the
    /// first one. Returns `None` if `requested` is negative or newer than all known epochs, or if
    /// the cache is empty.
    pub fn end_offset_for(
        &self,
        requested: LeaderEpoch,
        log_end: Offset,
    ) -> Option<(LeaderEpoch, Offset)> {
        let latest = self.latest()?;
        if requested.0 < 0 || requested > latest.epoch {
            return None;
        }
        if requested == latest.epoch {
            return Some((requested, log_end));
        }
        let next_index = self.starts.partition_point(|entry| entry.epoch <= requested);
        let end = self.starts[next_index].start;
        let epoch = next_index.checked_sub(1).map_or(requested, |index| self.starts[index].epoch);
        Some((epoch, end))
    }

    /// Returns the contents of `leader-epoch-checkpoint`.
    pub fn encode(&self) -> String {
        let mut text = String::new();
        for entry in &self.starts {
            writeln!(text, "{} {}", entry.epoch, entry.start)
                .expect("writing to a String cannot fail");
        }
        Entries { lines: &text, is_checked: true }.encode()
    }

    /// Parses the contents of `leader-epoch-checkpoint`.
    ///
    /// # Errors
    /// If a line is missing, malformed or out of order.
    pub fn decode(text: &str) -> Result<Self, EpochsError> {
        let lines = Entries::decode(text).ok_or(EpochsError { line: 2 })?.lines.lines();
        let mut epochs = Self::default();
        for (index, line) in lines.enumerate() {
            let error = EpochsError { line: index + 3 };
            let (epoch, start) = line.split_once(' ').ok_or(error.clone())?;
            let (Ok(epoch), Ok(start)) = (epoch.parse(), start.parse()) else {
                return Err(error);
            };
            let entry = EpochStart { epoch: LeaderEpoch(epoch), start };
            let ascends =
                epochs.latest().is_none_or(|last| last.epoch < entry.epoch && last.start <= start);
            if !ascends || epoch < 0 || start < 0 {
                return Err(error);
            }
            epochs.starts.push(entry);
        }

        Ok(epochs)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn epochs(entries: &[(i32, i64)]) -> Epochs {
        let mut epochs = Epochs::default();
        for &(epoch, start) in entries {
            epochs.assign(LeaderEpoch(epoch), start);
        }
        epochs
    }

    #[test]
    fn subrange_keeps_the_epoch_of_each_offset() {
        let full = epochs(&[(1, 2), (3, 5), (4, 6), (7, 9)]);
        for (from, to) in (0..12).flat_map(|from| (from + 1..12).map(move |to| (from, to))) {
            let subset = full.within(from..to);
            assert!(
                (from..to).all(|offset| subset.epoch_of(offset) == full.epoch_of(offset)),
                "{from}..{to}"
            );
        }
        assert_eq!(full.within(5..9), epochs(&[(3, 5), (4, 6)]));
    }

    #[test]
    fn epochs_in_batches_override_the_cache() {
        let check = |initial: &[(i32, i64)],
                     (epoch, start, end),
                     changed,
                     expected: &[(i32, i64)]| {
            let mut epochs = epochs(initial);
            assert_eq!(epochs.confirm(LeaderEpoch(epoch), start, end), changed);
            assert_eq!(pairs(&epochs), expected, "{initial:?} and {epoch} from {start} to {end}");
        };
        check(&[(5, 0), (6, 100)], (5, 90, 130), true, &[(5, 0)]);
        check(&[(5, 0), (6, 100)], (5, 100, 130), true, &[(5, 0)]);
        check(&[(5, 0), (6, 100)], (5, 90, 100), false, &[(5, 0), (6, 100)]);
        check(&[(5, 0), (6, 100)], (7, 100, 130), true, &[(5, 0), (7, 100)]);
        check(&[(5, 0)], (5, 40, 130), false, &[(5, 0)]);
        check(&[(6, 100)], (5, 90, 130), true, &[(5, 100)]);
        check(&[(5, 50), (6, 100)], (5, 40, 60), false, &[(5, 50), (6, 100)]);
        check(&[(5, 50), (6, 100)], (4, 40, 50), false, &[(5, 50), (6, 100)]);
        check(&[], (5, 40, 130), false, &[]);
    }

    fn pairs(epochs: &Epochs) -> Vec<(i32, i64)> {
        epochs.starts().iter().map(|entry| (entry.epoch.0, entry.start)).collect()
    }

    #[test]
    fn epoch_ends_at_the_start_of_the_next_known_epoch() {
        let cache = epochs(&[(2, 5), (3, 20), (7, 30)]);
        let end_of = |epoch| cache.end_offset_for(LeaderEpoch(epoch), 50).map(|(e, o)| (e.0, o));
        assert_eq!(end_of(7), Some((7, 50)));
        assert_eq!(end_of(3), Some((3, 30)));
        assert_eq!(end_of(5), Some((3, 30)));
        assert_eq!(end_of(1), Some((1, 5)));
        assert_eq!(end_of(8), None);
        assert_eq!(end_of(-1), None);
        assert_eq!(Epochs::default().end_offset_for(LeaderEpoch(0), 50), None);
    }

    #[test]
    fn assign_removes_conflicting_entries() {
        let mut cache = epochs(&[(1, 0), (2, 10), (3, 20)]);
        assert!(!cache.assign(LeaderEpoch(3), 25));
        assert!(cache.assign(LeaderEpoch(4), 15));
        assert_eq!(pairs(&cache), [(1, 0), (2, 10), (4, 15)]);
    }

    #[test]
    fn epoch_continues_where_a_newer_one_wrote_nothing() {
        let mut cache = epochs(&[(1, 0), (2, 10)]);
        assert!(cache.assign(LeaderEpoch(4), 20));
        assert!(cache.assign(LeaderEpoch(2), 20), "epoch 4 is removed");
        assert_eq!(pairs(&cache), [(1, 0), (2, 10)]);
        assert!(!cache.assign(LeaderEpoch(2), 30));
        assert!(cache.assign(LeaderEpoch(2), 5), "the epoch starts earlier");
        assert_eq!(pairs(&cache), [(1, 0), (2, 5)]);
    }

    #[test]
    fn truncation_keeps_the_epoch_that_contains_the_new_boundary() {
        let mut cache = epochs(&[(1, 0), (2, 10), (3, 20)]);
        assert!(cache.truncate_end(20));
        assert_eq!(pairs(&cache), [(1, 0), (2, 10)]);
        assert!(cache.truncate_start(12));
        assert_eq!(pairs(&cache), [(2, 12)]);
        assert!(!cache.truncate_start(12));
        assert_eq!(cache.epoch_of(11), None);
        assert_eq!(cache.epoch_of(12), Some(LeaderEpoch(2)));
    }

    #[test]
    fn checkpoint_round_trips_and_errors_name_the_line() {
        let cache = epochs(&[(1, 0), (2, 10)]);
        assert_eq!(cache.encode(), format!("0\n{:054}\n1 0\n2 10\n", 2));
        assert_eq!(Epochs::decode(&cache.encode()), Ok(cache));
        assert_eq!(Epochs::decode("0\n0\n"), Ok(Epochs::default()));
        assert_eq!(Epochs::decode("0\n2\n1 0\n1 9\n"), Err(EpochsError { line: 4 }));
        assert_eq!(Epochs::decode("0\n3\n1 0\n2 9\n"), Err(EpochsError { line: 2 }));
        assert_eq!(Epochs::decode(""), Err(EpochsError { line: 2 }));
    }
}
