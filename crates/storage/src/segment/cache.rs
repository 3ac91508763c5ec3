//! A segment's read cache: where its recently verified batches are, and its open file (ADR 0021).
//!
//! A span is a sequence of adjacent batches that were recently written or had their checksums
//! verified. Spans allow zero-copy sends, and give a sequential reader its position without an
//! index lookup.
//!
//! A page that the kernel evicts and reads from disk again is no longer verified. Spans with
//! evicted pages are therefore dropped before any read that could reload those pages.

use std::ops::Range;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};

use engine::Offset;
use wire::record::Header;
use world::File;

use super::fetch::BatchPosition;
use crate::ReadRequest;

/// Adjacent batches are merged into one span until it has this size. Each span takes 40 bytes of
/// memory.
const SPAN_BYTES: u64 = 128 << 10;

/// The assumed limit of the kernel's readahead past the end of a read. The kernel stays within
/// twice the device's readahead size.
const READAHEAD_BYTES_MAX: u64 = 64 << 20;

/// The kernel loads aligned groups of pages up to this size, which may begin before a read.
const FOLIO_BYTES_MAX: u64 = 2 << 20;

/// Checking the pages that readahead could reach this many times costs about as much as verifying
/// their batches again.
const EXCESS_CHECKS_MAX: u64 = 32;

/// Reading or sending this many bytes justifies one such check.
const BYTES_PER_CHECK: u64 = 256 << 10;

/// A segment counts as cold until this much was read without the disk.
const COLD_BYTES: u64 = 16 << 20;

/// The number of files that the read caches of a log directory may still open.
pub(crate) struct FileBudget(pub(crate) AtomicUsize);

/// A file that counts against the budget until its cache and all pending sends have dropped it.
pub(crate) struct CachedFile {
    pub(crate) file: Arc<dyn File>,
    budget: Arc<FileBudget>,
}

impl Drop for CachedFile {
    fn drop(&mut self) {
        self.budget.0.fetch_add(1, Ordering::Relaxed);
    }
}

/// The offsets and file positions of adjacent, verified batches.
#[derive(Clone)]
pub(crate) struct Span {
    pub(crate) offsets: Range<Offset>,
    pub(crate) bytes: Range<u64>,
    first_batch_bytes: u32,
    /// Whether the next [`ReadCache::expire`] removes this span.
    is_old: bool,
}

impl Span {
    fn overlaps(&self, bytes: &Range<u64>) -> bool {
        self.bytes.start < bytes.end && bytes.start < self.bytes.end
    }
}

/// The cache of one segment, shared with its read jobs. Truncation and compaction replace the cache
/// along with the segment.
#[derive(Default)]
pub(crate) struct ReadCache(Mutex<State>);

#[derive(Default)]
struct State {
    /// The spans in file order. They do not overlap.
    spans: Vec<Span>,
    file: Option<Arc<CachedFile>>,
    /// Whether a read went to the disk. From then on, reading cached pages can start readahead too.
    has_read_from_disk: bool,
    /// How much more must be read without the disk before the segment counts as cached. Readahead hides most misses.
    cold_bytes: u64,
    /// The checks for evicted pages that no reads or sends have justified, times
    /// [`BYTES_PER_CHECK`].
    check_debt: u64,
    /// The bytes of the zero-copy sends that may still be pending.
    sends: Vec<Weak<Range<u64>>>,
}

impl State {
    /// Returns the last span that starts at or before `offset`, and all later spans.
    fn spans_around(&self, offset: Offset) -> (Option<&Span>, &[Span]) {
        let (before, after) =
            self.spans.split_at(self.spans.partition_point(|it| it.offsets.start <= offset));
        (before.last(), after)
    }

    fn overlapping(&self, bytes: &Range<u64>) -> impl Iterator<Item = &Range<u64>> {
        let first = self.spans.partition_point(|it| it.bytes.end <= bytes.start);
        self.spans[first..].iter().map(|it| &it.bytes).take_while(|it| it.start < bytes.end)
    }
}

/// The bytes that a read of `bytes` can load into the page cache.
fn reach(bytes: &Range<u64>) -> Range<u64> {
    bytes.start.saturating_sub(FOLIO_BYTES_MAX)..bytes.end + READAHEAD_BYTES_MAX
}

/// Adds to `evicted` the start position of each span in `run` that has a page missing from the page
/// cache. The spans must be adjacent, because the search bisects them.
fn find_evicted(file: &dyn File, run: &[Range<u64>], evicted: &mut Vec<u64>) {
    let (Some(first), Some(last)) = (run.first(), run.last()) else { return };
    if file.is_resident(first.start, last.end - first.start) {
        return;
    }
    if run.len() == 1 {
        evicted.push(first.start);
    } else {
        let (first_half, second_half) = run.split_at(run.len() / 2);
        find_evicted(file, first_half, evicted);
        find_evicted(file, second_half, evicted);
    }
}

impl ReadCache {
    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Records that the batch at `position` was just written or verified.
    pub(crate) fn add(&self, position: u64, header: &Header) {
        // Empty batches are filtered out for consumers, so they cannot be sent from the file.
        if header.record_count == 0 {
            return;
        }
        let spans = &mut self.state().spans;
        let (end, next) = (position + header.size as u64, header.next_offset());
        let index = spans.partition_point(|span| span.bytes.end <= position);
        if spans.get(index).is_some_and(|span| span.bytes.start < end) {
            return;
        }
        match spans[..index].last_mut() {
            Some(last)
                if !last.is_old
                    && last.bytes.end == position
                    && position - last.bytes.start < SPAN_BYTES =>
            {
                (last.offsets.end, last.bytes.end) = (next, end);
            }
            _ => spans.insert(
                index,
                Span {
                    offsets: header.base_offset..next,
                    bytes: position..end,
                    first_batch_bytes: u32::try_from(header.size).unwrap_or(u32::MAX),
                    is_old: false,
                },
            ),
        }
    }

    /// Merges as many adjacent spans as fit the request's limits, starting with the span of the
    /// first requested offset. Returns the merged span, and whether another span follows it
    /// directly.
    pub(crate) fn verified_span(&self, request: &ReadRequest) -> Option<(Span, bool)> {
        let spans = &self.state().spans;
        let (before, spans) =
            spans.split_at(spans.partition_point(|it| it.offsets.end <= request.from));
        let first = spans.first()?;
        let start = first.bytes.start;
        // The requested offset may have been removed by compaction. That is certain only if the
        // spans before and after the offset are adjacent in the file.
        if first.offsets.start > request.from && before.last()?.bytes.end != start {
            return None;
        }
        let mut run = Span { bytes: start..start, ..first.clone() };
        for span in spans {
            if span.bytes.start != run.bytes.end {
                break;
            }
            if span.offsets.end > request.limit || span.bytes.end - start > request.max_bytes as u64
            {
                return (!run.bytes.is_empty()).then_some((run, true));
            }
            (run.offsets.end, run.bytes.end) = (span.offsets.end, span.bytes.end);
        }
        Some((run, false))
    }

    /// Whether the first batch is known to exceed `request.max_bytes`, so that the read would
    /// return nothing. This is usual once other partitions have filled the fetch response.
    pub(crate) fn first_batch_exceeds(&self, request: &ReadRequest) -> bool {
        let spans = &self.state().spans;
        !request.at_least_one
            && spans
                .binary_search_by_key(&request.from, |it| it.offsets.start)
                .is_ok_and(|index| spans[index].first_batch_bytes as usize > request.max_bytes)
    }

    /// Returns the start offset of the first span after `offset` that begins at least `distance`
    /// bytes past the end of the last span that starts at or before `offset`.
    pub(crate) fn span_after(&self, offset: Offset, distance: u64) -> Option<Offset> {
        let state = self.state();
        let (before, after) = state.spans_around(offset);
        let position = before.map_or(0, |it| it.bytes.end) + distance;
        after.iter().find(|it| it.bytes.start >= position).map(|it| it.offsets.start)
    }

    /// Returns a file position at or shortly before the batch that contains `offset`, if known.
    pub(crate) fn position_hint(&self, offset: Offset) -> Option<BatchPosition> {
        let state = self.state();
        let span = state.spans_around(offset).0?;
        let (position, first) = match offset == span.offsets.end {
            true => (span.bytes.end, offset),
            false => (span.bytes.start, span.offsets.start),
        };
        (offset <= span.offsets.end).then_some(BatchPosition {
            position,
            first_offset: Some(first),
            last_offset: None,
        })
    }

    pub(crate) fn file(&self) -> Option<Arc<dyn File>> {
        self.state().file.as_ref().map(|cached| Arc::clone(&cached.file))
    }

    /// Keeps the segment's file open, unless the budget is used up.
    pub(crate) fn cache_file(
        &self,
        file: &Arc<dyn File>,
        budget: &Arc<FileBudget>,
    ) -> Option<Arc<CachedFile>> {
        let mut state = self.state();
        if state.file.is_none() {
            budget
                .0
                .try_update(Ordering::Relaxed, Ordering::Relaxed, |remaining| {
                    remaining.checked_sub(1)
                })
                .ok()?;
            state.file =
                Some(Arc::new(CachedFile { file: Arc::clone(file), budget: Arc::clone(budget) }));
        }
        state.file.clone()
    }

    /// Whether all of `bytes` still count as verified.
    pub(crate) fn covers(&self, bytes: &Range<u64>) -> bool {
        let state = self.state();
        let overlaps =
            state.overlapping(bytes).map(|it| it.end.min(bytes.end) - it.start.max(bytes.start));
        overlaps.sum::<u64>() == bytes.end - bytes.start
    }

    /// Drops the spans with evicted pages that a read of `bytes` could reload. Call it before the
    /// read, because afterwards the eviction cannot be detected.
    pub(crate) fn before_read(&self, file: &dyn File, bytes: &Range<u64>) {
        let has_read_from_disk = self.state().has_read_from_disk;
        if has_read_from_disk || !file.is_resident(bytes.start, bytes.end - bytes.start) {
            self.state().has_read_from_disk = true;
            self.invalidate_evicted(file, bytes);
            self.limit_checks(bytes);
        }
    }

    /// Whether recent reads have needed the disk.
    pub(crate) fn is_cold(&self) -> bool {
        self.state().cold_bytes > 0
    }

    /// Records a read of `bytes`, and whether it has needed the disk.
    pub(crate) fn after_read(&self, bytes: u64, has_used_disk: bool) {
        let mut state = self.state();
        state.cold_bytes =
            if has_used_disk { COLD_BYTES } else { state.cold_bytes.saturating_sub(bytes) };
    }

    /// Drops the spans around a series of small reads, such as a queue's, which would each check
    /// thousands of times as many pages as they read.
    fn limit_checks(&self, bytes: &Range<u64>) {
        let mut state = self.state();
        state.check_debt =
            (state.check_debt + BYTES_PER_CHECK).saturating_sub(bytes.end - bytes.start);
        if state.check_debt < EXCESS_CHECKS_MAX * BYTES_PER_CHECK {
            return;
        }
        state.check_debt = 0;
        // Without its spans, a pending send would be loaded into memory.
        let sends: Vec<_> = state.sends.iter().filter_map(Weak::upgrade).collect();
        let reach = reach(bytes);
        state
            .spans
            .retain(|span| !span.overlaps(&reach) || sends.iter().any(|it| span.overlaps(it)));
    }

    /// Keeps small reads from dropping the spans of `bytes`, until the result is dropped.
    pub(crate) fn begin_send(&self, bytes: Range<u64>) -> Arc<Range<u64>> {
        let send = Arc::new(bytes);
        let sends = &mut self.state().sends;
        sends.retain(|it| it.strong_count() > 0);
        sends.push(Arc::downgrade(&send));
        send
    }

    /// Records a zero-copy send, which makes the spans worth their checks.
    pub(crate) fn on_sent(&self, bytes: u64) {
        let mut state = self.state();
        state.check_debt = state.check_debt.saturating_sub(bytes);
    }

    /// Like [`Self::before_read`], for an index lookup, which reads a batch header somewhere
    /// between the spans around `offset`.
    pub(crate) fn before_lookup(&self, file: &dyn File, offset: Offset) {
        let bytes = {
            let state = self.state();
            let (before, after) = state.spans_around(offset);
            let start = before.map_or(0, |it| it.bytes.start);
            start..after.first().map_or(start, |it| it.bytes.start)
        };
        self.invalidate_evicted(file, &bytes);
    }

    /// Drops the spans with evicted pages that a read of `bytes`, or its readahead, could load.
    pub(crate) fn invalidate_evicted(&self, file: &dyn File, bytes: &Range<u64>) {
        let reach = reach(bytes);
        // Appends need the lock, so it is not held during system calls.
        let spans: Vec<Range<u64>> = self.state().overlapping(&reach).cloned().collect();
        let mut evicted = Vec::new();
        for run in spans.chunk_by(|previous, next| previous.end == next.start) {
            find_evicted(file, run, &mut evicted);
        }
        if !evicted.is_empty() {
            self.state().spans.retain(|it| evicted.binary_search(&it.bytes.start).is_err());
        }
    }

    /// Drops the spans whose pages a direct write at `position` evicts.
    pub(crate) fn before_direct_write(&self, position: u64) {
        let evicted_from = position.saturating_sub(FOLIO_BYTES_MAX);
        let spans = &mut self.state().spans;
        spans.truncate(spans.partition_point(|it| it.bytes.end <= evicted_from));
    }

    /// Drops the spans that overlap `bytes`, because they may be loaded from the disk again.
    pub(crate) fn invalidate(&self, bytes: &Range<u64>) {
        self.state().spans.retain(|it| !it.overlaps(bytes));
    }

    /// Releases the file, and drops the spans that existed at the previous call.
    pub(crate) fn expire(&self) {
        let mut state = self.state();
        state.spans.retain_mut(|span| !std::mem::replace(&mut span.is_old, true));
        state.spans.shrink_to_fit();
        state.sends.retain(|it| it.strong_count() > 0);
        state.sends.shrink_to_fit();
        state.file = None;
    }
}
