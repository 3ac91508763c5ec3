//! The read path: serves batches from the tail cache, or plans a job that reads them from disk.

use std::sync::Arc;

use super::{PartitionLog, ReadRequest, ReadSource, TimestampQuery};
use crate::error::ReadError;
use crate::job::{FileRead, TimestampSearch};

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
        if request.from < self.local_start() && self.tiering.is_tiered(&self.config, start) {
            return Ok(ReadSource::Remote);
        }
        if request.max_bytes == 0 && !request.at_least_one {
            // Skip the disk if other partitions have used up the response's byte budget, or the
            // client requested no bytes.
            return Ok(ReadSource::Memory(Vec::new()));
        }
        self.tail.was_missed = true;
        let dir = self.dir();
        Ok(ReadSource::File(FileRead {
            disk: Arc::clone(dir.disk()),
            buffers: Arc::clone(&dir.shared().buffers),
            file_budget: Arc::clone(&dir.shared().file_budget),
            parts: self.segments.read_parts(request.from, request.limit),
            request,
            epochs: self.epochs().clone(),
            has_gaps: self.compaction.has_gaps(),
            swap_snapshot: self.segments.swap_snapshot(),
        }))
    }

    /// Ages the read caches. A batch counts as verified until the second call after it was written or read.
    pub fn expire_read_caches(&mut self) {
        self.tail.was_missed = false;
        self.segments.all().iter().for_each(|segment| segment.cache.expire());
    }

    /// Returns a job that runs `query` on the local segments.
    pub fn search_timestamp(&self, query: TimestampQuery) -> TimestampSearch {
        let from = match query {
            TimestampQuery::From(offset) => offset.max(self.state.start()),
            TimestampQuery::AtOrAfter(_) | TimestampQuery::Max => self.state.start(),
        };
        TimestampSearch {
            disk: Arc::clone(self.dir().disk()),
            buffers: Arc::clone(&self.dir().shared().buffers),
            segments: self.segments.search_segments(from),
            query,
            from,
            epochs: self.epochs().clone(),
            has_gaps: self.compaction.has_gaps(),
            swap_snapshot: self.segments.swap_snapshot(),
        }
    }
}
