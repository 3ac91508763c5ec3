//! The newest records, in memory: what most consumers want, without a file.

use std::collections::VecDeque;

use bytes::Bytes;
use engine::Offset;
use wire::record::Header;

use crate::partition_log::ReadRequest;

/// Pieces given for one read, at most: what one `writev` takes, with room for the frame.
const SLICES_MAX: usize = 512;

/// After this many bytes without a consumer, only followers still need the tail.
const UNREAD_BYTES_MAX: usize = 2 << 20;
/// Enough for consumers that keep up.
const CAUGHT_UP_BYTES: usize = 1 << 20;

/// Batches written together.
struct Chunk {
    /// The log's end before it.
    base: Offset,
    /// The log's end after it.
    end: Offset,
    /// Whole batches.
    bytes: Bytes,
}

/// A run of chunks that ends at the log's end.
#[derive(Default)]
pub(crate) struct TailCache {
    chunks: VecDeque<Chunk>,
    bytes: usize,
    cap: usize,
    /// Bytes appended since a consumer last read the log.
    unread_bytes: usize,
    /// Whether a read has recently asked for records before the tail.
    pub(crate) was_missed: bool,
}

impl TailCache {
    pub(crate) fn new(cap: usize) -> Self {
        Self { chunks: VecDeque::new(), bytes: 0, cap, unread_bytes: 0, was_missed: false }
    }

    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(crate) fn set_cap(&mut self, cap: usize) {
        self.cap = cap;
        self.trim(cap);
    }

    /// Adds what was written from `base` to `end`.
    pub(crate) fn push(&mut self, base: Offset, end: Offset, bytes: Bytes) {
        assert!(self.chunks.back().is_none_or(|last| last.end == base), "the tail has no gaps");
        if self.cap == 0 {
            return;
        }
        self.bytes += bytes.len();
        self.unread_bytes = self.unread_bytes.saturating_add(bytes.len());
        self.chunks.push_back(Chunk { base, end, bytes });
        self.trim(self.cap);
    }

    /// Lets go of the oldest until at most `keep` bytes are left; returns the bytes let go of.
    pub(crate) fn trim(&mut self, max_bytes: usize) -> usize {
        let before = self.bytes;
        while self.bytes > max_bytes
            && let Some(oldest) = self.chunks.pop_front()
        {
            self.bytes -= oldest.bytes.len();
        }
        if self.chunks.is_empty() {
            self.chunks.shrink_to_fit();
        }
        before - self.bytes
    }

    pub(crate) fn record_consumer_read(&mut self) {
        self.unread_bytes = 0;
    }

    /// Drops the committed chunks that no consumer is likely to read.
    pub(crate) fn commit(&mut self, high_watermark: Offset) {
        let max_bytes = match self.was_missed {
            _ if self.unread_bytes > UNREAD_BYTES_MAX => 0,
            true => self.cap,
            false => CAUGHT_UP_BYTES,
        };
        while self.bytes > max_bytes
            && let Some(oldest) = self.chunks.pop_front_if(|it| it.end <= high_watermark)
        {
            self.bytes -= oldest.bytes.len();
        }
    }

    /// Lets go of what begins before `offset`: the files say something else of it now.
    pub(crate) fn evict_before(&mut self, offset: Offset) {
        while self.chunks.front().is_some_and(|oldest| oldest.base < offset)
            && let Some(oldest) = self.chunks.pop_front()
        {
            self.bytes -= oldest.bytes.len();
        }
    }

    /// Whole batches for `request`, if all it wants from its start on is here.
    pub(crate) fn read(&self, request: &ReadRequest) -> Option<Vec<Bytes>> {
        if self.chunks.front()?.base > request.from {
            return None;
        }
        let first = self.chunks.partition_point(|chunk| chunk.end <= request.from);
        let mut slices = Vec::new();
        let mut selected_bytes = 0;
        for chunk in self.chunks.range(first..) {
            let range = select_batches(&chunk.bytes, request, selected_bytes);
            let reaches_chunk_end = range.end == chunk.bytes.len();
            if !range.is_empty() {
                selected_bytes += range.len();
                slices.push(chunk.bytes.slice(range));
            }
            if !reaches_chunk_end || slices.len() >= SLICES_MAX {
                break;
            }
        }
        Some(slices)
    }
}

/// The range of whole batches in `bytes` that the request wants when it has `taken` bytes already.
fn select_batches(
    bytes: &[u8],
    request: &ReadRequest,
    selected_bytes: usize,
) -> std::ops::Range<usize> {
    let mut start = 0;
    let mut end = 0;
    while end < bytes.len() {
        let header = Header::parse(&bytes[end..]).expect("what was written was checked");
        if header.last_offset() < request.from {
            end += header.size;
            start = end;
            continue;
        }
        let total = selected_bytes + (end - start) + header.size;
        let is_first = selected_bytes == 0 && end == start && request.at_least_one;
        if header.base_offset >= request.limit || (total > request.max_bytes && !is_first) {
            break;
        }
        end += header.size;
    }
    start..end
}
