//! Which part of a log is compacted next, and which of its records stay (KIP-58, KIP-354, KIP-534).
//!
//! ```text
//! start              cleaned up to            up to here         end
//!   │ a record for each key │ dirty               │ not yet: active, young, unstable │
//! ```
//!
//! A pass reads the keys of the dirty part ([`Keys`]), and then writes all that lies before its end anew, without the
//! records that have a newer one for their key ([`Cleaning`]). Offsets stay what they are: there are gaps afterwards.
//!
//! | what | stays |
//! | --- | --- |
//! | a record | as long as it is its key's newest |
//! | one without a value (a tombstone) | for `delete.retention.ms` after the first pass that met it, and while a bucket, or a replica that is away, has what it covers |
//! | a record of an aborted transaction | no longer |
//! | the end of a transaction | while something of that is there, and then as long as a tombstone |
//! | the last batch of each producer, and of what is written | at least its header: sequences go on from there, and readers reach the end |
//! | the first batch of each leader epoch | at least its header: who copies the log learns from it where the epoch begins |

use std::collections::{BTreeMap, BTreeSet};

use sha2::{Digest, Sha256};
use wire::record::{Header, RecordSummary};

use super::config::LogConfig;
use super::epochs::Epochs;
use super::retain::SegmentInfo;
use crate::ids::Offset;

/// What the next pass is about.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CompactionPlan {
    /// So many of the oldest segments are written anew.
    pub segments: usize,
    /// The keys below were looked at before.
    pub from: Offset,
    /// The offset after the last of those segments.
    pub to: Offset,
    /// No record goes, and none is looked at: those between these offsets become one segment ([`Manifest::merger`]).
    ///
    /// [`Manifest::merger`]: crate::tier::Manifest::merger
    pub merge_only: bool,
}

impl CompactionPlan {
    /// Room for the keys of the dirty part, as far as these bytes reach.
    pub fn new_offset_map(&self, max_bytes: usize) -> OffsetMap {
        OffsetMap::new(usize::try_from(self.to - self.from).unwrap_or(usize::MAX), max_bytes)
    }
}

/// Plans a pass; `None` if there is not enough to gain. `sealed` ascend, and do without the active segment. Nothing at
/// `bound` or behind it may be touched: it is not stable, or not flushed.
pub fn plan(
    sealed: &[SegmentInfo],
    cleaned_offset: Offset,
    first_uncleanable_offset: Offset,
    config: &LogConfig,
    now_ms: i64,
) -> Option<CompactionPlan> {
    if !config.compact {
        return None;
    }
    let lag_ms = config.compaction_lag_min_ms;
    let is_cleanable = |segment: &&SegmentInfo| {
        // Where none is left alone, one from the future is not either.
        let is_too_recent = lag_ms > 0 && now_ms.saturating_sub(segment.newest_ms) < lag_ms;
        segment.end <= first_uncleanable_offset && !is_too_recent
    };
    let cleanable = sealed.iter().take_while(is_cleanable).count();
    let cleanable = &sealed[..cleanable];
    let last = cleanable.last()?;
    let dirty = || cleanable.iter().filter(|segment| segment.end > cleaned_offset);
    let total_size = |segments: &mut dyn Iterator<Item = &SegmentInfo>| {
        segments.map(|segment| segment.size).sum::<u64>()
    };
    let (dirty_bytes, total_bytes) = (total_size(&mut dirty()), total_size(&mut cleanable.iter()));
    let is_overdue = dirty()
        .any(|segment| now_ms.saturating_sub(segment.oldest_ms) > config.compaction_lag_max_ms);
    let exceeds_dirty_ratio = dirty_bytes as f64 >= total_bytes as f64 * config.dirty_ratio_min;
    (dirty_bytes > 0 && (is_overdue || exceeds_dirty_ratio)).then_some(CompactionPlan {
        segments: cleanable.len(),
        from: cleaned_offset.max(cleanable[0].base),
        to: last.end,
        merge_only: false,
    })
}

/// The newest offset of each key, by a digest of 128 bits that nobody can aim at. Takes the room that it is given at once.
pub struct OffsetMap {
    /// Open addressing; an offset of -1 is room.
    slots: Vec<([u64; 2], Offset)>,
    len: usize,
}

impl OffsetMap {
    /// Bytes that one key takes.
    const SLOT_BYTES: usize = size_of::<([u64; 2], Offset)>();

    /// Room for so many keys, as far as these bytes reach.
    pub fn new(key_count: usize, max_bytes: usize) -> Self {
        // A third stays free, so that what is looked for is found within a few steps.
        let slots = key_count
            .saturating_mul(3)
            .div_ceil(2)
            .clamp(16, (max_bytes / Self::SLOT_BYTES).max(16));
        Self { slots: vec![([0; 2], -1); slots], len: 0 }
    }

    /// How many keys there are.
    pub fn len(&self) -> usize {
        self.len
    }

    /// Whether there is none.
    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// Whether no further key may come.
    pub fn is_full(&self) -> bool {
        self.len >= self.slots.len() / 3 * 2
    }

    /// The key has a record at `offset`, which is the newest so far.
    ///
    /// # Panics
    /// When there is no room: look at [`Self::is_full`] before.
    pub fn put(&mut self, key: &[u8], offset: Offset) {
        assert!(!self.is_full(), "there is room for one more");
        let digest = digest(key);
        let slot = self.slot(digest);
        let (slot_digest, slot_offset) = &mut self.slots[slot];
        self.len += usize::from(*slot_offset < 0);
        (*slot_digest, *slot_offset) = (digest, offset);
    }

    /// The newest offset of the key, if one was put.
    pub fn get(&self, key: &[u8]) -> Option<Offset> {
        let (_, offset) = self.slots[self.slot(digest(key))];
        (offset >= 0).then_some(offset)
    }

    /// Where the key is, or would be.
    fn slot(&self, digest: [u64; 2]) -> usize {
        let count = self.slots.len();
        // The remainder is below a length.
        let mut slot = (digest[0] % count as u64) as usize;
        while self.slots[slot].1 >= 0 && self.slots[slot].0 != digest {
            slot = (slot + 1) % count;
        }
        slot
    }
}

fn digest(key: &[u8]) -> [u64; 2] {
    let digest = Sha256::digest(key);
    [0, 8].map(|start| {
        u64::from_be_bytes(*digest[start..].first_chunk().expect("there are 32 bytes"))
    })
}

/// Where a transaction lies that was aborted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AbortedRange {
    /// Its producer.
    pub producer_id: i64,
    /// Its first offset.
    pub first_offset: Offset,
    /// The offset of its end.
    pub last_offset: Offset,
}

/// All transactions that were aborted.
#[derive(Clone, Debug, Default)]
pub struct AbortedTransactions(BTreeMap<(i64, Offset), Offset>);

impl FromIterator<AbortedRange> for AbortedTransactions {
    /// One may be told of twice: a log that began in its midst does not know how early it began.
    fn from_iter<I: IntoIterator<Item = AbortedRange>>(transactions: I) -> Self {
        let mut first_offsets = BTreeMap::new();
        for AbortedRange { producer_id, first_offset: first, last_offset: last } in transactions {
            let earliest = first_offsets.entry((producer_id, last)).or_insert(first);
            *earliest = first.min(*earliest);
        }
        Self(first_offsets)
    }
}

impl AbortedTransactions {
    /// Whether the batch with this header is of one of them: as if it had never been written, for its keys as well.
    pub fn contains(&self, header: &Header) -> bool {
        if !header.is_transactional() || header.is_control() {
            return false;
        }
        let from = (header.producer_id, header.base_offset);
        let next = self.0.range(from..).next();
        next.is_some_and(|((producer_id, _), first)| {
            *producer_id == header.producer_id && *first <= header.base_offset
        })
    }
}

/// What becomes of a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BatchRetention {
    /// It stays as it is.
    Retain,
    /// Its records are asked for one by one ([`Cleaning::stays`]).
    FilterRecords,
    /// It stays, and may go from [`Cleaning::horizon_ms`] on.
    SetDeleteHorizon,
    /// Nothing of it stays, but for its header if that [is needed](Cleaning::needs_header).
    Delete,
}

/// One pass over the batches of a log, oldest first.
pub struct CleanerPass {
    /// The newest offset of keys between `from` and `to`, without what was aborted.
    offset_map: OffsetMap,
    aborted: AbortedTransactions,
    /// The last batch of each producer that is known.
    producer_last_offsets: BTreeMap<i64, Offset>,
    /// Those of the log.
    epochs: Epochs,
    /// Producers of whose transaction something was kept.
    producers_with_data: BTreeSet<i64>,
    now_ms: i64,
    tombstone_retention_ms: i64,
    /// From here on no tombstone goes, and no end of a transaction.
    retain_tombstones_from: Offset,
    /// From here on no pass has met one of these yet, whatever they say.
    ignore_horizons_from: Offset,
}

impl CleanerPass {
    /// `newest` holds the last offset of each producer that is known.
    pub fn new(
        offset_map: OffsetMap,
        aborted: AbortedTransactions,
        producer_last_offsets: BTreeMap<i64, Offset>,
        epochs: Epochs,
        config: &LogConfig,
        now_ms: i64,
    ) -> Self {
        let tombstone_retention_ms = config.tombstone_retention_ms;
        let (producers_with_data, retain_tombstones_from, ignore_horizons_from) =
            (BTreeSet::new(), Offset::MAX, Offset::MAX);
        Self {
            offset_map,
            aborted,
            producer_last_offsets,
            epochs,
            producers_with_data,
            now_ms,
            tombstone_retention_ms,
            retain_tombstones_from,
            ignore_horizons_from,
        }
    }

    /// There may be older records, here or elsewhere, that only what lies at this offset or behind it covers: tombstones and
    /// ends of transactions stay from there on.
    #[must_use]
    pub fn with_tombstones_retained_from(self, offset: Offset) -> Self {
        Self { retain_tombstones_from: offset, ..self }
    }

    /// Batches from this offset on come from another log, where a pass may have met them. Here this is the first, and what
    /// they say of when their tombstones may go was about that one.
    #[must_use]
    pub fn with_horizons_ignored_from(self, offset: Offset) -> Self {
        Self { ignore_horizons_from: offset, ..self }
    }

    /// From when on what is marked now may go.
    pub fn new_delete_horizon_ms(&self) -> i64 {
        self.now_ms.saturating_add(self.tombstone_retention_ms)
    }

    /// The same, if this is the first pass that meets the batch with this header.
    pub fn delete_horizon_to_set(&self, header: &Header) -> Option<i64> {
        self.delete_horizon(header).is_none().then(|| self.new_delete_horizon_ms())
    }

    /// From when on the tombstones of a batch may go, if a pass has met it before.
    fn delete_horizon(&self, header: &Header) -> Option<i64> {
        header.delete_horizon_ms().filter(|_| header.base_offset < self.ignore_horizons_from)
    }

    /// What becomes of the batch with this header.
    pub fn batch_retention(&mut self, header: &Header) -> BatchRetention {
        if header.is_control() {
            // The end of a transaction of which something is left is needed for as long.
            if self.producers_with_data.remove(&header.producer_id) {
                return BatchRetention::Retain;
            }
            return match self.delete_horizon(header) {
                None => BatchRetention::SetDeleteHorizon,
                Some(horizon) if self.is_removable(header.base_offset, horizon) => {
                    BatchRetention::Delete
                }
                Some(_) => BatchRetention::Retain,
            };
        }
        if self.aborted.contains(header) {
            BatchRetention::Delete
        } else {
            BatchRetention::FilterRecords
        }
    }

    /// Whether a record stays.
    pub fn should_retain_record(
        &self,
        header: &Header,
        record: &RecordSummary,
        key: Option<&[u8]>,
    ) -> bool {
        // Nobody asks for what has no key, and such a topic takes none: it is from before it was compacted.
        let Some(key) = key else { return false };
        let is_latest =
            self.offset_map.get(key).is_none_or(|latest_offset| record.offset >= latest_offset);
        let is_removable = |horizon| self.is_removable(record.offset, horizon);
        is_latest
            && (!record.is_tombstone || !self.delete_horizon(header).is_some_and(is_removable))
    }

    /// Whether what says that something is gone has been there for long enough.
    fn is_removable(&self, offset: Offset, horizon_ms: i64) -> bool {
        self.now_ms >= horizon_ms && offset < self.retain_tombstones_from
    }

    /// Whether a batch without records is to stay all the same: it is its producer's last, or its leader's first.
    pub fn needs_header(&self, header: &Header) -> bool {
        self.producer_last_offsets.get(&header.producer_id) == Some(&header.last_offset())
            || self.epochs.epoch_of(header.base_offset - 1)
                != self.epochs.epoch_of(header.last_offset())
    }

    /// The batch is kept because it cannot be read. It may hold any key, so all later tombstones are kept too.
    pub fn keep_unreadable(&mut self, header: &Header) {
        self.retain_tombstones_from = self.retain_tombstones_from.min(header.base_offset);
    }

    /// The batch was kept, or its header.
    pub fn producers_with_data(&mut self, header: &Header) {
        if header.is_transactional() && !header.is_control() {
            self.producers_with_data.insert(header.producer_id);
        }
    }
}

#[cfg(test)]
#[path = "compact_test.rs"]
mod tests;
