//! Reads batches of a segment that is in the bucket.
//!
//! Nothing here waits: what was fetched of the object is given by a closure, and where that has nothing the answer is
//! [`ReadError::WouldBlock`]. Whoever asks gets that part of the object, and asks again.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use bytes::Bytes;
use engine::Offset;
use engine::log::compact::AbortedRange;
use engine::log::{Epochs, Producers};
use engine::tier::RemoteSegment;
use wire::record::Batches;
use world::buffers::BufferPool;

use super::indexes::RemoteSegmentIndexes;
use crate::error::ReadError;
use crate::job::{AbortedTransaction, TimestampAndOffset};
use crate::partition_log::ReadRequest;
use crate::segment::fetch::{Backend, BatchPosition, SegmentReader};
use crate::segment::index::{AbortedEntry, OffsetEntry, TimeEntry, floor};
use crate::segment::search::{TimestampTarget, max_timestamp_record};

/// Gives bytes of an object from a position on: as many as are there at once, at least one; else
/// [`io::ErrorKind::WouldBlock`]. So many bytes are needed: they have to be there at the same time, a batch at most.
pub type ReadRemote<'a> = dyn Fn(u64, usize) -> io::Result<Bytes> + 'a;

/// How far one look for the newest record goes.
const SCAN_STEP_BYTES: usize = 1 << 20;

/// A segment in the bucket, and what is noted of it.
pub struct RemoteSegmentReader {
    metadata: RemoteSegment,
    indexes: RemoteSegmentIndexes,
    epochs: Epochs,
    /// What it is called, for people.
    path: PathBuf,
    buffers: Arc<BufferPool>,
}

impl RemoteSegmentReader {
    pub(crate) fn new(
        metadata: RemoteSegment,
        indexes: &[u8],
        epochs: &Epochs,
        buffers: Arc<BufferPool>,
    ) -> Result<Self, ReadError> {
        // A log may have had thousands of leaders, and as many of its segments may be in memory.
        let epochs = epochs.within(metadata.base..metadata.end);
        let path = PathBuf::from(metadata.name().to_string());
        match RemoteSegmentIndexes::decode(indexes) {
            Ok(indexes) => Ok(Self { metadata, indexes, epochs, path, buffers }),
            Err(problem) => Err(ReadError::Corrupt { path, position: metadata.log_bytes, problem }),
        }
    }

    /// What the manifest says of it.
    pub fn metadata(&self) -> &RemoteSegment {
        &self.metadata
    }

    /// Bytes of memory that the notes take, about.
    pub fn indexes_bytes(&self) -> usize {
        let indexes = &self.indexes;
        size_of_val(&*indexes.offset_index)
            + size_of_val(&*indexes.time_index)
            + size_of_val(&*indexes.txn_index)
            + indexes.producers.len()
    }

    /// Whole batches, each verified, as [`crate::FileRead`] gives them; `None` if the segment has nothing at the wanted offset or
    /// behind it, and the next one may.
    ///
    /// # Errors
    /// As [`ReadError`] says.
    pub fn fetch(
        &self,
        request: &ReadRequest,
        read: &ReadRemote<'_>,
    ) -> Result<Option<Vec<Bytes>>, ReadError> {
        self.reader(read).fetch(self.locate(request.from), request)
    }

    /// The first record with this timestamp or a later one, at `from` or behind it.
    ///
    /// # Errors
    /// As [`ReadError`] says.
    pub fn search(
        &self,
        timestamp: i64,
        from: Offset,
        read: &ReadRemote<'_>,
    ) -> Result<Option<TimestampAndOffset>, ReadError> {
        let floor_entry: Option<TimeEntry> =
            floor(&self.indexes.time_index, timestamp.saturating_sub(1));
        let relative_start = floor_entry.map_or(0, |entry| i64::from(entry.offset));
        let start = from.max(self.metadata.base + relative_start);
        let locate = |offset| Ok(self.locate(offset));
        self.reader(read)
            .find_batch(start, locate, |batch| TimestampTarget { timestamp, from }.find(batch))
    }

    /// The newest record at `from` or behind it, as far as one look goes, and where to look on; `None` once it is
    /// known. The first look, without `at`, goes to where the newest of all is noted to be, which may lie before
    /// `from`.
    ///
    /// # Errors
    /// As [`ReadError`] says.
    pub fn scan_max_timestamp(
        &self,
        resume_at: Option<Offset>,
        from: Offset,
        read: &ReadRemote<'_>,
    ) -> Result<(Option<TimestampAndOffset>, Option<Offset>), ReadError> {
        let indexed_offset =
            self.indexes.time_index.last().map(|it| self.metadata.base + Offset::from(it.offset));
        if indexed_offset.is_none() && !self.indexes.offset_index.is_empty() {
            // No record has a timestamp.
            return Ok((None, None));
        }
        let start = resume_at.or(indexed_offset).unwrap_or(from).max(from);
        let (limit, max_bytes) = (Offset::MAX, SCAN_STEP_BYTES);
        let request = ReadRequest { from: start, limit, max_bytes, at_least_one: true };
        let chunks = self.fetch(&request, read)?.unwrap_or_default();
        let (mut latest, mut end) = (None, self.metadata.end);
        for batch in chunks.iter().flat_map(|chunk| Batches::new(chunk)) {
            let batch = batch.expect("a fetch gives whole batches");
            latest = TimestampAndOffset::latest_of(latest, max_timestamp_record(&batch, from));
            end = batch.header().next_offset();
        }
        let is_max = latest.is_some_and(|it| it.timestamp >= self.metadata.newest_ms);
        let next = if resume_at.is_some() { end } else { from };
        Ok((latest, (!is_max && next < self.metadata.end).then_some(next)))
    }

    /// Aborted transactions that a read of `from..to` must name, as far as it is within this segment.
    pub fn aborted(&self, from: Offset, to: Offset) -> Vec<AbortedTransaction> {
        let overlaps = |entry: &&AbortedEntry| entry.last_offset >= from && entry.first_offset < to;
        let entries = self.indexes.txn_index.iter().filter(overlaps);
        let to_transaction = |entry: &AbortedEntry| AbortedTransaction {
            producer_id: entry.producer_id,
            first_offset: entry.first_offset,
            last_offset: entry.last_offset,
        };
        entries.map(to_transaction).collect()
    }

    /// All transactions with records in here that were aborted.
    pub(crate) fn all_aborted(&self) -> impl Iterator<Item = AbortedRange> {
        self.aborted_entries().iter().map(|entry| AbortedRange {
            producer_id: entry.producer_id,
            first_offset: entry.first_offset,
            last_offset: entry.last_offset,
        })
    }

    /// [`Self::all_aborted`], as on disk.
    pub(crate) fn aborted_entries(&self) -> &[AbortedEntry] {
        &self.indexes.txn_index
    }

    /// [`Self::producers`], as on disk.
    pub(crate) fn producer_snapshot(&self) -> &[u8] {
        &self.indexes.producers
    }

    /// Who had written when the segment ended, as far as that is known.
    pub fn producers(&self, now_ms: i64) -> Producers {
        self.indexes.producers(now_ms)
    }

    fn locate(&self, offset: Offset) -> BatchPosition {
        let entry: Option<OffsetEntry> =
            floor(&self.indexes.offset_index, offset - self.metadata.base);
        BatchPosition::from_index_entry(entry, self.metadata.base)
    }

    fn reader<'a>(&'a self, read: &'a ReadRemote<'a>) -> SegmentReader<'a> {
        SegmentReader {
            backend: Backend::Remote(read, &self.indexes.offset_index),
            path: &self.path,
            size: self.metadata.log_bytes,
            base: self.metadata.base,
            end_offset: self.metadata.end,
            is_dense: self.indexes.is_dense,
            epochs: &self.epochs,
            buffers: &self.buffers,
            cache: None,
        }
    }
}
