//! Segment rolling: whether a batch goes into the active segment or starts a new one.

use super::config::LogConfig;
use crate::ids::Offset;

/// The properties of the active segment that determine when it rolls.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ActiveSegment {
    /// The base offset, as in the file name.
    pub base: Offset,
    /// The size in bytes.
    pub size: u64,
    /// The max timestamp of the first batch, unless the segment is empty or that timestamp is -1.
    pub first_timestamp: Option<i64>,
    /// The segment's creation time by the wall clock, as far as it is known.
    pub created_ms: i64,
    /// The number of entries in the offset index.
    pub index_entries: usize,
    /// The number of entries in the time index.
    pub time_entries: usize,
}

/// The batch to be appended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct IncomingBatch {
    /// The size in bytes.
    pub size: usize,
    /// The offset of the batch's last record.
    pub last_offset: Offset,
    pub max_timestamp: i64,
}

/// The size of an offset index entry, in bytes.
pub const INDEX_ENTRY_LEN: usize = 8;
/// The size of a time index entry, in bytes.
pub const TIME_ENTRY_LEN: usize = 12;

/// Whether `incoming` must start a new segment. Age is measured between record timestamps, so that
/// replayed data rolls as it did originally. Without timestamps, the wall clock is used.
pub fn must_roll(
    active: &ActiveSegment,
    incoming: &IncomingBatch,
    config: &LogConfig,
    now_ms: i64,
) -> bool {
    let is_full = active.size + incoming.size as u64 > u64::from(config.segment_bytes);
    let age_ms = match active.first_timestamp {
        Some(first) => incoming.max_timestamp.saturating_sub(first),
        None => now_ms.saturating_sub(active.created_ms),
    };
    let is_old = age_ms > config.segment_ms.saturating_sub(config.segment_jitter_ms);
    let max_index_bytes = config.index_size_max as usize;
    let index_full = active.index_entries >= max_index_bytes / INDEX_ENTRY_LEN
        || active.time_entries + 1 >= max_index_bytes / TIME_ENTRY_LEN;
    // Index entries store positions and offsets in 31 bits, relative to the segment.
    let overflows = incoming.last_offset - active.base > i64::from(i32::MAX);
    overflows || (active.size > 0 && (is_full || is_old || index_full))
}

#[cfg(test)]
mod tests {
    use super::*;

    const ACTIVE: ActiveSegment = ActiveSegment {
        base: 100,
        size: 900,
        first_timestamp: Some(1000),
        created_ms: 0,
        index_entries: 0,
        time_entries: 0,
    };
    const INCOMING: IncomingBatch =
        IncomingBatch { size: 100, last_offset: 200, max_timestamp: 1000 };

    fn rolls(active: ActiveSegment, incoming: IncomingBatch) -> bool {
        let config = LogConfig { segment_bytes: 1000, segment_ms: 50, ..LogConfig::default() };
        must_roll(&active, &incoming, &config, 10_000)
    }

    #[test]
    fn segment_rolls_when_full_old_or_out_of_offsets_unless_empty() {
        assert!(!rolls(ACTIVE, INCOMING));
        assert!(rolls(ACTIVE, IncomingBatch { size: 101, ..INCOMING }));
        assert!(rolls(ACTIVE, IncomingBatch { max_timestamp: 1051, ..INCOMING }));
        assert!(!rolls(ACTIVE, IncomingBatch { max_timestamp: -1, ..INCOMING }));
        assert!(rolls(ActiveSegment { first_timestamp: None, ..ACTIVE }, INCOMING));
        assert!(rolls(
            ACTIVE,
            IncomingBatch { last_offset: 101 + i64::from(i32::MAX), ..INCOMING }
        ));
        assert!(rolls(ActiveSegment { index_entries: 10 << 17, ..ACTIVE }, INCOMING));
        let empty = ActiveSegment { size: 0, first_timestamp: None, ..ACTIVE };
        assert!(!rolls(empty, IncomingBatch { size: 5000, ..INCOMING }));
    }
}
