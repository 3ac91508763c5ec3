//! What this process knows about a segment from recent writes and reads (ADR 0021).
//!
//! A span is a run of batches that was written or verified. Spans allow zero-copy sends, and give a sequential reader
//! its position without an index lookup. The cache also keeps the file open for readers.

use std::ops::Range;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use engine::Offset;
use wire::record::Header;
use world::File;

use super::fetch::Place;
use crate::ReadRequest;

/// Batches are merged into spans of at least this size, which take 40 bytes each.
const SPAN_BYTES: u64 = 128 << 10;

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

#[derive(Clone)]
pub(crate) struct Span {
    pub(crate) offsets: Range<Offset>,
    pub(crate) bytes: Range<u64>,
    /// Whether the next [`ReadCache::expire`] removes it.
    is_old: bool,
}

/// Shared by a segment and its reads. Truncation and compaction replace it along with the segment.
#[derive(Default)]
pub(crate) struct ReadCache(Mutex<State>);

#[derive(Default)]
struct State {
    /// Ascending and disjoint.
    spans: Vec<Span>,
    file: Option<Arc<CachedFile>>,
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
                Span { offsets: header.base_offset..next, bytes: position..end, is_old: false },
            ),
        }
    }

    /// The longest run of spans that fits the request and starts with the span of its first offset. Also returns
    /// whether another span follows the run directly.
    pub(crate) fn run(&self, request: &ReadRequest) -> Option<(Span, bool)> {
        let spans = &self.state().spans;
        let (before, spans) =
            spans.split_at(spans.partition_point(|it| it.offsets.end <= request.from));
        let first = spans.first()?;
        let start = first.bytes.start;
        // A gap from compaction is only known to be empty between adjacent spans.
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

    /// A position at or shortly before the batch of `offset`.
    pub(crate) fn place(&self, offset: Offset) -> Option<Place> {
        let spans = &self.state().spans;
        let span = spans[..spans.partition_point(|it| it.offsets.start <= offset)].last()?;
        let (position, first) = match offset == span.offsets.end {
            true => (span.bytes.end, offset),
            false => (span.bytes.start, span.offsets.start),
        };
        (offset <= span.offsets.end).then_some(Place { position, first: Some(first), last: None })
    }

    pub(crate) fn file(&self) -> Option<Arc<dyn File>> {
        self.state().file.as_ref().map(|cached| Arc::clone(&cached.file))
    }

    /// Keeps the segment's file open, unless the budget is used up.
    pub(crate) fn keep(
        &self,
        file: &Arc<dyn File>,
        budget: &Arc<FileBudget>,
    ) -> Option<Arc<CachedFile>> {
        let mut state = self.state();
        if state.file.is_none() {
            budget
                .0
                .fetch_update(Ordering::Relaxed, Ordering::Relaxed, |left| left.checked_sub(1))
                .ok()?;
            state.file =
                Some(Arc::new(CachedFile { file: Arc::clone(file), budget: Arc::clone(budget) }));
        }
        state.file.clone()
    }

    /// Drops the spans that overlap `bytes`, because they may be loaded from the disk again.
    pub(crate) fn forget(&self, bytes: &Range<u64>) {
        self.state().spans.retain(|it| it.bytes.end <= bytes.start || it.bytes.start >= bytes.end);
    }

    /// Releases the file, and drops the spans that existed at the previous call.
    pub(crate) fn expire(&self) {
        let mut state = self.state();
        state.spans.retain_mut(|span| !std::mem::replace(&mut span.is_old, true));
        state.spans.shrink_to_fit();
        state.file = None;
    }
}
