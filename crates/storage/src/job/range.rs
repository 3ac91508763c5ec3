//! Zero-copy reads: sends recently verified batches from the page cache to a socket (ADR 0021).
//!
//! The segment's [`ReadCache`] tracks these batches in spans, which are sequences of adjacent
//! verified batches.

use std::io;
use std::ops::Range;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use bytes::{Buf, Bytes};
use engine::Offset;
use world::Stream;

use super::FileRead;
use crate::segment::cache::{CachedFile, ReadCache};
use crate::swaps::SwapSnapshot;

/// The maximum number of bytes that one call checks and sends.
const SEND_BYTES_MAX: usize = 1 << 20;

/// A read that cannot use zero-copy stops at the next verified span after about this many bytes.
const COPY_BYTES: usize = 1 << 20;

/// Whole batches in a segment's file that have yet to be sent.
pub struct FileRange {
    file: Arc<CachedFile>,
    cache: Arc<ReadCache>,
    swap_snapshot: SwapSnapshot,
    /// See [`ReadCache::begin_send`].
    _send: Arc<Range<u64>>,
    bytes: Range<u64>,
    next_offset: Offset,
    /// A regular read of the same batches, used if the zero-copy send cannot continue.
    fallback: Box<FileRead>,
}

impl FileRead {
    /// Returns a file range for a zero-copy send, if at least `min_bytes` of the requested batches
    /// are verified and in the page cache. Use it only for committed batches, because the socket
    /// still refers to the file's pages after the send.
    ///
    /// If it returns `None`, it may have lowered this read's end offset, so that the next fetch
    /// starts at a known position.
    pub fn verified_range(&mut self, min_bytes: usize) -> Option<FileRange> {
        let range = self.resident_range(min_bytes);
        // Do not shorten a read of a compacted log: there may be no batch before the next span.
        if range.is_none() && !self.has_gaps && min_bytes <= COPY_BYTES {
            let next =
                self.parts.first()?.cache.span_after(self.request.from, COPY_BYTES as u64)?;
            self.request.limit = self.request.limit.min(next);
        }
        range
    }

    fn resident_range(&mut self, min_bytes: usize) -> Option<FileRange> {
        let part = self.parts.first()?;
        let find_run = || {
            part.cache
                .verified_span(&self.request)
                .filter(|(run, _)| run.bytes.end - run.bytes.start >= min_bytes as u64)
        };
        let (mut run, has_more) = find_run()?;
        let file = if run.offsets.start >= self.request.from { part.file.as_ref() } else { None };
        let Some(file) = file else {
            if has_more {
                self.request.limit = run.offsets.end;
            }
            return None;
        };
        if !file.is_resident(run.bytes.start, run.bytes.end - run.bytes.start) {
            // Send what precedes the first evicted page.
            part.cache.invalidate_evicted(&**file, &run.bytes);
            (run, _) = find_run().filter(|(shorter, _)| shorter.bytes.start == run.bytes.start)?;
        }
        let len = run.bytes.end - run.bytes.start;
        let mut fallback = Box::new(self.clone());
        fallback.parts.truncate(1);
        (fallback.request.limit, fallback.request.max_bytes) =
            (run.offsets.end, usize::try_from(len).ok()?);
        Some(FileRange {
            fallback,
            file: part.cache.cache_file(file, &self.file_budget)?,
            cache: Arc::clone(&part.cache),
            swap_snapshot: self.swap_snapshot.clone(),
            _send: part.cache.begin_send(run.bytes.clone()),
            bytes: run.bytes,
            next_offset: run.offsets.end,
        })
    }
}

impl FileRange {
    /// Returns the number of bytes left to send.
    pub fn remaining(&self) -> usize {
        usize::try_from(self.bytes.end - self.bytes.start).expect("a segment is below 2 GiB")
    }

    /// Returns the offset after the last batch.
    pub fn next_offset(&self) -> Offset {
        self.next_offset
    }

    /// Reads and verifies the batches, and returns the bytes that are left to send. Performs blocking I/O.
    ///
    /// # Errors
    /// Fails if the batches are corrupt or were truncated. The caller must then close the
    /// connection.
    pub fn read_remaining(self) -> io::Result<Vec<Bytes>> {
        let len = self.fallback.request.max_bytes;
        let mut sent = len - self.remaining();
        let mut chunks = self.fallback.run().map_err(io::Error::other)?;
        if self.swap_snapshot.block_truncation().is_none()
            || chunks.iter().map(Bytes::len).sum::<usize>() != len
        {
            return Err(io::Error::other("the log changed during a fetch"));
        }
        chunks.retain_mut(|chunk| {
            let skipped = sent.min(chunk.len());
            chunk.advance(skipped);
            sent -= skipped;
            !chunk.is_empty()
        });
        Ok(chunks)
    }

    /// Sends a part of the range and returns the number of bytes sent. Fails with
    /// [`io::ErrorKind::Other`] if the log was truncated, a page was evicted, or the batches no
    /// longer count as verified. The caller may then try [`Self::read_remaining`].
    pub fn poll_send(
        &mut self,
        stream: &mut dyn Stream,
        cx: &mut Context<'_>,
    ) -> Poll<io::Result<usize>> {
        let (file, start) = (&*self.file.file, self.bytes.start);
        let len = self.remaining().min(SEND_BYTES_MAX);
        let Some(_guard) = self.swap_snapshot.block_truncation() else {
            return Poll::Ready(Err(io::Error::other("the log was truncated during a fetch")));
        };
        // Check the page cache first and the spans second. Another fetch may have reloaded evicted
        // pages, but it drops their spans before it does so.
        if !file.is_resident(start, len as u64) || !self.cache.covers(&(start..start + len as u64))
        {
            return Poll::Ready(Err(io::Error::other("the records must be verified again")));
        }
        let sent = ready!(stream.poll_send_file(cx, file, start, len))?;
        self.bytes.start += sent as u64;
        self.cache.on_sent(sent as u64);
        Poll::Ready(Ok(sent))
    }
}
