//! The tail cache: a partition's newest batches, kept in memory to serve most fetches without file
//! I/O.

use std::collections::VecDeque;

use bytes::Bytes;
use engine::Offset;
use engine::capacity::ReleaseSpare;
use wire::record::Header;

use crate::partition_log::ReadRequest;

/// The maximum number of slices per read. It fits into one `writev`, together with the rest of the
/// response frame.
const SLICES_MAX: usize = 512;

/// Once this many bytes are appended without a consumer read, only uncommitted batches stay cached,
/// for the followers.
const UNREAD_BYTES_MAX: usize = 2 << 20;
/// The cache size that suffices for consumers that keep up.
const CAUGHT_UP_BYTES: usize = 1 << 20;

/// Batches that were written together.
struct Chunk {
    /// The log end offset before the write.
    base: Offset,
    /// The log end offset after the write.
    end: Offset,
    /// Complete batches.
    bytes: Bytes,
}

impl Chunk {
    /// A chunk's slot in a half-full queue, and its reference count. That is more than a small batch.
    const OVERHEAD_BYTES: usize = 2 * size_of::<Self>() + 32;

    fn memory_bytes(&self) -> usize {
        self.bytes.len() + Self::OVERHEAD_BYTES
    }
}

/// Contiguous chunks that end at the log end offset.
#[derive(Default)]
pub struct TailCache {
    chunks: VecDeque<Chunk>,
    bytes: usize,
    cap: usize,
    /// Bytes appended since a consumer last read the log.
    unread_bytes: usize,
    /// Whether a read has recently asked for records older than the cached ones.
    pub(crate) was_missed: bool,
}

impl TailCache {
    pub(crate) fn new(cap: usize) -> Self {
        Self { chunks: VecDeque::new(), bytes: 0, cap, unread_bytes: 0, was_missed: false }
    }

    /// Returns the size of the cache.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Sets the capacity to which appends trim the cache. 0 disables it.
    pub fn set_cap(&mut self, cap: usize) {
        self.cap = cap;
        self.trim(cap);
    }

    /// Appends the batches that cover the offsets `base..end`.
    pub(crate) fn push(&mut self, base: Offset, end: Offset, bytes: Bytes) {
        assert!(
            self.chunks.back().is_none_or(|last| last.end == base),
            "the tail cache must be contiguous"
        );
        if self.cap == 0 {
            return;
        }
        self.unread_bytes = self.unread_bytes.saturating_add(bytes.len());
        let chunk = Chunk { base, end, bytes };
        self.bytes += chunk.memory_bytes();
        self.chunks.push_back(chunk);
        self.trim(self.cap);
    }

    /// Evicts the oldest chunks until at most `max_bytes` remain. Returns the number of bytes
    /// evicted. Later appends refill the cache up to its capacity.
    pub fn trim(&mut self, max_bytes: usize) -> usize {
        let before = self.bytes;
        while self.bytes > max_bytes
            && let Some(oldest) = self.chunks.pop_front()
        {
            self.bytes -= oldest.memory_bytes();
        }
        self.chunks.release_spare();
        if self.chunks.is_empty() {
            self.chunks.shrink_to_fit();
        }
        before - self.bytes
    }

    /// Records that a consumer is reading. Without consumers, the cache keeps few committed records.
    pub fn record_consumer_read(&mut self) {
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
            self.bytes -= oldest.memory_bytes();
        }
        self.chunks.release_spare();
    }

    /// Evicts the chunks that start before `offset`, because they no longer match the segment
    /// files.
    pub(crate) fn evict_before(&mut self, offset: Offset) {
        while self.chunks.front().is_some_and(|oldest| oldest.base < offset)
            && let Some(oldest) = self.chunks.pop_front()
        {
            self.bytes -= oldest.memory_bytes();
        }
    }

    /// Returns complete batches for `request`, or `None` if its first offset is not cached.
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

/// Returns the range of complete batches in `bytes` to add to a response that already has
/// `selected_bytes`.
fn select_batches(
    bytes: &[u8],
    request: &ReadRequest,
    selected_bytes: usize,
) -> std::ops::Range<usize> {
    let mut start = 0;
    let mut end = 0;
    while end < bytes.len() {
        let header = Header::parse(&bytes[end..]).expect("cached batches were validated on append");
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
