//! The state of a partition leader that copies from a source.
//!
//! The source can lose records whenever its leader or the connection changes. So before it appends,
//! the leader asks where the last [`SourceEpoch`] ends, and compares its own last batch with the source's.
//!
//! ```text
//! Unchecked ─► Comparing ─► Copying ◄─ Starting
//!                ▲   │         │          ▲
//!                │   ▼         ▼          │
//!               Probing ─► OutOfRange ────┘       any state ─► Stopped
//! ```

use wire::mirror::StopReason;
use wire::record::{Batch, BatchError, Batches};

use super::{BatchMatch, Recount, compare_batches};
use crate::Offset;

/// A leader epoch of the source. The copy is a prefix of that leader's log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SourceEpoch {
    /// The epoch; -1 if the source has none.
    pub epoch: i32,
    /// Its first offset; [`Offset::MAX`] if the source does not tell.
    pub start: Offset,
}

impl SourceEpoch {
    /// Returns up to where a later log agrees with this leader's. The arguments are that log's answer
    /// to OffsetForLeaderEpoch for this epoch.
    pub fn common_end(self, found_epoch: i32, found_end: Offset) -> Offset {
        if self.epoch < 0 || found_epoch < 0 || found_end < 0 {
            Offset::MAX
        } else if found_epoch < self.epoch {
            found_end.min(self.start)
        } else {
            found_end
        }
    }
}

/// See the module documentation.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum CopyState {
    /// The last local batch has not been looked up.
    #[default]
    Unchecked,
    /// Fetching at this offset, which is in the last local batch.
    Comparing(Offset),
    /// The source's high watermark is below that batch. A fetch at the local end shows whether its
    /// log is too.
    Probing(Offset),
    /// The source rejected a fetch at this offset. Its log start offset tells why.
    OutOfRange(Offset),
    /// The local log continues at this start offset of the source.
    Starting(Offset),
    /// Fetching at the local end.
    Copying,
    /// Reading the source again, after which it is `Copying`.
    Recounting(Recount),
    /// Nothing more is copied.
    Stopped(StopReason),
}

/// What the leader does next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NextStep {
    /// Call [`CopyState::on_last_batch`].
    FindLastBatch,
    /// Call [`CopyState::on_source_start`].
    FindSourceStart,
    /// Fetch at this offset.
    Fetch(Offset),
    /// Nothing.
    Stop(StopReason),
}

/// A successful response of the source, with the local facts that are needed to judge it.
pub struct Fetched<'a> {
    /// The batches. The last one may be incomplete.
    pub batches: &'a [u8],
    /// The source's high watermark.
    pub high_watermark: Offset,
    /// The local log end offset.
    pub end: Offset,
    /// While comparing, the local batches from the fetch offset on.
    pub local: &'a [u8],
    /// Whether the topic is compacted.
    pub is_compacted: bool,
    /// Whether the copy has been behind for longer than the source keeps tombstones.
    pub may_miss_tombstones: bool,
    /// Whether only the last batch can show that the source continues this log.
    pub is_history_unknown: bool,
}

impl CopyState {
    /// Returns the next step for a log that ends at `end`.
    pub fn next_step(self, end: Offset) -> NextStep {
        match self {
            Self::Unchecked => NextStep::FindLastBatch,
            Self::Comparing(offset) | Self::Starting(offset) => NextStep::Fetch(offset),
            Self::Probing(_) | Self::Copying => NextStep::Fetch(end),
            Self::Recounting(recount) => NextStep::Fetch(recount.fetch_offset()),
            Self::OutOfRange(_) => NextStep::FindSourceStart,
            Self::Stopped(reason) => NextStep::Stop(reason),
        }
    }

    /// Starts over, after an error or a change of either leader.
    pub fn reset(&mut self) {
        if !matches!(self, Self::Stopped(_)) {
            *self = Self::Unchecked;
        }
    }

    /// Stops for good. The first reason is kept.
    pub fn stop(&mut self, reason: StopReason) {
        if !matches!(self, Self::Stopped(_)) {
            *self = Self::Stopped(reason);
        }
    }

    /// Whether the next response would be appended without a comparison.
    pub fn is_appending(self) -> bool {
        matches!(self, Self::Copying | Self::Starting(_))
    }

    /// Takes the offset of a fetch that the source rejected.
    pub fn on_out_of_range(&mut self, offset: Offset) {
        assert!(matches!(self.next_step(offset), NextStep::Fetch(_)), "{self:?} sent no fetch");
        *self = match self {
            Self::Recounting(_) => Self::Stopped(StopReason::OvertakenByCompaction),
            _ => Self::OutOfRange(offset),
        };
    }

    /// Takes an offset in the last local batch that was copied, if one is left.
    pub fn on_last_batch(&mut self, offset: Option<Offset>) {
        assert_eq!(*self, Self::Unchecked, "the last batch is looked up once for each check");
        *self = offset.map_or(Self::Copying, Self::Comparing);
    }

    /// Takes the source's log start offset. `may_skip` is whether records that the source has deleted
    /// may be left out.
    pub fn on_source_start(&mut self, start: Offset, end: Offset, may_skip: bool) {
        let Self::OutOfRange(rejected) = *self else { return };
        *self = if start <= rejected {
            Self::Stopped(StopReason::SourceTruncated)
        } else if start < end {
            Self::Comparing(start)
        } else if start == end {
            Self::Copying
        } else if may_skip {
            Self::Starting(start)
        } else {
            Self::Stopped(StopReason::OvertakenByRetention)
        };
    }

    /// Takes a response during a recount.
    pub fn on_recounted(&mut self, batches: &[u8]) {
        let Self::Recounting(recount) = self else { unreachable!("{self:?} is no recount") };
        match recount.on_fetched(batches) {
            Some(true) => *self = Self::Copying,
            Some(false) => *self = Self::Stopped(StopReason::OvertakenByCompaction),
            None => {}
        }
    }

    /// Judges a response. If its batches are to be appended, returns the offset that the log must
    /// reach even if there are none.
    pub fn on_fetched(&mut self, fetched: &Fetched<'_>) -> Option<Offset> {
        // The magic byte has the same position in every format.
        if fetched.batches.get(16).is_some_and(|magic| *magic < 2) {
            *self = Self::Stopped(StopReason::UnsupportedFormat);
        }
        let first = match Batch::parse(fetched.batches).and_then(|it| it.verify().map(|()| it)) {
            Ok(batch) => Some(batch),
            Err(BatchError::Truncated { .. }) => None,
            // The append reports it.
            Err(_) if *self == Self::Copying => return Some(fetched.end),
            Err(_) => None,
        };
        match (*self, first) {
            (Self::Comparing(offset), None) if fetched.high_watermark <= offset => {
                *self = Self::Probing(offset);
            }
            (Self::Comparing(_), Some(first))
                if fetched.is_history_unknown
                    && fetched.is_compacted
                    && first.header().base_offset >= fetched.end =>
            {
                *self = Self::Stopped(StopReason::OvertakenByCompaction);
            }
            (Self::Comparing(_), Some(first)) if continues(&first, fetched) => {
                *self = Self::Copying;
            }
            (Self::Comparing(_), Some(_)) => *self = Self::Stopped(StopReason::Diverged),
            (Self::Probing(offset), _) if fetched.high_watermark > offset => {
                *self = Self::Comparing(offset);
            }
            (Self::Starting(start), first)
                if first.is_some() || fetched.high_watermark == start =>
            {
                *self = Self::Copying;
                return Some(start);
            }
            _ => {}
        }
        if *self == Self::Copying
            && fetched.may_miss_tombstones
            && fetched.end > 0
            && has_removed_records(fetched.batches, fetched.end)
        {
            *self = Self::Stopped(StopReason::OvertakenByCompaction);
        }
        (*self == Self::Copying).then_some(fetched.end)
    }
}

/// Whether the source's first batch agrees with the last local one.
fn continues(source: &Batch<'_>, fetched: &Fetched<'_>) -> bool {
    if source.header().base_offset >= fetched.end {
        return fetched.is_compacted;
    }
    // Local retention or compaction may have removed the batch in the meantime.
    let Ok(local) = Batch::parse(fetched.local) else { return true };
    match compare_batches(&local, source) {
        BatchMatch::Identical => true,
        BatchMatch::Compacted => fetched.is_compacted,
        BatchMatch::Different => false,
    }
}

/// Whether compaction has removed any record from offset `from` on.
pub fn has_removed_records(batches: &[u8], mut from: Offset) -> bool {
    for batch in Batches::new(batches).map_while(Result::ok) {
        let header = batch.header();
        if header.next_offset() > from {
            if header.base_offset > from || header.record_count <= header.last_offset_delta {
                return true;
            }
            from = header.next_offset();
        }
    }
    false
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use wire::record::{BatchBuilder, Codec, NewRecord, batch};

    use super::*;

    fn batch_at(offset: Offset, value: &'static str) -> Vec<u8> {
        let mut builder = BatchBuilder::new(Codec::None);
        let value = Some(Bytes::from(value));
        builder.push(&NewRecord { timestamp: 1, key: None, value, headers: Vec::new() });
        let mut bytes = builder.finish().to_vec();
        batch::set_offset_and_epoch(&mut bytes, offset, 7);
        bytes
    }

    /// The state after comparing a log that ends with "a" at offset 9.
    fn compared(source: &[u8], high_watermark: Offset, is_compacted: bool) -> CopyState {
        let (mut state, local) = (CopyState::Comparing(9), batch_at(9, "a"));
        let fetched = Fetched {
            is_history_unknown: false,
            batches: source,
            high_watermark,
            end: 10,
            local: &local,
            is_compacted,
            may_miss_tombstones: false,
        };
        assert_eq!(state.on_fetched(&fetched).is_some(), state == CopyState::Copying);
        state
    }

    #[test]
    fn copying_resumes_only_if_the_source_has_the_last_batch() {
        let diverged = CopyState::Stopped(StopReason::Diverged);
        assert_eq!(compared(&batch_at(9, "a"), 10, false), CopyState::Copying);
        assert_eq!(compared(&batch_at(9, "b"), 10, true), diverged);
        assert_eq!(compared(&batch_at(12, "b"), 13, false), diverged);
        assert_eq!(compared(&batch_at(12, "b"), 13, true), CopyState::Copying);
        assert_eq!(compared(&[], 10, false), CopyState::Comparing(9), "the response was full");
        assert_eq!(compared(&[], 9, false), CopyState::Probing(9));
    }

    #[test]
    fn a_log_of_unknown_history_stops_if_the_source_has_compacted_its_last_batch() {
        let mut state = CopyState::Comparing(9);
        state.on_fetched(&Fetched {
            batches: &batch_at(10, "b"),
            high_watermark: 11,
            end: 10,
            local: &batch_at(9, "a"),
            is_compacted: true,
            may_miss_tombstones: true,
            is_history_unknown: true,
        });
        assert_eq!(state, CopyState::Stopped(StopReason::OvertakenByCompaction));
    }

    #[test]
    fn the_source_start_explains_a_rejected_offset() {
        let explained = |rejected, start, end, may_skip| {
            let mut state = CopyState::OutOfRange(rejected);
            state.on_source_start(start, end, may_skip);
            state
        };
        let overtaken = CopyState::Stopped(StopReason::OvertakenByRetention);
        assert_eq!(explained(10, 3, 10, true), CopyState::Stopped(StopReason::SourceTruncated));
        assert_eq!(explained(5, 7, 10, true), CopyState::Comparing(7));
        assert_eq!(explained(5, 10, 10, true), CopyState::Copying);
        assert_eq!(explained(10, 11, 10, false), overtaken);
        assert_eq!(explained(10, 11, 10, true), CopyState::Starting(11));
        assert_eq!(explained(0, 11, 0, false), overtaken);
    }

    #[test]
    fn a_later_log_shares_only_what_it_has_of_the_stored_epoch() {
        let stored = SourceEpoch { epoch: 3, start: 5 };
        assert_eq!(stored.common_end(3, 8), 8);
        assert_eq!(stored.common_end(2, 12), 5, "an earlier leader returned with other records");
        assert_eq!(stored.common_end(-1, -1), Offset::MAX, "only batches can be compared");
    }

    #[test]
    fn a_recount_must_find_every_copied_record() {
        let mut copied = crate::mirror::RecordCount::new(0, 6);
        for offset in [0, 0, 3, 5] {
            assert_eq!(copied.recount(), None);
            copied.add(&batch_at(offset, "a"));
        }
        let stopped = CopyState::Stopped(StopReason::OvertakenByCompaction);
        for (found, expected) in [([0, 3, 5], CopyState::Copying), ([0, 3, 6], stopped)] {
            let mut state = CopyState::Recounting(copied.recount().unwrap());
            found.into_iter().for_each(|offset| state.on_recounted(&batch_at(offset, "a")));
            assert_eq!(state, expected);
        }
    }

    #[test]
    fn a_late_copy_stops_at_the_first_removed_record() {
        let state_after = |offset| {
            let (mut state, batches) = (CopyState::Copying, batch_at(offset, "a"));
            state.on_fetched(&Fetched {
                is_history_unknown: false,
                batches: &batches,
                high_watermark: 20,
                end: 10,
                local: &[],
                is_compacted: true,
                may_miss_tombstones: true,
            });
            state
        };
        assert_eq!(state_after(10), CopyState::Copying);
        assert_eq!(state_after(11), CopyState::Stopped(StopReason::OvertakenByCompaction));
    }
}
