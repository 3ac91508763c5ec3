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
use wire::record::{Header, Outline};

use super::config::LogConfig;
use super::epochs::Epochs;
use super::retain::SegmentFacts;
use crate::ids::Offset;

/// What the next pass is about.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Compaction {
    /// So many of the oldest segments are written anew.
    pub segments: usize,
    /// The keys below were looked at before.
    pub from: Offset,
    /// The offset after the last of those segments.
    pub to: Offset,
    /// No record goes, and none is looked at: those between these offsets become one segment ([`Manifest::merger`]).
    ///
    /// [`Manifest::merger`]: crate::tier::Manifest::merger
    pub keeps_all: bool,
}

impl Compaction {
    /// Room for the keys of the dirty part, as far as these bytes reach.
    pub fn keys(&self, bytes_max: usize) -> Keys {
        Keys::new(usize::try_from(self.to - self.from).unwrap_or(usize::MAX), bytes_max)
    }
}

/// Plans a pass; `None` if there is not enough to gain. `sealed` ascend, and do without the active segment. Nothing at
/// `bound` or behind it may be touched: it is not stable, or not flushed.
pub fn plan(
    sealed: &[SegmentFacts],
    cleaned: Offset,
    bound: Offset,
    config: &LogConfig,
    now_ms: i64,
) -> Option<Compaction> {
    if !config.compact {
        return None;
    }
    let lag_ms = config.compaction_lag_min_ms;
    let is_due = |one: &&SegmentFacts| {
        // Where none is left alone, one from the future is not either.
        let is_left_alone = lag_ms > 0 && now_ms.saturating_sub(one.newest_ms) < lag_ms;
        one.end <= bound && !is_left_alone
    };
    let ready = sealed.iter().take_while(is_due).count();
    let ready = &sealed[..ready];
    let last = ready.last()?;
    let dirty = || ready.iter().filter(|one| one.end > cleaned);
    let size =
        |some: &mut dyn Iterator<Item = &SegmentFacts>| some.map(|one| one.size).sum::<u64>();
    let (dirty_bytes, all) = (size(&mut dirty()), size(&mut ready.iter()));
    let is_old =
        dirty().any(|one| now_ms.saturating_sub(one.oldest_ms) > config.compaction_lag_max_ms);
    let is_worth_it = dirty_bytes as f64 >= all as f64 * config.dirty_ratio_min;
    (dirty_bytes > 0 && (is_old || is_worth_it)).then_some(Compaction {
        segments: ready.len(),
        from: cleaned.max(ready[0].base),
        to: last.end,
        keeps_all: false,
    })
}

/// The newest offset of each key, by a digest of 128 bits that nobody can aim at. Takes the room that it is given at once.
pub struct Keys {
    /// Open addressing; an offset of -1 is room.
    slots: Vec<([u64; 2], Offset)>,
    len: usize,
}

impl Keys {
    /// Bytes that one key takes.
    const SLOT_BYTES: usize = size_of::<([u64; 2], Offset)>();

    /// Room for so many keys, as far as these bytes reach.
    pub fn new(keys: usize, bytes_max: usize) -> Self {
        // A third stays free, so that what is looked for is found within a few steps.
        let slots =
            keys.saturating_mul(3).div_ceil(2).clamp(16, (bytes_max / Self::SLOT_BYTES).max(16));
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
        let (of, newest) = &mut self.slots[slot];
        self.len += usize::from(*newest < 0);
        (*of, *newest) = (digest, offset);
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
    [0, 8].map(|at| u64::from_be_bytes(*digest[at..].first_chunk().expect("there are 32 bytes")))
}

/// Where a transaction lies that was aborted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Aborted {
    /// Its producer.
    pub producer_id: i64,
    /// Its first offset.
    pub first: Offset,
    /// The offset of its end.
    pub last: Offset,
}

/// All transactions that were aborted.
#[derive(Clone, Debug, Default)]
pub struct Aborts(BTreeMap<(i64, Offset), Offset>);

impl FromIterator<Aborted> for Aborts {
    /// One may be told of twice: a log that began in its midst does not know how early it began.
    fn from_iter<I: IntoIterator<Item = Aborted>>(all: I) -> Self {
        let mut aborts = BTreeMap::new();
        for Aborted { producer_id, first, last } in all {
            let earliest = aborts.entry((producer_id, last)).or_insert(first);
            *earliest = first.min(*earliest);
        }
        Self(aborts)
    }
}

impl Aborts {
    /// Whether the batch with this header is of one of them: as if it had never been written, for its keys as well.
    pub fn hold(&self, header: &Header) -> bool {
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
pub enum Fate {
    /// It stays as it is.
    Stays,
    /// Its records are asked for one by one ([`Cleaning::stays`]).
    ByRecord,
    /// It stays, and may go from [`Cleaning::horizon_ms`] on.
    Marked,
    /// Nothing of it stays, but for its header if that [is needed](Cleaning::needs_header).
    Goes,
}

/// One pass over the batches of a log, oldest first.
pub struct Cleaning {
    /// The newest offset of keys between `from` and `to`, without what was aborted.
    keys: Keys,
    aborted: Aborts,
    /// The last batch of each producer that is known.
    newest: BTreeMap<i64, Offset>,
    /// Those of the log.
    epochs: Epochs,
    /// Producers of whose transaction something was kept.
    kept: BTreeSet<i64>,
    now_ms: i64,
    tombstones_ms: i64,
    /// From here on no tombstone goes, and no end of a transaction.
    covers_from: Offset,
    /// From here on no pass has met one of these yet, whatever they say.
    unmet_from: Offset,
}

impl Cleaning {
    /// `newest` holds the last offset of each producer that is known.
    pub fn new(
        keys: Keys,
        aborted: Aborts,
        newest: BTreeMap<i64, Offset>,
        epochs: Epochs,
        config: &LogConfig,
        now_ms: i64,
    ) -> Self {
        let tombstones_ms = config.tombstone_retention_ms;
        let (kept, covers_from, unmet_from) = (BTreeSet::new(), Offset::MAX, Offset::MAX);
        Self { keys, aborted, newest, epochs, kept, now_ms, tombstones_ms, covers_from, unmet_from }
    }

    /// There may be older records, here or elsewhere, that only what lies at this offset or behind it covers: tombstones and
    /// ends of transactions stay from there on.
    #[must_use]
    pub fn covering_from(self, offset: Offset) -> Self {
        Self { covers_from: offset, ..self }
    }

    /// Batches from this offset on come from another log, where a pass may have met them. Here this is the first, and what
    /// they say of when their tombstones may go was about that one.
    #[must_use]
    pub fn meeting_from(self, offset: Offset) -> Self {
        Self { unmet_from: offset, ..self }
    }

    /// From when on what is marked now may go.
    pub fn horizon_ms(&self) -> i64 {
        self.now_ms.saturating_add(self.tombstones_ms)
    }

    /// The same, if this is the first pass that meets the batch with this header.
    pub fn marks(&self, header: &Header) -> Option<i64> {
        self.horizon_of(header).is_none().then(|| self.horizon_ms())
    }

    /// From when on the tombstones of a batch may go, if a pass has met it before.
    fn horizon_of(&self, header: &Header) -> Option<i64> {
        header.delete_horizon_ms().filter(|_| header.base_offset < self.unmet_from)
    }

    /// What becomes of the batch with this header.
    pub fn batch(&mut self, header: &Header) -> Fate {
        if header.is_control() {
            // The end of a transaction of which something is left is needed for as long.
            if self.kept.remove(&header.producer_id) {
                return Fate::Stays;
            }
            return match self.horizon_of(header) {
                None => Fate::Marked,
                Some(horizon) if self.may_go(header.base_offset, horizon) => Fate::Goes,
                Some(_) => Fate::Stays,
            };
        }
        if self.aborted.hold(header) { Fate::Goes } else { Fate::ByRecord }
    }

    /// Whether a record stays.
    pub fn stays(&self, header: &Header, record: &Outline, key: Option<&[u8]>) -> bool {
        // Nobody asks for what has no key, and such a topic takes none: it is from before it was compacted.
        let Some(key) = key else { return false };
        let is_newest = self.keys.get(key).is_none_or(|newest| record.offset >= newest);
        let may_go = |horizon| self.may_go(record.offset, horizon);
        is_newest && (!record.is_tombstone || !self.horizon_of(header).is_some_and(may_go))
    }

    /// Whether what says that something is gone has been there for long enough.
    fn may_go(&self, offset: Offset, horizon_ms: i64) -> bool {
        self.now_ms >= horizon_ms && offset < self.covers_from
    }

    /// Whether a batch without records is to stay all the same: it is its producer's last, or its leader's first.
    pub fn needs_header(&self, header: &Header) -> bool {
        self.newest.get(&header.producer_id) == Some(&header.last_offset())
            || self.epochs.epoch_of(header.base_offset - 1)
                != self.epochs.epoch_of(header.last_offset())
    }

    /// The batch is kept because it cannot be read. It may hold any key, so all later tombstones are kept too.
    pub fn keep_unreadable(&mut self, header: &Header) {
        self.covers_from = self.covers_from.min(header.base_offset);
    }

    /// The batch was kept, or its header.
    pub fn kept(&mut self, header: &Header) {
        if header.is_transactional() && !header.is_control() {
            self.kept.insert(header.producer_id);
        }
    }
}

#[cfg(test)]
#[path = "compact_test.rs"]
mod tests;
