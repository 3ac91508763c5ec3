//! Batches out: from memory if they are there, else as a job that knows where to look.

use std::path::PathBuf;
use std::sync::Arc;

use engine::Offset;

use super::{PartitionLog, Read, ReadRequest, TimestampQuery};
use crate::error::ReadError;
use crate::job::{AbortedSearch, FileRead, ReadFrom, SearchSegment, SegmentPart, TimestampSearch};
use crate::segment::fetch::Place;
use crate::segment::index::{AbortedEntry, EntriesView};
use crate::segment::{Segment, name};

/// Segments that one read may have to look into: more than one only where compaction left a gap.
const SEGMENTS_MAX: usize = 4;

impl PartitionLog {
    /// Finds what a fetch wants. Never blocks (opens the active segment's file if it was released).
    ///
    /// # Errors
    /// [`ReadError::OutOfRange`] when `from` is below the start or beyond the end.
    pub fn read(&mut self, request: ReadRequest) -> Result<Read, ReadError> {
        let (start, end) = (self.state.start(), self.state.end());
        if request.from < start || request.from > end {
            return Err(ReadError::OutOfRange { offset: request.from, start, end });
        }
        let request = ReadRequest { limit: request.limit.min(end), ..request };
        if request.from >= request.limit {
            return Ok(Read::Memory(Vec::new()));
        }
        if let Some(pieces) = self.tail.read(&request) {
            return Ok(Read::Memory(pieces));
        }
        if request.from < self.local_start() && self.is_tiered() {
            return Ok(Read::Bucket);
        }
        if request.max_bytes == 0 && !request.at_least_one {
            // Others have taken the room, or nothing was asked for: that is no reason to go to the disk.
            return Ok(Read::Memory(Vec::new()));
        }
        self.tail.was_missed = true;
        let index = self.segment_of(request.from);
        let mut parts = Vec::with_capacity(1);
        for segment in self.segments.range(index..).take(SEGMENTS_MAX) {
            if segment.base >= request.limit {
                break;
            }
            parts.push(self.part(segment, request.from));
        }
        let (disk, buffers) = (self.disk.clone(), self.buffers.clone());
        let (epochs, has_gaps, look) = (self.epochs.clone(), self.has_gaps(), self.swaps.look());
        Ok(Read::File(FileRead {
            disk,
            buffers,
            files: Arc::clone(&self.files),
            parts,
            request,
            epochs,
            has_gaps,
            look,
        }))
    }

    /// Ages the read caches. A batch counts as verified until the second call after it was written or read.
    pub fn expire_read_caches(&mut self) {
        self.tail.was_missed = false;
        self.segments.iter().for_each(|segment| segment.cache.expire());
    }

    /// Records that a consumer is reading. Without one, few committed records stay in memory.
    pub fn note_consumer(&mut self) {
        self.tail.note_consumer();
    }

    /// Finds a record by time, or the time of one, among those that are here.
    pub fn search_timestamp(&self, query: TimestampQuery) -> TimestampSearch {
        let from = match query {
            TimestampQuery::From(offset) => offset.max(self.state.start()),
            TimestampQuery::AtOrAfter(_) | TimestampQuery::Max => self.state.start(),
        };
        let segments = self
            .segments
            .iter()
            .filter(|segment| segment.size > 0 && segment.end > from)
            .map(|segment| self.search_segment(segment))
            .collect();
        TimestampSearch {
            disk: self.disk.clone(),
            buffers: self.buffers.clone(),
            segments,
            query,
            from,
            epochs: self.epochs.clone(),
            has_gaps: self.has_gaps(),
            look: self.swaps.look(),
        }
    }

    /// Aborted transactions that a read of `from..to` must name; `None` if the log knows of none.
    pub fn search_aborted(&self, from: Offset, to: Offset) -> Option<AbortedSearch> {
        if from >= to {
            return None;
        }
        let first = self.segments.partition_point(|segment| segment.end <= from);
        let segments = self.segments.range(first..).filter(|segment| segment.aborted.len() > 0);
        let indexes: Vec<_> = segments
            .map(|it| (name::file(&self.dir, it.base, name::TXN_INDEX), it.aborted.view_from(from)))
            .collect();
        (!indexes.is_empty()).then(|| AbortedSearch { disk: self.disk.clone(), indexes, from, to })
    }

    /// Where to look for aborted transactions that end in this segment or behind it.
    pub(super) fn aborted_indexes(
        &self,
        first: usize,
    ) -> Vec<(PathBuf, EntriesView<AbortedEntry>)> {
        let with_aborted = self.segments.range(first..).filter(|one| one.aborted.len() > 0);
        with_aborted
            .map(|segment| {
                let path = name::file(&self.dir, segment.base, name::TXN_INDEX);
                (path, segment.aborted.view(true))
            })
            .collect()
    }

    /// Number of the segment that holds `offset`, or the gap before which it lies.
    pub(super) fn segment_of(&self, offset: Offset) -> usize {
        self.segments.partition_point(|segment| segment.base <= offset).saturating_sub(1)
    }

    fn part(&self, segment: &Segment, from: Offset) -> SegmentPart {
        let relative = from - segment.base;
        let read_from = match segment.offsets.floor_in_memory(relative) {
            _ if relative <= 0 => ReadFrom::Place(Place::START),
            Some(entry) => ReadFrom::Place(Place::of(entry, segment.base)),
            None if let Some(place) = segment.cache.place(from) => ReadFrom::Place(place),
            None => ReadFrom::Index(
                name::file(&self.dir, segment.base, name::INDEX),
                segment.offsets.view(false),
                relative,
            ),
        };
        let path = name::file(&self.dir, segment.base, name::LOG);
        // While compaction swaps files, the cached log may not match the indexes on disk.
        let cached = || segment.cache.file().filter(|_| self.swaps.look().check(&path).is_ok());
        SegmentPart {
            file: segment.file.clone().or_else(cached),
            cache: Arc::clone(&segment.cache),
            path,
            base: segment.base,
            end: segment.end,
            size: segment.size,
            read_from,
        }
    }

    fn search_segment(&self, segment: &Segment) -> SearchSegment {
        SearchSegment {
            log: name::file(&self.dir, segment.base, name::LOG),
            index: name::file(&self.dir, segment.base, name::INDEX),
            time_index: name::file(&self.dir, segment.base, name::TIME_INDEX),
            base: segment.base,
            end: segment.end,
            size: segment.size,
            largest: segment.largest.0,
            offsets: segment.offsets.view(true),
            times: segment.times.view(true),
        }
    }
}
