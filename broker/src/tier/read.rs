//! Reads what is in the bucket: records for a Fetch, a record by its time, and what has to be looked up on the way
//! there.
//!
//! Nothing here waits. What is not in the [cache](super::cache) is loaded, and whoever asked for it is told so
//! ([`Unread::Loading`]), waits as suits it, and asks again: a Fetch goes on with other partitions meanwhile. Whoever
//! reads on is expected to want what follows, and finds it.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::io;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use engine::Offset;
use engine::tier::{Chunk, Entry, Manifest, Stored, Tier};
use storage::{
    AbortedTransaction, BucketSegment, ReadBucket, ReadError, ReadRequest, TimestampFound,
    TimestampQuery,
};
use wire::ErrorCode;
use world::bucket::BucketError;
use world::tasks::{Pool, blocking};

use super::cache::{Key, Load, Part};
use super::load::unreadable;
use super::{Tiers, key};
use crate::errors::KafkaCode;
use crate::ids::PartitionId;

/// Bytes of a segment that are read at once.
pub(super) const PART_BYTES: u64 = 2 << 20;
/// So many such parts are expected to be wanted next.
const AHEAD: u64 = 2;
/// Segments that one read may have to look into: more than one only where compaction left a gap.
const SEGMENTS_MAX: usize = 4;
/// How long a search may take (Kafka's `remote.list.offsets.request.timeout.ms`).
const PATIENCE: Duration = Duration::from_secs(30);

/// Why nothing was read.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Unread {
    /// Ask again when it is here.
    #[error("remote segment read is in progress")]
    Loading(Arc<Load>),
    #[error("remote segment read failed: {0}")]
    Bucket(#[from] BucketError),
    #[error("remote segment read timed out after {} s", PATIENCE.as_secs())]
    Late,
    #[error(transparent)]
    Segment(#[from] ReadError),
}

impl KafkaCode for Unread {
    fn code(&self) -> ErrorCode {
        match self {
            Self::Segment(error) => error.code(),
            Self::Loading(_) | Self::Late => ErrorCode::RequestTimedOut,
            Self::Bucket(_) => ErrorCode::KafkaStorageError,
        }
    }
}

/// What there is for a consumer.
pub(crate) struct Found {
    /// Whole batches.
    pub(crate) pieces: Vec<Bytes>,
    /// Transactions with records among them that were aborted.
    pub(crate) aborted: Vec<AbortedTransaction>,
}

/// A search by time.
#[derive(Clone, Copy)]
pub(crate) struct Question {
    pub(crate) tier: Tier,
    pub(crate) query: TimestampQuery,
    /// Where the log starts.
    pub(crate) start: Offset,
    /// What lies here or behind it is on local disk.
    pub(crate) local_start: Offset,
}

impl Tiers {
    /// Reads for a consumer, as far as it is here.
    pub(crate) async fn fetch(
        self: &Arc<Self>,
        id: PartitionId,
        tier: Tier,
        request: ReadRequest,
    ) -> Result<Found, Unread> {
        let tiers = Arc::clone(self);
        blocking(&*self.tasks, Pool::Read, move || tiers.fetch_now(id, &tier, &request)).await
    }

    /// Reads for somebody who waits until it is here.
    pub(crate) async fn read(
        self: &Arc<Self>,
        id: PartitionId,
        tier: Tier,
        request: ReadRequest,
    ) -> Result<Found, Unread> {
        self.settle(move |tiers| tiers.fetch_now(id, &tier, &request)).await
    }

    /// Finds a record by its time.
    pub(crate) async fn search(
        self: &Arc<Self>,
        id: PartitionId,
        question: Question,
    ) -> Result<Option<TimestampFound>, Unread> {
        let (timestamp, from) = match question.query {
            TimestampQuery::AtOrAfter(timestamp) => (timestamp, question.start),
            TimestampQuery::From(offset) => (i64::MIN, offset.max(question.start)),
            TimestampQuery::Max => return self.search_newest(id, question).await,
        };
        self.settle(move |tiers| tiers.search_now(id, &question, timestamp, from)).await
    }

    /// Finds the newest record. What a manifest says of a segment is about all its records, also those before the log's
    /// start: so the one that may have it is looked into, and then others, as long as they may have a newer one.
    async fn search_newest(
        self: &Arc<Self>,
        id: PartitionId,
        question: Question,
    ) -> Result<Option<TimestampFound>, Unread> {
        let Question { tier, start, .. } = question;
        let (mut newest, mut known) = (None::<TimestampFound>, BTreeSet::new());
        loop {
            let (than, but) = (newest.map_or(-1, |it| it.timestamp), known.clone());
            let next = move |tiers: &Arc<Self>| tiers.newest_segment(id, &question, than, &but);
            let Some(stored) = self.settle(next).await? else { return Ok(newest) };
            known.insert(stored.base);
            let mut at = None;
            loop {
                let look = move |tiers: &Arc<Self>| {
                    let manifest = tiers.manifest(id, &tier)?;
                    let segment = tiers.segment(id, &manifest, &stored)?;
                    let last = Cell::default();
                    let found = tiers
                        .with_bytes(id, &stored, &last, |read| segment.newest(at, start, read));
                    if let Some(last) = last.get() {
                        tiers.read_ahead(id, &manifest, &stored, last);
                    }
                    found
                };
                let (found, next) = self.settle(look).await?;
                (newest, at) = (TimestampFound::newer(newest, found), next);
                if at.is_none() {
                    break;
                }
            }
        }
    }

    /// The segment that may have the newest record, if it may be newer `than` that, `but` for those that are known.
    fn newest_segment(
        self: &Arc<Self>,
        id: PartitionId,
        question: &Question,
        than: i64,
        but: &BTreeSet<Offset>,
    ) -> Result<Option<Stored>, Unread> {
        let manifest = self.manifest(id, &question.tier)?;
        let mut newest: Option<Stored> = None;
        for entry in manifest.newest_first() {
            if entry.newest_ms() <= newest.map_or(than, |it| it.newest_ms) {
                break;
            }
            let segments = match entry {
                Entry::Segment(stored) => vec![*stored],
                Entry::Chunk(chunk) => Vec::clone(&*self.entries(id, chunk)?),
            };
            let may_have_it = |it: &Stored| {
                it.end > question.start && it.base < question.local_start && !but.contains(&it.base)
            };
            for stored in segments.into_iter().filter(may_have_it) {
                if stored.newest_ms > newest.map_or(than, |it| it.newest_ms) {
                    newest = Some(stored);
                }
            }
        }
        Ok(newest)
    }

    /// Asks until nothing is on its way any more.
    pub(super) async fn settle<T: Send + 'static>(
        self: &Arc<Self>,
        ask: impl Fn(&Arc<Self>) -> Result<T, Unread> + Clone + Send + 'static,
    ) -> Result<T, Unread> {
        let deadline = self.clock.tick() + PATIENCE;
        loop {
            let (tiers, ask) = (Arc::clone(self), ask.clone());
            let load = match blocking(&*self.tasks, Pool::Read, move || ask(&tiers)).await {
                Err(Unread::Loading(load)) => load,
                done => return done,
            };
            tokio::select! {
                biased;
                () = load.ended() => {}
                () = self.clock.sleep_until(deadline) => return Err(Unread::Late),
            }
        }
    }

    fn fetch_now(
        self: &Arc<Self>,
        id: PartitionId,
        tier: &Tier,
        request: &ReadRequest,
    ) -> Result<Found, Unread> {
        if request.from < tier.start {
            let (offset, start, end) = (request.from, tier.start, tier.end);
            return Err(ReadError::OutOfRange { offset, start, end }.into());
        }
        let manifest = self.manifest(id, tier)?;
        let mut from = request.from;
        for _ in 0..SEGMENTS_MAX {
            let Some(stored) = self.find(id, &manifest, from, i64::MIN)? else { break };
            let segment = self.segment(id, &manifest, &stored)?;
            let last = Cell::new(None);
            let read = self.with_bytes(id, &stored, &last, |read| segment.fetch(request, read));
            if let Some(last) = last.get() {
                self.read_ahead(id, &manifest, &stored, last);
            }
            if let Some(pieces) = read? {
                return Ok(Found { pieces, aborted: segment.aborted(request.from, stored.end) });
            }
            from = stored.end;
        }
        // The leader knows of it, and looks for another manifest ([`super::rescue`]).
        Err(ReadError::Gone(key(id, &tier.name()).into()).into())
    }

    fn search_now(
        self: &Arc<Self>,
        id: PartitionId,
        question: &Question,
        timestamp: i64,
        mut from: Offset,
    ) -> Result<Option<TimestampFound>, Unread> {
        let manifest = self.manifest(id, &question.tier)?;
        loop {
            let stored = self.find(id, &manifest, from, timestamp)?;
            let Some(stored) = stored.filter(|stored| stored.base < question.local_start) else {
                return Ok(None);
            };
            let segment = self.segment(id, &manifest, &stored)?;
            let found = self.with_bytes(id, &stored, &Cell::default(), |read| {
                segment.search(timestamp, from, read)
            })?;
            if found.is_some() {
                return Ok(found);
            }
            from = stored.end;
        }
    }

    /// The first segment that ends behind `from` and may have a record that is so late.
    pub(super) fn find(
        self: &Arc<Self>,
        id: PartitionId,
        manifest: &Manifest,
        mut from: Offset,
        timestamp: i64,
    ) -> Result<Option<Stored>, Unread> {
        loop {
            let chunk = match manifest.find_time(timestamp, from) {
                None => return Ok(None),
                Some(Entry::Segment(stored)) => return Ok(Some(*stored)),
                Some(Entry::Chunk(chunk)) => chunk,
            };
            let entries = self.entries(id, chunk)?;
            let is_it = |stored: &&Stored| stored.end > from && stored.newest_ms >= timestamp;
            if let Some(stored) = entries.iter().find(is_it) {
                return Ok(Some(*stored));
            }
            from = chunk.end;
        }
    }

    /// The next segments that end behind `from`: one, or all of a chunk.
    pub(super) fn next_segments(
        self: &Arc<Self>,
        id: PartitionId,
        manifest: &Manifest,
        from: Offset,
    ) -> Result<Vec<Stored>, Unread> {
        match manifest.find_time(i64::MIN, from) {
            None => Ok(Vec::new()),
            Some(Entry::Segment(stored)) => Ok(vec![*stored]),
            Some(Entry::Chunk(chunk)) => Ok(Vec::clone(&*self.entries(id, chunk)?)),
        }
    }

    /// What a pointer names.
    pub(super) fn manifest(
        self: &Arc<Self>,
        partition: PartitionId,
        tier: &Tier,
    ) -> Result<Arc<Manifest>, Unread> {
        let tier = *tier;
        let key = Key { partition, object: tier.name(), part: Part::Meaning };
        self.piece(key, None, move |object| {
            tier.read(&object).map_err(|error| unreadable(&key.object, &error))
        })
    }

    /// The entries of a chunk.
    pub(super) fn entries(
        self: &Arc<Self>,
        partition: PartitionId,
        chunk: &Chunk,
    ) -> Result<Arc<Vec<Stored>>, Unread> {
        let chunk = *chunk;
        let key = Key { partition, object: chunk.name(), part: Part::Meaning };
        self.piece(key, None, move |object| {
            chunk.read(&object).map_err(|error| unreadable(&key.object, &error))
        })
    }

    /// A segment, and what is noted of it.
    pub(super) fn segment(
        self: &Arc<Self>,
        partition: PartitionId,
        manifest: &Manifest,
        stored: &Stored,
    ) -> Result<Arc<BucketSegment>, Unread> {
        let key = Key { partition, object: stored.name(), part: Part::Meaning };
        let notes = stored.log_bytes..stored.log_bytes + u64::from(stored.notes_bytes);
        let (log_dir, stored, epochs) = (self.log_dir.clone(), *stored, manifest.epochs().clone());
        self.piece(key, Some(notes), move |notes| {
            let segment = log_dir.bucket_segment(&stored, &notes, &epochs);
            segment.map_err(|error| BucketError::NotFound(error.to_string()))
        })
    }

    /// Has a segment's bytes asked for, as far as they are here. `last` becomes the last part that was wanted.
    fn with_bytes<T>(
        self: &Arc<Self>,
        id: PartitionId,
        stored: &Stored,
        last: &Cell<Option<u64>>,
        ask: impl FnOnce(&ReadBucket<'_>) -> Result<T, ReadError>,
    ) -> Result<T, Unread> {
        let missing = RefCell::new(None);
        let read = |at: u64, needed: usize| {
            let (number, skipped) = (at / PART_BYTES, at % PART_BYTES);
            last.set(last.get().max(Some(number)));
            let (key, range) = part_of(id, stored, number);
            match self.piece(key, Some(range), Ok) {
                Ok(part) => {
                    let skipped = usize::try_from(skipped).expect("less than a part");
                    Ok(part.slice(skipped.min(part.len())..))
                }
                Err(unread) => {
                    self.cache.make_room(needed);
                    missing.replace(Some(unread));
                    Err(io::ErrorKind::WouldBlock.into())
                }
            }
        };
        let done = ask(&read);
        match (done, missing.into_inner()) {
            (Err(ReadError::WouldBlock), Some(unread)) => Err(unread),
            (Err(error), _) => {
                // If it was damaged on the way, it is whole the next time.
                self.cache.forget(id, &stored.name());
                self.disk_cache.forget(id, &stored.name());
                Err(match error {
                    // Until then it is as good as none. Java's consumers end when they are told of damage.
                    ReadError::Corrupt { .. } => BucketError::NotFound(error.to_string()).into(),
                    error => error.into(),
                })
            }
            (Ok(done), _) => Ok(done),
        }
    }

    /// Loads what follows, for one who reads on: the part before was wanted as well.
    fn read_ahead(self: &Arc<Self>, id: PartitionId, manifest: &Manifest, of: &Stored, at: u64) {
        if at > 0 && !self.cache.has(&part_of(id, of, at - 1).0) {
            return;
        }
        let parts = of.log_bytes.div_ceil(PART_BYTES);
        for number in (at + 1..=at + AHEAD).take_while(|number| *number < parts) {
            self.load_ahead(id, of, number);
        }
        if at + AHEAD >= parts
            && let Ok(Some(next)) = self.find(id, manifest, of.end, i64::MIN)
        {
            // Whether it is here already is no matter.
            let _ = self.segment(id, manifest, &next);
            self.load_ahead(id, &next, 0);
        }
    }

    fn load_ahead(self: &Arc<Self>, id: PartitionId, of: &Stored, number: u64) {
        let (key, range) = part_of(id, of, number);
        let bytes = usize::try_from(PART_BYTES).expect("a part fits into memory");
        if let Some(load) = self.cache.look_ahead(&key, bytes) {
            self.load(key, Some(range), Ok, &load);
        }
    }
}

/// The name of a part of a segment, and where it lies in the object.
fn part_of(partition: PartitionId, stored: &Stored, number: u64) -> (Key, Range<u64>) {
    let from = number * PART_BYTES;
    let key = Key { partition, object: stored.name(), part: Part::Bytes(number) };
    (key, from..(from + PART_BYTES).min(stored.log_bytes))
}
