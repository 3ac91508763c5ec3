//! Reads batches from a remote segment.
//!
//! Nothing in this module blocks. A closure supplies the downloaded bytes of the object. If it
//! lacks the required range, the read fails with [`ReadError::WouldBlock`], and the caller
//! downloads that range and retries.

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

/// Returns the available contiguous bytes of an object from a position on, at least one, or
/// [`io::ErrorKind::WouldBlock`]. The second argument is the number of bytes that must be in memory
/// at the same time, at most one batch.
pub type ReadRemote<'a> = dyn Fn(u64, usize) -> io::Result<Bytes> + 'a;

/// The number of bytes that one step of the search for the largest timestamp reads.
const SCAN_STEP_BYTES: usize = 1 << 20;

/// A remote segment with its decoded indexes.
pub struct RemoteSegmentReader {
    metadata: RemoteSegment,
    indexes: RemoteSegmentIndexes,
    epochs: Epochs,
    /// The object's name, for error messages.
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
        // Keep only this segment's epochs. A log can have thousands of epochs, and as many segments
        // in memory.
        let epochs = epochs.within(metadata.base..metadata.end);
        let path = PathBuf::from(metadata.name().to_string());
        match RemoteSegmentIndexes::decode(indexes) {
            Ok(indexes) => Ok(Self { metadata, indexes, epochs, path, buffers }),
            Err(problem) => Err(ReadError::Corrupt { path, position: metadata.log_bytes, problem }),
        }
    }

    /// Returns the segment's manifest entry.
    pub fn metadata(&self) -> &RemoteSegment {
        &self.metadata
    }

    /// Returns the approximate memory use of the indexes, in bytes.
    pub fn indexes_bytes(&self) -> usize {
        let indexes = &self.indexes;
        size_of_val(&*indexes.offset_index)
            + size_of_val(&*indexes.time_index)
            + size_of_val(&*indexes.txn_index)
            + indexes.producers.len()
    }

    /// Returns complete, verified batches, like [`crate::FileRead`]. Returns `None` if the segment
    /// has no batch at or after the requested offset, in which case the next segment may.
    ///
    /// # Errors
    /// See [`ReadError`].
    pub fn fetch(
        &self,
        request: &ReadRequest,
        read: &ReadRemote<'_>,
    ) -> Result<Option<Vec<Bytes>>, ReadError> {
        self.reader(read).fetch(self.locate(request.from), request)
    }

    /// Returns the first record at or after `from` whose timestamp is at least `timestamp`.
    ///
    /// # Errors
    /// See [`ReadError`].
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

    /// Runs one step of the search for the record with the largest timestamp at or after `from`.
    /// Returns the best record of this step and the offset at which to resume, which is `None` once
    /// the search is complete.
    ///
    /// The first step has no `resume_at`, and reads where the time index places the segment's
    /// largest timestamp. That record may lie before `from`, in which case later steps scan from
    /// `from` on.
    ///
    /// # Errors
    /// See [`ReadError`].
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
            let batch = batch.expect("a fetch returns complete batches");
            latest = TimestampAndOffset::latest_of(latest, max_timestamp_record(&batch, from));
            end = batch.header().next_offset();
        }
        let is_max = latest.is_some_and(|it| it.timestamp >= self.metadata.newest_ms);
        let next = if resume_at.is_some() { end } else { from };
        Ok((latest, (!is_max && next < self.metadata.end).then_some(next)))
    }

    /// Returns this segment's aborted transactions that overlap `from..to`.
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

    /// Returns all aborted transactions that have records in this segment.
    pub(crate) fn all_aborted(&self) -> impl Iterator<Item = AbortedRange> {
        self.aborted_entries().iter().map(|entry| AbortedRange {
            producer_id: entry.producer_id,
            first_offset: entry.first_offset,
            last_offset: entry.last_offset,
        })
    }

    /// Returns [`Self::all_aborted`] as index entries.
    pub(crate) fn aborted_entries(&self) -> &[AbortedEntry] {
        &self.indexes.txn_index
    }

    /// Returns [`Self::producers`] as an encoded snapshot.
    pub(crate) fn producer_snapshot(&self) -> &[u8] {
        &self.indexes.producers
    }

    /// Returns the producer state at the end of the segment, if known.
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
