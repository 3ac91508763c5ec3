//! Reads: batches for a fetch, a record by its time, aborted transactions.

use std::cmp::Reverse;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use engine::Offset;
use engine::log::Epochs;
use wire::record::Batch;
use world::buffers::Buffers;
use world::{Disk, File, OpenMode};

use crate::error::ReadError;
use crate::partition_log::{ReadRequest, TimestampQuery};
use crate::segment::cache::{FileBudget, ReadCache};
use crate::segment::fetch::{Origin, Place, ReadAt, Source};
use crate::segment::index::{AbortedEntry, EntriesView, OffsetEntry, TimeEntry};
use crate::segment::largest_timestamp;
use crate::segment::lookup::Lookup;
use crate::segment::search::{Wanted, newest};
use crate::swaps::Look;

/// A read from a segment. Holds no lock; a segment that goes away meanwhile gives [`ReadError::Gone`].
#[derive(Clone)]
pub struct FileRead {
    pub(crate) disk: Arc<dyn Disk>,
    pub(crate) buffers: Arc<Buffers>,
    pub(crate) files: Arc<FileBudget>,
    /// The segment that should hold the first batch; more if it may not.
    pub(crate) parts: Vec<SegmentPart>,
    pub(crate) request: ReadRequest,
    pub(crate) epochs: Epochs,
    /// Whether batches may have been removed from between others.
    pub(crate) has_gaps: bool,
    pub(crate) look: Look,
}

/// A segment to read from.
#[derive(Clone)]
pub(crate) struct SegmentPart {
    pub path: PathBuf,
    /// If it is open already.
    pub file: Option<Arc<dyn File>>,
    pub base: Offset,
    pub end: Offset,
    pub size: u64,
    pub read_from: ReadFrom,
    pub cache: Arc<ReadCache>,
}

/// Where in a segment to begin.
#[derive(Clone)]
pub(crate) enum ReadFrom {
    /// At or before the wanted batch.
    Place(Place),
    /// As the index file says for this relative offset.
    Index(PathBuf, EntriesView<OffsetEntry>, i64),
}

impl FileRead {
    fn source<'a>(&'a self, part: &'a SegmentPart, read_at: &'a ReadAt<'a>) -> Source<'a> {
        Source {
            origin: Origin::File(read_at),
            path: &part.path,
            end: part.size,
            base: part.base,
            end_offset: part.end,
            is_dense: !self.has_gaps,
            epochs: &self.epochs,
            buffers: &self.buffers,
            cache: Some(&part.cache),
        }
    }

    /// Reads if neither index nor data need the disk. Call it on the shard.
    ///
    /// # Errors
    /// [`ReadError::WouldBlock`] when they do: then [`FileRead::run`] it on `Pool::Read`.
    pub fn try_now(&self) -> Result<Vec<Bytes>, ReadError> {
        if self.parts.first().is_some_and(|part| part.cache.nothing_fits(&self.request)) {
            return Ok(Vec::new());
        }
        for part in &self.parts {
            let (Some(file), ReadFrom::Place(place)) = (&part.file, &part.read_from) else {
                return Err(ReadError::WouldBlock);
            };
            let read_at = |buffer: &mut [u8], offset| {
                part.cache.before_read(&**file, &(offset..offset + buffer.len() as u64));
                file.read_at_nowait(buffer, offset)
            };
            if let Some(pieces) = self.source(part, &read_at).fetch(*place, &self.request)? {
                return Ok(pieces);
            }
        }
        Ok(Vec::new())
    }

    /// Reads whole batches, verifying each. Blocks.
    ///
    /// # Errors
    /// As [`ReadError`] says.
    pub fn run(self) -> Result<Vec<Bytes>, ReadError> {
        let read = self.read();
        if let Some(part) = self.parts.iter().find(|part| part.file.is_none()) {
            self.look.check(&part.path)?;
        }
        read
    }

    fn read(&self) -> Result<Vec<Bytes>, ReadError> {
        for part in &self.parts {
            let file = match &part.file {
                Some(file) => Arc::clone(file),
                None => {
                    let file = open(&*self.disk, &part.path)?;
                    self.look.check(&part.path)?;
                    part.cache.keep(&file, &self.files);
                    file
                }
            };
            let place = match &part.read_from {
                ReadFrom::Place(place) => *place,
                ReadFrom::Index(path, offsets, relative) => {
                    part.cache.before_lookup(&*file, self.request.from);
                    let (disk, base, size) = (&*self.disk, part.base, part.size);
                    let lookup =
                        Lookup { disk, index: path, entries: offsets, log: &*file, base, size };
                    let entry = lookup.floor(*relative);
                    Place::of(entry.map_err(|error| ReadError::io(&part.path, error))?, base)
                }
            };

            let read_at = |buffer: &mut [u8], offset| {
                part.cache.before_read(&*file, &(offset..offset + buffer.len() as u64));
                file.read_at(buffer, offset)
            };
            if let Some(pieces) = self.source(part, &read_at).fetch(place, &self.request)? {
                return Ok(pieces);
            }
        }
        Ok(Vec::new())
    }
}

/// A record found by its time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TimestampFound {
    /// The record's offset.
    pub offset: Offset,
    /// The record's timestamp.
    pub timestamp: i64,
    /// The epoch of the leader that wrote it; -1 if unknown.
    pub leader_epoch: i32,
}

impl TimestampFound {
    /// The newer one, if there are two; of two that are as new, the one that comes first in the log.
    pub fn newer(one: Option<Self>, other: Option<Self>) -> Option<Self> {
        one.into_iter().chain(other).max_by_key(|it| (it.timestamp, Reverse(it.offset)))
    }
}

/// Looks for the record that a [`crate::TimestampQuery`] asks for.
pub struct TimestampSearch {
    pub(crate) disk: Arc<dyn Disk>,
    pub(crate) buffers: Arc<Buffers>,
    /// Those that end behind `from`.
    pub(crate) segments: Vec<SearchSegment>,
    pub(crate) query: TimestampQuery,
    /// The first offset that counts.
    pub(crate) from: Offset,
    pub(crate) epochs: Epochs,
    pub(crate) has_gaps: bool,
    pub(crate) look: Look,
}

/// A segment to search by time.
pub(crate) struct SearchSegment {
    pub log: PathBuf,
    pub index: PathBuf,
    pub time_index: PathBuf,
    pub base: Offset,
    pub end: Offset,
    pub size: u64,
    pub largest: i64,
    pub offsets: EntriesView<OffsetEntry>,
    pub times: EntriesView<TimeEntry>,
}

impl TimestampSearch {
    /// Blocks. `None` when there is no such record. The caller compares the offset with what the asker
    /// may see (watermark, last stable offset).
    ///
    /// # Errors
    /// As [`ReadError`] says.
    pub fn run(mut self) -> Result<Option<TimestampFound>, ReadError> {
        let found = self.find();
        if let Some(segment) = self.segments.first() {
            self.look.check(&segment.log)?;
        }
        found
    }

    fn find(&mut self) -> Result<Option<TimestampFound>, ReadError> {
        match self.query {
            TimestampQuery::AtOrAfter(timestamp) => self.first(timestamp),
            TimestampQuery::From(_) => self.first(i64::MIN),
            TimestampQuery::Max => self.newest(),
        }
    }

    fn newest(&mut self) -> Result<Option<TimestampFound>, ReadError> {
        loop {
            let numbers = 0..self.segments.len();
            let newest = numbers.max_by_key(|number| self.segments[*number].largest);
            let Some(number) = newest else { return Ok(None) };
            let largest = self.segments[number].largest;
            if largest < 0 {
                return Ok(None);
            }
            let found = self.first(largest)?;
            if found.is_some() {
                return Ok(found);
            }
            // That was a record below the log's start, a marker, which Kafka's indexes name as well, or what a producer
            // has claimed for a packed batch.
            let left = self.largest(&self.segments[number])?;
            self.segments[number].largest = left.min(largest - 1);
        }
    }

    /// The first record with this timestamp or a later one.
    fn first(&self, timestamp: i64) -> Result<Option<TimestampFound>, ReadError> {
        let wanted = Wanted { timestamp, from: self.from };
        for segment in self.segments.iter().filter(|segment| segment.largest >= timestamp) {
            // All batches up to the last one with a smaller largest-so-far are too early.
            let before = segment
                .times
                .floor(&*self.disk, &segment.time_index, timestamp.saturating_sub(1))
                .map_err(|error| ReadError::io(&segment.time_index, error))?;

            let found = self.walk(segment, before, |batch| wanted.find(batch))?;
            if found.is_some() {
                return Ok(found);
            }
        }
        Ok(None)
    }

    /// The largest timestamp of a segment's records, from the log's start on: as [`Self::first`] finds them, which
    /// passes over a batch whose header claims less.
    fn largest(&self, segment: &SearchSegment) -> Result<i64, ReadError> {
        let mut largest = -1;
        self.walk(segment, None, |batch| {
            let claimed = largest_timestamp(batch.header());
            if claimed > largest
                && let Some(found) = newest(batch, self.from)
            {
                largest = largest.max(found.timestamp.min(claimed));
            }
            None::<()>
        })?;
        Ok(largest)
    }

    /// Gives the batches of a segment until `each` has found something: from the one on that holds the offset of
    /// `after`, or the log's start.
    fn walk<T>(
        &self,
        segment: &SearchSegment,
        after: Option<TimeEntry>,
        each: impl FnMut(&Batch<'_>) -> Option<T>,
    ) -> Result<Option<T>, ReadError> {
        let file = open(&*self.disk, &segment.log)?;
        let read_at = |buffer: &mut [u8], offset| file.read_at(buffer, offset);
        let source = Source {
            origin: Origin::File(&read_at),
            path: &segment.log,
            end: segment.size,
            base: segment.base,
            end_offset: segment.end,
            is_dense: !self.has_gaps,
            epochs: &self.epochs,
            buffers: &self.buffers,
            cache: None,
        };
        let SearchSegment { index, offsets, base, size, .. } = segment;
        let lookup = Lookup {
            disk: &*self.disk,
            index,
            entries: offsets,
            log: &*file,
            base: *base,
            size: *size,
        };
        let failed = |error| ReadError::io(&segment.log, error);
        let place = |offset| Ok(Place::of(lookup.floor(offset - base).map_err(failed)?, *base));
        let relative = match after {
            Some(entry) if lookup.confirms(entry).map_err(failed)? => entry.offset.into(),
            Some(_) | None => 0,
        };
        source.walk(self.from.max(segment.base.saturating_add(relative)), place, each)
    }
}

/// An aborted transaction that overlaps a read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AbortedTransaction {
    /// Its producer.
    pub producer_id: i64,
    /// Its first offset.
    pub first_offset: Offset,
    /// The offset of its marker.
    pub last_offset: Offset,
}

/// Looks for aborted transactions in a range of offsets.
pub struct AbortedSearch {
    pub(crate) disk: Arc<dyn Disk>,
    pub(crate) indexes: Vec<(PathBuf, EntriesView<AbortedEntry>)>,
    pub(crate) from: Offset,
    pub(crate) to: Offset,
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

    /// Blocks. Ascending by the offset of the marker.
    ///
    /// # Errors
    /// As [`ReadError`] says.
    pub fn run(self) -> Result<Vec<AbortedTransaction>, ReadError> {
        let mut found = Vec::new();
        for (path, view) in &self.indexes {
            let is_done = view.scan_from(&*self.disk, path, self.from, |entry| {
                let AbortedEntry { producer_id, first_offset, last_offset, .. } = entry;
                if first_offset < self.to {
                    found.push(AbortedTransaction { producer_id, first_offset, last_offset });
                }
                // Everything below this was stable by then: later markers end later transactions.
                entry.last_stable_offset >= self.to
            });
            let failed = |error: std::io::Error| match error.kind() {
                std::io::ErrorKind::InvalidData => ReadError::Corrupt {
                    path: path.clone(),
                    position: 0,
                    problem: error.to_string(),
                },
                _ => ReadError::io(path, error),
            };
            if is_done.map_err(failed)? {
                break;
            }
        }
        Ok(found)
    }
}

fn open(disk: &dyn Disk, path: &Path) -> Result<Arc<dyn File>, ReadError> {
    disk.open(path, OpenMode::Read).map_err(|error| ReadError::io(path, error))
}
