//! Log compaction: which part of a log is compacted next, and which records are retained (KIP-58,
//! KIP-354, KIP-534).
//!
//! ```text
//! log start          cleaned offset         end of pass                           log end
//!   │ one record per key │ dirty                │ active, too recent or unstable    │
//! ```
//!
//! A pass reads the keys of the dirty range into an [`OffsetMap`]. It then rewrites all segments up
//! to the end of the dirty range, dropping the records that have a newer record for their key
//! ([`CleanerPass`]). Offsets are preserved, which leaves gaps.
//!
//! | Item | Retained |
//! | --- | --- |
//! | A record | While it is the latest for its key |
//! | A tombstone | For `delete.retention.ms` after the first pass that saw it, and while remote storage or an out-of-sync replica may still have an older value |
//! | A record of an aborted transaction | No |
//! | A transaction marker | While any batch of its transaction remains, and then as long as a tombstone |
//! | The last batch of each producer and of each rewritten segment | At least its header, so that sequences continue and readers reach the end |
//! | The first batch of each leader epoch | At least its header, from which followers learn where the epoch starts |

use std::collections::{BTreeMap, BTreeSet};

use sha2::{Digest, Sha256};
use wire::record::{Header, RecordSummary};

use super::config::LogConfig;
use super::epochs::Epochs;
use super::retain::SegmentInfo;
use crate::ids::Offset;

/// The range of the next compaction pass.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CompactionPlan {
    /// The number of oldest segments to rewrite.
    pub segments: usize,
    /// The first dirty offset. Earlier keys were processed by previous passes.
    pub from: Offset,
    /// The end offset of the last segment to rewrite.
    pub to: Offset,
    /// Whether the pass only merges the records between `from` and `to` into one segment, without
    /// reading keys or dropping records ([`Manifest::plan_merge`]).
    ///
    /// [`Manifest::plan_merge`]: crate::tier::Manifest::plan_merge
    pub merge_only: bool,
}

/// Plans a pass, or returns `None` if too little is dirty. `closed_segments` is in offset order and excludes
/// the active segment. Data from `first_uncleanable_offset` on is unstable or unflushed, and is
/// left untouched.
pub fn plan(
    closed_segments: &[SegmentInfo],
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
        // Without a minimum lag, a timestamp in the future must not block compaction.
        let is_too_recent = lag_ms > 0 && now_ms.saturating_sub(segment.newest_ms) < lag_ms;
        segment.end <= first_uncleanable_offset && !is_too_recent
    };
    let cleanable = closed_segments.iter().take_while(is_cleanable).count();
    let cleanable = &closed_segments[..cleanable];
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

/// Maps each key to its latest offset. Keys are identified by 128 bits of their SHA-256 digest, so
/// collisions cannot feasibly be crafted. The memory grows with the number of keys.
pub struct OffsetMap {
    /// Growing one of many tables at a time needs little memory besides the map itself.
    tables: Vec<Table>,
    len: usize,
    len_max: usize,
}

type Slot = ([u64; 2], Offset);

/// An open-addressing hash table. An offset of -1 marks a free slot.
#[derive(Clone)]
struct Table {
    slots: Vec<Slot>,
    len: usize,
}

impl OffsetMap {
    const TABLES: usize = 64;

    /// Creates a map for as many keys as fit in `max_bytes`.
    pub fn new(max_bytes: usize) -> Self {
        let len_max = (max_bytes / size_of::<Slot>()).max(16) / 3 * 2;
        Self { tables: vec![Table::for_keys(0); Self::TABLES], len: 0, len_max }
    }

    /// Returns the number of keys.
    pub fn len(&self) -> usize {
        self.len
    }

    /// Whether the map has no keys.
    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// Whether the map has reached its capacity.
    pub fn is_full(&self) -> bool {
        self.len >= self.len_max
    }

    /// Records `offset` as the key's latest offset.
    ///
    /// # Panics
    /// If the map is full. Check [`Self::is_full`] first.
    pub fn put(&mut self, key: &[u8], offset: Offset) {
        assert!(!self.is_full(), "the offset map is full");
        let digest = digest(key);
        let table = &mut self.tables[Self::table_of(digest)];
        self.len += usize::from(table.put(digest, offset));
        table.grow_if_crowded();
    }

    /// Returns the key's latest offset, if the key is in the map.
    pub fn get(&self, key: &[u8]) -> Option<Offset> {
        let digest = digest(key);
        let table = &self.tables[Self::table_of(digest)];
        let (_, offset) = table.slots[table.slot(digest)];
        (offset >= 0).then_some(offset)
    }

    fn table_of(digest: [u64; 2]) -> usize {
        (digest[1] % Self::TABLES as u64) as usize
    }
}

impl Table {
    /// Creates a table in which a third of the slots stays free, to keep probe sequences short.
    fn for_keys(count: usize) -> Self {
        Self { slots: vec![([0; 2], -1); count * 3 / 2 + 1], len: 0 }
    }

    /// Returns whether the digest is new.
    fn put(&mut self, digest: [u64; 2], offset: Offset) -> bool {
        let slot = self.slot(digest);
        let (_, previous) = std::mem::replace(&mut self.slots[slot], (digest, offset));
        self.len += usize::from(previous < 0);
        previous < 0
    }

    fn grow_if_crowded(&mut self) {
        if self.len * 6 > self.slots.len() * 5 {
            let crowded = std::mem::replace(self, Self::for_keys(self.len));
            for (digest, offset) in crowded.slots.into_iter().filter(|(_, offset)| *offset >= 0) {
                self.put(digest, offset);
            }
        }
        assert!(self.len < self.slots.len(), "a search ends at a free slot");
    }

    /// Returns the slot that holds the digest, or the free slot for it.
    fn slot(&self, digest: [u64; 2]) -> usize {
        let count = self.slots.len();
        // The cast is lossless, because the remainder is less than `count`.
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
        u64::from_be_bytes(*digest[start..].first_chunk().expect("a SHA-256 digest has 32 bytes"))
    })
}

/// The offset range of an aborted transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AbortedRange {
    pub producer_id: i64,
    /// The offset of the transaction's first record.
    pub first_offset: Offset,
    /// The offset of the abort marker.
    pub last_offset: Offset,
}

/// The aborted transactions of a log, indexed by producer ID and marker offset.
#[derive(Clone, Debug, Default)]
pub struct AbortedTransactions(BTreeMap<(i64, Offset), Offset>);

impl FromIterator<AbortedRange> for AbortedTransactions {
    /// A transaction can be listed twice, because a log that starts in the middle of it does not
    /// know its real first offset. The earliest one is kept.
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
    /// Whether the batch belongs to an aborted transaction. Such a batch is treated as never
    /// written, so its keys supersede no other record.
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

/// What compaction does with a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BatchRetention {
    /// Keep the batch unchanged.
    Retain,
    /// Decide for each record, with [`CleanerPass::should_retain_record`].
    FilterRecords,
    /// Keep the batch, and mark it as removable from [`CleanerPass::new_delete_horizon_ms`] on.
    SetDeleteHorizon,
    /// Drop the batch, except for its header if that [is needed](CleanerPass::needs_header).
    Delete,
}

/// The state of one compaction pass over a log's batches, oldest first.
pub struct CleanerPass {
    /// The latest offset of each key in the dirty range, excluding aborted records.
    offset_map: OffsetMap,
    aborted: AbortedTransactions,
    /// The last offset of each known producer.
    producer_last_offsets: BTreeMap<i64, Offset>,
    /// The log's leader epochs.
    epochs: Epochs,
    /// The producers whose current transaction has a retained batch.
    producers_with_retained_batch: BTreeSet<i64>,
    now_ms: i64,
    tombstone_retention_ms: i64,
    /// No delete horizon counts as reached before this time.
    horizon_min_ms: i64,
    /// Tombstones and transaction markers from this offset on are always retained.
    retain_tombstones_from: Offset,
    /// Batches from this offset on count as seen for the first time, even if they have a delete
    /// horizon.
    ignore_horizons_from: Offset,
}

impl CleanerPass {
    /// Creates a pass. `producer_last_offsets` has the last offset of each known producer.
    pub fn new(
        offset_map: OffsetMap,
        aborted: AbortedTransactions,
        producer_last_offsets: BTreeMap<i64, Offset>,
        epochs: Epochs,
        config: &LogConfig,
        now_ms: i64,
    ) -> Self {
        let tombstone_retention_ms = config.tombstone_retention_ms;
        let (producers_with_retained_batch, retain_tombstones_from, ignore_horizons_from) =
            (BTreeSet::new(), Offset::MAX, Offset::MAX);
        Self {
            offset_map,
            aborted,
            producer_last_offsets,
            epochs,
            producers_with_retained_batch,
            now_ms,
            tombstone_retention_ms,
            horizon_min_ms: config
                .undeleted_at_ms
                .map_or(i64::MIN, |at| at.saturating_add(tombstone_retention_ms)),
            retain_tombstones_from,
            ignore_horizons_from,
        }
    }

    /// Retains all tombstones and transaction markers from `offset` on. Older records that they
    /// apply to may still exist, in this log or elsewhere.
    #[must_use]
    pub fn with_tombstones_retained_from(self, offset: Offset) -> Self {
        Self { retain_tombstones_from: offset, ..self }
    }

    /// Ignores the delete horizons of batches from `offset` on. Those batches come from another
    /// log, and a horizon set by a pass over that log does not apply to this one.
    #[must_use]
    pub fn with_horizons_ignored_from(self, offset: Offset) -> Self {
        Self { ignore_horizons_from: offset, ..self }
    }

    /// Returns the delete horizon that this pass assigns: the time from which tombstones and
    /// markers first seen now may be removed.
    pub fn new_delete_horizon_ms(&self) -> i64 {
        self.now_ms.saturating_add(self.tombstone_retention_ms)
    }

    /// Returns the delete horizon to set on the batch, if this is the first pass to see it.
    pub fn delete_horizon_to_set(&self, header: &Header) -> Option<i64> {
        self.delete_horizon(header).is_none().then(|| self.new_delete_horizon_ms())
    }

    /// Returns the delete horizon that an earlier pass set on the batch.
    fn delete_horizon(&self, header: &Header) -> Option<i64> {
        if header.base_offset < self.ignore_horizons_from {
            header.delete_horizon_ms()
        } else {
            None
        }
    }

    /// Decides what to do with a batch.
    pub fn batch_retention(&mut self, header: &Header) -> BatchRetention {
        if header.is_control() {
            // A marker is needed for as long as any batch of its transaction remains.
            if self.producers_with_retained_batch.remove(&header.producer_id) {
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

    /// Whether a record is retained.
    pub fn should_retain_record(
        &self,
        header: &Header,
        record: &RecordSummary,
        key: Option<&[u8]>,
    ) -> bool {
        // A compacted topic rejects records without a key, so this one predates compaction, and is
        // dropped.
        let Some(key) = key else { return false };
        let is_latest =
            self.offset_map.get(key).is_none_or(|latest_offset| record.offset >= latest_offset);
        let is_removable = |horizon| self.is_removable(record.offset, horizon);
        is_latest
            && (!record.is_tombstone || !self.delete_horizon(header).is_some_and(is_removable))
    }

    /// Whether a tombstone or marker has passed its delete horizon and is no longer needed.
    fn is_removable(&self, offset: Offset, horizon_ms: i64) -> bool {
        self.now_ms >= horizon_ms.max(self.horizon_min_ms) && offset < self.retain_tombstones_from
    }

    /// Whether a batch's header must be kept even without records, because it is its producer's
    /// last batch or its leader epoch's first.
    pub fn needs_header(&self, header: &Header) -> bool {
        self.producer_last_offsets.get(&header.producer_id) == Some(&header.last_offset())
            || self.epochs.epoch_of(header.base_offset - 1)
                != self.epochs.epoch_of(header.last_offset())
    }

    /// Records that a batch is kept because it cannot be read. It may hold any key, so all later
    /// tombstones are kept too.
    pub fn keep_unreadable(&mut self, header: &Header) {
        self.retain_tombstones_from = self.retain_tombstones_from.min(header.base_offset);
    }

    /// Records that the batch, or at least its header, was retained.
    pub fn mark_batch_retained(&mut self, header: &Header) {
        if header.is_transactional() && !header.is_control() {
            self.producers_with_retained_batch.insert(header.producer_id);
        }
    }
}

#[cfg(test)]
#[path = "compact_test.rs"]
mod tests;
