//! Reads batches of a segment that is in the bucket.
//!
//! Nothing here waits: what was fetched of the object is given by a closure, and where that has nothing the answer is
//! [`ReadError::WouldBlock`]. Whoever asks gets that part of the object, and asks again.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use bytes::Bytes;
use engine::Offset;
use engine::log::compact::Aborted;
use engine::log::{Epochs, Producers};
use engine::tier::Stored;
use wire::record::Batches;
use world::buffers::Buffers;

use super::notes::Notes;
use crate::error::ReadError;
use crate::job::{AbortedTransaction, TimestampFound};
use crate::partition_log::ReadRequest;
use crate::segment::fetch::{Origin, Place, Source};
use crate::segment::index::{AbortedEntry, OffsetEntry, TimeEntry, floor};
use crate::segment::search::{Wanted, newest};

/// Gives bytes of an object from a position on: as many as are there at once, at least one; else
/// [`io::ErrorKind::WouldBlock`]. So many bytes are needed: they have to be there at the same time, a batch at most.
pub type ReadBucket<'a> = dyn Fn(u64, usize) -> io::Result<Bytes> + 'a;

/// How far one look for the newest record goes.
const LOOK_BYTES: usize = 1 << 20;

/// A segment in the bucket, and what is noted of it.
pub struct BucketSegment {
    stored: Stored,
    notes: Notes,
    epochs: Epochs,
    /// What it is called, for people.
    path: PathBuf,
    buffers: Arc<Buffers>,
}

impl BucketSegment {
    pub(crate) fn new(
        stored: Stored,
        notes: &[u8],
        epochs: &Epochs,
        buffers: Arc<Buffers>,
    ) -> Result<Self, ReadError> {
        // A log may have had thousands of leaders, and as many of its segments may be in memory.
        let epochs = epochs.within(stored.base..stored.end);
        let path = PathBuf::from(stored.name().to_string());
        match Notes::decode(notes) {
            Ok(notes) => Ok(Self { stored, notes, epochs, path, buffers }),
            Err(problem) => Err(ReadError::Corrupt { path, position: stored.log_bytes, problem }),
        }
    }

    /// What the manifest says of it.
    pub fn stored(&self) -> &Stored {
        &self.stored
    }

    /// Bytes of memory that the notes take, about.
    pub fn notes_bytes(&self) -> usize {
        let notes = &self.notes;
        size_of_val(&*notes.offsets)
            + size_of_val(&*notes.times)
            + size_of_val(&*notes.aborted)
            + notes.producers.len()
    }

    /// Whole batches, each verified, as [`crate::FileRead`] gives them; `None` if the segment has nothing at the wanted offset or
    /// behind it, and the next one may.
    ///
    /// # Errors
    /// As [`ReadError`] says.
    pub fn fetch(
        &self,
        request: &ReadRequest,
        read: &ReadBucket<'_>,
    ) -> Result<Option<Vec<Bytes>>, ReadError> {
        self.source(read).fetch(self.place(request.from), request)
    }

    /// The first record with this timestamp or a later one, at `from` or behind it.
    ///
    /// # Errors
    /// As [`ReadError`] says.
    pub fn search(
        &self,
        timestamp: i64,
        from: Offset,
        read: &ReadBucket<'_>,
    ) -> Result<Option<TimestampFound>, ReadError> {
        let before: Option<TimeEntry> = floor(&self.notes.times, timestamp.saturating_sub(1));
        let early = before.map_or(0, |entry| i64::from(entry.offset));
        let begin = from.max(self.stored.base + early);
        let place = |offset| Ok(self.place(offset));
        self.source(read).walk(begin, place, |batch| Wanted { timestamp, from }.find(batch))
    }

    /// The newest record at `from` or behind it, as far as one look goes, and where to look on; `None` once it is
    /// known. The first look, without `at`, goes to where the newest of all is noted to be, which may lie before
    /// `from`.
    ///
    /// # Errors
    /// As [`ReadError`] says.
    pub fn newest(
        &self,
        at: Option<Offset>,
        from: Offset,
        read: &ReadBucket<'_>,
    ) -> Result<(Option<TimestampFound>, Option<Offset>), ReadError> {
        let noted = self.notes.times.last().map(|it| self.stored.base + Offset::from(it.offset));
        if noted.is_none() && !self.notes.offsets.is_empty() {
            // No record has a timestamp.
            return Ok((None, None));
        }
        let begin = at.or(noted).unwrap_or(from).max(from);
        let (limit, max_bytes) = (Offset::MAX, LOOK_BYTES);
        let request = ReadRequest { from: begin, limit, max_bytes, at_least_one: true };
        let pieces = self.fetch(&request, read)?.unwrap_or_default();
        let (mut found, mut end) = (None, self.stored.end);
        for batch in pieces.iter().flat_map(|piece| Batches::new(piece)) {
            let batch = batch.expect("a fetch gives whole batches");
            found = TimestampFound::newer(found, newest(&batch, from));
            end = batch.header().next_offset();
        }
        let is_it = found.is_some_and(|it| it.timestamp >= self.stored.newest_ms);
        let next = if at.is_some() { end } else { from };
        Ok((found, (!is_it && next < self.stored.end).then_some(next)))
    }

    /// Aborted transactions that a read of `from..to` must name, as far as it is within this segment.
    pub fn aborted(&self, from: Offset, to: Offset) -> Vec<AbortedTransaction> {
        let overlaps = |entry: &&AbortedEntry| entry.last_offset >= from && entry.first_offset < to;
        let found = self.notes.aborted.iter().filter(overlaps);
        let told = |entry: &AbortedEntry| AbortedTransaction {
            producer_id: entry.producer_id,
            first_offset: entry.first_offset,
            last_offset: entry.last_offset,
        };
        found.map(told).collect()
    }

    /// All transactions with records in here that were aborted.
    pub(crate) fn all_aborted(&self) -> impl Iterator<Item = Aborted> {
        self.aborted_entries().iter().map(|entry| Aborted {
            producer_id: entry.producer_id,
            first: entry.first_offset,
            last: entry.last_offset,
        })
    }

    /// [`Self::all_aborted`], as on disk.
    pub(crate) fn aborted_entries(&self) -> &[AbortedEntry] {
        &self.notes.aborted
    }

    /// [`Self::producers`], as on disk.
    pub(crate) fn producers_bytes(&self) -> &[u8] {
        &self.notes.producers
    }

    /// Who had written when the segment ended, as far as that is known.
    pub fn producers(&self, now_ms: i64) -> Producers {
        self.notes.producers(now_ms)
    }

    fn place(&self, offset: Offset) -> Place {
        let entry: Option<OffsetEntry> = floor(&self.notes.offsets, offset - self.stored.base);
        Place::of(entry, self.stored.base)
    }

    fn source<'a>(&'a self, read: &'a ReadBucket<'a>) -> Source<'a> {
        Source {
            origin: Origin::Bucket(read, &self.notes.offsets),
            path: &self.path,
            end: self.stored.log_bytes,
            base: self.stored.base,
            end_offset: self.stored.end,
            is_dense: self.notes.is_dense,
            epochs: &self.epochs,
            buffers: &self.buffers,
            cache: None,
        }
    }
}
