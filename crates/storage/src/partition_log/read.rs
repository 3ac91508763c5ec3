//! The read path: serves batches from the tail cache, or plans a job that reads them from disk.

use std::path::PathBuf;
use std::sync::Arc;

use engine::Offset;

use super::{PartitionLog, ReadRequest, ReadSource, TimestampQuery};
use crate::error::ReadError;
use crate::job::{
    AbortedSearch, FileRead, ReadFrom, SearchSegment, SegmentPart, SizeSearch, TimestampSearch,
};
use crate::segment::fetch::BatchPosition;
use crate::segment::index::{AbortedEntry, IndexView};
use crate::segment::{Segment, name};

/// The maximum number of segments per read. More than one is needed only if compaction left a gap.
const SEGMENTS_MAX: usize = 4;

impl PartitionLog {
    /// Locates the batches for a fetch. Never blocks.
    ///
    /// # Errors
    /// Returns [`ReadError::OutOfRange`] if `from` is below the log start offset or above the log
    /// end offset.
    pub fn read(&mut self, request: ReadRequest) -> Result<ReadSource, ReadError> {
        let (start, end) = (self.state.start(), self.state.end());
        if request.from < start || request.from > end {
            return Err(ReadError::OutOfRange { offset: request.from, start, end });
        }
        let request = ReadRequest { limit: request.limit.min(end), ..request };
        if request.from >= request.limit {
            return Ok(ReadSource::Memory(Vec::new()));
        }
        if let Some(chunks) = self.tail.read(&request) {
            return Ok(ReadSource::Memory(chunks));
        }
        if request.from < self.local_start() && self.is_tiered() {
            return Ok(ReadSource::Remote);
        }
        if request.max_bytes == 0 && !request.at_least_one {
            // Skip the disk if other partitions have used up the response's byte budget, or the
            // client requested no bytes.
            return Ok(ReadSource::Memory(Vec::new()));
        }
        self.tail.was_missed = true;
        let index = self.segment_index_of(request.from);
        let mut parts = Vec::with_capacity(1);
        for segment in self.segments.range(index..).take(SEGMENTS_MAX) {
            if segment.base >= request.limit {
                break;
            }
            parts.push(self.segment_part(segment, request.from));
        }
        let (disk, buffers) = (self.disk.clone(), self.buffers.clone());
        let (epochs, has_gaps, swap_snapshot) =
            (self.epochs.clone(), self.has_gaps(), self.swaps.snapshot());
        Ok(ReadSource::File(FileRead {
            disk,
            buffers,
            file_budget: Arc::clone(&self.file_budget),
            parts,
            request,
            epochs,
            has_gaps,
            swap_snapshot,
        }))
    }

    /// Ages the read caches. A batch counts as verified until the second call after it was written or read.
    pub fn expire_read_caches(&mut self) {
        self.tail.was_missed = false;
        self.segments.iter().for_each(|segment| segment.cache.expire());
    }

    /// Records that a consumer is reading. Without consumers, the tail cache keeps few committed
    /// records.
    pub fn record_consumer_read(&mut self) {
        self.tail.record_consumer_read();
    }

    /// Returns a job that runs `query` on the local segments.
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
            swap_snapshot: self.swaps.snapshot(),
        }
    }

    /// Returns a job that measures the local records from an offset on, or `None` if there is no segment.
    pub fn search_size(&self, from: Offset) -> Option<SizeSearch> {
        let first = self.segment_index_of(from);
        let segment = self.segments.get(first)?;
        Some(SizeSearch {
            disk: self.disk.clone(),
            segment_bytes: self.segments.range(first..).map(|it| it.size).sum(),
            index_path: name::file(&self.dir, segment.base, name::INDEX),
            index: segment.offset_index.view(true),
            relative: from - segment.base,
        })
    }

    /// Returns a job that lists the aborted transactions overlapping `from..to`, or `None` if there
    /// cannot be any.
    pub fn search_aborted(&self, from: Offset, to: Offset) -> Option<AbortedSearch> {
        if from >= to {
            return None;
        }
        let first = self.segments.partition_point(|segment| segment.end <= from);
        let segments = self.segments.range(first..).filter(|segment| segment.txn_index.len() > 0);
        let indexes: Vec<_> = segments
            .map(|it| {
                (name::file(&self.dir, it.base, name::TXN_INDEX), it.txn_index.view_from(from))
            })
            .collect();
        (!indexes.is_empty()).then(|| AbortedSearch { disk: self.disk.clone(), indexes, from, to })
    }

    /// Returns the non-empty transaction indexes of the segment at index `first` and all later
    /// segments.
    pub(super) fn aborted_indexes(&self, first: usize) -> Vec<(PathBuf, IndexView<AbortedEntry>)> {
        let with_aborted =
            self.segments.range(first..).filter(|segment| segment.txn_index.len() > 0);
        with_aborted
            .map(|segment| {
                let path = name::file(&self.dir, segment.base, name::TXN_INDEX);
                (path, segment.txn_index.view(true))
            })
            .collect()
    }

    /// Returns the index of the last segment whose base offset is at most `offset`, or 0 if there
    /// is none.
    pub(super) fn segment_index_of(&self, offset: Offset) -> usize {
        self.segments.partition_point(|segment| segment.base <= offset).saturating_sub(1)
    }

    fn segment_part(&self, segment: &Segment, from: Offset) -> SegmentPart {
        let relative = from - segment.base;
        let read_from = match segment.offset_index.floor_in_memory(relative) {
            _ if relative <= 0 => ReadFrom::Position(BatchPosition::START),
            Some(entry) => ReadFrom::Position(BatchPosition::from_index_entry(entry, segment.base)),
            None if let Some(position) = segment.cache.position_hint(from) => {
                ReadFrom::Position(position)
            }
            None => ReadFrom::Index(
                name::file(&self.dir, segment.base, name::INDEX),
                segment.offset_index.view(false),
                relative,
            ),
        };
        let path = name::file(&self.dir, segment.base, name::LOG);
        // While compaction swaps files, the cached log may not match the indexes on disk.
        let cached = || segment.cache.file().filter(|_| self.swaps.snapshot().check(&path).is_ok());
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
            log_path: name::file(&self.dir, segment.base, name::LOG),
            offset_index_path: name::file(&self.dir, segment.base, name::INDEX),
            time_index_path: name::file(&self.dir, segment.base, name::TIME_INDEX),
            base: segment.base,
            end: segment.end,
            size: segment.size,
            max_timestamp: segment.max_timestamp_and_offset.0,
            offset_index: segment.offset_index.view(true),
            time_index: segment.time_index.view(true),
        }
    }
}
