//! Read jobs: fetching batches, looking up offsets by timestamp and listing aborted transactions.

use std::cmp::Reverse;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use engine::Offset;
use engine::log::Epochs;
use wire::record::Batch;
use world::buffers::BufferPool;
use world::{Disk, File, OpenMode};

use crate::error::ReadError;
use crate::partition_log::{ReadRequest, TimestampQuery};
use crate::segment::cache::{FileBudget, ReadCache};
use crate::segment::fetch::{Backend, BatchPosition, ReadAt, SegmentReader};
use crate::segment::index::{AbortedEntry, IndexView, OffsetEntry, TimeEntry};
use crate::segment::lookup::IndexLookup;
use crate::segment::search::{TimestampTarget, max_timestamp_record};
use crate::segment::searchable_max_timestamp;
use crate::swaps::SwapSnapshot;

/// A read from segment files. It holds no lock, and fails with [`ReadError::SegmentChanged`] if a
/// segment is removed concurrently.
#[derive(Clone)]
pub struct FileRead {
    pub(crate) disk: Arc<dyn Disk>,
    pub(crate) buffers: Arc<BufferPool>,
    pub(crate) file_budget: Arc<FileBudget>,
    /// The segment expected to hold the first batch, followed by later segments in case it does
    /// not.
    pub(crate) parts: Vec<SegmentPart>,
    pub(crate) request: ReadRequest,
    pub(crate) epochs: Epochs,
    /// Whether compaction may have left offset gaps between batches.
    pub(crate) has_gaps: bool,
    pub(crate) swap_snapshot: SwapSnapshot,
}

/// One segment of a [`FileRead`].
#[derive(Clone)]
pub(crate) struct SegmentPart {
    pub path: PathBuf,
    /// The segment's file, if it is already open.
    pub file: Option<Arc<dyn File>>,
    pub base: Offset,
    pub end: Offset,
    pub size: u64,
    pub read_from: ReadFrom,
    pub cache: Arc<ReadCache>,
}

/// The starting point of a read within a segment.
#[derive(Clone)]
pub(crate) enum ReadFrom {
    /// A known position at or before the requested batch.
    Position(BatchPosition),
    /// A position to look up in the index file, for the given relative offset.
    Index(PathBuf, IndexView<OffsetEntry>, i64),
}

impl FileRead {
    fn source<'a>(&'a self, part: &'a SegmentPart, read_at: &'a ReadAt<'a>) -> SegmentReader<'a> {
        SegmentReader {
            backend: Backend::File(read_at),
            path: &part.path,
            size: part.size,
            base: part.base,
            end_offset: part.end,
            is_dense: !self.has_gaps,
            epochs: &self.epochs,
            buffers: &self.buffers,
            cache: Some(&part.cache),
        }
    }

    /// Returns an upper bound of the result's size, whatever the request's byte limit is.
    pub fn available_bytes(&self) -> usize {
        let after_start = |part: &SegmentPart| match &part.read_from {
            ReadFrom::Position(start) => part.size.saturating_sub(start.position),
            ReadFrom::Index(..) => part.size,
        };
        // A result comes from a single segment.
        let largest = self.parts.iter().map(after_start).max().unwrap_or(0);
        usize::try_from(largest).unwrap_or(usize::MAX)
    }

    /// Returns the likely size of the result.
    pub fn expected_bytes(&self) -> usize {
        self.available_bytes().min(self.request.max_bytes)
    }

    /// Whether the read is likely to use the disk, at least for readahead.
    pub fn is_cold(&self) -> bool {
        self.parts.first().is_some_and(|part| part.cache.is_cold())
    }

    /// Like [`Self::run`], but also returns how many bytes the kernel has read from the disk.
    pub fn run_measured(self) -> (Result<Vec<Bytes>, ReadError>, u64) {
        let disk = Arc::clone(&self.disk);
        let cache = self.parts.first().map(|part| Arc::clone(&part.cache));
        let expected_bytes = self.expected_bytes() as u64;
        let before = disk.device_bytes_read();
        let result = self.run();
        let device_bytes = disk.device_bytes_read().saturating_sub(before);
        if let Some(cache) = cache {
            cache.after_read(expected_bytes, device_bytes > 0);
        }
        (result, device_bytes)
    }

    /// Reads without blocking, if the index entry and the data are in memory. Call it on the shard.
    ///
    /// # Errors
    /// Returns [`ReadError::WouldBlock`] if the read needs the disk. Call [`FileRead::run`] on
    /// `Pool::Read` in that case.
    pub fn try_read(&self) -> Result<Vec<Bytes>, ReadError> {
        if self.parts.first().is_some_and(|part| part.cache.first_batch_exceeds(&self.request)) {
            return Ok(Vec::new());
        }
        for part in &self.parts {
            let (Some(file), ReadFrom::Position(start)) = (&part.file, &part.read_from) else {
                return Err(ReadError::WouldBlock);
            };
            let read_at = |buffer: &mut [u8], offset| {
                part.cache.before_read(&**file, &(offset..offset + buffer.len() as u64));
                file.read_at_nowait(buffer, offset)
            };
            match self.source(part, &read_at).fetch(*start, &self.request) {
                Ok(Some(chunks)) => return Ok(chunks),
                Ok(None) => {}
                // On Linux 5.9 and 5.10, a read that must not wait can return 0 before the end of the file.
                Err(ReadError::SegmentChanged(_)) => return Err(ReadError::WouldBlock),
                Err(error) => return Err(error),
            }
        }
        Ok(Vec::new())
    }

    /// Reads complete batches and verifies each. Performs blocking I/O.
    ///
    /// # Errors
    /// See [`ReadError`].
    pub fn run(self) -> Result<Vec<Bytes>, ReadError> {
        let result = self.read();
        if let Some(part) = self.parts.iter().find(|part| part.file.is_none()) {
            self.swap_snapshot.check(&part.path)?;
        }
        result.map_err(|error| self.swap_snapshot.classify(error))
    }

    fn read(&self) -> Result<Vec<Bytes>, ReadError> {
        for part in &self.parts {
            let file = match &part.file {
                Some(file) => Arc::clone(file),
                None => {
                    let file = open(&*self.disk, &part.path)?;
                    self.swap_snapshot.check(&part.path)?;
                    part.cache.cache_file(&file, &self.file_budget);
                    file
                }
            };
            let start = match &part.read_from {
                ReadFrom::Position(start) => *start,
                ReadFrom::Index(path, offset_index, relative) => {
                    part.cache.before_lookup(&*file, self.request.from);
                    let (disk, base, size) = (&*self.disk, part.base, part.size);
                    let lookup = IndexLookup {
                        disk,
                        index_path: path,
                        entries: offset_index,
                        log: &*file,
                        base,
                        size,
                    };
                    let entry = lookup.floor(*relative);
                    BatchPosition::from_index_entry(
                        entry.map_err(|error| ReadError::io(&part.path, error))?,
                        base,
                    )
                }
            };

            let read_at = |buffer: &mut [u8], offset| {
                part.cache.before_read(&*file, &(offset..offset + buffer.len() as u64));
                file.read_at(buffer, offset)
            };
            if let Some(chunks) = self.source(part, &read_at).fetch(start, &self.request)? {
                return Ok(chunks);
            }
        }
        Ok(Vec::new())
    }
}

/// The result of a lookup by timestamp.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TimestampAndOffset {
    /// The record's offset.
    pub offset: Offset,
    /// The record's timestamp.
    pub timestamp: i64,
    /// The leader epoch of the record's batch; -1 if unknown.
    pub leader_epoch: i32,
}

impl TimestampAndOffset {
    /// Returns the result with the larger timestamp. On a tie, the lower offset wins.
    pub fn latest_of(a: Option<Self>, b: Option<Self>) -> Option<Self> {
        a.into_iter().chain(b).max_by_key(|it| (it.timestamp, Reverse(it.offset)))
    }
}

/// A job that finds the record matching a [`crate::TimestampQuery`].
pub struct TimestampSearch {
    pub(crate) disk: Arc<dyn Disk>,
    pub(crate) buffers: Arc<BufferPool>,
    /// The segments that end after `from`.
    pub(crate) segments: Vec<SearchSegment>,
    pub(crate) query: TimestampQuery,
    /// The lowest offset to consider.
    pub(crate) from: Offset,
    pub(crate) epochs: Epochs,
    pub(crate) has_gaps: bool,
    pub(crate) swap_snapshot: SwapSnapshot,
}

/// A segment to search by timestamp.
pub(crate) struct SearchSegment {
    pub log_path: PathBuf,
    pub offset_index_path: PathBuf,
    pub time_index_path: PathBuf,
    pub base: Offset,
    pub end: Offset,
    pub size: u64,
    pub max_timestamp: i64,
    pub offset_index: IndexView<OffsetEntry>,
    pub time_index: IndexView<TimeEntry>,
}

impl TimestampSearch {
    /// Returns the matching record, if any. Performs blocking I/O. The caller must check that the client may see
    /// the offset, against the high watermark or the last stable offset.
    ///
    /// # Errors
    /// See [`ReadError`].
    pub fn run(mut self) -> Result<Option<TimestampAndOffset>, ReadError> {
        let result = self.find();
        if let Some(segment) = self.segments.first() {
            self.swap_snapshot.check(&segment.log_path)?;
        }
        result.map_err(|error| self.swap_snapshot.classify(error))
    }

    fn find(&mut self) -> Result<Option<TimestampAndOffset>, ReadError> {
        match self.query {
            TimestampQuery::AtOrAfter(timestamp) => self.find_at_or_after(timestamp),
            TimestampQuery::From(_) => self.find_at_or_after(i64::MIN),
            TimestampQuery::Max => self.find_max_timestamp(),
        }
    }

    fn find_max_timestamp(&mut self) -> Result<Option<TimestampAndOffset>, ReadError> {
        loop {
            let indices = 0..self.segments.len();
            let candidate = indices.max_by_key(|index| self.segments[*index].max_timestamp);
            let Some(index) = candidate else { return Ok(None) };
            let max_timestamp = self.segments[index].max_timestamp;
            if max_timestamp < 0 {
                return Ok(None);
            }
            let result = self.find_at_or_after(max_timestamp)?;
            if result.is_some() {
                return Ok(result);
            }
            // No visible record has this timestamp. It came from a record below the log start
            // offset, from a transaction marker (which Kafka's indexes include), or from the header
            // that a producer wrote for a compressed batch.
            let actual_max = self.scan_max_timestamp(&self.segments[index])?;
            self.segments[index].max_timestamp = actual_max.min(max_timestamp - 1);
        }
    }

    /// Finds the first record whose timestamp is at least `timestamp`.
    fn find_at_or_after(&self, timestamp: i64) -> Result<Option<TimestampAndOffset>, ReadError> {
        let target = TimestampTarget { timestamp, from: self.from };
        for segment in self.segments.iter().filter(|segment| segment.max_timestamp >= timestamp) {
            // Skip the batches up to the last time index entry with a smaller timestamp, which are
            // all too early.
            let floor_entry = segment
                .time_index
                .floor(&*self.disk, &segment.time_index_path, timestamp.saturating_sub(1))
                .map_err(|error| ReadError::io(&segment.time_index_path, error))?;

            let result = self.find_in_segment(segment, floor_entry, |batch| target.find(batch))?;
            if result.is_some() {
                return Ok(result);
            }
        }
        Ok(None)
    }

    /// Returns the largest record timestamp in a segment, ignoring offsets below `self.from`. Each
    /// timestamp is capped at its batch header's maximum, because [`Self::find_at_or_after`] skips
    /// batches by their headers.
    fn scan_max_timestamp(&self, segment: &SearchSegment) -> Result<i64, ReadError> {
        let mut max_timestamp = -1;
        self.find_in_segment(segment, None, |batch| {
            let header_max = searchable_max_timestamp(batch.header());
            if header_max > max_timestamp
                && let Some(result) = max_timestamp_record(batch, self.from)
            {
                max_timestamp = max_timestamp.max(result.timestamp.min(header_max));
            }
            None::<()>
        })?;
        Ok(max_timestamp)
    }

    /// Visits a segment's batches until `visit` returns a value. Starts at the batch that contains
    /// the offset of `after`, but not before `self.from`.
    fn find_in_segment<T>(
        &self,
        segment: &SearchSegment,
        after: Option<TimeEntry>,
        visit: impl FnMut(&Batch<'_>) -> Option<T>,
    ) -> Result<Option<T>, ReadError> {
        let file = open(&*self.disk, &segment.log_path)?;
        let read_at = |buffer: &mut [u8], offset| file.read_at(buffer, offset);
        let source = SegmentReader {
            backend: Backend::File(&read_at),
            path: &segment.log_path,
            size: segment.size,
            base: segment.base,
            end_offset: segment.end,
            is_dense: !self.has_gaps,
            epochs: &self.epochs,
            buffers: &self.buffers,
            cache: None,
        };
        let SearchSegment { offset_index_path, offset_index, base, size, .. } = segment;
        let lookup = IndexLookup {
            disk: &*self.disk,
            index_path: offset_index_path,
            entries: offset_index,
            log: &*file,
            base: *base,
            size: *size,
        };
        let read_error = |error| ReadError::io(&segment.log_path, error);
        let locate = |offset| {
            Ok(BatchPosition::from_index_entry(
                lookup.floor(offset - base).map_err(read_error)?,
                *base,
            ))
        };
        let relative = match after {
            Some(entry) if lookup.matches_log(entry).map_err(read_error)? => entry.offset.into(),
            Some(_) | None => 0,
        };
        source.find_batch(self.from.max(segment.base.saturating_add(relative)), locate, visit)
    }
}

/// An aborted transaction that overlaps a read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AbortedTransaction {
    pub producer_id: i64,
    pub first_offset: Offset,
    /// The offset of the abort marker.
    pub last_offset: Offset,
}

/// A job that lists the aborted transactions in an offset range.
pub struct AbortedSearch {
    pub(crate) disk: Arc<dyn Disk>,
    pub(crate) indexes: Vec<(PathBuf, IndexView<AbortedEntry>)>,
    pub(crate) from: Offset,
    pub(crate) to: Offset,
    pub(crate) swap_snapshot: SwapSnapshot,
}

impl AbortedSearch {
    /// Narrows the search to the records below `end`.
    #[must_use]
    pub fn up_to(self, end: Offset) -> Self {
        Self { to: self.to.min(end), ..self }
    }

    /// Whether [`Self::run`] reads no file.
    pub fn is_in_memory(&self) -> bool {
        self.indexes.iter().all(|(_, view)| view.is_in_memory())
    }

    /// Returns the transactions in the order of their abort markers. Performs blocking I/O.
    ///
    /// # Errors
    /// See [`ReadError`].
    pub fn run(self) -> Result<Vec<AbortedTransaction>, ReadError> {
        let mut transactions = Vec::new();
        for (path, view) in &self.indexes {
            let is_done = view.scan_from(&*self.disk, path, self.from, |entry| {
                let AbortedEntry { producer_id, first_offset, last_offset, .. } = entry;
                if first_offset < self.to {
                    transactions.push(AbortedTransaction {
                        producer_id,
                        first_offset,
                        last_offset,
                    });
                }
                // Once the last stable offset has reached `to`, later markers belong to
                // transactions that start after the range.
                entry.last_stable_offset >= self.to
            });
            let read_error = |error: std::io::Error| match error.kind() {
                std::io::ErrorKind::InvalidData => ReadError::Corrupt {
                    path: path.clone(),
                    position: 0,
                    problem: error.to_string(),
                },
                _ => self.swap_snapshot.classify(ReadError::io(path, error)),
            };
            if is_done.map_err(read_error)? {
                break;
            }
        }
        Ok(transactions)
    }
}

fn open(disk: &dyn Disk, path: &Path) -> Result<Arc<dyn File>, ReadError> {
    disk.open(path, OpenMode::Read).map_err(|error| ReadError::io(path, error))
}
